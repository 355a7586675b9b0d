"""Tracks which partitions of a fetch session need a read, so that idle ones cost nothing.

A partition is *quiet* once its client has read all that it may and received the current offsets. Otherwise it
is *marked*, and the next fetch reads it.

Invariant: reading a quiet partition would return no error, no records and the offsets that were last sent.
Every input of a read therefore marks the partition when it changes:
- the log's offsets, epoch, state or leader, through its ChangeWatch (`QuietReaders`);
- the fetch offset or limits, when a request lists the partition;
- the set of topics and partitions (`replace`);
- the isolation level or replica id (`read_as`).
For a follower, its own fetches must also be unable to change the partition (`Partition.is_idle_for`).

Marking a partition wakes the session's parked fetch (F25, F29).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, cast

from barnabas.base.errors import ErrorCode
from barnabas.replica.fetch import FetchIsolation, FetchPartition, FetchPartitionResult
from barnabas.replica.quiet_readers import QuietReaders
from barnabas.storage.offset_metadata import UNKNOWN_OFFSET_METADATA, LogOffsetMetadata
from barnabas.timing.steps import StepRunner, Steps

if TYPE_CHECKING:
    from barnabas.replica.partition import Partition


MARKED_AT_ONCE_MAX = 16

_read_order = attrgetter("turn")


class SessionPartition(FetchPartition):
    """A partition of a session. `SessionPartitions` maintains these attributes.

    Attributes:
        turn: its place in the read order.
        hosted: the partition when it last became quiet (skipped until it changes); None if it never was.
        position: the position of its fetch offset at that time.
        readers: where it is registered while it is quiet.
    """

    __slots__ = ("_reads", "_session", "hosted", "position", "readers", "turn")

    turn: int
    hosted: Partition | None
    position: LogOffsetMetadata
    readers: QuietReaders
    _session: SessionPartitions
    _reads: int

    @property
    def reads_spared(self) -> int:
        """The number of fetches that have skipped this partition since it was last read."""
        return self._session._reads - self._reads


class QuietChanges:
    """Makes the fetch sessions that skip a partition read it again once it changes.

    A few sessions are updated at once, many later and in steps.

    Args:
        call_soon: runs a function at the end of this iteration or in the next, never at once.
    """

    __slots__ = ("_call_soon", "_steps", "_waiting")

    def __init__(self, call_soon: Callable[[Callable[[], None]], None], steps: StepRunner) -> None:
        self._call_soon = call_soon
        self._steps = steps
        self._waiting: deque[QuietReaders] = deque()

    def readers_of(self, partition: Partition) -> QuietReaders:
        """Return the partition's list of the sessions that skip it until its next change."""
        readers = partition.quiet_readers
        if readers is None or readers.has_changed:
            before = readers if readers is not None and readers.by_session else None
            readers = partition.quiet_readers = QuietReaders(self, before)
            partition.log.watch.add(readers)
        return readers

    def notify(self, readers: QuietReaders) -> None:
        """Make the sessions that skip a changed partition read it again; if many, in later iterations."""
        if len(readers.by_session) <= MARKED_AT_ONCE_MAX:
            for session, partition in readers.by_session.items():
                session._changed(partition)
            readers.by_session.clear()
            return
        if not self._waiting:
            self._call_soon(lambda: self._steps.run(self._mark_waiting()))
        self._waiting.append(readers)

    def catch_up(self, session: SessionPartitions) -> None:
        """Apply the queued partition changes to one session now, because it is about to read."""
        for readers in self._waiting:
            partition = readers.by_session.pop(session, None)
            if partition is not None:
                session._changed(partition)

    def _mark_waiting(self) -> Steps[None]:
        while self._waiting:
            by_session = self._waiting[0].by_session
            for session in list(by_session):
                partition = by_session.pop(session, None)
                if partition is not None:  # else it was marked for another reason
                    session._changed(partition)
                yield None
            if not by_session:
                self._waiting.popleft()


def _no_wake(_: Hashable) -> None:
    """Do nothing: no fetch is parked yet."""


class SessionPartitions:
    """The readable partitions of one session: marked (to be read) or quiet (skipped until they change).

    Iteration yields the marked ones in read order.

    Attributes:
        fetches: counts the fetches that have begun.
        marks: increases whenever a quiet partition is marked.
        wake: called with this object whenever `marks` increases; set when a fetch parks.
    """

    __slots__ = (
        "_changes",
        "_is_closed",
        "_isolation",
        "_marked",
        "_next_order",
        "_reads",
        "_replica_id",
        "_unchanged",
        "fetches",
        "marks",
        "wake",
    )

    def __init__(self) -> None:
        self._changes: QuietChanges | None = None
        self._marked: dict[SessionPartition, None] = {}
        self._unchanged: dict[SessionPartition, None] = {}
        self._next_order = 0
        self._reads = 0
        self._isolation: FetchIsolation | None = None
        self._replica_id = -1
        self._is_closed = False
        self.fetches = 0
        self.marks = 0
        self.wake: Callable[[Hashable], None] = _no_wake

    def __len__(self) -> int:
        """The number of partitions, including those that are skipped as unchanged."""
        return len(self._marked) + len(self._unchanged)

    def __iter__(self) -> Iterator[SessionPartition]:
        marked = self._marked
        return iter(marked if len(marked) <= 1 else sorted(marked, key=_read_order))

    # Membership and order

    def add(self, partition: SessionPartition) -> None:
        """Add a partition at the end of the read order. The next fetch reads it."""
        partition.turn = self._next_order
        self._next_order += 1
        partition.hosted = None
        partition._session = self
        self._marked[partition] = None

    def replace(self, partitions: Sequence[SessionPartition]) -> None:
        """Replace all partitions with these, in this order. The next fetch reads them all."""
        self.mark_all()
        self._marked.clear()
        for partition in partitions:
            self.add(partition)

    def discard(self, partition: SessionPartition) -> bool:
        self.mark(partition)
        if partition not in self._marked:
            return False
        del self._marked[partition]
        return True

    def move_to_end(self, partition: SessionPartition) -> None:
        partition.turn = self._next_order
        self._next_order += 1

    # Marked and quiet partitions

    def mark(self, partition: SessionPartition) -> None:
        """Make the next fetch read a partition."""
        if partition in self._unchanged:
            del partition.readers.by_session[self]
            self._changed(partition)

    def mark_all(self) -> None:
        for partition in list(self._unchanged):
            self.mark(partition)

    def read_as(self, isolation: FetchIsolation | None, replica_id: int = -1) -> None:
        """Begin a fetch; it skips nothing if `isolation` is None or an argument differs from last time."""
        self.fetches += 1
        if isolation is None or isolation is not self._isolation or replica_id != self._replica_id:
            self._isolation, self._replica_id = isolation, replica_id
            self.mark_all()

    def close(self) -> None:
        """Stop watching the logs, as the session has ended. A parked fetch then reads all partitions."""
        self._is_closed = True
        self.mark_all()

    def to_read(self) -> list[SessionPartition]:
        """Return the changed partitions in read order; the skipped ones count as read in the metrics."""
        changed = self.changed()
        self.count_read()
        return changed

    def changed(self) -> list[SessionPartition]:
        """Return the partitions that the next fetch must read, in read order."""
        if self._changes is not None:
            self._changes.catch_up(self)
        return list(self)

    def count_read(self) -> None:
        """Count a fetch in the metrics of the partitions that it skips as unchanged."""
        self._reads += 1

    def settle(
        self,
        partitions: Sequence[FetchPartition],
        results: Sequence[FetchPartitionResult],
        hosted: Mapping[tuple[str, int], Partition],
        changes: QuietChanges,
    ) -> None:
        """Make later fetches skip each partition that had nothing to read, until it changes.

        The partitions must not have changed since they were read.
        """
        isolation = self._isolation
        read = cast("Sequence[SessionPartition]", partitions)
        for partition, result in zip(read, results, strict=True):
            bound = (
                result.last_stable_offset
                if isolation is FetchIsolation.TXN_COMMITTED
                else result.high_watermark
            )
            if (
                result.records is None
                and partition.fetch_offset == bound  # beyond it, no fetch waits (F27, case F)
                and result.error_code is ErrorCode.NONE
                and result.offset_metadata is not UNKNOWN_OFFSET_METADATA
            ):
                found = hosted[partition.topic, partition.partition]
                self.make_quiet(partition, found, result.offset_metadata, changes)

    def make_quiet(
        self,
        partition: SessionPartition,
        hosted: Partition,
        position: LogOffsetMetadata,
        changes: QuietChanges,
    ) -> None:
        """Make later fetches skip a fully read partition until it changes.

        Does nothing if the session is closed or may skip none, or for a follower that is not caught up and in
        the ISR.
        """
        if self._isolation is None or self._is_closed:
            return
        if self._replica_id >= 0 and not hosted.is_idle_for(self._replica_id):
            return
        self._changes = changes
        partition.hosted = hosted
        partition.position = position
        partition._reads = self._reads
        del self._marked[partition]
        self._unchanged[partition] = None
        partition.readers = changes.readers_of(hosted)
        partition.readers.by_session[self] = partition

    def _changed(self, partition: SessionPartition) -> None:
        del self._unchanged[partition]
        self._marked[partition] = None
        assert partition.hosted is not None
        partition.hosted.traffic.fetches += partition.reads_spared
        self.notify()

    def notify(self) -> None:
        """Wake this session's parked fetch, to check which partitions have changed."""
        self.marks += 1
        self.wake(self)
