"""A consumer group member, and how its records update it.

Members are immutable. An operation builds a changed copy and writes its records, and the group changes when
they are replayed. A failed append therefore changes nothing, and detecting a change is a comparison.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from types import MappingProxyType
from typing import Final

from barnabas.coordinator.runtime.copies import replace
from barnabas.protocol import messages

LEAVE_EPOCH: Final = -1
STATIC_LEAVE_EPOCH: Final = -2
"""The epoch of a static member that has left temporarily and keeps its partitions."""

PartitionEpochs = Mapping[bytes, Mapping[int, int]]
"""Topic id -> partition -> the member epoch at which it was assigned. Immutable."""

NO_PARTITIONS: Final[PartitionEpochs] = MappingProxyType({})


class MemberState(Enum):
    """A member's reconciliation state, numbered as in record type 8."""

    STABLE = 0
    """Owns the target assignment of its epoch."""
    UNREVOKED_PARTITIONS = 1
    """Must revoke partitions and has not acknowledged that yet."""
    UNRELEASED_PARTITIONS = 2
    """Waits for partitions that other members still own."""
    UNKNOWN = 127
    """Written by a newer broker; the member must rejoin."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClassicProtocol:
    """A protocol that a classic member supports, with its subscription as metadata."""

    name: str
    metadata: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class ClassicMetadata:
    session_timeout_ms: int
    protocols: tuple[ClassicProtocol, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class EpochMember:
    """An immutable member of a consumer group or a streams group.

    Attributes:
        member_epoch: 0 when joining, -2 after a temporary static leave, else the assignment epoch it has
            reached.
        previous_member_epoch: the epoch that its client may still send if a response was lost.
    """

    member_id: str
    member_epoch: int = 0
    previous_member_epoch: int = -1
    state: MemberState = MemberState.STABLE
    instance_id: str | None = None
    rack_id: str | None = None
    rebalance_timeout_ms: int = -1
    client_id: str = ""
    client_host: str = ""

    @property
    def uses_classic_protocol(self) -> bool:
        return False

    def is_reconciled_to(self, assignment_epoch: int) -> bool:
        return self.state is MemberState.STABLE and self.member_epoch == assignment_epoch


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsumerGroupMember(EpochMember):
    """An immutable member of a consumer group.

    Attributes:
        subscribed_topic_regex: empty for none.
        assigned: partitions that it owns and may keep.
        pending_revocation: partitions that it owns and must revoke.
        classic: set when it uses JoinGroup instead of ConsumerGroupHeartbeat.
    """

    subscribed_topic_names: frozenset[str] = frozenset()
    subscribed_topic_regex: str = ""
    server_assignor: str | None = None
    assigned: PartitionEpochs = field(default_factory=lambda: NO_PARTITIONS)
    pending_revocation: PartitionEpochs = field(default_factory=lambda: NO_PARTITIONS)
    classic: ClassicMetadata | None = None

    @property
    def uses_classic_protocol(self) -> bool:
        return self.classic is not None

    def assignment_epoch_of(self, topic_id: bytes, partition: int) -> int | None:
        """Return the epoch at which a partition was assigned; None unless the member still owns it."""
        for partitions in (self.assigned, self.pending_revocation):
            epoch = partitions.get(topic_id, {}).get(partition)
            if epoch is not None:
                return epoch
        return None

    def temporarily_left(self) -> ConsumerGroupMember:
        """Return this static member's state after a temporary leave.

        Assignment epochs are reset to 0, so that a client that returns with a low epoch can commit offsets
        for its partitions.
        """
        kept = {topic_id: dict.fromkeys(epochs, 0) for topic_id, epochs in self.assigned.items()}
        return replace(self, member_epoch=STATIC_LEAVE_EPOCH, assigned=kept, pending_revocation=NO_PARTITIONS)

    def with_metadata(self, value: messages.ConsumerGroupMemberMetadataValue) -> ConsumerGroupMember:
        """Return this member updated from a member metadata record (type 5)."""
        classic = None
        if value.classic_member_metadata is not None:
            classic = ClassicMetadata(
                session_timeout_ms=value.classic_member_metadata.session_timeout_ms,
                protocols=tuple(
                    ClassicProtocol(name=protocol.name, metadata=bytes(protocol.metadata))
                    for protocol in value.classic_member_metadata.supported_protocols
                ),
            )
        return replace(
            self,
            instance_id=value.instance_id,
            rack_id=value.rack_id,
            client_id=value.client_id,
            client_host=value.client_host,
            subscribed_topic_names=frozenset(value.subscribed_topic_names),
            subscribed_topic_regex=value.subscribed_topic_regex or "",
            rebalance_timeout_ms=value.rebalance_timeout_ms,
            server_assignor=value.server_assignor,
            classic=classic,
        )

    def with_current_assignment(
        self, value: messages.ConsumerGroupCurrentMemberAssignmentValue
    ) -> ConsumerGroupMember:
        """Return this member updated from a current assignment record (type 8)."""
        try:
            state = MemberState(value.state)
        except ValueError:
            state = MemberState.UNKNOWN
        return replace(
            self,
            member_epoch=value.member_epoch,
            previous_member_epoch=value.previous_member_epoch,
            state=state,
            assigned=_partition_epochs(value.assigned_partitions, value.member_epoch),
            pending_revocation=_partition_epochs(value.partitions_pending_revocation, value.member_epoch),
        )

    def without_current_assignment(self) -> ConsumerGroupMember:
        """Return this member after the tombstone of its current assignment (type 8)."""
        return replace(
            self,
            member_epoch=LEAVE_EPOCH,
            previous_member_epoch=LEAVE_EPOCH,
            assigned=NO_PARTITIONS,
            pending_revocation=NO_PARTITIONS,
        )


def _partition_epochs(
    topics: list[messages.ConsumerGroupCurrentMemberAssignmentValueTopicPartitions], member_epoch: int
) -> PartitionEpochs:
    """Return topic id -> partition -> assignment epoch from a current assignment record.

    Records before KIP-1251 have no epochs and use the member's.
    """
    default = max(member_epoch, 0)
    made: dict[bytes, Mapping[int, int]] = {}
    for topic in topics:
        epochs = topic.assignment_epochs
        if epochs is None or len(epochs) != len(topic.partitions):
            made[bytes(topic.topic_id)] = dict.fromkeys(topic.partitions, default)
        else:
            made[bytes(topic.topic_id)] = dict(zip(topic.partitions, epochs, strict=True))
    return made
