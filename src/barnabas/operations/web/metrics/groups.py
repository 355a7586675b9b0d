"""Group coordinator metrics. Kafka has none for consumer lag, so those use kafka_exporter's names."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from prometheus_client.metrics_core import Metric

from barnabas.operations.web.metrics.definition import Catalogue, MetricInfo, beans

GROUP_ROWS: Final = (
    *beans(
        "kafka.server:type=group-coordinator-metrics,",
        ("group-count", "gauge", "Groups by protocol: classic, consumer, share or streams."),
        ("classic-group-count", "gauge", "Classic groups by state."),
        ("consumer-group-count", "gauge", "Consumer groups (KIP-848) by state."),
        ("streams-group-count", "gauge", "Streams groups (KIP-1071) by state."),
        ("offset-count", "gauge", "Committed offsets kept."),
        ("offset-commit-count", "unknown", "Offsets committed since startup or the last load."),
        ("offset-expiration-count", "unknown", "Offsets that expired."),
        ("offset-deletion-count", "unknown", "Offsets that an administrator deleted."),
        ("group-completed-rebalance-count", "unknown", "Rebalances of classic groups that were completed."),
        ("consumer-group-rebalance-count", "unknown", "Rebalances (group epoch bumps) of consumer groups."),
        ("streams-group-rebalance-count", "unknown", "Rebalances (group epoch bumps) of streams groups."),
        ("num-partitions", "gauge", "Partitions of __consumer_offsets by state: loading, active or failed."),
    ),
    *beans(
        "kafka.coordinator.group:type=GroupMetadataManager,name=",
        ("NumOffsets", "gauge", "Committed offsets kept."),
        ("NumGroups", "gauge", "Classic groups."),
        ("NumGroupsPreparingRebalance", "gauge", "Classic groups that wait for members to join."),
        ("NumGroupsCompletingRebalance", "gauge", "Classic groups waiting for an assignment."),
        ("NumGroupsStable", "gauge", "Stable classic groups."),
        ("NumGroupsEmpty", "gauge", "Classic groups without members."),
        ("NumGroupsDead", "gauge", "Classic groups being removed."),
    ),
    MetricInfo("kafka_consumergroup_members", "gauge", "Members of a group."),
    MetricInfo("kafka_consumergroup_current_offset", "gauge", "Committed offset by group and partition."),
    MetricInfo("kafka_consumergroup_lag", "gauge", "High watermark minus committed offset."),
    MetricInfo("kafka_consumergroup_lag_sum", "gauge", "Consumer lag summed over a topic's partitions."),
    MetricInfo(
        "barnabas_group_lag_seconds", "gauge", "Age of the first batch that a group has not committed."
    ),
    MetricInfo(
        "barnabas_group_status",
        "gauge",
        "1 for each group, by status (stuck, behind, unknown or healthy) and cause.",
    ),
    MetricInfo(
        "barnabas_group_status_age_seconds", "gauge", "Time since the last complete check of groups began."
    ),
    MetricInfo("barnabas_group_loads", "counter", "Partitions of __consumer_offsets that were loaded."),
    MetricInfo("barnabas_group_load_seconds", "counter", "Time spent loading __consumer_offsets."),
    MetricInfo("barnabas_group_appends", "counter", "Batches appended to __consumer_offsets."),
    MetricInfo("barnabas_group_append_failures", "counter", "Failed appends to __consumer_offsets."),
    MetricInfo("barnabas_group_timers", "gauge", "Pending session and other group timeouts."),
)
_METRICS: Final = Catalogue.of(GROUP_ROWS)

COORDINATOR_PREFIX: Final = "kafka_server_group_coordinator_metrics_"
MANAGER_PREFIX: Final = "kafka_coordinator_group_groupmetadatamanager_"

CLASSIC_STATES: Final = ("PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty")
CONSUMER_STATES: Final = ("Empty", "Assigning", "Reconciling", "Stable", "Dead")
STREAMS_STATES: Final = (*CONSUMER_STATES, "NotReady")
_LOADING: Final = ("Initial", "Loading")

Samples = Mapping[tuple[str, ...], float]


def group_families(groups: Mapping[str, Any] | None) -> Iterator[Metric]:
    """Yield the group metrics, or none if no group has been used yet."""
    if groups is None:
        return
    yield from _counts(groups)
    yield from _coordinator_families(groups)
    yield from _lags(groups)
    if statuses := groups.get("statuses"):
        samples = dict.fromkeys(statuses["rows"], 1)
        yield _METRICS.labelled("barnabas_group_status", samples, "consumergroup", "status", "cause")
        yield _METRICS.single("barnabas_group_status_age_seconds", statuses["age_s"])


def lag_time_families(rows: Iterable[Sequence[Any]]) -> Iterator[Metric]:
    if lags := {(group, topic, str(partition)): lag_ms / 1000 for group, topic, partition, lag_ms in rows}:
        yield _METRICS.labelled("barnabas_group_lag_seconds", lags, "consumergroup", "topic", "partition")


def _counts(groups: Mapping[str, Any]) -> Iterator[Metric]:
    column = {name: place for place, name in enumerate(groups["columns"])}
    found = Counter((row[column["type"]], row[column["state"]]) for row in groups["rows"])
    classic = {state: found["classic", state] for state in CLASSIC_STATES}
    consumer = {state: found["consumer", state] for state in CONSUMER_STATES}
    by_protocol: Samples = {("classic",): sum(classic.values()), ("consumer",): sum(consumer.values())}
    by_protocol = {**by_protocol, ("share",): found["share", "Empty"] + found["share", "Stable"]}
    # Kafka's MBeans spell the states of streams groups as they are.
    streams: Samples = {(state,): found["streams", state] for state in STREAMS_STATES}
    by_protocol = {**by_protocol, ("streams",): sum(streams.values())}
    yield _METRICS.labelled(f"{COORDINATOR_PREFIX}streams_group_count", streams, "state")
    yield _METRICS.labelled(f"{COORDINATOR_PREFIX}group_count", by_protocol, "protocol")
    for kind, states in (("classic", classic), ("consumer", consumer)):
        samples: Samples = {(_tag(state),): count for state, count in states.items()}
        yield _METRICS.labelled(f"{COORDINATOR_PREFIX}{kind}_group_count", samples, "state")
    yield _METRICS.single(f"{MANAGER_PREFIX}numgroups", sum(classic.values()))
    for state, count in classic.items():
        yield _METRICS.single(f"{MANAGER_PREFIX}numgroups{state.lower()}", count)
    members: Samples = {(row[column["group"]],): row[column["members"]] for row in groups["rows"]}
    yield _METRICS.labelled("kafka_consumergroup_members", members, "consumergroup")


def _tag(state: str) -> str:
    """Return a group state as Kafka's MBeans spell it, such as `preparing-rebalance`."""
    return "".join(f"-{letter.lower()}" if letter.isupper() else letter for letter in state).removeprefix("-")


def _coordinator_families(groups: Mapping[str, Any]) -> Iterator[Metric]:
    shards = groups["shards"]
    yield _METRICS.labelled(
        f"{COORDINATOR_PREFIX}num_partitions",
        {
            ("loading",): sum(shards[state] for state in _LOADING),
            ("active",): shards["Active"],
            ("failed",): shards["Failed"],
        },
        "state",
    )
    for name, field in (
        (f"{COORDINATOR_PREFIX}offset_count", "offset_count"),
        (f"{COORDINATOR_PREFIX}offset_commit_count", "offset_commits"),
        (f"{COORDINATOR_PREFIX}offset_expiration_count", "offset_expirations"),
        (f"{COORDINATOR_PREFIX}offset_deletion_count", "offset_deletions"),
        (f"{COORDINATOR_PREFIX}group_completed_rebalance_count", "completed_rebalances"),
        (f"{COORDINATOR_PREFIX}consumer_group_rebalance_count", "consumer_rebalances"),
        (f"{MANAGER_PREFIX}numoffsets", "offset_count"),
        ("barnabas_group_loads", "loads"),
        ("barnabas_group_appends", "appends"),
        ("barnabas_group_append_failures", "append_failures"),
        ("barnabas_group_timers", "timers"),
    ):
        yield _METRICS.single(name, groups[field])
    yield _METRICS.single(f"{COORDINATOR_PREFIX}streams_group_rebalance_count", groups["streams_rebalances"])
    yield _METRICS.single("barnabas_group_load_seconds", groups["load_us"] / 1e6)


def _lags(groups: Mapping[str, Any]) -> Iterator[Metric]:
    current: dict[tuple[str, ...], float] = {}
    lag: dict[tuple[str, ...], float] = {}
    sums: dict[tuple[str, ...], float] = {}
    for group, topic, partition, committed, end in groups["offset_rows"]:
        labels = (group, topic, str(partition))
        current[labels] = committed
        if end is not None:
            # A commit may be ahead of what this broker has, after a reset for example.
            lag[labels] = max(0, end - committed)
            sums[group, topic] = sums.get((group, topic), 0) + lag[labels]
    names = ("consumergroup", "topic", "partition")
    yield _METRICS.labelled("kafka_consumergroup_current_offset", current, *names)
    yield _METRICS.labelled("kafka_consumergroup_lag", lag, *names)
    yield _METRICS.labelled("kafka_consumergroup_lag_sum", sums, "consumergroup", "topic")
