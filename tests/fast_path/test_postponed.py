"""Decompression on worker threads: when it is used, and that it changes neither order nor results."""

import random
import socket
from unittest import mock

import pytest

from barnabas.handlers import decompression
from barnabas.protocol.compression import Codec
from barnabas.system.worker import run_inline
from harness.batches import build_batch
from harness.cluster import eventually
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire, produce_request
from tests.fast_path.reference import without_extension
from tests.fast_path.stage import Client, running
from tests.fast_path.steady import PRODUCE, Steady

LARGE = random.Random(0).randbytes(70_000)
THREE = (1, 2, 3)


@pytest.mark.parametrize(
    ("senders", "pause_ms", "batch", "postponed"),
    [
        ("abab", 0, {"codec": Codec.ZSTD, "value": LARGE}, 3),
        ("aaaa", 0, {"codec": Codec.ZSTD, "value": LARGE}, 0),
        ("abab", 10, {"codec": Codec.ZSTD, "value": LARGE}, 0),
        ("abab", 0, {"codec": Codec.ZSTD}, 0),
        ("abab", 0, {"value": LARGE}, 0),
        ("abab", 0, {"codec": Codec.ZSTD, "value": LARGE[:30_000]}, 0),
        ("abab", 0, {"codec": Codec.LZ4, "value": LARGE * 3}, 0),
    ],
    ids=["busy", "one connection", "idle", "small", "uncompressed", "medium", "quick codec"],
)
def test_only_a_busy_broker_postpones_and_only_large_compressed_batches(senders, pause_ms, batch, postponed):
    with running(no_sync=True) as broker:  # so that a request waits only if it is postponed
        steady, clients, waited = Steady(broker), {name: Client(broker, name) for name in "ab"}, 0
        for name in senders:
            clients[name].send(steady.produce_request(**batch), PRODUCE)
            waited += clients[name].requests_in_flight
            broker.settle()
            broker.machine.clock.advance_ms(pause_ms)
        assert (waited, broker.paths("Produce")[""], steady.partition.high_watermark) == (postponed, 4, 5)
        assert broker._dispatcher.fast_path.produces.postponed == postponed


def test_the_event_loop_decompresses_what_the_workers_have_no_room_for():
    with running(no_sync=True) as broker:
        steady = Steady(broker)
        clients = [Client(broker, str(number)) for number in range(30)]
        for client in clients:
            client.send(steady.produce_request(codec=Codec.GZIP, value=LARGE), PRODUCE)
        assert sum(client.requests_in_flight for client in clients) == decompression.PENDING_MAX
        broker.settle()
        assert steady.partition.high_watermark == 31


PRODUCER = {"producer_id": 7, "producer_epoch": 0, "codec": Codec.GZIP, "value": bytes(300)}
MEANWHILE = {
    "nothing": lambda _steady: None,
    "another append": lambda steady: steady.produce(),
    "its retry": lambda steady: steady.produce(base_sequence=1, **PRODUCER),
    "a new epoch": lambda steady: steady.produce(base_sequence=0, **PRODUCER | {"producer_epoch": 1}),
    "a roll": lambda steady: steady.partition.log.roll(),
    "another leader": lambda steady: steady.broker.assign(steady.partition, 2, THREE, THREE),
    "a deletion": lambda steady: steady.broker.delete_topic("t"),
    "keys are required": lambda steady: steady.broker.configure("t", "cleanup.policy", "compact"),
    "a lower limit": lambda steady: steady.broker.configure("t", "max.decompressed.message.bytes", "200"),
    "another codec": lambda steady: steady.broker.configure("t", "compression.type", "lz4"),
    "syncs": lambda steady: steady.broker.configure("t", "flush.messages", "1"),
    "fewer syncs": lambda steady: steady.broker.configure("t", "flush.messages", "1000"),
}


def responses_and_files(event, *, is_postponed):
    with running(is_fast=is_postponed, no_sync=event == "syncs") as broker:
        steady, client = Steady(broker), Client(broker, "waiting")
        steady.produce(base_sequence=0, **PRODUCER)
        request = steady.produce_request(base_sequence=1, **PRODUCER)
        if is_postponed:
            jobs = broker.postpone()
            client.send(request, PRODUCE)
            broker._dispatcher.fast_path.produces.decompression = mock.Mock(is_worthwhile=lambda _: False)
            assert (client.responses, steady.partition.log.log_end_offset) == ([], 2)
        MEANWHILE[event](steady)
        if is_postponed:
            run_inline(*jobs.pop())
        else:
            client.send(request, PRODUCE)
        broker.settle()
        return client.responses, broker.files()


@pytest.mark.parametrize("event", MEANWHILE)
def test_a_postponed_request_has_the_result_of_one_that_arrives_when_the_worker_ends(event):
    responses, files = responses_and_files(event, is_postponed=True)
    assert (responses, files) == without_extension(responses_and_files, event, is_postponed=False).result()
    assert len(responses) == 1


@pytest.mark.parametrize("acks", [1, 0])
def test_pipelined_requests_keep_their_order_and_survive_the_end_of_their_stream(tmp_path, acks):
    chance, values = random.Random(1), [b"small", LARGE]
    broker = ThreadedBroker(tmp_path)
    watcher = Wire(broker.port)
    watcher.make_topic("t", 3)
    for number in range(3):
        watcher.ask(produce_request("t", build_batch([b"first"]), number), 9)
    clients, count = [Wire(broker.port) for _ in range(3)], 60
    with mock.patch.object(decompression.Decompression, "is_worthwhile", return_value=True):
        for _ in range(count):
            for number, client in enumerate(clients):
                batch = build_batch([chance.choice(values)], codec=chance.choice(list(Codec)))
                client.send(produce_request("t", batch, number, acks=acks), 9, expect_response=bool(acks))
        for client in clients:
            client.sock.shutdown(socket.SHUT_WR)
        for client in clients * acks:
            responses = [client.receive().responses[0].partition_responses[0] for _ in range(count)]
            assert [one.base_offset for one in responses] == list(range(1, count + 1))
        eventually(lambda: all(watcher.end_offset("t", one) == count + 1 for one in range(3)), "all appends")
    assert broker.broker._threads._pools["decompressor"].threads
    for client in (watcher, *clients):
        client.close()
    broker.stop()
