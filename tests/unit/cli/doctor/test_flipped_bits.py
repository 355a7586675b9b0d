"""The doctor reports a flipped bit in a log's files, and fetch.verify.crc serves no wrong record.

One log has everything: codecs, transactions, several segments and leader epochs. Each case flips one bit of a
copy, chosen by seed from a class of bytes: each field of a batch's header, its records, each kind of index,
snapshots, the small files. Then
- the doctor must find something that is more than a note;
- a full recovery must truncate or fix what the CRC covers: what is left is what was written;
- what a fetch gives with fetch.verify.crc on must be what was written, or an error.
"""

import random
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from barnabas.base.errors import ApiError
from barnabas.operations.offline.doctor.findings import Fix, Severity
from barnabas.operations.offline.doctor.partition import PartitionToExamine, examine_partition
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch import iter_batches, parse_records
from barnabas.storage.loading.recovery import CorruptLogError
from barnabas.storage.loading.segment_check import UnsupportedLogError
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.producer_state.states import AppendOrigin
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from tests.support.storage_setup import FIRST_TIMESTAMP, TOPIC_ID, LogHarness, batch, marker
from tests.unit.cli.doctor.targets import target_at

FIELDS = {
    "base offset": (0, 8),
    "length": (8, 12),
    "leader epoch": (12, 16),
    "magic": (16, 17),
    "crc": (17, 21),
    "attributes": (21, 23),
    "last offset delta": (23, 27),
    "base timestamp": (27, 35),
    "max timestamp": (35, 43),
    "producer id": (43, 51),
    "producer epoch": (51, 53),
    "base sequence": (53, 57),
    "records count": (57, 61),
    "records": (61, None),
}
NOT_COVERED = ("base offset", "leader epoch")
"""Fields outside the CRC. Recovery may miss a flip in them; the doctor compares with later batches."""
FILES = (".index", ".timeindex", ".txnindex", ".snapshot", "leader-epoch-checkpoint", "partition.metadata")
CLASSES = (*FIELDS, *FILES)
CONFIG = LogConfig(segment_bytes=6000, index_interval_bytes=300, retention_ms=-1)
CASES = 120
CASES_SLOW = 2000
SEED = 20_261_130

Files = dict[str, bytes]
Records = dict[int, tuple[int, bytes | None, bytes | None]]


def make_log() -> tuple[Files, Records, int]:
    """Return the files of a cleanly closed log, its records by offset, and its end."""
    harness = LogHarness(config=CONFIG)
    source = random.Random(7)
    log = harness.open(topic_id=TOPIC_ID)
    sequences = {5: 0, 6: 0}
    for number in range(130):
        count = source.randrange(1, 5)
        options: dict[str, Any] = {"codec": source.choice(list(Codec))}
        if number % 3 == 0:
            producer = source.choice((5, 6))
            options |= {
                "producer_id": producer,
                "producer_epoch": 0,
                "base_sequence": sequences[producer],
                "is_transactional": True,
            }
            sequences[producer] += count
        timestamp = FIRST_TIMESTAMP + source.randrange(5000)
        made = batch(count, timestamp=timestamp, value_bytes=source.randrange(100), **options)
        log.append([made], leader_epoch=number // 50)
        if number % 9 == 0:
            commit = bool(number % 2)
            log.append([marker(5, commit=commit)], leader_epoch=number // 50, origin=AppendOrigin.COORDINATOR)
    log.close()
    files = {name: harness.content(name) for name in harness.names()}
    records = read_all(harness.open(clean=True), guarded=False)
    assert max(records) == log.log_end_offset - 1
    return files, records, log.log_end_offset


def disk_with(files: Files) -> MemoryDisk:
    disk = MemoryDisk(ManualClock(FIRST_TIMESTAMP))
    disk.make_dirs("/data/t-0")
    for name, content in files.items():
        file = disk.open(f"/data/t-0/{name}", create=True)
        file.write_at(0, [content])
        file.close()
    return disk


def question(end: int) -> PartitionToExamine:
    return target_at("/data/t-0", clean=True, recovery_point=end, topic_id=TOPIC_ID)


def read_all(log: Log, *, guarded: bool, end: int = 2**62) -> Records:
    """Return the records that a consumer gets when it fetches in sequence and skips offsets that fail.

    Args:
        end: where to stop; a flipped base offset can make the log end offset arbitrary.
    """
    got: Records = {}
    offset = log.log_start_offset
    while offset < min(log.log_end_offset, end):
        try:
            records = log.read(
                offset,
                log.log_end_offset_metadata,
                3000,
                min_one_message=True,
                own_checks={} if guarded else None,
            ).records
        except ApiError:
            records = None
        if records is None:
            offset += 1
            continue
        content = records.read()
        records.release()
        before = offset
        for position, header in iter_batches(content, allow_partial_tail=True):
            for record in parse_records(content, position, header):
                if record.offset >= before:
                    got[record.offset] = (record.timestamp, record.key, record.value)
            offset = max(offset, header.next_offset)
        if offset == before:
            offset += 1
    return got


def flips(files: Files, seed: int, cases: int) -> Iterator[tuple[str, str, int, int]]:
    """Yield (class, file, byte, bit), with about equal numbers of each class."""
    source = random.Random(seed)
    logs = [name for name in files if name.endswith(".log") and files[name]]
    for number in range(cases):
        kind = CLASSES[number % len(CLASSES)]
        if kind in FIELDS:
            name = source.choice(logs)
            position, header = source.choice(list(iter_batches(files[name])))
            start, end = FIELDS[kind]
            byte = position + source.randrange(start, end or header.size_bytes)
        else:
            name = source.choice([name for name in files if name.endswith(kind) and files[name]])
            byte = source.randrange(len(files[name]))
        yield kind, name, byte, source.randrange(8)


@pytest.fixture(scope="module")
def sound() -> tuple[Files, Records, int]:
    return make_log()


def test_a_healthy_log_has_no_findings(sound: tuple[Files, Records, int]) -> None:
    files, records, end = sound
    report = examine_partition(disk_with(files), question(end))
    assert report.findings == []
    assert (report.log_end_offset, report.segments) == (end, sum(name.endswith(".log") for name in files))
    assert read_all(LogHarness(disk_with(files), config=CONFIG).open(clean=True), guarded=True) == records


@pytest.mark.extended
@pytest.mark.timeout(900)
def test_random_bit_flips_are_reported_and_verified_fetches_return_no_wrong_record(
    sound: tuple[Files, Records, int], slow: bool
) -> None:
    files, records, end = sound
    restored = 0
    for kind, name, byte, bit in flips(files, SEED, CASES_SLOW if slow else CASES):
        content = bytearray(files[name])
        content[byte] ^= 1 << bit
        damaged = files | {name: bytes(content)}
        where = f"{kind}: bit {bit} of byte {byte} of {name}"

        report = examine_partition(disk_with(damaged), question(end))
        real = [finding for finding in report.findings if finding.severity is not Severity.NOTE]
        assert real, where
        of_batches = [finding for finding in real if finding.file.endswith(".log")]
        if kind in FIELDS:
            assert of_batches, where
            restored += all(finding.fix is Fix.RESTORE for finding in of_batches)

        try:
            log = LogHarness(disk_with(damaged), config=CONFIG).open(clean=True)
        except UnsupportedLogError:
            continue  # it is not served at all
        if kind not in NOT_COVERED:
            with suppress(CorruptLogError):  # no power failure flips a bit
                recovered = LogHarness(disk_with(damaged), config=CONFIG).open(recovery_point=0)
                left = read_all(recovered, guarded=False)
                assert all(records.get(offset) == record for offset, record in left.items()), where

        for guarded in (False, True):
            served = read_all(log, guarded=guarded, end=end + 3)
            wrong = {offset for offset, record in served.items() if records.get(offset) != record}
            assert not wrong, f"{where}: {sorted(wrong)}"
    assert restored, "no flipped bit of a batch could be put back"
