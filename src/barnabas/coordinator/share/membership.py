"""Heartbeats, sessions and assignment for the share groups of one `GroupShard`."""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

import logging
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.removals import Removal
from barnabas.coordinator.assignors.assignments import MemberSpec, Partitions
from barnabas.coordinator.assignors.simple import assign_simple
from barnabas.coordinator.consumer.assigning import Assigner
from barnabas.coordinator.consumer.topics import GroupTopics
from barnabas.coordinator.model.group import Group, GroupClient, GroupContext
from barnabas.coordinator.model.history import Kind, MemberChange
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.coordinator.share import records
from barnabas.coordinator.share.group import ShareGroup, ShareMember, Subscription
from barnabas.metadata.image import MetadataDelta
from barnabas.protocol import messages

_log = logging.getLogger(__name__)

_JOIN_EPOCH: Final = 0
_LEAVE_EPOCH: Final = -1
_SESSION: Final = "share session"
_REFUSED: Final = "share state refused"

_REFUSED_PAUSE_MS: Final = 10_000

_PENDING_INTERVAL_MS: Final = 250
"""The heartbeat interval of a member that waits for its first partitions."""


class ShareMembership:
    """Handles heartbeats, sessions and assignment for a shard's share groups. Failures raise ApiError."""

    def __init__(self, context: GroupContext, groups: dict[str, Group]) -> None:
        self._context = context
        self._groups = groups
        self._topics = GroupTopics(context.image)
        self._assigner = Assigner(context)
        self.replay = partial(records.replay, groups)

    def group(self, group_id: str, *, create: bool = False, kind: str = "Group") -> ShareGroup:
        """Return a share group, or raise GROUP_ID_NOT_FOUND.

        With `create`, a missing group is created, but joins the shard only when its record is replayed.
        """
        group = self._groups.get(group_id)
        if group is None and create:
            return ShareGroup(group_id)
        if group is None:
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"{kind} {group_id} not found.")
        if not isinstance(group, ShareGroup):
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} is not a share group.")
        return group

    def uninitialized(self, group: ShareGroup, topics: Iterable[str]) -> Partitions:
        """Return the partitions of these topics that the group has no state for."""
        return group.uninitialized(topics, self._context.image)

    def heartbeat(
        self,
        client: GroupClient,
        request: messages.ShareGroupHeartbeatRequest,
        now_ms: int,
        initialize: Callable[[str], None],
    ) -> Outcome[messages.ShareGroupHeartbeatResponse]:
        """Handle a ShareGroupHeartbeat; call `initialize(group id)` if partitions still need share state."""
        _validate(request)
        group_id, member_id = request.group_id, request.member_id
        response = messages.ShareGroupHeartbeatResponse(member_id=member_id, member_epoch=_LEAVE_EPOCH)
        if request.member_epoch == _LEAVE_EPOCH:
            group = self.group(group_id)
            self._note(group_id, member_id, _member(group, request).subscription, "left")
            return self._remove(group, member_id, response)
        config = self._context.config_of(group_id).share
        group = self.group(group_id, create=request.member_epoch == _JOIN_EPOCH, kind="Share group")
        if member_id not in group.members and len(group.members) >= config.max_size:
            raise ApiError(
                ErrorCode.GROUP_MAX_SIZE_REACHED,
                f"The share group has reached its maximum capacity of {config.max_size} members.",
            )
        member = _member(group, request)
        if member_id not in group.members:
            self._context.check_memory(is_new_group=group_id not in self._groups)
        before, names = member.subscription, request.subscribed_topic_names
        topics = before.topics if names is None else frozenset(names)
        subscription = Subscription(request.rack_id or before.rack_id, client.client_id, client.host, topics)
        made = (
            [] if subscription == before else [records.subscription_record(group_id, member_id, subscription)]
        )

        epoch = group.epoch
        if made or not group.is_settled:
            epoch = self._next_epoch(group, group.topics(member_id) | topics, topics != before.topics, made)
        target_epoch, targets = group.assignment_epoch, group.targets
        if epoch > target_epoch and not 0 <= now_ms - group.assigned_ms < config.assignment_interval_ms:
            computed = self._assign(group, {member_id: topics})
            if computed is not None:
                made += [
                    records.target_record(group_id, name, new)
                    for name, new in computed.items()
                    if new != targets.get(name)
                ]
                made.append(records.target_epoch_record(group_id, epoch, now_ms))
                target_epoch, targets = epoch, computed

        assigned = member.assigned
        # A deleted topic is revoked at once, even while the assignment interval delays the next target.
        has_deleted = not assigned.keys() <= self._context.image.topics_by_id.keys()
        if member.epoch != target_epoch or topics != before.topics or has_deleted:
            topic_ids = self._topics.topic_ids(topics)
            assigned = {
                key: numbers for key, numbers in targets.get(member_id, {}).items() if key in topic_ids
            }
            made.append(records.assignment_record(group_id, member_id, target_epoch, member.epoch, assigned))
        if names is not None or assigned != member.assigned:
            entries = records.entries(assigned, messages.ShareGroupHeartbeatResponseTopicPartitions)
            response.assignment = messages.ShareGroupHeartbeatResponseAssignment(topic_partitions=entries)
        response.member_epoch, response.heartbeat_interval_ms = target_epoch, config.heartbeat_interval_ms
        if not (assigned or config.is_strict) and (group.lacks_state or epoch > target_epoch):
            response.heartbeat_interval_ms = min(config.heartbeat_interval_ms, _PENDING_INTERVAL_MS)
        if request.member_epoch == _JOIN_EPOCH:
            self._note(group_id, member_id, subscription, "joined")
        self._start_session(group_id, member_id)

        def appended(error: ApiError | None) -> None:
            if (
                error is None
                and group.lacks_state
                and not self._context.timers.is_scheduled((_REFUSED, group_id))
            ):
                initialize(group_id)

        return Outcome(records=made, response=response, appended=appended)

    def pause_initialization(self, group_id: str) -> None:
        """Keep heartbeats from initializing a group's state for a while, because it would fail again."""
        self._context.timers.schedule((_REFUSED, group_id), _REFUSED_PAUSE_MS, lambda _: Outcome())

    def _next_epoch(
        self, group: ShareGroup, topics: Iterable[str], is_changed: bool, made: list[CoordinatorRecord]
    ) -> int:
        """Return the group epoch; if subscriptions or topics changed, bump it, adding a record to `made`."""
        metadata_hash = self._topics.metadata_hash(topics)
        group.lacks_state = bool(self.uninitialized(group, topics))
        group.is_settled = not (
            is_changed or metadata_hash != group.metadata_hash or self._has_unassigned(group, topics)
        )
        if group.is_settled:
            return group.epoch
        made.append(records.epoch_record(group.group_id, group.epoch + 1, metadata_hash))
        return group.epoch + 1

    def _has_unassigned(self, group: ShareGroup, names: Iterable[str]) -> bool:
        """Whether the target assignment of the group's epoch lacks initialized partitions of these topics."""
        if group.epoch != group.assignment_epoch:
            return False
        assigned: dict[bytes, set[int]] = {}
        for target in group.targets.values():
            for topic_id, numbers in target.items():
                assigned.setdefault(topic_id, set()).update(numbers)
        return any(
            not assigned.get(key, set()).issuperset(group.initialized.get(key, ()))
            for key in self._topics.topic_ids(names)
        )

    def _assign(
        self, group: ShareGroup, changed: Mapping[str, frozenset[str]]
    ) -> dict[str, Partitions] | None:
        if self._assigner.is_running(group.group_id):
            return None
        topics = {**{name: member.subscription.topics for name, member in group.members.items()}, **changed}
        ids = {names: self._topics.topic_ids(names) for names in set(topics.values())}
        members = {
            name: MemberSpec(topic_ids=ids[names], target=dict(group.targets.get(name, {})))
            for name, names in topics.items()
        }
        size = sum(len(numbers) + len(members) for numbers in group.initialized.values())
        work = partial(assign_simple, members, dict(group.initialized))
        return self._assigner.run(group.group_id, work, size)

    def _start_session(self, group_id: str, member_id: str) -> None:
        def expire(_now_ms: int) -> Outcome[None]:
            group = self._groups.get(group_id)
            if not isinstance(group, ShareGroup) or member_id not in group.members:
                return Outcome()
            _log.info("share group %r: the session of member %r expired", group_id, member_id)
            self._note(group_id, member_id, group.members[member_id].subscription, "removed")
            return self._remove(group, member_id, None)

        timeout_ms = self._context.config_of(group_id).share.session_timeout_ms
        self._context.start_timeout((_SESSION, group_id, member_id), timeout_ms, expire)

    def _note(self, group_id: str, member_id: str, subscription: Subscription, kind: Kind) -> None:
        identity = member_id, subscription.client_id, subscription.client_host
        reason = Removal.SESSION_EXPIRED if kind == "removed" else ""
        change = MemberChange(self._context.clock.steady_ms(), kind, *identity, -1, reason, "")
        self._context.history.note(group_id, change, subscription.topics)

    def _remove(self, group: ShareGroup, member_id: str, response: Any) -> Outcome[Any]:
        group_id, epoch = group.group_id, group.epoch + 1
        made = records.member_tombstones(group_id, member_id)
        metadata_hash = self._topics.metadata_hash(group.topics(member_id))
        made.append(records.epoch_record(group_id, epoch, metadata_hash))
        if len(group.members) == 1:
            made.append(records.target_epoch_record(group_id, epoch, 0))
        cancel = partial(self._context.timers.cancel, (_SESSION, group_id, member_id))
        return Outcome(records=made, response=response, replayed=cancel)

    def loaded(self) -> None:
        """Start a full session timeout for every member after loading."""
        for group in self._share_groups():
            for member_id in group.members:
                self._start_session(group.group_id, member_id)

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """If topics or partitions changed, make each group recheck its topics at its next heartbeat."""
        if delta.topics_deleted or delta.partitions_changed:
            for group in self._share_groups():
                group.is_settled = False

    def _share_groups(self) -> list[ShareGroup]:
        return [group for group in self._groups.values() if isinstance(group, ShareGroup)]


def _validate(request: messages.ShareGroupHeartbeatRequest) -> None:
    for name, value in (
        ("MemberId", request.member_id),
        ("GroupId", request.group_id),
        ("RackId", request.rack_id),
    ):
        if value is not None and not value.strip():
            raise ApiError(ErrorCode.INVALID_REQUEST, f"{name} can't be empty.")
    if request.member_epoch == _JOIN_EPOCH and not request.subscribed_topic_names:
        raise ApiError(ErrorCode.INVALID_REQUEST, "SubscribedTopicNames must be set in first request.")
    if request.member_epoch < _LEAVE_EPOCH:
        raise ApiError(ErrorCode.INVALID_REQUEST, "MemberEpoch is invalid.")


def _member(group: ShareGroup, request: messages.ShareGroupHeartbeatRequest) -> ShareMember:
    """Return the member that sent a heartbeat, or raise UNKNOWN_MEMBER_ID or FENCED_MEMBER_EPOCH.

    Its previous epoch is accepted, because it may have missed a response.
    """
    member, epoch = group.members.get(request.member_id), request.member_epoch
    if epoch == _JOIN_EPOCH:
        return member or ShareMember()
    if member is None:
        raise ApiError(
            ErrorCode.UNKNOWN_MEMBER_ID,
            f"Member {request.member_id} is not a member of group {group.group_id}.",
        )
    if epoch not in (_LEAVE_EPOCH, member.epoch, member.previous_epoch):
        raise ApiError(
            ErrorCode.FENCED_MEMBER_EPOCH,
            f"The member epoch is {member.epoch}, not {epoch}. The member must rejoin.",
        )
    return member
