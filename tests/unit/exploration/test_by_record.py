"""Verdicts by record, safety, advice and the shortcuts of the search, on constructed histories."""

import subprocess
import sys
from itertools import count

import pytest

from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import KINDS, Scope, choose
from barnabas.exploration.reporting.findings import Outcome, covering, explain
from barnabas.exploration.reporting.summary import Summary
from barnabas.exploration.running import watching
from barnabas.exploration.running.search import search
from tests.bugs.record import ABORTED, ALONE, HOLD, LATE, NONE, POISON, REFUSE, TAKE
from tests.support.histories import assessment, ending, history, judge, verdicts

REBALANCE = "rebalance_mid_batch:1,topic=orders,group=billing"


START = "seed a1 b2 a3, joined, read 0 3"
SERIAL = f"{START}, store a1, commit 1, store b2, commit 2, store a3, commit 3, left"
FILTER = f"{START}, commit 1, store b2, commit 2, commit 3, left"
DEAD_LETTER = "differs: {}: 1 record(s) unexpected ({} without a fault); what is missing went to"
MISSING, REPEATED = (f"differs: invoices: 1 record(s) {how}" for how in ("missing", "repeated"))
NOT_COMMITTED = "not judged: the run ended before the service had written"
TICKING = f"{SERIAL}, store -x >ticks"


@pytest.mark.parametrize(
    ("fault", "base", "run", "expected"),
    [
        (NONE, SERIAL, "store a1, store b2, store a3, commit 3", "safe"),
        (NONE, SERIAL, "store b2, commit 2, store a1, store a3, commit 3", "commit_ahead"),
        (NONE, SERIAL, "commit 1, store a1, store b2, store a3, commit 3", "early_commit"),
        (HOLD, SERIAL, "fault, store a3, store b2, commit 3", MISSING),
        (REFUSE, SERIAL, "fault, refuse a1, store b2, commit 2, left", "lost"),
        (REFUSE, SERIAL, "fault, refuse a1, read 0 3, commit 1, left", "dropped_on_retry"),
        (REFUSE, SERIAL, "fault, refuse a1, store a1 >dead, store b2 a3, commit 3",
         DEAD_LETTER.format("dead", 0)),
        (REFUSE, SERIAL, "store a1, commit 1, fault, refuse b2, left", NOT_COMMITTED),
        (REFUSE, FILTER, "commit 1, fault, refuse b2, left", NOT_COMMITTED),
        (REFUSE, FILTER, "commit 1, fault, refuse b2, commit 2, left", "lost"),
        (ALONE, SERIAL, "fault, refuse a1, store b2 a3, store a1, commit 3", "reordered"),
        (ALONE, SERIAL, "fault, refuse ax, store by az, store ax, commit 3", "reordered"),
        (ALONE, SERIAL, "fault, refuse ax, store by az, store aw, commit 3", "differs: invoices: 3"),
        (ALONE, SERIAL, "fault, refuse a1, store b2, store a1 a3, commit 3", "safe"),
        (ALONE, SERIAL, "fault, refuse a1, store a3, read 0 3, store a1 b2 a3, commit 3", REPEATED),
        (ALONE, SERIAL, "fault, refuse a1, store a1 >retry, store b2 a3 a1, commit 3", "differs: retry"),
        (TAKE, SERIAL, "fault, store a1 b2 a3, commit 3", "not exercised: no record was delivered again"),
        (TAKE, SERIAL, "store a1, fault, read 0 3, store a1 b2 a3, commit 3", REPEATED),
        (REBALANCE, SERIAL, "store a1, fault, joined, store a3, commit 3", "lost"),
        (LATE, SERIAL, "fault, store a1, store a1, store b2 a3, commit 3", "resent"),
        (TAKE, SERIAL, "store a1, fault, read 0 3, store a1 a3, commit 3", "lost"),
        (TAKE, SERIAL, "store a1 a3, fault, read 0 3, store a1 a3, commit 3", "lost"),
        (HOLD, SERIAL, "fault, store a1 a1 b2, read 0 3, commit 3", MISSING),
        (REFUSE, TICKING, "fault, refuse a1, store b2 a3, commit 3, store -x -y >ticks", MISSING),
        (REFUSE, TICKING, "fault, refuse a1, store b2 a3, store -x -1 >ticks, commit 3",
         DEAD_LETTER.format("ticks", 1)),
    ],
)  # fmt: skip
def test_a_run_ends_in_a_finding_or_safe_or_differs_or_not_judged(fault, base, run, expected):
    assert ending(fault, f"{START}, {run}", base).startswith(expected)


def test_a_finding_names_its_record_its_real_topics_and_the_decisive_events():
    noise = ", ".join(["store b2", *["commit 3"] * 20])
    run = history(f"{START}, fault, refuse a1, store a3, {noise}", "-7d1c09aa")
    (found,) = judge(Fault.parse(f"{REFUSE}-*"), [run], [history(SERIAL, "-0b0e3a52")], has_failed=False)
    assert found.harm.endswith("invoices-7d1c09aa for key a-7d1c09aa (orders-7d1c09aa-0 at 0) is lost.")
    assert [one.kind for one in found.events] == ["delivered", "fault", "refused", "committed"]
    assert "*" not in explain(found, Outcome(True))


def test_a_commit_of_another_group_on_the_same_input_is_not_early():
    both = f"{START}, read 0 3 @audit, commit 3 @audit, store a1 b2 a3, commit 3"
    assert ending(NONE, both, both).startswith("safe")


CUT = "seed a1 b2 a3, joined, read 0 1, store a1"


@pytest.mark.parametrize(
    ("run", "has_failed", "expected"),
    [
        ("fault, joined, sought 2, read 2 3, store a3, commit 3", False, "skipped"),
        ("fault, joined, sought 3, left +9", True, "skipped"),
        ("commit 1, fault, left, ended", False, "never_returns"),
        ("commit 1, fault, ended +15", True, "never_returns"),
        ("commit 1, fault, joined, left +1, ended +9", True, "never_returns"),
        ("commit 1, fault, joined, left +1, ended", True, NOT_COMMITTED),
        ("commit 1, fault, joined, left +5, ended +9", True, NOT_COMMITTED),
        ("fault, refuse b2, left, ended +9", True, NOT_COMMITTED),
    ],
    ids=[
        "commits",
        "seeks",
        "leaves",
        "silent",
        "lives on",
        "the test ends",
        "leaves later",
        "stops at an error",
    ],
)
def test_a_consumer_after_a_rebalance(run, has_failed, expected):
    assert ending(REBALANCE, f"{CUT}, {run}", SERIAL, has_failed=has_failed).startswith(expected)


@pytest.mark.parametrize(
    ("fault", "run", "has_failed", "expected"),
    [
        (LATE, "fault, store a1, store a1, store b2", False, "resent"),
        (LATE, "fault, store ax, store ay, store bz", False, "resent"),
        (LATE, "fault, store a1", True, "not judged"),
        (REFUSE, "fault, refuse a1, store b2", False, "lost"),
        (REFUSE, "fault, refuse a1", True, "not judged"),
        (REFUSE, "fault, refuse a1, store a1 b2", False, "safe"),
    ],
)
def test_a_producer_without_input_in_kafka(fault, run, has_failed, expected):
    base = "store a1, store b2"
    assert Fault.parse(fault) in choose({}, [history(base)], Scope()).faults
    assert ending(fault, run, base, has_failed=has_failed).startswith(expected)


@pytest.mark.parametrize("values", ["111", "123"])
def test_a_producer_on_a_timer_has_not_sent_again(values):
    base, run = (", ".join(f"store a{one}" for one in each) for each in (values[:2], values))
    assert ending(LATE, f"fault, {run}", base).startswith("differs")


DROP = "drop_request:Produce"
NO_FIX = "Next: The evidence does not show the cause"
KEYLESS = f"{START}, store -1 -2 -3, commit 3"


@pytest.mark.parametrize(
    ("fault", "run", "words"),
    [
        (DROP, "fault, refuse -1", NO_FIX),
        (DROP, "fault api=Produce, store -1, store -1 -2 -3, commit 3", "Fix: Turn on enable.idempotence"),
        (DROP, "fault api=Produce, store -1, store -1 -2 -3 producer=idempotent, commit 3", NO_FIX),
        (TAKE, "store -1, fault, read 0 3, store -1 -2 -3, commit 3", "Fix: The input came again"),
        (REFUSE, "fault, refuse -1, read 0 3, store -2 -3, commit 3", NO_FIX),
        (ABORTED, "fault, store -1 -1 -2 -3, commit 3", "Set isolation.level"),
    ],
)
def test_advice_follows_from_the_history(fault, run, words):
    (found,) = verdicts(fault, f"{START}, {run}", KEYLESS, has_failed=True)
    assert words in explain(found, Outcome(True, "failed"))


JOIN, SYNC = "request api=JoinGroup, joined", "request api=SyncGroup"
WAITS = f"seed a1 b2 a3, {JOIN}, {SYNC}, fault api=SyncGroup, {JOIN}"


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        (f"{WAITS}, ended +15", "not judged: group billing waited for a lost member's session timeout"),
        (f"{WAITS}, left +15, ended", "not judged"),
        (f"{WAITS}, left, ended +15", "never_returns"),
        (f"{WAITS}, {SYNC}, ended +15", "missing"),
        (f"{WAITS}, read 0 3, store a1 a1 b2 a3, commit 3, ended +15", "duplicates"),
        (f"seed a1 b2 a3, {JOIN}, {SYNC}, fault api=SyncGroup, ended +1", "missing"),
        (f"seed a1 b2 a3, fault, {JOIN}, fault api=JoinGroup, ended +15", "missing"),
    ],
)
def test_a_consumer_is_not_blamed_while_the_broker_holds_its_join(run, expected):
    assert ending("drop_request:SyncGroup", run, SERIAL, has_failed=True).startswith(expected)


LATE_WORK = f"{WAITS}, test_ended +30, {SYNC} +1, read 0 3, store a1 b2 a3 +1, commit 3, settled"
ENDS_MIDWAY = "read 0 3, store a1, test_ended, store b2 a3"
LIFTED = f"{START}, fault, refuse a1, test_ended +15, lifted, store a1 b2 a3 +1, commit 3, settled"


@pytest.mark.parametrize(
    ("fault", "run", "is_safe"),
    [
        ("drop_request:SyncGroup", LATE_WORK, True),
        ("drop_request:SyncGroup", f"{WAITS}, {SYNC} +30, {ENDS_MIDWAY}, commit 3, settled", True),
        ("drop_request:SyncGroup", f"{WAITS}, {SYNC}, {ENDS_MIDWAY}, commit 3, settled", True),
        ("drop_request:SyncGroup", LATE_WORK.replace("b2 a3 +1", "b2 a4 +1"), False),
        ("drop_request:SyncGroup", LATE_WORK.replace("commit 3, settled", "still_working"), False),
        (f"{REFUSE},times=all", LIFTED, True),
        (f"{REFUSE},times=all", LIFTED.replace(" +1,", ","), True),
        (f"{REFUSE},times=all", LIFTED.replace("store a1 ", "store "), False),
        (HOLD, f"{START}, fault, store a1 b2 a3, commit 3, test_ended +1, settled", False),
    ],
)
def test_a_run_that_outlasts_its_test_is_safe_if_it_settles_with_an_equal_outcome(fault, run, is_safe):
    base = SERIAL.replace("left", "test_ended, settled")
    found = assessment(fault, run, base, has_failed=True).clearance
    assert (found.is_safe, found.is_harmless) == (is_safe, False), found


UNKNOWN_OWNER = "not judged: invoices got only"


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("commit 1, fault, refuse a1", NOT_COMMITTED),
        ("commit 2, fault, refuse a1", UNKNOWN_OWNER),
        ("commit 2, fault, refuse a1, read 2 4, refuse a1", NOT_COMMITTED),
        ("commit 2, fault, refuse a1, read 2 4, refuse a2", UNKNOWN_OWNER),
        ("commit 1, fault, refuse a1, read 1 4, refuse a1, commit 2", UNKNOWN_OWNER),
    ],
)
def test_missing_output_is_shown_to_be_uncommitted_by_its_key_or_by_a_new_attempt(steps, expected):
    start = "seed b1 a1 a2 a3, joined, read 0 4, store b1"
    base = f"{start}, commit 1, store a1, commit 4, left"
    assert ending(f"{REFUSE},times=all", f"{start}, {steps}, left", base).startswith(expected)


def test_a_consumer_that_dies_of_its_input_is_blamed_although_its_restart_waits_to_join():
    assert ending(POISON, f"{START}, fault, {JOIN}, ended +15", SERIAL, has_failed=True) == "poison"


def test_a_watcher_judges_a_quiet_run_each_second_and_ends_it_only_once(tmp_path, monkeypatch):
    (path := tmp_path / "history").write_text('{"kind": "joined"}\n')
    monkeypatch.setattr(watching, "now_s", count().__next__)
    judged = []
    is_over = watching.watcher(lambda: [(path, "")], lambda each: judged.extend(each) or len(judged) > 1)
    assert [is_over() for _ in range(5)] == [False, True, False, False, False]
    assert [[one.kind for one in each.events] for each in judged] == [["joined", "ended"]] * 2


def test_the_commits_of_the_checking_consumer_do_not_hide_that_only_the_test_failed():
    base = f"{SERIAL}, read 0 3 >invoices @test, commit 3 >invoices @test"
    found = ending("drop_request:FindCoordinator", f"fault, {SERIAL}", base, has_failed=True)
    own = ending("drop_request:FindCoordinator", f"fault @test, {SERIAL}", base, has_failed=True)
    assert own == "not judged: the fault hit the test's own consumer"
    assert (
        found
        == "not judged: the test failed, but the records, rows and requests that Barnabas read are right"
    )


def test_a_client_that_asks_for_read_committed_and_gets_aborted_records_is_not_told_to_ask():
    run = "seed a1 b2 a3, fault, read 0 3 isolation=read_committed, store -1 -1 -2 -3, commit 3"
    (found,) = verdicts(ABORTED, run, KEYLESS)
    assert (found.cause, "Use one that does" in found.advice) == ("read_uncommitted", True)


def test_a_redelivery_that_the_test_stages_itself_is_no_finding():
    steps = "read 0 3, store -1 -2 -3, commit 3"
    assert ending(TAKE, f"{START}, fault, {steps}", f"{START}, {steps}", has_failed=True).startswith(
        "not judged"
    )


def test_the_checking_consumer_is_not_blamed_for_unusual_input():
    passed_on = f"{START}, fault, store -x -1 -2 -3, commit 3, read 0 4 >invoices @test"
    assert ending(POISON, passed_on, KEYLESS, has_failed=True).startswith("differs")
    plan = choose({}, [history("store a1, read 0 1 >invoices @test")], Scope(kinds=["poison"]))
    assert (plan.faults, plan.notes) == (
        [],
        ["unusual input for invoices, which only the test seems to read"],
    )


def test_the_roles_of_output_that_the_test_reads_with_the_group_of_the_service():
    base = history(f"{SERIAL}, read 0 3 >invoices, commit 3 >invoices")
    assert choose({}, [base], Scope(kinds=KINDS)).roles == [
        "input: orders, read by group billing",
        "output: invoices, from group billing",
        "the test's own reading: invoices, by group billing",
    ]


def test_input_gets_more_partitions_before_output():
    plan = choose({}, [history(SERIAL)], Scope(kinds=["partitions"]))
    assert [one.topic for one in plan.faults] == ["orders", "invoices"]


@pytest.mark.parametrize(
    ("accepted", "fault", "run", "is_covered"),
    [
        ("early_commit", NONE, "store b2, commit 2, store a1 a3", True),
        ("hold_output*", NONE, "commit 1, store a1 b2 a3", True),
        ("hold_output:2,topic=audit", NONE, "commit 1, store a1 b2 a3", False),
        ("hold_output:6,topic=invoices", HOLD, "commit 1, fault, store a1 b2 a3", True),
        ("hold_output*", LATE, "commit 1, fault, store a1 b2 a3", True),
        ("hold_output:2,topic=audit", LATE, "commit 1, fault, store a1 b2 a3", False),
        (REFUSE, ALONE, "fault, refuse a1, commit 1", True),
        ("redelivery", REFUSE, "fault, refuse a1, read 0 3, commit 1", True),
        ("redelivery", REFUSE, "fault, refuse a1, commit 1", False),
    ],
)
def test_an_acceptance_covers_the_finding_that_replaced_its_own(accepted, fault, run, is_covered):
    (found,) = verdicts(fault, f"{START}, {run}", SERIAL)
    assert bool(covering([accepted], Fault.parse(fault), found)) == is_covered


def searched(faults, outcome_of, accepted=(), brokers=1):
    """Return the findings, and the text of each fault that ran, with whether it could have been ended."""
    ran = []

    def run(fault, is_certain=None):
        text, failure = outcome_of(fault) if fault else (SERIAL, None)
        ran.append(fault and fault.option + " ended" * bool(is_certain and is_certain([history(text)])))
        return Outcome(bool(fault), failure, histories=[history(text)])

    options = {"name": str, "replay": str, "show": lambda _: None, "is_one_test": True}
    options |= {"baselines": [history(SERIAL)] * brokers, "accepted": accepted}
    found = search([*map(Fault.parse, faults)], 9, run=run, run_until=run, **options)
    return found, ran


def test_an_established_cause_is_neither_confirmed_nor_sought_again():
    lost = f"{START}, fault, refuse a1, commit 1"
    found, ran = searched([REFUSE, f"{REFUSE},times=all", ALONE], lambda _: (lost, "failed"))
    assert (ran, len(found.broken), len(found.repeats)) == (
        [REFUSE, f"{REFUSE} ended", None, f"{ALONE} ended"],
        2,
        1,
    )


@pytest.mark.parametrize(("wait", "suffix"), [(15, " ended"), (1, "")])
def test_a_rerun_ends_at_a_stop_only_after_a_run_in_which_nothing_restarted(wait, suffix):
    _, ran = searched(
        [REFUSE, ALONE], lambda _: (f"{START}, fault, refuse a1, left, ended +{wait}", "failed")
    )
    assert ran == [REFUSE, ALONE + suffix]


@pytest.mark.parametrize("options", [{"accepted": ["lost"]}, {"brokers": 2}])
def test_a_rerun_goes_on_after_an_accepted_finding_and_while_tests_are_to_come(options):
    _, ran = searched(
        [REFUSE, ALONE], lambda _: (f"{START}, fault, refuse a1, commit 1", "failed"), **options
    )
    assert (ALONE in ran, any("ended" in one for one in ran if one)) == (True, False)


def test_a_stop_at_one_error_does_not_end_the_rerun_with_another():
    _, ran = searched([REFUSE, TAKE], lambda _: (f"{START}, fault, refuse a1, left, ended +15", "failed"))
    assert ran == [REFUSE, TAKE]


INTERRUPTED_TEST = """
import subprocess, sys, threading
from barnabas.system.interruption import interrupted_when

service = sys.argv[1]
is_over, interrupted, stopping = threading.Event(), threading.Event(), threading.Event()
thread = threading.Thread(target=stopping.wait)
with interrupted_when(is_over.is_set, interrupted.set):
    if service == "thread":
        thread.start()
    elif service == "process":
        subprocess.run([sys.executable, "-c", ""], check=True)
    is_over.set()
    print(interrupted.wait(30 if service == "none" else 0.5), end="")
    stopping.set()
"""


@pytest.mark.skipif(sys.platform == "win32", reason="it has no SIGUSR2")
@pytest.mark.parametrize("service", ["none", "thread", "process"])
def test_a_test_is_not_interrupted_before_it_has_stopped_its_own_service(service):
    # In this process, a thread or process that another test's leftovers start would count as the service.
    is_early = subprocess.check_output([sys.executable, "-c", INTERRUPTED_TEST, service], text=True)
    assert is_early == str(service == "none")


COMMIT = "drop_request:OffsetCommit"
BOTH = f"{DROP} + {COMMIT}"


@pytest.mark.parametrize(
    ("steps", "failure", "expected"),
    [
        ("fault >invoices api=Produce, fault api=OffsetCommit", None, [BOTH]),
        ("fault >invoices api=Produce", None, [BOTH, COMMIT]),
        ("fault >invoices api=Produce, fault api=OffsetCommit, read 0 3", None, [BOTH, DROP, COMMIT]),
        ("fault >invoices api=Produce, fault api=OffsetCommit", "failed", [BOTH, DROP, COMMIT]),
    ],
    ids=["clean", "one is not hit", "a redelivery could hide a loss", "the test fails"],
)
def test_faults_of_different_apis_share_a_run_only_if_it_is_clean(steps, failure, expected):
    def outcome_of(fault):
        return f"{START}, {steps}, store a1 b2 a3, commit 3", failure if fault.others else None

    found, ran = searched([DROP, COMMIT], outcome_of)
    assert (ran, len(found.safe)) == (expected, 2)


def test_only_the_api_that_failed_a_shared_run_is_left_out_of_the_next():
    sync = "drop_request:SyncGroup"
    later = [f"{one},after=1" for one in (DROP, COMMIT, sync)]

    def outcome_of(fault):
        hits = "fault >invoices api=Produce, fault api=OffsetCommit"
        return (f"{WAITS}, ended +15", "failed") if "Sync" in fault.option else (f"{hits}, {SERIAL}", None)

    found, ran = searched([DROP, COMMIT, sync, *later], outcome_of)
    assert ran == [f"{BOTH} + {sync}", DROP, COMMIT, sync, " + ".join(later[:2]), f"{later[2]} ended"]
    assert (len(found.safe), len(found.unjudged)) == (4, 2)


def test_a_known_stall_is_ended_after_a_heartbeat_interval_and_judged_without_the_shutdown():
    def run(_, is_certain=None):
        if not is_certain:
            return Outcome(True, "failed", histories=[history(f"{WAITS}, ended +15")])
        assert [is_certain([history(f"{WAITS}, ended +{one}")]) for one in (3, 6)] == [False, True]
        return Outcome(True, "its cleanup failed", histories=[history(f"{WAITS}, {SYNC}, left, ended")])

    faults = [Fault.parse(f"{one}:SyncGroup") for one in ("drop_request", "drop_response")]
    options = {"name": str, "replay": str, "show": lambda _: None, "baselines": [history(SERIAL)]}
    found = search(faults, 9, run=run, run_until=run, **options)
    assert (found.runs, ["session timeout" in one for one in found.unjudged.values()]) == (2, [True, True])


@pytest.mark.parametrize(("keys", "runs", "safe"), [("aba", 1, 1), ("---", 3, 0)])
def test_output_without_keys_that_lands_in_one_partition_is_tried_again_and_is_not_safe(keys, runs, safe):
    records = " ".join(key + value for key, value in zip(keys, "123", strict=True))
    steps = f"fault, {START}, store {records} partition=1, commit 3"
    found, ran = searched(["add_partitions,topic=invoices"], lambda _: (steps, None))
    assert (len(ran), len(found.safe), len(found.unjudged)) == (runs, safe, 1 - safe)


STORED, SPREAD = "store a1 b2 a3", "store a1 a3, store b2 partition=1"
UPDATES, CHECK = "store t1 t3 >latest, commit 3", "read 0 {} >invoices @"
SECOND_STAGE = "joined @totals, read 0 {0} >invoices @totals, store {1} >latest, commit {0} >invoices @totals"


@pytest.mark.parametrize(
    ("base", "run", "expected"),
    [
        pytest.param(
            f"{STORED}, {UPDATES}, {CHECK.format(3)}",
            f"{SPREAD}, store t3 >latest, commit 3, {CHECK.format(2)}",
            "differs: latest: 1 record(s) missing",
            id="another output has fewer updates",
        ),
        pytest.param(
            f"{STORED}, {UPDATES}, {CHECK.format(3)}",
            f"store a1 a3, {UPDATES}, {CHECK.format(2)}",
            "lost",
            id="the wider output lacks a record",
        ),
        pytest.param(
            f"{STORED}, commit 3, {SECOND_STAGE.format(3, 't1 t2 t3')}",
            f"{SPREAD}, commit 3, {SECOND_STAGE.format(2, 't1 t3')}",
            "lost",
            id="the service reads one partition",
        ),
    ],
)
def test_a_test_that_reads_one_partition_of_a_wider_output_proves_no_loss_elsewhere(base, run, expected):
    base, run = (f"declared, {START}, {steps}, test_ended, settled" for steps in (base, run))
    found = ending("add_partitions,topic=invoices", f"fault, {run}", base, has_failed=True)
    assert found.startswith(expected)


def test_faults_run_alone_if_output_is_missing_from_their_shared_run():
    steps = f"{START}, fault >invoices api=Produce, fault api=OffsetCommit, store a1, commit 1"
    _, ran = searched([DROP, COMMIT], lambda _: (steps, None))
    assert ran == [BOTH, DROP, COMMIT]


def test_the_summary_names_a_written_topic_without_a_fault():
    plan = choose({}, [history(f"{START}, store a1, store a1 >audit, commit 3")], Scope())
    found, _ = searched(
        [REFUSE], lambda _: (f"{START}, fault >invoices api=Produce, refuse a1, left", "failed")
    )
    assert "not explored: written topics that got no fault: audit" in Summary(
        found, plan, {}, Scope(), "", ""
    ).notes(())
