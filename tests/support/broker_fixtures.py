"""Fixtures for the tests of barnabas.testing and of exploration."""

import pytest

from barnabas import testing


@pytest.fixture(scope="module", autouse=True)
def no_helper_left():
    yield
    testing.shutdown()


@pytest.fixture
def broker():
    with testing.KafkaBroker(topics=["a", "b"]) as started:
        yield started
        assert "Traceback" not in started.brokers[0].log
