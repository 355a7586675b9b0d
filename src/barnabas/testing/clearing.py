"""Removes what tests have left on running brokers. Connections stay open, so shared clients keep working."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.client import admin, configs, groups, security, transactions
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.security.acls import AclFilter
from barnabas.testing.processes import wait_while

_MIN_ISR: Final = "min.insync.replicas"


@contextmanager
def _ignoring(*codes: ErrorCode) -> Iterator[None]:
    try:
        yield
    except BrokerError as error:
        if error.code not in codes:
            raise


def clear(
    client: Cluster,
    kept_users: Collection[str],
    config: Mapping[str, object],
    kept_topics: Collection[str],
    *,
    has_elr: bool = True,
) -> None:
    """Abort open transactions, and delete quotas, dynamic configs, ACLs, groups, users and topics.

    Args:
        kept_users, kept_topics: the users and topics that are not deleted.
        config: the settings that the brokers were started with.
        has_elr: whether eligible leader replicas (KIP-966) are enabled. The cluster's `min.insync.replicas`
            then cannot be deleted, so it is reset to its value in `config`.
    """
    for entity, values in security.list_quotas(client).items():
        security.alter_quotas(client, entity, dict.fromkeys(values))
    _clear_configs(client, str(config.get(_MIN_ISR, 1)) if has_elr else None)
    with _ignoring(ErrorCode.SECURITY_DISABLED):
        security.delete_acls(client, [AclFilter()])
    for user, mechanisms in security.list_users(client).items():
        for mechanism in () if user in kept_users else mechanisms:
            security.delete_credential(client, user, mechanism)
    wait_while(lambda: _abort_transactions(client))
    for topic in client.topics():
        if not topic.internal and topic.name not in kept_topics:
            with _ignoring(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
                admin.delete_topic(client, topic.name)
    for group in groups.list_groups(client):
        wait_while(partial(_delete_group, client, group.group_id))


def _clear_configs(client: Cluster, min_isr: str | None) -> None:
    """Delete the dynamic configs of brokers and groups.

    With eligible leader replicas (KIP-966), `min.insync.replicas` cannot be deleted, so it is set to
    `min_isr`.
    """
    brokers = ["", *map(str, client.broker_ids())]
    resources = [configs.Resource(kind=ConfigResourceType.BROKER, name=name) for name in brokers]
    for resource in resources + configs.list_resources(client, [ConfigResourceType.GROUP]):
        changes = [
            configs.Alteration(operation=configs.Operation.DELETE, name=one.name, value=None)
            for one in configs.describe(client, resource)
            if one.is_altered(resource.kind) and (min_isr is None or one.name != _MIN_ISR)
        ]
        if min_isr is not None and not resource.name:
            changes.append(configs.Alteration(operation=configs.Operation.SET, name=_MIN_ISR, value=min_isr))
        if changes:
            configs.alter(client, resource, changes)


def _abort_transactions(client: Cluster) -> list[str]:
    """Abort the open transactions by fencing their producers.

    Return a description of each transaction that was unfinished when the call began.
    """
    unfinished = transactions.list_transactions(client, ["Ongoing", "PrepareCommit", "PrepareAbort"])
    for one in unfinished:
        if one.state == "Ongoing":
            fence = m.InitProducerIdRequest(transactional_id=one.transactional_id, transaction_timeout_ms=1)
            client.request_broker(one.coordinator, ApiKey.INIT_PRODUCER_ID, fence)
    return [f"transaction {one.transactional_id!r} is {one.state}" for one in unfinished]


def _delete_group(client: Cluster, name: str) -> str | None:
    """Remove a group's members and delete it. Return an error message if a member rejoined."""
    try:
        group = groups.describe_group(client, name)
        for member in group.members:
            request = _leave_request(group, member)
            client.request_broker(group.coordinator, request.api_key, request)
        groups.delete_group(client, name)
    except BrokerError as error:
        if error.code == ErrorCode.NON_EMPTY_GROUP:
            return f"group {name!r} still has members; close its consumers"
        if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
            raise
    return None


def evict(client: Cluster, name: str, member_id: str) -> None:
    """Remove a member from its group, if it is still there."""
    group = groups.describe_group(client, name)
    for member in group.members:
        if member.member_id == member_id:
            request = _leave_request(group, member)
            client.request_broker(group.coordinator, request.api_key, request)


def _leave_request(group: groups.GroupInfo, member: groups.GroupMember) -> Any:
    if group.kind in ("share", "streams"):
        request = m.ShareGroupHeartbeatRequest if group.kind == "share" else m.StreamsGroupHeartbeatRequest
        return request(group_id=group.group_id, member_id=member.member_id, member_epoch=-1)
    identity = m.LeaveGroupRequestMemberIdentity(
        member_id=member.member_id, group_instance_id=member.instance_id
    )
    return m.LeaveGroupRequest(group_id=group.group_id, members=[identity])
