"""The group coordinator's interface to the rest of the broker.

Handlers pass a group id and an operation on its shard, such as `commit_offsets`. There is no method per
operation, because twenty of them would only repeat their arguments.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from typing import Any

from barnabas.base.entropy import Entropy
from barnabas.base.errors import ApiError
from barnabas.base.timeline import Timeline
from barnabas.controller.source import MetadataSource
from barnabas.controller.topic_changes import TopicCreation
from barnabas.coordinator.classic.member_memory import MemberMemory
from barnabas.coordinator.groups.record_codec import GroupRecordCodec
from barnabas.coordinator.groups.shard import GroupShard
from barnabas.coordinator.model.config import GroupConfig
from barnabas.coordinator.model.group import GroupContext
from barnabas.coordinator.model.history import MemberHistory
from barnabas.coordinator.model.returning_members import ReturningMembers
from barnabas.coordinator.runtime.appender import TransactionEnd
from barnabas.coordinator.runtime.config import RuntimeConfig
from barnabas.coordinator.runtime.internal_topic import InternalTopic
from barnabas.coordinator.runtime.outcome import Outcome, Reply, Timers
from barnabas.coordinator.runtime.runtime import CoordinatorRuntime, RuntimeStatistics
from barnabas.coordinator.runtime.state_size import StateLimit
from barnabas.metadata.image import MetadataDelta
from barnabas.net.log_throttle import LogThrottle
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.system.cold_reads import ColdReads
from barnabas.timing.timer_wheel import TimerWheel

_log = logging.getLogger(__name__)


class GroupCoordinator:
    """Runs operations on this broker's groups, with one shard per `__consumer_offsets` partition it leads.

    Args:
        config: of the runtime; `partition_count` applies only until the topic exists.
        topic: how to create `__consumer_offsets` on first use.
    """

    def __init__(
        self,
        *,
        config: RuntimeConfig,
        topic: TopicCreation,
        config_of: Callable[[str], GroupConfig],
        controller: MetadataSource,
        replicas: ReplicaManager,
        clock: Timeline,
        entropy: Entropy,
        wheel: TimerWheel,
        call_soon: Callable[[Callable[[], None]], None],
        cold_reads: ColdReads | None,
    ) -> None:
        self._topic = InternalTopic(topic, controller)
        self.config_of = config_of
        self._controller = controller
        self._clock = clock
        self._entropy = entropy
        self._steps = replicas.steps
        self._partitions = replicas.partitions
        self.runtime = CoordinatorRuntime(
            config=config,
            codec=GroupRecordCodec(),
            replicas=replicas,
            clock=clock,
            wheel=wheel,
            call_soon=call_soon,
            make_shard=self._make_shard,
            cold_reads=cold_reads,
        )
        self._history = MemberHistory()
        self._returning = ReturningMembers()
        self._assignor_runs: dict[str, Any] = {}
        self._streams_report_bytes: dict[object, int] = {}
        self.streams_topic_attempts: dict[str, tuple[int, str]] = {}
        """Internal topic of a streams group -> (monotonic time of its next creation attempt, last error)."""
        self.streams_creations_running = 0
        self._members = MemberMemory(
            StateLimit("classic group members", config.state_bytes_max // 4, LogThrottle(clock.monotonic_ms)),
            lambda: (group for shard in self.active_shards() for group in shard.groups.values()),
            clock,
        )
        self._follow_topic()

    def _make_shard(self, partition: int, timers: Timers) -> GroupShard:
        context = GroupContext(
            image=self._controller.image,
            config_of=self.config_of,
            clock=self._clock,
            entropy=self._entropy,
            timers=timers,
            steps=self._steps,
            history=self._history,
            returning=self._returning,
            partition=partition,
            admit_member=self._members.admit,
            state_refusal=self.runtime.state_limit.refusal,
            is_worth_keeping=self._is_worth_keeping,
            assignor_runs=self._assignor_runs,
            streams_report_bytes=self._streams_report_bytes,
            metadata_offset=lambda: self._controller.metadata_offset,
        )
        return GroupShard(context, partition)

    def _is_worth_keeping(self, topic: str, partition: int, offset: int) -> bool:
        limit = self.runtime.state_limit
        # Only up to half of the limit, so that abandoned groups never cause the refusal of a new one.
        # The offsets that no record is known to follow make room first.
        if self._partitions.has_records_from(topic, partition, offset):
            return limit.used_bytes < limit.bytes_max // 2
        has_room = limit.used_bytes < limit.bytes_max // 3
        return has_room and self._partitions.may_be_within_log(topic, partition, offset)

    # Coordinator lookup

    def ensure_topic(self) -> None:
        self._topic.ensure()

    def partition_of(self, group_id: str) -> int:
        return self.runtime.partition_of(group_id)

    def leader_of(self, group_id: str) -> int:
        """Return the id of a group's coordinator, or raise COORDINATOR_NOT_AVAILABLE if there is none."""
        return self._topic.leader_of(self.partition_of(group_id))

    # Requests

    def when_writable(self, group_id: str, then: Callable[[None], None]) -> None:
        """See `CoordinatorRuntime.when_writable`."""
        self.runtime.when_writable(group_id, then)

    def write[Response](
        self,
        group_id: str,
        operation: Callable[[GroupShard, int], Outcome[Response]],
        reply: Reply[Response],
        failed: Callable[[ApiError], None],
    ) -> None:
        """Run `operation(shard, now_ms)` on a group's shard and respond when its records are committed.

        See `CoordinatorRuntime.write`. An empty group id maps to a partition like any other; operations that
        forbid it must reject it themselves.
        """
        self.runtime.write(group_id, operation, reply, failed)

    def read[Response](
        self,
        group_id: str,
        operation: Callable[[GroupShard, int], Response],
        reply: Reply[Response],
        failed: Callable[[ApiError], None],
    ) -> None:
        """Run a read-only operation on a group's shard; respond once the state that it read is committed."""
        self.runtime.read(group_id, operation, reply, failed)

    def end_transaction(
        self, partition: int, end: TransactionEnd, ended: Callable[[ApiError | None], None]
    ) -> None:
        """Append a transaction marker to a partition, committing or discarding its offsets (KIP-98).

        `ended` gets None once it is committed, or the error.
        """
        self.runtime.end_transaction(partition, end, ended)

    def active_shards(self) -> Iterator[GroupShard]:
        return self.runtime.active_shards()

    @property
    def is_loading(self) -> bool:
        """Whether a shard is still loading, in which case a list of groups is incomplete."""
        return self.runtime.is_loading

    # Broker lifecycle

    def load_all(self) -> None:
        """Start loading all groups in later event loop iterations."""
        self.runtime.load_all()

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Unload shards no longer led here, and pass a metadata change to the others.

        The image and the local partitions already reflect it.
        """
        self._follow_topic()
        self.runtime.partitions_changed()
        now_ms = self._clock.wall_ms()
        for shard in self.runtime.active_shards():
            try:
                shard.metadata_changed(delta, now_ms)
            except Exception:
                # A bug in one shard must not keep the change from the others.
                _log.exception(
                    "__consumer_offsets-%d: internal error while applying a metadata change; please report "
                    "this",
                    shard.partition,
                )

    def partitions_changed(self) -> None:
        """Unload shards whose partition went offline or changed its leader or leader epoch."""
        self.runtime.partitions_changed()

    def stop(self) -> None:
        """Fail pending requests with NOT_COORDINATOR and reject new ones."""
        self.runtime.stop()

    def statistics(self) -> RuntimeStatistics:
        return self.runtime.statistics()

    def _follow_topic(self) -> None:
        topic = self._topic.image
        if topic is not None:
            self.runtime.set_topic(topic.topic_id, len(topic.partitions))
