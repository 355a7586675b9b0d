"""Exploration reports nothing about the correct Python, Go and Node.js services of the collection."""

import pytest

from tests.bugs.programs import MISSED, cases, check_quiet, explored

pytestmark = pytest.mark.timeout(3600)

DESIGNS = (
    "plain",
    "worker",
    "transactional",
    "deduplicating",
    "filtering",
    "aggregating",
    "dead_lettering",
    "sink",
)
CORRECT = [
    *(("python", f"{design} correct") for design in DESIGNS),
    ("go", "correct"),
    ("node", "correct"),
]


QUIET = cases([*CORRECT, *(("python", one) for one in MISSED.values())])
FOUND_AFTER_A_RESTART = "aggregating total_in_memory restarted"


@pytest.mark.slow
def test_a_restart_shows_an_aggregate_that_was_only_in_memory(tmp_path):
    found = explored(tmp_path, "python", FOUND_AFTER_A_RESTART, "refuse_output", 1)
    assert found.findings == [("refuse_output", "redelivery")], found.output


@pytest.mark.parametrize(
    ("language", "service"), [one for one in QUIET if one.values[1] != FOUND_AFTER_A_RESTART]
)
def test_nothing_is_reported_about_a_correct_service_or_a_bug_that_is_missed(
    request, tmp_path, language, service
):
    check_quiet(request, tmp_path, language, service)
