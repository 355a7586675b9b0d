"""A share group and its members. Only `records.replay` changes their persistent state."""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.assignors.assignments import Partitions
from barnabas.coordinator.model.group import GroupType
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages


class Subscription(NamedTuple):
    """A member's metadata and subscribed topics."""

    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: frozenset[str] = frozenset()


@dataclass(slots=True)
class ShareMember:
    """A share group member. Nothing is revoked, so it reaches its target assignment in one step."""

    subscription: Subscription = field(default_factory=Subscription)
    epoch: int = 0
    previous_epoch: int = -1
    assigned: Partitions = field(default_factory=dict)


@dataclass(slots=True)
class ShareGroup:
    """A share group (KIP-932). Implements `Group`, but has no committed offsets and does not expire.

    Attributes:
        initializing, initialized, deleting: partitions whose state in the share coordinator is being created,
            exists or (topic ids) is being deleted. Only initialized partitions are assigned.
        is_settled: heartbeats need not recheck topic metadata. Not stored.
        lacks_state: subscribed partitions were uninitialized at the last check. Not stored.
    """

    group_id: str
    epoch: int = 1
    metadata_hash: int = 0
    assignment_epoch: int = 1
    assigned_ms: int = 0
    members: dict[str, ShareMember] = field(default_factory=dict)
    targets: dict[str, Partitions] = field(default_factory=dict)
    initializing: Partitions = field(default_factory=dict)
    initialized: Partitions = field(default_factory=dict)
    deleting: frozenset[bytes] = frozenset()
    is_settled: bool = False
    lacks_state: bool = False

    type = GroupType.SHARE
    protocol_type = "share"

    @property
    def state_name(self) -> str:
        return "Stable" if self.members else "Empty"

    @property
    def is_empty(self) -> bool:
        return not self.members

    @property
    def member_count(self) -> int:
        return len(self.members)

    def topics(self, without: str = "") -> frozenset[str]:
        """Return the topics that members subscribe to, ignoring the member whose id is `without`."""
        distinct = {member.subscription.topics for name, member in self.members.items() if name != without}
        return frozenset().union(*distinct)

    def uninitialized(self, topics: Iterable[str], image: MetadataImage) -> Partitions:
        """Return the partitions of these topics that the group has no state for."""
        return {
            topic.topic_id: missing
            for name in topics
            if (topic := image.topics.get(name))
            and (missing := frozenset(topic.partitions).difference(self.initialized.get(topic.topic_id, ())))
        }

    def check_offset_commit(self, *_args: object, **_options: object) -> None:
        self.check_offset_delete()

    def check_offset_fetch(self, member_id: str | None, member_epoch: int) -> None:
        """Do nothing: OffsetFetch is allowed, and finds no offsets for a share group."""

    def check_offset_delete(self) -> None:
        raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {self.group_id} is not a consumer group.")

    def check_delete(self) -> None:
        if self.members:
            raise ApiError(ErrorCode.NON_EMPTY_GROUP, "The group is not empty.")

    def is_subscribed_to(self, topic: str) -> bool:
        return any(topic in member.subscription.topics for member in self.members.values())

    def offsets_expire_since_ms(self, commit_ms: int) -> int:
        return commit_ms

    def heartbeat_noted(self, member_id: str) -> None:
        """Do nothing: only heartbeats extend a share member's session."""

    def tombstones(self) -> list[CoordinatorRecord]:
        keys = (
            messages.ShareGroupTargetAssignmentMetadataKey,
            messages.ShareGroupStatePartitionMetadataKey,
            messages.ShareGroupMetadataKey,
        )
        return [CoordinatorRecord(key(group_id=self.group_id), None) for key in keys]
