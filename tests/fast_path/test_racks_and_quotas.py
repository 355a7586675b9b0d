"""Racks and quotas leave a request on the fast path, unless it is redirected or its time is charged."""

import pytest

from barnabas.protocol import messages as m
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch import iter_batches
from tests.fast_path.stage import Client, Racks, running
from tests.fast_path.steady import FETCH, PRODUCE, Steady

THREE = (1, 2, 3)


@pytest.mark.parametrize(
    ("rack", "leader", "isr", "preferred"),
    [
        ("rack-1", 1, THREE, -1),
        ("rack-1", 2, THREE, -1),
        ("rack-3", 2, THREE, -1),
        ("elsewhere", 1, THREE, -1),
        ("rack-3", 1, (1, 2), -1),
        ("rack-3", 1, THREE, 3),
    ],
)
def test_r14_only_a_fetch_that_is_redirected_leaves_the_fast_path(rack, leader, isr, preferred):
    with Racks().installed(), running() as broker:
        steady = Steady(broker)
        broker.assign(steady.partition, leader, THREE, isr)
        for follower in steady.partition.replica_set.followers.values():
            follower.log_start_offset = 0
            follower.log_end_offset_metadata = steady.partition.log.log_end_offset_metadata
        partition = m.FetchRequestFetchPartition(partition_max_bytes=1000)
        topic = m.FetchRequestFetchTopic(topic="t", partitions=[partition])
        response = Client(broker, "consumer").ask(m.FetchRequest(topics=[topic], rack_id=rack), 12)
        assert response.responses[0].partitions[0].preferred_read_replica == preferred
        assert broker.paths("Fetch") == {"" if preferred < 0 else "partition": 1}


@pytest.mark.parametrize(
    ("key", "waiting"), [("producer_byte_rate", [1, 1, 1]), ("request_percentage", [0, 0, 1])]
)
def test_only_a_clients_own_request_quota_keeps_its_produce_from_being_combined(key, waiting):
    with running(no_sync=True) as broker:  # so that a request waits only if it is combined
        steady, clients = Steady(broker), [Client(broker, name) for name in ("first", "limited", "last")]
        broker.set_quota("client-id", "limited", key, 1e9)
        with broker.receiving_together():
            for client in clients:
                client.send(steady.produce_request(), PRODUCE)
            assert [client.requests_in_flight for client in clients] == waiting
        assert steady.partition.high_watermark == 4


@pytest.mark.parametrize(("key", "postponed"), [("producer_byte_rate", 2), ("request_percentage", 1)])
def test_only_a_clients_own_request_quota_keeps_its_batches_from_the_worker_threads(key, postponed):
    with running() as broker:
        steady, jobs = Steady(broker), broker.postpone()
        broker.set_quota("client-id", "limited", key, 1e9)
        for name in "limited", "other":
            Client(broker, name).send(steady.produce_request(codec=Codec.GZIP), PRODUCE)
        assert len(jobs) == postponed


def test_a_request_quota_is_not_charged_for_the_combined_requests_of_others(monkeypatch):
    with running(no_sync=True) as broker:  # so that the other response is part of the combined work
        steady, other, limited = Steady(broker), Client(broker, "other"), Client(broker, "limited")
        broker.set_quota("client-id", "limited", "request_percentage", 1.0)
        monkeypatch.setattr(other, "_end", lambda _: broker.machine.clock.advance_ms(900))
        with broker.receiving_together():
            other.send(steady.produce_request(), PRODUCE)
            limited.send(steady.produce_request(), PRODUCE)
        assert len(limited.responses) == 1
        assert not broker._dispatcher.metering.throttled


@pytest.mark.parametrize("is_fast", [True, False])
@pytest.mark.parametrize(
    ("sizes", "partitions"),
    [([16_000], 1), ([16_000], 3), ([11_000], 1), ([1700], 1), ([45_000], 1), ([300, 31_000], 1)],
    ids=str,
)
def test_a_consumer_gets_nine_tenths_of_its_quota_and_is_sent_no_more_than_that(is_fast, sizes, partitions):
    rate, seconds = 30_000, 100
    with running(is_fast=is_fast, segment_bytes=1 << 24) as broker:
        steady, clock = Steady(broker, partitions), broker.machine.clock
        for batch_bytes in sizes * (rate * (seconds + 10) // sum(sizes)):
            steady.produce(value=bytes(batch_bytes))
        broker.set_quota("client-id", "app", "consumer_byte_rate", float(rate))
        request = steady.fetch_request(1, max_bytes=50 << 20)
        sent_bytes, useful_bytes, end_ms = 0, 0, clock.monotonic_ms() + seconds * 1000
        while clock.monotonic_ms() < end_ms:
            response = steady.client.ask(request, FETCH)
            for one in response.responses[0].partitions if response.responses else ():
                sent_bytes += len(one.records)
                for _, header in iter_batches(one.records, allow_partial_tail=True):
                    useful_bytes += header.batch_length + 12
                    asked = next(
                        at for at in request.topics[0].partitions if at.partition == one.partition_index
                    )
                    asked.fetch_offset = header.next_offset
            clock.advance_ms(response.throttle_time_ms + 1)
            broker.settle()
        assert useful_bytes >= 0.9 * rate * seconds
        assert sent_bytes <= rate * (seconds + 1)  # a new client starts with the credit of one second
