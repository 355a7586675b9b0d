"""Sends smaller responses to a client whose link cannot carry a full one within the client's timeout (F47).

Such a client abandons the response, asks again, and would never get a record. That is the only evidence: its
response was moving for seconds, and it asked again without having all of it. Most clients hang up first, but
KafkaJS keeps its connection. What had arrived shows the link's rate, and the client's patience.

A client is a host with a client id. Each of its connections begins with the client's limit, and raises its
own by the rate that it achieves. So a fast connection cannot lift the limit of a slow one of the same name.
"""

import logging
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from barnabas.base.entropy import Entropy, SystemEntropy
from barnabas.base.limits import KEPT_NAME_CHARS_MAX
from barnabas.net.log_throttle import LogThrottle
from barnabas.net.transfer import SentRecords, Transfer, TransferState
from barnabas.replica.fetch import FetchPartition

_log = logging.getLogger(__name__)

SETTING: Final = "fetch.link.limit.enable"

CLIENTS_MAX: Final = 10_000
"""The oldest limit is forgotten first, which costs its client one more timeout."""

MOVING_MS_MIN: Final = 3_000
RETURN_MS: Final = 120_000
"""A client that does not fetch again within this time had closed for good."""

KEEP_MS: Final = 3_600_000
"""After the last response that was full and slow."""

LIMIT_BYTES_MIN: Final = 64 * 1024
"""Half a second at 1 Mbit/s."""

_MARGIN: Final = 8
"""A link may become this much slower before a response is late again."""

_TARGET_MS_MAX: Final = 4_000
"""sarama's heartbeats wait behind a response, and its session ends after ten seconds."""

_RISE_MAX: Final = 4
"""For one response. A shaped link lets a short burst pass at any rate."""


@dataclass(slots=True, kw_only=True)
class ClientLimit:
    """The limit that follows from an abandoned response. `has_returned`: a fetch has had it."""

    abandoned: Transfer
    expires_ms: int
    has_returned: bool = False

    @property
    def target_ms(self) -> int:
        """How long a response should take."""
        return min(self.abandoned.age_ms // _MARGIN, _TARGET_MS_MAX)

    @property
    def limit_bytes(self) -> int:
        return max(LIMIT_BYTES_MIN, self.abandoned.delivered_bytes * self.target_ms // self.abandoned.age_ms)


class LinkLimits:
    """The limits of one broker's clients and open connections. Times are monotonic.

    Attributes:
        clients: by host and client id. While it is empty, a fetch need not call `limit_of`.
        applied: how many abandoned responses have led to a limit.
        unconfirmed: the connections that got more than LIMIT_BYTES_MIN, and have not fetched since.
    """

    def __init__(self, *, is_enabled: bool = True, entropy: Entropy | None = None) -> None:
        self.clients: OrderedDict[tuple[str, str], ClientLimit] = OrderedDict()
        self.applied = 0
        self.unconfirmed: set[str] = set()
        self._is_enabled = is_enabled
        self._connections: dict[str, int] = {}
        self._now_ms = 0
        self._throttle = LogThrottle(lambda: self._now_ms)
        self._entropy = entropy or SystemEntropy()

    def gave_up(self, host: str, abandoned: Transfer, open_connection_id: str | None = None) -> None:
        """Note that a client hung up before a response had arrived, or fetched again on that connection."""
        if (
            not self._is_enabled
            or abandoned.moving_ms < MOVING_MS_MIN
            or abandoned.state is TransferState.UNACKNOWLEDGED
            or abandoned.size_bytes <= LIMIT_BYTES_MIN
        ):
            return
        key = host, abandoned.client_id
        expires_ms = abandoned.began_ms + abandoned.age_ms + RETURN_MS
        if earlier := self.clients.pop(key, None):
            expires_ms = max(expires_ms, earlier.expires_ms)
        self.clients[key] = ClientLimit(abandoned=abandoned, expires_ms=expires_ms)
        if open_connection_id is not None:
            self._connections[open_connection_id] = self.clients[key].limit_bytes
        if len(self.clients) > CLIENTS_MAX:
            self.clients.popitem(last=False)

    def connection_gone(self, connection_id: str) -> None:
        self._connections.pop(connection_id, None)
        self.unconfirmed.discard(connection_id)

    def of_client(self, host: str, client_id: str, now_ms: int) -> ClientLimit | None:
        """Return the limit with which a new connection would begin."""
        client = self.clients.get((host, client_id[:KEPT_NAME_CHARS_MAX]))
        return client if client is not None and now_ms < client.expires_ms else None

    def limit_of(
        self,
        connection_id: str,
        host: str,
        client_id: str,
        *,
        last: SentRecords | None,
        max_bytes: int,
        now_ms: int,
    ) -> int | None:
        """Return the limit for a fetch that has just arrived, or None if that is not below its `max_bytes`.

        Args:
            last: the connection's last response with records.
        """
        if self.clients and next(iter(self.clients.values())).expires_ms <= now_ms:
            self.clients.popitem(last=False)
        if (client := self.of_client(host, client_id, now_ms)) is None:
            return None
        limit_bytes = self._connections.get(connection_id)
        if limit_bytes is None:
            if last is not None:
                return None  # it has had full responses, so it is not the one that came back
            limit_bytes = client.limit_bytes
        elif last is not None and last[0] != client.abandoned.began_ms:
            limit_bytes = _raised(limit_bytes, last, client.target_ms, now_ms)
        self._connections[connection_id] = limit_bytes
        if limit_bytes >= max_bytes:
            return None
        if not client.has_returned:
            self._report(host, client, now_ms)
        # A full response that has not raised the limit shows that the link is still slow.
        if last is not None and limit_bytes < min(2 * last[2], client.limit_bytes * _MARGIN):
            client.expires_ms = max(client.expires_ms, last[0] + KEEP_MS)
            self.clients.move_to_end((host, client.abandoned.client_id))
        return limit_bytes

    def _report(self, host: str, client: ClientLimit, now_ms: int) -> None:
        client.has_returned, client.expires_ms = True, now_ms + KEEP_MS
        self.applied += 1
        self._now_ms, abandoned = now_ms, client.abandoned
        self._throttle.warning(
            _log,
            "client %r at %s gave up on a fetch response after %.0f s, with %d of %d bytes delivered. Its "
            "responses are limited to %d bytes until they arrive faster; %s=false turns that off",
            abandoned.client_id, host, abandoned.age_ms / 1000, abandoned.delivered_bytes,
            abandoned.size_bytes, client.limit_bytes, SETTING,
        )  # fmt: skip

    def in_random_order(self, partitions: Sequence[FetchPartition]) -> list[FetchPartition]:
        """Return the partitions of a limited fetch without a session, so that each is sometimes first.

        Those of a topic stay together, because sarama keeps only one entry of a response for each topic.
        """
        by_topic: dict[str, list[FetchPartition]] = {}
        for partition in partitions:
            by_topic.setdefault(partition.topic, []).append(partition)
        random = self._entropy.random_bytes(4 * (len(by_topic) + len(partitions)))
        ranks = iter(memoryview(random).cast("I"))
        topics = sorted(by_topic.values(), key=lambda _: next(ranks))
        return [partition for of_topic in topics for partition in sorted(of_topic, key=lambda _: next(ranks))]


def _raised(limit_bytes: int, last: SentRecords, target_ms: int, now_ms: int) -> int:
    """Return a limit that the rate of the last response carries within `target_ms`, if that is higher."""
    began_ms, _, size_bytes, _ = last
    carried_bytes = size_bytes * target_ms // max(1, now_ms - began_ms)
    return max(limit_bytes, min(carried_bytes, size_bytes * _RISE_MAX))
