"""Lets a connection's Produce requests wait for replication or a sync together (F33).

The next request starts only after all earlier ones have appended, and responses keep the request order. A
producer with several requests in flight then needs one round of follower fetches, or one sync, for them all.
"""

from collections.abc import Callable, Collection, Hashable
from typing import TYPE_CHECKING, Final

from barnabas.base.limits import IDEMPOTENT_REQUESTS_MAX

if TYPE_CHECKING:
    from barnabas.net.contracts import ClientConnection

REQUESTS_MAX: Final = 16
BYTES_MAX: Final = 1024 * 1024
"""With n requests waiting, another starts only if at most 1/n of this size: their frames stay in memory."""


class Pipeline:
    """Keeps the responses to a connection's waiting Produce requests in order. Exists only while any wait.

    Attributes:
        reserved: topic and partition -> the request whose response must be sent before another request may
            append there (ADR 15).
    """

    __slots__ = ("_connection", "_is_clustered", "_requests_max", "_responses", "reserved")

    def __init__(self, connection: ClientConnection, *, is_clustered: bool = False) -> None:
        self._connection, self._is_clustered = connection, is_clustered
        self._requests_max = REQUESTS_MAX
        self._responses: dict[Hashable, Callable[[], None] | None] = {}
        self.reserved: dict[tuple[str, int], Hashable] = {}

    def add(
        self, request: Hashable, *, is_idempotent: bool = False, reserved: Collection[tuple[str, int]] = ()
    ) -> None:
        """Give a place in the response order to a Produce request that has appended and now waits."""
        self._responses[request] = None
        for partition in reserved:
            self.reserved[partition] = request
        if is_idempotent:
            self._requests_max = min(self._requests_max, IDEMPOTENT_REQUESTS_MAX)

    def admits(self, size_bytes: int) -> bool:
        """Return whether another Produce may start: all earlier ones have appended, and limits allow it."""
        count = len(self._responses)
        all_wait = self._connection.requests_in_flight <= count
        return all_wait and count < self._requests_max and count * size_bytes <= BYTES_MAX

    def complete(self, request: Hashable, respond: Callable[[], None]) -> None:
        """Call `respond` once all earlier requests have responded.

        Without an `add` it is queued last, and its partitions are unknown. In a cluster no request then
        starts until it is sent (ADR 15).
        """
        responses = self._responses
        if self._is_clustered and request not in responses:
            self._requests_max = 0
        responses[request] = respond
        for oldest, ready in list(responses.items()):
            if ready is None:
                if self.reserved:
                    self.reserved = {key: owner for key, owner in self.reserved.items() if owner in responses}
                self._connection.show_waiting()  # the newest may have kept the next from starting
                return
            del responses[oldest]
            ready()
        self._connection.pipeline = None
