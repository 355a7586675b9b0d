"""Counts a connection's memory against a `MemoryLimit`. An increase may evict any connection."""

from typing import TYPE_CHECKING
from weakref import ref

from barnabas.base.limits import LOGIN_BYTES, LOGIN_RECEIVED_FACTOR
from barnabas.net.contracts import ConnectionLoop, Task

if TYPE_CHECKING:
    from barnabas.net.connection import Connection

TASK_BYTES_MIN = 64 * 1024
"""The minimum size counted for the unfinished tasks of a closed connection."""


class ConnectionMemory:
    """Reports the memory of one connection's buffers and requests in flight to a `MemoryLimit`.

    `counted_bytes` is the size last reported to the limit.
    """

    __slots__ = ("_connection", "_login_from", "_loop", "_request_bytes", "_tasks", "counted_bytes", "id")

    def __init__(self, connection: Connection, loop: ConnectionLoop) -> None:
        self.id = connection.id
        self.counted_bytes = 0
        self._connection: Connection | None = connection  # None once it is closed
        self._loop = loop
        self._request_bytes = 0
        self._login_from: int | None = None  # bytes_received when a login began
        self._tasks: tuple[ref[Task], ...] = ()  # weak, because a waiting task may be dropped

    def hold(self, size_bytes: int) -> None:
        """Count more memory for the request in flight, until its response."""
        if self._connection is None or self._connection.requests_in_flight:
            self._request_bytes += size_bytes
            self.count()

    def request_done(self, requests_in_flight: int) -> None:
        """Stop counting one completed request, estimated as the held bytes / `requests_in_flight`."""
        self._request_bytes -= self._request_bytes // requests_in_flight
        self.count(is_new=self._login_from is None)

    def add_task(self, task: Task) -> None:
        """Keep counting the request's memory while `task` runs, even after the connection has closed."""
        self._tasks += (ref(task),)

    def end_task(self, task: Task) -> None:
        """Undo `add_task` for a finished task."""
        self._tasks = tuple([one for one in self._tasks if one() not in (task, None)])
        if self._connection is None:
            self.count()

    def set_logging_in(self, is_logging_in: bool) -> None:
        """Move the connection's memory to the limit for unauthenticated connections, or back if False."""
        if self._connection is not None:
            self._report(0)
            self._login_from = self._connection.bytes_received if is_logging_in else None
            self.count()

    def connection_closed(self) -> None:
        """Stop counting the closed connection's buffers; only its unfinished tasks still count."""
        self._connection = None
        self.count()

    def evict(self, reason: str) -> None:
        """Close the connection and abort the work on its requests."""
        tasks, self._tasks = self._tasks, ()
        if self._connection is not None:
            self._connection.close(reason)
        self._report(0)
        for one in tasks:
            if (task := one()) is not None:
                task.abort()

    def count(self, *, is_new: bool = False) -> None:
        """Report the connection's memory use to the limit, which may evict it. See `MemoryLimit.note`."""
        connection, size_bytes = self._connection, self._request_bytes
        if connection is None:
            is_busy = any(one() is not None for one in self._tasks)
            size_bytes = max(size_bytes, TASK_BYTES_MIN) if is_busy else 0
        else:
            size_bytes += connection.buffer_bytes()
            if self._login_from is not None:
                size_bytes += LOGIN_BYTES + LOGIN_RECEIVED_FACTOR * (
                    connection.bytes_received - self._login_from
                )
        if size_bytes != self.counted_bytes or is_new:
            self._report(size_bytes, is_new=is_new)

    def _report(self, size_bytes: int, *, is_new: bool = False) -> None:
        self.counted_bytes = size_bytes
        limit = self._loop.memory if self._login_from is None else self._loop.login_memory
        limit.note(self, size_bytes, is_new=is_new)
