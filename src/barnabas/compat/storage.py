"""Released functions of `storage`, expressed with today's. Only the alias table leads here."""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.storage.batch_scan import BatchHead
from barnabas.storage.expiry_hold_file import WHOLE_BROKER, read_holds, write_holds
from barnabas.storage.log import HOLE
from barnabas.storage.producer_state.entry import BATCHES_REMEMBERED, BatchMetadata
from barnabas.storage.producer_state.replay import replay_in_steps
from barnabas.storage.repair.replacement import FileSource, quarantined_segments
from barnabas.storage.segments import Segments
from barnabas.timing.steps import StepRunner, Steps

OLD_DUPLICATES = "barnabas.old.duplicates"
"""No broker may register this feature: a leader of release 0.4.0 would then overlap idempotent requests."""


class OldDuplicateError(ApiError):
    """OUT_OF_ORDER_SEQUENCE_NUMBER with an offset. The broker raises a plain ApiError instead."""

    def __init__(self, message: str, end_offset: int) -> None:
        super().__init__(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, message)
        self.end_offset = end_offset


def _ignore(_instance: object, _value: object) -> None:
    """Accept an assignment to a member that no longer has an effect."""


class Appends:
    """Removed members of the `replica` class of this name, which the import hook adds back."""

    reports_old_duplicates = property(lambda _: False, _ignore)


def replay_some(producers: Any, segments: Segments, end_offset: int) -> bool:
    """Run one step of `replay_in_steps` and return whether batches may be left."""
    return any(True for _ in replay_in_steps(producers, segments, end_offset))


class Log:
    """Removed members of the `storage` class of this name, which the import hook adds back."""

    may_lack_start = property(lambda self: any(at[1] == HOLE for at in self.findings), _ignore)


def find_batches(disk: Any, directory: str, offset: int, *, may_skip: bool) -> bytes:
    """Return the intact batches from `offset` that a quarantine has; with `may_skip`, only the first."""
    source = FileSource(disk, quarantined_segments(disk, directory))
    return source.read(offset, 1 if may_skip else 1024 * 1024)


class LogOpening:
    """Removed members of the `storage` class of this name, which the import hook adds back."""

    def gapless_from(self: Any, key: Any, recovery_points: Any, cleaned: Any) -> int | None:
        """Return the `gapless_from` argument of `OpeningLog` for a log."""
        if recovery_points is None:
            return 2**63 - 1
        if self.logs_move and key not in recovery_points:
            return None
        return int(max(recovery_points.get(key, 0), cleaned.get(key, 0)))


class FlushScheduler:
    """Removed members of the `storage` class of this name, which the import hook adds back."""

    def flush_due(self: Any, logs: Any, now_ms: int) -> None:
        """Run `flush_due_in_steps` to its end."""
        StepRunner().run(self.flush_due_in_steps(logs, now_ms))


class _RecentBatches(deque[BatchMetadata]):
    """A producer's recent batches as a deque that writes each change back to the producer."""

    def __init__(self, batches: Iterable[BatchMetadata], maxlen: int = BATCHES_REMEMBERED) -> None:
        super().__init__(batches, maxlen)
        self.producer: Any = None


def _writing_back(change: Callable[..., Any]) -> Callable[..., Any]:
    def changed(self: _RecentBatches, *arguments: Any) -> Any:
        result = change(self, *arguments)
        if self.producer is not None:
            self.producer.recent = tuple(self)
        return result

    return changed


for _name in (
    "__delitem__", "__iadd__", "__imul__", "__setitem__", "append", "appendleft", "clear", "extend",
    "extendleft", "insert", "pop", "popleft", "remove", "reverse", "rotate",
):  # fmt: skip
    setattr(_RecentBatches, _name, _writing_back(getattr(deque, _name)))


class ProducerState:
    """Removed members of the `storage` class of this name, which the import hook adds back."""

    @property
    def batches(self: Any) -> deque[BatchMetadata]:
        batches = _RecentBatches(self.recent)
        batches.producer = self
        return batches

    @batches.setter
    def batches(self: Any, batches: Iterable[BatchMetadata]) -> None:
        self.recent = tuple(batches)[-BATCHES_REMEMBERED:]

    run_start = property(lambda self: self.recent[0].first_sequence if self.recent else 0, _ignore)
    run_max_timestamp = property(
        lambda self: max((one.timestamp for one in self.recent), default=-1), _ignore
    )

    def is_old_duplicate(self, head: BatchHead) -> bool:  # noqa: ARG002
        """Return False: sequences alone cannot show that a batch before the last five is stored."""
        return False


class ProducerStates:
    """Removed members of the `storage` class of this name, which the import hook adds back."""

    def earlier(self: Any, first_offset: int, offset: int, now_ms: int) -> Any:
        """Run `earlier_in_steps` to its end, and return the producer state that it loaded."""
        other, loading = self.earlier_in_steps(first_offset, offset, now_ms)
        StepRunner().run(loading)
        return other

    def remove_expired(self: Any, now_ms: int) -> None:
        StepRunner().run(self.remove_expired_in_steps(now_ms))


class LogCheckpoints:
    """Removed members of the `storage` class of this name, which the import hook adds back."""

    def write_some_epochs(self: Any, has_time: Callable[[], bool]) -> bool:
        """Continue `write_epochs` while `has_time`, and return whether all are written."""
        steps = vars(self).pop("_epoch_writes", None) or self.write_epochs()
        if all(has_time() for _ in steps):
            return True
        self._epoch_writes = steps
        return False

    def write_recovery_points_in_steps(self: Any, **_: bool) -> Steps[None]:
        yield from self.write_epochs()
        self.write_recovery_points()

    def write_log_starts_in_steps(self: Any, **_: bool) -> Steps[None]:
        yield self.write_log_starts()

    def write_high_watermarks_in_steps(self: Any, of: Any, **_: bool) -> Steps[None]:
        yield self.write_high_watermarks(of(self._logs))

    def rewrite_in_steps(self: Any, marks_of: Any) -> Steps[bool]:
        yield self.rewrite_now(marks_of(self._logs))
        return True


class MetadataDelta:
    topic_names_deleted = property(lambda self: {one.name for one in self.topics_deleted.values()}, _ignore)


class Cluster:
    deleted_topics = property(lambda _: set(), _ignore)


class LogSegment:
    def remembers(self: Any, offset: int) -> bool:
        return bool(offset > self._recent_floor)


def note_beginning(disk: Any, path: str, now_ms: int) -> None:
    write_holds(disk, path, {WHOLE_BROKER: now_ms})


def read_beginning_ms(disk: Any, path: str, now_ms: int) -> int | None:
    return max(
        (at_ms for at_ms in read_holds(disk, path, now_ms).values() if at_ms is not None), default=None
    )
