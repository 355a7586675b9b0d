"""Large requests against a running broker: served in full, or refused with a clear error."""

import socket
import struct
import time

import pytest

from barnabas.base import limits
from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.compression import Codec
from barnabas.protocol.records import encode_record
from harness.broker import BarnabasBroker
from harness.large_requests import array_paths, batch_of, filled
from harness.waiting import wait_until
from harness.wire import Wire, fetch_request, frame_of, produce_request

pytestmark = pytest.mark.extended

EMPTY = encode_record(0, 0, None, None)
ONE = batch_of(EMPTY, 1)
WIDE = limits.INLINE_FETCH_PARTITIONS_MAX + 100


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with BarnabasBroker(tmp_path_factory.mktemp("limits")) as running:
        with Wire(running.port) as wire:
            wire.make_topic("wide", WIDE)
            wait_until(lambda: offset_at(wire, "wide", -1, WIDE - 1).error_code == 0, "a leader")
            for key_type in (0, 1):
                wire.ask(m.FindCoordinatorRequest(key_type=key_type), 3)
            wait_until(lambda: offset_at(wire, "__transaction_state", -1, 49).error_code == 0, "a leader")
        yield running
        assert "Traceback" not in running.log_path.read_text()


@pytest.fixture
def wire(broker):
    with Wire(broker.port) as connected:
        yield connected


def ask(wire, key, version, *counts, text=lambda _: "wide", **values):
    path = next((one for one in array_paths(key, version) if len(one) == len(counts)), ())
    return wire.ask(filled(key, version, path, list(counts), text, values), version)


def offset_at(wire, topic, timestamp, partition=0):
    response = ask(
        wire, ApiKey.LIST_OFFSETS, 7, 1, 1, name=topic, timestamp=timestamp, partition_index=partition
    )
    return response.topics[0].partitions[0]


def test_produces_overtake_a_huge_batch_in_validation_and_list_offsets_finds_its_max_timestamp(broker, wire):
    wire.make_topic("huge", compression_type="gzip", max_message_bytes="2000000")
    count = 200_000
    batch = batch_of(EMPTY * (count - 1) + encode_record(60_000, 0, None, None), count)
    with Wire(broker.port) as slow:
        slow.sock.sendall(frame_of(produce_request("huge", batch), 9))
        assert [wire.produce("huge", ONE).base_offset for _ in range(3)] == [0, 1, 2]
        slow.receive_frame()
    assert offset_at(wire, "huge", -3).offset == count + 2


def test_a_timestamp_lookup_finds_its_record_after_thousands_of_batches(wire):
    wire.make_topic("flat")
    ask(wire, ApiKey.PRODUCE, 9, 1, 5000, name="flat", index=0, records=ONE, acks=1)
    wire.produce("flat", batch_of(encode_record(600_000, 0, None, None), 1))
    assert offset_at(wire, "flat", int(time.time() * 1000) + 1000).offset == 5000


@pytest.mark.parametrize("reset", [0, 1])
def test_batches_with_acks_0_are_appended_although_their_producer_disconnects_during_validation(
    broker, wire, reset
):
    topic, count = f"left{reset}", limits.ONE_BY_ONE_RECORDS_MAX
    wire.make_topic(topic)
    request = frame_of(produce_request(topic, batch_of(EMPTY * count, count, Codec.GZIP), acks=0), 9)
    with Wire(broker.port) as leaving:
        leaving.end_offset(topic)
        leaving.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", reset, 0))
        leaving.sock.sendall(request * 3)
    assert wait_until(lambda: wire.end_offset(topic) == 3 * count, "all records")


@pytest.mark.parametrize(
    ("codec", "size", "produced", "searched"),
    [
        (Codec.GZIP, 1000, 0, 0),
        (Codec.GZIP, 1001, ErrorCode.INVALID_RECORD, 0),
        (Codec.NONE, 1000, 0, 0),
        (Codec.NONE, 1001, 0, ErrorCode.INVALID_RECORD),
    ],
)
def test_max_decompressed_message_bytes_limits_each_compressed_record(wire, codec, size, produced, searched):
    topic = f"size-{codec.name}-{size}"
    wire.make_topic(topic, max_decompressed_message_bytes="1000", compression_type="gzip")
    records = encode_record(0, 0, None, bytes(900)) + encode_record(1, 1, None, bytes(size - 7))
    assert wire.produce(topic, batch_of(records, 2, codec)).error_code == produced
    assert offset_at(wire, topic, 0).error_code == 0
    assert offset_at(wire, topic, -3).error_code == searched


def test_a_fetch_session_of_many_partitions_misses_no_append_and_a_wide_fetch_obeys_max_bytes(broker, wire):
    def with_records(response):
        return [
            one.partition_index for topic in response.responses for one in topic.partitions if one.records
        ]

    waiting = {"min_bytes": 1, "max_wait_ms": 20, "partition_max_bytes": 1000}
    opened = ask(wire, ApiKey.FETCH, 12, 1, WIDE, session_epoch=0, **waiting)
    assert [one.partition_index for one in opened.responses[0].partitions] == list(range(WIDE))
    assert not ask(wire, ApiKey.FETCH, 12, session_id=opened.session_id, session_epoch=1, **waiting).responses
    for partition in (500, 1500, WIDE - 1):
        wire.produce("wide", ONE, partition)
    changed = ask(wire, ApiKey.FETCH, 12, session_id=opened.session_id, session_epoch=2, **waiting)
    assert with_records(changed) == [500, 1500, WIDE - 1]
    assert with_records(ask(wire, ApiKey.FETCH, 12, 1, WIDE, max_bytes=2 * len(ONE), **waiting)) == [
        500,
        1500,
    ]


@pytest.mark.parametrize("epoch", [-1, 0])
def test_a_fetch_of_very_many_entries_for_topics_returns_the_records_and_opens_its_session(wire, epoch):
    name = f"repeated{epoch}"
    wire.make_topic(name)
    wait_until(lambda: offset_at(wire, name, -1, 0).error_code == 0, "a leader")
    wire.produce(name, ONE, 0)
    request = fetch_request(name, 0)
    request.topics, request.session_epoch = request.topics * (limits.INLINE_ENTRIES_MAX + 1), epoch
    response = wire.ask(request, 12)
    assert [len(one.records) for topic in response.responses for one in topic.partitions] == [len(ONE)]
    assert bool(response.session_id) == (epoch == 0)


def test_a_transaction_over_150_partitions_writes_a_marker_to_each(wire):
    wire.make_topic("txn", 150)
    wait_until(lambda: offset_at(wire, "txn", -1, 149).error_code == 0, "a leader")
    producer_id = ask(wire, ApiKey.INIT_PRODUCER_ID, 4, transaction_timeout_ms=60_000).producer_id
    ask(wire, ApiKey.ADD_PARTITIONS_TO_TXN, 4, 1, 1, 150, name="txn", producer_id=producer_id)
    assert ask(wire, ApiKey.END_TXN, 3, producer_id=producer_id).error_code == 0
    assert wait_until(
        lambda: all(wire.end_offset("txn", number) == 1 for number in range(150)), "the markers"
    )


def test_create_topics_checks_the_partition_limit_and_duplicate_names_across_all_chunks(wire):
    def create(partitions):
        response = ask(
            wire,
            ApiKey.CREATE_TOPICS,
            7,
            100,
            text=lambda number: f"c{number % 99}",
            num_partitions=partitions,
            replication_factor=1,
        )
        return {topic.name: topic.error_code for topic in response.topics}

    assert set(create(101).values()) == {ErrorCode.POLICY_VIOLATION}
    assert create(1) == {f"c{number}": 0 for number in range(99)} | {"c0": ErrorCode.INVALID_REQUEST}


def test_a_group_with_more_offsets_than_fit_one_batch_is_deleted(wire):
    group = {"group_id": "g" * 600, "member_id": ""}
    for number in (lambda n: 2 * n, lambda n: 2 * n + 1):
        ask(wire, ApiKey.OFFSET_COMMIT, 8, 1, WIDE // 2, partition_index=number, **group)
    assert len(ask(wire, ApiKey.OFFSET_FETCH, 7, topics=None, **group).topics[0].partitions) == WIDE
    assert wire.ask(m.DeleteGroupsRequest(groups_names=[group["group_id"]]), 2).results[0].error_code == 0
    assert ask(wire, ApiKey.OFFSET_FETCH, 7, topics=None, **group).topics == []


def test_a_request_past_a_limit_is_refused_and_the_connection_stays_usable(wire):
    response = ask(wire, ApiKey.UPDATE_FEATURES, 1, 1001)
    assert (response.error_code, response.error_message) == (42, "The request has more than 1000 entries.")
    response = ask(wire, ApiKey.UPDATE_FEATURES, 1, 40, text="{:32000}".format)
    assert (response.error_code, response.error_message) == (42, "The request is larger than 1048576 bytes.")
    assert ask(wire, ApiKey.LIST_GROUPS, 4, limits.REFUSED_ENTRIES_MAX + 1).error_code == 42


def test_an_oversized_request_whose_response_has_no_top_level_error_closes_the_connection(broker, wire):
    wire.sock.sendall(frame_of(m.DescribeGroupsRequest(groups=[""] * (limits.REFUSED_ENTRIES_MAX + 1)), 5))
    assert wire.hung_up()
    assert "The request has more than 100000 entries." in broker.log_tail()
