"""What a replica concludes from another's batches about a range that it has lost (R26)."""

import pytest

from barnabas.cluster.range_inquiry import HAS_NONE, inquire
from barnabas.protocol import messages as m
from barnabas.protocol.lost_offsets import empty_batch
from barnabas.storage.offset_lookup import EARLIEST_TIMESTAMP
from harness.batches import build_batch

END = 9


def conclusion(batches, offsets):
    """Run an inquiry at a replica that has these batches of three offsets each."""
    fetched = []

    def send(request, respond):
        asked = request.topics[0].partitions[0]
        if isinstance(request, m.ListOffsetsRequest):
            offset = 0 if asked.timestamp == EARLIEST_TIMESTAMP else END
            found = m.ListOffsetsResponseListOffsetsPartitionResponse(offset=offset)
            topic = m.ListOffsetsResponseListOffsetsTopicResponse(partitions=[found])
            return respond(m.ListOffsetsResponse(topics=[topic]))
        fetched.append(asked.fetch_offset)
        assert len(fetched) < 10, "it does not advance"
        data = m.FetchResponsePartitionData(records=b"".join(batches[asked.fetch_offset // 3 :]))
        return respond(m.FetchResponse(responses=[m.FetchResponseFetchableTopicResponse(partitions=[data])]))

    steps, responses = inquire(send, bytes(16), ("t", 0), offsets), [None]
    try:
        while True:
            steps.send(responses.pop())(None, responses.append)
    except StopIteration as end:
        return end.value


@pytest.mark.parametrize(("offsets", "expected"), [(range(1, 6), HAS_NONE), (range(1, 7), "has offset 6")])
def test_r26_an_inquiry_passes_empty_batches_and_stops_at_the_first_record(offsets, expected):
    batches = [empty_batch(0, 2, 0), empty_batch(3, 5, 0), build_batch([b"v"] * 3, base_offset=6)]
    assert conclusion(batches, offsets) == expected
