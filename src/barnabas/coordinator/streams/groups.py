"""The streams groups of one shard: replay, member removal, and computing target assignments."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import STREAMS_REPORTS_BYTES_MAX
from barnabas.config.streams_group import StreamsGroupConfig
from barnabas.coordinator.consumer.assigning import Assigner
from barnabas.coordinator.consumer.epoch_groups import EpochGroups
from barnabas.coordinator.consumer.member import MemberState
from barnabas.coordinator.consumer.replay import replay_into
from barnabas.coordinator.consumer.topics import GroupTopics
from barnabas.coordinator.model.group import Group, GroupContext
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.coordinator.streams import records
from barnabas.coordinator.streams.group import NO_OFFSETS, StreamsGroup, TaskOffsets
from barnabas.coordinator.streams.layout import Layout, lay_out
from barnabas.coordinator.streams.member import NO_TASKS, StreamsGroupMember, Tasks
from barnabas.coordinator.streams.sticky import TaskMemberSpec, assign_sticky
from barnabas.coordinator.streams.topology import Topology
from barnabas.metadata.image import MetadataDelta
from barnabas.protocol import messages

_log = logging.getLogger(__name__)

_INITIAL_DELAY: Final = "streams initial delay"
_DESCRIPTION: Final = "streams description"
_DESCRIPTION_RETRY_MS: Final = 30_000
_OFFSET_BYTES: Final = 160

_TASK_WEIGHT: Final = 4
"""Placing a task takes about as long as placing this many partitions of a consumer group."""


class StreamsGroups(EpochGroups[StreamsGroup]):
    """The streams groups among a shard's `groups`.

    Attributes:
        descriptions: by group id, the encoded request that brought its topology description.
        rebalances: group epoch bumps since the shard was loaded.
    """

    __slots__ = ("_assigner", "_topics", "descriptions", "rebalances")

    def __init__(self, context: GroupContext, groups: dict[str, Group]) -> None:
        super().__init__(context, groups, StreamsGroup)
        self._assigner = Assigner(context)
        self._topics = GroupTopics(context.image)
        self.descriptions: dict[str, bytes] = {}
        self.rebalances = 0

    def config(self, group_id: str) -> StreamsGroupConfig:
        return self.context.config_of(group_id).streams

    def session_timeout_ms(self, group_id: str) -> int:
        return self.config(group_id).session_timeout_ms

    # Shard lifecycle

    def replay(self, key: Any, value: Any) -> None:
        """Apply a record of types 17 to 23."""
        replay_into(self.groups, StreamsGroup, records.REPLAYS, key, value)
        if value is None and isinstance(key, messages.StreamsGroupMemberMetadataKey):
            if isinstance(group := self.groups.get(key.group_id), StreamsGroup):
                self.keep_offsets(group, key.member_id, NO_OFFSETS)
        elif isinstance(key, messages.StreamsGroupTargetAssignmentMetadataKey):
            self._assigner.drop_result(key.group_id)
        elif isinstance(key, messages.StreamsGroupMetadataKey):
            if value is None:
                self.context.timers.cancel((_INITIAL_DELAY, key.group_id))
                self.context.timers.cancel((_DESCRIPTION, key.group_id))
                self._charge(-len(self.descriptions.pop(key.group_id, b"")))
            else:
                self.rebalances += 1

    def loaded(self) -> None:
        """Restart every member's session and revocation timeout; none could heartbeat during loading."""
        self.rebalances = 0
        for group in self.all():
            for member in group.members.values():
                self.start_session(group.group_id, member.member_id)
                if member.state is MemberState.UNREVOKED_PARTITIONS:
                    self.start_rebalance_timeout(group.group_id, member)

    def unloaded(self) -> None:
        self.context.streams_report_bytes.pop(self, None)

    def metadata_changed(self, delta: MetadataDelta) -> None:
        if names := self._topics.changed(delta):
            for group in self.all():
                if group.topology is not None and not names.isdisjoint(group.topology.required_topics):
                    group.topics_changed = True

    # Members

    def remove_members(
        self,
        group: StreamsGroup,
        members: Collection[StreamsGroupMember],
        now_ms: int,  # noqa: ARG002 - only consumer groups need it
    ) -> Outcome[Any]:
        group_id, epoch = group.group_id, group.group_epoch + 1
        made = [record for one in members for record in records.member_tombstones(group_id, one.member_id)]
        made.append(records.group_epoch_record(group_id, epoch, group.metadata_hash, group.metadata))
        if len(members) == len(group.members):
            made.append(records.target_epoch_record(group_id, epoch, 0))
        return self.removal(group, members, made)

    # What members report, which no record holds

    def keep_offsets(self, group: StreamsGroup, member_id: str, offsets: TaskOffsets) -> None:
        """Replace a member's task offsets. Over the broker's limit it has none, as they are only hints."""
        self._charge(-_OFFSET_BYTES * sum(map(len, group.task_offsets.pop(member_id, NO_OFFSETS))))
        if any(offsets) and self._charge(_OFFSET_BYTES * sum(map(len, offsets))):
            group.task_offsets[member_id] = offsets

    def asks_for_description(self, group_id: str) -> bool:
        """Whether to ask a member for the group's topology description now (KIP-1331)."""
        key = _DESCRIPTION, group_id
        if group_id in self.descriptions or self.context.timers.is_scheduled(key):
            return False
        self.context.timers.schedule(key, _DESCRIPTION_RETRY_MS, lambda _: Outcome())
        return True

    def keep_description(self, request: messages.StreamsGroupTopologyDescriptionUpdateRequest) -> None:
        """Keep a member's topology description until its group is deleted, or raise ApiError."""
        group = self.group(request.group_id)
        group.member(request.member_id)
        if group.topology is None or request.topology_epoch != group.topology.epoch:
            raise ApiError(ErrorCode.INVALID_REQUEST, "The group has another topology epoch.")
        encoded = request.encode(0)
        if not self._charge(len(encoded) - len(self.descriptions.get(group.group_id, b""))):
            why = "The memory for topology descriptions is used up."
            raise ApiError(ErrorCode.STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED, why)
        self.descriptions[group.group_id] = encoded

    def _charge(self, size_bytes: int) -> bool:
        used = self.context.streams_report_bytes
        if size_bytes > 0 and sum(used.values()) + size_bytes > STREAMS_REPORTS_BYTES_MAX:
            return False
        if size_bytes:  # never during loading, which can be abandoned without a call of `unloaded`
            used[self] = used.get(self, 0) + size_bytes
        return True

    # Assignment

    def layout(self, group: StreamsGroup, topology: Topology) -> Layout:
        """Return the layout for the current topics. Raises as `lay_out`."""
        if group.layout is None or group.topics_changed or topology is not group.topology:
            metadata_hash = self._topics.metadata_hash(topology.required_topics)
            if group.layout is None or group.layout.metadata_hash != metadata_hash:
                group.layout = lay_out(topology, self.context.image.topics, metadata_hash)
                group.endpoints.clear()
            group.topics_changed = False
        return group.layout

    def start_initial_delay(self, group_id: str) -> None:
        """Hold back the first assignment of an empty group, so that more members can join before it."""
        delay_ms = self.config(group_id).initial_rebalance_delay_ms
        if delay_ms and not self.is_delayed(group_id):
            operation = partial(self._end_initial_delay, group_id)
            self.context.timers.schedule((_INITIAL_DELAY, group_id), delay_ms, operation)

    def is_delayed(self, group_id: str) -> bool:
        return self.context.timers.is_scheduled((_INITIAL_DELAY, group_id))

    def _end_initial_delay(self, group_id: str, now_ms: int) -> Outcome[None]:
        group = self.groups.get(group_id)
        made: list[CoordinatorRecord] = []
        if (
            isinstance(group, StreamsGroup)
            and group.members
            and group.group_epoch > group.assignment_epoch
            and group.topology is not None
            and group.layout is not None
        ):
            targets = self.assign(group, group.topology, group.members, group.task_offsets)
            if targets is not None:
                made += changed_target_records(group_id, group.targets, targets)
                made.append(records.target_epoch_record(group_id, group.group_epoch, now_ms))
        return Outcome(records=made)

    def assign(
        self,
        group: StreamsGroup,
        topology: Topology,
        members: Mapping[str, StreamsGroupMember],
        offsets: Mapping[str, TaskOffsets],
    ) -> dict[str, Tasks] | None:
        """Return new targets for `group.layout`; None while a worker thread computes them."""
        assert group.layout is not None
        if group.layout.problem is not None:
            return dict.fromkeys(members, NO_TASKS)
        if self._assigner.is_running(group.group_id):
            return None
        specs = {
            name: TaskMemberSpec(
                member.process_id, member.assigned, dict(offsets.get(name, NO_OFFSETS).offsets)
            )
            for name, member in members.items()
        }
        counts, replicas = dict(group.layout.task_counts), self.config(group.group_id).num_standby_replicas
        stateful = {name for name, part in topology.subtopologies.items() if part.changelogs}
        size = sum(counts.values()) * (1 + replicas) + sum(1 + len(spec.offsets) for spec in specs.values())
        # Tasks and offsets only guide the assignor, and change too often to discard a result for.
        inputs = {name: spec.process_id for name, spec in specs.items()}, counts, stateful, replicas
        work = partial(assign_sticky, specs, counts, stateful, replicas)
        _log.debug("group %r: assigning tasks to %d members", group.group_id, len(specs))
        return self._assigner.run(group.group_id, work, size * _TASK_WEIGHT, inputs, keep=True)


def changed_target_records(
    group_id: str, old: Mapping[str, Tasks], new: Mapping[str, Tasks]
) -> list[CoordinatorRecord]:
    return [records.target_record(group_id, name, one) for name, one in new.items() if one != old.get(name)]
