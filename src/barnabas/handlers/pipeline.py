"""Lets a connection's Produce requests wait for replication or a sync together (F33).

The next request starts only after all earlier ones have appended, and responses keep the request order. A
producer with several requests in flight then needs one round of follower fetches, or one sync, for them all.

Batches that are appended but not acknowledged must be recognized when they are retried (ADR 15). So at most
five requests of an idempotent producer overlap, and none if a broker that may forget them could lead next.
"""

from collections.abc import Callable, Hashable, Sequence
from typing import TYPE_CHECKING, Final

from barnabas.metadata.features import DURABLE_BATCHES, OLD_DUPLICATES
from barnabas.storage.producer_state.entry import BATCHES_REMEMBERED

if TYPE_CHECKING:
    from barnabas.handlers.request import RequestContext
    from barnabas.net.contracts import ClientConnection
    from barnabas.replica.partition import Partition
    from barnabas.replica.produce import AppendPartition

REQUESTS_MAX: Final = 16
BYTES_MAX: Final = 1024 * 1024
"""With n requests waiting, the next may be at most an nth of this, since their frames stay in memory."""


def survive_failover(context: "RequestContext", batches: "Sequence[AppendPartition | Partition]") -> bool:
    """Return whether every replica would recognize a retry of any batch, also after a restart."""
    image = context.services.image
    forgetful = {
        broker.broker_id
        for broker in image.brokers.values()
        if not (DURABLE_BATCHES in broker.features and OLD_DUPLICATES in broker.features)
        and broker.broker_id != context.services.node_id
    }
    return not forgetful or all(
        forgetful.isdisjoint(known.replicas)
        for one in batches
        if (known := image.partition(one.topic, one.partition))
    )


class Pipeline:
    """One connection's appended but unacknowledged requests, oldest first. Exists only while non-empty."""

    __slots__ = ("_connection", "_requests_max", "_responses")

    def __init__(self, connection: "ClientConnection") -> None:
        self._connection = connection
        self._requests_max = REQUESTS_MAX
        self._responses: dict[Hashable, Callable[[], None] | None] = {}

    def add(self, request: Hashable, *, is_idempotent: bool = False) -> None:
        """Note that the newest request has appended and now waits."""
        self._responses[request] = None
        if is_idempotent:
            self._requests_max = BATCHES_REMEMBERED

    def admits(self, size_bytes: int) -> bool:
        """Return whether another Produce request may start."""
        count = len(self._responses)
        all_wait = self._connection.requests_in_flight <= count
        return all_wait and count < self._requests_max and count * size_bytes <= BYTES_MAX

    def complete(self, request: Hashable, respond: Callable[[], None]) -> None:
        """Call `respond` once all earlier requests are complete. One that was not added is the newest."""
        responses = self._responses
        responses[request] = respond
        for oldest, ready in list(responses.items()):
            if ready is None:
                return
            del responses[oldest]
            ready()
        self._connection.pipeline = None
