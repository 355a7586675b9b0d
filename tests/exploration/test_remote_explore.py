"""The `explore.*` methods of the test server, and the HTML report."""

import re
import sys
from pathlib import Path

import pytest
from confluent_kafka import Producer

from barnabas.exploration.judging.properties.result import Verdict
from barnabas.exploration.observing.history import History
from barnabas.exploration.reporting import page
from barnabas.exploration.reporting.timeline import COMMITS, INPUT, OUTPUT, timelines
from barnabas.testing.control import Control
from barnabas.testing.events import Event
from barnabas.testing.processes import wait_while
from tests.support.user_commands import run

MARKUP = "<img src=x>"
LOST_RESPONSE = {"kinds": "requests", "budget": 2}


@pytest.fixture
def control():
    yield (control := Control())
    control.finish()


def sends_once(control):
    """A test whose producer is not idempotent. Returns its failure."""
    started = control.call("start", {"topics": ["orders"]})
    handle = {"broker": started["broker"]}
    producer = Producer(started["confluent_config"] | {"client.id": MARKUP, "log_level": 0})
    producer.produce("orders", "x", MARKUP)
    producer.flush()
    count = len(control.call("records", handle | {"topic": "orders"}))
    control.call("close", handle)
    return None if count == 1 else f"{count} {MARKUP}"


def explore(control, test, **params):
    step, lines = control.call("explore.start", {"test": MARKUP, **params}), []
    while not step["is_done"]:
        lines += step["lines"]
        failure = test(control)
        step = control.call("explore.next", {"failure": failure, "details": failure or ""})
    return step["failure"], "\n".join(lines + step["lines"])


@pytest.mark.extended
def test_a_finding_fails_the_test_with_its_replay_and_a_page_on_which_text_stays_text(control, tmp_path):
    report = tmp_path / "new/report.html"
    failure, _ = explore(control, sends_once, **LOST_RESPONSE, replay=["mvn", "-Df="], report=str(report))
    assert "[duplicates]" in failure
    assert "Replay: mvn -Df=drop_response:Produce" in failure
    text = report.read_text()
    assert "key &lt;img src=x&gt;" in text
    assert text.count("<mark>repeated</mark>") == 1
    assert not re.search(r"<img|<script|<link|url\(|https?:", text)
    assert "[duplicates]" in explore(control, sends_once, fault="drop_response:Produce")[0]


@pytest.mark.slow
def test_an_accepted_finding_is_listed_and_does_not_fail(control):
    failure, lines = explore(control, sends_once, **LOST_RESPONSE, accept=["duplicates", "lost"])
    assert failure is None
    assert ("accepted: drop_response:Produce\n" in lines, "accepting lost matched no" in lines) == (
        True,
        True,
    )


def test_a_test_that_cannot_be_repeated_or_starts_no_broker_is_pointed_to_run(control):
    failure, _ = explore(control, lambda _: "a static counter")
    assert re.search(r"(?s)static state.*barnabas run --explore.*a static counter", failure)
    failure, lines = explore(control, lambda _: None)
    assert failure is None
    assert re.search("not explored: its rerun started no broker.*barnabas run --explore", lines)


def test_a_run_is_ended_at_its_time_limit_and_a_new_exploration_replaces_one_under_way(control):
    control.call("explore.start", {"test": "a", "timeout": 1e-9, "first_run": 600})
    assert control.call("explore.poll", {}) is None
    control.call("explore.start", {"test": "b", "timeout": 0.01})
    wait_while(lambda: not control.call("explore.poll", {}))
    assert "did not finish" in control.call("explore.poll", {})
    control.call("explore.cancel", {})
    with pytest.raises(ValueError, match="no exploration is under way"):
        control.call("explore.next", {})


@pytest.mark.parametrize(
    ("params", "message"),
    [
        ({"kinds": "nothing"}, "not a kind of fault"),
        ({"budget": 0}, "budget must be from 1"),
        ({"timeout": "soon"}, "timeout must be a number"),
        ({"topics": "orders"}, "topics must be a list"),
        ({"accept": ["anything"]}, "anything"),
        ({"fault": "anything"}, "anything"),
        ({"report": f"{__file__}/report.html"}, "cannot write the report"),
    ],
)
def test_a_wrong_option_is_refused_before_the_first_run(control, params, message):
    with pytest.raises(ValueError, match=message):
        control.call("explore.start", {"test": "a", **params})


def billing(count, refused=None):
    events = []
    for offset in range(count):
        records = ((f"k{offset}", "v"),)
        events += [
            Event(kind="seeded", topic="orders", offset=offset, count=1, records=records),
            Event(kind="delivered", topic="orders", offset=offset, end=offset + 1, count=1),
            *([Event(kind="fault", api="Produce")] if offset == refused else []),
            Event(
                kind="refused" if offset == refused else "stored",
                topic="invoices", offset=-1, count=1, records=records,
            ),
            Event(kind="committed", group="billing", topic="orders", offset=offset + 1),
        ]  # fmt: skip
    return History(events)


def test_a_long_timeline_keeps_the_fault_and_marks_the_lost_record_in_each_lane_of_both_runs():
    lossy, base = billing(1000, refused=700), billing(1000)
    record = lossy.records["orders"][700]
    verdict = Verdict(
        cause="lost", subject="invoices", events=lossy.of("fault"), record=record, histories=(lossy, base)
    )
    with_fault, without = timelines(verdict)
    for rows, mark in (with_fault, "lost: key k700"), (without, "the same record: key k700"):
        assert [(one.lane, one.mark) for one in rows if one.mark] == [
            (lane, mark) for lane in (INPUT, OUTPUT, COMMITS)
        ]
        assert len(rows) < 70
        assert rows[-1].text.endswith("event(s) left out")
    assert [one.text for one in with_fault if one.is_decisive] == ["The fault hits Produce"]


def test_a_report_never_keeps_the_result_of_an_earlier_exploration(tmp_path):
    (report := tmp_path / "report.html").write_text("earlier")
    assert "No test has been explored" in page.prepare(str(report)).read_text()


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["-n0", "-n1"])
def test_pytest_writes_one_report_for_all_tests(tmp_path, workers):
    example = Path(__file__).parents[2] / "examples/test_explore.py"
    (tmp_path / example.name).write_text(example.read_text())
    options = "--kafka-explore --kafka-explore-kinds requests --kafka-explore-budget 2 -k placed_once"
    command = [sys.executable, "-m", "pytest", workers, *options.split(), "--kafka-explore-report=r.html"]
    assert run(*command, cwd=tmp_path).returncode == 1
    text = (tmp_path / "r.html").read_text()
    assert re.findall(r"(?s)placed_once\[(\w+)\]\s+<span.*?>(\d) finding", text) == [
        ("bug", "1"),
        ("fix", "0"),
    ]
