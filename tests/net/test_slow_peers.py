"""Many slow readers against a broker process: every response is complete, in order and byte-exact.

The seed is printed with a failure; BARNABAS_SLOW_PEERS_SEED repeats what the peers do.
"""

import os
import random
import secrets
import socket
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from barnabas.protocol import messages as m
from barnabas.protocol.record_batch_builder import BatchBuilder
from harness.broker import BarnabasBroker
from harness.certificates import Certificates
from harness.ports import free_ports
from harness.waiting import wait_until
from harness.wire import Wire, fetch_request
from tests.net.slow_peers import (
    DOOMED,
    FOR_EVER_MS,
    SHRINKING,
    TAIL,
    TOPIC,
    Asked,
    Ending,
    PartitionBytes,
    Peer,
    fetch_of,
    other_request,
    parked_fetch,
    read_partition,
    run_peers,
    waiting_fetch,
)

pytestmark = [pytest.mark.extended, pytest.mark.timeout(600)]

LISTENERS = ("AUTO", "ZERO", "HEAP", "TLS")
PARTITIONS = 2
CONFIGS = {"segment_bytes": "2500000", "file_delete_delay_ms": "0", "retention_ms": "-1"}
PEERS, PEERS_SLOW = 40, 200
WAITERS = 10
REQUESTS, REQUESTS_SLOW = 8, 60
TIMEOUT_S, TIMEOUT_SLOW_S = 100, 500
APPEND_EVERY_S = 0.05


@pytest.fixture
def rng() -> random.Random:
    seed = os.environ.get("BARNABAS_SLOW_PEERS_SEED") or str(secrets.randbelow(2**32))
    print(f"BARNABAS_SLOW_PEERS_SEED={seed}")
    return random.Random(seed)


class Modes:
    """A broker with a listener for each fetch mode, and one for TLS."""

    def __init__(self, directory: Path) -> None:
        self.certificates = Certificates(directory / "certificates")
        self.ports = dict(zip(LISTENERS, free_ports(len(LISTENERS)), strict=True))
        overrides = {
            "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in self.ports.items()),
            "listener.security.protocol.map": ",".join(
                [
                    *(f"{name}:{'SSL' if name == 'TLS' else 'PLAINTEXT'}" for name in LISTENERS),
                    "CONTROLLER:PLAINTEXT",
                ]
            ),
            "listener.name.zero.fetch.mode": "zero_copy",
            "listener.name.heap.fetch.mode": "heap",
            "socket.send.buffer.bytes": "20000",
            "log.retention.check.interval.ms": "200",
            **self.certificates.broker_overrides(),
        }
        self.broker = BarnabasBroker(directory, overrides=overrides)


@pytest.fixture(scope="module")
def modes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Modes]:
    made = Modes(tmp_path_factory.mktemp("slow-peers"))
    with made.broker:
        yield made


def fill(wire: Wire, rng: random.Random) -> dict[str, list[PartitionBytes]]:
    """Create the topics, append batches of 10 B to 1 MB, and return the bytes of each partition."""
    wire.make_topic(TAIL, **CONFIGS)
    found = {}
    for topic in (TOPIC, DOOMED, SHRINKING):
        wire.make_topic(topic, PARTITIONS, **CONFIGS)
        for partition in range(PARTITIONS):
            sizes = [rng.choice((10, 900, 40_000, 70_000)) for _ in range(8)]
            for size in [*sizes, 1_000_000, 800_000, 900_000, 10]:
                append(wire, topic, partition, rng.randbytes(size))
        found[topic] = [read_partition(wire, topic, partition) for partition in range(PARTITIONS)]
    return found


def append(wire: Wire, topic: str, partition: int, value: bytes) -> None:
    batch = BatchBuilder()
    batch.append(timestamp=1, key=None, value=value)
    assert wire.produce(topic, batch.build(), partition).error_code == 0


def plan(
    content: dict[str, list[PartitionBytes]], rng: random.Random, count: int, ending: Ending
) -> list[Asked]:
    """Generate a peer's requests. One that half-closes sends none that park: a FIN cancels them (F31)."""
    asked: list[Asked] = []
    while len(asked) < count:
        kind = rng.random()
        if kind < 0.2 and ending is not Ending.HALF_CLOSE:
            if rng.random() < 0.5:
                asked.append(parked_fetch(rng.randrange(300), len(asked)))
            else:
                # Completed immediately because another request follows it (F33).
                asked.append(parked_fetch(FOR_EVER_MS, len(asked)))
                asked.append(other_request(rng, len(asked)))
        elif kind < 0.4:
            asked.append(other_request(rng, len(asked)))
        else:
            topic = rng.choice((TOPIC, TOPIC, DOOMED, SHRINKING))
            asked.append(fetch_of(topic, content[topic], rng, len(asked)))
    return asked


class BackgroundLoad:
    """Background load: append to wake parked fetches and to the bulk topic; delete data being read."""

    def __init__(self, port: int, appends: int, peers: list[Peer]) -> None:
        self.wire = Wire(port)
        self.peers = peers
        self.appends = appends
        self.left = appends
        self.next_at = 0.0
        self.is_deleted = False

    def __call__(self) -> None:
        now = time.monotonic()
        if self.left and now >= self.next_at:
            append(self.wire, TAIL, 0, b"wake")
            append(self.wire, TOPIC, self.left % PARTITIONS, bytes(50_000))
            self.left -= 1
            self.next_at = now + APPEND_EVERY_S
        if not self.is_deleted and sum(peer.answers for peer in self.peers) > self.appends:
            self.is_deleted = True
            gone = self.wire.ask(m.DeleteTopicsRequest(topic_names=[DOOMED], timeout_ms=10_000), 5)
            assert gone.responses[0].error_code == 0, gone
            for partition in range(PARTITIONS):
                self._cut(partition, self.wire.end_offset(SHRINKING, partition) - 1)

    def _cut(self, partition: int, offset: int) -> None:
        part = m.DeleteRecordsRequestDeleteRecordsPartition(partition_index=partition, offset=offset)
        topic = m.DeleteRecordsRequestDeleteRecordsTopic(name=SHRINKING, partitions=[part])
        cut = self.wire.ask(m.DeleteRecordsRequest(topics=[topic], timeout_ms=10_000), 2)
        assert cut.topics[0].partitions[0].error_code == 0, cut


def test_f40_slow_peers_get_every_response_complete_and_in_order_in_every_fetch_mode(
    modes: Modes, rng: random.Random, slow: bool
) -> None:
    """Pipelined, stalled, half-closed and reset, under appends, and while segments in flight are deleted."""
    count = REQUESTS_SLOW if slow else REQUESTS
    plain = modes.ports["AUTO"]
    with Wire(plain) as wire:
        content = fill(wire, rng)
    peers = []
    tls = modes.certificates.client_context()
    for number in range(PEERS_SLOW if slow else PEERS):
        name = LISTENERS[number % len(LISTENERS)]
        ending = rng.choice((Ending.WAIT, Ending.WAIT, Ending.WAIT, Ending.HALF_CLOSE, Ending.RESET))
        own = random.Random(rng.random())
        asked = plan(content, own, count, ending)
        secured = tls if name == "TLS" else None
        peers.append(Peer(modes.ports[name], own, asked, ending, rng.choice((2, 5, 30)), secured))
    appends = count * 4
    for _ in range(WAITERS):
        asked = [waiting_fetch(offset, offset) for offset in range(appends)]
        peers.append(Peer(plain, random.Random(rng.random()), asked, Ending.WAIT, 1))
    began = time.monotonic()
    load = BackgroundLoad(plain, appends, peers)
    run_peers(peers, TIMEOUT_SLOW_S if slow else TIMEOUT_S, load)
    slowest_s = max(peer.slowest_s for peer in peers)
    print(f"{time.monotonic() - began:.1f} s, slowest answer {slowest_s:.2f} s")
    assert load.is_deleted
    assert "Traceback" not in modes.broker.log_path.read_text(errors="replace")
    wait_until(lambda: not deleted_files(modes.broker.pid), "leases of deleted segments end (F22)")


def deleted_files(pid: int) -> list[str]:
    found = []
    for number in os.listdir(f"/proc/{pid}/fd"):
        with suppress(FileNotFoundError):
            target = os.readlink(f"/proc/{pid}/fd/{number}")
            if target.endswith(".log (deleted)"):
                found.append(target)
    return found


@pytest.mark.parametrize("fetches", [1, 2])
def test_f44_a_client_that_half_closes_gets_the_fetch_that_waited_for_the_disk(
    tmp_path: Path, fetches: int
) -> None:
    with BarnabasBroker(tmp_path) as broker:
        with Wire(broker.port) as wire:
            wire.make_topic(TOPIC, **CONFIGS)
            for _ in range(6):
                append(wire, TOPIC, 0, bytes(900_000))
        broker.restart()
        for path in tmp_path.rglob(f"{TOPIC}-0/0*") if hasattr(os, "posix_fadvise") else ():
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with Wire(broker.port) as wire:
            if hasattr(socket, "TCP_CORK"):  # the FIN then arrives with the requests
                wire.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
            for _ in range(fetches):
                wire.send(fetch_request(TOPIC, 1, max_bytes=1), 11)
            wire.sock.shutdown(socket.SHUT_WR)
            for _ in range(fetches):
                assert len(wire.receive().responses[0].partitions[0].records) > 900_000
            assert wire.hung_up()


def test_a_half_closed_client_gets_a_metadata_response_built_over_several_iterations(tmp_path: Path) -> None:
    names = [m.MetadataRequestMetadataRequestTopic(name=f"t{number}") for number in range(15_000)]
    with BarnabasBroker(tmp_path) as broker, Wire(broker.port) as wire:
        wire.send(m.MetadataRequest(topics=names, allow_auto_topic_creation=False), 9)
        wire.sock.shutdown(socket.SHUT_WR)
        assert len(wire.receive().topics) == len(names)
        assert wire.hung_up()
