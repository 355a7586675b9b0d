"""Applies a client's quota and link limit to a Fetch or ShareFetch, on the Python path and the fast path.

It also follows each large response on its socket, because `link_limits.py` decides by what became of them.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from barnabas.fetch.context import FetchContext
from barnabas.fetch.link_limits import LIMIT_BYTES_MIN, MOVING_MS_MIN, LinkLimits
from barnabas.net.contracts import ClientConnection, has_socket
from barnabas.net.transfer import LATE_MS, Transfer, TransferState
from barnabas.replica.fetch import FetchParams, FetchPartition, bounded_limits
from barnabas.replica.partition import Partition
from barnabas.timing.steps import Steps

WATCH_INTERVAL_MS: Final = 1000


def limit_to_client(context: FetchContext, params: FetchParams) -> bool:
    """Lower a fetch's byte limits to its client's quota and link (F4, F47); return whether the link did."""
    if (quota := context.fetch_quota) is not None:
        lower_limits(params, quota.fetch_bytes_max())
    if (link_bytes := _link_bytes(context, params.max_bytes)) is not None:
        lower_limits(params, link_bytes)
    return link_bytes is not None


def lower_limits(params: FetchParams, limit_bytes: int) -> None:
    if limit_bytes < params.max_bytes:
        params.max_bytes, params.min_bytes = bounded_limits(params.max_bytes, params.min_bytes, limit_bytes)


def _link_bytes(context: FetchContext, max_bytes: int) -> int | None:
    links, connection = context.services.link_limits, context.connection
    if not (links.clients or connection.id in links.unconfirmed):
        return None
    if not (has_socket(connection) and connection.is_open):
        return None
    last, now_ms = connection.sent_records, context.received_us // 1000
    if last is not None and connection.id in links.unconfirmed:
        # KafkaJS abandons a response without hanging up. After a short time, the socket need not be read.
        is_late = now_ms - last[0] >= MOVING_MS_MIN
        _report(links, connection, connection.transfer() if is_late else None, now_ms)
    if not links.clients:
        return None
    return links.limit_of(
        connection.id, connection.peer_host, context.client_id, last=last, max_bytes=max_bytes, now_ms=now_ms
    )


def in_limited_order[PartitionT: FetchPartition](
    context: FetchContext, partitions: Sequence[PartitionT]
) -> list[PartitionT]:
    """Return the order in which a fetch under a link limit reads its partitions, with or without a session.

    A limited response has room for few partitions, so a rotation would keep a live topic waiting behind a
    whole backlog. Every second fetch therefore begins with the topics and partitions that have the fewest
    bytes waiting. The others read in random order, so that a backlog does not starve either.
    """
    links, connection_id = context.services.link_limits, context.connection.id
    if connection_id not in links.shuffled:
        links.shuffled.add(connection_id)
        return links.in_random_order(partitions)
    links.shuffled.remove(connection_id)
    hosted = context.services.replicas.partitions.by_name
    waiting = {one: _waiting_bytes(hosted.get((one.topic, one.partition)), one) for one in partitions}
    of_topic = dict.fromkeys((one.topic for one in partitions), 0)
    for one, size_bytes in waiting.items():
        of_topic[one.topic] += size_bytes
    return sorted(partitions, key=lambda one: (of_topic[one.topic], one.topic, waiting[one]))


def _waiting_bytes(partition: Partition | None, request: FetchPartition) -> int:
    """Estimate the bytes after the fetch offset from the log's average record, without reading."""
    if partition is None:
        return 0
    log = partition.log
    offsets = max(1, log.log_end_offset - log.local_log_start_offset)
    return (log.log_end_offset - request.fetch_offset) * log.size // offsets


def note_records(context: FetchContext, size_bytes: int) -> None:
    """Call this right before a response with records, so that its transfer can be followed."""
    if has_socket(connection := context.connection):
        connection.note_records(size_bytes, context.client_id)
        if size_bytes > LIMIT_BYTES_MIN and connection.is_open:
            context.services.link_limits.unconfirmed.add(connection.id)


def note_close(links: LinkLimits, connection: ClientConnection, now_ms: int) -> None:
    """Report what became of the last large response of a connection that its client has closed."""
    if connection.id in links.unconfirmed and connection.has_peer_left:
        _report(links, connection, connection.transfer(), now_ms)


def watch_transfers(
    links: LinkLimits, connections: Iterable[ClientConnection], now_ms: int, *, is_only_broker: bool
) -> Steps[None]:
    """Note the large responses that have arrived or wait for their client. Run this every WATCH_INTERVAL_MS.

    A client that reads nothing while its handler runs can read again just before it hangs up, so its socket
    no longer shows that then.

    Args:
        is_only_broker: a proxy before a slow link also makes a response wait, for a short time. That is
            accepted unless the client may be busy with the records of another broker.
    """
    for connection in connections:
        if connection.id in links.unconfirmed:
            transfer = connection.transfer()
            if transfer is None:
                _report(links, connection, None, now_ms)
            elif transfer.has_waited_for_client(LATE_MS if is_only_broker else 0):
                links.paused.add(connection.id)
        yield None


def _report(links: LinkLimits, connection: ClientConnection, abandoned: Transfer | None, now_ms: int) -> None:
    """Stop following a connection's large response, which has arrived unless it is `abandoned`."""
    assert connection.sent_records is not None
    _, _, size_bytes, client_id = connection.sent_records
    if abandoned is None:
        links.received(connection.peer_host, client_id, size_bytes, now_ms)
    elif connection.id not in links.paused and abandoned.state is not TransferState.UNACKNOWLEDGED:
        links.gave_up(connection.peer_host, abandoned, connection.id if connection.is_open else None)
    links.unconfirmed.remove(connection.id)
    links.paused.discard(connection.id)
