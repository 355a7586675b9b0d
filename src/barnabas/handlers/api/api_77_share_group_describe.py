"""ShareGroupDescribe (key 77), v1.

Returns the epochs, members and assignments of share groups (KIP-932).

Behaviour
- GROUP_ID_NOT_FOUND for a missing group or one of another type.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.share.group import ShareGroup
from barnabas.coordinator.share.records import named_entries
from barnabas.handlers.api.gathered_groups import GROUP_OPERATIONS
from barnabas.handlers.api.share_requests import find_group, share_groups
from barnabas.handlers.request import RequestContext
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages
from barnabas.timing.steps import Steps

_Group = messages.ShareGroupDescribeResponseDescribedGroup


def handle(context: RequestContext, request: messages.ShareGroupDescribeRequest) -> None:
    share_groups(context)

    def describe(group_id: str) -> Steps[_Group]:
        group = (
            (yield from find_group(context, group_id)) if group_id else ApiError(ErrorCode.INVALID_GROUP_ID)
        )
        if isinstance(group, ApiError):
            return _failed(group_id, group)
        described = yield from describe_share_group(group, context.services.image)
        if request.include_authorized_operations:
            described.authorized_operations = GROUP_OPERATIONS
        return described

    def respond() -> Steps[None]:
        response = messages.ShareGroupDescribeResponse()
        for group_id in request.group_ids:
            response.groups.append((yield from describe(group_id)))
        entries = sum(len(one.subscribed_topic_names) for group in response.groups for one in group.members)
        yield from context.respond_large(response, entries)

    context.run(request, respond())


def describe_share_group(group: ShareGroup, image: MetadataImage) -> Steps[_Group]:
    described = _Group(
        group_id=group.group_id,
        group_state=group.state_name,
        group_epoch=group.epoch,
        assignment_epoch=group.assignment_epoch,
        assignor_name="simple",
    )
    for member_id, member in list(group.members.items()):
        rack_id, client_id, host, topics = member.subscription
        assigned = named_entries(member.assigned, messages.ShareGroupDescribeResponseTopicPartitions, image)
        described.members.append(
            messages.ShareGroupDescribeResponseMember(
                member_id=member_id,
                rack_id=rack_id,
                member_epoch=member.epoch,
                client_id=client_id,
                client_host=host,
                subscribed_topic_names=sorted(topics),
                assignment=messages.ShareGroupDescribeResponseAssignment(topic_partitions=assigned),
            )
        )
        yield None
    return described


def error_response(
    request: messages.ShareGroupDescribeRequest, error: ApiError, version: int
) -> messages.ShareGroupDescribeResponse:
    return messages.ShareGroupDescribeResponse(groups=[_failed(name, error) for name in request.group_ids])


def _failed(group_id: str, error: ApiError) -> _Group:
    return _Group(group_id=group_id, error_code=error.code, error_message=error.message)
