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
from barnabas.coordinator.assignors.assignments import Partitions
from barnabas.coordinator.groups.coordinator import GroupCoordinator
from barnabas.coordinator.groups.shard import GroupShard
from barnabas.coordinator.runtime.outcome import Outcome
from barnabas.coordinator.share import records
from barnabas.coordinator.share.group import ShareGroup
from barnabas.coordinator.share.persister import Done, Persister
from barnabas.fetch.share.service import PartitionKey
from barnabas.metadata.image import ConfigResourceType, MetadataImage
from barnabas.protocol.api_keys import ApiKey
from barnabas.timing.steps import StepRunner, Steps, gather, wait_for

_log = logging.getLogger(__name__)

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
            group = shard.shares.group(group_id)
            for key in _keys(shard.shares.uninitialized(group, group.topics())):
                # Once the group has state for part of a topic, its other partitions start at the beginning.
                offsets[key] = 0 if key[0] in group.initialized else -1
            return group

        def run() -> Steps[None]:
            try:
                for result in (yield from self._initialize(group_id, choose, offsets, pauses=True)).values():
                    _raise_error(result)
            except ApiError as error:
                _log.warning(
                    "share group %r: cannot initialize its state yet: %s; if this lasts, check "
                    "__share_group_state",
                    group_id,
                    error,
                )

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
        *,
        pauses: bool = False,
    ) -> Steps[dict[PartitionKey, Any]]:
        def begin(shard: GroupShard) -> ShareGroup:
            group = choose(shard)
            initializing = _by_topic((_keys(group.initializing) | offsets.keys()) - _keys(group.initialized))
            return replace(group, initializing=initializing, deleting=group.deleting.difference(initializing))

        def start(key: PartitionKey, done: Done) -> None:
            self._persister.call(
                ApiKey.INITIALIZE_SHARE_GROUP_STATE,
                (group_id, *key),
                done,
                state_epoch=epoch,
                start_offset=offsets[key],
            )

        def finish(shard: GroupShard) -> ShareGroup:
            group = shard.shares.group(group_id)
            done = {key for key, result in results.items() if not result.error_code}
            return replace(
                group,
                initializing=_by_topic(_keys(group.initializing) - done),
                initialized=_by_topic(_keys(group.initialized) | done),
            )

        with self._exclusive(group_id):
            epoch = (yield from self._record(group_id, begin, pauses=pauses)).epoch
            results = yield from gather(offsets, start)
            yield from self._record(group_id, finish)
        return results

    def delete(self, group_id: str, topic_ids: Collection[bytes] | None = None) -> Steps[set[bytes]]:
        """Delete an empty group's share state for `topic_ids`, or all; return the ids that had state."""
        found: set[bytes] = set()

        def begin(shard: GroupShard) -> ShareGroup:
            group = shard.shares.group(group_id)
            group.check_delete()
            known = group.deleting.union(group.initializing, group.initialized)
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

        def finish(shard: GroupShard) -> ShareGroup:
            group = shard.shares.group(group_id)
            return replace(group, deleting=group.deleting - found)

        with self._exclusive(group_id):
            yield from self._record(group_id, begin)
            topics = self._image.topics_by_id
            keys = [(key, number) for key in found if key in topics for number in topics[key].partitions]
            for result in (yield from gather(keys, start)).values():
                _raise_error(result)
            yield from self._record(group_id, finish)
        return found

    def _record(
        self, group_id: str, change: Callable[[GroupShard], ShareGroup], *, pauses: bool = False
    ) -> Steps[ShareGroup]:
        """Store the group that `change` returns. With `pauses`, a permanent error delays the next attempt."""

        def operation(shard: GroupShard, _now_ms: int) -> Outcome[ShareGroup]:
            def appended(error: ApiError | None) -> None:
                if pauses and error is not None and not is_passing(error.code):
                    shard.shares.pause_initialization(group_id)

            group = change(shard)
            made = [records.state_record(group, self._image)]
            if group.epoch > shard.shares.group(group_id, create=True).epoch:  # only for an empty group
                made.append(records.epoch_record(group_id, group.epoch, group.metadata_hash))
                made.append(records.target_epoch_record(group_id, group.epoch, 0))
            return Outcome(records=made, response=group, appended=appended)

        result: ShareGroup | ApiError = yield from wait_for(
            lambda done: self._groups.write(group_id, operation, done, done)
        )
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


def _keys(partitions: Partitions) -> set[PartitionKey]:
    return {(topic_id, number) for topic_id, numbers in partitions.items() for number in numbers}


def _by_topic(keys: Iterable[PartitionKey]) -> Partitions:
    topics: dict[bytes, list[int]] = {}
    for topic_id, number in keys:
        topics.setdefault(topic_id, []).append(number)
    return {topic_id: frozenset(topics[topic_id]) for topic_id in sorted(topics)}
