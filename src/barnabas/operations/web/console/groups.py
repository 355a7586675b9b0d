"""Groups of every type with their lag, and open transactions."""

import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import asdict

from barnabas.client import groups, share_groups, transactions
from barnabas.client.admin import offsets_at
from barnabas.client.cluster import Cluster, PartitionInfo, Retry
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import BrokerError, ClientError, ConnectionLostError
from barnabas.client.groups import TopicPartition
from barnabas.client.selection import read_record
from barnabas.client.visibility import Visibility
from barnabas.operations.diagnosis.collect import Collector
from barnabas.operations.diagnosis.decoded_records import decoded_records
from barnabas.operations.diagnosis.evidence import Evidence
from barnabas.operations.diagnosis.findings import Diagnosis, Status
from barnabas.operations.diagnosis.lag import lag_of, partition_lags
from barnabas.operations.diagnosis.live import LiveSource
from barnabas.operations.diagnosis.overview import rank
from barnabas.operations.web.console.history import Points
from barnabas.operations.web.console.schemas import RecordDecoder
from barnabas.operations.web.console.visit import InputError, Row, Visit

SORTED_GROUPS_MAX = 500
"""Each group's lag takes several requests, so a longer list measures only the page that is shown."""

_EARLIER_STOPS_MAX = 10
_READERS_S = 3.0
_READERS_RETRY_S = 0.5


def known_partitions(cluster: Cluster, keys: set[TopicPartition]) -> list[PartitionInfo]:
    found = []
    for name in {name for name, _ in keys}:
        with suppress(BrokerError):  # deleted, or hidden from this user
            found += [one for one in cluster.topic(name).partitions if (name, one.partition) in keys]
    return found


def _progress(
    cluster: Cluster,
    name: str,
    kind: str,
    unread: Collection[TopicPartition],
    *,
    assigned: Iterable[TopicPartition] = (),
    topic: str | None = None,
) -> list[Row]:
    shares = share_groups.share_offsets(cluster, name) if kind == "share" else {}
    offsets = {key: one.start_offset for key, one in shares.items()}
    if kind != "share":
        offsets.update(groups.committed_offsets(cluster, name))
    keys = {key for key in (*offsets, *assigned, *unread) if topic in (None, key[0])}
    found, rows = partition_lags(cluster, known_partitions(cluster, keys), offsets, unread), []
    for key in sorted(keys):
        end, position, lag = found.get(key, (None, None, None))
        if key in shares:
            lag = shares[key].lag
            if lag is not None and position is not None and end is not None:
                lag = lag_of(position, end, lag)
        offset = offsets.get(key)
        is_unknown = lag is None and (end is None or (offset is not None and offset >= 0))
        place = {"topic": key[0], "partition": key[1]}
        rows.append(place | {"offset": offset, "end": end, "lag": lag, "is_unknown": is_unknown})
    return rows


def _total(rows: Sequence[Row]) -> Row:
    """Return the sum of the lags; None without any, or if a partition did not respond."""
    is_unknown = any(row["is_unknown"] for row in rows)
    lags = [row["lag"] for row in rows if row["lag"] is not None]
    return {"lag": sum(lags) if lags and not is_unknown else None, "is_unknown": is_unknown}


def _unread(row: Row) -> Collection[TopicPartition]:
    return row["verdict"].unread if row["verdict"] else ()


def _record_lag(visit: Visit, name: str, lag: int | None) -> Points:
    """Record a group's lag and return its history, kept per login since users may see different topics."""
    return visit.console.lags.add((visit.login, name), lag)


def _add_statuses(visit: Visit, rows: Sequence[Row]) -> None:
    diagnoses = visit.console.diagnoses
    names = [row["group_id"] for row in sorted(rows, key=lambda row: row["state"] == groups.EMPTY)]
    diagnoses.adopt_metric(visit.login, visit.cluster, names)
    diagnoses.refresh(visit.login, Collector(LiveSource(visit.cluster)), names)
    for row in rows:
        verdict = row["verdict"] = diagnoses.verdict(visit.login, row["group_id"])
        row["status"] = verdict and verdict.status
        row["rank"] = rank(row["status"])


def group_list(visit: Visit) -> Row:
    listed = groups.list_groups(visit.cluster)
    rows: list[Row] = [
        asdict(one) | _total([]) for one in listed if visit.text("find").lower() in one.group_id.lower()
    ]
    is_sortable = len(rows) <= SORTED_GROUPS_MAX
    by_lag = visit.text("groups_sort").endswith("lag")
    if by_lag and not is_sortable:
        raise InputError(f"Filter the list to {SORTED_GROUPS_MAX} groups or fewer to sort it by lag.")
    _add_statuses(visit, rows)
    for row in rows if by_lag else visit.table("groups", rows, "rank").rows:
        try:
            row.update(_total(_progress(visit.cluster, row["group_id"], row["kind"], _unread(row))))
        except BrokerError:  # Describe on the cluster lists groups that the user may not describe
            row["verdict"], row["status"] = None, Status.UNKNOWN
        else:
            _record_lag(visit, row["group_id"], row["lag"])
    visibility = Visibility(visit.cluster)
    gaps = visibility.groups() + (visibility.topics(with_names=False) if rows else [])
    return {"groups": visit.table("groups", rows, "rank"), "gaps": gaps}


def _subscribes(cluster: Cluster, group_id: str, topic: str) -> bool:
    info = groups.describe_group(cluster, group_id)
    topics = set(info.input_topics)
    for member in info.members:
        topics.update(member.topics, (name for name, _ in member.partitions or ()))
    return topic in topics


def reading_groups(visit: Visit, topic: str) -> Row:
    """Return the page variables for the groups that have offsets in a topic or subscribe to it.

    No request lists them, so every group is asked. A failure only leaves a gap, and is hardly retried,
    because the rest of a topic's page is needed most during an outage.
    """
    cluster, rows, gaps = visit.cluster, list[Row](), []
    cluster.retry = Retry(_READERS_RETRY_S)
    try:
        listed = sorted(groups.list_groups(cluster), key=lambda one: one.state == groups.EMPTY)
    except ClientError as error:
        listed = []
        gaps.append(f"the groups could not be listed: {error}")
    unchecked, deadline_s = len(listed), time.monotonic() + _READERS_S
    for one in listed:
        if time.monotonic() > deadline_s:
            break
        with suppress(ClientError):
            progress = _progress(cluster, one.group_id, one.kind, (), topic=topic)
            if progress or (one.state != groups.EMPTY and _subscribes(cluster, one.group_id, topic)):
                rows.append(asdict(one) | _total(progress))
            unchecked -= 1
    if unchecked:
        gaps.append(f"{unchecked:,} of {len(listed):,} groups could not be checked, and may read this topic")
    _add_statuses(visit, rows)
    for row in filter(_unread, rows):
        with suppress(ClientError):
            row.update(_total(_progress(cluster, row["group_id"], row["kind"], _unread(row), topic=topic)))
    return {"groups": visit.table("groups", rows, "rank"), "gaps": gaps + Visibility(cluster).groups()}


def _lag_ms(evidence: Evidence, key: TopicPartition) -> int | None:
    partition = evidence.partitions.get(key)
    if partition is None:
        return None
    if partition.record and partition.record.timestamp_ms >= 0:
        return max(0, evidence.now_ms - partition.record.timestamp_ms)
    return 0 if partition.is_drained or not partition.lag else None


def _decoded(visit: Visit, diagnosis: Diagnosis) -> Diagnosis:
    decoder = RecordDecoder(visit)

    def text(data: bytes | None, name: str) -> bytes | None:
        part = decoder.part(None if data is None else {"data": data, "size": len(data)}, name)
        return None if part is None else bytes(part["data"])

    def read_whole(record: ConsumedRecord) -> ConsumedRecord:
        is_encoded = decoder.takes("key", record.key) or decoder.takes("value", record.value)
        return read_record(visit.cluster, *record[:3]) if is_encoded else record

    return decoded_records(
        diagnosis, lambda one: (text(one.key, "key"), text(one.value, "value")), read_whole
    )


def _may_skip(visit: Visit, evidence: Evidence, key: TopicPartition, offset: int) -> bool:
    """Whether to offer a reset to just after a record.

    A share group would get the later records again. Beyond the last stable offset, the group would lose the
    first part of a transaction that may still commit.
    """
    if visit.console.target.is_read_only or evidence.is_share or key not in evidence.partitions:
        return False
    return offset < evidence.partitions[key].stable


def group(visit: Visit) -> Row:
    evidence, diagnosis = visit.console.diagnoses.check(
        visit.login, Collector(LiveSource(visit.cluster)), visit.text("group")
    )
    if evidence.group is None and diagnosis.findings:
        return {"info": None, "diagnosis": diagnosis, "stops": [], "earlier_stops": []}
    info = evidence.group or groups.describe_group(visit.cluster, visit.text("group"))
    owners, by_topic = defaultdict(list), defaultdict(list)
    for member in info.members:
        for key in member.partitions or ():
            owners[key].append(member.client_id)
    rows = _progress(visit.cluster, info.group_id, info.kind, diagnosis.unread, assigned=owners)
    for row in rows:
        row["clients"] = ", ".join(owners[row["topic"], row["partition"]])
        row["lag_ms"] = None if row["lag"] is None else _lag_ms(evidence, (row["topic"], row["partition"]))
        partition = evidence.partitions.get((row["topic"], row["partition"]))
        record = partition.record if partition else None
        row["skippable"] = (
            record if record and _may_skip(visit, evidence, record[:2], record.offset) else None
        )
        by_topic[row["topic"]].append(row)
    topics = [{"topic": name, "partitions": len(some)} | _total(some) for name, some in by_topic.items()]
    members = [
        {"member": one, "client": one.client_id, "partitions": len(one.partitions or ())}
        for one in info.members
    ]
    stuck = visit.console.diagnoses.stuck_offsets(visit.login, visit.text("group"))
    stops = [(*key, offset) for key, offset in stuck.items() if _may_skip(visit, evidence, key, offset)]
    named = {finding.record[:3] for finding in diagnosis.problems if finding.record}
    is_halted = diagnosis.status is Status.STUCK or bool(stops) or not info.members
    return {
        "info": info,
        "diagnosis": _decoded(visit, diagnosis),
        "stops": stops,
        "earlier_stops": [stop for stop in stops if stop not in named][:_EARLIER_STOPS_MAX],
        "may_skip": is_halted and any(row["skippable"] for row in rows),
        "gaps": Visibility(visit.cluster).topics(with_names=False),
        "total": _total(rows),
        "history": _record_lag(visit, info.group_id, _total(rows)["lag"]),
        "topics": visit.table("topics", topics, "-lag"),
        "partitions": visit.table("partitions", rows, "-lag"),
        "members": visit.table("members", members, "client"),
        "tasks": visit.table("tasks", members, "client"),
    }


def open_transactions(visit: Visit) -> Row:
    """Return the page variables for the partitions that an open transaction holds back.

    Starting from the partitions also finds transactions that no coordinator knows.
    """
    cluster = visit.cluster
    partitions = [one for topic in cluster.topics() for one in topic.partitions]
    # In this order, an append between the two requests cannot look like an open transaction.
    ends, stable = offsets_at(cluster, partitions), offsets_at(cluster, partitions, committed=True)
    rows = [
        {"topic": key[0], "partition": key[1], "stable": offset, "held": ends[key] - offset}
        for key, offset in stable.items()
        if offset < ends.get(key, 0)
    ]
    table = visit.table("held", rows, "-held")
    for row in table.rows:
        row.update(producer=None, info=None)
        with suppress(BrokerError, ConnectionLostError):
            found = transactions.open_transactions(cluster, [(row["topic"], row["partition"])])
            if oldest := min(found, key=lambda one: one.start_offset, default=None):
                row["producer"] = oldest.producer_id
                for one in transactions.list_transactions(cluster, producer_ids=[oldest.producer_id]):
                    row["info"] = transactions.describe_transaction(cluster, one.transactional_id)
    gaps = Visibility(cluster).topics(with_names=False)
    if silent := len(partitions) - len(ends.keys() & stable.keys()):
        gaps.append(f"{silent:,} of {len(partitions):,} partitions did not respond")
    return {"held": table, "now_ms": time.time() * 1000, "gaps": gaps}
