"""How long groups wait for a restart after a week of commits: `python -m benchmarks.aged_restart`."""

import argparse
import os
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path

from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from barnabas.storage.log_cleaner.coordinator_logs import SMALL_LOG_BYTES
from benchmarks.compare.brokers import SETTINGS, Kafka
from benchmarks.compare.topics import wait_for_success, wait_until
from benchmarks.tables import table
from benchmarks.traffic import VERSIONS, BenchmarkError
from harness.broker import BarnabasBroker
from harness.kafka import is_serving
from harness.wire import Wire

TOPIC, PARTITIONS = "orders", 12
GROUPS = [f"billing-{number}" for number in range(10)]
COMMITS_PER_DAY = 86_400 // 5
LAST_COMMITS = 20 * 60 // 5
SEGMENT_BYTES = 100 * 1024 * 1024
CATCH_UP_TIMEOUT_S = 900


def commit_request(group: str, offset: int) -> m.OffsetCommitRequest:
    offsets = [
        m.OffsetCommitRequestOffsetCommitRequestPartition(partition_index=index, committed_offset=offset)
        for index in range(PARTITIONS)
    ]
    topics = [m.OffsetCommitRequestOffsetCommitRequestTopic(name=TOPIC, partitions=offsets)]
    return m.OffsetCommitRequest(group_id=group, topics=topics)


def commit(port: int, count: int, offset: int) -> None:
    with Wire(port) as wire:
        for group in GROUPS * count:
            wait_for_success(wire, commit_request(group, offset))


def repeat_log(directory: Path, count: int) -> None:
    """Rewrite a stopped broker's log as `count` copies of its batches. Sending them would take minutes."""
    content = (directory / f"{0:020}.log").read_bytes()
    batches = [
        (header.records_count, content[position : position + header.size_bytes])
        for position, header in iter_batches(content)
    ]
    for path in directory.glob("0*"):
        path.unlink()
    segment, base_offset, offset = bytearray(), 0, 0
    for records, batch in batches * count:
        if len(segment) + len(batch) > SEGMENT_BYTES:
            (directory / f"{base_offset:020}.log").write_bytes(segment)
            segment, base_offset = bytearray(), offset
        segment += offset.to_bytes(8) + batch[8:]  # the base offset is outside the checksum
        offset += records
    (directory / f"{base_offset:020}.log").write_bytes(segment)


def segment_sizes(data_dir: Path) -> list[int]:
    sizes = []
    for path in data_dir.glob("__consumer_offsets-*/*.log"):
        with suppress(FileNotFoundError):  # the cleaner has replaced it
            sizes.append(path.stat().st_size)
    return sizes


def wait_for_cleaner(broker: BarnabasBroker | Kafka) -> None:
    """Wait until no segment is left that this broker would compact. Apache Kafka takes only full ones."""
    bytes_max = SEGMENT_BYTES - 4096 if isinstance(broker, Kafka) else SMALL_LOG_BYTES
    deadline_s = time.monotonic() + CATCH_UP_TIMEOUT_S
    while max(segment_sizes(broker.data_dir)) > bytes_max:
        if time.monotonic() > deadline_s:
            raise BenchmarkError("the cleaner has not caught up")
        time.sleep(1)


def age(broker: BarnabasBroker | Kafka, days: float) -> None:
    """Leave a stopped broker with the groups' history, as far compacted as it does by itself."""
    with broker, Wire(broker.port) as wire:
        wire.make_topic(TOPIC, PARTITIONS)
        wire.ask(m.FindCoordinatorRequest(key=GROUPS[0]), 3)  # creates the offsets topic
        commit(broker.port, 1, offset=1)
        broker.stop()
        for directory in broker.data_dir.glob("__consumer_offsets-*"):
            repeat_log(directory, int(days * COMMITS_PER_DAY) - LAST_COMMITS)
        (broker.data_dir / ".kafka_cleanshutdown").unlink()  # recovery builds the indexes
        broker.start(CATCH_UP_TIMEOUT_S)
        wait_for_cleaner(broker)
        commit(broker.port, LAST_COMMITS, offset=2)
        broker.stop()


def restart(broker: BarnabasBroker | Kafka) -> tuple[float, float]:
    """Return the seconds until all groups have offsets, from the launch and from the first response."""
    launched_s = time.monotonic()
    with broker, Wire(broker.port) as wire:
        wait_until(lambda: is_serving(broker.port), "a Metadata response")
        serving_s = time.monotonic()
        for group in GROUPS:
            request = m.OffsetFetchRequest(group_id=group, topics=None)
            wait_for_success(wire, request)
            response = wire.ask(request, VERSIONS[request.api_key])
            offsets = [
                partition.committed_offset for topic in response.topics for partition in topic.partitions
            ]
            if offsets != [2] * PARTITIONS:
                raise BenchmarkError(f"{group} has the offsets {offsets}")
        loaded_s = time.monotonic()
        broker.stop()
    return loaded_s - launched_s, loaded_s - serving_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--days", type=float, default=7, help="how long the groups have committed")
    parser.add_argument("--rounds", type=int, default=3, help="restarts of each broker")
    options = parser.parse_args()
    columns = []
    with tempfile.TemporaryDirectory() as scratch, ThreadPoolExecutor() as threads:
        brokers = (
            BarnabasBroker(Path(scratch, "barnabas"), overrides=SETTINGS),
            Kafka(Path(scratch, "kafka"), {}, shared=False),
        )
        list(threads.map(partial(age, days=options.days), brokers))
        os.sync()
        for broker in brokers:
            megabytes = sum(segment_sizes(broker.data_dir)) / 1e6
            times = [restart(broker) for _ in range(options.rounds)]
            columns.append([*map(statistics.median, zip(*times, strict=True)), megabytes])
    names = "From the launch, s", "From the first response, s", "Offsets topic, MB"
    rows = [
        [name, f"{mine:.2f}", f"{theirs:.2f}", f"{mine / theirs:.3f}"]
        for name, mine, theirs in zip(names, *columns, strict=True)
    ]
    print(table([["Measure", "Barnabas", "Apache Kafka", "Ratio"], *rows]))


if __name__ == "__main__":
    main()
