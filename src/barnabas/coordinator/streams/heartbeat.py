"""StreamsGroupHeartbeat, with which the threads of an application join, stay in and leave a group.

A null request field means unchanged. A heartbeat updates the member, checks the topology against the topics,
bumps the group epoch if either changed, assigns if that is due, and moves the member towards its target. Its
records are appended as one batch.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import SHARED_BATCH_TARGETS_SIZE_MAX
from barnabas.coordinator.classic.group import ClassicGroup
from barnabas.coordinator.consumer import checks
from barnabas.coordinator.consumer.checks import JOIN_EPOCH
from barnabas.coordinator.consumer.member import STATIC_LEAVE_EPOCH, MemberState
from barnabas.coordinator.model.group import GroupClient
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.coordinator.streams import records
from barnabas.coordinator.streams.description import partitions_by_endpoint
from barnabas.coordinator.streams.group import NO_OFFSETS, GroupMetadata, StreamsGroup, TaskOffsets
from barnabas.coordinator.streams.groups import StreamsGroups, changed_target_records
from barnabas.coordinator.streams.layout import Layout, Status
from barnabas.coordinator.streams.member import (
    NO_TASKS,
    StreamsGroupMember,
    Task,
    Tasks,
    endpoint_of,
    tags_of,
)
from barnabas.coordinator.streams.reconcile import reconcile
from barnabas.coordinator.streams.topology import InternalTopic, Topology, check_topology
from barnabas.protocol import messages

Request = messages.StreamsGroupHeartbeatRequest
Response = messages.StreamsGroupHeartbeatResponse

_QUOTED_CHARS_MAX = 255
"""Of a client's text in a message, whose own length is limited."""


class HeartbeatResult(NamedTuple):
    """The response, the internal topics to create for the client, and the endpoints to add, if any."""

    response: Response
    missing_topics: tuple[InternalTopic, ...] = ()
    endpoints: list[bytes] | None = None


def check_request(request: Request) -> None:
    """Raise INVALID_REQUEST or STREAMS_INVALID_TOPOLOGY for a heartbeat that no group could accept."""
    topology = request.topology
    if topology is not None and any(part.source_topic_regex for part in topology.subtopologies):
        raise _invalid("The streams protocol cannot subscribe by pattern; use group.protocol=classic.")
    if not request.member_id.strip():
        raise _invalid("The member id is empty.")
    checks.check_member_fields(request)
    owned = request.active_tasks, request.standby_tasks, request.warmup_tasks
    if request.member_epoch == JOIN_EPOCH:
        if any(tasks is None or tasks for tasks in owned):
            raise _invalid("A joining member must send empty lists of tasks.")
        if topology is None:
            raise _invalid("A joining member must send its topology.")
        check_topology(topology)
    elif topology is not None:
        raise _invalid("Only a joining member can send a topology.")
    elif len({tasks is None for tasks in owned}) > 1:
        raise _invalid("A member must report its active, standby and warm-up tasks together.")


def heartbeat(
    groups: StreamsGroups, client: GroupClient, request: Request, api_version: int, now_ms: int
) -> Outcome[HeartbeatResult]:
    """Handle a request that passed `check_request`: join (epoch 0), heartbeat, or leave (-1 or -2).

    Raises:
        ApiError: INVALID_REQUEST, STREAMS_INVALID_TOPOLOGY, GROUP_ID_NOT_FOUND, GROUP_MAX_SIZE_REACHED,
            UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH, UNRELEASED_INSTANCE_ID, FENCED_INSTANCE_ID,
            POLICY_VIOLATION.
    """
    if request.member_epoch < JOIN_EPOCH:
        return _leave(groups, request, now_ms)
    return _Heartbeat(groups, client, request, now_ms).run(api_version)


def _leave(groups: StreamsGroups, request: Request, now_ms: int) -> Outcome[HeartbeatResult]:
    group = groups.group(request.group_id)
    if group.members:
        # Also from a member that has been removed already: its error concerns the whole application.
        _note_shutdown(group, request)
    member = _known_member(group, request)
    groups.context.note_member(group.group_id, member, "left")
    result = HeartbeatResult(
        Response(member_id=member.member_id, member_epoch=request.member_epoch, status=[])
    )
    if request.member_epoch == STATIC_LEAVE_EPOCH:
        record = records.current_assignment_record(group.group_id, member.temporarily_left())
        return Outcome(records=[record], response=result)
    return replace(groups.remove_members(group, [member], now_ms), response=result)


def _known_member(group: StreamsGroup, request: Request) -> StreamsGroupMember:
    if request.instance_id is None:
        return group.member(request.member_id)
    return checks.known_static_member(group, request.member_id, request.instance_id)


def _note_shutdown(group: StreamsGroup, request: Request) -> None:
    if request.shutdown_application and group.shutdown_requester is None:
        group.shutdown_requester = request.member_id[:_QUOTED_CHARS_MAX]


class _Heartbeat:
    """One heartbeat of a member that joins or stays. Each step needs the unwritten results of the last."""

    def __init__(self, groups: StreamsGroups, client: GroupClient, request: Request, now_ms: int) -> None:
        self._groups, self._request, self._now_ms = groups, request, now_ms
        self._config = groups.config(request.group_id)
        self._records: list[CoordinatorRecord] = []
        self._status: list[tuple[Status, str]] = []
        self._is_joining = request.member_epoch == JOIN_EPOCH
        self._owned = None if request.active_tasks is None else Tasks.of(request)
        self._group = self._find_group()
        self._before = self._find_member()
        self._member = _updated_member(self._before, client, request)

    def run(self, api_version: int) -> Outcome[HeartbeatResult]:
        groups, group, request = self._groups, self._group, self._request
        member_changed = self._note_member()
        topology = self._topology()
        layout = groups.layout(group, topology)
        if layout.problem is None and self._owned is not None:
            _check_tasks(self._owned, layout)
        offsets = self._offsets(topology)
        epoch = self._group_epoch(topology, layout, bump=member_changed)
        if group.is_empty:
            groups.start_initial_delay(group.group_id)
        self._move_member(*self._target(topology, epoch, offsets))
        if self._is_joining:
            groups.context.note_member(group.group_id, self._member, "joined")
        groups.start_session(group.group_id, request.member_id, self._config.session_timeout_ms)
        _note_shutdown(group, request)
        response = self._response(topology, layout, api_version)
        is_informed = group.endpoints_epoch == request.endpoint_information_epoch
        result = HeartbeatResult(response, layout.missing, None if is_informed else [])

        def finish() -> None:
            """Runs once the member is written, so that its endpoint is encoded once for all heartbeats."""
            written = groups.group(request.group_id)
            if offsets is not None:
                groups.keep_offsets(written, request.member_id, offsets)
            if result.endpoints is not None:
                member = written.members[request.member_id]
                result.endpoints.extend(
                    partitions_by_endpoint(written, member, topology, groups.context.image)
                )

        if not self._records:
            finish()
        return Outcome(records=self._records, response=result, replayed=finish if self._records else None)

    def _find_group(self) -> StreamsGroup:
        """Return the group. A new one is not among the shard's groups until its records are replayed."""
        groups, request = self._groups, self._request
        if not self._is_joining:
            return groups.group(request.group_id, "Streams group")
        found = groups.groups.get(request.group_id)
        if found is None or (isinstance(found, ClassicGroup) and found.is_empty):
            self._records += [] if found is None else found.tombstones()
            group = StreamsGroup(request.group_id)
        else:
            group = groups.group(request.group_id)
        checks.check_size(group, self._config.max_size, request.member_id, request.instance_id)
        if request.member_id not in group.members:
            groups.context.check_memory(is_new_group=found is None)
        return group

    def _find_member(self) -> StreamsGroupMember:
        group, request = self._group, self._request
        if not self._is_joining:
            member = _known_member(group, request)
            if request.member_epoch != member.member_epoch:
                is_within = self._owned is not None and self._owned.is_within(member.assigned)
                checks.check_other_epoch(member, request.member_epoch, owns_only_assigned=is_within)
            return member
        left = group.static_member(request.instance_id)
        if left is None or request.instance_id is None:
            new = StreamsGroupMember(member_id=request.member_id, previous_member_epoch=JOIN_EPOCH)
            return group.members.get(request.member_id, new)
        checks.check_released(left, request.member_id, request.instance_id)
        member = replace(
            left, member_id=request.member_id, member_epoch=JOIN_EPOCH, previous_member_epoch=JOIN_EPOCH
        )
        self._records += (
            *records.member_tombstones(group.group_id, left.member_id),
            records.member_record(group.group_id, member),
            records.target_record(
                group.group_id, member.member_id, group.targets.get(left.member_id, NO_TASKS)
            ),
            records.current_assignment_record(group.group_id, member),
        )
        return member

    def _note_member(self) -> bool:
        """Add a member record if its metadata changed; return whether that calls for a new assignment."""
        before, member = self._before, self._member
        if member is before:
            return False
        self._records.append(records.member_record(self._group.group_id, member))
        # A static member that returns with another address or client id keeps its tasks.
        return self._request.instance_id is None or any(
            getattr(before, name) != getattr(member, name)
            for name in ("topology_epoch", "rack_id", "client_tags", "process_id")
        )

    def _topology(self) -> Topology:
        """Return the group's topology, which its first member sets."""
        known, sent = self._group.topology, self._request.topology
        if known is None:
            if sent is None:
                raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, "The group has no topology; join it again.")
            known = Topology.of(sent)
            self._group.layout = None
            self._records.append(records.topology_record(self._group.group_id, known))
        elif sent is not None and sent.epoch >= known.epoch and Topology.of(sent) != known:
            raise _invalid(
                "The topology of a streams group cannot be changed. Use a new application.id, or stop the "
                "application and delete the group, which also deletes its offsets."
            )
        if self._member.topology_epoch < known.epoch:
            detail = f"The member has topology epoch {self._member.topology_epoch}, the group {known.epoch}."
            self._status.append((Status.STALE_TOPOLOGY, detail))
        return known

    def _offsets(self, topology: Topology) -> TaskOffsets | None:
        """Return the member's task offsets if the request changes them."""
        sent = self._request.task_offsets, self._request.task_end_offsets
        if sent == (None, None):
            return None
        known = self._group.task_offsets.get(self._request.member_id, NO_OFFSETS)
        return TaskOffsets(
            *(old if new is None else _by_task(new, topology) for old, new in zip(known, sent, strict=True))
        )

    def _group_epoch(self, topology: Topology, layout: Layout, *, bump: bool) -> int:
        """Return the group epoch, bumped if `bump` is set or the topics or assignment configs changed."""
        group, config = self._group, self._config
        configs: tuple[tuple[str, str], ...] = (("num.standby.replicas", str(config.num_standby_replicas)),)
        if config.rack_aware_assignment_tags:
            configs += (("rack.aware.assignment.tags", ",".join(config.rack_aware_assignment_tags)),)
        validated_epoch = -1 if layout.problem else topology.epoch
        metadata = GroupMetadata(validated_epoch, configs, group.metadata.description_epochs)
        if not bump and metadata == group.metadata and layout.metadata_hash == group.metadata_hash:
            return group.group_epoch
        epoch = group.group_epoch + 1
        self._records.append(
            records.group_epoch_record(group.group_id, epoch, layout.metadata_hash, metadata)
        )
        return epoch

    def _target(self, topology: Topology, epoch: int, offsets: TaskOffsets | None) -> tuple[int, Tasks]:
        """Return the assignment epoch and the member's target, running the assignor if that is due."""
        group, member = self._group, self._member
        old = group.targets_with(member)
        delay = None
        if self._groups.is_delayed(group.group_id):
            delay = "The group waits for more members (streams.initial.rebalance.delay.ms)."
        elif group.assignment_epoch < epoch:
            if group.was_assigned_within(self._config.assignment_interval_ms, self._now_ms):
                delay = "The last assignment is too recent (streams.assignment.interval.ms)."
            else:
                reported = group.task_offsets | ({} if offsets is None else {member.member_id: offsets})
                new = self._groups.assign(group, topology, group.members_with(member), reported)
                if new is not None and self._add_targets(old, new, epoch):
                    return epoch, new[member.member_id]
                delay = "The assignment is being computed."
        if delay is not None:
            self._status.append((Status.ASSIGNMENT_DELAYED, delay))
        return group.assignment_epoch, old.get(member.member_id, NO_TASKS)

    def _add_targets(self, old: Mapping[str, Tasks], new: Mapping[str, Tasks], epoch: int) -> bool:
        """Add the records of new targets; return whether the member can move to its new target at once."""
        group = self._group
        size = sum([target.size for name, target in new.items() if target != old.get(name)])
        shares_batch = bool(self._records) or size <= SHARED_BATCH_TARGETS_SIZE_MAX
        # Large targets wait for another heartbeat if this member is still moving to its old target.
        if shares_batch or self._member.is_reconciled_to(group.assignment_epoch):
            self._records += changed_target_records(group.group_id, old, new)
            self._records.append(records.target_epoch_record(group.group_id, epoch, self._now_ms))
        return shares_batch

    def _move_member(self, target_epoch: int, target: Tasks) -> None:
        group, member = self._group, self._member
        if member.is_reconciled_to(target_epoch):
            return
        moved = reconcile(member, target_epoch, target, group.holders, self._owned)
        if moved == member:
            return
        self._member = moved
        self._records.append(records.current_assignment_record(group.group_id, moved))
        if moved.state is MemberState.UNREVOKED_PARTITIONS:
            self._groups.start_rebalance_timeout(group.group_id, moved)
        else:
            self._groups.end_rebalance(group.group_id, moved.member_id)

    def _response(self, topology: Topology, layout: Layout, api_version: int) -> Response:
        group, member, config, status = self._group, self._member, self._config, self._status
        if layout.problem is not None:
            status.append(layout.problem)
        if group.shutdown_requester is not None:
            detail = f"Member {group.shutdown_requester} had a fatal error and shuts the application down."
            status.append((Status.SHUTDOWN_APPLICATION, detail))
        tags = dict(member.client_tags)
        if api_version and (lacks := [tag for tag in config.rack_aware_assignment_tags if tag not in tags]):
            keys = ", ".join(f"client.tag.{tag}" for tag in lacks)[:_QUOTED_CHARS_MAX]
            status.append((Status.MISSING_CLIENT_TAGS, f"The group expects these to be set: {keys}."))
        tasks_changed = member.assigned != self._before.assigned
        # A client reports its tasks again after a lost response. Apache Kafka does not repeat that response's
        # tasks, so there they stay idle, or the member is fenced for not closing them.
        sends_tasks = self._is_joining or tasks_changed or self._owned not in (None, member.assigned)
        response = Response(
            member_id=member.member_id,
            member_epoch=member.member_epoch,
            heartbeat_interval_ms=config.heartbeat_interval_ms,
            task_offset_interval_ms=config.task_offset_interval_ms,
            acceptable_recovery_lag=config.acceptable_recovery_lag,
            status=[
                messages.StreamsGroupHeartbeatResponseStatus(status_code=code, status_detail=detail)
                for code, detail in status
            ],
            **(member.assigned.fields(messages.StreamsGroupHeartbeatResponseTaskIds) if sends_tasks else {}),
        )
        if api_version and config.keeps_descriptions and member.topology_epoch == topology.epoch:
            response.topology_description_required = self._groups.asks_for_description(group.group_id)
        if member.endpoint != self._before.endpoint or (tasks_changed and member.endpoint is not None):
            group.endpoints_epoch += 1
        # Replay builds a new group afresh, at epoch 0.
        if self._groups.groups.get(group.group_id) is group:
            response.endpoint_information_epoch = group.endpoints_epoch
        return response


def _updated_member(before: StreamsGroupMember, client: GroupClient, request: Request) -> StreamsGroupMember:
    """Return the member updated from the request, or the same object if nothing changed."""
    optional = (
        request.topology,
        request.rack_id,
        request.process_id,
        request.user_endpoint,
        request.client_tags,
    )
    if (
        optional.count(None) == len(optional)
        and request.rebalance_timeout_ms == -1
        and request.instance_id in (None, before.instance_id)
        and (client.client_id, client.host) == (before.client_id, before.client_host)
    ):
        return before  # nearly every heartbeat
    sent: dict[str, Any] = {
        "client_id": client.client_id,
        "client_host": client.host,
        "instance_id": request.instance_id,
        "rack_id": request.rack_id,
        "process_id": request.process_id,
        "rebalance_timeout_ms": None if request.rebalance_timeout_ms == -1 else request.rebalance_timeout_ms,
        "topology_epoch": None if request.topology is None else request.topology.epoch,
        "client_tags": None if request.client_tags is None else tags_of(request.client_tags),
        "endpoint": endpoint_of(request.user_endpoint),
    }
    changes = {name: new for name, new in sent.items() if new is not None and new != getattr(before, name)}
    if request.member_epoch == JOIN_EPOCH and request.user_endpoint is None and before.endpoint is not None:
        changes["endpoint"] = None
    return replace(before, **changes) if changes else before


def _check_tasks(owned: Tasks, layout: Layout) -> None:
    for tasks in owned:
        for name, number in tasks:
            if not 0 <= number < layout.task_counts.get(name, 0):
                raise _invalid(f"The topology has no task {name[:_QUOTED_CHARS_MAX]}_{number}.")


def _by_task(entries: Iterable[Any], topology: Topology) -> dict[Task, int]:
    """Return the offsets of the topology's subtopologies. They share its ids, so an entry's size is fixed."""
    offsets: dict[Task, int] = {}
    for entry in entries:
        if part := topology.subtopologies.get(entry.subtopology_id):
            if (part.subtopology_id, entry.partition) in offsets:
                raise _invalid("The request has two offsets for one task.")
            offsets[part.subtopology_id, entry.partition] = entry.offset
    return offsets


def _invalid(message: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_REQUEST, message)
