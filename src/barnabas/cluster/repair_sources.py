"""Reads ranges of a log from its other replicas, for the repair of a corrupt one (R26).

The requests are a consumer's, which followers and Apache Kafka serve too, up to their high watermark. With
this broker's id, a leader would take the old offset for its follower's position. With the debugging id,
Apache Kafka responds in the same way, and a Barnabas replica that knows of damage of its own declines.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from functools import partial
from itertools import product
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.cluster.loss_consent import unclean_config_request, unclean_topics
from barnabas.cluster.peers import Peers
from barnabas.cluster.quorum import Quorum
from barnabas.cluster.range_inquiry import HAS_NONE, fetch_range, inquire, list_offset_request
from barnabas.cluster.unclean_elections import has_full_isr
from barnabas.controller.directory_changes import directory_of
from barnabas.metadata.image import MetadataImage, PartitionImage
from barnabas.protocol.lost_offsets import replaces_lost_records
from barnabas.replica.fetch import CONSUMER_REPLICA_ID, DEBUGGING_REPLICA_ID
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.storage.batch_repair import header_at
from barnabas.storage.log_registry import LogRegistry
from barnabas.storage.offset_lookup import LATEST_TIMESTAMP
from barnabas.storage.partition_directory import stray_name
from barnabas.storage.repair.condition import Condition
from barnabas.storage.repair.log_repair import Replicas
from barnabas.storage.repair.ranges import NO_COMMAND, NO_ROOM, LogChangedError, doctor_command
from barnabas.storage.repair.replacement import Source, fetch_sound, lacks_range
from barnabas.storage.repair.survey import LOG_END, LOG_START
from barnabas.storage.topic_partition import TopicPartition
from barnabas.timing.steps import Steps, wait_for

_CONTROLLER_TIMEOUT_MS: Final = 5_000


class ClusterReplicas(Replicas):
    """The other replicas of this broker's partitions."""

    def __init__(
        self,
        image: MetadataImage,
        peers: Peers,
        node_id: int,
        own: tuple[ReplicaManager, LogRegistry],
        *,
        quorum: Quorum,
    ) -> None:
        self._quorum = quorum
        self._image = image
        self._peers = peers
        self._node_id = node_id
        self._replicas, self._logs = own

    def _is_other(self, broker_id: int) -> bool:
        broker = self._image.brokers.get(broker_id)
        return broker is not None and not broker.fenced and broker_id != self._node_id

    def peers(self, key: TopicPartition, replica_id: int = CONSUMER_REPLICA_ID) -> Mapping[Hashable, Source]:
        """Return the running replicas: the leader, or else the one that would succeed it, comes first."""
        state = self._image.partition(*key)
        if state is None:
            return {}
        topic_id = self._image.topics[key.topic].topic_id
        ranked = sorted(state.replicas, key=lambda one: (one != state.leader, one not in state.isr))
        return {
            one: partial(fetch_range, partial(self._peers.send, one), topic_id, key, replica_id=replica_id)
            for one in filter(self._is_other, ranked)
        }

    def can_lead(self, state: PartitionImage, broker_id: int) -> bool:
        """Whether a broker is not shutting down, and has not reported its replica as lost."""
        broker = self._image.brokers.get(broker_id)
        if broker is None or broker.in_controlled_shutdown:
            return False
        return directory_of(state, broker_id) in (None, *broker.log_dirs)

    def successors(self, state: PartitionImage) -> list[int]:
        """Return the other replicas that could be elected, in that order."""
        in_sync = (one for one in state.replicas if one in state.isr and self._is_other(one))
        return [one for one in in_sync if self.can_lead(state, one)]

    def min_in_sync(self, key: TopicPartition, state: PartitionImage) -> int:
        config = self._replicas.partitions.log_config_for(key.topic)
        return min(config.min_insync_replicas, len(state.replicas))

    def can_spare(self, key: TopicPartition) -> bool:
        """Writes wait for a closed replica only if they need all of them, so that no time would be better."""
        if (state := self._image.partition(*key)) is None:
            return False
        needed = min(self.min_in_sync(key, state), len(state.replicas) - 1)
        return len(self.successors(state)) >= max(needed, 1)

    def stop_serving(self, key: TopicPartition, reason: str) -> None:
        if (partition := self._replicas.partitions.by_name.get(key)) is not None:
            self._replicas.take_offline(partition, reason)
            self._replicas.partitions.forget(key)
            self._logs.checkpoints.unopened_marks[key] = partition.high_watermark

    def examine(self, key: TopicPartition, condition: Condition) -> Steps[str | None]:
        replies = {}
        for name, source in self.peers(key, DEBUGGING_REPLICA_ID).items():
            replies[name] = yield from _reply_of(source, condition)
        committed = self._logs.checkpoints.unopened_marks.get(key, 0)
        is_dispensable = condition.is_open or (yield from self._leader_end(key)) >= committed  # R21
        condition.may_elect_unclean = yield from self._may_elect_unclean(key)
        if self._logs.damaged.conditions.get(key) is not condition:
            raise LogChangedError
        condition.is_intact = {
            one: reply is ErrorCode.NONE
            for one, reply in replies.items()
            if reply is ErrorCode.CORRUPT_MESSAGE or (reply is ErrorCode.NONE and is_dispensable)
        }
        condition.responses = {}
        state, root = self._image.partition(*key), self._logs.damaged.directory_of(key).path
        if state is None or self._node_id not in state.replicas:
            return f"this broker no longer has that replica, so you may delete {root}/{key}"
        if intact := [one for one in self.successors(state) if condition.is_intact.get(one)]:
            return self._advice_to_copy(key, condition, intact[0])
        others = [one for one in state.replicas if one != self._node_id]
        is_lost_everywhere = yield from self._inquire(key, condition, others)
        yield from self._settle_hole(key, condition, others, is_lost_everywhere)
        if is_lost_everywhere:
            return None
        offline = [one for one in others if replies.get(one) is ErrorCode.KAFKA_STORAGE_ERROR]
        if offline and not condition.is_open:  # `doctor` leaves a log offline if it repairs only a part
            roots = [directory.path for directory in self._logs.directories]
            command = doctor_command(roots, f"lossless --copy-from COPY/{key}", key)
            return f"broker {offline[0]} is offline too, so copy its {key} into a directory COPY, {command}"
        return NO_COMMAND

    def _advice_to_copy(self, key: TopicPartition, condition: Condition, intact: int) -> str:
        """Name no command: only this replica may have the records of a fault that the other has not found."""
        if any(NO_ROOM in one.reason for one in condition.left):
            return "free some disk space"
        stray = stray_name(key, self._image.topics[key.topic].topic_id.hex())
        return (
            f'broker {intact} is in sync and knows of no damage; see "Copying a replica again" in the '
            f"manual, with the name {stray}"
        )

    def _inquire(self, key: TopicPartition, condition: Condition, others: list[int]) -> Steps[bool]:
        """Record what the others respond about each range; return whether every one lacks them all."""
        topic_id, is_lost_everywhere = self._image.topics[key.topic].topic_id, True
        for damage, one in product(condition.left, others):
            response = "is not running"
            if self._is_other(one):
                response = yield from inquire(partial(self._peers.send, one), topic_id, key, damage.offsets)
            condition.responses.setdefault(damage, []).append(f"broker {one} {response}")
            is_misnamed = damage.has_batches and not damage.offsets
            is_lost_everywhere &= response == HAS_NONE and not is_misnamed
        return is_lost_everywhere

    def _settle_hole(
        self, key: TopicPartition, condition: Condition, others: list[int], is_lost_everywhere: bool
    ) -> Steps[None]:
        """Let followers copy the gap of missing first segments, if no replica can fill it."""
        hole = next((one.offsets for one in condition.left if one.kind == LOG_START), None)
        log, sources = self._logs.logs.get(key), self.peers(key)
        if hole is None or log is None:
            return
        if not is_lost_everywhere:
            for one in others:
                if one not in sources or not (yield from lacks_range(sources[one], hole.start, hole.stop)):
                    return
        log.damage_record().hole_is_final = True

    def _may_elect_unclean(self, key: TopicPartition) -> Steps[bool]:
        """Return False if the controller says so. Only a leader with a replica out of sync needs to know."""
        state = self._image.partition(*key)
        if not state or state.leader != self._node_id or has_full_isr(state):
            return True
        request = unclean_config_request([key.topic])
        send = partial(self._quorum.send, "consent", request, timeout_ms=_CONTROLLER_TIMEOUT_MS)
        response = yield from wait_for(send)
        return response is None or key.topic in unclean_topics(response)

    def _leader_end(self, key: TopicPartition) -> Steps[int]:
        """Return the leader's log end offset, or -1."""
        state = self._image.partition(*key)
        if state is None or not self._is_other(state.leader):
            return -1
        request = list_offset_request(key, LATEST_TIMESTAMP, state.leader_epoch, self._node_id)
        response: Any = yield from wait_for(partial(self._peers.send, state.leader, request))
        return int(response.topics[0].partitions[0].offset) if response else -1


def _reply_of(source: Source, condition: Condition) -> Steps[ErrorCode]:
    """Return NONE if a replica serves the ranges that are left, and otherwise its error or one that fits."""
    try:
        yield from source(0, 1)  # it declines at any offset
    except ApiError as error:
        if error.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
            return error.code
    for damage in (one for one in condition.left if one.kind != LOG_END):
        stop = damage.next_offset or 0
        try:
            last = yield from source(max(stop - 1, 0), 1)
            batches = yield from fetch_sound(source, damage.first_offset, 1)
        except ApiError as error:
            if condition.is_open or error.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
                return error.code
            continue  # it has deleted them, or they were never committed
        if not (last and batches) or (damage.kind == LOG_START and batches[0][0].base_offset >= stop):
            return ErrorCode.OFFSET_OUT_OF_RANGE
        if replaces_lost_records(header_at(batches[0][1])):
            return ErrorCode.OFFSET_OUT_OF_RANGE
    return ErrorCode.NONE
