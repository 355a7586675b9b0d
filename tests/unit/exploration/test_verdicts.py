"""The verdicts and plans of exploration, on histories recorded from real clients and on constructed ones."""

import random
from dataclasses import replace

import pytest

from barnabas.exploration.judging.roles import roles_of
from barnabas.exploration.judging.verdicts import assess
from barnabas.exploration.observing.history import History
from barnabas.exploration.planning.fault import PROGRESS_KINDS, SERVICE_KINDS, Fault
from barnabas.exploration.planning.plan import DEFAULT_KINDS, KINDS, Scope, choose, parse_kinds
from barnabas.exploration.planning.request_plan import by_api
from barnabas.exploration.reporting.findings import CAUSES, Outcome, check_acceptance, explain
from barnabas.exploration.running.search import search
from barnabas.testing.events import OLD_TIMESTAMPS, Event
from tests.bugs.record import HOLD, REFUSE, TAKE
from tests.support.histories import CASES, RUNS, judge, recorded


def planned(service, **scope):
    return choose({("", None): RUNS[service][""]["seen"]}, [recorded(service)], Scope(**scope))


def history(text, suffix=""):
    """Read steps such as `read 0 2` (offsets of orders), `store 1`, `store 1 audit` and `commit 2`."""
    events = []
    for number, (verb, *words) in enumerate(map(str.split, text.split(","))):
        first, second = (*words, "", "")[:2]
        orders = {"topic": f"orders{suffix}", "group": f"billing{suffix}"}
        if verb == "read":
            start, end = int(first), int(second)
            events.append(Event(kind="assigned", **orders))
            events.append(
                Event(kind="delivered", topic=orders["topic"], offset=start, end=end, count=end - start)
            )
        elif verb == "commit":
            events.append(Event(kind="committed", offset=int(first), **orders))
        elif verb in ("store", "refuse"):
            kind, topic = {"store": "stored", "refuse": "refused"}[verb], (second or "invoices") + suffix
            events.append(Event(kind=kind, topic=topic, count=int(first), offset=number))
        elif verb == "joined":
            events.append(Event(kind="joined", assignor=first, **orders))
        else:
            events.append(Event(kind=verb, **orders))
    return History(events)


def causes(fault, run, base, *, has_failed=False):
    return [one.cause for one in judge(Fault.parse(fault), [run], [base], has_failed=has_failed)]


@pytest.mark.parametrize(
    ("service", "fault", "cause"),
    [(service, fault, cause) for service, faults in CASES.items() for fault, cause in faults.items()],
)
def test_a_recorded_history_gets_its_verdict(service, fault, cause):
    run = recorded(service, fault)
    assert run.of("fault") or fault.startswith("none")
    found = causes(fault, run, recorded(service), has_failed=RUNS[service][fault]["has_failed"])
    assert found == ([cause] if cause else [])


TWO = "read 0 2, store 1, commit 1, store 1, commit 2, left"
STATEFUL = "joined stream, read 0 1, store 1 billing-totals-changelog, commit 1, store 1"


@pytest.mark.parametrize(
    ("base", "run", "has_failed", "expected"),
    [
        (TWO, "read 0 2, refuse 1, left", True, []),
        (TWO, "read 0 2, refuse 1, store 1, commit 2", False, ["lost"]),
        (TWO, "read 0 2, refuse 1, store 2, commit 2", False, []),
        (TWO, "read 0 2, refuse 1, store 2, commit 2", True, []),
        (TWO, "read 0 2, refuse 1, store 1 dead, store 1, commit 2", True, []),
        (TWO, "read 0 2, refuse 1, left, read 0 2, store 1, commit 2", False, []),
        (TWO, "read 0 1, refuse 1, store 1, commit 1", True, []),
        (TWO, "read 0 2, commit 2, refuse 1", True, ["early_commit"]),
        (TWO, "read 0 2, refuse 1, store 1, commit 2, truncated", False, []),
        ("read 0 2, commit 1, store 2, commit 2", "read 0 2, commit 1, refuse 2, left", True, []),
        ("read 0 2, store 2", "read 0 2, refuse 1, store 1", True, []),
        (STATEFUL, "read 0 1, commit 1, store 1", False, []),
    ],
    ids=[
        "stopped", "went on", "sent again", "sent again, and the test fails", "dead letter",
        "read again and merged", "not all input was sent", "committed first", "incomplete",
        "the first record has no output", "never commits", "state in a changelog",
    ],
)  # fmt: skip
def test_the_verdict_after_a_refusal(base, run, has_failed, expected):
    assert causes(REFUSE, history(f"fault, {run}"), history(base), has_failed=has_failed) == expected


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("read 0 2, store 1, commit 0, store 1, commit 1, left", ["last_offset"]),
        ("read 0 2, store 1, commit 0, store 1, commit 1", []),
        ("read 0 2, store 1, commit 1, store 1, left", []),
        ("read 0 2, store 1, commit 1, store 1, commit 1, left", []),
        ("read 0 2, store 1, commit 1, left", []),
        ("read 0 3, commit 0, commit 1, commit 2, left", ["last_offset"]),
        ("read 0 3, commit 1, commit 2, left", []),
    ],
    ids=["short", "still running", "stopped", "repeated commit", "filter", "short sink", "stopped sink"],
)
def test_only_a_commit_of_a_finished_record_is_the_last_offset(steps, expected):
    assert causes(TAKE, history(f"fault, {steps}"), history(steps)) == expected


def test_a_test_that_only_fails_by_waiting_too_briefly_for_held_output_is_safe():
    assert causes(HOLD, history(f"fault, {TWO}"), history(TWO), has_failed=True) == []


def test_names_with_a_random_part_are_the_same_in_every_run():
    base = history(TWO, "-0b0e3a52-7f0c-4b8e-9d55-0123456789ab")
    run = history("fault, read 0 2, refuse 1, store 1, commit 2", "-7d1c09aa-1111-4222-8333-ba9876543210")
    (fault,) = choose({}, [base], Scope(kinds=["refuse_output"])).faults[:1]
    assert (fault.option, causes(fault.option, run, base)) == ("refuse_output,topic=invoices-*", ["lost"])
    assert fault.is_covered_by(check_acceptance(fault.option))


def test_a_group_that_cannot_be_recognised_again_has_not_finished():
    run = [replace(one, group="other") for one in history("fault, read 0 2, refuse 1, left").events]
    assert causes(REFUSE, History(run), history(TWO), has_failed=True) == []


def test_a_topic_that_is_recreated_counts_again():
    once = [replace(one, topic_id=1) for one in history(TWO).events]
    end = History([*once, *(replace(one, topic_id=2) for one in once)]).end
    assert (end.received, end.visible, end.open) == ({"orders": 4}, {"invoices": 4}, set())


def test_a_run_is_compared_with_the_broker_of_the_same_test():
    other, run = (
        history("read 0 3, store 9, commit 3"),
        history("fault, read 0 2, refuse 1, store 2, commit 2"),
    )
    assert judge(Fault.parse(REFUSE), [run], [other, history(TWO)], has_failed=False) == []


def test_the_retry_of_an_idempotent_producer_counts_once_and_old_timestamps_are_named():
    first = Event(kind="stored", topic="a", count=1, offset=0, detail=OLD_TIMESTAMPS, producer="idempotent")
    assert History([first, first]).end.visible == {"a": 1}
    twice = History([Event(kind="fault"), first, Event(kind="stored", topic="a", count=1, offset=1)])
    assert causes("restart:Produce", twice, History([first]), has_failed=True) == ["expired_producer"]
    assert causes("drop_response:Produce", twice, History([first]), has_failed=True) == ["duplicates"]


@pytest.mark.extended
def test_any_part_of_a_history_can_be_judged_planned_from_and_explained():
    chance = random.Random(1)
    for service, faults in CASES.items():
        for fault in [*faults, "restart:Produce", "add_gaps,topic=orders"] * 3:
            texts = (RUNS[service][one]["history"] for one in (chance.choice(list(faults)), ""))
            run, base = (
                History.parse("\n".join(line for line in text.splitlines() if chance.random() < 0.8))
                for text in texts
            )
            assert all(
                Fault.parse(one.option) == one for one in choose({}, [base], Scope(kinds=KINDS)).faults
            )
            assert assess(Fault.parse(fault), [run], [base], has_failed=True).clearance.reason
            for verdict in judge(Fault.parse(fault), [run], [base], has_failed=True):
                assert verdict.cause in CAUSES
                assert explain(verdict, Outcome(True, "failed", "output")).count("\n") < 16


@pytest.mark.parametrize("line", ['{"kind": "sto', "[]", '{"kind": "stored", "new": 1}'])
def test_a_line_that_cannot_be_read_makes_a_history_incomplete(line):
    assert History.parse(line).of("truncated")


def test_one_fault_of_each_kind_comes_before_a_second():
    faults = planned("python serial correct once", kinds=KINDS).faults
    kinds = [kind for kind in KINDS if kind in {one.kind for one in faults}]
    assert [one.kind for one in faults[: len(kinds) + 1]] == [*kinds, "hold_output"]
    assert set(KINDS) - {*SERVICE_KINDS, *PROGRESS_KINDS} <= set(kinds)
    assert set(kinds).isdisjoint(["calls", "crash", "deploy", "backlog", *PROGRESS_KINDS])
    defaults = {one.kind for one in planned("python serial correct once").faults}
    assert defaults == set(DEFAULT_KINDS) & {*kinds, *PROGRESS_KINDS}


@pytest.mark.quick(cases=6)
@pytest.mark.parametrize("service", CASES)
def test_requests_alone_is_the_plan_that_needs_no_history(service):
    expected = sorted(by_api({("", None): RUNS[service][""]["seen"]}), key=lambda fault: fault.after)
    assert planned(service, kinds=["requests"]).faults == expected


def test_the_seeding_and_the_verifying_consumer_are_spared_unless_they_are_named():
    def options(**scope):
        return [one.option for one in planned("node correct once", **scope).faults]

    spared = {"drop_response:Produce", "redeliver:3,topic=invoices,group=test-*"}
    assert (spared & set(options()), spared <= set(options(clients=["test"]))) == (set(), True)
    assert next(one for one in options() if "Produce" in one) == "drop_request:Produce,after=1"
    assert "rebalance_mid_batch:2,topic=invoices,group=test-*" in options()
    assert planned("node correct once").notes == [
        "4 fault(s) in the requests of the test's own clients",
        f"the commits of group {recorded('node correct once').names['test-*']}, which only reads output",
    ]
    assert not [one for one in options(topics=["!inv*"]) if "invoices" in one or "Produce" in one]
    assert not [one for one in options(clients=["test"]) if "billing" in one or "_output,topic=inv" in one]


def test_a_repartition_topic_is_not_taken_for_a_producer_without_input():
    found = planned("streams at_least_once once", kinds=["refuse_output", "late_response"])
    assert [one for one in (*map(str, found.faults), *found.roles) if "repartition" in one] == [
        "internal: billing-latest-changelog, billing-latest-repartition"
    ]


def test_a_group_without_a_rebalance_is_named():
    notes = [
        choose({}, [history(TWO)], Scope(kinds=[one])).notes for one in ("rebalance_mid_batch", "requests")
    ]
    assert notes == [["a rebalance of group billing"], []]


def test_kinds_are_a_list_with_default_and_all():
    assert (parse_kinds("all"), parse_kinds("poison, default")) == (KINDS, (*DEFAULT_KINDS, "poison"))
    assert parse_kinds("default,!requests") == parse_kinds("!requests") == DEFAULT_KINDS[:-1]
    with pytest.raises(ValueError, match="leaves no kind"):
        parse_kinds("gaps,!all")
    with pytest.raises(ValueError, match="'gap' is not a kind"):
        parse_kinds("gap")


@pytest.mark.parametrize(
    "text",
    [
        "hold_output:x",
        "hold_output:",
        "refuse_output:1:1",
        "add_gaps",
        "hold_output,group=a",
        "add_partitions:0,topic=a",
    ],
)
def test_a_malformed_fault_is_refused(text):
    with pytest.raises(ValueError, match=r"not a fault|needs a topic|takes no|count must be"):
        Fault.parse(text)


def test_any_group_name_survives_the_command_line():
    fault = Fault("", None, "take_partitions", (), 1, group="a,b=c d%")
    assert Fault.parse(fault.option) == fault


def searched(outcomes, faults=(HOLD,), **options):
    """Search with the history that each fault gives, and return the findings and the output."""
    shown, base = [], history(outcomes[None])

    def run(fault):
        return Outcome(bool(fault), histories=[history(outcomes[fault and fault.method])])

    findings = search(
        list(map(Fault.parse, faults)), 9, run=run, name=str, replay=lambda one: one.option,
        show=shown.append, baselines=[base], **options,
    )  # fmt: skip
    return findings, "\n".join(shown)


EARLY = {
    None: "read 0 1, commit 1, store 1",
    "hold_output": "read 0 1, commit 1, fault, store 1",
    "refuse_output": "read 0 1, commit 1, fault, refuse 1",
    "error": "fault",
}


def test_findings_with_one_cause_are_explained_once():
    findings, shown = searched(EARLY, [HOLD, REFUSE])
    assert [[one.option for one in group] for group in findings.by_cause()] == [[HOLD, REFUSE]]
    sentence = "Group billing committed orders-0 up to 1 while no record of invoices was stored."
    assert (shown.count(sentence), shown.count("Replay"), shown.count("saves the work elsewhere")) == (
        1,
        1,
        1,
    )
    assert shown.count("A crash here loses a record of invoices. [early_commit]") == 2


@pytest.mark.parametrize(
    ("accepted", "is_known"),
    [
        ("early_commit", True),
        ("hold_output*", True),
        (HOLD, True),
        ("lost", False),
        ("hold_output,topic=a*", False),
    ],
)
def test_a_finding_is_accepted_by_its_cause_or_its_fault(accepted, is_known):
    findings, _ = searched(EARLY, accepted=[check_acceptance(accepted)])
    assert (bool(findings.known), not findings.broken, not findings.unneeded([accepted])) == (is_known,) * 3


def test_output_that_appears_without_the_input_is_no_finding():
    findings, shown = searched(EARLY | {"error": "fault, store 1"})
    assert (findings.broken, "written without the input too" in shown) == ({}, True)


def test_the_report_of_the_broker_does_not_push_out_the_failure():
    (verdict,) = judge(Fault.parse("restart:Produce"), [], [], has_failed=True)
    output = "\n".join([*map(str, range(100)), "expected one order"])
    text = explain(verdict, Outcome(True, "exit code 1", output, report="Topics:\n" + "  a-0\n" * 100))
    assert ("expected one order" in text, "Topics:" in text) == (True, True)


@pytest.mark.parametrize(
    ("invoicer", "auditor", "expected"),
    [(2, 1, {"invoices"}), (2, 2, {"invoices", "audit"}), (1, 1, {"invoices", "audit"})],
    ids=["the test's producer", "the service's producer", "one producer for both"],
)
def test_what_the_seeding_producer_writes_between_inputs_is_not_output(invoicer, auditor, expected):
    connections = {"orders": 1, "invoices": invoicer, "audit": auditor}
    events = history("store 1 orders, read 0 1, store 1, commit 1, store 1 audit").events
    roles = roles_of(History([replace(one, connection=connections[one.topic]) for one in events]))
    assert {topic for topic, groups in roles.outputs.items() if groups} == expected
