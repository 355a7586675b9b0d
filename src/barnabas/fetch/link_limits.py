"""Sends smaller responses to a client whose link cannot carry a full one within the client's timeout (F47).

Such a client abandons the response, asks again, and would never get a record. A healthy client with a slow
handler abandons responses too. Such a client still receives other responses whole in between. A client that
restarts abandons a response after a random time, while a timeout recurs after about the same wait. So a limit
needs two abandoned responses in a row, after about the same wait. The bytes that had arrived give the rate.

Nothing that the broker sees proves that a link is still slow, so every limit expires. If the next full
response is abandoned too, the limit returns for twice as long.

A client is a host with a client id. Each of its connections begins with the client's limit, and raises its
own by the rate that it achieves. So a fast connection cannot lift the limit of a slow one of the same name.
`client_limits.py` watches the sockets, and reports what became of each large response.
"""

import logging
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from barnabas.base.entropy import Entropy, SystemEntropy
from barnabas.base.limits import KEPT_NAME_CHARS_MAX
from barnabas.net.log_throttle import LogThrottle
from barnabas.net.transfer import SentRecords, Transfer
from barnabas.replica.fetch import FetchPartition

_log = logging.getLogger(__name__)

SETTING: Final = "fetch.link.limit.enable"

CLIENTS_MAX: Final = 10_000
"""Of those that abandoned a response. The oldest is forgotten first."""

MOVING_MS_MIN: Final = 3_000

RETURN_MS: Final = 600_000
"""How long a client's abandoned response, or its expired limit, counts as evidence."""

KEEP_MS_MIN: Final = 600_000
KEEP_MS: Final = 3_600_000
"""How long the first limit lasts, and the longest. Each expiry costs a slow link one timeout."""

LIMIT_BYTES_MIN: Final = 64 * 1024
"""Half a second at 1 Mbit/s."""

_MARGIN: Final = 8
"""A link may become this much slower before a response is late again."""

_TARGET_MS_MAX: Final = 4_000
"""sarama's heartbeats wait behind a response, and its session ends after ten seconds."""

_RISE_MAX: Final = 4
"""For one response. A shaped link lets a short burst pass at any rate."""

_OVERLAP_MS_MAX: Final = 1_000
"""A retry can reach the broker a little before the hang-up does."""

_SAME_WAIT: Final = 0.75
"""Two waits can be the same timeout if the shorter is at least this share of the longer."""

_Client = tuple[str, str]


@dataclass(slots=True, kw_only=True)
class ClientLimit:
    """The limit that follows from a client's last abandoned response.

    Attributes:
        has_returned: it had abandoned an earlier one too. Otherwise the limit has expired from the start.
    """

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
        unconfirmed: the connections whose response of more than LIMIT_BYTES_MIN is not known to have arrived.
        paused: those of them whose response has waited for the client, which a slow link does not explain.
        shuffled: the limited connections whose last fetch read its partitions in random order.
    """

    def __init__(self, *, is_enabled: bool = True, entropy: Entropy | None = None) -> None:
        self.clients: OrderedDict[_Client, ClientLimit] = OrderedDict()
        self.applied = 0
        self.unconfirmed: set[str] = set()
        self.paused: set[str] = set()
        self.shuffled: set[str] = set()
        self._is_enabled = is_enabled
        self._connections: dict[str, int] = {}
        self._now_ms = 0
        self._throttle = LogThrottle(lambda: self._now_ms)
        self._entropy = entropy or SystemEntropy()

    def received(self, host: str, client_id: str, size_bytes: int, now_ms: int) -> None:
        """Note a whole response. If it exceeds what arrived of an abandoned one, the link is not slow."""
        key = host, client_id[:KEPT_NAME_CHARS_MAX]
        earlier = self.clients.get(key)
        if earlier and earlier.expires_ms <= now_ms and size_bytes > earlier.abandoned.delivered_bytes:
            del self.clients[key]

    def gave_up(self, host: str, abandoned: Transfer, open_connection_id: str | None = None) -> None:
        """Note that a client hung up before a response had arrived, or fetched again on that connection."""
        key = host, abandoned.client_id
        if not self._is_enabled or abandoned.moving_ms < MOVING_MS_MIN:
            return
        earlier = self.clients.get(key)
        if earlier is not None and abandoned.began_ms < earlier.abandoned.ended_ms - _OVERLAP_MS_MAX:
            return  # it is no retry, but a namesake's response, as when several consumers stop at once
        if earlier is None or not _is_same_wait(earlier.abandoned, abandoned):
            if self.of_client(host, abandoned.client_id, abandoned.ended_ms) is None:
                self._keep(key, ClientLimit(abandoned=abandoned, expires_ms=abandoned.ended_ms))
            return
        kept_ms = earlier.expires_ms - earlier.abandoned.ended_ms
        keep_ms = min(max(2 * kept_ms, KEEP_MS_MIN), KEEP_MS)
        limit = ClientLimit(abandoned=abandoned, expires_ms=abandoned.ended_ms + keep_ms, has_returned=True)
        self._keep(key, limit)
        if open_connection_id is not None:
            self._connections[open_connection_id] = limit.limit_bytes
        self._report(host, limit)

    def _keep(self, key: _Client, limit: ClientLimit) -> None:
        self.clients[key] = limit
        self.clients.move_to_end(key)
        if len(self.clients) > CLIENTS_MAX:
            self.clients.popitem(last=False)

    def connection_gone(self, connection_id: str) -> None:
        self._connections.pop(connection_id, None)
        self.unconfirmed.discard(connection_id)
        self.paused.discard(connection_id)
        self.shuffled.discard(connection_id)

    def forget_old(self, now_ms: int) -> None:
        """Forget the evidence that is older than RETURN_MS. Call this about once a second."""
        old_ms = now_ms - RETURN_MS
        for key in [key for key, limit in self.clients.items() if limit.expires_ms <= old_ms]:
            del self.clients[key]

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
        if (client := self.of_client(host, client_id, now_ms)) is None:
            return None
        limit_bytes = self._connections.get(connection_id)
        if last is None:
            limit_bytes = client.limit_bytes
        elif limit_bytes is None:
            return None  # it has had full responses, so it is not the one that came back
        elif last[0] != client.abandoned.began_ms:
            limit_bytes = _raised(limit_bytes, last, client.target_ms, now_ms)
        self._connections[connection_id] = limit_bytes
        return limit_bytes if limit_bytes < max_bytes else None

    def _report(self, host: str, limit: ClientLimit) -> None:
        self.applied += 1
        abandoned = limit.abandoned
        self._now_ms = abandoned.ended_ms
        self._throttle.warning(
            _log,
            "client %r at %s gave up on a fetch response again, after %.0f s and with %d of %d bytes "
            "delivered. Its responses are limited to %d bytes for %d minutes, or until they arrive faster; "
            "%s=false turns that off",
            abandoned.client_id, host, abandoned.age_ms / 1000, abandoned.delivered_bytes,
            abandoned.size_bytes, limit.limit_bytes, (limit.expires_ms - self._now_ms) // 60_000, SETTING,
        )  # fmt: skip

    def in_random_order[PartitionT: FetchPartition](
        self, partitions: Sequence[PartitionT]
    ) -> list[PartitionT]:
        """Return the partitions of a limited fetch in an order that sometimes has each first.

        Those of a topic stay together, because sarama keeps only one entry of a response for each topic.
        """
        by_topic: dict[str, list[PartitionT]] = {}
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


def _is_same_wait(earlier: Transfer, later: Transfer) -> bool:
    return min(earlier.age_ms, later.age_ms) >= _SAME_WAIT * max(earlier.age_ms, later.age_ms)
