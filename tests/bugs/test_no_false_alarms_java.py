"""Exploration reports nothing about the correct Spring and Kafka Streams services of the collection."""

import pytest

from tests.bugs.programs import cases, check_quiet
from tests.bugs.services import CORRECT_JAVA

pytestmark = pytest.mark.timeout(3600)


@pytest.mark.parametrize(("language", "service"), cases(CORRECT_JAVA))
def test_nothing_is_reported_about_a_correct_service(request, tmp_path, language, service):
    check_quiet(request, tmp_path, language, service)
