"""The records of share groups in `__consumer_offsets` (types 10 to 15): building and replaying them."""

from collections.abc import Callable, Iterable
from typing import Any

from barnabas.coordinator.assignors.assignments import Partitions
from barnabas.coordinator.consumer.epoch_group import FIRST_EPOCH
from barnabas.coordinator.consumer.replay import group_to_replay
from barnabas.coordinator.model.group import Group
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.coordinator.share.group import ShareGroup, ShareMember, Subscription
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages


def entries(partitions: Partitions, make: Callable[..., Any]) -> list[Any]:
    """Convert topic id -> partitions to a message's topic entries, built with `make`."""
    return [make(topic_id=key, partitions=sorted(numbers)) for key, numbers in partitions.items()]


def named_entries(partitions: Partitions, make: Callable[..., Any], image: MetadataImage) -> list[Any]:
    """Convert topic id -> partitions to a message's topic entries with names, omitting deleted topics."""
    return [
        make(topic_id=key, topic_name=image.topics_by_id[key].name, partitions=sorted(numbers))
        for key, numbers in partitions.items()
        if key in image.topics_by_id
    ]


def _partitions(topics: Iterable[Any]) -> Partitions:
    return {bytes(topic.topic_id): frozenset(topic.partitions) for topic in topics if topic.partitions}


def subscription_record(group_id: str, member_id: str, subscription: Subscription) -> CoordinatorRecord:
    rack_id, client_id, host, topics = subscription
    return CoordinatorRecord(
        messages.ShareGroupMemberMetadataKey(group_id=group_id, member_id=member_id),
        messages.ShareGroupMemberMetadataValue(
            rack_id=rack_id, client_id=client_id, client_host=host, subscribed_topic_names=sorted(topics)
        ),
    )


def epoch_record(group_id: str, epoch: int, metadata_hash: int) -> CoordinatorRecord:
    value = messages.ShareGroupMetadataValue(epoch=epoch, metadata_hash=metadata_hash)
    return CoordinatorRecord(messages.ShareGroupMetadataKey(group_id=group_id), value)


def target_epoch_record(group_id: str, epoch: int, now_ms: int) -> CoordinatorRecord:
    value = messages.ShareGroupTargetAssignmentMetadataValue(
        assignment_epoch=epoch, assignment_timestamp=now_ms
    )
    return CoordinatorRecord(messages.ShareGroupTargetAssignmentMetadataKey(group_id=group_id), value)


def target_record(group_id: str, member_id: str, target: Partitions) -> CoordinatorRecord:
    topics = entries(target, messages.ShareGroupTargetAssignmentMemberValueTopicPartition)
    return CoordinatorRecord(
        messages.ShareGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id),
        messages.ShareGroupTargetAssignmentMemberValue(topic_partitions=topics),
    )


def assignment_record(
    group_id: str, member_id: str, epoch: int, previous_epoch: int, assigned: Partitions
) -> CoordinatorRecord:
    topics = entries(assigned, messages.ShareGroupCurrentMemberAssignmentValueTopicPartitions)
    return CoordinatorRecord(
        messages.ShareGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member_id),
        messages.ShareGroupCurrentMemberAssignmentValue(
            member_epoch=epoch, previous_member_epoch=previous_epoch, assigned_partitions=topics
        ),
    )


def member_tombstones(group_id: str, member_id: str) -> list[CoordinatorRecord]:
    keys = (
        messages.ShareGroupCurrentMemberAssignmentKey,
        messages.ShareGroupTargetAssignmentMemberKey,
        messages.ShareGroupMemberMetadataKey,
    )
    return [CoordinatorRecord(key(group_id=group_id, member_id=member_id), None) for key in keys]


def state_record(group: ShareGroup, image: MetadataImage) -> CoordinatorRecord:
    make = messages.ShareGroupStatePartitionMetadataValueTopicPartitionsInfo
    value = messages.ShareGroupStatePartitionMetadataValue(
        initializing_topics=named_entries(group.initializing, make, image),
        initialized_topics=named_entries(group.initialized, make, image),
        deleting_topics=[
            messages.ShareGroupStatePartitionMetadataValueTopicInfo(topic_id=key, topic_name=topic.name)
            for key in sorted(group.deleting)
            if (topic := image.topics_by_id.get(key))
        ],
    )
    return CoordinatorRecord(messages.ShareGroupStatePartitionMetadataKey(group_id=group.group_id), value)


def replay(groups: dict[str, Group], key: Any, value: Any) -> None:
    """Apply a share group record, by the rule in `consumer/replay.py`."""
    group: ShareGroup | None = group_to_replay(groups, ShareGroup, key.group_id, value)
    if group is None:
        return
    if value is None:
        _replay_tombstone(groups, group, key)
    elif isinstance(value, messages.ShareGroupCurrentMemberAssignmentValue):
        member = group.members.setdefault(key.member_id, ShareMember())
        member.epoch, member.previous_epoch = value.member_epoch, value.previous_member_epoch
        member.assigned = _partitions(value.assigned_partitions)
        return
    elif isinstance(value, messages.ShareGroupMemberMetadataValue):
        group.members.setdefault(key.member_id, ShareMember()).subscription = Subscription(
            value.rack_id, value.client_id, value.client_host, frozenset(value.subscribed_topic_names)
        )
    elif isinstance(value, messages.ShareGroupMetadataValue):
        group.epoch, group.metadata_hash = value.epoch, value.metadata_hash
        if group.assignment_epoch > group.epoch:  # stale, from a deleted group with this id
            group.assignment_epoch, group.assigned_ms = FIRST_EPOCH, 0
    elif isinstance(value, messages.ShareGroupTargetAssignmentMetadataValue):
        group.assignment_epoch, group.assigned_ms = value.assignment_epoch, value.assignment_timestamp
    elif isinstance(value, messages.ShareGroupTargetAssignmentMemberValue):
        group.targets[key.member_id] = _partitions(value.topic_partitions)
    else:
        group.initializing = _partitions(value.initializing_topics)
        group.initialized = _partitions(value.initialized_topics)
        group.deleting = frozenset(bytes(topic.topic_id) for topic in value.deleting_topics)
    group.is_settled = False


def _replay_tombstone(groups: dict[str, Group], group: ShareGroup, key: Any) -> None:
    if isinstance(key, messages.ShareGroupMemberMetadataKey):
        group.members.pop(key.member_id, None)
    elif isinstance(key, messages.ShareGroupTargetAssignmentMetadataKey):
        group.assignment_epoch, group.assigned_ms = FIRST_EPOCH, 0
    elif isinstance(key, messages.ShareGroupTargetAssignmentMemberKey):
        group.targets.pop(key.member_id, None)
    elif isinstance(key, messages.ShareGroupStatePartitionMetadataKey):
        group.initializing, group.initialized, group.deleting = {}, {}, frozenset()
    elif isinstance(key, messages.ShareGroupMetadataKey):
        del groups[group.group_id]
