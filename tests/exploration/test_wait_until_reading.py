"""`wait_until_reading`, with which a test sends its first record only when that cannot be missed."""

import pytest
from confluent_kafka import Consumer

from harness.waiting import wait_until


@pytest.mark.parametrize("protocol", ["classic", pytest.param("consumer", marks=pytest.mark.slow)])
def test_a_consumer_that_starts_at_the_end_gets_the_next_record(broker, protocol):
    def is_reading():
        consumer.poll(0.01)
        try:
            broker.wait_until_reading(name, name, timeout=0)
        except TimeoutError:
            return False
        return True

    name = f"reading-{protocol}"
    broker.create_topic(name, 2)
    broker.produce(name, "too early")
    with Consumer(broker.confluent_config | {"group.id": name, "group.protocol": protocol}) as consumer:
        assert not is_reading()
        # For a while it has its partitions, but no position.
        broker.faults.error("ListOffsets", "NOT_LEADER_OR_FOLLOWER", times=2)
        consumer.subscribe([name])
        wait_until(is_reading, "the group to read")
        broker.produce(name, "first")
        assert consumer.poll(30).value() == b"first"
