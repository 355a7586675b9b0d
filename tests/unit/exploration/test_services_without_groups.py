"""Verdicts about services that only produce, that assign their partitions, or that commit only a part."""

from dataclasses import replace
from itertools import cycle

import pytest

from barnabas.exploration.observing.history import History
from barnabas.exploration.planning.plan import Scope, choose
from barnabas.exploration.reporting.findings import Outcome
from barnabas.testing.events import OLD_TIMESTAMPS
from tests.support.histories import baseline, ending, history
from tests.unit.exploration.constructed import explored

REFUSE = "refuse_output,topic=invoices"
SERVER_ERROR = "refuse_output:UNKNOWN_SERVER_ERROR,topic=invoices"


def plan_of(base, **scope):
    return choose({}, [baseline(base)], Scope(**scope))


ASSIGNS = "seed a1 b2, read 0 2 is_service=1, store a1 b2 is_service=1, commit 2, test_ended, settled"


def test_a_consumer_that_assigns_its_partitions_is_crashed_and_deployed():
    plan = plan_of(ASSIGNS, kinds=["crash", "deploy", "take_partitions", "rebalance_mid_batch"])
    assert [fault.option for fault in plan.faults] == [
        "crash:1,topic=orders,group=billing",
        "deploy:1,topic=orders,group=billing",
        "restart_waiting,topic=orders",
    ]
    assert plan.gaps == {}


@pytest.mark.parametrize(
    ("base", "scope", "kinds"),
    [
        (ASSIGNS.replace(" is_service=1", ""), {}, ["crash"]),
        (ASSIGNS.replace("commit 2, ", ""), {}, ["crash"]),
        (ASSIGNS.replace("commit 2, ", ""), {"kinds": ["refuse_output"]}, []),
        (ASSIGNS.replace("commit 2, ", ""), {"topics": ["invoices"]}, []),
        (f"request api=JoinGroup, {ASSIGNS}".replace(" is_service=1", ""), {}, []),
        ("store a1 is_service=1, test_ended, settled", {}, []),
    ],
    ids=[
        "nothing restarts it",
        "never commits",
        "kind left out",
        "input left out",
        "member",
        "only produces",
    ],
)
def test_a_kind_that_applies_but_finds_no_site_is_a_gap(base, scope, kinds):
    assert list(plan_of(base, **scope).gaps) == [(("kind", kind),) for kind in kinds]


@pytest.mark.parametrize(
    ("keys", "fails"),
    [("-", False), ("abcdefghijklm", False), ("a", True)],
    ids=["no keys", "random keys", "fixed keys"],
)
def test_a_partition_that_the_client_chooses_by_chance_is_no_gap(keys, fails):
    key_of_run = cycle(keys)

    def run_of(fault):
        return f"declared @, {'fault @, ' * bool(fault)}store {next(key_of_run)}1, test_ended, settled"

    summary, text = explored(run_of, ["partitions"], is_strict=True)
    assert ("not exercised" in text, bool(summary.why_it_fails)) == (True, fails), text


GATEWAY = "declared @, store a1, store b2, store c3, test_ended, settled"


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        ("fault @, refuse a1, test_ended", "differs"),
        ("store a1, store b2, fault @, refuse c3, test_ended", "differs"),
        ("fault @, refuse a1 b2, test_ended", "differs"),
        ("fault @, refuse a1, store b2, store c3, test_ended", "lost"),
        ("fault @, refuse a1 b2 c3, looked @, test_ended", "lost"),
        ("fault @, refuse a1, looked @, test_ended", "lost"),
        ("fault @, refuse a1, request @ api=ListOffsets, test_ended", "lost"),
        ("request @ api=Fetch, fault @, refuse a1, test_ended +10", "lost"),
        ("request @ api=Fetch, fault @, refuse a1, test_ended", "differs"),
        ("looked @, fault @, refuse a1, test_ended +10, looked @", "differs"),
    ],
    ids=[
        "400",
        "400 for the last",
        "400 for a batch",
        "200",
        "200 without waiting",
        "200 and the test reads",
        "200 and a consumer starts",
        "200 and an open consumer waits",
        "400 beside an open consumer",
        "400 and a slow teardown",
    ],
)
def test_a_gateway_loses_a_refused_record_only_if_its_test_went_on(run, expected):
    assert ending(REFUSE, f"declared @, {run}, settled", GATEWAY, has_failed=True).startswith(expected)


@pytest.mark.parametrize("accepted", ["lost", "missing", "lost,topic=invoices", "missing,topic=invoices"])
def test_an_accepted_loss_covers_a_record_that_the_gateway_may_have_rejected(accepted):
    def run_of(fault):
        failed = Outcome(True, "400", histories=[history("declared @, fault @, refuse a1, settled")])
        return failed if fault else GATEWAY

    summary, text = explored(run_of, ["refuse_output"], is_strict=True, accepted=[accepted])
    assert (summary.why_it_fails, len(summary.findings.differing)) == ("", 2), text


def test_only_a_service_without_input_gets_an_error_that_is_not_the_records_fault():
    assert SERVER_ERROR in [fault.option for fault in plan_of(GATEWAY).faults]
    assert not any(fault.arguments for fault in plan_of(ASSIGNS, kinds=["refuse_output"]).faults)


@pytest.mark.parametrize("blames_the_record", [False, True])
def test_the_line_for_an_invalid_record_hides_no_other_failure(blames_the_record):
    def run_of(fault):
        if fault and (blames_the_record or not fault.arguments):
            return Outcome(True, "400", histories=[history("declared @, fault @, refuse a1, settled")])
        return GATEWAY.replace("store a1", "fault @, refuse a1, store a1") if fault else GATEWAY

    line = "missing,topic=invoices,fault=refuse_output"
    assert explored(run_of, ["refuse_output"])[0].offered[:1] == [line]
    summary, text = explored(run_of, ["refuse_output"], is_strict=True, accepted=[line])
    assert summary.offered == [f"{line}:UNKNOWN_SERVER_ERROR"] * blames_the_record, text
    assert bool(summary.why_it_fails) == blames_the_record


def test_old_timestamps_are_named_with_a_repeat_and_also_without_one():
    base = "declared @, store a1, test_ended, settled"

    def run_of(fault):
        events = history(base.replace("store", "fault @, store a1, store") if fault else base).recorded
        return History([replace(one, detail=OLD_TIMESTAMPS) if one.records else one for one in events])

    _, text = explored(run_of, ["crash", "refuse_output"])
    lines = [line for line in text.splitlines() if "over a day old" in line and "would delete" in line]
    assert [line.split()[0] for line in lines] == ["not", "differs,"], text


KEYLESS = "joined, seed -1 -2 -3 -4, read 0 4"
COMMITS_EACH = f"{KEYLESS}, store -5, commit 1, store -6, commit 2, store -7, commit 3, store -8, commit 4"


@pytest.mark.parametrize(
    ("run", "is_lost"),
    [
        ("refuse -5, read 0 4, refuse -5, commit 1, refuse -6, read 1 4, refuse -6", True),
        ("refuse -5, read 0 4, refuse -5", False),
        ("refuse -5, commit 1, left", False),
        ("refuse -5, commit 1, read 1 4, refuse -5", False),
        ("store -5, refuse -6, commit 1, refuse -7", False),
    ],
    ids=["skips", "retries", "stops", "the first input has no output", "sends ahead"],
)
def test_a_service_that_has_committed_a_part_of_its_input_is_judged_by_count(run, is_lost):
    found = ending(f"{REFUSE},times=all", f"{KEYLESS}, fault @, {run}", COMMITS_EACH, has_failed=True)
    assert (found == "lost") == is_lost, found
