"""Creating, resetting and deleting a group's share state, across the group and share coordinators.

Each change records its intent in the group, asks the share coordinator, and records the result. A crash in
between leaves no state that the group does not know of. One change runs per group at a time.
"""

import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.retries import is_passing
from barnabas.base.sorting import sorted_in_parts
from barnabas.coordinator.assignors.assignments import Partitions
from barnabas.coordinator.groups.coordinator import GroupCoordinator
from barnabas.coordinator.groups.shard import GroupShard
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.coordinator.runtime.pacing import THREAD_SIZE, Pacer, encoded_ahead
from barnabas.coordinator.share import records
from barnabas.coordinator.share.group import ShareGroup
from barnabas.coordinator.share.persister import Done, Persister
from barnabas.fetch.share.service import PartitionKey
from barnabas.metadata.image import ConfigResourceType, MetadataImage
from barnabas.protocol.api_keys import ApiKey
from barnabas.timing.steps import StepRunner, Steps, gather, next_iteration, wait_for

_log = logging.getLogger(__name__)

_INLINE_TOPICS_MAX = 2000
_TOPIC_SIZE: Final = 8
"""The work for one topic of a state record, for a `Pacer`. Each partition counts 2 more."""

_QUEUE_NAME: Final = "errors.deadletterqueue.topic.name"


class StateLifecycle:
    """Creates, resets and deletes a share group's delivery state. Its generators raise ApiError."""

    def __init__(
        self, groups: GroupCoordinator, persister: Persister, image: MetadataImage, steps: StepRunner
    ) -> None:
        self._groups = groups
        self._persister = persister
        self._image = image
        self._steps = steps
        self._busy: set[str] = set()

    def initialize(self, group_id: str) -> None:
        """Create share state for subscribed partitions that lack it, in the background.

        A later heartbeat retries failures.
        """
        offsets: dict[PartitionKey, int] = {}

        def choose(shard: GroupShard) -> ShareGroup:
            return shard.shares.group(group_id)

        def plan(group: ShareGroup) -> None:
            offsets.clear()
            for key in _keys(group.uninitialized(group.subscribed.copy(), self._image)):
                # Once the group has state for part of a topic, its other partitions start at the beginning.
                offsets[key] = 0 if key[0] in group.initialized else -1

        def run() -> Steps[None]:
            try:
                for result in (yield from self._initialize(group_id, choose, offsets, plan)).values():
                    _raise_error(result)
            except ApiError as error:
                _log.warning("share group %r: cannot initialize its state yet: %s", group_id, error)

        if group_id not in self._busy:
            self._steps.run(run())

    def reset(self, group_id: str, offsets: Mapping[PartitionKey, int]) -> Steps[dict[PartitionKey, Any]]:
        """Reset the start offsets of an empty or new share group; return partition -> result."""

        def choose(shard: GroupShard) -> ShareGroup:
            group = shard.shares.group(group_id, create=True)
            group.check_delete()
            # Without members, a leader still writes the old state for dead letters, even just after the
            # queue's name was cleared. Only a newer epoch fences that.
            has_queue = _QUEUE_NAME in self._image.config(ConfigResourceType.GROUP, group_id)
            has_state = any(number in group.initialized.get(topic_id, ()) for topic_id, number in offsets)
            if has_queue and has_state and not self._groups.config_of(group_id).share.is_strict:
                return replace(group, epoch=group.epoch + 1)
            return group

        return self._initialize(group_id, choose, offsets)

    def _initialize(
        self,
        group_id: str,
        choose: Callable[[GroupShard], ShareGroup],
        offsets: Mapping[PartitionKey, int],
        plan: Callable[[ShareGroup], None] | None = None,
    ) -> Steps[dict[PartitionKey, Any]]:
        """Initialize the partitions in `offsets`, which `plan` fills in from the group's subscriptions."""

        def begin(group: ShareGroup) -> ShareGroup:
            if plan is not None:
                plan(group)
            initializing = _by_topic((_keys(group.initializing) | offsets.keys()) - _keys(group.initialized))
            return replace(group, initializing=initializing, deleting=group.deleting.difference(initializing))

        def new_size(group: ShareGroup) -> int:
            if plan is None:
                return _TOPIC_SIZE * len(offsets)
            size, topics = _TOPIC_SIZE * len(group.subscribed), self._image.topics
            return (
                size
                if size > THREAD_SIZE
                else size
                + 2 * sum([len(topics[name].partitions) for name in group.subscribed if name in topics])
            )

        def start(key: PartitionKey, done: Done) -> None:
            self._persister.call(
                ApiKey.INITIALIZE_SHARE_GROUP_STATE,
                (group_id, *key),
                done,
                state_epoch=epoch,
                start_offset=offsets[key],
            )

        def finish(group: ShareGroup) -> ShareGroup:
            done = {key for key, result in results.items() if not result.error_code}
            return replace(
                group,
                initializing=_by_topic(_keys(group.initializing) - done),
                initialized=_by_topic(_keys(group.initialized) | done),
            )

        with self._exclusive(group_id):
            if len(self._image.topics) > _INLINE_TOPICS_MAX:  # not in the step of a long heartbeat
                yield from next_iteration()
            epoch = (
                yield from self._record(group_id, begin, choose, new_size, pauses=plan is not None)
            ).epoch
            results = yield from gather(offsets, start)
            yield from self._record(group_id, finish)
        return results

    def delete(self, group_id: str, topic_ids: Collection[bytes] | None = None) -> Steps[set[bytes]]:
        """Delete an empty group's share state for `topic_ids`, or all; return the ids that had state."""
        found: set[bytes] = set()

        def choose(shard: GroupShard) -> ShareGroup:
            group = shard.shares.group(group_id)
            group.check_delete()
            return group

        def begin(group: ShareGroup) -> ShareGroup:
            known = group.deleting.union(group.initializing, group.initialized)
            found.clear()
            found.update(known if topic_ids is None else known.intersection(topic_ids))
            initializing, initialized = (
                {key: numbers for key, numbers in topics.items() if key not in found}
                for topics in (group.initializing, group.initialized)
            )
            return replace(
                group, initializing=initializing, initialized=initialized, deleting=group.deleting | found
            )

        def start(key: PartitionKey, done: Done) -> None:
            self._persister.call(ApiKey.DELETE_SHARE_GROUP_STATE, (group_id, *key), done)

        def finish(group: ShareGroup) -> ShareGroup:
            return replace(group, deleting=group.deleting - found)

        with self._exclusive(group_id):
            yield from self._record(group_id, begin, choose)
            topics = self._image.topics_by_id
            keys = [(key, number) for key in found if key in topics for number in topics[key].partitions]
            for result in (yield from gather(keys, start)).values():
                _raise_error(result)
            yield from self._record(group_id, finish)
        return found

    def _record(
        self,
        group_id: str,
        change: Callable[[ShareGroup], ShareGroup],
        choose: Callable[[GroupShard], ShareGroup] | None = None,
        new_size: Callable[[ShareGroup], int] = lambda _: 0,
        *,
        pauses: bool = False,
    ) -> Steps[ShareGroup]:
        """Store the state partitions that `change` returns, which may run on a worker thread, and again.

        Args:
            choose: returns the group, with the epoch to store, or raises. It runs with the write.
            new_size: the work of `change` besides that for the present state, for a `Pacer`.
            pauses: heartbeats start this write, and must not repeat it at once after a permanent error.
        """
        pacer = Pacer()

        def write(shard: GroupShard) -> Outcome[ShareGroup]:
            group = choose(shard) if choose else shard.shares.group(group_id)

            def calculate() -> CoordinatorRecord:
                return encoded_ahead(records.state_record(change(group), self._image))

            def appended(error: ApiError | None) -> None:
                if pauses and error is not None and not is_passing(error.code):
                    shard.shares.pause_initialization(group_id)

            state = group.initializing, group.initialized, group.deleting
            size = new_size(group) + _size(group.initializing) + _size(group.initialized)
            made = [pacer.once("state", size + _TOPIC_SIZE * len(group.deleting), state, calculate)]
            if group.epoch > shard.shares.group(group_id, create=True).epoch:  # it has no members
                made.append(records.epoch_record(group_id, group.epoch, group.metadata_hash))
                made.append(records.target_epoch_record(group_id, group.epoch, 0))
            return Outcome(records=made, response=replace(group), appended=appended)

        def run(done: Callable[[Any], None]) -> None:
            self._groups.write(group_id, lambda shard, _: pacer.run(write, shard), done, done)

        result: ShareGroup | ApiError | Pacer = yield from wait_for(run)
        while isinstance(result, Pacer):
            yield from next_iteration()
            yield from pacer.catch_up()
            result = yield from wait_for(run)
        if isinstance(result, ApiError):
            raise result
        return result

    @contextmanager
    def _exclusive(self, group_id: str) -> Iterator[None]:
        if group_id in self._busy:
            raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "The group's state is being changed.")
        self._busy.add(group_id)
        try:
            yield
        finally:
            self._busy.remove(group_id)


def _raise_error(result: Any) -> None:
    if result.error_code:
        raise ApiError(ErrorCode(result.error_code), result.error_message)


def _size(partitions: Partitions) -> int:
    return _TOPIC_SIZE * len(partitions) + 2 * sum(map(len, partitions.values()))


def _keys(partitions: Partitions) -> set[PartitionKey]:
    return {(topic_id, number) for topic_id, numbers in partitions.items() for number in numbers}


def _by_topic(keys: Iterable[PartitionKey]) -> Partitions:
    topics: dict[bytes, list[int]] = {}
    for topic_id, number in keys:
        topics.setdefault(topic_id, []).append(number)
    return {topic_id: frozenset(topics[topic_id]) for topic_id in sorted_in_parts(topics)}
