"""Uploads one closed segment. The copy is valid only once a manifest lists it."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import CRC_POSITION
from barnabas.storage import batch_scan
from barnabas.storage.indexes.index_file import read_entries
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.log import Log
from barnabas.storage.producer_state import snapshots
from barnabas.system.disk import Disk, DiskFile
from barnabas.tiered.cache import sleep
from barnabas.tiered.chunks import cut_chunk
from barnabas.tiered.context import TieredContext
from barnabas.tiered.layout import BATCHES_NAME, INDEX_NAME, SNAPSHOT_NAME, Chunk, RemoteSegment, SegmentIndex
from barnabas.tiered.objects import PartitionObjects
from barnabas.timing.steps import StepRunner, Steps, gather, in_thread
from barnabas.timing.token_bucket import RECHECK_MS

_PARALLEL_CHUNKS = 4


def upload(
    context: TieredContext,
    objects: PartitionObjects,
    log: Log,
    *,
    offsets: range,
    sequence: int,
    check: Callable[[], None],
    listed_from: int | None = None,
) -> Steps[RemoteSegment]:
    """Upload a segment and return its manifest entry.

    Args:
        offsets: up to the end of a local segment. Replicas roll at different offsets, so after an election
            they may start inside it.
        check: raises when the upload should be abandoned.
        listed_from: an earlier base offset for the entry, whose first offsets then have no records.
    """
    local = log.segments.floor(offsets.start)
    assert local is not None
    segment = RemoteSegment(
        base_offset=offsets.start if listed_from is None else listed_from,
        end_offset=offsets.stop,
        sequence=sequence,
        nonce=context.entropy.random_below(2**53),  # exact in every JSON parser
        leader_epoch=log.leader_epochs.epoch_for(offsets.stop - 1),
        modified_ms=max(local.mtime_ms, 0),
    )
    aborted: list[AbortedTransaction] = []
    for later in log.segments.from_floor(offsets.start):
        if later.transaction_index.collect(offsets.start, offsets.stop, aborted):
            break
    last_crc32c = batch_crc32c(log, offsets[-1])
    position, size, quota, now_ms = 0, local.size, context.copy_quota, context.clock.monotonic_ms
    if offsets.start > local.base_offset:
        position = (local.find(offsets.start) or (size, 0))[0]
    chunks: list[Chunk] = []
    puts: list[Callable[[], Any]] = []
    leased = local.leased
    leased.acquire()
    try:
        while position < size:
            allowed = range(chunks[-1].end_offset if chunks else local.base_offset, offsets.stop)
            (chunk,) = yield from _run_all(
                context.copies, [partial(cut_chunk, leased.file, position, size, allowed)]
            )
            check()
            while delay_ms := quota.wait_ms(now_ms()):
                yield from sleep(context.call_later, min(delay_ms, RECHECK_MS))
                check()
            quota.take(chunk.size, now_ms())
            chunks.append(chunk)
            puts.append(partial(_put_chunk, objects, segment, chunk, leased.file, position))
            position += chunk.size
            if len(puts) == _PARALLEL_CHUNKS or quota.wait_ms(now_ms()):
                yield from _run_all(context.copies, puts)
                puts.clear()
        index = yield from in_thread(SegmentIndex(tuple(chunks), tuple(aborted), last_crc32c).encode)
        puts.append(partial(objects.put, segment, INDEX_NAME, index))
        for name, path in zip((BATCHES_NAME, SNAPSHOT_NAME), log.producers.paths(offsets.stop), strict=True):
            puts.append(partial(_put_snapshot, objects, segment, name, log.directory.disk, path))
        *_, batches_crc32c, snapshot_crc32c = yield from _run_all(context.copies, puts)
    finally:
        leased.release()
    # A proxy's maintenance page passes for a successful write, and the local segment will be deleted.
    optional = {BATCHES_NAME: batches_crc32c, SNAPSHOT_NAME: snapshot_crc32c}
    names = [
        INDEX_NAME,
        *(chunk.name for chunk in chunks),
        *(name for name in optional if optional[name] >= 0),
    ]
    yield from _run_all(context.copies, [partial(objects.check_upload, segment, names)])
    return segment._replace(
        size=sum(chunk.size for chunk in chunks),
        max_timestamp=max((chunk.max_timestamp for chunk in chunks), default=-1),
        index_size=len(index),
        index_crc32c=crc32c(index, 0),
        snapshot_crc32c=snapshot_crc32c,
    )


def batch_crc32c(log: Log, offset: int) -> int:
    """Return the stored CRC of the local batch at an offset; -1 if there is no such batch."""
    segment = log.segments.floor(offset)
    if segment is None or (found := segment.find(offset)) is None:
        return -1
    return int.from_bytes(segment.leased.file.read_at(found[0] + CRC_POSITION, 4))


def _put_chunk(
    objects: PartitionObjects, segment: RemoteSegment, chunk: Chunk, file: DiskFile, position: int
) -> None:
    # Read again, so that only running threads hold records in memory.
    content = file.read_at(position, chunk.size)
    if crc32c(content, 0) != chunk.crc32c:
        raise batch_scan.corrupt(file, position, "the file changed during its upload")
    objects.put(segment, chunk.name, content)


def _put_snapshot(objects: PartitionObjects, segment: RemoteSegment, name: str, disk: Disk, path: str) -> int:
    """Upload a producer snapshot and return its CRC; -1, with no upload, if it is missing or corrupt.

    New followers then start at another segment.
    """
    try:
        content = bytes(read_entries(disk, path))
        snapshots.decode(content)
    except FileNotFoundError, snapshots.SnapshotError:
        return -1
    objects.put(segment, name, content)
    return crc32c(content, 0)


def _run_all(runner: StepRunner, calls: Sequence[Callable[[], Any]]) -> Steps[list[Any]]:
    """Run calls in parallel. When all have ended, return their results or raise the first error."""

    def run(number: int, done: Callable[[Any], None]) -> Steps[None]:
        try:
            result = yield from in_thread(calls[number])
        except Exception as error:
            result = error
        done(result)

    results = yield from gather(range(len(calls)), lambda number, done: runner.run(run(number, done)))
    for result in results.values():
        if isinstance(result, Exception):
            raise result
    return list(results.values())
