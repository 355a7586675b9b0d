"""A classic member of a group that migrates between the two protocols."""

from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.classic.group import ClassicGroup, ClassicGroupState
from barnabas.coordinator.model.consumer_protocol import read_assignment, write_assignment
from barnabas.protocol import messages
from tests.support.consumer_members import GROUP, Members

SESSION_MS = 30_000
REBALANCE_MS = 20_000


def subscription(topics: list[str], owned: dict[str, list[int]] | None = None) -> bytes:
    message = messages.ConsumerProtocolSubscription(
        topics=topics,
        owned_partitions=[
            messages.ConsumerProtocolSubscriptionTopicPartition(topic=topic, partitions=numbers)
            for topic, numbers in (owned or {}).items()
        ],
    )
    return b"\0\3" + message.encode(3)


class Classic(Members):
    def join_classic(
        self,
        member_id: str = "",
        owned: dict[str, list[int]] | None = None,
        metadata: bytes | None = None,
        version: int = 9,
        **fields: Any,
    ) -> messages.JoinGroupResponse:
        """Send a JoinGroup that gets an immediate response."""
        response = self.ask(self.join_request(member_id, owned, metadata, **fields), version)
        assert isinstance(response, messages.JoinGroupResponse)
        return response

    @staticmethod
    def join_request(
        member_id: str = "",
        owned: dict[str, list[int]] | None = None,
        metadata: bytes | None = None,
        **fields: Any,
    ) -> messages.JoinGroupRequest:
        told: dict[str, Any] = {"protocol_type": "consumer", "session_timeout_ms": SESSION_MS} | fields
        return messages.JoinGroupRequest(
            group_id=GROUP,
            member_id=member_id,
            rebalance_timeout_ms=REBALANCE_MS,
            protocols=[
                messages.JoinGroupRequestJoinGroupRequestProtocol(
                    name="cooperative-sticky", metadata=metadata or subscription(["t"], owned)
                )
            ],
            **told,
        )

    def sync(self, member_id: str, generation: int, **fields: Any) -> messages.SyncGroupResponse:
        request = messages.SyncGroupRequest(
            group_id=GROUP,
            member_id=member_id,
            generation_id=generation,
            protocol_name="cooperative-sticky",
            **({"protocol_type": "consumer"} | fields),
        )
        response = self.ask(request, 5)
        assert isinstance(response, messages.SyncGroupResponse)
        return response

    def sync_partitions(self, member_id: str, generation: int) -> list[int]:
        """Send a SyncGroup and return the assigned partition numbers."""
        response = self.sync(member_id, generation)
        assert response.error_code == 0
        assignment = read_assignment(bytes(response.assignment))
        return [number for topic in assignment.assigned_partitions for number in topic.partitions]

    def classic_beat(self, member_id: str, generation: int, **fields: Any) -> int:
        request = messages.HeartbeatRequest(
            group_id=GROUP, member_id=member_id, generation_id=generation, **fields
        )
        return int(self.ask(request, 4).error_code)

    def leave_classic(self, member_id: str, instance_id: str | None = None) -> int:
        identity = messages.LeaveGroupRequestMemberIdentity(
            member_id=member_id, group_instance_id=instance_id
        )
        return int(
            self.ask(messages.LeaveGroupRequest(group_id=GROUP, members=[identity]), 5).members[0].error_code
        )

    @property
    def classic_group(self) -> ClassicGroup:
        group = self.host.shard.groups[GROUP]
        assert isinstance(group, ClassicGroup)
        return group

    def form_classic(self, member_id: str = "", **fields: Any) -> str:
        """Form a stable classic group of one member, which has all partitions of t."""
        given = self.join_classic(member_id, **fields)
        if given.error_code == ErrorCode.MEMBER_ID_REQUIRED:
            given = self.join_classic(given.member_id, **fields)
        assert given.error_code == 0
        everything = write_assignment({"t": [0, 1, 2, 3, 4, 5]}, 3)
        assignment = messages.SyncGroupRequestSyncGroupRequestAssignment(
            member_id=given.member_id, assignment=everything
        )
        instance_id = fields.get("group_instance_id")
        synced = self.sync(
            given.member_id,
            given.generation_id,
            assignments=[assignment],
            group_instance_id=instance_id,
            protocol_type=fields.get("protocol_type", "consumer"),
        )
        assert synced.error_code == 0
        assert self.classic_group.state is ClassicGroupState.STABLE
        return given.member_id
