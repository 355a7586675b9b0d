"""Produce requests that arrive together share one write per partition, and each gets its own result."""

import os
import signal
from contextlib import ExitStack
from pathlib import Path
from unittest import mock

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.replica.grants import Grant
from harness.broker import BarnabasBroker
from harness.wire import Wire, decode_response
from tests.fast_path.stage import Client, running, sizes, surviving_a_failure
from tests.fast_path.steady import FAILED, PRODUCE, Steady


def produce_together(broker, requests):
    """Send requests in one loop iteration; return each one's first (error, offset), or its close reason.

    None stands for a truncated request.
    """
    clients = [Client(broker, f"client-{number}") for number in range(len(requests))]
    with broker.receiving_together():
        for client, request in zip(clients, requests, strict=True):
            if request is None:
                client.send(m.ProduceRequest(), PRODUCE, lambda frame: frame[:-3])
            else:
                client.send(request, PRODUCE)
    broker.settle()
    results = []
    for (response,) in (client.responses for client in clients):
        if isinstance(response, bytes):
            first = decode_response(response, 0, PRODUCE).responses[0].partition_responses[0]
            results.append((first.error_code, first.base_offset))
        else:
            results.append(response)
    return results


@pytest.mark.parametrize(("count", "writes"), [(2, 1), (16, 1), (17, 2), (40, 3)])
def test_up_to_16_requests_share_a_write(count, writes):
    with (
        running() as broker,
        mock.patch.object(Grant, "write", autospec=True, side_effect=Grant.write) as write,
    ):
        steady = Steady(broker, partitions=3)
        results = produce_together(broker, [steady.produce_request()] * count)
        assert results == [(0, 1 + number) for number in range(count)]
        assert write.call_count == 3 * writes
        assert len(list(iter_batches(steady.fetch().records))) == 1 + count


def test_a_retry_that_arrives_with_its_original_is_not_appended(tmp_path):
    with running(tmp_path) as broker:
        steady, producer = Steady(broker), {"producer_id": 7, "producer_epoch": 0}
        steady.produce(base_sequence=0, **producer)
        batch, other = steady.produce_request(base_sequence=1, **producer), steady.produce_request()
        assert produce_together(broker, [batch, other, batch, other]) == [(0, 2), (0, 3), (0, 2), (0, 4)]


def test_list_offsets_sees_a_produce_from_earlier_in_the_same_loop_iteration(tmp_path):
    latest = m.ListOffsetsRequestListOffsetsPartition(timestamp=-1)
    topic = m.ListOffsetsRequestListOffsetsTopic(name="t", partitions=[latest])
    request = m.ListOffsetsRequest(replica_id=-1, topics=[topic])
    with running(tmp_path, no_sync=True) as broker:  # otherwise the record is hidden until its sync
        steady, reader = Steady(broker), Client(broker, "reader")
        with broker.receiving_together():
            steady.client.send(steady.produce_request(acks=0), PRODUCE)
            reader.send(request, 7)
        broker.settle()
        assert decode_response(reader.responses[0], request.api_key, 7).topics[0].partitions[0].offset == 2


def test_a_malformed_request_closes_only_its_own_connection(tmp_path):
    with running(tmp_path) as broker:
        request = Steady(broker).produce_request()
        before, malformed, after = produce_together(broker, [request, None, request])
        assert (before, after) == ((0, 1), (0, 2))
        assert malformed.startswith("closed")


def test_simultaneous_produces_that_together_exceed_a_segment_are_split_across_segments(tmp_path):
    with running(tmp_path, segment_bytes=4000) as broker:
        request = Steady(broker).produce_request(value=bytes(1500))
        assert produce_together(broker, [request] * 5) == [(0, offset) for offset in range(1, 6)]
        assert len(sizes(broker)) == 3
        assert max(sizes(broker)) <= 4000


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
def test_a_failed_write_acknowledges_none_of_its_requests(tmp_path):
    with surviving_a_failure(tmp_path / "data") as broker, open("/dev/full", "wb") as full:
        steady = Steady(broker, partitions=2)
        before = sizes(broker)
        os.dup2(full.fileno(), broker.partition("t", 1).log.segments.active.leased.file.fileno())
        assert produce_together(broker, [steady.produce_request()] * 3) == [FAILED] * 3
        assert sizes(broker) == before


def write_calls(pid):
    return int(Path(f"/proc/{pid}/task/{pid}/io").read_text().split("syscw:")[1].split()[0])


@pytest.mark.extended
@pytest.mark.skipif(not os.path.exists("/proc/self/io"), reason="needs Linux's I/O accounting")
def test_simultaneous_produces_on_real_connections_share_write_calls(tmp_path):
    builder = BatchBuilder()
    builder.append(timestamp=1, key=None, value=b"value")
    data = [m.ProduceRequestPartitionProduceData(index=0, records=builder.build())]
    topic = m.ProduceRequestTopicProduceData(name="t", partition_data=data)
    request = m.ProduceRequest(acks=-1, timeout_ms=1000, topic_data=[topic])
    with BarnabasBroker(tmp_path) as broker, ExitStack() as stack:
        wires = [stack.enter_context(Wire(broker.port)) for _ in range(12)]
        wires[0].make_topic("t")
        for wire in wires:
            wire.send(request, 9)
            wire.receive()
        before = write_calls(broker.pid)
        os.kill(broker.pid, signal.SIGSTOP)
        try:
            for wire in wires:
                wire.send(request, 9)
        finally:
            os.kill(broker.pid, signal.SIGCONT)
        results = [wire.receive().responses[0].partition_responses[0] for wire in wires]
        assert {one.error_code for one in results} == {ErrorCode.NONE}
        assert sorted(one.base_offset for one in results) == list(range(12, 24))
        assert write_calls(broker.pid) - before < 8
