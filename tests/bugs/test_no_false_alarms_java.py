"""Exploration reports nothing about the correct Spring and Kafka Streams services of the collection."""

import pytest

from tests.bugs.programs import cases, check_quiet

pytestmark = pytest.mark.timeout(3600)

CORRECT = [
    ("spring", "correct"),
    ("spring", "stopping"),
    ("streams", "at_least_once"),
    ("streams", "exactly_once_v2"),
]


@pytest.mark.parametrize(("language", "service"), cases(CORRECT))
def test_nothing_is_reported_about_a_correct_service(request, tmp_path, language, service):
    check_quiet(request, tmp_path, language, service)
