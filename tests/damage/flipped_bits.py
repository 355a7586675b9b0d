"""Partitions of known content on a real broker, single bit flips in their files, and readers that judge.

Every reader must get the true batches, byte for byte, or an error. It may not skip, stall or see an aborted
record. `is_unknowable` names the only flips that are left out.
"""

import os
import random
from bisect import bisect_left
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from barnabas.base.clock import SystemClock
from barnabas.config.settings import load_settings
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import HEADER, iter_batches, parse_header, parse_records
from barnabas.replica.fetch import DEBUGGING_REPLICA_ID
from barnabas.server.broker import Broker
from harness.threaded_broker import ThreadedBroker
from harness.wire import ClosedError, Wire, fetch_request
from tests.support.storage_setup import FIRST_TIMESTAMP, batch, marker

TOPICS = {"plain": {}, "compacted": {"cleanup.policy": "compact"}}
SETTINGS = (
    "log.retention.ms=-1",
    "log.cleaner.enable=false",
    "log.scrub.bytes.per.second=0",  # the readers must find the flips themselves
    "log.index.interval.bytes=300",
    "log.flush.interval.messages=1000000",
)
RUNS, BATCHES_PER_RUN, BATCHES_PER_SEGMENT = 3, 16, 13
FETCH_BYTES = 700, 300, 1500
MAX_TIMESTAMP = -3

HEADER_FIELDS = {
    "base offset": (0, 8), "length": (8, 12), "leader epoch": (12, 16), "magic": (16, 17), "crc": (17, 21),
    "attributes": (21, 23), "last offset delta": (23, 27), "base timestamp": (27, 35),
    "max timestamp": (35, 43), "producer id": (43, 51), "producer epoch": (51, 53),
    "base sequence": (53, 57), "record count": (57, 61),
}  # fmt: skip
OUTSIDE_CRC = "base offset", "length", "leader epoch"
INDEXES = ".index", ".timeindex", ".txnindex"
TARGETS = (*HEADER_FIELDS, *OUTSIDE_CRC * 3, "records", *INDEXES * 2, *["other file"] * 3)


class SkippingClock(SystemClock):
    """The system's clock, plus the time that a test lets pass."""

    skipped_ms = 0

    def wall_ms(self) -> int:
        return super().wall_ms() + self.skipped_ms

    def monotonic_ms(self) -> int:
        return super().monotonic_ms() + self.skipped_ms

    def monotonic_us(self) -> int:
        return super().monotonic_us() + self.skipped_ms * 1000


class Truth:
    """The batches that each partition of a topic has: transactions, several epochs, and gaps if compacted."""

    def __init__(self, source: random.Random, has_gaps: bool) -> None:
        self._source, self._has_gaps = source, has_gaps
        self.batches: list[bytes] = []
        self.aborted: set[int] = set()
        self.end_offset = 0

    def extend(self, epoch: int) -> list[bytes]:
        """Add and return one run's batches. Every fourth is a marker for the one before it."""
        source, first = self._source, len(self.batches)
        for number in range(first, first + BATCHES_PER_RUN):
            offset = self.end_offset + (source.choice((0, 0, 1, 5)) if self._has_gaps and number else 0)
            producer = {"producer_id": number // 4, "producer_epoch": 0, "base_sequence": 0}
            if number % 4 == 3:
                is_committed = source.random() < 0.4
                content = marker(number // 4, commit=is_committed)
                if not is_committed:
                    self.aborted.add(parse_header(self.batches[-1]).base_offset)
            else:
                content = batch(
                    source.randint(1, 4),
                    timestamp=FIRST_TIMESTAMP + 10 * number + source.randint(-25, 25),
                    value_bytes=source.choice((1, 30, 30, 200)),
                    **(producer | {"is_transactional": True} if number % 4 == 2 else {}),
                )
            self.batches.append(offset.to_bytes(8) + content[8:12] + epoch.to_bytes(4) + content[16:])
            self.end_offset = parse_header(self.batches[-1]).next_offset
        return self.batches[first:]

    def number_of(self, offset: int) -> int:
        return bisect_left(self.batches, offset, key=lambda one: parse_header(one).last_offset)

    def first_at_or_after(self, timestamp: int) -> tuple[int, int, int]:
        """Return the timestamp, offset and leader epoch that ListOffsets must find."""
        records = self._records()
        if timestamp == MAX_TIMESTAMP:
            timestamp = max(records)[0]
        return next((record for record in records if record[0] >= timestamp), (-1, -1, -1))

    def _records(self) -> list[tuple[int, int, int]]:
        headers = [parse_header(content) for content in self.batches]
        return [
            (record.timestamp, record.offset, header.partition_leader_epoch)
            for content, header in zip(self.batches, headers, strict=True)
            for record in parse_records(content, 0, header)
        ]


def fill(data: Path, partitions: int, source: random.Random) -> dict[str, Truth]:
    """Leave a stopped broker's directory. Each run of the broker appends in a new leader epoch."""
    truths = {topic: Truth(source, has_gaps=bool(configs)) for topic, configs in TOPICS.items()}
    with ThreadedBroker(data, *SETTINGS) as running, Wire(running.port) as wire:
        for topic, configs in TOPICS.items():
            wire.make_topic(topic, partitions, **configs)
    for _ in range(RUNS):
        broker = Broker(
            load_settings(overrides=[f"log.dirs={data}", "listeners=PLAINTEXT://127.0.0.1:0", *SETTINGS])
        )
        broker.start()
        hosted = broker._replicas.partitions.by_name
        elections = [
            m.PartitionChangeRecord(partition_id=number, topic_id=hosted[topic, 0].topic_id, leader=1)
            for topic in TOPICS
            for number in range(partitions)
        ]
        for _ in range(2):
            broker._role.controller.commit([VersionedRecord(change, 0) for change in elections])
        for topic, truth in truths.items():
            first = len(truth.batches)
            batches = truth.extend(hosted[topic, 0].leader_epoch)
            for log in (hosted[topic, number].log for number in range(partitions)):
                for number, content in enumerate(batches, first):
                    if number % BATCHES_PER_SEGMENT == 0:
                        log.roll()
                    log.append_as_follower(content)
        broker.stop()
        assert broker.run()
    assert len({parse_header(one).partition_leader_epoch for one in truths["plain"].batches}) == RUNS
    return truths


@dataclass(frozen=True)
class Flip:
    target: str
    path: Path
    position: int
    bit: int

    def apply(self) -> None:
        with self.path.open("r+b", buffering=0) as file:
            byte = os.pread(file.fileno(), 1, self.position)[0]
            os.pwrite(file.fileno(), bytes([byte ^ 1 << self.bit]), self.position)


def choose_flip(folder: Path, target: str, truth: Truth, source: random.Random, *, is_stopped: bool) -> Flip:
    files = sorted(path for path in folder.iterdir() if path.stat().st_size)
    if target in (*INDEXES, "other file"):
        is_other = target not in INDEXES
        path = source.choice(
            [
                one
                for one in files
                if (one.suffix not in (".log", *INDEXES) if is_other else one.suffix == target)
            ]
        )
        return Flip(target, path, source.randrange(path.stat().st_size), source.randrange(8))
    while True:
        path = source.choice([one for one in files if one.suffix == ".log"])
        position, header = source.choice(list(iter_batches(path.read_bytes())))
        start, end = HEADER_FIELDS.get(target, (61, header.size_bytes))
        # Half of the flips are in a field's lowest byte, where the wrong value is the most plausible.
        byte, bit = source.choice((end - 1, source.randrange(start, end))), source.randrange(8)
        if not is_unknowable(truth, truth.number_of(header.base_offset), byte, bit, is_stopped):
            return Flip(target, path, position + byte, bit)


def is_unknowable(truth: Truth, number: int, byte: int, bit: int, is_stopped: bool) -> bool:
    """Whether a flip in a batch gives a log that Apache Kafka could have written."""
    content = bytearray(truth.batches[number])
    content[byte] ^= 1 << bit
    before = parse_header(truth.batches[number - 1]) if number else None
    after = parse_header(truth.batches[number + 1]) if number + 1 < len(truth.batches) else None
    true, wrong = parse_header(truth.batches[number]), HEADER.unpack_from(content)
    due = before.next_offset if before else 0
    # After a restart, only a checkpoint speaks for the log's last batch, and that could be wrong instead.
    is_open_ended = after is None and is_stopped
    if byte < 8:  # it stays within a gap that compaction has left
        stop = after.base_offset if after else truth.end_offset
        fits = wrong[0] + true.last_offset_delta < stop or (is_open_ended and true.base_offset > due)
        return due <= wrong[0] and fits
    if 12 <= byte < 16 and before:  # it stays in order with the epochs of its neighbours
        fits = wrong[2] <= after.partition_leader_epoch if after else is_open_ended
        return before.partition_leader_epoch <= wrong[2] and fits
    return False


def evict(folder: Path) -> None:
    for path in folder.iterdir():
        with suppress(FileNotFoundError), path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class Readers:
    """Reads partitions in every way, and fails at a wrong result. `outcomes` counts how the reads ended."""

    def __init__(self, port: int) -> None:
        self._port, self._wire = port, Wire(port)
        self.outcomes: Counter[str] = Counter()

    def close(self) -> None:
        self._wire.close()

    def read_in_every_way(self, topic: str, partition: int, truth: Truth, source: random.Random) -> None:
        """The order is random, because only the first reader meets the flip without a warning."""
        middle = [source.randrange(truth.end_offset) for _ in range(3)]
        times = [MAX_TIMESTAMP, *(FIRST_TIMESTAMP + source.randrange(-30, 520) for _ in range(4))]
        reads = [
            *(
                (self.read, offset, {"isolation_level": level})
                for offset in (0, *middle[:2])
                for level in (0, 1)
            ),
            (self.read, middle[2], {"replica_id": DEBUGGING_REPLICA_ID}),
            *((self._search, timestamp, {}) for timestamp in times),
        ]
        source.shuffle(reads)
        for read, start, options in reads:
            self.outcomes[read(topic, partition, truth, start, **options)] += 1

    def read(self, topic: str, partition: int, truth: Truth, offset: int, **options: int) -> str:
        number, has_reconnected = truth.number_of(offset), False
        while number < len(truth.batches):
            request = fetch_request(topic, offset, partition, FETCH_BYTES[offset % 3])
            request.max_wait_ms = 0
            for name, value in options.items():
                setattr(request, name, value)
            try:
                (result,) = self._wire.ask(request, 12).responses[0].partitions
            except ClosedError, ConnectionError:  # a response that has begun cannot report an error
                assert not has_reconnected, f"the fetch of {offset} was cut off twice"
                self._wire.close()
                self._wire, has_reconnected = Wire(self._port), True
                continue
            if result.error_code:
                return "error"
            assert result.high_watermark == truth.end_offset
            records, before = bytes(result.records), number
            listed = {one.first_offset for one in result.aborted_transactions or ()}
            while number < len(truth.batches) and len(records) >= len(true := truth.batches[number]):
                assert records.startswith(true), f"the fetch of {offset} has a wrong batch {number}"
                header = parse_header(true)
                if options.get("isolation_level") and header.is_transactional and not header.is_control:
                    is_hidden = any(
                        one.producer_id == header.producer_id and one.first_offset <= header.base_offset
                        for one in result.aborted_transactions
                    )
                    assert is_hidden == (header.base_offset in truth.aborted), (header.base_offset, listed)
                records, number, offset = records[len(true) :], number + 1, header.next_offset
            assert number > before, f"the fetch of {offset} returns no batch and no error"
            assert not records or truth.batches[number].startswith(records), "the cut batch is wrong"
        return "true"

    def _search(self, topic: str, partition: int, truth: Truth, timestamp: int) -> str:
        asked = m.ListOffsetsRequestListOffsetsPartition(partition_index=partition, timestamp=timestamp)
        topics = [m.ListOffsetsRequestListOffsetsTopic(name=topic, partitions=[asked])]
        (found,) = self._wire.ask(m.ListOffsetsRequest(replica_id=-1, topics=topics), 7).topics[0].partitions
        if found.error_code:
            return "error"
        assert (found.timestamp, found.offset, found.leader_epoch) == truth.first_at_or_after(timestamp)
        return "true"
