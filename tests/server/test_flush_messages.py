"""flush.messages=1 end to end: appends share syncs, and a slow disk delays only requests that need it.

The disk is real, except that the test decides when and how syncs of one topic's files complete.
"""

import errno
import os
import random
import threading
from collections.abc import Iterator
from itertools import chain
from pathlib import Path

import pytest

from barnabas.config.settings import load_settings
from barnabas.protocol import messages
from barnabas.protocol.compression import Codec
from barnabas.server.broker import Broker
from barnabas.system.disk import OsDisk, OsFile
from harness.batches import build_batch
from harness.cluster import eventually
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire, produce_request

DEADLINE_S = 30
SYNCED, PLAIN = "synced", "plain"
STORAGE_ERROR = 56
PRODUCE_VERSION, FETCH_VERSION = 9, 12
CONNECTIONS = 20


class GatedFile(OsFile):
    __slots__ = ("_disk",)

    def __init__(self, of: OsFile, disk: GatedDisk) -> None:
        super().__init__(of.path, of.fileno(), of._page_cache)
        self._disk = disk

    def sync(self) -> None:
        if f"/{SYNCED}-" in self.path and self.path.endswith(".log"):
            self._disk.pass_gate()
        super().sync()


class GatedDisk(OsDisk):
    """The real disk; syncs of SYNCED's segments wait for `gate`.

    Attributes:
        syncs: how many have reached the gate.
        fails: whether they end with EIO.
    """

    __slots__ = ("fails", "gate", "reached", "syncs")

    def __init__(self) -> None:
        super().__init__()
        self.gate = threading.Event()
        self.reached = threading.Semaphore(0)
        self.syncs = 0
        self.fails = False

    def pass_gate(self) -> None:
        self.syncs += 1
        self.reached.release()
        assert self.gate.wait(DEADLINE_S), "the test never opened the gate"
        if self.fails:
            raise OSError(errno.EIO, os.strerror(errno.EIO))

    def open(self, path: str, *, create: bool = False, exclusive: bool = False) -> OsFile:
        return GatedFile(super().open(path, create=create, exclusive=exclusive), self)

    def open_readonly(self, path: str) -> OsFile:
        return GatedFile(super().open_readonly(path), self)


class GatedBroker(ThreadedBroker):
    """A broker on a thread, with a topic of `flush.messages=1` and one without."""

    def __init__(self, folder: Path) -> None:
        self.disk = GatedDisk()
        super().__init__(folder, disk=self.disk)
        self.clients: list[Wire] = []
        client = self.client()
        client.make_topic(SYNCED, flush_messages="1")
        client.make_topic(PLAIN)

    def client(self) -> Wire:
        self.clients.append(Wire(self.port))
        return self.clients[-1]

    def wait_for_sync(self) -> None:
        assert self.disk.reached.acquire(timeout=DEADLINE_S), "no sync was begun"

    def wait_for_appends(self, count):
        """Wait until so many records are appended, and check that later loop iterations add none."""
        log, client = self.broker._logs.registry.get(SYNCED, 0), self.client()
        eventually(lambda: log.log_end_offset >= count, "the appends")
        for _ in range(20):
            client.end_offset(PLAIN)
        assert log.log_end_offset == count

    def close(self) -> None:
        self.disk.gate.set()
        for client in self.clients:
            client.close()
        if self.clean is None:
            self.stop()


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[GatedBroker]:
    made = GatedBroker(tmp_path)
    yield made
    made.close()


def send_produce(client: Wire, *, acks: int = 1) -> None:
    data = messages.ProduceRequestPartitionProduceData(index=0, records=build_batch([b"v"]))
    topic = messages.ProduceRequestTopicProduceData(name=SYNCED, partition_data=[data])
    client.send(messages.ProduceRequest(acks=acks, timeout_ms=1, topic_data=[topic]), PRODUCE_VERSION)


def produced(client: Wire) -> tuple[int, int]:
    """Error code and base offset of the next response."""
    answer = client.receive()
    partition = answer.responses[0].partition_responses[0]
    return partition.error_code, partition.base_offset


def fetched(client: Wire, topic: str) -> tuple[int, int]:
    """Fetch from offset 0; return the high watermark and the size of the records."""
    part = messages.FetchRequestFetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)
    asked = messages.FetchRequestFetchTopic(topic=topic, partitions=[part])
    request = messages.FetchRequest(max_wait_ms=0, max_bytes=1 << 20, session_epoch=-1, topics=[asked])
    (found,) = client.ask(request, FETCH_VERSION).responses[0].partitions
    return found.high_watermark, len(found.records)


def test_a_slow_sync_delays_its_produce_and_its_high_watermark_but_not_other_topics(
    scene: GatedBroker,
) -> None:
    waiting, other = scene.client(), scene.client()
    send_produce(waiting)
    scene.wait_for_sync()
    assert other.produce_values(PLAIN, [b"v"]) == 0
    assert fetched(other, PLAIN)[0] == 1
    assert fetched(other, SYNCED) == (0, 0), "nobody sees what a power loss may take back"
    scene.disk.gate.set()
    assert produced(waiting) == (0, 0)
    assert fetched(other, SYNCED)[0] == 1


@pytest.mark.parametrize("acks", [1, -1])
def test_connections_share_syncs_and_each_gets_its_responses_in_order(scene: GatedBroker, acks: int) -> None:
    first = scene.client()
    send_produce(first, acks=acks)
    scene.wait_for_sync()
    clients = [scene.client() for _ in range(CONNECTIONS)]
    for client in clients:
        for _ in range(3):  # timeout_ms is 1 and does not count while the disk is waited for
            send_produce(client, acks=acks)
    scene.wait_for_appends(1 + 3 * CONNECTIONS)
    scene.disk.gate.set()
    assert produced(first) == (0, 0)
    answers = [[produced(client) for _ in range(3)] for client in clients]
    offsets = [[offset for error, offset in own if error == 0] for own in answers]
    assert all(own == sorted(own) for own in offsets)
    assert sorted(chain.from_iterable(offsets)) == list(range(1, 1 + 3 * CONNECTIONS))
    assert scene.disk.syncs < 3 * CONNECTIONS, "a sync for each append"
    assert scene.broker._logs.registry.group_commit.statistics().appends == 1 + 3 * CONNECTIONS


@pytest.mark.parametrize(("value_bytes", "sent", "started"), [(1, 20, 16), (300_000, 5, 4)])
def test_f33_a_connection_appends_a_bounded_number_of_pipelined_produces_while_a_sync_is_pending(
    scene, value_bytes, sent, started
):
    client = scene.client()
    for _ in range(sent):
        client.send(produce_request(SYNCED, build_batch([bytes(value_bytes)])), PRODUCE_VERSION)
    scene.wait_for_appends(started)
    assert not client.is_readable(0)
    scene.disk.gate.set()
    assert [produced(client) for _ in range(sent)] == [(0, offset) for offset in range(sent)]


def test_f33_neither_a_response_nor_another_api_overtakes_a_waiting_produce(scene):
    client = scene.client()
    for topic in (SYNCED, PLAIN, "missing", SYNCED):
        client.send(produce_request(topic, build_batch([b"v"])), PRODUCE_VERSION)
    client.send(messages.DeleteTopicsRequest(topic_names=[PLAIN]), 4)
    send_produce(client)
    scene.wait_for_appends(2)
    assert scene.client().end_offset(PLAIN) == 1
    assert not client.is_readable(0)
    scene.disk.gate.set()
    assert [produced(client) for _ in range(4)] == [(0, 0), (0, 0), (3, -1), (0, 1)]
    assert client.receive().responses[0].error_code == 0
    assert produced(client) == (0, 2)


def test_a_produce_to_many_partitions_appends_to_all_of_them_before_it_waits_for_a_sync(scene):
    client, other = scene.client(), scene.client()
    client.make_topic("wide", 70)
    request = produce_request(SYNCED, build_batch([b"v"]))
    request.topic_data += [produce_request("wide", build_batch([b"v"]), n).topic_data[0] for n in range(70)]
    client.send(request, PRODUCE_VERSION)
    eventually(lambda: other.end_offset("wide", 69), "the last chunk", DEADLINE_S - 5)
    assert not client.is_readable(0)
    scene.disk.gate.set()
    results = [
        (t.name, p.index, p.base_offset) for t in client.receive().responses for p in t.partition_responses
    ]
    assert results == [(SYNCED, 0, 0)] + [("wide", n, 0) for n in range(70)]


def test_a_reset_cancels_every_waiting_produce(scene):
    client = scene.client()
    for _ in range(5):
        send_produce(client)
    scene.wait_for_appends(5)
    client.reset()
    statistics = scene.broker._dispatcher.services.replicas.waiting_statistics
    eventually(lambda: statistics().produce_purgatory.cancelled == 5, "the cancellations")


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("is_throttled", [False, True])
def test_f33_pipelined_produces_with_random_topics_acks_and_codecs_are_appended_in_order(scene, is_throttled):
    scene.disk.gate.set()
    chance, client, ends = random.Random(33), scene.client(), {SYNCED: 0, PLAIN: 0}
    if is_throttled:
        entry = messages.AlterClientQuotasRequestEntryData(
            entity=[messages.AlterClientQuotasRequestEntityData(entity_type="client-id", entity_name=None)],
            ops=[messages.AlterClientQuotasRequestOpData(key="producer_byte_rate", value=2e5)],
        )
        client.ask(messages.AlterClientQuotasRequest(entries=[entry]), 1)
        client.make_topic("debt")
        while not client.ask(produce_request("debt", build_batch([bytes(200_000)])), 9).throttle_time_ms:
            pass
    # The last is validated on a worker thread.
    batches = [
        build_batch([bytes(size)], codec=Codec(codec)) for size, codec in ((999, 0), (9, 1), (2 << 20, 4))
    ]
    for _ in range(15):
        expected = []
        for _ in range(chance.randint(1, 40)):
            topic, acks = chance.choice((SYNCED, SYNCED, PLAIN)), chance.choice((-1, -1, 1, 0))
            request = produce_request(topic, chance.choices(batches, (8, 2, 1))[0], acks=acks)
            client.send(request, chance.choice((7, 9)), expect_response=bool(acks))
            expected += [ends[topic]] * bool(acks)
            ends[topic] += 1
        responses = [client.receive() for _ in expected]
        assert [one.responses[0].partition_responses[0].base_offset for one in responses] == expected


def test_a_failed_sync_returns_kafka_storage_error_and_acknowledges_nothing(scene: GatedBroker) -> None:
    waiting = [scene.client() for _ in range(3)]
    for client in waiting:
        send_produce(client)
    scene.wait_for_sync()
    scene.disk.fails = True
    scene.disk.gate.set()
    assert [produced(client) for client in waiting] == [(STORAGE_ERROR, -1)] * 3


def test_a_directory_whose_syncs_all_hang_or_fail_delays_no_other_directory(tmp_path):
    disk, directories = GatedDisk(), [tmp_path / "with-metadata", tmp_path / "failing"]
    broker = ThreadedBroker(",".join(map(str, directories)), disk=disk)
    client, other = Wire(broker.port), Wire(broker.port)
    for name, partitions in ((SYNCED, 24), (PLAIN, 2)):
        client.make_topic(name, partitions, flush_messages="1")
    hanging, working = (
        [int(path.name.split("-")[1]) for path in directory.glob(f"{name}-*")]
        for directory, name in zip(reversed(directories), (SYNCED, PLAIN), strict=True)
    )
    request = produce_request(SYNCED, build_batch([b"v"]), hanging[0])
    request.topic_data += [produce_request(SYNCED, build_batch([b"v"]), n).topic_data[0] for n in hanging[1:]]
    try:
        client.send(request, PRODUCE_VERSION)
        eventually(lambda: disk.syncs == 8, "every thread of one directory to hang")
        other.send(produce_request(PLAIN, build_batch([b"v"]), working[0]), PRODUCE_VERSION)
        assert produced(other) == (0, 0)
        disk.fails = True
    finally:
        disk.gate.set()
    assert produced(client) == (STORAGE_ERROR, -1)
    other.send(produce_request(PLAIN, build_batch([b"v"]), working[0]), PRODUCE_VERSION)
    assert produced(other) == (0, 1)
    client.close()
    other.close()
    broker.stop()


def test_shutdown_acknowledges_after_the_sync_and_startup_finds_the_record(
    scene: GatedBroker, tmp_path: Path
) -> None:
    waiting = scene.client()
    send_produce(waiting)
    scene.wait_for_sync()
    scene.broker.stop()
    eventually(lambda: scene.broker._logs.registry.group_commit._is_stopping, "the shutdown")
    scene.disk.gate.set()
    assert produced(waiting) == (0, 0)
    scene.wait()
    again = Broker(load_settings(overrides=[f"log.dirs={tmp_path}", "listeners=PLAINTEXT://127.0.0.1:0"]))
    again.start()
    log = again._logs.registry.get(SYNCED, 0)
    assert log is not None
    assert log.log_end_offset == 1
    again.stop(now=True)
    again.run()
