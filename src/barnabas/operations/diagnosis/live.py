"""Asks for evidence when it is needed: over the Kafka protocol, and from the admin sockets on this machine.

The sockets check no permissions. So they are used only with Describe on the cluster and on the group, and the
collector drops what they say about a topic that the user may not describe.
"""

import difflib
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.client import admin, configs, groups, share_groups, transactions
from barnabas.client.cluster import Cluster, PartitionInfo, metadata_request, topic_info_of
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.groups import GroupInfo, TopicPartition
from barnabas.config import group_delays
from barnabas.coordinator.runtime.partition_for import partition_for
from barnabas.metadata.image_types import ConfigResourceType
from barnabas.net.local_client import CommandError, NoBrokerError, ask, socket_path
from barnabas.operations.diagnosis.evidence import Client, Transaction
from barnabas.operations.diagnosis.source import Bounds, Histories, Progress, Topics
from barnabas.operations.diagnosis.waiting_records import Waiting, waiting_records
from barnabas.operations.upkeep.facts import Facts
from barnabas.operations.upkeep.health import Kind, Reason, judge
from barnabas.operations.upkeep.survey import survey
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey

_OFFSETS_TOPIC: Final = "__consumer_offsets"
_SOCKET_TIMEOUT_S: Final = 3.0
_OUTAGE_S: Final = 5.0
_SUGGESTIONS_MAX: Final = 10
_MISSING: Final = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION)


class LiveSource:
    """A `Source` with one user's permissions.

    Args:
        sockets: the admin socket of each broker. By default they are looked for in the log directories.
    """

    def __init__(self, cluster: Cluster, sockets: Mapping[int, str] | None = None) -> None:
        self._cluster = cluster
        self._silent: set[int] = set()
        self._degraded: Facts | None = None
        self._outage_due_s = 0.0
        self._max_delays: dict[int, str] = {}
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
            except NoBrokerError, CommandError:
                del self._sockets[node_id]
        return results

    def sought_groups(self) -> list[str]:
        return sorted({name for names in self._ask("sought_groups").values() for name in names})

    def group_history(self, group: str) -> Histories:
        return self._ask("group_history", group=group)

    def client_history(self, group: str, clients: Sequence[Client], topics: Sequence[str]) -> Histories:
        return self._ask("client_history", group=group, clients=clients, topics=topics)

    def outage(self, group_id: str) -> list[Reason]:
        if time.monotonic() >= self._outage_due_s:
            self._degraded = None
            with suppress(ClientError):  # ACLs may hide the topic, which need not exist either
                (topic,) = self._cluster.topics([_OFFSETS_TOPIC])
                if any(one.leader < 0 or len(one.isr) < len(one.replicas) for one in topic.partitions):
                    self._degraded = survey(self._cluster, [_OFFSETS_TOPIC])
            self._outage_due_s = time.monotonic() + _OUTAGE_S
        if (facts := self._degraded) is None:
            return []
        own = facts.partitions[partition_for(group_id, len(facts.partitions))]
        reasons = judge(replace(facts, partitions=[own])).reasons
        return [one for one in reasons if one.kind in (Kind.NO_LEADER, Kind.BELOW_MINIMUM)]

    def describe(self, group_id: str) -> GroupInfo | None:
        try:
            return groups.describe_group(self._cluster, group_id)
        except BrokerError as error:
            if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
                raise
            return None

    def offsets(self, group: GroupInfo) -> Mapping[TopicPartition, Progress]:
        if group.kind != "share":
            committed = groups.committed_offsets(self._cluster, group.group_id)
            return {key: Progress(offset) for key, offset in committed.items()}
        found = share_groups.share_offsets(self._cluster, group.group_id)
        return {key: Progress(offset.start_offset, offset.lag) for key, offset in found.items()}

    def commit_metadata(self, group_id: str) -> list[str]:
        return [metadata for _, metadata in groups.committed_with_metadata(self._cluster, group_id).values()]

    def max_delays(self, node_id: int) -> str:
        if node_id not in self._max_delays:
            self._max_delays[node_id] = ""
            with suppress(ClientError):  # it needs DescribeConfigs on the cluster
                broker = configs.Resource(kind=ConfigResourceType.BROKER, name=str(node_id))
                for config in configs.describe(self._cluster, broker, keys=[group_delays.SETTING]):
                    self._max_delays[node_id] = config.value or ""
        return self._max_delays[node_id]

    @cached_property
    def _topic_names(self) -> dict[str, str]:
        return {topic.name.lower(): topic.name for topic in self._cluster.topics() if not topic.internal}

    def topics(self, names: Sequence[str]) -> Topics:
        found = Topics(set(), {}, [])
        for topic in self._cluster.request_any(
            ApiKey.METADATA, metadata_request(list(names), create=False)
        ).topics:
            if topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                found.hidden.add(topic.name)
            elif topic.error_code in _MISSING:
                near = []
                if len(found.missing) < _SUGGESTIONS_MAX:
                    near = difflib.get_close_matches(topic.name.lower(), self._topic_names, 1, 0.7)
                found.missing[topic.name] = self._topic_names[near[0]] if near else None
            else:
                found.partitions.extend(topic_info_of(topic).partitions)
        return found

    def bounds(self, partitions: Sequence[PartitionInfo]) -> dict[TopicPartition, Bounds]:
        """A leader that does not respond is not asked again."""
        cluster, asked = self._cluster, [info for info in partitions if info.leader not in self._silent]
        # In this order, an append between the requests cannot look like an open transaction.
        ends = admin.offsets_at(cluster, asked, admin.LATEST)
        responding = [info for info in asked if (info.topic, info.partition) in ends]
        stable = admin.offsets_at(cluster, responding, admin.LATEST, committed=True)
        starts = admin.offsets_at(cluster, responding, admin.EARLIEST)
        self._silent |= {info.leader for info in asked} - {info.leader for info in responding}
        return {key: Bounds(starts[key], stable[key], ends[key], [], []) for key in stable.keys() & starts}

    def offsets_at(self, partitions: Sequence[PartitionInfo], at_ms: int) -> dict[TopicPartition, int]:
        return admin.offsets_at(self._cluster, partitions, at_ms)

    def waiting_records(self, offsets: Mapping[TopicPartition, int], budget_s: float) -> Waiting:
        return waiting_records(self._cluster, offsets, budget_s)

    def oldest_transaction(self, key: TopicPartition) -> Transaction | None:
        cluster, transaction = self._cluster, None
        with suppress(ClientError):
            found = transactions.open_transactions(cluster, [key])
            if not found:
                return None
            producer_id = min(found, key=lambda one: one.start_offset).producer_id
            transaction = Transaction(producer_id=producer_id)
            for listed in transactions.list_transactions(cluster, producer_ids=[producer_id]):
                info = transactions.describe_transaction(cluster, listed.transactional_id)
                if key in info.partitions:
                    transaction = Transaction(
                        producer_id=info.producer_id,
                        transactional_id=info.transactional_id,
                        start_ms=info.start_ms,
                        timeout_ms=info.timeout_ms,
                    )
        return transaction
