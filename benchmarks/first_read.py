"""What verifying bytes from the disk costs: `python -m benchmarks.first_read`.

A log is read twice after a restart of its broker, and only the first read verifies it.
"""

import argparse
import os
import socket
import statistics
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from barnabas.protocol.record_batch import iter_batches
from benchmarks.compare.host import cpu_s
from benchmarks.tables import table
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.wire import Wire, fetch_request

TOPIC = "first-read"
MIB = 1024 * 1024
VALUE_BYTES = 100
RECORDS_PER_BATCH = {"Batches of 500 kB": 4500, "Batches of 16 kB": 150, "Batches of one record": 1}


def write_log(broker: BarnabasBroker, records: int, size_bytes: int) -> tuple[Path, list[int]]:
    """Write a partition's segment while its broker is stopped, because producing tiny batches takes minutes.

    Returns:
        The file, and the offsets of the fetches of 1 MiB that read it.
    """
    with Wire(broker.port) as wire:
        wire.make_topic(TOPIC)
        wire.append(TOPIC, build_batch([b"first"]))
    broker.kill()
    path = broker.data_dir / f"{TOPIC}-0" / f"{0:020d}.log"
    ((_, first),) = iter_batches(path.read_bytes())
    batch = build_batch(os.urandom(VALUE_BYTES) for _ in range(records))
    after_offset = batch[8:12] + first.partition_leader_epoch.to_bytes(4) + batch[16:]
    offsets = range(1, 1 + size_bytes // len(batch) * records, records)
    with path.open("ab") as file:
        file.write(b"".join(offset.to_bytes(8) + after_offset for offset in offsets))
    broker.start()
    return path, list(offsets[:: MIB // len(batch)])


def evict(path: Path) -> None:
    with path.open("rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def read_cpu_s(broker: BarnabasBroker, offsets: list[int]) -> float:
    """Return the broker's CPU time for one pass over the log."""
    buffer = memoryview(bytearray(2 * MIB))
    with Wire(broker.port) as wire:
        before = cpu_s(broker.pid)
        for offset in offsets:
            # A client that decodes is slow, and its full socket would add to the cost of both reads.
            wire.send(fetch_request(TOPIC, offset, max_bytes=MIB), 12, expect_response=False)
            size = int.from_bytes(wire.sock.recv(4, socket.MSG_WAITALL))
            assert size > MIB or offset in offsets[-2:], f"no records at offset {offset}"
            while size:
                count = wire.sock.recv_into(buffer, size)
                assert count, "the broker closed the connection"
                size -= count
        return cpu_s(broker.pid) - before


def measure(directory: Path, records: int, size_mib: int, rounds: int, mode: str = "auto") -> list[str]:
    """Return the medians of the first read, the second, their ratio, and a read from the disk."""
    firsts, seconds, colds = [], [], []
    with BarnabasBroker(
        directory, overrides={"log.scrub.bytes.per.second": "0", "fetch.mode": mode}
    ) as broker:
        path, offsets = write_log(broker, records, size_mib * MIB)
        for _ in range(rounds):
            broker.restart()
            evict(path)
            colds.append(read_cpu_s(broker, offsets))
            broker.restart()
            firsts.append(read_cpu_s(broker, offsets))
            seconds.append(read_cpu_s(broker, offsets))
    ratios = [first / second for first, second in zip(firsts, seconds, strict=True)]
    first, second, cold = (
        f"{statistics.median(one) / size_mib * 1e6:.0f}" for one in (firsts, seconds, colds)
    )
    return [first, second, f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})", cold]


@contextmanager
def overlay(scratch: Path) -> Iterator[Path | None]:
    """Mount an overlayfs, as a container without a volume has. Yield None if that is not permitted."""
    lower, upper, work, merged = folders = [scratch / name for name in ("lower", "upper", "work", "merged")]
    for folder in folders:
        folder.mkdir()
    options = f"lowerdir={lower},upperdir={upper},workdir={work}"
    if subprocess.call(
        ["mount", "-t", "overlay", "overlay", "-o", options, merged], stderr=subprocess.DEVNULL
    ):
        yield None
        return
    try:
        yield merged
    finally:
        subprocess.check_call(["umount", merged])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=9, help="restarts for each case")
    parser.add_argument("--mib", type=int, default=256, help="size of the log")
    options = parser.parse_args()
    rows = [["CPU time, µs per MiB", "First read", "Second read", "First / second", "After eviction"]]
    for name, records in RECORDS_PER_BATCH.items():
        with tempfile.TemporaryDirectory() as scratch:
            rows.append([name, *measure(Path(scratch), records, options.mib, options.rounds)])
    sizes = RECORDS_PER_BATCH["Batches of 16 kB"], options.mib, options.rounds
    with tempfile.TemporaryDirectory() as scratch:
        rows.append(["Batches of 16 kB, `fetch.mode=heap`", *measure(Path(scratch), *sizes, mode="heap")])
    with tempfile.TemporaryDirectory() as scratch, overlay(Path(scratch)) as merged:
        if merged is not None:
            rows.append(["Batches of 16 kB, on overlayfs", *measure(merged, *sizes)])
    print(table(rows))


if __name__ == "__main__":
    main()
