"""Fetches and offset lookups in the remote part of one log; see `storage.remote_tier.RemoteTier`."""

from bisect import bisect_right
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.storage import offset_lookup as lookup
from barnabas.storage.append_info import FetchDataInfo
from barnabas.storage.indexes.transaction_index import collect_aborted
from barnabas.storage.offset_lookup import TimestampOffset
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.remote_tier import REMOTE_SEGMENT, RemotePendingError
from barnabas.system.region import FileSlice
from barnabas.tiered.cache import DownloadCache, Entry
from barnabas.tiered.chunks import CHUNK_BYTES, CachedChunk
from barnabas.tiered.history import History, end_offset_of
from barnabas.tiered.layout import Chunk, RemoteSegment, SegmentIndex
from barnabas.tiered.store import CorruptObjectError
from barnabas.tiered.task import PartitionTask

_FIRST_READ_AHEAD: Final = 1
"""Chunks to read ahead at first. A fetch that uses one is scanning, and gets two per download thread."""

_LOOKUP_POLL_MS: Final = 10
_LOOKUP_BYTES: Final = 256
_NOTHING: Final = TimestampOffset(lookup.NO_TIMESTAMP, lookup.NO_OFFSET, lookup.NO_LEADER_EPOCH)


def _api_error(error: Exception) -> ApiError:
    if isinstance(error, ApiError):
        return ApiError(error.code, error.message)
    is_corrupt = isinstance(error, CorruptObjectError)
    return ApiError(ErrorCode.CORRUPT_MESSAGE if is_corrupt else ErrorCode.KAFKA_STORAGE_ERROR, str(error))


class RemoteLog:
    def __init__(self, task: PartitionTask) -> None:
        self.task = task
        self._log = task.log
        self._context = task.context
        self._objects = task.objects

    def _history(self) -> History:
        if self.task.history is None:
            raise RemotePendingError if self.task.error is None else _api_error(self.task.error)
        return self.task.history

    def _segment_at(self, offset: int) -> RemoteSegment:
        segment = self._history().segment_at(offset)
        if segment is None:
            raise ApiError(
                ErrorCode.CORRUPT_MESSAGE, f"offset {offset} of {self._log.name} is in neither tier"
            )
        return segment

    def _get(self, cache: DownloadCache, key: object, size: int, load: Callable[[], Any]) -> Entry:
        entry = cache.get(key, size, load, self.task.wake)
        if entry is None:
            raise RemotePendingError
        if entry.error is not None:
            cache.finish(entry)
            raise _api_error(entry.error)
        return entry

    def _index_request(self, segment: RemoteSegment) -> tuple[object, int, Callable[[], SegmentIndex]]:
        return segment, segment.index_size, partial(self._objects.index, segment)

    def _chunk_request(
        self, segment: RemoteSegment, chunk: Chunk
    ) -> tuple[object, int, Callable[[], CachedChunk]]:
        get, store, directory = self._objects.get, self._context.store_chunk, self._log.directory.path
        return (
            (segment.nonce, chunk),
            chunk.size,
            lambda: store(get(segment, chunk.name, chunk.crc32c), directory),
        )

    # Fetches

    def _locate(self, offset: int) -> tuple[SegmentIndex, Chunk, Entry] | None:
        """Return (segment index, chunk, download) for the first chunk that ends after `offset`; reads ahead.

        None if compaction removed all later records. Raises RemotePendingError during a download.
        """
        chunks, lookups = self._context.chunks, self._context.lookups
        while offset < self._log.local_log_start_offset:
            segment = self._segment_at(offset)
            loaded = self._get(lookups, *self._index_request(segment))
            index: SegmentIndex = loaded.value
            at = bisect_right(index.chunks, offset, key=end_offset_of)
            if at < len(index.chunks):
                chunk = index.chunks[at]
                request = self._chunk_request(segment, chunk)
                try:
                    entry = self._get(chunks, *request)
                finally:
                    if (known := chunks.entries.get(request[0])) is not None and known.error is None:
                        count = 2 * chunks.running_max if known.is_read_ahead else _FIRST_READ_AHEAD
                        self._read_ahead(chunk.end_offset, count)
                loaded.protected_until_ms = 0
                return index, chunk, entry
            offset = segment.end_offset
        return None

    def _read_ahead(self, offset: int, count: int) -> None:
        history, local_start = self._history(), self._log.local_log_start_offset
        cache, has_room = self._context.chunks, True
        while count > 0 and offset < local_start and (segment := history.segment_at(offset)) is not None:
            entry = self._context.lookups.read_ahead(*self._index_request(segment))
            chunks = entry.value.chunks if entry is not None and entry.value is not None else ()
            at = bisect_right(chunks, offset, key=end_offset_of)
            for chunk in chunks[at : at + count]:
                if has_room and (segment.nonce, chunk) not in cache.entries:
                    has_room = cache.read_ahead(*self._chunk_request(segment, chunk)) is not None
            count -= len(chunks) - at if chunks else segment.size // CHUNK_BYTES + 1
            offset = segment.end_offset

    def is_ready(self, offset: int) -> bool:
        try:
            self._locate(offset)
        except RemotePendingError:
            return False
        except ApiError:
            pass
        return True

    def read(
        self,
        start_offset: int,
        end_offset: int,
        max_bytes: int,
        *,
        min_one_message: bool,
        include_aborted: bool,
        may_block: bool,
    ) -> FetchDataInfo:
        data = FetchDataInfo(LogOffsetMetadata(start_offset, REMOTE_SEGMENT, 0))
        data.aborted_transactions = [] if include_aborted else None
        if max_bytes <= 0 and not min_one_message:
            return data
        try:
            found = self._locate(start_offset)
        except RemotePendingError:
            return data
        if found is None:
            return self._log.read(
                self._log.local_log_start_offset,
                self._log.offset_metadata(end_offset),
                max_bytes,
                min_one_message=min_one_message,
                include_aborted=include_aborted,
                may_block=may_block,
            )
        index, chunk, entry = found
        cached: CachedChunk = entry.value
        try:
            position, first_size = cached.find(start_offset, may_block)
            end = cached.size if end_offset >= chunk.end_offset else cached.find(end_offset, may_block)[0]
        except OSError as error:  # of the cache, which must not take the log directory offline
            entry.error = error
            self._context.chunks.finish(entry)
            raise _api_error(error) from error
        length = min(end - position, max(max_bytes, first_size) if min_one_message else max_bytes)
        if 0 < first_size <= length:
            data.records = FileSlice(cached.leased, position, length, cached)
            self._context.counters.served_bytes += length
            if data.aborted_transactions is not None:
                collect_aborted(index.aborted, start_offset, chunk.end_offset, data.aborted_transactions)
            if position + length == cached.size:
                self._context.chunks.finish(entry)
        return data

    def may_have(self, offsets: range) -> bool:
        history = self.task.history
        if history is None or self.task.error is not None:
            return True
        return any(
            one.base_offset < offsets.stop and offsets.start < one.end_offset for one in history.segments
        )

    def describe(self, offset: int) -> dict[str, Any]:
        history = self.task.history
        segment = history.segment_at(offset) if history else None
        entry = self._context.lookups.entries.get(segment)
        found = {"object": None, "cached": False, "error": self.task.error and str(self.task.error)}
        if segment is not None:
            chunks = entry.value.chunks if entry and entry.value else ()
            chunk = next((chunk for chunk in chunks if chunk.end_offset > offset), None)
            cached = self._context.chunks.entries.get((segment.nonce, chunk))
            found["object"] = self._objects.key(segment, chunk.name if chunk else "")
            found["cached"] = cached is not None and cached.value is not None
            if (attempt := cached or entry) is not None and attempt.error is not None:
                found["error"] = str(attempt.error)
        return found

    # ListOffsets

    def offset_for_timestamp(
        self, timestamp: int, search_local: Callable[[], TimestampOffset | None]
    ) -> TimestampOffset | None:
        log = self._log
        start, local_start = log.log_start_offset, log.local_log_start_offset
        if timestamp == lookup.EARLIEST_LOCAL_TIMESTAMP:
            return self._at(local_start)
        if timestamp in (lookup.LATEST_TIERED_TIMESTAMP, lookup.EARLIEST_PENDING_UPLOAD_TIMESTAMP):
            end = min(self._history().uploaded_end, log.log_end_offset)
            if timestamp == lookup.LATEST_TIERED_TIMESTAMP:
                return self._at(end - 1) if end else _NOTHING
            return self._at(self.task.copied_end)
        if start == local_start or (timestamp < 0 and timestamp != lookup.MAX_TIMESTAMP):
            return search_local()
        if timestamp >= 0:
            return self._search(timestamp) or search_local()
        remote = [s for s in self._history().segments if s.end_offset > start and s.base_offset < local_start]
        latest, local = max(remote, key=lambda segment: segment.max_timestamp, default=None), search_local()
        if latest is None or latest.max_timestamp < (local.timestamp if local else 0):
            return local
        return self._search_segment(latest, latest.max_timestamp, 0)

    def _at(self, offset: int) -> TimestampOffset:
        return TimestampOffset(lookup.NO_TIMESTAMP, offset, self._log.leader_epochs.epoch_for(offset))

    def _search(self, timestamp: int) -> TimestampOffset | None:
        offset, local_start = self._log.log_start_offset, self._log.local_log_start_offset
        while offset < local_start:
            segment = self._segment_at(offset)
            if segment.max_timestamp >= timestamp and (
                found := self._search_segment(segment, timestamp, offset)
            ):
                return found
            offset = segment.end_offset
        return None

    def _search_segment(self, segment: RemoteSegment, timestamp: int, offset: int) -> TimestampOffset | None:
        objects, wanted = self._objects, (timestamp, offset, self._log.config.max_decompressed_message_bytes)

        def search() -> TimestampOffset | None:
            for chunk in objects.index(segment).chunks:
                if chunk.max_timestamp >= timestamp and chunk.end_offset > offset:
                    found = lookup.search_batches(objects.get(segment, chunk.name, chunk.crc32c), *wanted)
                    if found is not None:
                        return found
            return None

        entry = self._get(self._context.lookups, (segment, wanted), _LOOKUP_BYTES, search)
        self._context.lookups.finish(entry)
        result: TimestampOffset | None = entry.value
        return result

    def retry_later(self, retry: Callable[[None], None]) -> None:
        self._context.call_later(_LOOKUP_POLL_MS, partial(retry, None))

    def lookup_deadline(self, timeout_ms: int) -> Callable[[], bool]:
        now_ms = self._context.clock.monotonic_ms
        deadline_ms = now_ms() + (timeout_ms or self._context.lookup_timeout_ms)
        return lambda: now_ms() >= deadline_ms

    def expire_before(self, offset: int) -> None:
        self.task.expire_before(offset)

    def after_checkpoint(self, then: Callable[[], object]) -> None:
        def written() -> None:
            if self.task.is_online() and self._log.directory.online:
                with suppress(ApiError):  # the directory has logged its failure and is offline
                    then()

        self._context.checkpoint_log_starts([self._log.directory], written)

    def restore(self, done: Callable[[bool], None]) -> None:
        self._context.tasks.run(self.task.restore(done))
