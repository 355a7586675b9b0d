"""Joins what a source knows about a group into its evidence."""

import re
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from barnabas.base.timeline import STEP_MS_MIN, shifted
from barnabas.client.cluster import PartitionInfo
from barnabas.client.groups import GroupInfo, TopicPartition
from barnabas.config.group_delays import delay_of
from barnabas.net.transfer import Transfer
from barnabas.operations.diagnosis import thresholds as limits
from barnabas.operations.diagnosis.case import client_of
from barnabas.operations.diagnosis.evidence import (
    Change,
    Client,
    Evidence,
    PartitionEvidence,
    Reader,
    Refusal,
    Requests,
    ShareState,
    Trail,
)
from barnabas.operations.diagnosis.findings import some
from barnabas.operations.diagnosis.source import Histories, Progress, Source
from barnabas.operations.redrive.progress import is_progress
from barnabas.system.tcp_state import TcpState

_POINTS_MAX: Final = 64
_TRANSACTIONS_MAX: Final = 10
_OLD_RECORD_MS: Final = limits.MIN_DURATION_MS + limits.SAMPLE_MS
_OWN_CLIENTS: Final = "barnabas-"
_NEEDS: Final = (
    "That needs a Barnabas broker on this machine, access to its admin socket, and Describe on the cluster."
)


class Collector:
    def __init__(self, source: Source) -> None:
        self._source = source

    def sought_groups(self) -> list[str]:
        """Only `collect` checks their ACLs."""
        return self._source.sought_groups()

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
        for history in self._source.group_history(group_id).values():
            if notice := history.get("hung_sync"):
                since_ms = earlier.watched_since_ms if earlier else history["now_ms"]
                return Evidence(
                    group_id=group_id,
                    group=None,
                    now_ms=history["now_ms"],
                    watched_since_ms=since_ms,
                    hung_sync=notice,
                )
        group = self._source.describe(group_id)
        offsets = self._source.offsets(group) if group else {}
        histories = self._source.group_history(group_id)
        latest = max(histories.values(), key=lambda history: history["now_ms"], default=_own_present())
        now_ms, to_wall_ms = latest["now_ms"], latest.get("to_wall_ms")
        if earlier and earlier.to_wall_ms is not None and to_wall_ms is not None:
            earlier = _after_step(earlier, to_wall_ms - earlier.to_wall_ms)
        since_ms = earlier.watched_since_ms if earlier else now_ms
        evidence = Evidence(
            group_id=group_id, group=group, now_ms=now_ms, watched_since_ms=since_ms, to_wall_ms=to_wall_ms
        )
        if group and offsets and not group.protocol_type:
            evidence.is_redrive = any(map(is_progress, self._source.commit_metadata(group_id)))
        evidence.outage = self._source.outage(group_id) if group else ()
        coordinator = histories.get(group.coordinator, {}) if group else {}
        _add_membership(evidence, coordinator, earlier)
        if group is not None:
            delays = coordinator.get("max_delays")
            if delays is None:
                delays = self._source.max_delays(group.coordinator)
            evidence.max_delay_ms = delay_of(delays, group_id)
        former = [*coordinator.get("topics", ()), *(earlier.topics if earlier else ()), *topics]
        evidence.topics = topics_of(group, [*former, *(topic for topic, _ in offsets)])
        for node_id, history in histories.items():
            evidence.advertised[node_id] = history["advertised"]
            evidence.lookups += [Requests(**row) for row in history["lookups"] if _is_application(row)]
        clients = {*map(client_of, group.members if group else ()), *map(client_of, evidence.changes)}
        asking = sorted(clients.union(map(client_of, evidence.lookups)))
        traffic = self._source.client_history(group_id, asking, sorted(evidence.topics))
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

    def _add_topics(self, evidence: Evidence) -> list[PartitionInfo]:
        """Note the hidden and missing topics; return the partitions that have a leader."""
        named = {refusal.topic for refusal in evidence.refusals if refusal.topic}
        names = sorted(evidence.topics.union(named, evidence.group.missing_topics if evidence.group else ()))
        hidden, evidence.missing_topics, partitions = self._source.topics(names)
        if hidden:
            _hide(evidence, hidden)
        own = [info for info in partitions if info.topic in evidence.topics]
        evidence.leaderless = [(info.topic, info.partition) for info in own if info.leader < 0]
        return [info for info in own if info.leader >= 0]

    def _add_partitions(
        self, evidence: Evidence, led: Sequence[PartitionInfo], offsets: Mapping[TopicPartition, Progress]
    ) -> None:
        found, silent = self._source.bounds(led), []
        for info in led:
            key = info.topic, info.partition
            if (bounds := found.get(key)) is None:
                silent.append(f"{info.topic}-{info.partition} on broker {info.leader}")
                continue
            progress = offsets.get(key, Progress())
            evidence.partitions[key] = PartitionEvidence(
                topic=info.topic,
                partition=info.partition,
                leader=info.leader,
                start=bounds.start,
                stable=min(bounds.stable, bounds.end),
                end=bounds.end,
                ends=bounds.ends,
                long_ends=bounds.long_ends,
                committed=bounds.end if progress.unfinished == 0 else progress.offset,
                unfinished=progress.unfinished,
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
        found = self._source.waiting_records(wanted, 2.0)
        for key, record in found.items():
            partitions[key].record, partitions[key].is_drained = record, record is None
        for key, record in self._source.waiting_records(others, 0.5).items():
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
        for key, offset in self._source.offsets_at(asked, then_ms).items():
            if not partitions[key].ends and not (earlier and key in earlier.partitions):
                partitions[key].ends = [(then_ms, partitions[key].end if offset < 0 else offset)]

    def _add_transactions(self, evidence: Evidence) -> None:
        held = [
            partition
            for partition in evidence.partitions.values()
            if partition.stable < partition.end
            and (partition.committed is None or partition.stable <= partition.next_offset)
        ]
        for partition in held[:_TRANSACTIONS_MAX]:
            partition.transaction = self._source.oldest_transaction(partition.key)


def _own_present() -> dict[str, int]:
    now_ms = int(time.time() * 1000)
    return {"now_ms": now_ms, "to_wall_ms": now_ms - int(time.monotonic() * 1000)}


def _after_step(earlier: Evidence, step_ms: int) -> Evidence:
    """Return what a watch carries over, with its times by the present wall clock."""
    if abs(step_ms) < STEP_MS_MIN:
        return earlier
    return replace(
        earlier,
        watched_since_ms=earlier.watched_since_ms + step_ms,
        state_since_ms=None if earlier.state_since_ms is None else earlier.state_since_ms + step_ms,
        changes=[replace(change, at_ms=change.at_ms + step_ms) for change in earlier.changes],
        partitions={
            key: replace(
                partition, commits=shifted(partition.commits, step_ms), ends=shifted(partition.ends, step_ms)
            )
            for key, partition in earlier.partitions.items()
        },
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
        evidence.silent = {
            name: (at_ms, timeout_ms) for name, at_ms, timeout_ms in coordinator.get("silent", ())
        }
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
            partition.long_commits = list(map(tuple, row.get("long_trail", ())))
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
                partition.readers.append(_reader(row))
        for row in seen["partitions"]:
            if partition := evidence.partitions.get((row["topic"], row["partition"])):
                partition.sees_fetches = seen["is_complete"]
                partition.ends = list(map(tuple, row["ends"]))
                partition.long_ends = list(map(tuple, row.get("long_ends", ())))
                partition.sampled_since_ms = row.get("sampled_since_ms")
                partition.hung_sync = row.get("hung_sync")
                if row["share"]:
                    partition.share = ShareState(**row["share"])
                    partition.committed = partition.share.start_offset


def _reader(row: dict[str, Any]) -> Reader:
    if transfer := row.get("transfer"):
        tcp = transfer["tcp"] and TcpState(**transfer["tcp"])
        row = row | {"transfer": Transfer(**transfer | {"tcp": tcp})}
    return Reader(**row)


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
