"""Deletes the segments that exceed retention.ms or retention.bytes.

Only whole segments below the high watermark are deleted, oldest first. A segment's age is that of its largest
timestamp, or else of its file's mtime. A future timestamp keeps a segment, as in Kafka, and is logged at each
check; `log.retention.future.timestamps=mtime` uses the mtime instead. On a durable broker the mtime must be
old too, so that a copy or a backfill of old records is not deleted as it arrives.

A check runs in steps that each visit a bounded number of logs and segments. After startup, the timestamps of
sealed segments are read on a worker thread (`segment_age.py`).
"""

import logging
from collections import OrderedDict
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice

from barnabas.base.errors import ApiError
from barnabas.base.timeline import Timeline
from barnabas.storage.log import Log
from barnabas.storage.log_config import DEFAULT_RETENTION_MS, LogConfig
from barnabas.storage.segment import LogSegment
from barnabas.storage.segment_age import MaxTimestamp, read_max_timestamp
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk
from barnabas.system.worker import RunBlocking, run_inline
from barnabas.timing.steps import Steps, wait_for

log = logging.getLogger(__name__)

SEGMENTS_PER_TURN = 16
"""Segments of one log that are deleted together. Each costs four renames, and a lower retention can expire
thousands."""

_AGES_PER_READ = 16
"""How many segment ages are read together, once a log's first segments have expired."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RetentionRules:
    """The inputs of a retention check that are the same for all logs.

    Attributes:
        now_ms: wall time.
        trusts_future: a future timestamp keeps its segment.
        timeline: knows the steps of the wall clock that an age leaves out.
    """

    now_ms: int
    trusts_future: bool = True
    timeline: Timeline | None = None

    @classmethod
    def at_present(cls, clock: Timeline, *, trusts_future: bool) -> RetentionRules:
        return cls(now_ms=clock.wall_ms(), trusts_future=trusts_future, timeline=clock)

    def at(self, now_ms: int) -> RetentionRules:
        """Return the rules that will apply at a later wall time. A step of the clock may have passed it."""
        return replace(self, now_ms=max(now_ms, self.now_ms), timeline=None)

    def age_ms(self, timestamp_ms: int) -> int:
        if self.timeline is None:
            return self.now_ms - timestamp_ms
        return self.timeline.expiry_ms(timestamp_ms) - timestamp_ms

    def spares_write(self, config: LogConfig, modified_ms: int) -> bool:
        """Whether a segment with expired timestamps stays, because it was written lately.

        An mtime far in the future is from a wrong clock. It would block the deletion of all later segments.
        The wall clock tells that, because during a hold a write of the last run has a negative age.
        """
        distance_ms = max(self.age_ms(modified_ms), modified_ms - self.now_ms)
        spared_ms = min(config.retention_ms, DEFAULT_RETENTION_MS)
        return config.retention_counts_writes and distance_ms <= spared_ms


def delete_expired(
    retained: Log, high_watermark: int, rules: RetentionRules, *, segments_max: int | None = None
) -> int:
    """Delete the segments that are expired or before the log start offset, and return how many.

    For a tiered log, expiry is only requested from the remote tier. During a hold it is only noted.

    Args:
        high_watermark: nothing at or above it is deleted.
        segments_max: the most to expire; None is unbounded.

    Raises:
        ApiError: KAFKA_STORAGE_ERROR.
    """
    dropped = 0
    hold = rules.timeline.hold_on(retained.topic, retained.partition) if rules.timeline else None
    # The oldest records expire first, and tiered storage expires those that are only remote.
    applies = retained.config.delete and retained.log_start_offset == retained.local_log_start_offset
    if hold is not None:
        later = rules.at(hold.until_ms)
        finders = (expired_by_time, expired_by_size) if applies else ()
        is_at_risk = any(find(retained, high_watermark, later, 1) for find in finders)
        hold.note(retained.topic, retained.partition, "retention", is_at_risk=is_at_risk)
    elif applies and retained.remote is not None:
        count = max(len(find(retained, high_watermark, rules)) for find in (expired_by_time, expired_by_size))
        if count == len(retained.segments):
            retained.roll()
        first_kept = retained.segments.base_offsets[min(count, len(retained.segments) - 1)]
        retained.remote.expire_before(first_kept if count else 0)
    elif applies:
        # By time first, so that expired segments do not count against the size.
        for reason, expired in (("retention.ms", expired_by_time), ("retention.bytes", expired_by_size)):
            room = None if segments_max is None else segments_max - dropped
            gone = expired(retained, high_watermark, rules, room)
            if gone:
                retained.deleter.delete_oldest_segments(gone)
                log.info(
                    "%s starts at offset %d: %s deleted %d segments (%d bytes)",
                    retained.name, retained.log_start_offset, reason, len(gone),
                    sum(segment.size for segment in gone),
                )  # fmt: skip
            dropped += len(gone)
    if left_over := retained.deleter.delete_segments_before_start():
        log.info("%s: deleted %d segments before its log start offset", retained.name, left_over)
    return dropped + left_over


def expired_by_time(
    retained: Log, high_watermark: int, rules: RetentionRules, count_max: int | None = None
) -> list[LogSegment]:
    """Return the leading segments below the high watermark that exceed retention.ms; none if it is -1."""
    expired: list[LogSegment] = []
    if retained.config.retention_ms < 0:
        return expired
    for segment, end_offset in islice(_with_end_offsets(retained), count_max):
        if end_offset > high_watermark or _is_new(segment) or not _is_expired(retained, segment, rules):
            break
        expired.append(segment)
    return expired


def _is_new(segment: LogSegment) -> bool:
    """Whether this is an empty active segment. Compaction also leaves empty sealed ones."""
    return not segment.size and not segment.sealed


def _is_expired(retained: Log, segment: LogSegment, rules: RetentionRules) -> bool:
    largest = segment.largest_timestamp
    if largest > rules.now_ms:
        if rules.trusts_future:
            log.warning(
                "%r has a record timestamp in the future (%d) and is kept until then; "
                "log.retention.future.timestamps=mtime would use its mtime", segment, largest,
            )  # fmt: skip
            return False
        largest = segment.mtime_ms
    if rules.age_ms(largest) <= retained.config.retention_ms:
        return False
    try:
        return not rules.spares_write(retained.config, segment.mtime_ms)
    except FileNotFoundError:
        return True  # another program has removed the file


def expired_by_size(
    retained: Log, high_watermark: int, _: RetentionRules, count_max: int | None = None
) -> list[LogSegment]:
    """Return the oldest segments below the HW whose deletion leaves at least retention.bytes; none for -1."""
    retention_bytes = retained.config.retention_bytes
    expired: list[LogSegment] = []
    if retention_bytes < 0:
        return expired
    excess = retained.size - retention_bytes
    for segment, end_offset in islice(_with_end_offsets(retained), count_max):
        if end_offset > high_watermark or excess < segment.size or _is_new(segment):
            break
        excess -= segment.size
        expired.append(segment)
    return expired


def of_unknown_age(
    retained: Log, high_watermark: int, rules: RetentionRules, count_max: int
) -> list[LogSegment]:
    """Return the segments whose largest timestamp `expired_by_time` would have to read from disk."""
    unknown: list[LogSegment] = []
    if retained.config.retention_ms < 0 or not retained.config.delete:
        return unknown
    # A step deletes only so many local segments, but finds all that have expired in a tiered log.
    reach = SEGMENTS_PER_TURN if retained.remote is None else None
    for segment, end_offset in islice(_with_end_offsets(retained), reach):
        if end_offset > high_watermark or not segment.sealed or len(unknown) >= count_max:
            break
        if not segment.knows_max_timestamp:
            unknown.append(segment)
        elif unknown or not _is_expired(retained, segment, rules):
            break
    return unknown


def _with_end_offsets(retained: Log) -> Iterator[tuple[LogSegment, int]]:
    before: LogSegment | None = None
    for segment in retained.segments:
        if before is not None:
            yield before, segment.base_offset
        before = segment
    if before is not None:
        yield before, retained.log_end_offset


class Retention:
    """Deletes expired segments of all logs, in steps. Call `begin`, then run `expire`.

    Args:
        high_watermark: nothing expires in a partition for which it returns None.
        run_blocking: reads the segments' largest timestamps on a worker thread.
    """

    def __init__(
        self,
        *,
        disk: Disk,
        clock: Timeline,
        logs: Mapping[TopicPartition, Log],
        high_watermark: Callable[[TopicPartition], int | None],
        run_blocking: RunBlocking = run_inline,
    ) -> None:
        self._disk = disk
        self._clock = clock
        self._logs = logs
        self._high_watermark = high_watermark
        self._run_blocking = run_blocking
        self._left: OrderedDict[TopicPartition, None] = OrderedDict()
        self._is_running = False
        self.trusts_future = True
        self.dropped_segments = 0

    @property
    def has_step(self) -> bool:
        """Whether logs are queued, and `expire` is not running."""
        return bool(self._left) and not self._is_running

    def begin(self) -> None:
        """Queue all logs for a retention check. Those that are queued already keep their place."""
        self._left.update(dict.fromkeys(self._logs))

    def check_soon(self, key: TopicPartition) -> None:
        """Queue one log for retention without waiting for the next periodic check."""
        self._left[key] = None

    def expire(self) -> Steps[None]:
        """Apply retention to the queued logs. An I/O error takes its directory offline."""
        if self._is_running:
            return
        self._is_running = True
        try:
            while self._left:
                yield from self._expire_log(self._left.popitem(last=False)[0])
                yield None
        finally:
            self._is_running = False

    def _expire_log(self, key: TopicPartition) -> Steps[None]:
        ages_per_read = 1  # most logs have no expired segment
        while (known := self._logs.get(key)) is not None and known.directory.online:
            high_watermark = self._high_watermark(key)
            if high_watermark is None or known.cleaning is not None:
                return  # the cleaner queues the log again when it is done
            rules = RetentionRules.at_present(self._clock, trusts_future=self.trusts_future)
            try:
                if segments := of_unknown_age(known, high_watermark, rules, ages_per_read):
                    if not (yield from self._read_ages(key, known, segments)):
                        return
                    continue
                dropped = delete_expired(known, high_watermark, rules, segments_max=SEGMENTS_PER_TURN)
            except OSError as error:
                log.error(
                    "%s; if this lasts, check the disk and the limit on open files",
                    known.directory.failed(error, f"reading the age of a segment of {key}"),
                )
                return
            except ApiError as error:
                log.error("retention of %s: %s; the next retention check tries again", key, error)
                return
            if not dropped:
                return
            self.dropped_segments += dropped
            ages_per_read = _AGES_PER_READ
            yield None

    def _read_ages(self, key: TopicPartition, known: Log, segments: list[LogSegment]) -> Steps[bool]:
        """Read the segments' largest timestamps on a worker thread; return False if that failed."""
        disk, moves, ages = self._disk, known.moves, list[MaxTimestamp]()
        files = [(segment.directory, segment.base_offset, segment.size) for segment in segments]
        error = yield from wait_for(
            partial(
                self._run_blocking, lambda: ages.extend(read_max_timestamp(disk, *file) for file in files)
            )
        )
        if self._logs.get(key) is not known or not known.directory.online:
            return False
        if known.moves != moves:
            return True  # the thread may have looked at the old path, so the caller reads again
        for segment, age in zip(segments, ages, strict=False):
            segment.learn_age(*age)
        if error is not None and (failed := segments[len(ages)]) in known.segments:  # else deleted meanwhile
            if known.report_if_removed(failed):
                failed.learn_age(self._written_by_ms(known, failed), failed.base_offset)
                return True
            log.error(
                "%s; if this lasts, check the disk and the limit on open files",
                known.directory.failed(error, f"reading the age of {failed!r}"),
            )
            return False
        return True

    def _written_by_ms(self, known: Log, removed: LogSegment) -> int:
        """Return a time by which a removed segment was complete. Other replicas delete theirs with it."""
        for later in known.segments.at_or_above(removed.base_offset + 1):
            with suppress(OSError):
                return later.mtime_ms
        return self._clock.wall_ms()
