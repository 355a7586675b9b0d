"""A live Apache Kafka still responds as recorded in tests/golden, and Barnabas responds as it does."""

from functools import cache

import pytest

from tests.scenarios.suites import SCENARIOS

pytestmark = [pytest.mark.interop, pytest.mark.java, pytest.mark.slow, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def played(tmp_path_factory):
    return cache(lambda suite, _attempt=1, **broker: suite.run(tmp_path_factory.mktemp(suite.name), **broker))


@pytest.mark.parametrize(("suite", "name"), SCENARIOS.values(), ids=list(SCENARIOS))
def test_live_kafka_responds_like_the_recording_and_barnabas_like_live_kafka(suite, name, played):
    try:
        theirs = played(suite, on_kafka=True)[name].result()
        suite.assert_same(name, suite.recording[name], theirs, suite.volatile)
    except AssertionError:
        # On a busy machine Kafka's threads race, as with the error for a late Produce. Barnabas gets one run.
        theirs = played(suite, 2, on_kafka=True)[name].result()
        suite.assert_same(name, suite.recording[name], theirs, suite.volatile)
    suite.assert_same(name, theirs, played(suite)[name].result(), suite.allowed)
