"""Malformed and abusive traffic against a broker process, while a well-behaved client runs beside it.

After each test the broker must have leaked no socket or deleted file, logged no internal error, and use
bounded memory and little CPU.
"""

import contextlib
import os
import random
import re
import resource
import secrets
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.handlers.routes import ROUTES
from barnabas.protocol import messages as m
from barnabas.protocol.frames import encode_request_header
from barnabas.protocol.record_batch_builder import BatchBuilder
from harness.batches import build_batch
from harness.broker import LONG_RUNNING, BarnabasBroker
from harness.waiting import wait_until
from harness.wire import Wire, fetch_request, frame_of
from tests.golden.exchanges import load
from tests.net.calm_client import CalmClient

pytestmark = [pytest.mark.extended, pytest.mark.timeout(300)]

FRAME_BYTES_MAX = 104_857_600
RSS_GROWTH_MAX = 48 << 20
FEW_PARTITIONS = {"partition.max.count": "3000"}
"""A mutated request may be a valid one for 10,000 partitions, which need more than RSS_GROWTH_MAX."""
CALM_MAX_S = 3.0
CONNECTIONS, CONNECTIONS_SLOW = 2_000, 10_000
DESCRIPTORS_NEEDED = CONNECTIONS_SLOW + 500
IDLE_S = 0.25
IDLE_CPU_SHARE_MAX = 0.3


@pytest.fixture(scope="module")
def seed() -> int:
    """Printed, so that pytest shows it with a failure; set BARNABAS_HOSTILE_SEED to repeat."""
    return int(os.environ.get("BARNABAS_HOSTILE_SEED") or secrets.randbelow(2**32))


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BarnabasBroker]:
    """A broker with enough descriptors for all connections of these tests; our limit is raised too."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = DESCRIPTORS_NEEDED if hard == resource.RLIM_INFINITY else min(hard, DESCRIPTORS_NEEDED)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, wanted), hard))
    try:
        with BarnabasBroker(
            tmp_path_factory.mktemp("hostile"), overrides=LONG_RUNNING | FEW_PARTITIONS
        ) as running:
            yield running
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.fixture
def rng(seed: int, request: pytest.FixtureRequest) -> random.Random:
    print(f"BARNABAS_HOSTILE_SEED={seed}")
    return random.Random(f"{seed} {request.node.name}")


@pytest.fixture
def beside_a_calm_client(broker: BarnabasBroker, request: pytest.FixtureRequest) -> Iterator[CalmClient]:
    """Run a well-behaved client during the test, and check the broker's state afterwards."""
    topic = re.sub(r"[^a-z0-9_]", "-", request.node.name)
    with CalmClient(broker.port, topic) as calm:
        wait_until(lambda: len(calm.acknowledged) > 3, "the calm client starts")
        descriptors, rss = count_descriptors(broker), broker.rss_bytes()
        yield calm
        wait_until(lambda: count_descriptors(broker) <= descriptors, "descriptors come back")
        assert broker.rss_bytes() - rss < RSS_GROWTH_MAX, f"{broker.rss_bytes() - rss} bytes more"
        assert calm.slowest_s < CALM_MAX_S, f"a record took {calm.slowest_s:.2f} s"
    assert broker.running
    log = broker.log_path.read_text(errors="replace")
    assert "Traceback" not in log, log[-3000:]
    assert "internal error while" not in log
    with Wire(broker.port) as wire:  # a changed request may have created thousands of partitions
        wait_until(lambda: all_partitions_are_open(wire), "new partitions are opened", 120)
    used = idle_cpu_share(broker.pid)
    assert used < IDLE_CPU_SHARE_MAX, f"{used:.0%} of a core with nothing to do"


def count_descriptors(broker: BarnabasBroker) -> int:
    """Count the broker's sockets and deleted files. Other files are ignored: tests create topics."""
    count = 0
    for number in os.listdir(f"/proc/{broker.pid}/fd"):
        with contextlib.suppress(FileNotFoundError):
            target = os.readlink(f"/proc/{broker.pid}/fd/{number}")
            count += target.startswith("socket:") or target.endswith("(deleted)")
    return count


def all_partitions_are_open(wire: Wire) -> bool:
    topics = wire.ask(m.MetadataRequest(topics=None), 9).topics
    return all(partition.leader_id >= 0 for topic in topics for partition in topic.partitions)


def idle_cpu_share(pid: int) -> float:

    def cpu_s() -> float:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    before = cpu_s()
    time.sleep(IDLE_S)
    return (cpu_s() - before) / IDLE_S


def connect_and_send(broker: BarnabasBroker, data: bytes, *, timeout_s: float = 30) -> Wire:
    """Connect, send these bytes and return the connection; the broker may close it meanwhile."""
    wire = Wire(broker.port, timeout_s)
    with contextlib.suppress(ConnectionError):
        wire.sock.sendall(data)
    return wire


def let_the_event_loop_run(broker: BarnabasBroker, seconds: float) -> None:
    """Wait for 25 iterations after the earlier connections were accepted, then give memory time to grow."""
    with Wire(broker.port) as wire:
        for _ in range(25):
            wire.ask(m.ApiVersionsRequest(), 0)
    time.sleep(seconds)


def served_frames() -> list[bytes]:
    """One valid request of every served API in its first and last version, with its length."""
    frames = []
    for route in ROUTES.values():
        for version in {route.versions[0], route.versions[-1]}:
            frames.append(frame_of(route.spec.request(), version))
    return frames


@pytest.mark.usefixtures("beside_a_calm_client")
def test_random_bytes_disturb_no_other_client(broker: BarnabasBroker, rng: random.Random, slow: bool) -> None:
    for _ in range(5_000 if slow else 300):
        connect_and_send(broker, rng.randbytes(rng.choice((1, 3, 4, 5, 40, 2_000)))).close()


@pytest.mark.usefixtures("beside_a_calm_client")
def test_frames_truncated_at_every_length_disturb_no_other_client(broker: BarnabasBroker) -> None:
    for frame in [*served_frames(), frame_of(fetch_request("t", 0), 12)]:
        for length in range(len(frame)):
            connect_and_send(broker, frame[:length]).close()


@pytest.mark.usefixtures("beside_a_calm_client")
@pytest.mark.parametrize("length", [-1, -(2**31), FRAME_BYTES_MAX + 1, 2**31 - 1, 0, 1, 7])
def test_invalid_frame_lengths_close_the_connection(broker: BarnabasBroker, length: int) -> None:
    with connect_and_send(broker, length.to_bytes(4, "big", signed=True) + bytes(64), timeout_s=5) as wire:
        assert wire.hung_up()


@pytest.mark.usefixtures("beside_a_calm_client")
def test_incomplete_frames_do_not_allocate_their_declared_length(broker: BarnabasBroker) -> None:
    before = broker.rss_bytes()
    held = [
        connect_and_send(broker, FRAME_BYTES_MAX.to_bytes(4, "big") + bytes((0, 0, 0, 9)) + b"x" * (i % 50))
        for i in range(400)
    ]
    let_the_event_loop_run(broker, 0.3)
    assert broker.rss_bytes() - before < RSS_GROWTH_MAX, "memory by a length that nobody sent"
    for wire in held:
        wire.close()


@pytest.mark.usefixtures("beside_a_calm_client")
def test_thousands_of_connections_are_served_with_bounded_memory(broker: BarnabasBroker, slow: bool) -> None:
    before = broker.rss_bytes()
    count = CONNECTIONS_SLOW if slow else CONNECTIONS
    with contextlib.ExitStack() as stack:
        wires = [stack.enter_context(Wire(broker.port)) for _ in range(count)]
        for wire in wires[:: count // 50]:
            assert wire.ask(m.ApiVersionsRequest(), 0).error_code == 0
        assert broker.rss_bytes() - before < RSS_GROWTH_MAX


@pytest.mark.usefixtures("beside_a_calm_client")
def test_many_short_connections_leak_no_descriptors(broker: BarnabasBroker, slow: bool) -> None:
    for number in range(10_000 if slow else 1_000):
        sock = socket.create_connection(("127.0.0.1", broker.port))
        if number % 2:
            # Closing with a reset instead of a FIN.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
        sock.close()


@pytest.mark.usefixtures("beside_a_calm_client")
def test_garbage_after_a_valid_header_disturbs_no_other_client(
    broker: BarnabasBroker, rng: random.Random, slow: bool
) -> None:
    for key in (*range(96), -1, 127, 32_767):
        for version in range(-1, 20) if key in ROUTES else (0, 1):
            for _ in range(10 if slow else 1):
                header = (
                    key.to_bytes(2, "big", signed=True)
                    + version.to_bytes(2, "big", signed=True)
                    + bytes((0, 0, 0, 9))
                    + b"\0\4name\0"
                )
                body = header + rng.randbytes(rng.choice((0, 1, 10, 300)))
                connect_and_send(broker, len(body).to_bytes(4, "big") + body).close()


@pytest.mark.usefixtures("beside_a_calm_client")
def test_arrays_and_strings_longer_than_the_frame_disturb_no_other_client(broker: BarnabasBroker) -> None:
    for route in ROUTES.values():
        for version in route.versions:
            header = encode_request_header(route.spec.key, version, 9, "c")
            for filler in (b"\x7f", b"\xff", b"\xff\xff\xff\xff\x0f", b"\x7f\xff\xff\xff"):
                body = header + filler * 30
                connect_and_send(broker, len(body).to_bytes(4, "big") + body).close()


@pytest.mark.usefixtures("beside_a_calm_client")
def test_mutated_requests_of_real_clients_disturb_no_other_client(
    broker: BarnabasBroker, rng: random.Random, slow: bool
) -> None:
    recorded = [exchange.request for exchange in load() if exchange.key in ROUTES and exchange.key != 20]
    for frame in rng.choices(recorded, k=20_000 if slow else 400):
        changed = bytearray(frame)
        for _ in range(rng.choice((1, 1, 2, 8))):
            place = rng.randrange(4, len(changed))
            kind = rng.randrange(4)
            if kind == 0:
                changed[place] ^= 1 << rng.randrange(8)
            elif kind == 1:
                changed[place] = rng.choice((0, 1, 0x7F, 0x80, 0xFF))
            elif kind == 2:
                del changed[place : place + rng.randrange(1, 9)]
            else:
                changed[place:place] = rng.randbytes(rng.randrange(1, 9))
            if len(changed) < 6:
                break
        connect_and_send(broker, len(changed).to_bytes(4, "big") + changed).close()


@pytest.mark.usefixtures("beside_a_calm_client")
def test_large_fetch_responses_that_are_never_read_use_bounded_memory(broker: BarnabasBroker) -> None:
    with Wire(broker.port) as wire:
        wire.make_topic("large", max_message_bytes="20000000")
        batch = BatchBuilder()
        batch.append(timestamp=1, key=None, value=bytes(8 << 20))
        assert wire.produce("large", batch.build()).error_code == 0
    before = broker.rss_bytes()
    asked = frame_of(fetch_request("large", 0, max_bytes=10 << 20), 12)
    held = [connect_and_send(broker, asked * 20) for _ in range(60)]
    wait_until(lambda: all(wire.is_readable(0) for wire in held), "each first response has begun")
    let_the_event_loop_run(broker, 1)
    assert broker.rss_bytes() - before < RSS_GROWTH_MAX
    for wire in held:
        wire.close()


@pytest.mark.usefixtures("beside_a_calm_client")
def test_thousands_of_pipelined_requests_get_responses_in_order(broker: BarnabasBroker, slow: bool) -> None:
    count = 20_000 if slow else 4_000
    with Wire(broker.port) as wire:
        asked = b"".join(frame_of(m.ApiVersionsRequest(), 0, number) for number in range(count))
        wire.sock.settimeout(0)
        sent = 0
        for number in range(count):
            while sent < len(asked):
                try:
                    sent += wire.sock.send(asked[sent : sent + 65536])
                except BlockingIOError:
                    break
            wire.sock.settimeout(30)
            assert int.from_bytes(wire.receive_frame()[:4], "big") == number
            wire.sock.settimeout(0)


@pytest.mark.usefixtures("beside_a_calm_client")
def test_endless_requests_from_a_client_that_never_reads_use_bounded_memory(broker: BarnabasBroker) -> None:
    before = broker.rss_bytes()
    asked = frame_of(m.MetadataRequest(topics=None), 9) * 200
    with Wire(broker.port) as wire:
        wire.sock.settimeout(0.5)
        with contextlib.suppress(TimeoutError, ConnectionError):
            for _ in range(2_000):
                wire.sock.sendall(asked)
        assert broker.rss_bytes() - before < RSS_GROWTH_MAX


@pytest.mark.usefixtures("beside_a_calm_client")
def test_disconnects_from_parked_fetches_leak_no_descriptors(broker: BarnabasBroker) -> None:
    with Wire(broker.port) as wire:
        wire.make_topic("empty")
    asked = fetch_request("empty", 0)
    asked.max_wait_ms = 2**31 - 1
    waiting = [connect_and_send(broker, frame_of(asked, 12)) for _ in range(300)]
    wait_until(lambda: broker.parked_fetches() >= len(waiting), "the fetches to be parked")
    for wire in waiting:
        wire.close()


@pytest.mark.usefixtures("beside_a_calm_client")
def test_a_20_mib_produce_gets_a_response_and_a_huge_malformed_list_offsets_closes_the_connection(
    broker: BarnabasBroker,
) -> None:
    batch = build_batch([bytes(20 << 20)])
    with Wire(broker.port, timeout_s=30) as wire:
        assert wire.produce("nowhere", batch).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        wire.make_topic("small-batches")
        assert wire.produce("small-batches", batch).error_code == ErrorCode.MESSAGE_TOO_LARGE
        wire.make_topic("large-batches", max_message_bytes=str(len(batch)))
        wire.append("large-batches", batch)
    parts = b"\0\0\0\1" * (5 << 20)
    body = (
        encode_request_header(2, 1, 9, "c") + b"\xff\xff\xff\xff" + b"\0\0\0\1\0\1t" + b"\0\x40\0\0" + parts
    )
    with connect_and_send(broker, len(body).to_bytes(4, "big") + body) as wire:
        assert wire.hung_up()


def session_fetch(rng: random.Random, session: tuple[int, int], partitions: int) -> m.FetchRequest:
    """A fetch by topic name that continues, opens or closes a session, mostly for unknown partitions."""
    numbers = (0, 1, -1, 2**31 - 1)
    asked = [
        m.FetchRequestFetchPartition(
            partition=rng.choice(numbers) if partitions < 10 else number,
            fetch_offset=rng.choice((0, 5, -1, 2**63 - 1)),
            partition_max_bytes=1 << 20,
        )
        for number in range(partitions)
    ]
    return m.FetchRequest(
        max_bytes=1 << 20,
        session_id=session[0],
        session_epoch=session[1],
        topics=[m.FetchRequestFetchTopic(topic=rng.choice(("sessions", "nope")), partitions=asked)],
        forgotten_topics_data=[
            m.FetchRequestForgottenTopic(topic="sessions", partitions=rng.choices(numbers, k=partitions % 4))
        ],
    )


@pytest.mark.usefixtures("beside_a_calm_client")
def test_f35_fetches_with_random_session_ids_and_epochs_get_only_expected_error_codes(
    broker: BarnabasBroker, rng: random.Random, slow: bool
) -> None:
    odd = (0, 1, -1, 2, 7, 2**31 - 1, -(2**31))
    known = {0, 42, 70, 71, 106}
    live: list[tuple[int, int]] = []
    with Wire(broker.port) as wire:
        wire.make_topic("sessions", partitions=2)
        for _ in range(5_000 if slow else 400):
            session = rng.choice(live) if live and rng.random() < 0.7 else (rng.choice(odd), rng.choice(odd))
            answer = wire.ask(session_fetch(rng, session, rng.randrange(4)), rng.choice((7, 11, 12)))
            assert answer.error_code in known
            live = [other for other in live if other[0] != session[0]][-20:]
            if answer.session_id:
                live.append((answer.session_id, 1 if session[1] == 0 else session[1] + 1))
        answer = wire.ask(session_fetch(rng, (0, 0), 10_000), 12)
        assert sum(len(topic.partitions) for topic in answer.responses) == 10_000
        assert wire.ask(m.FetchRequest(session_id=answer.session_id, session_epoch=-1), 12).session_id == 0
