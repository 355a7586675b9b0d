"""A fixture for the tests of barnabas.testing and of exploration."""

import pytest

from barnabas import testing


@pytest.fixture
def broker():
    with testing.KafkaBroker(topics=["a", "b"]) as started:
        yield started
        assert "Traceback" not in started.brokers[0].log
