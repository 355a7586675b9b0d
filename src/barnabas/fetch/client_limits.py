"""Applies a client's quota and link limit to a Fetch or ShareFetch, on the Python path and the fast path."""

from barnabas.fetch.context import FetchContext
from barnabas.fetch.link_limits import LIMIT_BYTES_MIN, MOVING_MS_MIN
from barnabas.net.connection import Connection
from barnabas.replica.fetch import FetchParams, bounded_limits


def limit_to_client(context: FetchContext, params: FetchParams) -> bool:
    """Lower a fetch's byte limits to its client's quota and link (F4, F47); return whether the link did."""
    limit_bytes = params.max_bytes
    if (quota := context.fetch_quota) is not None:
        limit_bytes = min(limit_bytes, quota.fetch_bytes_max())
    link_bytes = _link_bytes(context, limit_bytes)
    params.max_bytes, params.min_bytes = bounded_limits(
        params.max_bytes, params.min_bytes, limit_bytes, link_bytes
    )
    return link_bytes is not None


def _link_bytes(context: FetchContext, max_bytes: int) -> int | None:
    links, connection = context.services.link_limits, context.connection
    if not isinstance(connection, Connection):
        return None
    last, now_ms = connection.sent_records, context.received_us // 1000
    if last is not None and connection.id in links.unconfirmed:
        links.unconfirmed.remove(connection.id)
        if now_ms - last[0] >= MOVING_MS_MIN and (abandoned := connection.transfer()):
            links.gave_up(connection.peer_host, abandoned, connection.id)
    if not (links.clients and connection.is_open):
        return None
    return links.limit_of(
        connection.id, connection.peer_host, context.client_id, last=last, max_bytes=max_bytes, now_ms=now_ms
    )


def note_records(context: FetchContext, size_bytes: int) -> None:
    """Call this right before a response with records, so that its transfer can be followed."""
    if isinstance(connection := context.connection, Connection):
        connection.note_records(size_bytes, context.client_id)
        if size_bytes > LIMIT_BYTES_MIN and connection.is_open:
            context.services.link_limits.unconfirmed.add(connection.id)
