"""The command `fetches`: a page of the parked and the completed fetches, responses in transit and sessions.

Arguments: `skip`, `sessions_skip` and `limit` select the pages; `client` (part of a client id) and `topic`
filter them. Without a filter only the page is visited, however many fetches are parked.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from barnabas.fetch.delayed_fetch import DelayedFetch
from barnabas.fetch.request import PendingFetch
from barnabas.fetch.share.delivery import ParkedDelivery
from barnabas.replica.fetch import FetchIsolation, FetchParams, FetchPartition, FetchReason
from barnabas.replica.partition import Partition
from barnabas.replica.partition_state import PartitionState
from barnabas.timing.purgatory import DelayedOperation

if TYPE_CHECKING:
    from barnabas.admin_socket.local_commands import LocalServices
    from barnabas.handlers.services import BrokerServices

_CLIENTS_MAX: Final = 25
_RECORDING_US: Final = 30_000_000


class _Completions:
    """Records why each recent client's last parked fetch completed, for 30 s after a `fetches` command."""

    def __init__(self, services: BrokerServices) -> None:
        self._services = services
        self.until_us = 0
        self.latest: dict[str, tuple[FetchReason, int, int]] = {}

    def __call__(self, fetch: DelayedFetch, reason: FetchReason) -> None:
        now_us = self._services.clock.monotonic_us()
        if now_us > self.until_us:
            self._services.fetches.observer = None
        elif pending := pending_request(fetch):
            latest, client = self.latest, pending.context.client_id
            if not latest.pop(client, None) and len(latest) == _CLIENTS_MAX:
                del latest[next(iter(latest))]
            latest[client] = (reason, fetch.parked_us, now_us)


def pending_request(fetch: DelayedFetch) -> PendingFetch | None:
    """Return a parked fetch's request, or None. It is found through the callback, to keep parking cheap."""
    found = getattr(getattr(fetch.respond, "__wrapped__", fetch.respond), "__self__", None)
    return found if isinstance(found, PendingFetch) else None


class _Wait(NamedTuple):
    """What a parked Fetch and a parked ShareFetch have in common."""

    client: str
    origin: str
    params: FetchParams
    requested: Iterable[FetchPartition]
    partitions: int
    is_at_lock_limit: bool = False


def _wait_of(fetch: DelayedOperation) -> _Wait | None:
    if fetch.is_done:
        return None
    if isinstance(fetch, DelayedFetch) and (pending := pending_request(fetch)):
        params, context = fetch.params, pending.context
        origin = f"follower {params.replica_id}" if params.is_from_follower else context.connection.peer_host
        return _Wait(context.client_id, origin, params, pending.requested, len(pending.readable))
    if not isinstance(fetch, ParkedDelivery):
        return None
    params, offsets = fetch.delivery.waiting_at()
    requested = []
    for share, offset in offsets.items():
        assert share.state is not None
        one, offset = share.partition, share.state.start if offset is None else offset
        requested.append(FetchPartition(one.topic, one.topic_id, one.partition, offset, params.max_bytes))
    return _Wait(
        fetch.delivery.client_id, "share consumer", params, requested, len(offsets), None in offsets.values()
    )


def fetches(local: LocalServices, arguments: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield, as JSON, the parked fetches (longest waiting first), recent completions and fetch sessions."""
    services = local.services
    skip, limit = int(arguments.get("skip", 0)), int(arguments.get("limit", 25))
    client, topic = str(arguments.get("client", "")), str(arguments.get("topic", ""))
    purgatory = services.replicas.fetch_purgatory
    total = purgatory.statistics().num_delayed_operations
    is_filtered = bool(client or topic)
    candidates = purgatory.owned() if is_filtered else purgatory.owned(skip, skip + limit)
    parked, matches = [], 0 if is_filtered else skip
    for fetch in candidates:
        yield b""
        if (wait := _wait_of(fetch)) is None:
            continue
        if client in wait.client and (not topic or any(one.topic == topic for one in wait.requested)):
            if skip <= matches < skip + limit:
                parked.append(_describe(services, fetch, wait, topic))
            matches += 1
    now_us = services.clock.monotonic_us()
    completions = services.fetches.observer
    if not isinstance(completions, _Completions):
        completions = services.fetches.observer = _Completions(services)
    completions.until_us = now_us + _RECORDING_US
    skip = int(arguments.get("sessions_skip", 0))
    in_transit = []
    for connection in local.reactor.connections():
        if connection.sent_records and not connection.requests_in_flight:
            yield b""
            if (transfer := connection.transfer()) and client in transfer.client_id:
                in_transit.append((transfer, connection.peer_host))
    in_transit.sort(key=lambda pair: pair[0].began_ms)
    result = {
        "in_transit": [
            asdict(transfer) | {"host": host, "state": transfer.state, "bytes_per_s": transfer.bytes_per_s}
            for transfer, host in in_transit[:limit]
        ],
        "total": total,
        "matches": matches if is_filtered else total,
        "parked": parked,
        "completed": [
            {"client": name, "reason": reason.name, "waited_us": end_us - start_us, "ago_us": now_us - end_us}
            for name, (reason, start_us, end_us) in sorted(completions.latest.items())
            if client in name
        ],
        "session_count": services.fetch_sessions.statistics().session_count,
        "sessions": list(
            map(asdict, islice(services.fetch_sessions.sessions(now_us // 1000), skip, skip + limit))
        ),
    }
    yield json.dumps(result).encode()


def _available_bytes(fetch: DelayedFetch) -> int:
    available = 0
    for request, watched, position in zip(fetch.requests, fetch.watched, fetch.positions, strict=True):
        if watched.state is PartitionState.ONLINE:
            offset, segment, end = watched.bound(fetch.params.isolation)
            if position.message_offset < offset and position.segment_base_offset == segment:
                available += min(end - position.position_in_segment, request.max_bytes)
    return available


def _cause(partition: Partition, offset: int, isolation: FetchIsolation) -> str:
    if offset < partition.log.local_log_start_offset:
        return "remote"
    if offset < partition.bound(isolation).message_offset:
        return "min_bytes"
    if offset < partition.high_watermark:
        return "transaction"
    return "replicas" if offset < partition.log.log_end_offset else "records"


def _describe(services: BrokerServices, fetch: DelayedOperation, wait: _Wait, topic: str) -> dict[str, Any]:
    """Describe a parked fetch. Its most lagging partition gives the reason for the wait."""
    params, shown, cause, largest_lag = wait.params, None, "records", -1
    for request in wait.requested:
        partition = services.replicas.partitions.by_name.get((request.topic, request.partition))
        if (
            partition is not None
            and partition.state is PartitionState.ONLINE
            and topic in ("", request.topic)
        ):
            lag = partition.log.log_end_offset - request.fetch_offset
            if lag > largest_lag:
                shown, cause, largest_lag = (
                    request,
                    _cause(partition, request.fetch_offset, params.isolation),
                    lag,
                )
    return {
        "client": wait.client,
        "origin": wait.origin,
        "partitions": wait.partitions,
        "bytes": _available_bytes(fetch) if isinstance(fetch, DelayedFetch) else None,
        "cause": "locks" if wait.is_at_lock_limit else cause,
        "left_ms": max(0, fetch.deadline_ms - services.clock.monotonic_ms()),
        "place": shown
        and {
            "topic": shown.topic,
            "partition": shown.partition,
            "offset": shown.fetch_offset,
            "partition_max_bytes": shown.max_bytes,
        },
        "request": {
            "min_bytes": params.min_bytes,
            "max_bytes": params.max_bytes,
            "max_wait_ms": params.max_wait_ms,
            "replica_id": params.replica_id,
            "read_committed": int(params.isolation is FetchIsolation.TXN_COMMITTED),
        },
    }
