"""Tiered storage against MinIO on loopback: `python -m benchmarks.tiered`. See docs/benchmarks.md."""

import argparse
import os
import re
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

from benchmarks.compare.generators import load
from benchmarks.tables import paired_ratio, ratio_text, summary, table
from harness import s3
from harness.batches import build_batch
from harness.broker import NO_SYNC, BarnabasBroker
from harness.tiered import EARLIEST_LOCAL, TIERED, TieredWire, tiered_broker
from harness.wire import fetch_request, frame_of

MIB = 1 << 20
BATCH = build_batch([os.urandom(65_000)])
FETCH_BYTES = MIB // len(BATCH) * len(BATCH)


def fill(broker: BarnabasBroker, topic: str, size: int, segment_bytes: int) -> int:
    """Produce `size` bytes and wait until all are remote; return the end offset."""
    count = size // len(BATCH)
    with TieredWire(broker.port, 60) as wire:
        wire.make_topic(topic, **TIERED | {"internal_segment_bytes": str(segment_bytes)})
        for _ in range(count):
            wire.append(topic, BATCH)
        wire.alter(topic, local_retention_bytes="0")
        deadline = time.monotonic() + 120
        while wire.lookup(topic, EARLIEST_LOCAL).offset < count:
            assert time.monotonic() < deadline, broker.log_tail()
            time.sleep(0.05)
    return count


def scan(broker: BarnabasBroker, topic: str, count: int) -> int:
    """Fetch a topic. As the download does, receive the bytes without parsing them."""
    offset, buffer = 0, memoryview(bytearray(2 * MIB))
    with TieredWire(broker.port, 60) as wire, wire.sock.makefile("rb") as responses:
        while offset < count:
            wire.sock.sendall(frame_of(fetch_request(topic, offset, max_bytes=FETCH_BYTES), 12))
            size = responses.readinto(buffer[: int.from_bytes(responses.read(4))])
            offset += size // len(BATCH)
            assert size > len(BATCH) or not wire.fetch(topic, offset).error_code, broker.log_tail()
    return count * len(BATCH)


def download(server: s3.S3, target: Path | None) -> int:
    """Stream one object with a single request, into a file or into nothing."""
    with tempfile.TemporaryFile(dir=target) if target else open(os.devnull, "wb") as file:
        return sum(map(file.write, server.client().get("plain").stream(min_chunk_size=MIB)))


def mb_per_s(transfer: Callable[[], int]) -> float:
    began = time.perf_counter()
    return transfer() / 1e6 / (time.perf_counter() - began)


def p99_us(broker: BarnabasBroker, beside: Callable[[], object]) -> float:
    with ThreadPoolExecutor(1) as pool:
        polling = pool.submit(load, broker, [frame_of(fetch_request("recent", 0), 12)], 2, "-r", 1000)
        while not polling.done():
            beside()
    return polling.result()["p99_us"]


def peak_rss_mb(broker: BarnabasBroker) -> float:
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.pid}/status").read_text())[1]) * 1024 / 1e6


def compare(rows: list[list[str]], rounds: int, unit: str, measures: dict[str, Callable[[], float]]) -> None:
    """Measure in alternation, and add a row with the ratio of the first to each of the others."""
    samples = defaultdict(list)
    for _ in range(rounds):
        for name, measure in measures.items():
            samples[name].append(measure())
    (title, ours), *others = samples.items()
    for name, theirs in others:
        found = ratio_text(paired_ratio(ours, theirs))
        rows.append([f"{title}, {unit}", summary(ours), name, summary(theirs), found])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mib", type=int, default=1024, help="size of the topic; at least twice the cache")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--override", action="append", default=[], metavar="KEY=VALUE", help="for the scans")
    options = parser.parse_args()
    overrides = dict(pair.split("=", 1) for pair in options.override)
    rows = [["Measurement", "Value", "Compared with", "Value", "Ratio"]]
    size, report = options.mib * MIB, partial(compare, rows, options.rounds)
    with (
        tempfile.TemporaryDirectory() as name,
        s3.running(Path(name) / "s3") as server,
        closing(s3.Proxy(server)) as proxy,
    ):
        directory, peaks = Path(name), {}
        server.client().put("plain", (BATCH for _ in range(size // len(BATCH))))
        for segment_bytes in (size, size // 16):
            home = directory / str(segment_bytes)
            with tiered_broker(home, server, NO_SYNC) as broker:
                count = fill(broker, "remote", size, segment_bytes)
                scan(broker, "remote", count)
                peaks[f"peak RSS with segments of {segment_bytes // MIB} MiB"] = partial(
                    float, peak_rss_mb(broker)
                )
        report("MB", peaks)
        proxy.latency_s = 0.05
        for title, route in (("remote scan", server), ("remote scan, 50 ms added", proxy.s3)):
            with tiered_broker(
                home, route, NO_SYNC | {"remote.log.manager.task.interval.ms": "30000"} | overrides
            ) as broker:
                if route is server:
                    with TieredWire(broker.port) as wire:
                        wire.make_topic("recent")
                        wire.produce_values("recent", [bytes(100)])
                os.sync()
                remote, to_file = partial(scan, broker, "remote", count), partial(download, route, directory)
                transfers = {
                    title: remote,
                    "download to a file": to_file,
                    "download, discarded": partial(download, route, None),
                }
                report("MB/s", {key: partial(mb_per_s, run) for key, run in transfers.items()})
                loads = {
                    f"local p99 beside a {title}": remote,
                    "beside a download": to_file,
                    "idle": partial(time.sleep, 0.1),
                }
                report("µs", {key: partial(p99_us, broker, run) for key, run in loads.items()})
    print(table(rows))


if __name__ == "__main__":
    main()
