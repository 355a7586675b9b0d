"""Compaction of one large partition."""

import functools
import hashlib
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from barnabas.protocol.record_batch import iter_batches, parse_records
from barnabas.protocol.record_batch_builder import BatchBuilder
from benchmarks.compare import host
from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.results import Figures
from benchmarks.compare.topics import Topic, broker_config, set_config, temporary_topic, wait_until
from benchmarks.tables import ROUNDS_MIN
from benchmarks.traffic import BenchmarkError, an_hour_ago_ms, checked
from harness.wire import frame_of, produce_request

SEGMENT_MS = 60_000
CONFIGS = {"segment.ms": str(SEGMENT_MS), "min.cleanable.dirty.ratio": "0.01"}
VALUE_BYTES, RECORDS_PER_MS = 100, 50
RECORDS_IN_100_MB, KEYS, SINGLE_RECORDS = 830_000, 500_000, 100_000
ROLLING_KEY = -1
"""The key of the record that ends a pass. Its timestamp rolls the segment, so that the rest is cleanable."""
FETCH_BYTES = 8 << 20


@dataclass(frozen=True)
class Pass:
    """The batches that are appended before one compaction, and the log's end offset after them."""

    batches: list[bytes]
    end_offset: int


@dataclass(frozen=True)
class History:
    """What a partition receives.

    Attributes:
        keys: the key of the record at each offset.
        verified: the digests of compacted logs that were found correct, so that each is parsed only once.
    """

    passes: list[Pass]
    keys: list[int]
    verified: set[bytes]


def key_of(number: int) -> bytes:
    return b"user-%06d" % number


def value_at(offset: int) -> bytes:
    return b"%0*d" % (VALUE_BYTES, offset)


def history_of(batch_records: int, *keys_by_pass: Sequence[int]) -> History:
    history = History([], [], set())

    def batch_of(keys: Iterable[int], first_ms: int) -> bytes:
        builder = BatchBuilder()
        for index, key in enumerate(keys):
            timestamp = first_ms + index // RECORDS_PER_MS
            builder.append(timestamp=timestamp, key=key_of(key), value=value_at(len(history.keys)))
            history.keys.append(key)
        return bytes(builder.build())

    segment_ms = an_hour_ago_ms()
    for keys in keys_by_pass:
        batches = [
            batch_of(keys[start : start + batch_records], segment_ms + start // RECORDS_PER_MS)
            for start in range(0, len(keys), batch_records)
        ]
        segment_ms += 2 * SEGMENT_MS
        batches.append(batch_of([ROLLING_KEY], segment_ms))
        history.passes.append(Pass(batches, len(history.keys)))
    return history


@functools.cache
def half_of_each_batch() -> History:
    return history_of(500, [offset // 2 for offset in range(RECORDS_IN_100_MB)])


@functools.cache
def updates_of_half() -> History:
    return history_of(500, range(KEYS), range(0, KEYS, 2))


@functools.cache
def single_records() -> History:
    return history_of(1, [offset % (SINGLE_RECORDS // 2) for offset in range(SINGLE_RECORDS)])


def append(topic: Topic, one: Pass) -> None:
    """Send the batches without waiting for responses, because there can be 100,000 of them."""
    for batch in one.batches:
        topic.wire.sock.sendall(frame_of(produce_request(topic.name, batch, acks=0), 9))
    wait_until(lambda: topic.wire.end_offset(topic.name) == one.end_offset, "the appends")


def compact(broker: Broker, topic: Topic, one: Pass) -> None:
    """Turn compaction on, and wait until the broker has compacted the pass and deleted the old segments."""
    checkpoint, folder = broker.data_dir / "cleaner-offset-checkpoint", broker.data_dir / f"{topic.name}-0"
    done = f"{topic.name} 0 {one.end_offset - 1}"
    set_config(topic, "cleanup.policy", "compact")
    wait_until(lambda: checkpoint.exists() and done in checkpoint.read_text().splitlines(), "compaction")
    wait_until(lambda: not any(folder.glob("*.deleted")), "the deletion of the old segments")


def read_log(topic: Topic, end_offset: int) -> bytes:
    parts, offset = [], 0
    while offset < end_offset:
        data = checked(topic.wire.fetch(topic.name, offset, max_bytes=FETCH_BYTES)).records
        batches = list(iter_batches(data, allow_partial_tail=True))
        if not batches:
            raise BenchmarkError(f"the compacted log has no batch at offset {offset}")
        position, last = batches[-1]
        parts.append(data[: position + last.size_bytes])
        offset = last.next_offset
    return b"".join(parts)


def verify(log: bytes, history: History) -> None:
    """Raise BenchmarkError unless the log has exactly the latest record of each key, at its offset."""
    digest = hashlib.sha256(log).digest()
    if digest in history.verified:
        return
    # The last record is in the active segment, so it supersedes nothing.
    latest = {key: offset for offset, key in enumerate(history.keys[:-1])}
    kept = [*sorted(latest.values()), len(history.keys) - 1]
    found = [
        (record.offset, record.key, record.value)
        for position, header in iter_batches(log)
        for record in parse_records(log, position, header)
    ]
    if found != [(offset, key_of(history.keys[offset]), value_at(offset)) for offset in kept]:
        raise BenchmarkError(f"the {len(found)} compacted records are not the {len(kept)} latest ones")
    history.verified.add(digest)


@contextmanager
def compaction(make_history: Callable[[], History], broker: Broker) -> Iterator[Measure]:
    history = make_history()
    *earlier, last = history.passes

    def measure(_seconds: float) -> Figures:
        with temporary_topic(broker, 1, CONFIGS) as topic:
            for one in earlier:
                append(topic, one)
                compact(broker, topic, one)
                set_config(topic, "cleanup.policy", "delete")
            append(topic, last)
            os.sync()  # or the broker would flush the rolled segment during the measurement
            before = host.work_cpu_s(broker.pid)
            compact(broker, topic, last)
            cpu_s = host.work_cpu_s(broker.pid) - before
            verify(read_log(topic, last.end_offset), history)
        return {"unit_cpu_ms": cpu_s * 1000}

    with broker_config(broker, "log.cleaner.backoff.ms", "200"):
        yield measure


WORKLOAD = Workload(
    title="Compaction of a large partition",
    method=f"Each round fills a new partition with values of {VALUE_BYTES} bytes, syncs it, and then sets"
    " `cleanup.policy=compact`. CPU is counted until the old segments are deleted, and includes starting"
    " Barnabas's compaction process. The log must then hold exactly the latest record of each key. Batches"
    " have 500 records, except in the last case, where each key has two batches. Both brokers have"
    " `log.cleaner.backoff.ms=200`.",
    metrics={"unit_cpu_ms": "CPU ms"},
    cases={
        "100 MB, of which half of each batch stays": partial(compaction, half_of_each_batch),
        f"{KEYS:,} keys again, after updates of half of them": partial(compaction, updates_of_half),
        f"{SINGLE_RECORDS:,} batches of one record": partial(compaction, single_records),
    },
    warm_up_s=55,
    rounds=ROUNDS_MIN,
    rounds_s=50,
)
