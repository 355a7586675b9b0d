"""The delivery state of one share partition, kept per offset range. No I/O.

    AVAILABLE --acquire--> ACQUIRED --accept--> ACKNOWLEDGED
        ^                    |  |
        +-release or expiry--+  +--reject, or release or expiry at the delivery limit--> ARCHIVED

With a dead letter queue, the way to ARCHIVED leads through ARCHIVING. Such records are listed in
`dead_letters`. They hold back the stored start offset, but not delivery.

A transition out of ACQUIRED is pending until the share coordinator has stored it. A pending range is not
delivered, split or passed by the start offset, so the transition can be rolled back.
"""

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import groupby, islice
from operator import attrgetter
from typing import Final, NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import DEAD_LETTER_RANGES_MAX
from barnabas.config.share_group import ShareGroupConfig
from barnabas.fetch.share.batches import Batches


class RecordState(IntEnum):
    """A record's delivery state in a share group. The values are those in `__share_group_state`."""

    AVAILABLE = 0
    ACQUIRED = 1
    ACKNOWLEDGED = 2
    ARCHIVING = 3
    ARCHIVED = 4


AVAILABLE, ACQUIRED, ACKNOWLEDGED, ARCHIVING, ARCHIVED = RecordState

OUTCOMES: Final = (ARCHIVED, ACKNOWLEDGED, AVAILABLE, ARCHIVING, ACQUIRED)
"""The state that each acknowledge type asks for: gap, accept, release, reject, renew."""

Acknowledgement = tuple[int, int, RecordState]
"""First offset, last offset, outcome."""

_OFFSET_MAX: Final = 2**63 - 2
_LAST: Final = attrgetter("last")
_UNIT: Final = attrgetter("unit")


@dataclass(slots=True)
class Range:
    """Consecutive offsets in the same state.

    Attributes:
        unit: the offsets first acquired together with these, which are redelivered together too. None if
            they were never part of an acquisition.
        member, deadline_ms: of the most recent lock.
    """

    first: int
    last: int
    state: RecordState = AVAILABLE
    delivery_count: int = 0
    unit: range | None = None
    member: str = ""
    deadline_ms: int = 0
    is_pending: bool = False


@dataclass(slots=True)
class DeadLetters:
    """Consecutive offsets that wait for the dead letter queue, once `origin` is no longer pending."""

    first: int
    last: int
    delivery_count: int
    is_rejected: bool
    origin: Range


class Demand(NamedTuple):
    """The number of records that a ShareFetch wants; whole batches unless `is_strict` (record_limit mode)."""

    member: str
    max_records: int
    batch_size: int
    is_strict: bool


_Take = tuple[int, int, range]
"""First offset, last offset, unit."""


class InFlight:
    """The delivery state of a share partition's offsets in [`start`, `end`), as `ranges` without holes.

    Attributes:
        complete_count: how many of them will not be delivered again.
        dead_letters: the ARCHIVING offsets in ascending order, including those below `start`.
    """

    def __init__(
        self, start: int, stored: Iterable[tuple[int, int, int, int]] = (), delivery_limit: int = 5
    ) -> None:
        self.dead_letters: list[DeadLetters] = []
        # The ranges that `start` has passed since the first dead letter. The share coordinator keeps them.
        self._passed_count, self._passed_last = 0, (AVAILABLE, 0)
        self.start = self.end = start
        self.ranges: list[Range] = []
        self.complete_count = 0
        # No offset below this one is available, which spares most fetches a walk over all ranges.
        self._search_from = start
        for first, last, state, delivery_count in stored:
            for one in self._cut(first, last):
                one.delivery_count, one.unit = delivery_count, range(first, last + 1)
                if state == ARCHIVING:  # the reason is not stored
                    self._enqueue(one, is_rejected=delivery_count < delivery_limit)
                elif state >= ACKNOWLEDGED:
                    self._set(one, ACKNOWLEDGED if state == ACKNOWLEDGED else ARCHIVED)
        self._advance()

    def fetch_offset(self, window: int) -> int | None:
        """Return the lowest offset to deliver; None if it is new and beyond the in-flight `window`."""
        if self._search_from < self.end:
            self._search_from = next(self._available()).first
        return (
            None if self._search_from >= self.end >= self.start + window else min(self._search_from, self.end)
        )

    def acquire(
        self, batches: Batches, demand: Demand, config: ShareGroupConfig, now_ms: int
    ) -> list[list[int]]:
        """Lock available records in `batches` for a member; return [first, last, delivery count] ranges.

        If a lookup in `batches` raises, nothing is locked.
        """
        if self._search_from < batches.firsts[0]:
            self.skip_to(batches.firsts[0])
        takes = self._plan(batches, demand, config)
        for first, last in batches.aborted:
            self._archive(first, last)
        acquired: list[list[int]] = []
        previous = None
        for first, last, unit in takes:
            if last < unit[-1] and first == unit[0]:
                for one in self._cut(last + 1, unit[-1]):
                    one.unit = unit
            for one in self._cut(first, last):
                if one.state is not AVAILABLE:
                    continue
                one.state, one.member, one.unit = ACQUIRED, demand.member, unit
                one.delivery_count += 1
                one.deadline_ms = now_ms + config.record_lock_duration_ms
                if unit == previous and acquired[-1][1:] == [one.first - 1, one.delivery_count]:
                    acquired[-1][1] = one.last
                else:
                    acquired.append([one.first, one.last, one.delivery_count])
                previous = unit
        if batches.aborted:
            self._advance()
        return acquired

    def _plan(self, batches: Batches, demand: Demand, config: ShareGroupConfig) -> list[_Take]:
        room = self.start + config.partition_max_record_locks - self.end
        left = min(demand.max_records, room) if room > 0 else demand.max_records
        limit = config.delivery_count_limit
        takes: list[_Take] = []
        for unit, group in groupby(self._available(), _UNIT):
            ranges = list(group)
            if left <= 0 or batches.round_up(ranges[0].first) < ranges[0].first:
                break
            if unit is None:
                for one in ranges:
                    if left > 0 and (room > 0 or one.first < self.end):
                        more = _first_delivery(one, batches, left, demand)
                        left -= sum([last - first + 1 for first, last, _ in more])
                        takes += more
                continue
            reach = batches.round_up(ranges[-1].last)
            ranges = [one for one in ranges if one.first <= reach]
            more = _redelivery(ranges, unit, reach, left if demand.is_strict else len(unit), limit)
            if max(one.delivery_count for one in ranges) >= _suspect_count(limit):
                return takes or more
            left -= sum(last - first + 1 for first, last, _ in more)
            takes += more
        return takes

    def acknowledge(
        self, member: str, acks: Sequence[Acknowledgement], config: ShareGroupConfig, now_ms: int
    ) -> list[Range]:
        """Apply a member's acknowledgements, all or none. Return the ranges whose state must be stored.

        `acks` must ascend. Raises ApiError if one is invalid.
        """
        acks = [ack for ack in acks if ack[1] >= self.start]
        previous = -1
        for first, last, outcome in acks:
            if last >= self.end:
                code = ErrorCode.INVALID_REQUEST if self.ranges else ErrorCode.INVALID_RECORD_STATE
                raise ApiError(code, f"Offset {last} has not been acquired.")
            for one in self.ranges[self._index(first) : self._index(last) + 1]:
                if one.state is not ACQUIRED or one.member != member or first == previous >= 0:
                    raise ApiError(
                        ErrorCode.INVALID_RECORD_STATE,
                        f"The member does not hold offset {max(first, one.first)}.",
                    )
            if outcome is ACQUIRED and not config.renew_acknowledge_enable:
                raise ApiError(ErrorCode.INVALID_RECORD_STATE, "share.renew.acknowledge.enable is false.")
            previous = last
        pending = []
        for first, last, outcome in acks:
            ranges = self._cut(first, last)
            if outcome is ACQUIRED:
                for one in ranges:
                    one.deadline_ms = now_ms + config.record_lock_duration_ms
            else:
                pending += self.unlock(ranges, outcome, config)
        return pending

    def locked(self) -> list[Range]:
        return [one for one in self.ranges if one.state is ACQUIRED]

    def unlock(self, ranges: list[Range], outcome: RecordState, config: ShareGroupConfig) -> list[Range]:
        """Set acquired ranges to `outcome`, pending until that is stored, and return them.

        A released range that has reached the delivery limit is archived instead.
        """
        for one in ranges:
            is_exhausted = outcome is AVAILABLE and one.delivery_count >= config.delivery_count_limit
            if not is_exhausted and outcome is not ARCHIVING:
                self._set(one, outcome)
            elif config.dead_letter_topic:
                self._enqueue(one, is_rejected=not is_exhausted)
            else:
                self._set(one, ARCHIVED)
            one.is_pending = True
        return ranges

    def _enqueue(self, one: Range, *, is_rejected: bool) -> None:
        self._set(one, ARCHIVING)
        letters = DeadLetters(one.first, one.last, one.delivery_count, is_rejected, one)
        insort(self.dead_letters, letters, key=_LAST)

    def dequeue(self, offsets: Iterable[int]) -> list[Range]:
        """Archive dead letters, and return the ranges to store. They are not pending: nothing rolls back.

        `offsets` must ascend, and skip no earlier offset of a `DeadLetters`.
        """
        done: list[Range] = []
        for offset in offsets:
            index = bisect_left(self.dead_letters, offset, key=_LAST)
            letters = self.dead_letters[index]
            assert letters.first == offset
            letters.first += 1
            if offset == letters.last:
                del self.dead_letters[index]
            if done and (done[-1].last, done[-1].delivery_count) == (offset - 1, letters.delivery_count):
                done[-1].last = offset
            else:
                done.append(Range(offset, offset, ARCHIVED, letters.delivery_count))
        for archived in done:
            if archived.last >= self.start:
                for one in self._cut(max(archived.first, self.start), archived.last):
                    one.state = ARCHIVED
        self._advance()
        return done

    @property
    def waiting_count(self) -> int:
        """The number of records that wait for the dead letter queue."""
        return sum([one.last + 1 - one.first for one in self.dead_letters])

    def commit(self, ranges: Sequence[Range]) -> None:
        """Make the pending state of these ranges final, once it is stored, and advance the start offset."""
        for one in ranges:
            one.is_pending = False
            if one.state is AVAILABLE:
                self._search_from = min(self._search_from, one.first)
        self._advance()

    def roll_back(self, ranges: Sequence[Range], not_before_ms: int) -> None:
        """Undo a pending state change: the member holds the locks again, at least until `not_before_ms`."""
        for one in ranges:
            self._set(one, ACQUIRED)
            one.is_pending, one.deadline_ms = False, max(one.deadline_ms, not_before_ms)
        self.dead_letters = [one for one in self.dead_letters if one.origin.state is not ACQUIRED]

    def skip_to(self, offset: int) -> None:
        """Archive the available offsets below `offset`, because the log no longer has them."""
        self._archive(self._search_from, offset - 1)
        self._advance()

    def progress(self, log_start_offset: int) -> tuple[int, int]:
        """Return the share partition's start offset and how many later records are acknowledged or archived.

        The start is at least the log start offset, even if members hold earlier records, but never after a
        dead letter.
        """
        start, count = self.start, self.complete_count
        if log_start_offset > start:
            start = log_start_offset
            complete = [one for one in self.ranges[self._index(start) :] if one.state >= ACKNOWLEDGED]
            count = sum(one.last + 1 - max(one.first, start) for one in complete)
        if not self.dead_letters:
            return start, count
        first = min(start, self.dead_letters[0].first)
        return first, count + start - first - self.waiting_count

    def _archive(self, first: int, last: int) -> None:
        if last >= self.end:
            self._cut(self.end, last)
        for found in self.ranges[self._index(first) : self._index(last) + 1]:
            if found.state is AVAILABLE and not found.is_pending:
                for one in self._cut(max(first, found.first), min(last, found.last)):
                    self._set(one, ARCHIVED)

    def _available(self) -> Iterator[Range]:
        for one in islice(self.ranges, self._index(self._search_from), None):
            if one.state is AVAILABLE and not one.is_pending:
                yield one
        yield Range(self.end, _OFFSET_MAX)

    def _set(self, one: Range, state: RecordState) -> None:
        self.complete_count += ((state >= ACKNOWLEDGED) - (one.state >= ACKNOWLEDGED)) * (
            one.last - one.first + 1
        )
        one.state = state

    def _advance(self) -> None:
        count = 0
        for one in self.ranges:
            if one.state < ACKNOWLEDGED or one.is_pending:
                break
            if not self.dead_letters or self.dead_letters[0].first >= one.first:
                self._passed_count = 0
            elif self._passed_count >= DEAD_LETTER_RANGES_MAX:
                break
            elif one.state is ARCHIVING or self._passed_last != (one.state, one.delivery_count):
                self._passed_count += 1
            self._passed_last = one.state, one.delivery_count
            count += 1
            self.complete_count -= one.last + 1 - self.start
            self.start = one.last + 1
        del self.ranges[:count]
        self._search_from = max(self._search_from, self.start)

    def _index(self, offset: int) -> int:
        return bisect_left(self.ranges, offset, key=_LAST)

    def _cut(self, first: int, last: int) -> list[Range]:
        """Return the ranges that cover exactly these offsets, splitting and extending as needed."""
        if last >= self.end:
            self.ranges.append(Range(self.end, last))
            self.end = last + 1
        return self.ranges[self._split(first) : self._split(last + 1)]

    def _split(self, offset: int) -> int:
        index = self._index(offset)
        if index == len(self.ranges) or (one := self.ranges[index]).first >= offset:
            return index
        assert not one.is_pending
        rest = Range(offset, one.last, one.state, one.delivery_count, one.unit, one.member, one.deadline_ms)
        one.last = offset - 1
        self.ranges.insert(index + 1, rest)
        return index + 1


def _first_delivery(fresh: Range, batches: Batches, count: int, demand: Demand) -> list[_Take]:
    first = fresh.first
    last = min(fresh.last, batches.round_up(min(fresh.last, first + count - 1)))
    if demand.is_strict and first <= last:
        return [(first, min(last, first + count - 1), range(first, last + 1))]
    takes = []
    while first <= last:
        index = bisect_left(batches.firsts, first + max(1, demand.batch_size))
        end = min(last + 1, batches.firsts[index]) if index < len(batches.firsts) else last + 1
        takes.append((first, end - 1, range(first, end)))
        first = end
    return takes


def _suspect_count(limit: int) -> int:
    return max(2, (limit + 1) // 2)


def _redelivery(ranges: Sequence[Range], unit: range, reach: int, most: int, limit: int) -> list[_Take]:
    """Return up to `most` offsets to redeliver, none above `reach`, from ranges first acquired together.

    From half the delivery limit on, each attempt halves the portion, and the last attempt is for one record.
    A record that crashes its worker thus does not exhaust its neighbours' attempts.
    """
    takes: list[_Take] = []
    taken, is_halved = 0, False
    for one in ranges:
        if one.delivery_count == limit - 1 > 1:
            return takes or [(one.first, one.first, unit)]
        if one.delivery_count >= _suspect_count(limit) and not is_halved:
            is_halved = True
            portion = max(1, len(unit) >> (one.delivery_count - _suspect_count(limit) + 1))
            if portion > taken:
                most = min(most, portion)
        last = min(one.last, reach, one.first + most - taken - 1)
        takes.append((one.first, last, unit))
        taken += last - one.first + 1
        if taken == most:
            break
    return takes
