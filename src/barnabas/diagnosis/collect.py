"""Gathers the evidence about a group, over the Kafka protocol and from the admin sockets on this machine.

The sockets check no permissions. So they are used only with Describe on the cluster and on the group, and
what they say about a topic is dropped unless the user may describe it.
"""

import difflib
import re
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.client import admin, groups, share_groups, transactions
from barnabas.client.cluster import Cluster, PartitionInfo, metadata_request, topic_info_of
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.groups import GroupInfo, TopicPartition
from barnabas.diagnosis import thresholds as limits
from barnabas.diagnosis.case import client_of
from barnabas.diagnosis.evidence import (
    Change,
    Client,
    Evidence,
    PartitionEvidence,
    Reader,
    Refusal,
    Requests,
    ShareState,
    Trail,
    Transaction,
)
from barnabas.diagnosis.findings import some
from barnabas.diagnosis.waiting_records import Waiting, waiting_records
from barnabas.net.local_client import CommandError, NoBrokerError, ask, socket_path
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.redrive.progress import is_progress

_SOCKET_TIMEOUT_S: Final = 3.0
_POINTS_MAX: Final = 64
_NAMED_MAX: Final = 10
"""Transactions that are looked up, and missing topics that get a suggestion."""

FINISHED: Final = 2**63
_OLD_RECORD_MS: Final = limits.MIN_DURATION_MS + limits.SAMPLE_MS
_OWN_CLIENTS: Final = "barnabas-"
_MISSING: Final = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION)
_NEEDS: Final = (
    "That needs a Barnabas broker on this machine, access to its admin socket, and Describe on the cluster."
)

Histories = Mapping[int, Mapping[str, Any]]


class Collector:
    """Collects evidence with one user's permissions.

    For the metrics, `diagnosis/survey.py` overrides each method that sends a request.

    Args:
        sockets: the admin socket of each broker. By default they are looked for in the log directories.
    """

    def __init__(self, cluster: Cluster, sockets: Mapping[int, str] | None = None) -> None:
        self._cluster = cluster
        self._silent: set[int] = set()
        self._sockets = self._find_sockets() if sockets is None else dict(sockets)

    def _find_sockets(self) -> dict[int, str]:
        found = {}
        metadata = self._cluster.request_any(ApiKey.METADATA, metadata_request([], create=False))
        for node_id in (broker.node_id for broker in metadata.brokers):
            with suppress(ClientError):
                request = m.DescribeLogDirsRequest(
                    topics=[]
                )  # has no results without Describe on the cluster
                for result in self._cluster.request_broker(
                    node_id, ApiKey.DESCRIBE_LOG_DIRS, request
                ).results:
                    path = socket_path(result.log_dir)
                    with suppress(NoBrokerError, CommandError):
                        health = ask(path, "health", timeout_s=_SOCKET_TIMEOUT_S)
                        # Another broker may use the same path on this machine.
                        if (health["cluster_id"], health["node_id"]) == (metadata.cluster_id, node_id):
                            found[node_id] = path
        return found

    def _ask(self, command: str, **arguments: object) -> dict[int, Any]:
        results = {}
        for node_id, path in list(self._sockets.items()):
            try:
                results[node_id] = ask(path, command, arguments, timeout_s=_SOCKET_TIMEOUT_S)
            except (NoBrokerError, CommandError):
                del self._sockets[node_id]
        return results

    def sought_groups(self) -> list[str]:
        """Return the groups that clients with errors asked for. Only `collect` checks their ACLs."""
        return sorted({name for names in self._ask("sought_groups").values() for name in names})

    def collect(
        self, group_id: str, earlier: Evidence | None = None, *, topics: Iterable[str] = ()
    ) -> Evidence:
        """Return the evidence about a group, which need not exist.

        Args:
            earlier: the last result for this group, to continue watching it.
            topics: further topics that it should read, in case it has no members.
        Raises:
            ClientError: the group cannot be described.
        """
        group = self._describe(group_id)
        offsets = self._offsets(group)
        histories = self._ask("group_history", group=group_id)
        now_ms = max((history["now_ms"] for history in histories.values()), default=int(time.time() * 1000))
        since_ms = earlier.watched_since_ms if earlier else now_ms
        evidence = Evidence(group_id=group_id, group=group, now_ms=now_ms, watched_since_ms=since_ms)
        if group and offsets and not group.protocol_type:
            evidence.is_redrive = any(map(is_progress, self._commit_metadata(group_id)))
        coordinator = histories.get(group.coordinator, {}) if group else {}
        _add_membership(evidence, coordinator, earlier)
        former = [*coordinator.get("topics", ()), *(earlier.topics if earlier else ()), *topics]
        evidence.topics = topics_of(group, [*former, *(topic for topic, _ in offsets)])
        for node_id, history in histories.items():
            evidence.advertised[node_id] = history["advertised"]
            evidence.lookups += [Requests(**row) for row in history["lookups"] if _is_application(row)]
        clients = {*map(client_of, group.members if group else ()), *map(client_of, evidence.changes)}
        asking = sorted(clients.union(map(client_of, evidence.lookups)))
        traffic = self._ask("client_history", group=group_id, clients=asking, topics=sorted(evidence.topics))
        evidence.refusals = [
            Refusal(**row) for seen in traffic.values() for row in seen["refusals"] if _is_application(row)
        ]
        led = self._add_topics(evidence)
        self._add_partitions(evidence, led, offsets)
        _add_commits(evidence, coordinator)
        _add_traffic(evidence, traffic, clients)
        self._add_records(evidence, led, earlier)
        _extend_trails(evidence, earlier)
        self._add_transactions(evidence)
        _name_gaps(evidence, traffic)
        return evidence

    def _describe(self, group_id: str) -> GroupInfo | None:
        try:
            return groups.describe_group(self._cluster, group_id)
        except BrokerError as error:
            if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
                raise
            return None

    def _offsets(self, group: GroupInfo | None) -> Mapping[TopicPartition, int | None]:
        if group is None:
            return {}
        if group.kind != "share":
            return groups.committed_offsets(self._cluster, group.group_id)
        found = share_groups.share_offsets(self._cluster, group.group_id)
        # A start offset can trail, so a partition without lag counts as read to its end.
        return {key: FINISHED if offset.lag == 0 else offset.start_offset for key, offset in found.items()}

    def _commit_metadata(self, group_id: str) -> list[str]:
        return [metadata for _, metadata in groups.committed_with_metadata(self._cluster, group_id).values()]

    def _offsets_at(
        self, partitions: Sequence[PartitionInfo], timestamp: int = admin.LATEST, *, committed: bool = False
    ) -> dict[TopicPartition, int]:
        return admin.offsets_at(self._cluster, partitions, timestamp, committed=committed)

    def _waiting_records(self, offsets: Mapping[TopicPartition, int], budget_s: float = 2.0) -> Waiting:
        return waiting_records(self._cluster, offsets, budget_s)

    @cached_property
    def _topic_names(self) -> dict[str, str]:
        return {topic.name.lower(): topic.name for topic in self._cluster.topics() if not topic.internal}

    def _add_topics(self, evidence: Evidence) -> list[PartitionInfo]:
        """Sort the topics into hidden, missing and existing; return the partitions that have a leader."""
        named = {refusal.topic for refusal in evidence.refusals if refusal.topic}
        names = sorted(evidence.topics.union(named, evidence.group.missing_topics if evidence.group else ()))
        response = self._cluster.request_any(ApiKey.METADATA, metadata_request(names, create=False))
        partitions: list[PartitionInfo] = []
        hidden = set()
        for topic in response.topics:
            if topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                hidden.add(topic.name)
            elif topic.error_code in _MISSING:
                near = []
                if len(evidence.missing_topics) < _NAMED_MAX:
                    near = difflib.get_close_matches(topic.name.lower(), self._topic_names, 1, 0.7)
                evidence.missing_topics[topic.name] = self._topic_names[near[0]] if near else None
            elif topic.name in evidence.topics:
                partitions += topic_info_of(topic).partitions
        if hidden:
            _hide(evidence, hidden)
        evidence.leaderless = [(info.topic, info.partition) for info in partitions if info.leader < 0]
        return [info for info in partitions if info.leader >= 0]

    def _add_partitions(
        self, evidence: Evidence, led: Sequence[PartitionInfo], offsets: Mapping[TopicPartition, int | None]
    ) -> None:
        # In this order, an append between the requests cannot look like an open transaction.
        ends = self._offsets_at([info for info in led if info.leader not in self._silent])
        responding = [info for info in led if (info.topic, info.partition) in ends]
        stable = self._offsets_at(responding, committed=True)
        starts = self._offsets_at(responding, admin.EARLIEST)
        self._silent |= {info.leader for info in led} - {info.leader for info in responding}
        silent = []
        for info in led:
            key = info.topic, info.partition
            if key not in stable or key not in starts:
                silent.append(f"{info.topic}-{info.partition} on broker {info.leader}")
                continue
            evidence.partitions[key] = PartitionEvidence(
                topic=info.topic,
                partition=info.partition,
                leader=info.leader,
                start=starts[key],
                stable=min(stable[key], ends[key]),
                end=ends[key],
                committed=ends[key] if offsets.get(key) == FINISHED else offsets.get(key),
            )
        if silent:
            evidence.is_partial = True
            evidence.unseen.append(
                "The leader did not respond at its advertised address, where consumers may fail too: "
                f"{some(silent)}."
            )

    def _add_records(
        self, evidence: Evidence, led: Sequence[PartitionInfo], earlier: Evidence | None
    ) -> None:
        partitions = evidence.partitions
        wanted, others = {}, {}
        # If time runs out, the commits that have been idle longest have been looked at.
        for key, partition in sorted(partitions.items(), key=lambda item: item[1].commits[-1:]):
            before = earlier.partitions.get(key) if earlier else None
            if (
                before
                and before.record
                and (before.position, before.stable) == (partition.position, partition.stable)
            ):
                partition.record = before.record
            elif partition.lag:
                wanted[key] = partition.position
            for reader in partition.readers:
                if reader.is_open and reader.repeats >= 2:
                    others[key] = reader.repeated_offset
                elif (
                    reader.is_open
                    and partition.committed is None
                    and reader.first_sent_offset > partition.start
                ):
                    others.setdefault(key, reader.first_offset)
        found = self._waiting_records(wanted)
        for key, record in found.items():
            partitions[key].record, partitions[key].is_drained = record, record is None
        for key, record in self._waiting_records(others, 0.5).items():
            partitions[key].other_record = record
        unread = wanted.keys() - found.keys()
        if not unread:
            return
        evidence.unseen.append(
            f"The next record of {some([partitions[key].name for key in sorted(unread)])} could not be "
            "read, so it may be a transaction marker or aborted. That needs Read on the topic, and time."
        )
        # Describe is enough to learn whether the record is old.
        then_ms = evidence.now_ms - _OLD_RECORD_MS
        asked = [info for info in led if (info.topic, info.partition) in unread]
        for key, offset in self._offsets_at(asked, then_ms).items():
            if not partitions[key].ends and not (earlier and key in earlier.partitions):
                partitions[key].ends = [(then_ms, partitions[key].end if offset < 0 else offset)]

    def _add_transactions(self, evidence: Evidence) -> None:
        cluster = self._cluster
        held = [
            partition
            for partition in evidence.partitions.values()
            if partition.stable < partition.end
            and (partition.committed is None or partition.stable <= partition.next_offset)
        ]
        for partition in held[:_NAMED_MAX]:
            with suppress(ClientError):
                found = transactions.open_transactions(cluster, [partition.key])
                oldest = min(found, key=lambda transaction: transaction.start_offset, default=None)
                if oldest is None:
                    continue
                partition.transaction = Transaction(producer_id=oldest.producer_id)
                for listed in transactions.list_transactions(cluster, producer_ids=[oldest.producer_id]):
                    info = transactions.describe_transaction(cluster, listed.transactional_id)
                    if partition.key in info.partitions:
                        partition.transaction = Transaction(
                            producer_id=info.producer_id,
                            transactional_id=info.transactional_id,
                            start_ms=info.start_ms,
                            timeout_ms=info.timeout_ms,
                        )


def _is_application(row: Mapping[str, Any]) -> bool:
    return not row["client_id"].startswith(_OWN_CLIENTS)


def topics_of(group: GroupInfo | None, former: Iterable[str]) -> set[str]:
    """Return a group's topics. Offsets of others are left over from an earlier subscription."""
    if group is None:
        return set()
    topics = set(group.input_topics)
    for member in group.members:
        topics.update(member.topics, (topic for topic, _ in member.partitions or ()))
    return topics if topics or group.state == "Stable" else set(former)


def _hide(evidence: Evidence, hidden: set[str]) -> None:
    evidence.refusals = [refusal for refusal in evidence.refusals if refusal.topic not in hidden]
    if evidence.group and hidden & evidence.topics:
        evidence.topics -= hidden
        evidence.is_partial = True
        evidence.unseen.append("ACLs hide some of the group's topics from this user.")
        members = [
            replace(member, topics=tuple(topic for topic in member.topics if topic not in hidden))
            for member in evidence.group.members
        ]
        evidence.group = replace(evidence.group, members=tuple(members))


def _add_membership(evidence: Evidence, coordinator: Mapping[str, Any], earlier: Evidence | None) -> None:
    group = evidence.group
    if "changes" in coordinator:
        evidence.sees_coordinator = True
        for row in coordinator["changes"]:
            # Java's reasons go on to list topics, which this user's ACLs may hide.
            reason = re.split(r"(?: from)? ?[\[({]", row["client_reason"], maxsplit=1)[0]
            evidence.changes.append(Change(**row | {"client_reason": reason}))
        evidence.awaited = coordinator.get("awaited", ())
        if coordinator.get("state_since_ms", -1) >= 0:
            evidence.state_since_ms = coordinator["state_since_ms"]
        return
    if group is None:
        return
    evidence.awaited = [
        member.member_id
        for member in group.members
        if member.target is not None and not set(member.target).issuperset(member.partitions or ())
    ]
    evidence.state_since_ms = evidence.now_ms
    if earlier is None or earlier.group is None:
        return
    if earlier.group.state == group.state:
        evidence.state_since_ms = earlier.state_since_ms
    evidence.changes = earlier.changes[-_POINTS_MAX:]
    for kind, having, lacking in (("left", earlier.group, group), ("joined", group, earlier.group)):
        others = {member.member_id for member in lacking.members}
        evidence.changes += [
            Change(
                at_ms=evidence.now_ms,
                kind=kind,
                member_id=member.member_id,
                client_id=member.client_id,
                host=member.host,
            )
            for member in having.members
            if member.member_id not in others
        ]


def _add_commits(evidence: Evidence, coordinator: Mapping[str, Any]) -> None:
    for row in coordinator.get("commits", ()):
        if (partition := evidence.partitions.get((row["topic"], row["partition"]))) and row["trail"][-1][
            1
        ] >= 0:
            partition.commits = list(map(tuple, row["trail"]))
            partition.committed = partition.commits[-1][1]
            partition.first_commit_ms, partition.last_commit_ms = row["first_ms"], row["last_ms"]


def _add_traffic(evidence: Evidence, traffic: Histories, clients: set[Client]) -> None:
    for seen in traffic.values():
        evidence.shared_clients.update(map(tuple, seen.get("shared_clients", ())))
        for client_id, host, topic, count in seen["namesakes"]:
            evidence.namesakes[client_id, host, topic] = (
                evidence.namesakes.get((client_id, host, topic), 0) + count
            )
        for row in seen["readers"]:
            partition = evidence.partitions.get((row.pop("topic"), row.pop("partition")))
            if partition and (row["client_id"], row["host"]) in clients:
                partition.readers.append(Reader(**row))
        for row in seen["partitions"]:
            if partition := evidence.partitions.get((row["topic"], row["partition"])):
                partition.sees_fetches = seen["is_complete"]
                partition.ends = list(map(tuple, row["ends"]))
                if row["share"]:
                    partition.share = ShareState(**row["share"])
                    partition.committed = partition.share.start_offset


def _extend_trails(evidence: Evidence, earlier: Evidence | None) -> None:
    def extended(trail: Trail, offset: int | None) -> Trail:
        if offset is None or (trail and trail[-1][1] == offset):
            return trail
        if len(trail) > 2 and evidence.now_ms - trail[-2][0] < limits.SAME_MOMENT_MS:
            trail = trail[:-1]  # so that the points of a long watch cover a minute
        return [*trail[-_POINTS_MAX:], (evidence.now_ms, offset)]

    for key, partition in evidence.partitions.items():
        before = earlier.partitions.get(key, partition) if earlier else partition
        partition.commits = extended(partition.commits or before.commits, partition.committed)
        partition.ends = extended(partition.ends or before.ends, partition.end)


def _name_gaps(evidence: Evidence, traffic: Histories) -> None:
    gaps = []
    if evidence.group is None and not traffic:
        gaps.append("clients that never joined, as librdkafka does not if its topic is missing")
    elif evidence.group is not None and not evidence.sees_coordinator:
        gaps.append(
            f"earlier commits, rebalances and errors on the coordinator, broker {evidence.group.coordinator}"
        )
    leaders = {partition.leader for partition in evidence.partitions.values() if not partition.sees_fetches}
    if remote := sorted(leaders - traffic.keys()):
        gaps.append(f"the fetches on broker {some(list(map(str, remote)))}")
    if gaps:
        evidence.unseen.append(f"Could not see {'; nor '.join(gaps)}. {_NEEDS}")
    if full := sorted(leaders & traffic.keys()):
        evidence.unseen.append(
            f"Broker {some(list(map(str, full)))} has no complete history of these fetches."
        )
