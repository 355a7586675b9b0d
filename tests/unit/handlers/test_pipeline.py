"""The check of a waiting Produce request's partitions, which lets it overlap with idempotent ones."""

from types import SimpleNamespace

import pytest

from barnabas.base.limits import INLINE_ENTRIES_MAX
from barnabas.handlers.pipeline import may_append_to
from barnabas.protocol import messages as m
from barnabas.protocol.frames import RequestHeader

TOPIC_IDS = {"orders": b"o" * 16, "other": b"x" * 16, "unknown": b"u" * 16}
IMAGE = SimpleNamespace(
    topics_by_id={TOPIC_IDS[name]: SimpleNamespace(name=name) for name in ("orders", "other")}
)


def encoded(version, **partitions_by_topic):
    topics = [
        m.ProduceRequestTopicProduceData(
            name=name,
            topic_id=TOPIC_IDS[name],
            partition_data=[m.ProduceRequestPartitionProduceData(index=number) for number in numbers],
        )
        for name, numbers in partitions_by_topic.items()
    ]
    return m.ProduceRequest(topic_data=topics).encode(version)


def must_wait(version, body):
    return may_append_to({("orders", 1)}, memoryview(body), RequestHeader(0, version, 1, "", 0), IMAGE)


@pytest.mark.parametrize("version", [3, 12, 13])
def test_p4_a_reserved_partition_is_found_by_topic_name_and_by_topic_id(version):
    assert must_wait(version, encoded(version, other=[0], orders=[0, 1]))
    assert not must_wait(version, encoded(version, other=[1], unknown=[1], orders=[0, 2]))


def test_a_malformed_or_very_wide_request_waits():
    assert must_wait(13, encoded(13, other=[0])[:-3])
    assert must_wait(13, encoded(13, other=range(INLINE_ENTRIES_MAX + 1)))
