"""Denials and throttling. Kafka's quota metrics are per client, which would give unbounded label values."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from prometheus_client.metrics_core import Metric

from barnabas.operations.web.metrics.definition import Catalogue, MetricInfo

SECURITY_ROWS: Final = (
    MetricInfo("barnabas_authorization_denials", "counter", "Operations that the ACLs denied."),
    MetricInfo("barnabas_throttled_requests", "counter", "Requests that exceeded a quota, by quota."),
    MetricInfo("barnabas_throttle_seconds", "counter", "Throttle time given to clients, by quota."),
    MetricInfo(
        "barnabas_delegation_tokens", "gauge", "Delegation tokens, including expired ones not yet removed."
    ),
    MetricInfo(
        "barnabas_certificate_expiry_timestamp_seconds",
        "gauge",
        "Unix time of the earliest expiry in a TLS listener's certificate chain, by listener.",
    ),
)
_METRICS: Final = Catalogue.of(SECURITY_ROWS)


def security_families(statistics: Mapping[str, Any]) -> Iterator[Metric]:
    yield _METRICS.single("barnabas_authorization_denials", statistics.get("denials", 0))
    yield _METRICS.single("barnabas_delegation_tokens", statistics.get("delegation_tokens", 0))
    expiries = {(name,): time_s for name, time_s in statistics.get("certificate_expiry_s", {}).items()}
    yield _METRICS.labelled("barnabas_certificate_expiry_timestamp_seconds", expiries, "listener")
    for name, key, unit in (
        ("barnabas_throttled_requests", "throttled", 1),
        ("barnabas_throttle_seconds", "throttled_ms", 1000),
    ):
        yield _METRICS.labelled(
            name, {(quota,): n / unit for quota, n in statistics.get(key, {}).items()}, "quota"
        )
