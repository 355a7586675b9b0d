"""Restores a backup under running Java, librdkafka, franz-go and sarama clients.

restore_run.py has the workload, and promises.py the checks. With -s, a test prints the errors that the
applications saw. Its directory has each library's log, and all commands and events in events.log.
"""

from pathlib import Path

import pytest

from tests.backup.promises import summary_of
from tests.backup.restore_run import Plan, Restore, violations_of
from tests.support.efforts import seeds

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]


@pytest.mark.parametrize("seed", seeds(0, 6, 40))
def test_what_is_acknowledged_after_a_restore_is_stored_once_delivered_and_decoded(tmp_path, seed):
    violations = violations_of(Plan.of(seed), tmp_path)
    if violations:
        pytest.fail(summary_of(violations), pytrace=False)


@pytest.mark.slow
def test_the_checker_finds_dropped_skipped_and_misread_records_if_a_restore_goes_unnoticed(
    tmp_path: Path,
) -> None:
    restore = Restore(
        ending="kill", method="copy", overtaking="at once", restarted_share=0, killed=(), newcomers_first=True
    )
    plan = Plan(
        seed=0,
        lost_restarts=("kill",),
        commit_interval_ms=1000,
        restores=(restore,),
        has_planted_faults=True,
        patience_s=15,
    )
    violations = violations_of(plan, tmp_path)
    print(summary_of(violations))
    assert {"dropped", "skipped", "misread"} <= {violation.kind for violation in violations}
