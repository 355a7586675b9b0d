"""The verdicts that rest on a service's tables and requests, on constructed and generated histories."""

import random

import pytest

from barnabas.exploration.judging.properties.result import Basis
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import Scope, choose, parse_kinds
from barnabas.exploration.reporting.findings import Outcome, accepted_as, covering, explain
from barnabas.exploration.reporting.summary import Summary
from barnabas.exploration.running.search import search
from barnabas.testing.events import Event, parse_event
from tests.support.histories import assessment, baseline, ending, history, verdicts

READ = "declared, started, seed a1 b2, request api=JoinGroup, joined assignor=consumer, read 0 2"
START = f"observe, {READ}"
A, B = "call a, call C, insert a1", "call b, call C, insert b2"
WORK = f"{A}, commit 1, {B}, commit 2, test_ended, settled"
SINK = f"{START}, {WORK}"
REDELIVER, CRASH = (f"{one}:1,topic=orders,group=billing" for one in ("redeliver", "crash"))
ASIDE = "differs: dead: 1 record(s) unexpected (0 without a fault); what is missing went to dead"
MISSING = "differs: rows: the row for a is missing"

CASES = {
    "gives up": ("fail_calls", "fail a, fail a, commit 1, fail b", False, "lost"),
    "exits": ("fail_calls", f"fail a, exited, read 0 2, {A}, {B}", False, "safe"),
    "dead letter": ("fail_calls", f"fail a, store a1 >dead, {B}", True, ASIDE),
    "wrapped letter": ("fail_calls", f"fail a, store -x >dead, {B}, quoted a1 >dead", True, ASIDE),
    "error table": (
        "fail_call",
        f"fail a, insert ax >errors, {B}, quoted a1 table=errors",
        True,
        "differs: errors",
    ),
    "one letter for two": ("fail_calls", "fail a, store a1 >dead, fail b", True, MISSING),
    "a letter for another": ("fail_calls", f"fail a, store b2 >dead, {B}", True, MISSING),
    "unread alerts": ("fail_calls", "fail a, store y8 z9 >alerts, fail b", True, MISSING),
    "fixed alert": ("fail_calls", f"fail a, store -x >alerts, {B}, quoted >alerts", False, "lost"),
    "outlasts the test": ("fail_calls", f"fail a, test_ended, call a +6, {A}, {B}", True, "safe"),
    "a mock objects": ("fail_call", f"fail a, read 0 2, {A}, {B}", True, "not judged"),
    "retries half": ("fail_call", f"call a, fail C, call C, {B}", False, "lost"),
    "health check": ("fail_call", f"fail a, ping, {B}", False, "lost"),
    "inserts twice": ("drop_call_response", f"call a, insert a1, drop C, {A}, {B}", False, "duplicates"),
    "upserts": ("drop_call_response", f"call a, drop C, {A}, {B}", False, "safe"),
    "other calls": ("deploy_at_call", f"{A}, exited, call p, call p", False, "lost"),
    "adds again": (REDELIVER, f"{A}, read 0 2, update a2, {B}", False, "duplicates"),
    "repeats late": (REDELIVER, f"{A}, {B}, test_ended, read 0 2, {A}", False, "duplicates"),
    "notes a status": (REDELIVER, f"{A}, read 0 2, update ax, {B}", False, "differs: rows: the row for a"),
    "sets a duplicate aside": (REDELIVER, f"{A}, read 0 2, store a1 >dead, {B}", False, "differs: dead"),
    "fails at a unique key": (REDELIVER, f"{A}, read 0 2, fail a, store a1 >dead, {B}", True, "redelivery"),
    "spare connection": (REDELIVER, f"{A}, read 0 2, {B}, commit 2, call h, call n", False, "safe"),
    "commits in the hold": (
        "hold_calls",
        f"{A}, commit 1, hold b, commit 2, held, {B}",
        False,
        "early_commit",
    ),
    "commits the whole poll": ("hold_calls", f"{A}, commit 2, hold b, held, {B}", False, "early_commit"),
    "fails after its commit": ("fail_call", f"{A}, commit 2, fail b, exited", True, "early_commit"),
    "commits in an outage": ("fail_calls", f"fail a, commit 2, held, {A}, {B}", False, "early_commit"),
    "tidies up": ("hold_calls", f"{A}, {B}, commit 2, hold C, held, call C", False, "not judged"),
    "waits": ("hold_calls", f"{A}, commit 1, hold b, held, {B}", False, "safe: nothing is lost, no commit"),
    "may be either": ("hold_calls", f"commit 1, hold a, held, {A}, {B}", False, "not judged"),
}


@pytest.mark.parametrize(("fault", "run", "has_failed", "expected"), CASES.values(), ids=CASES)
def test_the_outcome_decides_and_calls_alone_never_do(fault, run, has_failed, expected):
    steps = f"{READ}, fault @, {run}, commit 2, settled"
    assert ending(fault, f"observe, {steps}", SINK, has_failed=has_failed).startswith(expected)
    if expected != "redelivery":  # its dead letter is a difference in Kafka
        found = assessment(fault, steps, f"{READ}, {WORK}", has_failed=has_failed)
        assert (found.verdicts, found.clearance.is_judged) == ([], False)


def test_one_record_alone_shows_a_commit_before_its_write():
    alone = START.replace("read 0 2", "read 0 1")
    run = f"{alone}, commit 1, fault @, hold a, held, {A}, released, read 1 2, commit 2, {B}, settled"
    assert [one.harm for one in verdicts("hold_calls", run, SINK)] == [
        "A crash here loses the row for a in rows."
    ]
    assert "no commit precedes" not in ending("drop_request:Fetch", f"fault, {SINK}", SINK)


def test_work_on_records_that_an_inbox_holds_may_follow_their_commit():
    steps = f"{START}, insert a1 b2 >inbox, commit 2, fault @, hold a, held, {A}, {B}, settled"
    assert verdicts("hold_calls", steps, steps) == []


@pytest.mark.parametrize(("value", "cause"), [(7, "duplicates"), (9, "lost")])
def test_a_debit_is_measured_from_the_balance_before_the_run(value, cause):
    base, run = (f"insert a9, {START}, call a, {{}} update a{one}, commit 2, settled" for one in (8, value))
    (found,) = verdicts(REDELIVER, run.format("fault, read 0 2,"), base.format(""))
    assert (found.cause, found.harm) == (cause, f"rows: the row for a has amount {value}0 instead of 80.")


def test_rows_that_an_earlier_run_left_prove_nothing():
    run = f"insert a1 b2, {START}, fault @, fail a, commit 2, settled"
    assert ending("fail_call", run, SINK).startswith("not judged: rows had its rows before the run")


@pytest.mark.parametrize(
    ("run", "has_failed", "expected"),
    [
        (f"{A}, {B}", False, "differs"),
        (f"{A}, {B}", True, "duplicates"),
        (f"call a, insert ax, {B}", True, "duplicates"),
        (f"{A}, test_ended, call b +1, {B}", True, "duplicates"),
        (f"test_ended +3, call a +1, {A}, {B}", True, "differs"),
    ],
    ids=["idempotent", "the test objects", "one byte longer", "ends at a duplicate", "times out"],
)
def test_a_repeated_request_needs_a_failed_test(run, has_failed, expected):
    start = f"observe source=requests, {READ}"
    steps = f"{start}, fault @, insert a1, drop a, {run}, commit 2, settled"
    assert ending("drop_call_response", steps, f"{start}, {WORK}", has_failed=has_failed).startswith(expected)


@pytest.mark.parametrize(("api", "expected"), [("OffsetCommit", "safe"), ("Heartbeat", "not exercised")])
def test_a_crash_that_may_precede_every_effect_shows_nothing(api, expected):
    run = f"{START}, call a, fault api={api}, exited, read 0 2, {WORK}"
    assert ending(CRASH, run, SINK).startswith(expected)


def test_advice_names_no_failed_call_after_a_restart():
    (found,) = verdicts(CRASH, f"{START}, fault, exited, read 0 2, {B}, commit 2, settled", SINK)
    text = explain(found, Outcome(True))
    assert ("after a restart" in text, "call" in text) == (True, False)


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        ("started, stalled +22", "stuck"),
        ("started +17, exited, started +1, exited, started +1, exited, stalled +1", "stuck"),
        ("started +20, stalled +2", "not judged"),
        (f"started, joined, {B}, stalled +22", "not judged"),
    ],
    ids=["never reads again", "crash loop", "has just started", "only owes a commit"],
)
def test_a_service_can_be_stuck_after_a_crash(run, expected):
    assert ending(CRASH, f"{START}, {A}, fault, exited, {run}", SINK, has_failed=True).startswith(expected)


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        ("read 5 8, commit 8, traced 2 3 4 5 6 7 >rows", "safe: nothing is lost"),
        ("read 5 8, commit 8, traced 2 3 4 5 7 >rows", "lost"),
        ("read 5 8, commit 8, traced 2 3 4 5 7 >rows, traced 2 3 4 5 6 7 >inbox", "lost"),
        ("read 5 8, commit 8, traced 2 3 4 5 7 >rows, traced 6 >errors", "differs: rows: 1 of the 3"),
        ("read 5 8, commit 8, traced 2 3 4 5 >rows", "differs: rows: 2 of the 3 added records are missing"),
        ("read 5 8, commit 8, traced 7 >latest", "safe: the service goes on; only progress"),
        ("read 5 8, commit 8, traced 4 4 4 7 7 7 >rows", "differs: rows lacks some of the added"),
        ("read 5 8, commit 8, traced 2 3 4 5 6 7 >inbox, traced 4 7 >rows", "differs: rows lacks some"),
        ("read 5 8, commit 8, traced 2 3 4 5 5 6 7 >rows", "multiplied"),
        ("read 5 8, commit 8, traced 2 2 3 3 4 4 5 5 6 6 7 7 >rows", "safe: nothing is lost, each effect"),
        ("sought 6, read 6 8, commit 8", "skipped"),
    ],
)
def test_each_marked_copy_must_show(run, expected):
    steps = f"{SINK}, seed c1 d1 e1, read 2 5, commit 5, fault @, backlog 3, seed f1 g1 h1, {run}"
    assert ending("marked_backlog,topic=orders", steps, SINK).startswith(expected)


def test_rows_that_a_restart_erases_are_not_safe():
    probes = "seed c1 d1 e1, read 2 5, commit 5, traced 2 3 4 >rows"
    steps = f"{SINK}, {probes}, exited, fault @, backlog 1, seed f1, read 5 6, commit 6, traced 5 >rows"
    assert ending("restart_waiting,topic=orders", steps, SINK).startswith(
        "differs: rows lacks some of the added records, and has the ids of only 1"
    )


def test_a_run_that_never_settled_is_not_safe():
    assert ending("fail_call", f"{START}, fault @, {A}, {B}, commit 2", SINK).startswith("not judged")


@pytest.mark.parametrize("count", [1, 3])
def test_a_log_of_batches_is_neither_lost_nor_repeated(count):
    run = f"{START}, fault, read 0 2, insert {'n1 ' * count} >batches, {WORK}"
    assert verdicts(REDELIVER, run, f"{START}, insert n1 n1 >batches, {WORK}") == []


def test_a_dead_letter_does_not_excuse_another_record_of_its_key():
    start = START.replace("b2", "a2")
    run = f"{start}, fault @, fail a, {A}, store a1 >dead, commit 2, settled"
    assert ending("fail_call", run, f"{start}, {A}, insert a2, commit 2, settled").startswith("differs")


def test_a_group_that_never_commits_does_not_turn_off_the_backlog():
    base = baseline(f"declared @audit, {START}, read 0 2 @audit, {A}, {B}, commit 2, stalled @audit")
    assert [one.method for one in choose({}, [base], Scope(kinds=["backlog"])).faults] == ["marked_backlog"]


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        ("exited, read 0 2, exited, stalled +22", "poison"),
        (", ".join(["store ax >orders, commit 2"] * 12 + ["still_working"]), "poison"),
        (f"{A}, insert ax, {B}, commit 2, settled", "safe"),
        (f"{B}, commit 2, settled", "lost"),
    ],
    ids=["stuck", "grows", "only the test fails", "drops its batch"],
)
def test_an_undecodable_record_is_judged_only_on_progress_by_default(run, expected):
    steps = f"fault @, inserted, {START}, {run}"
    assert ending("poison_progress,topic=orders", steps, SINK, has_failed=True).startswith(expected)
    assert "poison_progress" in set(parse_kinds("default")) - set(parse_kinds("!poison"))


def test_the_commit_of_a_batch_gets_a_fault_by_its_request():
    base = baseline(f"{START}, call B, call a, call b, call C, insert a1 b2, commit 2, settled")
    options = [one.option for one in choose({}, [base], Scope(kinds=["calls"])).faults]
    assert "drop_call_response,target=db,only=C" in options


def searched(faults, runs, base):
    def run(fault):
        text = runs.get(fault and fault.method, base)
        return Outcome("fault" in text, histories=[history(text)])

    options = {"name": str, "replay": str, "show": lambda _: None, "is_one_test": True}
    return search([*map(Fault.parse, faults)], 9, run=run, baselines=[baseline(base)], **options)


@pytest.mark.parametrize(("without_input", "is_reported"), [("insert p1", False), ("ping", True)])
def test_a_row_that_needs_no_input_is_no_effect(without_input, is_reported):
    runs = {
        "hold_calls": f"{START}, commit 2, fault @, hold p, held, call p, insert p1",
        "error": f"observe, {without_input}",
    }
    assert bool(searched(["hold_calls"], runs, f"{START}, commit 2, call p, insert p1").broken) == is_reported


def test_a_table_that_grows_with_time_neither_is_blamed_nor_hides_a_loss():
    polls = "insert p1 p1 p1 >polls"
    runs = {
        "fail_call": f"{START}, fault @, fail a, {polls}, {WORK}",
        "fail_calls": f"{START}, fault @, fail a, {polls}, {B}, commit 2, settled",
        "error": f"observe, {polls}",
    }
    found = searched(["fail_call", "fail_calls"], runs, f"{START}, insert p1 >polls, {WORK}")
    assert [one.method for one in found.broken] == ["fail_calls"]
    assert [one.harm for one in found.verdicts.values()] == ["rows: the row for a is missing."]


@pytest.mark.parametrize(("work", "is_safe"), [(f"{A}, {B}", True), (B, False)])
def test_rows_that_come_with_time_are_left_out_of_a_table_that_has_effects_too(work, is_safe):
    run = f"{START}, fault @, fail a, insert p1 p1, {work}, commit 2, settled"
    runs = {"fail_call": run, "error": "observe, insert p1 p1 p1"}
    found = searched(["fail_call"], runs, f"{START}, insert p1, {WORK}")
    causes = [verdict.cause for verdict in found.verdicts.values()]
    assert (bool(found.safe), causes) == (is_safe, [] if is_safe else ["lost"])


def test_a_service_that_cannot_take_marked_copies_gets_plain_ones():
    runs = {"backlog": f"{SINK}, fault @, backlog, seed a1, read 2 3, commit 3"}
    assert [one.method for one in searched(["marked_backlog,topic=orders"], runs, SINK).safe] == ["backlog"]


def test_the_summary_says_once_how_to_supply_an_outcome():
    base, faults = f"{READ}, {WORK}", ["fail_call", "hold_calls"]
    found = searched(faults, dict.fromkeys(faults, f"fault @, {base}"), base)
    notes = Summary(found, choose({}, [baseline(base)], Scope()), {}, Scope(), "{}", "").notes(())
    (line,) = (one for one in notes if one.startswith("not judged"))
    assert (line.startswith("not judged: 2 run(s)"), "--observe" in line) == (True, True)


def test_a_loss_after_an_early_commit_is_covered_by_the_acceptance_of_either():
    (found,) = verdicts("fail_call", f"{START}, {A}, fault @, fail b, commit 2, fail b, settled", SINK)
    assert covering(["early_commit", "redelivery"], Fault.parse("fail_call"), found) == {"early_commit"}
    assert (found.basis is Basis.FAILED_TEST, set(accepted_as(found))) == (False, {"lost", "early_commit"})


def test_an_event_is_stored_with_the_fields_that_are_set():
    event = Event(kind="request", api="Fetch", sequence=3, broker=1)
    assert event.stored_fields() == {"kind": "request", "api": "Fetch", "sequence": 3, "broker": 1}
    assert parse_event('{"kind": "request", "api": "Fetch", "sequence": 3, "broker": 1}') == event


def generated_run(chance, design, trouble):
    """Return the steps of a service that meets failed calls and crashes, and the rows that it leaves."""
    records = ["a1", "b2", "c3", "d4"]
    steps, stored = [f"observe, declared, seed {' '.join(records)}, joined, read 0 4"], []
    position = committed = 0
    while position < len(records):
        record = records[position]
        steps += [f"call {chance.choice('pqrs')}"] * chance.randrange(3)  # logins, and a pool's checks
        if design == "commits first":
            steps.append(f"commit {(committed := position + 1)}")
        mishap = chance.choice(["fail", "drop", "crash"]) if chance.random() < trouble else ""
        if mishap != "fail" and (design == "appends" or record not in stored):
            stored.append(record)
            steps.append(f"insert {record}")
        steps.append(f"{mishap if mishap in ('fail', 'drop') else 'call'} {record}")
        if mishap == "crash" or (mishap and chance.random() < 0.5):
            steps.append("exited, started, joined" + (f", read {committed} 4" if committed < 4 else ""))
            position = committed
        elif not mishap or design == "gives up":
            position += 1
            if position == len(records) or chance.random() < 0.5:
                steps.append(f"commit {(committed := position)}")
    return ", ".join([*steps, "test_ended, settled"]), stored


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("design", ["upserts", "appends", "gives up", "commits first"])
def test_the_verdict_follows_the_rows_whatever_calls_and_restarts_led_there(design):
    results = set()
    for seed in range(40):
        chance = random.Random(seed)
        (base, due), (run, stored) = (generated_run(chance, design, trouble) for trouble in (0, 0.3))
        expected = "safe" if sorted(stored) == due else "lost" if len(stored) < len(due) else "duplicates"
        allowed = ("lost", "early_commit") if (design, expected) == ("commits first", "lost") else expected
        if expected == "safe" and ", fail " not in run:
            allowed = "not exercised"
        assert ending("fail_call", f"fault @, {run}", base).startswith(allowed), seed
        results.add(expected)
    assert len(results) == (1 if design == "upserts" else 2)
