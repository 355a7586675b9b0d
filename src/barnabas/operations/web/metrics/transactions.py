"""Transaction coordinator metrics. Kafka has no equivalents, so the names are our own."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from prometheus_client.metrics_core import Metric

from barnabas.operations.web.metrics.definition import Catalogue, MetricInfo

TRANSACTION_ROWS: Final = (
    MetricInfo("barnabas_transactional_ids", "gauge", "Transactional ids by transaction state."),
    MetricInfo("barnabas_transaction_oldest_open_seconds", "gauge", "Age of the oldest open transaction."),
    MetricInfo("barnabas_transaction_partitions", "gauge", "Partitions of __transaction_state by state."),
    MetricInfo("barnabas_transaction_loads", "counter", "Partitions of __transaction_state loaded."),
    MetricInfo("barnabas_transaction_load_seconds", "counter", "Time spent loading __transaction_state."),
    MetricInfo("barnabas_transaction_appends", "counter", "Appends to __transaction_state."),
    MetricInfo("barnabas_transaction_append_failures", "counter", "Failed appends to __transaction_state."),
)
_METRICS: Final = Catalogue.of(TRANSACTION_ROWS)

_LOADING: Final = ("Initial", "Loading")


def transaction_families(transactions: Mapping[str, Any] | None) -> Iterator[Metric]:
    """Yield the transaction metrics, or none if no transaction has been used yet."""
    if transactions is None:
        return
    ids = {(state,): count for state, count in transactions["by_state"].items()}
    yield _METRICS.labelled("barnabas_transactional_ids", ids, "state")
    yield _METRICS.single("barnabas_transaction_oldest_open_seconds", transactions["oldest_open_ms"] / 1e3)
    shards = transactions["shards"]
    by_state = {
        ("loading",): sum(shards[state] for state in _LOADING),
        ("active",): shards["Active"],
        ("failed",): shards["Failed"],
    }
    yield _METRICS.labelled("barnabas_transaction_partitions", by_state, "state")
    yield _METRICS.single("barnabas_transaction_loads", transactions["loads"])
    yield _METRICS.single("barnabas_transaction_load_seconds", transactions["load_us"] / 1e6)
    yield _METRICS.single("barnabas_transaction_appends", transactions["appends"])
    yield _METRICS.single("barnabas_transaction_append_failures", transactions["append_failures"])
