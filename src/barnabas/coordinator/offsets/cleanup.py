"""Deletes expired offsets and the offsets of deleted topics.

Offsets of subscribed topics do not expire. Retention counts from the commit or, in a classic group whose
members all left, from then (KIP-211). An empty group without offsets is deleted too, except a share group.
A restore restarts the retention, because nobody could commit to the backup. Nothing expires during a hold.
Unless the retention is below the default, an offset stays while it is within its log. Its group would
otherwise skip the records that follow it.

Each shard scans its groups every `offsets.retention.check.interval.ms`. The scans are staggered and write in
small chunks, so that they do not stall a broker with many groups.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from barnabas.base.errors import ApiError
from barnabas.base.uuids import NULL_UUID
from barnabas.controller.history import restored_ms
from barnabas.coordinator.model.config import DEFAULT_OFFSETS_RETENTION_MINUTES
from barnabas.coordinator.model.group import Group, GroupType
from barnabas.coordinator.offsets.committed import CommittedOffset
from barnabas.coordinator.offsets.group_offsets import GroupOffsets, offset_tombstone
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.replica.produce import OFFSETS_TOPIC

_log = logging.getLogger(__name__)

_MS_PER_MINUTE: Final = 60_000

_STAGGER_MS: Final = 20
"""Delay between the scans of shards that were loaded together."""

TOMBSTONES_MAX: Final = 2_000
"""Tombstones per step, which blocks the event loop for about 30 ms. Steps are _STAGGER_MS apart."""

SCANNED_OFFSETS_MAX: Final = 50_000
"""Offsets scanned per step, which takes about 15 ms."""

_TRANSACTION_WAIT_MS: Final = 1_000
"""Delay between the scans for a deleted topic's offsets that have to wait for the end of a transaction."""

_EXPIRE: Final = "expire offsets"
EXPIRE_MORE: Final = "expire more offsets"
_DROP: Final = "drop offsets of deleted topics"


def schedule_expiry(offsets: GroupOffsets, partition: int) -> None:
    """Schedule the periodic scan for expired offsets, starting after one interval."""
    interval_ms = offsets.context.config_of("").offsets_retention_check_interval_ms
    _schedule(offsets, interval_ms + min(partition * _STAGGER_MS, interval_ms))


def _schedule(offsets: GroupOffsets, delay_ms: int) -> None:
    def expire(_: int) -> Outcome[None]:
        interval_ms = offsets.context.config_of("").offsets_retention_check_interval_ms
        _schedule(offsets, interval_ms)
        return expire_offsets(offsets, offsets.context.clock.expiry_ms())

    offsets.context.timers.schedule(_EXPIRE, delay_ms, expire)


def expire_offsets(offsets: GroupOffsets, now_ms: int, group_ids: deque[str] | None = None) -> Outcome[None]:
    """Return the tombstones of expired offsets, and of empty classic or consumer groups without offsets.

    Scans `group_ids`, or all groups for None. At TOMBSTONES_MAX or SCANNED_OFFSETS_MAX it stops and
    schedules the remaining groups for later.
    """
    if offsets.context.clock.hold_on(OFFSETS_TOPIC, offsets.context.partition) is not None:
        return Outcome()
    left = deque(offsets.groups) if group_ids is None else group_ids
    records: list[CoordinatorRecord] = []
    looked_at = 0
    while left and len(records) < TOMBSTONES_MAX and looked_at < SCANNED_OFFSETS_MAX:
        group_id = left.popleft()
        group = offsets.groups.get(group_id)
        if group is None or group.type is GroupType.SHARE:
            continue
        expired, total = _expired_tombstones(offsets, group_id, group, now_ms)
        looked_at += total + 1
        if len(expired) > (room := TOMBSTONES_MAX - len(records)):
            del expired[room:]
            left.appendleft(group_id)
        records += expired
        offsets.expirations += len(expired)
        if len(expired) == total and group.is_empty and not offsets.pending.has_group(group_id):
            records += group.tombstones()
    if records:
        _log.debug("%d tombstones for expired offsets and groups", len(records))
    if left:
        offsets.context.timers.schedule(
            EXPIRE_MORE,
            _STAGGER_MS,
            lambda _: expire_offsets(offsets, offsets.context.clock.expiry_ms(), left),
        )
    return Outcome(records=records, is_atomic=False)


def _expired_tombstones(
    offsets: GroupOffsets, group_id: str, group: Group, now_ms: int
) -> tuple[list[CoordinatorRecord], int]:
    """Return the tombstones of a group's expired offsets, and its total number of committed offsets."""
    config = offsets.context.config_of(group_id)
    retention_ms = config.offsets_retention_minutes * _MS_PER_MINUTE
    pending = offsets.pending.partitions(group_id)
    restore_ms = restored_ms(offsets.context.image, offsets.context.clock)
    expired: list[CoordinatorRecord] = []
    total = 0
    for topic, partitions in offsets.committed.by_group.get(group_id, {}).items():
        total += len(partitions)
        if group.is_subscribed_to(topic):
            continue
        expired += [
            offset_tombstone(group_id, topic, partition)
            for partition, offset in partitions.items()
            if _is_expired(offset, group, now_ms, retention_ms, restore_ms)
            and (topic, partition) not in pending
            and not (
                config.keeps_usable_offsets
                and _retention_ms(offset, retention_ms) >= DEFAULT_OFFSETS_RETENTION_MINUTES * _MS_PER_MINUTE
                and offsets.context.is_worth_keeping(topic, partition, offset.committed_offset)
            )
        ]
    return expired, total


def _retention_ms(offset: CommittedOffset, configured_ms: int) -> int:
    """Return the retention that an offset's commit asked for, or else the broker's."""
    if offset.expire_timestamp_ms < 0:
        return configured_ms
    return offset.expire_timestamp_ms - offset.commit_timestamp_ms


def _is_expired(
    offset: CommittedOffset, group: Group, now_ms: int, retention_ms: int, restore_ms: int
) -> bool:
    since_ms = group.offsets_expire_since_ms(offset.commit_timestamp_ms)
    if since_ms is None:
        return False
    if offset.expire_timestamp_ms >= 0:
        return now_ms >= offset.expire_timestamp_ms + max(restore_ms - offset.commit_timestamp_ms, 0)
    return now_ms - max(since_ms, restore_ms) >= retention_ms


def schedule_drop(offsets: GroupOffsets, deleted: Mapping[str, bytes]) -> None:
    """Schedule the deletion of the offsets of deleted topics (name -> topic id)."""
    for name, topic_id in deleted.items():
        earlier = offsets.deleted_topic_ids.get(name, (NULL_UUID,))
        offsets.deleted_topic_ids[name] = (*earlier, topic_id)
    _schedule_drop(offsets, 0)


def _schedule_drop(offsets: GroupOffsets, delay_ms: int) -> None:
    offsets.context.timers.schedule(_DROP, delay_ms, lambda _: drop_offsets_of_deleted_topics(offsets))


def drop_offsets_of_deleted_topics(offsets: GroupOffsets) -> Outcome[None]:
    """Return the tombstones of deleted topics' offsets, including pending transactional ones.

    Stops at TOMBSTONES_MAX and schedules the rest for later. A tombstone has no topic id, and removes the
    committed and all pending offsets of its key. So a key that also has an offset of a newer topic of that
    name is skipped. One of the two is in a transaction, whose end leaves only one.
    """
    deleted = dict(offsets.deleted_topic_ids)
    gone: dict[tuple[str, str, int], None] = {}
    again_in_ms = None
    for key in _offsets_of_deleted_topics(offsets, deleted):
        sharing = offsets.committed.get(*key), *offsets.pending.get(*key)
        if any(offset and offset.topic_id not in deleted[key[1]] for offset in sharing):
            again_in_ms = _TRANSACTION_WAIT_MS
            continue
        gone[key] = None
        if len(gone) == TOMBSTONES_MAX:
            again_in_ms = _STAGGER_MS
            break

    def appended(error: ApiError | None) -> None:
        if error is not None or offsets.context.timers.is_scheduled(_DROP):
            return
        if again_in_ms is not None:
            _schedule_drop(offsets, again_in_ms)
            return
        for name, topic_ids in deleted.items():
            if offsets.deleted_topic_ids.get(name) == topic_ids:
                del offsets.deleted_topic_ids[name]

    return Outcome(records=[offset_tombstone(*key) for key in gone], appended=appended, is_atomic=False)


def _offsets_of_deleted_topics(
    offsets: GroupOffsets, deleted: Mapping[str, Collection[bytes]]
) -> Iterator[tuple[str, str, int]]:
    """Yield (group, topic, partition) of deleted topics' committed and pending offsets, with repeats."""
    for table in (offsets.committed, *offsets.pending.tables()):
        for group_id, topics in table.by_group.items():
            for topic in sorted(deleted.keys() & topics.keys()):
                for partition, offset in topics[topic].items():
                    if offset.topic_id in deleted[topic]:
                        yield group_id, topic, partition
