"""The C extension's runs of plain batches give the files, counters and errors that Python gives."""

from dataclasses import replace
from random import Random

import pytest

from barnabas.native import extension
from barnabas.storage import batch_reader
from barnabas.storage.compaction import offset_map
from barnabas.storage.compaction.batch_filter import BatchFilter
from barnabas.storage.compaction.task import FailureKind
from barnabas.storage.segment import SEGMENT_SUFFIXES, file_stem
from tests.support.compaction_setup import (
    DELETE_RETENTION_MS,
    NOW_MS,
    PATH,
    CompactedLog,
    LogMaker,
    key_batch,
)

pytestmark = pytest.mark.skipif(extension is None, reason="compares with the C extension")


def small_batches(random, count, keys):
    """Return segments of mostly one-record batches, a few of them with a tombstone, no key or a producer."""
    segments, offset = [], 0
    for _ in range(3):
        base_offset, batches = offset, []
        for _ in range(count):
            pairs = [
                (
                    None if random.random() < 0.01 else f"key-{random.randrange(keys)}",
                    None if random.random() < 0.03 else str(offset),
                )
                for _ in range(random.choice((1, 1, 1, 1, 2, 3, 32, 33) if random.random() < 0.2 else (1,)))
            ]
            producer = {"producer_id": random.randrange(5), "producer_epoch": 0, "base_sequence": 0}
            batches.append(key_batch(offset, *pairs, **(producer if random.random() < 0.1 else {})))
            offset += len(pairs)
        segments.append((base_offset, b"".join(batches)))
    return segments


def cleanings(segments, seed):
    """Clean a log three times, and return all that each run leaves."""
    random, log, found = Random(seed), CompactedLog(segments), []
    first_dirty = random.choice((0, 0, segments[1][0] + 1))
    for number in range(3):
        result = log.clean(
            first_dirty_offset=first_dirty,
            now_ms=NOW_MS + number * DELETE_RETENTION_MS,
            io_buffer_bytes=random.choice((64, 1000, 1 << 16)),
            dedupe_buffer_bytes=24 * random.choice((3, 50, 100_000, 100_000)),
            index_interval_bytes=300,
        )
        first_dirty = result.cleaned_to_offset
        found += result, [log.content(base, suffix) for base in log.bases for suffix in SEGMENT_SUFFIXES]
    return found


def in_python(monkeypatch):
    monkeypatch.setattr(offset_map, "extension", None)
    monkeypatch.setattr(batch_reader, "extension", None)


@pytest.mark.quick(cases=4)
@pytest.mark.parametrize("seed", range(12))
def test_both_implementations_compact_alike(monkeypatch, seed):
    random = Random(seed)
    if seed % 3 == 2:
        segments = LogMaker(seed, keyless=True).make()
    else:  # more than 767 keys make the table grow
        segments = small_batches(random, *random.choice(((60, 5), (100, 80), (450, 5000))))
    with_extension = cleanings(segments, seed)
    in_python(monkeypatch)
    assert cleanings(segments, seed) == with_extension


def test_python_sees_only_the_plain_batch_that_must_stay_as_an_empty_one(monkeypatch):
    producer = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}
    batches = [key_batch(at, (str(at % 50), "v"), **(producer if at == 3 else {})) for at in range(100)]
    log, seen = CompactedLog([(0, b"".join(batches)), (100, b"")]), []
    real = BatchFilter.filter
    monkeypatch.setattr(BatchFilter, "filter", lambda *given: seen.append(given[2]) or real(*given))
    log.clean()
    assert [header.base_offset for header in seen] == [3]
    assert [header.base_offset for header, _ in log.batches()] == [3, *range(50, 100)]


def test_a_flipped_bit_stops_both_implementations_with_the_same_error(monkeypatch):
    content = b"".join(key_batch(at, (str(at % 2), "v")) for at in (0, 1, 5, 6))

    def results():
        log = CompactedLog([(0, content), (7, b"")])
        file, task = log.disk.open(file_stem(PATH, 0) + ".log"), log.task()
        log.task = lambda: replace(task)
        for at in range(len(content)):
            file.write_at(at, [bytes([content[at] ^ 1 << at % 8])])
            yield log.cleaning().run()
            file.write_at(at, [content[at : at + 1]])

    with_extension = list(results())
    in_python(monkeypatch)
    assert [(one.failure, one.groups) for one in results()] == [
        (one.failure, one.groups) for one in with_extension
    ]
    corrupt = [one for one in with_extension if one.failure and one.failure.kind is FailureKind.CORRUPT]
    assert len(corrupt) > 0.9 * len(content)  # the CRC leaves out the leader epoch
