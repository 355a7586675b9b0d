"""With default settings, a bit that flips on the disk never reaches a consumer (F48)."""

import os
import uuid
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.native import extension
from barnabas.net.local_client import ask, socket_path
from barnabas.net.output import BULK_TURN_BYTES, COPY_ALL, OutputQueue, Progress
from barnabas.net.output_counters import OutputCounters
from barnabas.protocol.record_batch import iter_batches
from barnabas.system.disk import OsDisk, OsFile
from barnabas.system.features import RWF_NOWAIT
from barnabas.system.page_cache import PageCache
from barnabas.system.region import FileSlice
from barnabas.system.worker import run_inline
from barnabas.tiered.chunks import CachedChunk
from harness.batches import build_batch
from harness.certificates import Certificates
from harness.sim.clock import ManualClock
from harness.threaded_broker import ThreadedBroker
from harness.waiting import wait_until
from harness.wire import ClosedError, Wire, fetch_request

TRUE, WRONG = b"1000 EUR", b"9999 EUR"
"""Several bits differ, so no repair replaces the error while a test looks at it."""

FILLER = b"x" * 20_000
BATCHES, PAYMENT = 140, 135
"""More batches than a segment remembers the positions of. The payment is in one that it does remember."""

OLD_TOPICS = "flipped", "one-bit", "offset", "sound", "explained", "appended", "two-flips"


@dataclass
class Served:
    port: int
    tls_port: int
    certificates: Certificates
    data: Path

    def log(self, topic: str) -> Path:
        return self.data / f"{topic}-0" / f"{0:020d}.log"

    def statistics(self) -> Any:
        return ask(socket_path(str(self.data)), "statistics")

    def checked_bytes(self) -> int:
        return int(self.statistics()["fetch_verification"]["checked_bytes"])

    def connect(self, *, tls: bool = False) -> Wire:
        if tls:
            return Wire(self.tls_port, tls=self.certificates.client_context(), host="localhost")
        return Wire(self.port)

    def read(self, topic: str, offset: int = 0, *, tls: bool = False) -> tuple[bytes, int]:
        """Return the whole batches up to the end or an error, and that error. It reconnects once."""
        content, error, has_reconnected = b"", 0, False
        while offset < BATCHES and not error:
            try:
                with self.connect(tls=tls) as wire:
                    fetched = wire.fetch(topic, offset)
            except ClosedError, ConnectionError:
                assert not has_reconnected
                has_reconnected = True
                continue
            error = fetched.error_code
            assert error or fetched.records, f"the log ends at {offset} without an error"
            for at, header in iter_batches(fetched.records, allow_partial_tail=True):
                content += bytes(fetched.records[at : at + header.size_bytes])
                offset = header.next_offset
        return content, error


def fill(wire: Wire, topic: str) -> None:
    wire.make_topic(topic)
    for number in range(BATCHES):
        wire.append(topic, build_batch([FILLER + TRUE if number == PAYMENT else FILLER]))


def overwrite(path: Path, position: int, content: bytes) -> None:
    with path.open("r+b", buffering=0) as file:
        os.pwrite(file.fileno(), content, position)


def flip_payment(path: Path) -> None:
    overwrite(path, path.read_bytes().index(TRUE), WRONG)


def position_of(path: Path, offset: int) -> int:
    return next(at for at, header in iter_batches(path.read_bytes()) if header.base_offset == offset)


def evict(path: Path) -> None:
    with closing(OsDisk().open_readonly(str(path))) as file:
        with suppress(AttributeError):
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        if file.is_cached(0, file.size()):
            pytest.skip("this file system has no page cache that can be emptied")


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Served]:
    """A restarted broker. Its scrub has not begun, and the logs of its last run are in the page cache."""
    directory = tmp_path_factory.mktemp("checked")
    certificates, data = Certificates(directory / "certificates"), directory / "data"
    overrides = [
        "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
        "log.retention.ms=-1",
        "log.scrub.bytes.per.second=0",
        "log.flush.interval.messages=1000000",
        *(f"{name}={value}" for name, value in certificates.broker_overrides().items()),
    ]
    with ThreadedBroker(data, *overrides) as running, Wire(running.port) as wire:
        for topic in OLD_TOPICS:
            fill(wire, topic)
    with ThreadedBroker(data, *overrides) as running:
        tls_port = next(one.port for one in running.broker.addresses if one.name == "SSL")
        yield Served(running.port, tls_port, certificates, data)


def test_f48_a_corrupt_batch_of_an_earlier_run_is_an_error_after_those_before_it(served: Served) -> None:
    path = served.log("flipped")
    before = path.read_bytes()[: position_of(path, PAYMENT)]
    flip_payment(path)
    assert served.read("flipped") == (before, ErrorCode.CORRUPT_MESSAGE)
    after, error = served.read("flipped", PAYMENT + 1)
    assert (len(list(iter_batches(after))), error) == (BATCHES - PAYMENT - 1, 0)


@pytest.mark.parametrize("topic", ["one-bit", "offset"])
def test_f48_the_fetch_that_finds_a_flipped_bit_starts_the_repair(served: Served, topic: str) -> None:
    path = served.log(topic)
    content = path.read_bytes()
    # "9000 EUR", or a base offset, which no CRC covers.
    position = content.index(TRUE) if topic == "one-bit" else position_of(path, 20) + 7
    overwrite(path, position, bytes([content[position] ^ 8]))
    assert content.startswith(served.read(topic)[0])
    wait_until(lambda: served.read(topic) == (content, 0), "the repaired log")


def test_f48_a_second_corruption_is_found_by_a_consumer_that_seeks_past_the_first(served: Served) -> None:
    path = served.log("two-flips")
    overwrite(path, position_of(path, 3) + 100, b"zzzz")
    flip_payment(path)
    assert served.read("two-flips")[1] == ErrorCode.CORRUPT_MESSAGE
    content, error = served.read("two-flips", 4)
    assert (len(list(iter_batches(content))), error) == (PAYMENT - 4, ErrorCode.CORRUPT_MESSAGE)


def test_f48_a_sound_log_is_checked_once_on_a_worker_and_sent_without_a_copy(served: Served) -> None:
    content, before = served.log("sound").read_bytes(), served.statistics()["fetch_verification"]
    assert served.read("sound") == (content, 0)
    first = served.statistics()
    for counter in "checked_bytes", "on_helper_bytes":
        assert first["fetch_verification"][counter] - before[counter] == len(content)
    assert served.read("sound") == (content, 0)
    second = served.statistics()
    assert second["fetch_verification"] == first["fetch_verification"]
    assert sent(second, "zero_copy_bytes") - sent(first, "zero_copy_bytes") >= len(content)
    if extension is not None:
        assert fast_fetches(second) - fast_fetches(first) == 3


def sent(statistics: Any, counter: str) -> int:
    return sum(listener[counter] for listener in statistics["reactor"]["listeners"])


def fast_fetches(statistics: Any) -> int:
    return int(statistics["request_paths"]["Fetch"].get("", 0))


def test_f48_what_this_run_wrote_is_not_checked_even_in_a_segment_of_the_last_run(served: Served) -> None:
    before = served.checked_bytes()
    with served.connect() as wire:
        for offset in range(BATCHES, BATCHES + 3):
            wire.append("appended", build_batch([TRUE]))
            assert TRUE in bytes(wire.fetch("appended", offset).records)
    assert served.checked_bytes() == before


@pytest.mark.parametrize(
    ("offset", "tls"),
    [(0, False), (100, False), (100, True), (PAYMENT - 1, False)],
    ids=["a lookup loads", "a sender thread misses", "a TLS thread misses", "the event loop misses"],
)
def test_f48_bytes_are_checked_again_when_they_are_loaded(served: Served, offset: int, tls: bool) -> None:
    topic = f"evicted-{offset}-{tls}"
    with served.connect() as wire:
        fill(wire, topic)
    path = served.log(topic)
    evict(path)
    content, error = served.read(topic, offset, tls=tls)
    assert (content, error) == (path.read_bytes()[position_of(path, offset) :], 0)
    flip_payment(path)
    evict(path)
    content, error = served.read(topic, offset, tls=tls)
    assert WRONG not in content
    assert (len(list(iter_batches(content))), error) == (PAYMENT - offset, ErrorCode.CORRUPT_MESSAGE)


def test_f48_a_small_recent_batch_is_checked_when_it_is_loaded(served: Served) -> None:
    with served.connect() as wire:
        wire.make_topic("small")
        wire.append("small", build_batch([TRUE]))
        assert TRUE in bytes(wire.fetch("small", 0).records)
    flip_payment(served.log("small"))
    evict(served.log("small"))
    assert served.read("small") == (b"", ErrorCode.CORRUPT_MESSAGE)


@pytest.mark.parametrize("flipped", range(3))
@pytest.mark.parametrize("nowait", [RWF_NOWAIT, 0], ids=["the read may fail", "the read always succeeds"])
def test_f48_a_loaded_batch_among_cached_ones_of_other_partitions_is_checked(
    served: Served, flipped: int, nowait: int
) -> None:
    topic = f"among-{uuid.uuid4()}"
    request = fetch_request(topic, 0)
    request.topics[0].partitions = [fetch_request(topic, 0, one).topics[0].partitions[0] for one in range(3)]
    paths = [served.data / f"{topic}-{one}" / f"{0:020d}.log" for one in range(3)]
    with served.connect() as wire, patch("barnabas.system.disk.RWF_NOWAIT", nowait):
        wire.make_topic(topic, 3)
        assert not any(wire.produce(topic, build_batch([TRUE]), one).error_code for one in range(3))

    def fetch() -> list[tuple[bytes, int]]:
        with served.connect() as wire:
            found = wire.ask(request, 12).responses[0].partitions
        return [(bytes(one.records or b""), one.error_code) for one in found]

    expected = [(path.read_bytes(), 0) for path in paths]
    assert fetch() == expected
    evict(paths[flipped])
    assert fetch() == expected
    flip_payment(paths[flipped])
    evict(paths[flipped])
    expected[flipped] = b"", ErrorCode.CORRUPT_MESSAGE
    with suppress(ClosedError, ConnectionError):  # as for any corruption that is found while sending
        assert fetch() == expected
    assert fetch() == expected


def test_f48_bytes_that_are_evicted_while_their_response_is_sent_are_checked(served: Served) -> None:
    with served.connect() as wire:
        wire.make_topic("slow")
        for number in range(40):
            wire.append("slow", build_batch([FILLER * 45 + (TRUE if number == 39 else b"")]))
        wire.send(fetch_request("slow", 0, max_bytes=50_000_000), 12)
        assert wire.is_readable(10)  # the socket's buffers take only the start
        flip_payment(served.log("slow"))
        evict(served.log("slow"))
        assert wire.receive_or_none() is None
    with served.connect() as wire:
        assert wire.fetch("slow", 39).error_code == ErrorCode.CORRUPT_MESSAGE


def test_f48_explain_fetch_shows_the_check(served: Served) -> None:
    def step() -> Any:
        query = {"topic": "explained", "partition": 0, "offset": 0}
        explained = ask(socket_path(str(served.data)), "explain", {"fetch": query})
        return next(one for one in explained["steps"] if one["rule"] == "F48")

    before = served.checked_bytes()
    assert "verified within the last minute" in step()["text"]
    assert served.checked_bytes() - before >= step()["facts"]["verified_to"] == 1 << 20


def test_f48_a_miss_of_a_tls_sender_thread_counts_even_if_the_socket_then_blocks(tmp_path: Path) -> None:
    def block(_: object) -> int:
        raise BlockingIOError

    content = build_batch([FILLER * 40])
    with closing(CachedChunk(content, str(tmp_path), PageCache(), ManualClock())) as chunk:
        records, transport = (
            FileSlice(chunk.leased, 0, len(content), chunk),
            Mock(zero_copy=False, send=block),
        )
        queue = OutputQueue(
            transport, staging=memoryview(bytearray(65536)), zero_copy_min_bytes=COPY_ALL,
            counters=OutputCounters(), cold_reads=None, resume=None, run_sender=run_inline,
        )  # fmt: skip
        queue.extend([b"header", records])
        with patch.object(OsFile, "try_read_into", return_value=None):
            assert [queue.send(BULK_TURN_BYTES) for _ in range(2)] == [Progress.SENDING, Progress.BLOCKED]
        assert not records.is_verified(0, 1)
        queue.discard()
