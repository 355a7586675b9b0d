"""Quotas. Most rates are so low that a throttle ends only when the test moves the broker's clock."""

import heapq
import json
import socket
import struct

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.handlers.metering import Metering
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages as m
from barnabas.protocol.compression import Codec, decode
from barnabas.protocol.records import encode_record
from barnabas.quotas.clients import ClientQuotas, Window
from barnabas.quotas.entities import PRODUCE
from harness.batches import build_batch
from harness.large_requests import batch_of
from harness.security import set_quota
from harness.sim.clock import ManualClock
from harness.waiting import wait_until
from harness.wire import fetch_request, produce_request
from tests.security.secured import Secured

ADMIN = {"user": "admin"}
BATCH = build_batch([bytes(3000)])


def quotas_with(*entities):
    image = MetadataImage()
    image.security.quotas = {tuple(sorted(entity.items())): {PRODUCE: rate} for rate, entity in entities}
    return ClientQuotas(image, ManualClock(), Window(), Window())


def test_quota_entities_take_precedence_in_kafkas_order():
    ranked = list(
        enumerate(
            [
                {"user": "u", "client-id": "c"},
                {"user": "u", "client-id": None},
                {"user": "u"},
                {"user": None, "client-id": "c"},
                {"user": None, "client-id": None},
                {"user": None},
                {"client-id": "c"},
                {"client-id": None},
            ]
        )
    )
    assert [quotas_with(*ranked[first:]).of("User:u", "c")[PRODUCE].rate for first in range(8)] == list(
        range(8)
    )


@pytest.mark.parametrize(("kinds", "count"), [(["user"], 2), (["client-id"], 3), (["user", "client-id"], 6)])
def test_clients_share_a_quota_if_they_match_in_its_entitys_user_or_client_id(kinds, count):
    quotas = quotas_with((1, dict.fromkeys(kinds)))
    assert len({quotas.of(f"User:{user}", client)[PRODUCE] for user in "uv" for client in "abc"}) == count


@pytest.mark.parametrize("size", [1000, 100_000, 1_000_000])
def test_a_client_that_sends_as_fast_as_allowed_averages_its_quota_over_a_minute(size):
    bucket, now_ms, total = Window().bucket(1e6, 0), 0, 0
    while now_ms < 60_000:
        bucket.take(size, now_ms)
        now_ms, total = now_ms + bucket.wait_ms(now_ms), total + size
    assert total == pytest.approx(60e6, rel=0.04)
    assert bucket.credit(10**9) == 10e6


class Consumer:
    is_open = True


@pytest.mark.parametrize("sizes", [[1, 4], [4, 1], [0.01, 50], [0.1] * 30 + [4], [1, 1, 1, 30]])
@pytest.mark.parametrize("batch", [16_000, 1_000_000])
def test_consumers_that_share_a_quota_all_progress_within_its_rate(sizes, batch):
    quotas, rate, end_ms = quotas_with(), 2_000_000, 60_000
    clock, metering = quotas.clock, Metering(quotas, None)
    began_ms = clock.monotonic_ms()
    bucket, consumers = Window().bucket(rate, began_ms), [Consumer() for _ in sizes]
    due, received = [(began_ms, number) for number in range(len(sizes))], [0] * len(sizes)
    while due[0][0] < began_ms + end_ms:
        now_ms, number = due[0]
        clock.advance_ms(now_ms - clock.monotonic_ms())
        size = max(batch, min(int(sizes[number] * 1e6), metering.fetch_bytes_max(consumers[number], bucket)))
        wait_ms = metering.charge_fetch(consumers[number], bucket, size)
        received[number] += 0 if wait_ms else size
        heapq.heapreplace(due, (now_ms + wait_ms + 1, number))
    assert sum(received) == pytest.approx(rate * end_ms / 1000, rel=0.1)
    assert min(received) >= 1_000_000
    for consumer in consumers:
        metering.connection_gone(consumer)
    assert (bucket.reservations, bucket.credit(clock.monotonic_ms()) >= 0) == (0, True)


def test_small_fetches_do_not_starve_a_large_one_that_shares_their_quota(tmp_path):
    with Secured(tmp_path, {"quota.window.size.seconds": "100"}) as broker:
        for topic, size in ("small", 1000), ("large", 4000):
            broker.admin.make_topic(topic, retention_ms="-1")
            broker.admin.append(topic, build_batch([bytes(size)]))
        set_quota(broker.admin, ADMIN, consumer_byte_rate=20)
        wires = {topic: broker.connect("admin") for topic in ("small", "large")}
        due, received = [(0, "small"), (1, "large")], dict.fromkeys(wires, 0)
        while due[0][0] < 2_000_000:
            now_ms, topic = due[0]
            broker.skip(now_ms - broker.clock.skipped_ms)
            response = wires[topic].ask(fetch_request(topic, 0), 12)
            received[topic] += sum(len(one.partitions[0].records) for one in response.responses)
            heapq.heapreplace(due, (now_ms + response.throttle_time_ms + 1, topic))
        assert min(received.values()) > 5000
        assert sum(received.values()) == pytest.approx(40_000, rel=0.1)


def test_time_on_a_worker_thread_counts_against_the_request_quota(secured, monkeypatch):
    def slow(*args, **options):
        secured.clock.skipped_ms += 100_000
        return decode(*args, **options)

    monkeypatch.setattr("barnabas.storage.batch_validation.decode", slow)
    set_quota(secured.admin, ADMIN, request_percentage=100)
    request = produce_request("a", batch_of(encode_record(0, 0, None, bytes(2_000_000)), 1, Codec.GZIP))
    assert secured.connect("admin").ask(request, 9).throttle_time_ms == 1000


@pytest.mark.parametrize("version", [3, 9])
def test_a_producer_that_ignores_its_throttle_time_is_muted(secured, version):
    set_quota(secured.admin, ADMIN, producer_byte_rate=10)
    wire = secured.connect("admin")
    for _ in range(3):
        wire.send(produce_request("a", BATCH), version)
    throttle_ms = wire.receive().throttle_time_ms
    assert 200_000 < throttle_ms < 320_000
    assert not wire.is_readable(0.1)
    assert secured.admin.end_offset("a") == 2
    assert secured.metrics()["barnabas_throttle_seconds_total", PRODUCE] == throttle_ms / 1000
    secured.skip(throttle_ms)
    assert wire.receive().throttle_time_ms > 200_000
    set_quota(secured.admin, ADMIN, producer_byte_rate=None)
    assert wire.receive().throttle_time_ms == 0
    assert secured.admin.end_offset("a") == 4


def test_pipelined_acks_0_records_of_a_throttled_producer_are_appended_after_it_disconnects(secured):
    set_quota(secured.admin, ADMIN, producer_byte_rate=10)
    with secured.connect("admin") as wire:
        for _ in range(3):
            wire.send(produce_request("a", BATCH, acks=0), 9, expect_response=False)
    for end in 2, 3, 4:
        wait_until(lambda end=end: secured.admin.end_offset("a") == end, "the next record")
        secured.skip(320_000)


def test_a_muted_connection_that_is_reset_is_dropped(secured):
    set_quota(secured.admin, ADMIN, producer_byte_rate=10)
    with secured.connect("admin") as wire:
        wire.produce("a", BATCH)
        wire.send(m.MetadataRequest(), 1)
        wait_until(secured.in_flight, "the held request")
        wire.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    wait_until(lambda: not secured.in_flight(), "the connection's end")
    wait_until(lambda: not secured.running.broker._dispatcher.metering._muted, "its timer's end")


def test_f4_f39_a_fetch_is_cut_to_the_quota_and_a_throttled_one_is_empty_but_keeps_its_session(
    tmp_path, request_log
):
    with Secured(tmp_path, {"quota.window.size.seconds": "200"}) as broker:
        broker.admin.make_topic("a")
        for _ in range(5):
            broker.admin.append("a", BATCH)
        set_quota(broker.admin, ADMIN, consumer_byte_rate=16)
        wire, request = broker.connect("admin"), fetch_request("a", 0)
        request.session_epoch = 0
        first = wire.ask(request, 12)
        assert len(first.responses[0].partitions[0].records) // len(BATCH) == 1
        request = fetch_request("a", 1)
        request.session_id, request.session_epoch = first.session_id, 1
        second = wire.ask(request, 12)
        assert (second.session_id, second.responses, second.throttle_time_ms > 0) == (
            first.session_id,
            [],
            True,
        )
        assert (
            json.loads(broker.cli("explain fetch a 0 1 --user admin -o json"))["answer"]["reason"]
            == "throttled"
        )
        assert '"throttledBy":"consumer_byte_rate"' in request_log.text
        broker.skip(second.throttle_time_ms + 20_000)
        third = wire.ask(m.FetchRequest(session_id=first.session_id, session_epoch=2), 12)
        assert third.responses[0].partitions[0].records[:8] == (1).to_bytes(8, "big")


@pytest.mark.parametrize(
    ("request_", "version"),
    [
        (fetch_request("a", 0), 4),
        (fetch_request("a", 0), 12),
        (m.MetadataRequest(topics=None), 12),
        (m.ApiVersionsRequest(), 2),
        (m.OffsetDeleteRequest(), 0),
    ],
)
def test_an_exceeded_request_quota_sets_a_throttle_time_of_one_second_and_changes_no_other_field(
    secured, request_, version
):
    wire = secured.connect("admin")
    expected = wire.ask(request_, version)
    set_quota(secured.admin, ADMIN, request_percentage=1e-9)
    expected.throttle_time_ms = 1000
    assert wire.ask(request_, version) == expected


def test_a_follower_fetch_is_exempt_from_the_request_quota_only_if_it_is_authorized(secured):
    set_quota(secured.admin, {"user": None}, request_percentage=1e-9)
    request = fetch_request("a", 0)
    request.replica_id = 2
    assert [secured.connect(user).ask(request, 12).throttle_time_ms for user in ("admin", "alice")] == [
        0,
        1000,
    ]


def test_creating_or_deleting_partitions_is_rejected_while_the_mutation_quota_is_exceeded(secured):
    set_quota(secured.admin, ADMIN, controller_mutation_rate=0.01)
    over = ErrorCode.THROTTLING_QUOTA_EXCEEDED

    def create(version, *names):
        topics = [
            m.CreateTopicsRequestCreatableTopic(name=name, num_partitions=2, replication_factor=1)
            for name in names
        ]
        response = secured.connect("admin").ask(m.CreateTopicsRequest(topics=topics), version)
        return [one.error_code for one in response.topics], response.throttle_time_ms > 0

    assert create(7, "!") == ([ErrorCode.INVALID_TOPIC_EXCEPTION], False)
    assert create(7, "c", "d") == ([0, over], True)
    assert create(5, "d") == ([0], True)
    growth = m.CreatePartitionsRequestCreatePartitionsTopic(name="a", count=2, assignments=None)
    assert (
        secured.connect("admin").ask(m.CreatePartitionsRequest(topics=[growth]), 3).results[0].error_code
        == over
    )
    assert (
        secured.connect("admin").ask(m.DeleteTopicsRequest(topic_names=["a"]), 5).responses[0].error_code
        == over
    )
    secured.skip(400_000)
    assert create(7, "e") == ([0], True)


def test_an_address_over_its_connection_rate_is_rejected(secured):
    def is_admitted():
        with secured.connect() as wire:
            wire.send(m.ApiVersionsRequest(), 0)
            return wire.receive_or_none() is not None

    set_quota(secured.admin, {"ip": None}, connection_creation_rate=1)
    assert all(is_admitted() for _ in range(10))
    wait_until(lambda: not is_admitted(), "a rejection")
    set_quota(secured.admin, {"ip": "127.0.0.1"}, connection_creation_rate=1_000_000)
    secured.skip(10)
    assert all(is_admitted() for _ in range(20))


def test_a_quota_for_an_ipv4_mapped_address_applies_unless_the_plain_address_has_one(secured):
    def is_admitted():
        with secured.connect() as wire:
            wire.send(m.ApiVersionsRequest(), 0)
            return wire.receive_or_none() is not None

    set_quota(secured.admin, {"ip": "::ffff:127.0.0.1"}, connection_creation_rate=1)
    assert not all(is_admitted() for _ in range(40))
    set_quota(secured.admin, {"ip": "127.0.0.1"}, connection_creation_rate=1_000_000)
    set_quota(secured.admin, {"ip": "::ffff:7f00:1"}, connection_creation_rate=1)
    secured.skip(10)
    assert all(is_admitted() for _ in range(40))


def test_automatic_topic_creation_counts_against_the_controller_mutation_quota(secured):
    set_quota(secured.admin, ADMIN, controller_mutation_rate=0.01)
    request = m.MetadataRequest(topics=[m.MetadataRequestMetadataRequestTopic(name=name) for name in "cd"])
    assert [one.error_code for one in secured.connect("admin").ask(request, 12).topics] == [
        0,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ]


def test_a_share_fetch_above_the_quota_returns_its_records_and_is_then_throttled(tmp_path):
    with Secured(
        tmp_path, {"quota.window.num": "1", "share.coordinator.state.topic.num.partitions": "1"}
    ) as secured:
        secured.admin.make_topic("a")
        secured.admin.append("a", BATCH)
        secured.cli("configs alter groups g --set share.auto.offset.reset=earliest")
        set_quota(secured.admin, {"client-id": "barnabas-cli"}, consumer_byte_rate=2500)
        assert secured.cli("consume a --share-group g -n 1") == "\0" * 3000 + "\n"
        assert secured.metrics()["barnabas_throttled_requests_total", "consumer_byte_rate"] >= 1
