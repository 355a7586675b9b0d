"""Roles, calls and progress, on constructed histories with the shapes of real services."""

import ast
from pathlib import Path

import pytest

from barnabas.exploration.judging import properties
from barnabas.exploration.judging.roles import parse_roles, roles_of
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.placement import PLACEMENTS
from barnabas.exploration.planning.plan import Scope, choose
from barnabas.exploration.reporting.findings import Outcome, covering, explain
from barnabas.exploration.reporting.summary import Summary
from barnabas.exploration.reporting.timeline import timelines
from barnabas.exploration.running.search import search
from barnabas.testing.kinds import ALL_KINDS
from tests.bugs.record import HOLD, REFUSE
from tests.support.histories import ending, history, verdicts

START = "seed a1 b2, request api=JoinGroup, joined assignor=consumer, read 0 2"
SERIAL = f"{START}, store a1, commit 1, store b2, commit 2"
REBALANCE, REDELIVER = (f"{one}:1,topic=orders,group=billing" for one in ("rebalance_mid_batch", "redeliver"))


def planned(base, seen=None, **scope):
    return choose({("", None): seen or {}}, [history(base)], Scope(**scope))


def searched(runs, base):
    """Search with the history and failure that each fault gives."""

    def run(fault):
        text, failure = runs[fault.option] if fault else (base, None)
        return Outcome(bool(fault), failure, histories=[history(text)])

    faults = [Fault.parse(text) for text in runs if "times=all" not in text]
    options = {"name": str, "replay": str, "show": lambda _: None, "is_one_test": True}
    return search(faults, 9, run=run, baselines=[history(base)], **options)


def test_each_explored_fault_has_a_placement():
    assert PLACEMENTS.keys() == {action for action, kind in ALL_KINDS.items() if kind.explored_as}


@pytest.mark.parametrize(
    "topic", ["prices", "price-changelog", "billing-price-changelog", "price-repartition", "_prices", "retry"]
)
def test_the_name_of_an_output_does_not_excuse_an_early_commit(topic):
    steps = f"{START}, commit 2, fault, store a1 b2 >{topic}"
    assert ending(f"hold_output,topic={topic}", steps, steps) == "early_commit"


def test_safe_names_the_properties_that_held():
    assert ending(HOLD, f"fault, delay, {SERIAL}", SERIAL) == (
        "safe: nothing is lost, no commit precedes its effect, each effect happens once, order is kept, "
        "the service goes on"
    )


def test_a_service_without_a_visible_effect_is_not_judged_and_the_summary_says_so_once():
    base = f"{START}, commit 2"
    found = searched(dict.fromkeys([REBALANCE, "drop_request:Fetch"], (f"fault, {base}", None)), base)
    notes = Summary(found, planned(base), {}, Scope(), "{}", "--role ").notes(())
    (line,) = (one for one in notes if one.startswith("not judged"))
    assert (found.safe, "2 run(s), because the service wrote no record" in line) == ([], True)
    assert notes[1].startswith("these roles are inferred; correct them with --role service=GROUP")


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [("out-123456", "out-98765", "safe"), ("out-xyz", "out-pqr", "differs")],
)
def test_a_topic_with_a_new_name_in_each_run_is_no_dead_letter_topic(first, second, expected):
    base, run = (f"{START}, fault, joined, store a1 b2 >{topic}, commit 2" for topic in (first, second))
    result = ending(REBALANCE, run, base)
    assert (result.startswith(expected), "went to" in result) == (True, False)


PRODUCER = "store a1, read 0 1 >invoices @group1, commit 1 >invoices @group1, left @group1"


def test_a_producer_is_not_taken_for_the_test_because_its_reader_has_a_fixed_group():
    assert REFUSE in [fault.option for fault in planned(PRODUCER).faults]
    assert planned(f"declared @, {PRODUCER}").roles == [
        "output: invoices, from a producer without input in Kafka",
        "the test's own reading: invoices, by group group1",
    ]


@pytest.mark.parametrize(("wait", "expected"), [(10, "lost"), (0, "lost")])
def test_a_missing_record_with_a_failed_test_is_lost_however_long_that_waited(wait, expected):
    run = f"declared @, fault, refuse a1, looked @, test_ended +{wait}, settled"
    assert ending(REFUSE, run, f"declared @, {PRODUCER}", has_failed=True).startswith(expected)


@pytest.mark.parametrize(
    ("run", "has_failed", "expected"),
    [("store b2", True, "lost"), ("store b2, store a1", False, "safe"), ("ended", True, "not judged")],
    ids=["deletes the row", "retries", "stops"],
)
def test_an_outbox_relay(run, has_failed, expected):
    result = ending(REFUSE, f"fault, refuse a1, {run}", "store a1, store b2", has_failed=has_failed)
    assert result.startswith(expected)


@pytest.mark.parametrize("count", [0, 1, 3])
def test_commits_at_assignment_do_not_move_a_fault(count):
    commits = ", ".join(["joined", *["request api=OffsetCommit, commit 0"] * count])
    faults = planned(f"{commits}, {SERIAL}", kinds=["take_partitions"]).faults
    assert [fault.option for fault in faults] == [REDELIVER, "take_partitions,group=billing,from_record=2"]


def test_a_service_without_a_group_is_not_the_test():
    base = "store a1 >orders connection=1, read 0 1 @, store a1 connection=2, read 0 1 >invoices @"
    assert planned(base).roles == [
        "input: orders, read by a consumer without a group",
        "output: invoices, from a consumer without a group",
        "the test's own reading: invoices, by a consumer without a group",
    ]


@pytest.mark.parametrize(
    ("fault", "run"),
    [
        (REBALANCE, "fault +3, store a1 b2, commit 2"),
        (REDELIVER, "store a1, fault +3, test_ended, read 0 2, store a1 b2, commit 2, settled"),
        ("drop_request:Produce", "fault, test_ended +3, store a1 b2 +1, commit 2, settled"),
    ],
)
def test_a_timeout_after_a_delay_is_no_finding(fault, run):
    assert verdicts(fault, f"{START}, {run}", SERIAL, has_failed=True) == []


@pytest.mark.parametrize("race", ["refuse a1, commit 1", "commit 1, refuse a1"])
def test_a_service_that_does_not_wait_for_its_sends_has_one_cause(race):
    runs = {
        HOLD: (f"{START}, fault, commit 2, store a1 b2", None),
        REFUSE: (f"{START}, fault, {race}, store b2, commit 2", "failed"),
    }
    found = searched(runs, SERIAL).verdicts
    assert [verdict.cause for verdict in found.values()] == ["early_commit"] * 2
    refused = Fault.parse(REFUSE)
    assert covering(["lost", "early_commit"], refused, found[refused]) == {"lost", "early_commit"}


@pytest.mark.parametrize(
    ("accepted", "fault", "is_covered"),
    [
        ("take_partitions,group=billing", REDELIVER, True),
        ("take_partitions*", REDELIVER, True),
        ("take_partitions,group=audit", REDELIVER, False),
        (f"{REFUSE},after=3", f"{REFUSE},from_record=4", True),
        (REFUSE, f"{REFUSE},from_record=4", True),
        (f"{REFUSE},from_record=4", REFUSE, False),
        (REFUSE, f"{REFUSE},times=all", False),
        (REFUSE, "refuse_output:UNKNOWN_SERVER_ERROR,topic=invoices", False),
        ("refuse_output*", "refuse_output:UNKNOWN_SERVER_ERROR,topic=invoices", True),
        ("drop_request:Fetch", "drop_request:Fetch,only=orders", True),
        ("refuse_output,topic=zip-12345", "refuse_output,topic=zip-*", True),
        ("fail_calls,target=cache*", "fail_calls,target=db", False),
    ],
)
def test_a_released_acceptance_covers_the_fault_that_took_its_place(accepted, fault, is_covered):
    assert Fault.parse(fault).is_covered_by(accepted) == is_covered


def test_the_option_outranks_the_library_and_inference():
    base = history(f"declared, {SERIAL}, read 0 2 >invoices @audit, store a1 >log")
    roles = roles_of(base, parse_roles(["test=bill*", "service=audit", "input=invoices"]))
    assert (roles.groups, roles.outputs, roles.source) == (["audit"], {"log": {"audit"}}, "your option")
    with pytest.raises(ValueError, match="ROLE=PATTERN"):
        parse_roles(["sink=a"])


def test_the_clients_of_the_test_get_no_faults_where_roles_are_known():
    requests = "request api=Fetch >invoices @, request api=SyncGroup @test, request api=Heartbeat @test"
    base = f"declared, {requests}, {SERIAL}, read 0 2 >invoices @test, commit 2 >invoices @test"
    faults = planned(base, {"Fetch": 9, "SyncGroup": 1}).faults
    assert {(*fault.arguments[:1], fault.only) for fault in faults if fault.kind == "requests"} == {
        ("Fetch", "orders")
    }
    assert {fault.group for fault in faults} == {"", "billing"}


def test_a_finding_begins_with_the_harm_names_the_call_and_marks_the_commit():
    run = f"software library=kafka-python, {START}, fault, commit 2, store a1 b2"
    (found,) = verdicts(HOLD, run, SERIAL)
    lines = explain(found, Outcome(True)).splitlines()
    assert lines[0] == "  A crash here loses the record of invoices for key a (orders-0 at 0). [early_commit]"
    assert "`producer.send(...).get()`" in lines[-1]
    commits = [(row.tone, row.mark) for row in timelines(found)[0] if "up to" in row.text]
    assert commits == [("bad", "wrong: before its effect")]


SINK = f"declared, {START}, call a, call C, commit 1, call b, call C, commit 2, test_ended, settled"


@pytest.mark.parametrize(
    ("run", "is_stuck"),
    [
        ("fail b, stalled +22", True),
        ("fail b, read 1 2, read 1 2, read 1 2, still_working +25", True),
        ("fail b, call b +20, still_working +5", False),
        ("fail b, exited, stalled +22", False),
        ("fail b, unreachable, stalled +22", False),
        ("call b, call C, commit_refused, stalled +22", False),
    ],
    ids=["silent", "rereads", "slow", "starts slowly", "its server is gone", "only owes a commit"],
)
def test_a_service_that_stays_alive_must_reach_a_lag_of_zero(run, is_stuck):
    found = verdicts("fail_call", f"{START}, call a, call C, commit 1, fault @, test_ended, {run}", SINK)
    expected = ["The service is stuck at key b (orders-0 at 1)."] if is_stuck else []
    assert [verdict.harm for verdict in found] == expected


def test_only_progress_is_judged_after_a_backlog():
    base = SINK.replace("call a", "call a, insert a1")
    run = f"{base}, fault @, backlog, seed a1 b2, read 2 4, commit 4, call a"
    assert "whose data Barnabas cannot read" in ending("backlog,topic=orders", run, base)
    assert ending("backlog,topic=orders", f"observe, {run}", f"observe, {base}").startswith(
        "safe: the service goes on; only progress is judged"
    )


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("left +10, call a +5", "stuck"),
        ("call a +15", "not judged"),
        ("left +10, call a +9, commit 3", "not judged"),
    ],
)
def test_a_batch_must_not_outlast_its_membership(steps, expected):
    run = f"{SINK}, fault @, backlog, seed a1 b2, read 2 4, {steps}, still_working +5"
    assert ending("backlog,topic=orders", run, SINK).startswith(expected)


@pytest.mark.parametrize("order", ["{read}, {commit}, {work}", "{read}, {work}, {commit}"])
def test_a_group_without_calls_is_not_blamed_for_those_of_another(order):
    other = {"read": "seed c3 >clicks, read 0 1 >clicks @stats", "commit": "commit 1 >clicks @stats"}
    base = order.format(work=f"{START}, call a, call b, commit 2", **other)
    run = "{read}, {work}, {commit}".format(work=f"{START}, fault @, fail a", **other)
    assert ending("fail_call", run, base, has_failed=True).startswith("not judged")


def test_a_replay_may_name_a_topic_that_looks_random():
    steps = f"{START}, commit 2, store a1 b2 >zip-12345"
    assert ending("none,topic=zip-12345", steps, steps) == "early_commit"


@pytest.mark.parametrize(("output", "expected"), [("a1 b9", "failure"), ("a8 b9", "differs")])
def test_a_changed_value_explains_a_failed_test_unless_values_may_be_random(output, expected):
    run = f"{START}, fault, store {output}, commit 2"
    assert ending(REBALANCE, run, SERIAL, has_failed=True).startswith(expected)


@pytest.mark.parametrize(
    ("client", "call"), [("kafkajs", "eachMessage"), ("aiokafka-0.12.0", "send_and_wait"), ("shop", "")]
)
def test_a_client_that_gives_no_software_name_is_known_by_its_default_id(client, call):
    (found,) = verdicts(HOLD, f"{START}, fault, commit 2 client={client}, store a1 b2", SERIAL)
    fix = explain(found, Outcome(True)).splitlines()[-1]
    assert (call in fix, "With" in fix) == (True, bool(call))


def test_a_consumer_that_assigns_its_partitions_has_no_internal_topics():
    steps = "seed a1 b2, read 0 2, commit 2, fault, store a1 b2 >billing-price-changelog"
    assert ending("hold_output,topic=billing-price-changelog", steps, steps) == "early_commit"


def test_the_consumer_of_a_service_that_only_produces_is_the_tests():
    reads = "read 0 1 >invoices @test, commit 1 >invoices @test"
    base = f"ping, store a1, {reads}, call b, store b2, read 1 2 >invoices @test, commit 2 >invoices @test"
    assert planned(base).roles == [
        "output: invoices, from a producer without input in Kafka",
        "the test's own reading: invoices, by group test",
    ]


@pytest.mark.parametrize("run", ["fault, refuse a1", "store a1, fault, refuse b2"])
def test_a_producer_that_is_stuck_at_a_refusal_and_fails_its_test_has_a_finding(run):
    steps = f"declared @, {run}, looked @, test_ended +10, settled"
    assert ending(REFUSE, steps, "declared @, store a1, store b2", has_failed=True) == "lost"


def test_a_service_that_waits_for_a_permanent_refusal_to_end_is_safe():
    run = f"{START}, fault, refuse a1, refuse a1, test_ended, lifted +6, store a1 b2, commit 2, settled"
    assert ending(f"{REFUSE},times=all", run, SERIAL).startswith("safe")


def test_a_failed_last_commit_of_an_idle_consumer_is_no_failure():
    run = f"{START}, store a1, commit 1, store b2, fault, commit_refused, left +15, ended"
    assert ending("drop_request:OffsetCommit", run, SERIAL, has_failed=True).startswith("not judged")


def test_a_property_reads_neither_the_history_nor_the_fault():
    for path in Path(properties.__file__).parent.glob("*.py"):
        nodes = ast.walk(ast.parse(path.read_text()))
        names = {node.attr for node in nodes if isinstance(node, ast.Attribute)} & {"history", "fault"}
        assert names == ({"history"} if path.name == "result.py" else set()), path  # it goes into the report
