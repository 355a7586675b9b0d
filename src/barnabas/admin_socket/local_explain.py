"""The admin socket command `explain`: how a Fetch would be served now.

Arguments: {"fetch": {...}}, with the fields of `FetchQuery`. `"layout": true` adds the log's segments and
offsets, and `"transactional_ids": false` omits those ids. The result is that of `explain/request.py`. Worker
threads first load any uncached pages, so that the event loop does not block on the disk.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from barnabas.admin_socket.explain import request as explain_fetch
from barnabas.admin_socket.explain.query import FetchQuery, parse_query
from barnabas.admin_socket.explain.request import ExplainedBroker, ListenerSending
from barnabas.admin_socket.explain.transactions import holder_among
from barnabas.admin_socket.local_commands import WAITING
from barnabas.fetch.attempt import ReadAttempt
from barnabas.replica.partition_state import PartitionState
from barnabas.replica.produce import TRANSACTION_TOPIC
from barnabas.system.file_load import ColdReadError

if TYPE_CHECKING:
    from barnabas.admin_socket.local_commands import LocalServices

_ENCRYPTED = (1, 3)
"""The security protocol ids of SSL and SASL_SSL."""


def explain(local: LocalServices, arguments: Mapping[str, Any]) -> Iterator[bytes]:
    """Explain one Fetch. Yields empty chunks while pages are loaded, then the result.

    Raises:
        ValueError: the arguments do not describe a valid Fetch.
    """
    parameters = arguments.get("fetch")
    if not isinstance(parameters, dict) or arguments.keys() - {"fetch", "layout", "transactional_ids"}:
        raise ValueError("explain needs the request under `fetch`")
    query = parse_query(parameters)
    attempt = local.services.fetches.reader.first_attempt() if local.cold_reads else ReadAttempt()
    while True:
        broker = _broker(local, query)
        if not arguments.get("transactional_ids", True):
            broker = replace(broker, holder_of=None)
        try:
            result = explain_fetch.explain(broker, query, attempt)
            break
        except ColdReadError as cold:
            attempt.deferrals_left -= 1
            yield from _load(local, cold)
    if arguments.get("layout"):
        result["layout"] = _layout(broker, query)
    yield json.dumps(result, separators=(",", ":")).encode()


def _layout(broker: ExplainedBroker, query: FetchQuery) -> dict[str, object] | None:
    """Return a partition's segments, log start, LSO, high watermark and log end; None if not online."""
    partition = broker.partitions.by_name.get((query.topic, query.partition))
    if partition is None or partition.state is not PartitionState.ONLINE:
        return None
    offsets = partition.offset_snapshot()
    return {
        "segments": [(one.base_offset, one.size) for one in partition.log.segments],
        "log_start": offsets.log_start_offset,
        "last_stable": offsets.last_stable_offset,
        "high_watermark": offsets.high_watermark,
        "log_end": offsets.log_end_offset,
    }


def _load(local: LocalServices, cold: ColdReadError) -> Iterator[bytes]:
    """Load the pages that the read needs into the page cache, in worker threads."""
    assert local.cold_reads is not None
    arrived: list[bool] = []
    local.cold_reads.read_all(cold, lambda: arrived.append(True))
    while not arrived:
        yield WAITING


def _broker(local: LocalServices, query: FetchQuery) -> ExplainedBroker:
    services = local.services
    coordinator = services.made_transactions
    transactions = () if coordinator is None else tuple(coordinator.transactions())
    has_all = TRANSACTION_TOPIC not in services.image.topics or (
        coordinator is not None and coordinator.has_all
    )
    return ExplainedBroker(
        image=services.image,
        settings=services.settings,
        partitions=services.replicas.partitions,
        reader=services.fetches.reader,
        sessions=services.fetch_sessions,
        authorizer=services.authorizer,
        quotas=services.quotas,
        link_limit=services.link_limits.of_client(
            query.client_host, query.client_id, services.clock.monotonic_ms()
        ),
        listeners=_listeners(local),
        holder_of=holder_among(transactions, services.timeline.steady_ms(), services.timeline.steady_of),
        has_all_transactions=has_all,
        cut_off_notice=services.replication.cut_off_notice() if services.replication else None,
    )


def _listeners(local: LocalServices) -> tuple[ListenerSending, ...]:
    advertised = local.services.advertised
    return tuple(
        ListenerSending(
            name=listener.config.name,
            fetch_mode=listener.config.fetch_mode.value,
            zero_copy=advertised[listener.config.name].security_protocol not in _ENCRYPTED,
            zero_copy_min_bytes=listener.traffic.zero_copy_min_bytes,
        )
        for listener in local.reactor.listeners
        if listener.config.name in advertised
    )
