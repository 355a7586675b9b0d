"""Keeps a group member's timeout from running while the coordinator withholds its responses.

Every response of a shard waits for the shard's earlier appends, and a connection serves one request at a
time. So a slow sync or follower silences live members, whichever request of theirs waits. The coordinator
cannot tell which members those are: an OffsetFetch need not name one, and clients reconnect.

A timeout that is due therefore outlasts the slow waits that began before, and is then extended by the longest
wait in its period. That happens at most twice, so a dead member expires even if the disk stays slow.
"""

from collections import deque
from typing import Final

SLOW_MS_MIN: Final = 100
"""A shorter wait is ordinary latency, which any timeout allows for."""

EXTENSIONS_MAX: Final = 2
"""The second is for a member whose next request waits too, and does not restart its timeout."""

_RECHECK_MS: Final = 1000


class CommitWaits:
    """When one shard's appends waited to be synced and replicated. Times are monotonic."""

    __slots__ = ("_began_ms", "_slow")

    def __init__(self) -> None:
        self._began_ms: deque[int] = deque()  # of the waits in progress, oldest first
        self._slow: deque[tuple[int, int]] = deque()  # end and duration; each is longer than all later ones

    def begin(self, now_ms: int) -> None:
        self._began_ms.append(now_ms)

    def end(self, began_ms: int, now_ms: int) -> None:
        self._began_ms.remove(began_ms)
        if (duration_ms := now_ms - began_ms) >= SLOW_MS_MIN:
            while self._slow and self._slow[-1][1] <= duration_ms:
                self._slow.pop()
            self._slow.append((now_ms, duration_ms))

    def is_waiting_since(self, at_ms: int) -> bool:
        """Return whether a wait is in progress that began at this time or earlier."""
        return bool(self._began_ms) and self._began_ms[0] <= at_ms

    def longest_ms(self, since_ms: int) -> int:
        """Return the duration of the longest slow wait that has ended after this time, or 0."""
        return next((duration_ms for ended_ms, duration_ms in self._slow if ended_ms > since_ms), 0)


class Timeout:
    """One run of a member's timeout, which `waits` can extend.

    Attributes:
        deadline_ms: the monotonic time at which it is due without extensions.
    """

    __slots__ = ("_began_ms", "_due_ms", "_extensions", "_timeout_ms", "_waits", "deadline_ms")

    def __init__(self, waits: CommitWaits, deadline_ms: int, timeout_ms: int) -> None:
        self._waits = waits
        self._timeout_ms = timeout_ms
        self._began_ms = deadline_ms - timeout_ms
        self._due_ms = self.deadline_ms = deadline_ms
        self._extensions = 0

    def renew(self) -> None:
        """Allow all extensions again, because a request of the member has arrived."""
        self._extensions = 0

    def postponement_ms(self, now_ms: int) -> int:
        """Return how much later to check this timeout again, now that it is due; 0 if it has expired."""
        if self._extensions == EXTENSIONS_MAX:
            return 0
        if self._waits.is_waiting_since(min(self._due_ms, now_ms - SLOW_MS_MIN)):
            return _RECHECK_MS
        extension_ms = min(self._waits.longest_ms(self._began_ms), self._timeout_ms)
        if extension_ms:
            self._extensions += 1
            self._began_ms, self._due_ms = now_ms, now_ms + extension_ms
        return extension_ms
