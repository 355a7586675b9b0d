"""Routes classic-protocol requests by group type.

A consumer group can have classic members during an upgrade, so both group types handle these requests.
JoinGroup and SyncGroup treat an empty consumer group as missing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.model.group import GroupClient, GroupType
from barnabas.coordinator.runtime.outcome import Outcome, Reply
from barnabas.protocol import messages

if TYPE_CHECKING:
    from barnabas.coordinator.groups.shard import GroupShard


def join(  # noqa: PLR0917 - as the parts take them
    shard: GroupShard,
    client: GroupClient,
    request: messages.JoinGroupRequest,
    api_version: int,
    now_ms: int,
    reply: Reply[messages.JoinGroupResponse],
) -> Outcome[messages.JoinGroupResponse]:
    reaches_consumers = (
        _is_consumer_group(shard, request.group_id) and not shard.groups[request.group_id].is_empty
    )
    if reaches_consumers and shard.classic.check_join(request) is ErrorCode.NONE:
        return shard.consumers.join(client, request, api_version, now_ms, reply)
    return shard.classic.join(client, request, api_version, now_ms, reply)


def sync(  # noqa: PLR0917 - as the parts take them
    shard: GroupShard,
    client: GroupClient,
    request: messages.SyncGroupRequest,
    api_version: int,
    now_ms: int,
    reply: Reply[messages.SyncGroupResponse],
) -> Outcome[messages.SyncGroupResponse]:
    if _is_consumer_group(shard, request.group_id) and not shard.groups[request.group_id].is_empty:
        return shard.consumers.sync(client, request, api_version, now_ms, reply)
    return shard.classic.sync(client, request, api_version, now_ms, reply)


def heartbeat(
    shard: GroupShard,
    client: GroupClient,
    request: messages.HeartbeatRequest,
    api_version: int,
    now_ms: int,
) -> Outcome[messages.HeartbeatResponse]:
    """Route a Heartbeat by group type. Raises ApiError if the member or its generation is invalid."""
    if _is_consumer_group(shard, request.group_id):
        return shard.consumers.classic_heartbeat(client, request, api_version, now_ms)
    return shard.classic.heartbeat(client, request, api_version, now_ms)


def leave(
    shard: GroupShard,
    client: GroupClient,
    request: messages.LeaveGroupRequest,
    api_version: int,
    now_ms: int,
) -> Outcome[messages.LeaveGroupResponse]:
    """Route a LeaveGroup by group type. `request.members` must be filled in for every version."""
    if _is_consumer_group(shard, request.group_id):
        return shard.consumers.leave(client, request, api_version, now_ms)
    return shard.classic.leave(client, request, api_version, now_ms)


def _is_consumer_group(shard: GroupShard, group_id: str) -> bool:
    group = shard.groups.get(group_id)
    return group is not None and group.type is GroupType.CONSUMER
