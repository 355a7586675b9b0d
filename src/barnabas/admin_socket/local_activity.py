"""The command `activity`: the few counters that the console plots, far cheaper than `statistics`."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, cast

from barnabas.admin_socket.local_statistics import plain_value
from barnabas.config.listeners import SecurityProtocol
from barnabas.protocol.api_keys import ApiKey

if TYPE_CHECKING:
    from barnabas.admin_socket.local_commands import LocalServices


def activity(local: LocalServices, _: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield, as JSON, the record, byte and fetch counters since startup, and Fetch latency statistics."""
    services = local.services
    retired = services.replicas.partitions.retired_traffic
    records, bytes_in, bytes_out = retired.messages_in, retired.bytes_in, retired.bytes_out
    for partition in services.replicas.partitions:
        records += partition.traffic.messages_in
        bytes_in += partition.traffic.bytes_in
        bytes_out += partition.traffic.bytes_out
    counters = Counter(records_in=records, bytes_in=bytes_in, bytes_out=bytes_out)
    counters.update({reason.name: count for reason, count in services.replicas.fetch_reasons.items()})
    for listener in local.reactor.listeners:
        if endpoint := services.advertised.get(listener.config.name):
            output = listener.traffic.output
            counters["sendfile"] += output.zero_copy_bytes
            counters["TLS" if SecurityProtocol(endpoint.security_protocol).has_tls else "heap"] += (
                output.staged_bytes
            )
    if services.tiered_statistics:
        counters["remote"] = cast(int, services.tiered_statistics()["served_bytes"])
    requests = plain_value(local.dispatcher.statistics(ApiKey.FETCH))
    yield json.dumps({"counters": counters, "requests": requests}).encode()
