"""Marks, proportions, cleanups, services without input and inferred roles, on constructed histories."""

import pytest

from barnabas.exploration.planning.plan import Scope, choose
from barnabas.exploration.running.cleanup import emptied_tables
from tests.support.histories import assessment, baseline, ending, history

START = "observe, declared, started, seed a1 b2, request api=JoinGroup, joined assignor=consumer, read 0 2"
A, B = "call a, insert a1", "call b, insert b2"
SINK = f"{START}, {A}, commit 1, {B}, commit 2, test_ended, settled"
BACKLOG, TRAFFIC = "marked_backlog,topic=orders", "traffic,topic=orders"


@pytest.mark.parametrize(
    ("absent", "committed", "expected"),
    [
        ((), 105, "safe: nothing is lost (in the first 100 of 200"),
        ((20,), 105, "lost"),
        ((100,), 105, "safe: nothing is lost (in the first 95 of 200"),
        ((), 5, "safe"),
        ((20,), 5, "not judged"),
    ],
    ids=["slow", "drops one", "still owes one", "in its first batch", "may come back to one"],
)
def test_a_slow_service_is_judged_below_its_committed_offset(absent, committed, expected):
    offsets = " ".join(str(offset) for offset in range(2, 105) if offset not in absent)
    copies = f"fault @, backlog 200, seed {'z1 ' * 200}, read 5 205, commit {committed}"
    run = f"{SINK}, seed c1 d1 e1, read 2 5, commit 5, {copies}, traced {offsets} >rows, still_working +4"
    assert ending(BACKLOG, run, SINK).startswith(expected)


@pytest.mark.parametrize(
    ("work", "expected"),
    [
        ("joined, update a9", "safe: nothing is lost, each effect happens once"),
        ("update a8", "differs: rows: after the added records, the sum of amount is 100 instead of 110"),
        (
            "update a9, insert x1 >alerts",
            "differs: alerts: after the added records, the number of entries is 1 instead of 0",
        ),
        ("read 8 10, update a9, update b3", "multiplied"),
        ("update a9, no_replica detail=exited", "not judged: a second instance of the service exited. Let"),
    ],
)
def test_a_sum_must_be_in_proportion_to_the_copies(work, expected):
    rounds = (
        f"seed z1 z1 z1, read {at} {at + 3}, update a{at + 2}, commit {at + 3}, after, probed"
        for at in (2, 5)
    )
    run = f"{SINK}, after, probed, {', '.join(rounds)}, fault @, backlog 2, seed z1 z1, read 8 10, {work}"
    assert ending(TRAFFIC, f"{run}, commit 10, settled", SINK).startswith(expected)


@pytest.mark.parametrize(
    ("move", "expected"),
    [("ping", "multiplied"), ("left", "multiplied"), ("joined", "differs: rows: 1 of the 1")],
)
def test_requests_may_repeat_under_traffic_only_at_a_rebalance(move, expected):
    base = SINK.replace("observe", "observe source=requests")
    copies = f"fault @, backlog 1, {move}, seed f1, read 5 6, commit 6, traced 2 3 4 5 5 >rows, settled"
    assert ending(TRAFFIC, f"{base}, seed c1 d1 e1, read 2 5, commit 5, {copies}", base).startswith(expected)


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        (f"{A}, working, {B}, working, truncate", ["rows"]),
        (f"{A}, insert a1 >audit, working, truncate", ["rows"]),
        (f"{A}, insert a1 >audit, working, call d, truncate, working", []),
        (f"{A}, working", []),
    ],
    ids=["all", "one of two tables", "the service deletes", "none"],
)
def test_the_tables_that_a_test_empties_are_recognised(steps, expected):
    assert [name for _, name in emptied_tables(history(f"{START}, {steps}"), ())] == expected


def test_a_store_that_shows_no_change_makes_no_run_safe_unless_it_is_only_read():
    base = f"{START}, call a, store a1, call b, store b2, commit 2, settled"
    assert ending("drop_request:Fetch", f"fault, {base}", base).startswith(
        "not judged: the service left no visible change in db"
    )
    assert ending("drop_request:Fetch", f"fault, {base}", base, roles=["input=db"]).startswith("safe")


def test_a_repeated_row_is_a_duplicate_although_one_record_has_no_row():
    start = START.replace("a1 b2", "-1 -2 -3").replace("read 0 2", "read 0 3")
    work = "call a, insert a1, insert a1 >audit, call b, insert b2, insert b2 >audit"
    run = f"{start}, insert a1, fault @, drop a, {work}, commit 3, settled"
    assert ending("drop_call_response", run, f"{start}, {work}, commit 3, settled") == "duplicates"


WITHOUT_INPUT = "no_input, observe, declared @, call s"
PAYS = f"{WITHOUT_INPUT}, {A}, store a1, {B}, store b2, settled"


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        (f"{A}, refuse a1", "lost"),
        (f"{A}, exited, {B}, store b2", "lost"),
        (f"{A}, refuse a1, store a1, {B}, store b2", "safe"),
        (f"{A}, insert a1 >outbox, refuse a1", "differs"),
        ("refuse a1", "differs"),
    ],
    ids=["keeps the row", "crashes", "sends again", "has it in an outbox", "stores nothing"],
)
def test_a_row_without_its_record_is_lost_in_a_service_without_input(run, expected):
    steps = f"{WITHOUT_INPUT}, fault @, {run}, settled"
    assert ending("refuse_output,topic=invoices", steps, PAYS).startswith(expected)
    if expected != "safe" and ">outbox" not in run:
        waited = steps.replace("settled", "looked @, test_ended, settled")
        assert ending("refuse_output,topic=invoices", waited, PAYS, has_failed=True).startswith("lost")


def test_a_service_without_input_gets_faults_in_its_calls_and_a_crash():
    base = baseline(PAYS.replace("store a1", "store a1 is_service=1"))
    options = {fault.option for fault in choose({}, [base], Scope()).faults}
    assert options >= {
        "fail_calls,target=db,after=1",
        "crash_at_call,target=db,after=1",
        "crash_at_output,topic=invoices",
    }


def test_a_consumer_with_its_own_offsets_that_keeps_crashing_at_a_record_is_poisoned():
    start = "observe, started, seed a1 b2, read 0 2 @ is_service=1"
    run = f"fault @, inserted, {start}, {'exited, read 0 2 @, ' * 5} stalled @ +22"
    assert ending("poison_progress,topic=orders", run, f"{start}, {A}, {B}, settled") == "poison"


def test_a_finding_that_rests_on_an_inferred_role_only_differs():
    first = "observe, seed a1 b2, joined, read 0 2, store a1 b2, commit 2, read 0 2 >invoices @second"
    end = f"{A}, {B}, commit 2 >invoices @second"
    runs = "hold_calls", f"{first}, fault @, hold a, held, {end}", f"{first}, {end}"
    found = assessment(*runs)
    assert (found.verdicts, found.clearance.differences[0].roles) == ([], ("service=second", "test=second"))
    assert ending(*runs, roles=["service=second"]).startswith("not judged: a row was written after a commit")
    assert ending(*runs, roles=["test=second"]) == "early_commit"


def test_a_join_that_outlasts_the_test_is_not_judged():
    join, sync = "request api=JoinGroup, joined", "request api=SyncGroup"
    run = f"seed a1, {join}, {sync}, fault api=SyncGroup, {join}, {sync} +31, left, ended"
    base = f"seed a1, {join}, {sync}, read 0 1, store a1, commit 1"
    assert "session timeout" in ending("drop_request:SyncGroup", run, base, has_failed=True)
