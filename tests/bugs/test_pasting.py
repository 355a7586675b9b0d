"""The acceptances of a correct service with output in Kafka hide none of its bugs."""

from functools import partial

import pytest

from tests.bugs.programs import cases, explored
from tests.bugs.services import BUGS, CORRECT, CORRECT_JAVA, FOUND_BY, OF_REPORTS, OTHER_BUGS
from tests.bugs.team import check_red, paste_until_green

pytestmark = pytest.mark.timeout(3600)

TWINS = [*CORRECT, ("python", "outbox correct"), *CORRECT_JAVA]
TWINS.remove(("python", "sink correct"))  # it has no visible effect, so no run is judged
HARMS = {
    **{("python", service): (kind, cause) for service, kind, cause in BUGS.values()},
    **{(language, bug): FOUND_BY[bug] for language, bugs in OTHER_BUGS.items() for bug in bugs},
    **OF_REPORTS,
    ("python", "aggregating total_in_memory"): ("refuse_output", "redelivery"),
}


@pytest.mark.parametrize(("language", "service"), cases(TWINS, modes=["restarted"]))
def test_pasted_acceptances_hide_no_bug(request, tmp_path, language, service):
    accepted = paste_until_green(
        request,
        tmp_path,
        partial(explored, tmp_path, language, service),
        roles=["table_topic=latest"] if language == "streams" else [],
        by_design=["early_commit", "commit_ahead"] if service.startswith("outbox") else [],
    )
    assert not [text for text in accepted if "topic=latest" in text]
    for (bug_language, bug), (kind, cause) in HARMS.items():
        if (bug_language, [*bug.split()[:-1], "correct", "restarted"]) == (language, service.split()):
            found = explored(tmp_path, language, f"{bug} restarted", kind.replace("none", "hold_output"), 3)
            check_red(tmp_path, bug, found, [cause])
