"""Membership in a classic consumer group with the range assignor, which all clients support by default."""

import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

from barnabas.base.errors import DecodeError, ErrorCode
from barnabas.client import groups
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError, ClientError
from barnabas.protocol import messages as m

_SESSION_MS: Final = 45_000
_REBALANCE_MS: Final = 300_000
_HEARTBEAT_S: Final = 1.0
_VERSION: Final = bytes(2)
_REJOIN: Final = (
    ErrorCode.REBALANCE_IN_PROGRESS,
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.MEMBER_ID_REQUIRED,
)


class Membership:
    """A consumer group member for one topic. Nothing else may have requests in flight on `cluster`.

    Attributes:
        processed: partition -> the offset to commit. The caller updates it.
    """

    def __init__(self, cluster: Cluster, group_id: str, topic: str) -> None:
        self.processed: dict[int, int] = {}
        self._cluster = cluster
        self._group_id = group_id
        self._topic = topic
        self._member_id = ""
        self._generation = -1
        self._committed: dict[int, int] = {}
        self._assigned_counts: dict[str, int] = {}
        self._heartbeat_s = 0.0

    def join(self) -> dict[int, int | None]:
        """Join or rejoin, and return the assigned partitions with their committed offsets."""
        subscription = _VERSION + m.ConsumerProtocolSubscription(topics=[self._topic]).encode(0)
        request = m.JoinGroupRequest(
            group_id=self._group_id,
            session_timeout_ms=_SESSION_MS,
            rebalance_timeout_ms=_REBALANCE_MS,
            protocol_type=groups.CONSUMER_PROTOCOL,
            protocols=[m.JoinGroupRequestJoinGroupRequestProtocol(name="range", metadata=subscription)],
        )
        self.processed, self._committed, synced = {}, {}, None
        while synced is None or synced.error_code:
            request.member_id = self._member_id
            joined = self._request(request, _REBALANCE_MS / 1000)
            self._member_id = "" if joined.error_code == ErrorCode.UNKNOWN_MEMBER_ID else joined.member_id
            if not joined.error_code:
                self._generation = joined.generation_id
                sync = m.SyncGroupRequest(
                    **self._identity(),
                    protocol_type=groups.CONSUMER_PROTOCOL,
                    protocol_name="range",
                    assignments=self._assign(joined.members),
                )
                synced = self._request(sync, _REBALANCE_MS / 1000)
        assigned = groups.decode_assignment(groups.CONSUMER_PROTOCOL, synced.assignment) or ()
        committed = groups.committed_offsets(self._cluster, self._group_id)
        return {number: committed.get((topic, number)) for topic, number in assigned if topic == self._topic}

    def must_rejoin(self) -> bool:
        """Commit and heartbeat, at most once a second; return whether the member must call `join` again."""
        if time.monotonic() < self._heartbeat_s:
            return False
        self._heartbeat_s = time.monotonic() + _HEARTBEAT_S
        self._commit()
        return bool(self._request(m.HeartbeatRequest(**self._identity())).error_code) or any(
            self._partition_count(topic) != count for topic, count in self._assigned_counts.items()
        )

    def leave(self, *, interrupted: bool = False) -> None:
        """Commit, leave the group and close the connections. Only a failed commit is an error."""
        if interrupted:
            self._cluster.begin_shutdown()
        self._commit()
        if self._member_id:
            member = m.LeaveGroupRequestMemberIdentity(member_id=self._member_id)
            with suppress(ClientError):
                self._request(m.LeaveGroupRequest(group_id=self._group_id, members=[member]))
        self._cluster.close()

    def _identity(self) -> dict[str, Any]:
        return {"group_id": self._group_id, "generation_id": self._generation, "member_id": self._member_id}

    def _commit(self) -> None:
        offsets = {
            (self._topic, number): offset
            for number, offset in self.processed.items() - self._committed.items()
        }
        try:
            if offsets:
                groups.commit_offsets(
                    self._cluster,
                    self._group_id,
                    offsets,
                    member_id=self._member_id,
                    generation=self._generation,
                )
            self._committed = dict(self.processed)
        except BrokerError as error:
            if error.code not in _REJOIN:  # otherwise the partitions' next owner reads the records again
                raise

    def _request(self, request: Any, extra_wait_s: float = 0.0) -> Any:
        def send(broker: int) -> Any:
            response = self._cluster.request_broker(broker, request.api_key, request, extra_wait_s)
            if response.error_code and response.error_code not in _REJOIN:
                raise BrokerError(response.error_code, f"group {self._group_id}")
            return response

        return groups.ask_coordinator(self._cluster, self._group_id, send)

    def _partition_count(self, topic: str) -> int:
        try:
            return len(self._cluster.topics([topic])[0].partitions)
        except BrokerError as error:
            if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise
            return 0

    def _assign(self, members: Sequence[Any]) -> list[Any]:
        """Return the range assignments for SyncGroup. `members` is empty unless this is the group leader."""
        subscribers = defaultdict(list)
        assignments = {member.member_id: m.ConsumerProtocolAssignment() for member in members}
        for member in members:
            try:  # later versions only append fields
                topics = m.ConsumerProtocolSubscription.decode_from(member.metadata, 0, len(_VERSION))[
                    0
                ].topics
            except DecodeError as error:
                raise ClientError(f"member {member.member_id} has a malformed subscription") from error
            for topic in topics:
                subscribers[topic].append(member.member_id)
        self._assigned_counts = {topic: self._partition_count(topic) for topic in subscribers}
        for topic, ids in subscribers.items():
            each, extra = divmod(self._assigned_counts[topic], len(ids))
            for position, member_id in enumerate(sorted(ids)):
                first = position * each + min(position, extra)
                share = m.ConsumerProtocolAssignmentTopicPartition(
                    topic=topic, partitions=list(range(first, first + each + (position < extra)))
                )
                assignments[member_id].assigned_partitions.append(share)
        return [
            m.SyncGroupRequestSyncGroupRequestAssignment(
                member_id=member_id, assignment=_VERSION + one.encode(0)
            )
            for member_id, one in assignments.items()
        ]
