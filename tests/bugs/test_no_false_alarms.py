"""Exploration reports nothing about the correct services of the collection."""

import pytest

from tests.bugs.programs import MISSED, cases, explored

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
    ("spring", "correct"),
    ("spring", "stopping"),
    ("go", "correct"),
    ("node", "correct"),
    ("streams", "at_least_once"),
    ("streams", "exactly_once_v2"),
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
    """The normal budget covers the faults that reach the application, and the first in requests."""
    found = explored(
        tmp_path, language, service, "all", 1000 if request.config.getoption("--exhaustive") else 19
    )
    assert (found.code, found.findings) == (0, []), found.output
    assert found.faults >= 15, found.output
