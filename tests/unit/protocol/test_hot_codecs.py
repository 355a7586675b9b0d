"""The hand-written codecs match the generated ones for any input."""

from itertools import groupby
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from barnabas.base.errors import DecodeError
from barnabas.fetch.response import NATIVE_VERSIONS, response_topics
from barnabas.handlers.api import api_00_produce
from barnabas.native import accelerated
from barnabas.protocol import messages
from barnabas.protocol.messages import Message
from barnabas.replica.fetch import FetchPartition, FetchPartitionResult
from barnabas.replica.produce import AppendPartitionResult
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.system.region import FileSlice, LeasedFile
from harness.sim.disk import MemoryDisk
from tests.support.reference_encoders import encode_fetch_response, encode_produce_response

int16 = st.integers(-(1 << 15), (1 << 15) - 1)
int32 = st.integers(-(1 << 31), (1 << 31) - 1)
int64 = st.integers(-(1 << 63), (1 << 63) - 1)
int8 = st.integers(-128, 127)
uuid = st.binary(min_size=16, max_size=16)
text = st.text(max_size=8) | st.sampled_from(["", "x" * 126, "x" * 127, "x" * 128, "\u2192" * 42])
records = st.none() | st.binary(max_size=40) | st.sampled_from([b"r" * 126, b"r" * 127, b"r" * 20_000])
slices = st.none() | st.builds(
    lambda length: FileSlice(LeasedFile(MemoryDisk().open("records", create=True)), 0, length),
    st.integers(1, 300) | st.integers(1, (1 << 31) - 2),
)
tags = st.sampled_from([None, None, None, [(90, b"x")]])
mostly_one = st.sampled_from([1, 1, 1, 1, 0, 2])

examples = settings(max_examples=50, deadline=None)


def _fields(strategies: dict[str, Any]) -> st.SearchStrategy[dict[str, Any]]:
    """Return a strategy for keyword arguments, any of which may be omitted."""
    return st.fixed_dictionaries({}, optional=strategies)


def _listed(element: st.SearchStrategy[Any]) -> st.SearchStrategy[list[Any]]:
    return mostly_one.flatmap(lambda count: st.lists(element, min_size=count, max_size=count))


# Fields that can be encoded in every version from 4 on.
fetch_partitions = st.builds(
    lambda fields: messages.FetchRequestFetchPartition(**fields),
    _fields(
        {"partition": int32, "fetch_offset": int64, "partition_max_bytes": int32, "log_start_offset": int64}
    ),
)
fetch_topics = st.builds(
    lambda topic, topic_id, partitions, unknown: messages.FetchRequestFetchTopic(
        topic=topic, topic_id=topic_id, partitions=partitions, unknown_tags=unknown
    ),
    text,
    uuid,
    _listed(fetch_partitions),
    tags,
)
fetch_requests = st.builds(
    lambda fields, topics: messages.FetchRequest(topics=topics, **fields),
    _fields(
        {
            "max_wait_ms": int32,
            "min_bytes": int32,
            "max_bytes": int32,
            "isolation_level": int8,
            "session_id": int32,
            "session_epoch": int32,
            "rack_id": text,
            "unknown_tags": tags,
            "cluster_id": st.none() | text,
        }
    ),
    _listed(fetch_topics),
)

produce_requests = st.builds(
    lambda fields, topics: messages.ProduceRequest(topic_data=topics, **fields),
    _fields({"acks": int16, "timeout_ms": int32, "transactional_id": st.none() | text, "unknown_tags": tags}),
    _listed(
        st.builds(
            lambda name, topic_id, partitions: messages.ProduceRequestTopicProduceData(
                name=name, topic_id=topic_id, partition_data=partitions
            ),
            text,
            uuid,
            _listed(
                st.builds(
                    lambda index, content, unknown: messages.ProduceRequestPartitionProduceData(
                        index=index, records=content, unknown_tags=unknown
                    ),
                    int32,
                    records,
                    tags,
                )
            ),
        )
    ),
)


def _decoded(codec: Any, data: bytes, budget: int) -> tuple[Message, int] | str:
    """Return the message and its end, or the error's text."""
    try:
        made: tuple[Message, int] = codec(memoryview(data), 0, budget)
    except DecodeError as error:
        return str(error)
    return made


def _check_decoders(message: Message, version: int, data: st.DataObject) -> None:
    table = type(message)._decoders
    by_hand, generated = table[version], table.compiler.generate(version)
    try:
        encoded = message.encode(version)
    except ValueError:
        return
    assert _decoded(by_hand, encoded, 1_000) == _decoded(generated, encoded, 1_000)
    assert _decoded(by_hand, encoded, 1) == _decoded(generated, encoded, 1)
    cut = encoded[: data.draw(st.integers(0, len(encoded)))]
    assert _decoded(by_hand, cut, 1_000) == _decoded(generated, cut, 1_000)
    changed = bytearray(encoded)
    position = data.draw(st.integers(0, len(encoded) - 1))
    changed[position] = data.draw(st.integers(0, 255))
    assert _decoded(by_hand, bytes(changed), 1_000) == _decoded(generated, bytes(changed), 1_000)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("version", [4, 11, 12, 13, 15, 16, 17, 18])
def test_the_fast_fetch_request_decoder_matches_the_generated_one(version: int) -> None:
    @examples
    @given(fetch_requests, st.data())
    def check(message: Message, data: st.DataObject) -> None:
        _check_decoders(message, version, data)

    check()


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("version", [8, 9, 12, 13])
def test_the_fast_produce_request_decoder_matches_the_generated_one(version: int) -> None:
    @examples
    @given(produce_requests, st.data())
    def check(message: Message, data: st.DataObject) -> None:
        _check_decoders(message, version, data)

    check()


def _flat(parts):
    """Return parts with neighbouring bytes joined."""
    runs = groupby(filter(len, parts), lambda part: isinstance(part, FileSlice))
    return [list(run) if is_slice else b"".join(run) for is_slice, run in runs]


@pytest.mark.extended
@examples
@given(st.lists(st.tuples(st.sampled_from("ab"), int32, int64, slices, st.integers(-1, 2))), st.booleans())
def test_f8_the_fast_multi_partition_fetch_response_encoders_match_the_generated_one(rows, is_long):
    rows = rows + [("c", 1, 2, None, 0)] * 300 * is_long
    partitions = [FetchPartition(name, name.encode() * 16, index, 0, 0) for name, index, *_ in rows]
    results = [FetchPartitionResult(0, offset, 5, 6, records=records) for _, _, offset, records, _ in rows]
    for result, (*_, count) in zip(results, rows, strict=True):
        result.aborted_transactions = None if count < 0 else [AbortedTransaction(1, 2, 3, 4)] * count
    for version in NATIVE_VERSIONS:
        message = messages.FetchResponse(
            session_id=9, responses=response_topics(version, partitions, results, ())
        )
        for encode in accelerated("encode_fetch_response", encode_fetch_response), encode_fetch_response:
            direct = encode(version, b"prefix", 9, partitions, results)
            assert _flat(direct) == _flat(message.encode_parts(version, b"prefix"))


@examples
@given(produce_requests, st.sampled_from(sorted(api_00_produce.NATIVE_VERSIONS)))
def test_a_fast_encoded_multi_partition_produce_response_decodes_to_its_partitions_and_offsets(
    produced, version
):
    topics = produced.topic_data * 3
    indexes = [[data.index for data in topic.partition_data] for topic in topics]
    results = [AppendPartitionResult(base_offset=number) for number in range(sum(map(len, indexes)))]
    direct = accelerated("encode_produce_response", encode_produce_response)(version, b"", topics, results)
    response = messages.ProduceResponse.decode(direct, version)
    assert response.encode(version) == direct
    assert [[one.index for one in topic.partition_responses] for topic in response.responses] == indexes
    offsets = [one.base_offset for topic in response.responses for one in topic.partition_responses]
    assert offsets == list(range(len(results)))
