"""F44 on a real disk: consumers read the same bytes after the broker's files leave the page cache.

These tests are skipped on file systems that keep everything in memory (tmpfs).
"""

import os
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from barnabas.net.local_client import ask, socket_path
from barnabas.protocol.record_batch import iter_batches
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.system.page_cache import PageCache
from harness.broker import BarnabasBroker
from harness.waiting import wait_until
from harness.wire import Wire, fetch_request, frame_of

TOPIC = "cold"
BATCHES = 40
BATCH_BYTES = 200_000
SEGMENT_BYTES = 10 * BATCH_BYTES
SMALL_BYTES = 16 * 1024
MODES = ("auto", "zero_copy", "heap")


@pytest.fixture(params=MODES)
def broker(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[BarnabasBroker]:
    overrides = {"fetch.mode": request.param, "log.segment.bytes": str(SEGMENT_BYTES)}
    with BarnabasBroker(tmp_path, overrides=overrides) as running:
        with Wire(running.port) as wire:
            wire.make_topic(TOPIC)
            for number in range(BATCHES):
                builder = BatchBuilder()
                builder.append(timestamp=1_700_000_000_000 + number, key=None, value=os.urandom(BATCH_BYTES))
                assert wire.produce(TOPIC, bytes(builder.build())).error_code == 0
        yield running


def log_files(broker: BarnabasBroker) -> list[Path]:
    return sorted((broker.data_dir / f"{TOPIC}-0").glob("*.log"))


def evict(broker: BarnabasBroker) -> None:
    """Evict the partition's files, including indexes, from the page cache; skip the test if that fails."""
    cache = PageCache()
    for path in (broker.data_dir / f"{TOPIC}-0").iterdir():
        if path.suffix == ".tmp":  # about to be renamed
            continue
        with path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            if path.suffix == ".log" and cache.holds(file.fileno(), 0, path.stat().st_size):
                pytest.skip(f"the file system of {path} keeps files in memory, or cannot be asked")


def statistics(broker: BarnabasBroker) -> dict[str, Any]:
    found: dict[str, Any] = ask(socket_path(str(broker.data_dir)), "statistics")["cold_reads"]
    return found


def read_all(port: int, max_bytes: int = 1 << 20) -> bytes:
    """Read the topic from its first to its last offset; return the whole batches."""
    content, offset = bytearray(), 0
    with Wire(port) as wire:
        while offset < BATCHES:
            found = wire.fetch(TOPIC, offset, max_bytes=max_bytes)
            assert found.error_code == 0
            for at, header in iter_batches(bytes(found.records), allow_partial_tail=True):
                content += found.records[at : at + header.size_bytes]
                offset = header.last_offset + 1
    return bytes(content)


@pytest.mark.extended
def test_f44_cold_records_are_read_by_workers_and_are_unchanged(broker: BarnabasBroker) -> None:
    written = b"".join(path.read_bytes() for path in log_files(broker))
    assert len(log_files(broker)) > 3
    evict(broker)
    assert read_all(broker.port) == written
    found = statistics(broker)
    assert found["misses"] > 0
    assert found["waits"] > 0
    assert found["waiting"] == 0
    assert found["failures"] == 0
    assert found["read_bytes"] > 0


@pytest.mark.extended
def test_f44_cold_indexes_and_headers_are_read_by_workers_after_a_restart(broker: BarnabasBroker) -> None:
    broker.stop()
    written = b"".join(path.read_bytes() for path in log_files(broker))
    broker.start()
    evict(broker)
    assert read_all(broker.port, SMALL_BYTES) == written
    found = statistics(broker)
    assert found["waits"] > 0
    assert found["failures"] == 0


@pytest.mark.quick(cases=1)
def test_f44_disconnects_during_cold_reads_leave_no_pending_reads(broker: BarnabasBroker) -> None:
    written = b"".join(path.read_bytes() for path in log_files(broker))
    evict(broker)
    leaving = [
        threading.Thread(target=leave_at_once, args=(broker.port, offset)) for offset in range(0, 40, 4)
    ]
    for thread in leaving:
        thread.start()
    for thread in leaving:
        thread.join()
    assert read_all(broker.port) == written
    wait_until(lambda: not statistics(broker)["waiting"], "reads for peers that left end", 30)


def leave_at_once(port: int, offset: int) -> None:
    with Wire(port) as wire:
        wire.sock.sendall(frame_of(fetch_request(TOPIC, offset), 12))
