"""The policy for the syncs that appends wait for: which of a directory's logs are next, on how many threads.

Writers take turns, one log at a time, so a writer of many partitions cannot make the others wait for all of
them. A fifth of the threads is reserved for narrow writers, who then need not wait for a thread either.

The logs of a round are acknowledged together, so a round has only as many as its threads sync in ROUND_US.
On a slow disk that is one for each thread. On a fast disk, larger rounds save wake-ups and journal commits.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Collection, Hashable, Mapping
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from barnabas.storage.log import Log

ROUND_US: Final = 10_000
LOGS_PER_THREAD_MAX: Final = 16
_THREADS_PER_RESERVED: Final = 5


class Plan(NamedTuple):
    """One round. The caller gives each of its threads back with `SyncQueue.free`."""

    logs: list[Log]
    threads: int
    is_reserved: bool


class SyncQueue:
    """The logs of one directory that wait for a thread.

    Args:
        is_ready: whether a log may begin a sync now. Any other is dropped, and must be offered again.
    """

    __slots__ = ("_free", "_is_ready", "_logs_per_thread", "_narrow_logs_max", "_turns")

    def __init__(self, threads: int, is_ready: Callable[[Log], bool]) -> None:
        reserved = self._narrow_logs_max = threads // _THREADS_PER_RESERVED
        self._free = [threads - reserved, reserved]  # by `Plan.is_reserved`
        self._is_ready = is_ready
        self._logs_per_thread = 1
        self._turns: OrderedDict[Hashable, OrderedDict[Log, None]] = OrderedDict()

    def __bool__(self) -> bool:
        return bool(self._turns)

    def offer(self, logs: Mapping[Log, Collection[Hashable]]) -> Plan | None:
        """Return a round of these ready logs if nobody would have to wait. Otherwise queue them.

        Args:
            logs: each with its writers. Appends of a follower have none, and those of a coordinator have
                numbers. They take the turns of their topic.
        """
        fits = not self._turns and len(logs) <= self._free[False] * self._logs_per_thread
        if fits and len({log.config.flush_messages for log in logs}) == 1:
            return self._plan(list(logs), is_reserved=False)
        for log, writers in logs.items():
            for noted in writers or (0,):
                writer = log.topic if isinstance(noted, int) else noted
                if (queued := self._turns.get(writer)) is None:
                    queued = self._turns[writer] = OrderedDict()
                queued[log] = None
        return None

    def next_round(self) -> Plan | None:
        """Return a round of queued logs; None if there are none, or no thread is free for them."""
        for is_reserved in (True, False):
            while count := self._free[is_reserved] * self._logs_per_thread:
                eligible = (
                    writer
                    for writer, logs in self._turns.items()
                    if not is_reserved or len(logs) <= self._narrow_logs_max
                )
                if not (writers := deque(islice(eligible, count))):
                    break
                if logs := self._take(writers, count):
                    return self._plan(logs, is_reserved=is_reserved)
        return None

    def _take(self, writers: deque[Hashable], count: int) -> list[Log]:
        taken: dict[Log, None] = {}
        flush_messages = 0
        while writers and len(taken) < count:
            writer = writers.popleft()
            queued = self._turns[writer]
            log = next(iter(queued))
            if log not in taken and self._is_ready(log):
                if taken and log.config.flush_messages != flush_messages:
                    continue  # a higher setting means more to write, which others should not wait for
                taken[log], flush_messages = None, log.config.flush_messages
                self._turns.move_to_end(writer)
            del queued[log]
            if queued:
                writers.append(writer)
            else:
                del self._turns[writer]
        return list(taken)

    def _plan(self, logs: list[Log], *, is_reserved: bool) -> Plan:
        threads = min(len(logs), self._free[is_reserved])
        self._free[is_reserved] -= threads
        return Plan(logs, threads, is_reserved)

    def free(self, plan: Plan, threads: int) -> None:
        self._free[plan.is_reserved] += threads

    def note_sync_time(self, mean_us: int) -> None:
        """Size the next rounds by how long one log of the last round took."""
        self._logs_per_thread = max(1, min(ROUND_US // (mean_us + 1), LOGS_PER_THREAD_MAX))
