"""Real clients can read a batch in every compression framing that the broker accepts."""

import pytest

from barnabas.protocol.record_batch import HEADER_BYTES, iter_batches
from harness.wire import Wire
from tests.support.framings import FRAMINGS, READABLE, VALUES, Read

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def topic(barnabas):
    with Wire(barnabas.port) as wire:
        wire.make_topic("framings", retention_ms="-1")
        refused = [one for one in FRAMINGS if wire.produce("framings", one.batch()).error_code]
        assert refused == [one for one in FRAMINGS if one.read is Read.BY_NOBODY]
    return "framings"


def test_only_compression_framings_that_some_client_cannot_read_are_rewritten(barnabas, topic):
    with Wire(barnabas.port) as wire:
        records = wire.fetch(topic, 0).records
    for framing, (position, header) in zip(READABLE, iter_batches(records), strict=True):
        is_as_sent = records[position + HEADER_BYTES : position + header.size_bytes] == framing.stored
        assert (header.codec, is_as_sent) == (framing.codec, framing.read is Read.BY_ALL), framing.name


@pytest.mark.parametrize(
    "name", ["librdkafka", "java", "kafka-python", "aiokafka", "franz-go", "sarama", "kafka-go"]
)
def test_each_client_reads_every_accepted_compression_framing(barnabas, topic, client_named, name):
    expected = VALUES * len(READABLE)
    consumed = client_named(name).consume(barnabas.bootstrap, topic, len(expected), {0: 0})
    assert [one.record.value for one in consumed] == expected
