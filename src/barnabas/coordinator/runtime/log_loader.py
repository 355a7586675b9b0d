"""Replays a partition's log into a shard, in time slices so that other requests are served meanwhile.

It reads up to the log end offset at the start of the load, since nothing is appended until the shard is
active. Unknown record types and versions from newer brokers are skipped and stay in the log.
Records that do not decode or that the state machine rejects are logged as errors and skipped. Failing the
whole partition for them, as Apache Kafka does, would stop all its other groups, and no repair could help. A
corrupt batch does fail the load: skipping it would rewind a group, and a replica or `doctor` may restore it.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Callable, Iterator
from enum import Enum
from typing import Final

from barnabas.base.errors import ApiError, DecodeError, ErrorCode
from barnabas.base.limits import COLD_READ_TRIES_MAX
from barnabas.coordinator.runtime.record_codec import RecordCodec, UnknownRecordError
from barnabas.coordinator.runtime.shard import NO_PRODUCER_ID, Shard
from barnabas.coordinator.runtime.state_size import StateSize
from barnabas.protocol.control_records import ControlType, parse_control_type
from barnabas.protocol.record_batch import BatchHeader, crc_matches, iter_batches, parse_records
from barnabas.protocol.records import Record
from barnabas.storage.log import Log
from barnabas.system.cold_reads import ColdReads
from barnabas.system.file_load import ColdReadError

_log = logging.getLogger(__name__)

READ_BYTES: Final = 256 * 1024
"""Bytes per read. Cold data is prefetched (F44), so a slow disk does not block the event loop."""


class LoadProgress(Enum):
    DONE = "done"
    TIME_UP = "time is up"
    COLD = "what comes next is not in memory"


class LogLoader:
    """Replays one partition's log into its shard, in time slices.

    Args:
        cold_reads: prefetches data that is not in the page cache; with None, loading blocks on the disk.

    Attributes:
        unknown_count: records skipped because their type or version is unknown.
        started_us: when loading began, monotonic; -1 before that.
    """

    __slots__ = (
        "_codec",
        "_cold",
        "_cold_reads",
        "_log",
        "_now_us",
        "_open_producers",
        "_shard",
        "_size",
        "_steps",
        "bytes_read",
        "end_offset",
        "record_count",
        "started_us",
        "unknown_count",
    )

    def __init__(
        self,
        log: Log,
        *,
        codec: RecordCodec,
        shard: Shard,
        size: StateSize,
        now_us: Callable[[], int],
        cold_reads: ColdReads | None,
    ) -> None:
        self._log = log
        self._codec = codec
        self._shard = shard
        self._size = size
        self._now_us = now_us
        self._open_producers: set[int] = set()
        self._cold_reads = cold_reads
        self._cold: ColdReadError | None = None
        self._steps = self._replay_all()
        self.end_offset = log.log_end_offset
        self.record_count = 0
        self.unknown_count = 0
        self.bytes_read = 0
        self.started_us = -1

    def load(self, until_us: int) -> LoadProgress:
        """Replay until `until_us`, the end of the log, or data that is not in the page cache.

        Returns TIME_UP, DONE or COLD. After COLD, call `prefetch` and then this again.

        Raises:
            ApiError: the log cannot be read: KAFKA_STORAGE_ERROR, CORRUPT_MESSAGE.
        """
        if self.started_us < 0:
            self.started_us = self._now_us()
        for is_cold in self._steps:
            if is_cold:
                return LoadProgress.COLD
            if self._now_us() >= until_us:
                return LoadProgress.TIME_UP
        return LoadProgress.DONE

    def prefetch(self, ready: Callable[[], None]) -> None:
        """Load and verify the next data on a worker thread; call `ready` on success or failure."""
        assert self._cold_reads is not None
        assert self._cold is not None
        self._cold_reads.read_all(self._cold, ready)

    def _replay_all(self) -> Iterator[bool]:
        """Replay the log in steps, yielding True when the next data must be prefetched."""
        log = self._log
        offset = log.log_start_offset
        tries_left = tries_max = 0 if self._cold_reads is None else COLD_READ_TRIES_MAX
        while offset < self.end_offset:
            if offset < log.log_start_offset:
                offset = log.log_start_offset  # retention deleted the unread records
                continue
            data = self._read(offset, may_block=tries_left == 0)
            if data is None:
                if self._cold is None:
                    break  # a gap up to the end
                tries_left -= 1
                yield True
                continue
            tries_left = tries_max
            reached = offset
            try:
                for position, header in iter_batches(data, allow_partial_tail=True):
                    reached = header.next_offset
                    self.bytes_read += header.size_bytes
                    for _ in self._replay_batch(data, position, header, offset):
                        yield False
            except DecodeError as error:
                # The next batch cannot be located, and stopping here would lose all later records.
                raise ApiError(
                    ErrorCode.CORRUPT_MESSAGE, f"{log.name} is corrupt after offset {reached}: {error}"
                ) from None
            if reached == offset:
                raise ApiError(ErrorCode.CORRUPT_MESSAGE, f"{log.name} has an incomplete batch at {offset}")
            offset = reached

    def _read(self, offset: int, *, may_block: bool) -> bytes | None:
        """Return raw batches from an offset; None at the end, or if they must be loaded (sets `_cold`)."""
        log = self._log
        self._cold = None
        try:
            found = log.read(
                offset, log.log_end_offset_metadata, READ_BYTES, min_one_message=True, may_block=may_block
            ).records
        except ColdReadError as cold:
            self._cold = cold
            return None
        if found is None:
            return None
        try:
            if self._cold_reads is not None:
                self._cold_reads.read_ahead(found)
            return found.read(may_block=may_block)
        except ColdReadError as cold:
            self._cold = cold
            return None
        except OSError as error:
            if error.errno == errno.EBADMSG:
                raise ApiError(ErrorCode.CORRUPT_MESSAGE, f"{log.name} is corrupt: {error}") from error
            raise log.directory.failed(error, f"loading {log.name}") from error
        finally:
            found.release()

    def _replay_batch(
        self, data: bytes, position: int, header: BatchHeader, start_offset: int
    ) -> Iterator[None]:
        if not crc_matches(data, position, header):
            raise ApiError(
                ErrorCode.CORRUPT_MESSAGE,
                f"the batch at offset {header.base_offset} of {self._log.name} has a wrong checksum",
            )
        if header.is_control:
            yield  # compaction leaves a day's markers in a row
            # A delete horizon shows that its records are gone, unless they were read before that compaction.
            if header.delete_horizon_ms is not None and header.producer_id not in self._open_producers:
                return
            self._open_producers.discard(header.producer_id)
        elif header.is_transactional:
            self._open_producers.add(header.producer_id)
        try:
            records = parse_records(data, position, header)
        except DecodeError as error:
            self._log_corruption(header.base_offset, error)
            return
        if header.is_control:
            self._replay_marker(records, header)
            return
        producer_id = header.producer_id if header.is_transactional else NO_PRODUCER_ID
        for record in records:
            if record.offset >= start_offset:
                self._replay_record(record, producer_id)
            yield

    def _replay_marker(self, records: list[Record], header: BatchHeader) -> None:
        for record in records:
            try:
                kind = parse_control_type(record.key)
            except DecodeError as error:
                self._log_corruption(record.offset, error)
                continue
            if kind in (ControlType.COMMIT, ControlType.ABORT):
                self._size.end_transaction(header.producer_id, committed=kind is ControlType.COMMIT)
                self._shard.replay_transaction_end(header.producer_id, committed=kind is ControlType.COMMIT)

    def _replay_record(self, record: Record, producer_id: int) -> None:
        try:
            decoded = self._codec.decode(record.key, record.value)
            self._shard.replay(decoded, record.offset, producer_id)
            self._size.add(decoded, record.key or b"", record.value, producer_id)
        except UnknownRecordError as error:
            if not self.unknown_count:
                _log.warning(
                    "%s: %s at offset %d is unknown; such records are kept and skipped",
                    self._log.name,
                    error,
                    record.offset,
                )
            self.unknown_count += 1
        except DecodeError as error:
            self._log_corruption(record.offset, error)
        except MemoryError:
            raise  # the record is not corrupt, so the load is retried
        except Exception:
            # An internal error. Live replay also skips the record, so both reach the same state.
            _log.exception(
                "%s: the record at offset %d could not be replayed; please report this",
                self._log.name,
                record.offset,
            )
        else:
            self.record_count += 1

    def _log_corruption(self, offset: int, error: DecodeError) -> None:
        _log.error(
            "%s: skipping corrupt data at offset %d: %s; check the log with barnabas doctor",
            self._log.name,
            offset,
            error,
        )
