"""Builds ConsumerGroupDescribe responses."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Final

from barnabas.base.errors import ApiError
from barnabas.coordinator.assignors.assignments import Partitions
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.member import ConsumerGroupMember, PartitionEpochs
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages
from barnabas.timing.steps import StepRunner, Steps, map_in_steps

if TYPE_CHECKING:
    from barnabas.coordinator.consumer.core import ConsumerGroupCore

_CLASSIC_MEMBER: Final = 0
_CONSUMER_MEMBER: Final = 1


def describe(
    core: ConsumerGroupCore, group_ids: Iterable[str]
) -> list[messages.ConsumerGroupDescribeResponseDescribedGroup]:
    described = []

    def add(steps: Steps[messages.ConsumerGroupDescribeResponseDescribedGroup]) -> Steps[None]:
        described.append((yield from steps))

    for group_id in group_ids:
        try:
            StepRunner().run(add(describe_in_steps(core, group_id)))
        except ApiError as error:
            described.append(
                messages.ConsumerGroupDescribeResponseDescribedGroup(
                    group_id=group_id, error_code=error.code, error_message=error.message
                )
            )
    return described


def describe_in_steps(
    core: ConsumerGroupCore, group_id: str
) -> Steps[messages.ConsumerGroupDescribeResponseDescribedGroup]:
    """Return a generator that describes a snapshot of the group, in steps of a member or a few topics."""
    group = core.group(group_id)
    described = _described(group, core.config(group_id).group_consumer_assignors)
    members = [(member, group.target(member.member_id)) for member in group.members.values()]

    def add_members() -> Steps[messages.ConsumerGroupDescribeResponseDescribedGroup]:
        for member, target in members:
            described.members.append((yield from _member(member, target, core.context.image)))
            yield None
        return described

    return add_members()


def _described(
    group: ConsumerGroup, assignors: Sequence[str]
) -> messages.ConsumerGroupDescribeResponseDescribedGroup:
    return messages.ConsumerGroupDescribeResponseDescribedGroup(
        group_id=group.group_id,
        group_state=group.state_name,
        group_epoch=group.group_epoch,
        assignment_epoch=group.assignment_epoch,
        assignor_name=group.subscriptions.assignors.most_frequent(assignors) or assignors[0],
    )


def _member(
    member: ConsumerGroupMember, target: Partitions, image: MetadataImage
) -> Steps[messages.ConsumerGroupDescribeResponseMember]:
    return messages.ConsumerGroupDescribeResponseMember(
        member_id=member.member_id,
        instance_id=member.instance_id,
        rack_id=member.rack_id,
        member_epoch=member.member_epoch,
        client_id=member.client_id,
        client_host=member.client_host,
        subscribed_topic_names=sorted(member.subscribed_topic_names),
        subscribed_topic_regex=member.subscribed_topic_regex,
        assignment=(yield from _assignment([member.assigned, member.pending_revocation], image)),
        target_assignment=(yield from _assignment([target], image)),
        member_type=_CLASSIC_MEMBER if member.uses_classic_protocol else _CONSUMER_MEMBER,
    )


def _assignment(
    several: Sequence[PartitionEpochs | Partitions], image: MetadataImage
) -> Steps[messages.ConsumerGroupDescribeResponseAssignment]:
    def entry(topic_id: bytes) -> messages.ConsumerGroupDescribeResponseTopicPartitions | None:
        if (topic := image.topics_by_id.get(topic_id)) is None:
            return None
        numbers = sorted({number for partitions in several for number in partitions.get(topic_id, ())})
        return messages.ConsumerGroupDescribeResponseTopicPartitions(
            topic_id=topic_id, topic_name=topic.name, partitions=numbers
        )

    entries = yield from map_in_steps(entry, list(dict.fromkeys(chain(*several))))
    return messages.ConsumerGroupDescribeResponseAssignment(topic_partitions=list(filter(None, entries)))
