"""Delayed operations, which wait for a condition or a deadline (F24-F32).

An operation watches keys, such as a fetch's partitions. When a key is checked, each of its watchers tries to
complete. An operation ends exactly once (completed, expired or cancelled) and leaves all watch lists at once,
so there is nothing to purge and the counts are exact.

Checks run at the end of an event loop iteration, so ten appends try each watcher once. Each iteration tries
a bounded number, so waking thousands of fetches does not stall other clients.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Container, Hashable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import islice
from typing import Final

from barnabas.timing.owners import close_if_waiting
from barnabas.timing.timer_wheel import Timer, TimerWheel

TRIES_MAX_PER_TURN: Final = 64
"""Watchers tried in one event loop iteration: a few milliseconds if all of them complete."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PurgatoryStatistics:
    """Kafka's purgatory metrics, and how operations ended.

    Attributes:
        num_delayed_operations: NumDelayedOperations, the operations waiting now (F32).
        purgatory_size: PurgatorySize, one watch entry per operation and key.
        completed: ended by their condition or on demand.
        expired: ended by their deadline.
        cancelled: dropped without a response.
        keys_to_check: keys whose watchers have yet to be tried.
    """

    num_delayed_operations: int
    purgatory_size: int
    watched_keys: int
    completed: int
    expired: int
    cancelled: int
    keys_to_check: int


class DelayedOperation(Timer):
    """A waiting operation, with a deadline on the timer wheel's clock.

    A subclass supplies the condition and the response.
    """

    __slots__ = ("_keys", "_owner", "_purgatory", "_seen", "is_done")

    is_done: bool
    """Whether it has completed, expired or been cancelled."""

    expires = True
    """False if the deadline is ignored, which saves a timer."""

    def __init__(self, deadline_ms: int) -> None:
        self.deadline_ms = deadline_ms
        self._bucket = None
        self._purgatory: Purgatory | None = None
        self._keys: Sequence[Hashable] = ()
        self._owner: Hashable | None = None
        self._seen = -1  # the purgatory's count of changes when this was last tried
        self.is_done = False

    def try_complete(self) -> bool:
        """If the condition holds, call `complete` and return True."""
        raise NotImplementedError

    def on_complete(self, reason: Enum | None) -> None:
        """Respond. `reason` is the argument of `complete`, or None if the deadline passed."""
        raise NotImplementedError

    def on_cancel(self) -> None:
        """Called instead of `on_complete` if the operation is cancelled."""

    def complete(self, reason: Enum) -> bool:
        """End the operation and respond. Return False if it had already ended (F28)."""
        if self.is_done:
            return False
        self._respond("completed", reason)
        return True

    def cancel(self) -> bool:
        """End the operation without a response. Return False if it had already ended."""
        if self.is_done:
            return False
        self._end("cancelled")
        self.on_cancel()
        return True

    def fire(self) -> None:
        """End the operation at its deadline and respond (F30)."""
        if not self.is_done:
            self._respond("expired", None)

    def _respond(self, how: str, reason: Enum | None) -> None:
        owner = self._owner
        self._end(how)
        try:
            self.on_complete(reason)
        except Exception:
            close_if_waiting(owner)
            raise

    def _end(self, how: str) -> None:
        self.is_done = True
        if self._purgatory is not None:
            Timer.cancel(self)
            self._purgatory._remove(self, how)
            self._purgatory, self._keys, self._owner = None, (), None


_WatchLists = dict[Hashable, dict[DelayedOperation, None]]
"""The operations of each key in order of arrival. Unlike a list, a dict removes in constant time."""


def _link(lists: _WatchLists, keys: Sequence[Hashable], operation: DelayedOperation) -> None:
    for key in keys:
        lists.setdefault(key, {})[operation] = None


def _unlink(lists: _WatchLists, keys: Sequence[Hashable], operation: DelayedOperation) -> None:
    for key in keys:
        operations = lists[key]
        del operations[operation]
        if not operations:
            del lists[key]


class Purgatory:
    """Waiting operations, indexed by the keys that they watch and by their owner.

    Args:
        name: Kafka's name for it in metrics: Fetch, Produce or DeleteRecords.
        wheel: holds the deadlines; its owner advances it.
        call_soon: runs a function at the end of this loop iteration, or of the next if called from there.
    """

    name: str = ""

    def __init__(
        self,
        name: str,
        wheel: TimerWheel,
        call_soon: Callable[[Callable[[], None]], None],
        *,
        tries_max: int = TRIES_MAX_PER_TURN,
    ) -> None:
        self.name = name
        self._wheel = wheel
        self._call_soon = call_soon
        self._tries_max = tries_max
        self._watchers: _WatchLists = {}
        self._owned: _WatchLists = {}
        self._waiting = 0
        self._watch_entries = 0
        self._changes = 0
        self._ended = {"completed": 0, "expired": 0, "cancelled": 0}
        self._keys_to_check: OrderedDict[Hashable, None] = OrderedDict()
        self._to_try: deque[DelayedOperation] = deque()  # the remaining watchers of the key being checked
        self._is_scheduled = False
        self._stop_reason: Enum | None = None

    def try_complete_else_watch(
        self, operation: DelayedOperation, keys: Sequence[Hashable], owner: Hashable | None = None
    ) -> bool:
        """Complete the operation now and return True, or else make it watch `keys` until its deadline.

        It is tried again once its keys are watched, so that no change in between is missed (F25).

        Args:
            keys: at least one; not copied, so they must not change. Equal keys count once.
            owner: usually the connection; see `cancel_owner`.
        """
        return (self._stop_reason is None and operation.try_complete()) or self.watch(operation, keys, owner)

    def watch(self, operation: DelayedOperation, keys: Sequence[Hashable], owner: Hashable | None) -> bool:
        """As `try_complete_else_watch` without the first try, for an operation that is known to wait."""
        if self._stop_reason is not None:
            operation.complete(self._stop_reason)
            return True
        if len(keys) > 1:
            keys = tuple(dict.fromkeys(keys))
        operation._purgatory, operation._keys, operation._owner = self, keys, owner
        _link(self._watchers, keys, operation)
        self._watch_entries += len(keys)
        if owner is not None:
            _link(self._owned, (owner,), operation)
        self._waiting += 1
        if operation.try_complete():
            return True
        if operation.expires:
            self._wheel.add_timer(operation)
        return False

    def watch_also(self, operation: DelayedOperation, keys: Sequence[Hashable]) -> None:
        """Make a waiting operation also watch these keys, which it must not watch yet."""
        if operation._purgatory is self:
            _link(self._watchers, keys, operation)
            operation._keys = (*operation._keys, *keys)
            self._watch_entries += len(keys)

    def check(self, key: Hashable) -> int:
        """Try to complete up to `tries_max` operations of a key now, others later; return how many did."""
        operations = self._watchers.get(key, {})
        if len(operations) > self._tries_max:
            self.check_later(key)
        return sum([not one.is_done and one.try_complete() for one in [*islice(operations, self._tries_max)]])

    def check_later(self, key: Hashable) -> None:
        """Schedule `try_complete` for a key's operations, from the end of this event loop iteration on.

        A key that is being checked is queued again, so no wakeup is lost.
        """
        if key in self._watchers:
            self._changes += 1
            self._keys_to_check[key] = None
            self._schedule()

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._call_soon(self._try_watchers)

    def _try_watchers(self) -> None:
        self._is_scheduled = False
        tries = self._tries_max
        try:
            while tries and (self._to_try or self._keys_to_check):
                if not self._to_try:
                    key, _ = self._keys_to_check.popitem(last=False)
                    self._to_try.extend(self._watchers.get(key, ()))
                    continue
                operation = self._to_try.popleft()
                if operation.is_done:
                    continue
                tries -= 1
                if operation._seen != self._changes:  # otherwise it was just tried under another key
                    operation._seen = self._changes
                    operation.try_complete()
        finally:  # if an operation raises, the event loop reports that and the others still wake
            if self._to_try or self._keys_to_check:
                self._schedule()

    def _remove(self, operation: DelayedOperation, how: str) -> None:
        _unlink(self._watchers, operation._keys, operation)
        self._watch_entries -= len(operation._keys)
        if operation._owner is not None:
            _unlink(self._owned, (operation._owner,), operation)
        self._waiting -= 1
        self._ended[how] += 1

    def cancel_owner(self, owner: Hashable) -> int:
        """Cancel an owner's operations (F31), and return how many there were."""
        return sum([operation.cancel() for operation in list(self._owned.get(owner, ()))])

    def complete_owner(self, owner: Hashable, reason: Enum) -> int:
        """Complete an owner's operations now (F33), and return how many there were."""
        return sum([operation.complete(reason) for operation in list(self._owned.get(owner, ()))])

    def shutdown(self, reason: Enum) -> int:
        """Complete all waiting operations, and later ones on arrival. Return how many were waiting."""
        self._stop_reason = reason
        waiting = [operation for operations in self._watchers.values() for operation in operations]
        return sum([operation.complete(reason) for operation in waiting])

    def owned(self, start: int = 0, stop: int | None = None) -> Iterator[DelayedOperation]:
        """Yield the waiting operations of one page of owners, `owners[start:stop]`, oldest owner first.

        Some may end during the iteration.
        """
        for operations in list(islice(self._owned.values(), start, stop)):
            yield from list(operations)

    @property
    def watched(self) -> Container[Hashable]:
        """A live view of the keys that have watchers."""
        return self._watchers

    def is_watched(self, key: Hashable) -> bool:
        return key in self._watchers

    def statistics(self) -> PurgatoryStatistics:
        return PurgatoryStatistics(
            num_delayed_operations=self._waiting,
            purgatory_size=self._watch_entries,
            watched_keys=len(self._watchers),
            keys_to_check=len(self._keys_to_check) + bool(self._to_try),
            **self._ended,
        )
