"""Limits how many long requests of one API run at once.

While a request builds its response, nobody knows how much memory that takes, so the limit on connection
memory cannot count it. Only the number of such requests can be bounded. The others wait in order of arrival,
and those of other APIs do not wait for them, on the event loop or on the worker threads.
"""

from collections.abc import Callable, Hashable

from barnabas.base.limits import LONG_REQUESTS_MAX, STEP_US

_CROWD = 8
_CROWDED_US = 1000


class Seats:
    """Counts the connections that run a long request of one API. A *seat* is the permission to run one.

    The tasks of one connection share a seat, because they may wait for each other.
    """

    __slots__ = ("_seated", "_waiting", "now_us")

    def __init__(self, now_us: Callable[[], int]) -> None:
        self.now_us = now_us
        self._seated: dict[Hashable, set[Hashable]] = {}
        self._waiting: dict[Hashable, tuple[Hashable, Callable[[], None]]] = {}

    @property
    def free_us(self) -> int:
        """How long a request may run without a seat. What it builds in that time stays while it waits."""
        return STEP_US if len(self._waiting) < _CROWD else _CROWDED_US

    def is_seated(self, connection: Hashable) -> bool:
        return connection in self._seated

    def try_take(self, connection: Hashable, task: Hashable) -> bool:
        """Return whether a task may run now, and if so count it as running.

        It may run if its connection already runs a long request, or if fewer than the limit of others do.
        """
        if connection not in self._seated and len(self._seated) >= LONG_REQUESTS_MAX:
            return False
        self._seated.setdefault(connection, set()).add(task)
        return True

    def wait(self, connection: Hashable, task: Hashable, seated: Callable[[], None]) -> None:
        """After `try_take` has failed, call `seated` once the task has a seat."""
        self._waiting[task] = connection, seated

    def leave(self, connection: Hashable, task: Hashable) -> None:
        """Give up a task's seat or its place in the line, if it has either."""
        self._waiting.pop(task, None)
        if (tasks := self._seated.get(connection)) is None:
            return
        tasks.discard(task)
        if not tasks:
            del self._seated[connection]
        while self._waiting:
            first, (its_connection, seated) = next(iter(self._waiting.items()))
            if not self.try_take(its_connection, first):
                return
            del self._waiting[first]
            seated()
