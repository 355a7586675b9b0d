"""Exploration reports nothing about the correct Python, Go and Node.js services of the collection."""

import pytest

from tests.bugs.programs import MISSED, cases, check_quiet, explored, pytest_on
from tests.bugs.services import CORRECT

pytestmark = pytest.mark.timeout(3600)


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


@pytest.mark.slow
@pytest.mark.parametrize(
    "accepted", [["early_commit"], ["hold_output*", "refuse_output*"]], ids=["cause", "faults"]
)
def test_an_outbox_needs_only_the_acceptances_that_it_needed_before(tmp_path, accepted):
    options = ["--kafka-explore-budget=20", *(f"--kafka-explore-accept={one}" for one in accepted)]
    found = pytest_on(tmp_path, "outbox correct once", "--kafka-explore", *options)
    assert (found.code, "which is accepted" in found.output) == (0, True), found.output
