"""A broker with the console and the schema registry, and new topics on it."""

import itertools

import pytest

from barnabas.testing import KafkaBroker

_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def kafka():
    with KafkaBroker(console=True, schema_registry=True) as broker:
        yield broker
        assert "Traceback" not in broker.log


@pytest.fixture
def topic(kafka):
    """A function that creates a topic with a new name."""

    def create(partitions=1, **config):
        name = f"t{next(_NUMBERS)}"
        kafka.create_topic(
            name, partitions, config={key.replace("_", "."): one for key, one in config.items()}
        )
        return name

    return create
