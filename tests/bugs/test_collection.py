"""Exploration finds the classic bugs of the collection, as its guide says."""

import re
import shlex

import pytest

from barnabas.exploration.planning.fault import PROGRESS_KINDS
from barnabas.exploration.planning.plan import DEFAULT_KINDS, parse_kinds
from harness.bug_collection import FOLDER
from tests.bugs.programs import MISSED, cases, explore, explored, pytest_on
from tests.bugs.services import BUGS, BY_A_SECOND_FAULT, FOUND_BY, OF_REPORTS, OTHER_BUGS, REPORTED

pytestmark = pytest.mark.timeout(1800)

ROOT = FOLDER.parents[1]


def with_bugs(*, are_default):
    rows = [("python", service) for service, _, _ in BUGS.values()]
    rows += [(language, bug) for language, bugs in OTHER_BUGS.items() for bug in bugs]
    return [row for row in rows if (FOUND_BY[row[1].split()[-1]][0] in DEFAULT_KINDS) == are_default]


def test_the_guide_lists_what_the_collection_finds_and_misses():
    page = (ROOT / "docs/reference/exploration-results.md").read_text()
    section = page.partition("## Services with output in Kafka")[2].partition("\n## ")[0]
    rows = [
        [cell.strip(" `") for cell in line.split("|")[1:-1]] for line in re.findall(r"(?m)^\| .*", section)
    ]
    names = {"spring": "Spring", "go": "Go", "node": "Node.js"}

    def languages(service):
        others = [names[name] for name, bugs in OTHER_BUGS.items() if service.split()[1] in bugs]
        return ", ".join(["Python", *others])

    assert rows[1:] == [
        *([title, kind, cause, languages(service)] for title, (service, kind, cause) in BUGS.items()),
        [
            "Logs a failed record and goes on, as Spring's default error handler does",
            *FOUND_BY["skips_failures"],
            "Spring",
        ],
        *(
            [title, kind, cause, "Python, Go" if cause == "never_returns" else "Python"]
            for title, (_, kind, cause) in REPORTED.items()
        ),
        ["Reads with kafka-go, which does not drop aborted records", "aborted", "read_uncommitted", "Go"],
        *([title, "Not found", "", "Python"] for title in MISSED),
    ]


@pytest.mark.extended
def test_a_finding_says_what_was_lost_and_its_command_replays_it(tmp_path):
    found = explore(tmp_path, "python", "plain ignores_delivery once", "refuse_output", 1)
    for line in (
        "A failed send loses 1 of 4 records of invoices. [lost]",
        "Group billing committed orders-0 up to 4, but the refused records are stored nowhere.",
        "1 record(s) for invoices-0 from 'rdkafka' were not stored: INVALID_RECORD",
        "group billing committed orders-0 up to 4",
        "Expected: The work for each record is done in the end, or the record goes to a dead letter topic.",
        "Fix: Check the result of each send, also of a dead letter. If a record is not stored, do not commit",
        "Replay: pytest test_billing.py::test_billing --kafka-fault refuse_output,topic=invoices,fixture=",
    ):
        assert line in found.output, found.output
    replay = shlex.split(re.search(r"Replay: pytest (.*)", found.output)[1])
    replayed = pytest_on(tmp_path, "plain ignores_delivery once", *replay)
    assert (replayed.code, "records of invoices. [lost]" in replayed.output) == (1, True), replayed.output


@pytest.mark.extended
def test_a_correct_service_that_stops_at_a_refusal_gets_no_finding(tmp_path):
    found = explore(tmp_path, "python", "plain correct once", "refuse_output", 1)
    assert (found.findings, found.code) == ([], 1), found.output
    assert re.search(
        "(?s)not judged: the run ended before the service had written.*it judged no run", found.output
    )


def check_found(directory, language, service, kinds):
    """Explore until the fault that shows the bug has had its turn, and return the number of reruns."""
    bug = service.split()[-2]
    unplanned = (
        "refuse_alone",
        "calls",
        "crash",
        "deploy",
        "backlog",
        "traffic",
    )  # no keys, and no declared service
    chosen = parse_kinds(kinds)
    order = [one for one in chosen if one not in unplanned and PROGRESS_KINDS.get(one) not in chosen]
    position = order.index(FOUND_BY[bug][0]) + 1 + len(order) * (bug in BY_A_SECOND_FAULT)
    found = explored(directory, language, service, kinds, position)
    assert (found.code, FOUND_BY[bug] in found.findings) == (1, True), found.output
    return found.reruns


@pytest.mark.parametrize(("language", "service"), cases(with_bugs(are_default=True)))
def test_the_default_finds_a_bug_within_20_runs(tmp_path, language, service):
    reruns = check_found(tmp_path, language, service, "default")
    print(f"found in {reruns} reruns")
    assert reruns < 20


@pytest.mark.parametrize(
    ("language", "service"),
    cases(with_bugs(are_default=False))
    + cases([row for row in with_bugs(are_default=True) if row[0] == "python"], pytest.mark.exhaustive),
)
def test_unusual_input_finds_a_bug_and_hides_none(tmp_path, language, service):
    kinds = "all" if language == "python" else FOUND_BY[service.split()[0]][0]
    check_found(tmp_path, language, service, kinds)


@pytest.mark.parametrize(("language", "service"), cases(OF_REPORTS))
def test_a_reported_bug_is_found_with_its_own_cause_and_no_other(tmp_path, language, service):
    kind, cause = OF_REPORTS[language, service.rpartition(" ")[0]]
    found = explored(tmp_path, language, service, "hold_output" if kind == "none" else kind)
    assert (found.code, found.findings[:1]) == (1, [(kind, cause)]), found.output
    assert {cause for _, cause in found.findings} == {cause}, found.output
