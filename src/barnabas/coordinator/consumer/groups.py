"""The consumer groups of one shard (KIP-848): entry points for requests and replay.

An operation reads the state and returns records. Only `replay` changes a group's persistent state, so a
live coordinator and a loading one share one code path.

Reading order: member, group, heartbeat, update, reconcile, core, resolution, classic, migration, replay.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from barnabas.coordinator.consumer import classic as consumer_group_classic
from barnabas.coordinator.consumer import heartbeat as consumer_group_heartbeat
from barnabas.coordinator.consumer import replay as consumer_group_replay
from barnabas.coordinator.consumer.core import ConsumerGroupCore
from barnabas.coordinator.consumer.description import describe_in_steps
from barnabas.coordinator.consumer.epoch_group import ConsumerGroupState
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.member import MemberState
from barnabas.coordinator.model.group import Group, GroupClient, GroupContext
from barnabas.coordinator.runtime.outcome import Outcome, Reply
from barnabas.protocol import messages
from barnabas.protocol.structures import Message
from barnabas.timing.steps import Steps

if TYPE_CHECKING:
    from barnabas.coordinator.classic.groups import ClassicGroups
    from barnabas.metadata.image_types import MetadataDelta


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsumerGroupStatistics:
    """Counts of a shard's consumer groups by state, their members, and epoch bumps since it was loaded."""

    groups: dict[ConsumerGroupState, int]
    members: int
    rebalances: int


class ConsumerGroups:
    """The consumer groups of a shard, including their classic-protocol members.

    Args:
        groups: all groups of the shard by id, including other group types.
        classic: takes over downgraded groups.
    """

    __slots__ = ("_core", "_is_loaded", "_rebalances")

    def __init__(self, context: GroupContext, groups: dict[str, Group], classic: ClassicGroups) -> None:
        self._core = ConsumerGroupCore(context, groups, classic)
        self._is_loaded = False
        self._rebalances = 0

    # Requests. Errors are raised as an ApiError with the message for the response.

    def heartbeat(
        self,
        client: GroupClient,
        request: messages.ConsumerGroupHeartbeatRequest,
        api_version: int,
        now_ms: int,
    ) -> Outcome[messages.ConsumerGroupHeartbeatResponse]:
        """Join (epoch 0), heartbeat, or leave (-1; -2 for a static member that will return); KIP-848.

        Raises:
            ApiError: INVALID_REQUEST, UNSUPPORTED_ASSIGNOR, GROUP_ID_NOT_FOUND, GROUP_MAX_SIZE_REACHED,
                UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH, UNRELEASED_INSTANCE_ID, FENCED_INSTANCE_ID,
                INVALID_REGULAR_EXPRESSION.
        """
        return consumer_group_heartbeat.heartbeat(self._core, client, request, api_version, now_ms)

    def describe_in_steps(self, group_id: str) -> Steps[messages.ConsumerGroupDescribeResponseDescribedGroup]:
        """Return a generator that describes one group a member at a time, or raise GROUP_ID_NOT_FOUND."""
        return describe_in_steps(self._core, group_id)

    def join(
        self,
        client: GroupClient,
        request: messages.JoinGroupRequest,
        api_version: int,
        now_ms: int,
        reply: Reply[messages.JoinGroupResponse],  # noqa: ARG002 - classic groups answer later, these do not
    ) -> Outcome[messages.JoinGroupResponse]:
        """Handle a JoinGroup from a classic-protocol member of a consumer group.

        Raises:
            ApiError: INCONSISTENT_GROUP_PROTOCOL, GROUP_MAX_SIZE_REACHED, UNKNOWN_MEMBER_ID,
                FENCED_INSTANCE_ID.
        """
        return consumer_group_classic.join(self._core, client, request, api_version, now_ms)

    def sync(
        self,
        client: GroupClient,  # noqa: ARG002
        request: messages.SyncGroupRequest,
        api_version: int,  # noqa: ARG002
        now_ms: int,  # noqa: ARG002
        reply: Reply[messages.SyncGroupResponse],  # noqa: ARG002
    ) -> Outcome[messages.SyncGroupResponse]:
        """Handle a SyncGroup from a classic-protocol member of a consumer group.

        Raises:
            ApiError: UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID, ILLEGAL_GENERATION, INCONSISTENT_GROUP_PROTOCOL,
                REBALANCE_IN_PROGRESS.
        """
        return consumer_group_classic.sync(self._core, request)

    def classic_heartbeat(
        self,
        client: GroupClient,  # noqa: ARG002
        request: messages.HeartbeatRequest,
        api_version: int,  # noqa: ARG002
        now_ms: int,  # noqa: ARG002
    ) -> Outcome[messages.HeartbeatResponse]:
        """Handle a Heartbeat from a classic-protocol member of a consumer group.

        Raises:
            ApiError: UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID, ILLEGAL_GENERATION.
        """
        return consumer_group_classic.heartbeat(self._core, request)

    def leave(
        self,
        client: GroupClient,  # noqa: ARG002
        request: messages.LeaveGroupRequest,
        api_version: int,  # noqa: ARG002
        now_ms: int,
    ) -> Outcome[messages.LeaveGroupResponse]:
        """Handle a LeaveGroup for a consumer group. Admin tools use it for members of either protocol."""
        return consumer_group_classic.leave(self._core, request, now_ms)

    def remove_all_members(self, group: ConsumerGroup, now_ms: int) -> Outcome[None]:
        return self._core.remove_members(group, list(group.members.values()), now_ms)

    # Shard lifecycle

    def replay(self, key: Message, value: Message | None) -> None:
        """Apply a consumer group record (types 3 to 8 and 16), during loading or right after its append."""
        consumer_group_replay.replay(self._core.groups, key, value)
        if self._is_loaded and isinstance(value, messages.ConsumerGroupMetadataValue):
            self._rebalances += 1
        elif isinstance(key, messages.ConsumerGroupTargetAssignmentMetadataKey):
            self._core.assigner.drop_result(key.group_id)

    def loaded(self, now_ms: int) -> None:  # noqa: ARG002 - as all parts of a shard
        """Restart every member's session and revocation timeout; none could heartbeat during loading."""
        self._is_loaded = True
        for group in self._core.all():
            group.drop_stale_targets()
            for member in group.members.values():
                classic = member.classic
                self._core.start_session(
                    group.group_id, member.member_id, None if classic is None else classic.session_timeout_ms
                )
                if member.state is MemberState.UNREVOKED_PARTITIONS:
                    self._core.start_rebalance_timeout(group.group_id, member)

    def metadata_changed(self, delta: MetadataDelta, now_ms: int) -> None:  # noqa: ARG002
        """Mark groups whose subscribed topics changed, so that the next heartbeat rehashes their metadata."""
        self._core.topics_created += len(delta.topics_created)
        names = self._core.topics.changed(delta)
        if not names:
            return
        for group in self._core.all():
            topics = group.subscriptions.topics
            if any(name in topics for name in names):
                group.checked_at_epoch = None

    @property
    def rebalances(self) -> int:
        """Group epoch bumps since the shard was loaded."""
        return self._rebalances

    def statistics(self) -> ConsumerGroupStatistics:
        groups = dict.fromkeys(ConsumerGroupState, 0)
        members = 0
        for group in self._core.all():
            groups[group.state] += 1
            members += len(group.members)
        return ConsumerGroupStatistics(groups=groups, members=members, rebalances=self._rebalances)
