"""Group statistics: totals, and one row per group, committed offset and share partition.

Rows are yielded in chunks, to let the event loop run. The caller computes lag from the committed offset and
the high watermark in each row.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from barnabas.coordinator.groups.coordinator import GroupCoordinator
    from barnabas.coordinator.groups.shard import GroupShard
    from barnabas.handlers.services import BrokerServices

GROUP_COLUMNS: Final = ("group", "type", "state", "members")

GROUP_OFFSET_COLUMNS: Final = ("group", "topic", "partition", "committed_offset", "high_watermark")
"""The high watermark is null for a partition that this broker does not lead."""

ROWS_PER_PIECE: Final = 500
"""Rows that are encoded together, because each call of the JSON encoder has a fixed cost."""


def group_statistics(services: BrokerServices, *, with_rows: bool) -> Iterator[bytes]:
    """Yield the pieces of one JSON document of group statistics; it is null before any group is used."""
    groups = services.made_groups
    if groups is None:
        yield b"null"
        return
    shards = list(groups.active_shards())
    yield encode_json(_overall(groups, shards))[:-1]
    yield b',"columns":' + encode_json(GROUP_COLUMNS) + b',"rows":['
    if with_rows:
        yield from json_rows(_group_rows(shards))
    yield b'],"offset_columns":' + encode_json(GROUP_OFFSET_COLUMNS) + b',"offset_rows":['
    if with_rows:
        yield from json_rows(_offset_rows(services, shards))
    yield b"]}"


def share_statistics(services: BrokerServices, *, with_rows: bool) -> Iterator[bytes]:
    """Yield the share group statistics as JSON, or null if no share group has been used yet."""
    if services.made_shares is None:
        yield b"null"
        return
    service = services.made_shares.service
    queues = services.shares.dead_letters and services.shares.dead_letters.statistics()
    totals = {"sessions": service.session_count, "records": service.context.records, "dead_letters": queues}
    yield encode_json(totals)[:-1]
    yield b',"columns":["group","topic","partition","progress","high_watermark"],"rows":['
    if with_rows:
        yield from json_rows(_share_rows(services))
    yield b"]}"


def _share_rows(services: BrokerServices) -> Iterator[list[Any]]:
    for shard in list(services.shares.runtime.active_shards()):
        for (group_id, topic_id, number), state in list(shard.states.items()):
            if state.start_offset >= 0 and (topic := services.image.topics_by_id.get(topic_id)):
                partition = services.replicas.partitions.by_name.get((topic.name, number))
                progress = state.start_offset + max(0, state.complete_count)
                yield [group_id, topic.name, number, progress, partition and partition.high_watermark]


def _overall(groups: GroupCoordinator, shards: list[GroupShard]) -> dict[str, object]:
    runtime = groups.statistics()
    return {
        "offset_count": sum(shard.offsets.committed.count for shard in shards),
        "offset_commits": sum(shard.offsets.commits for shard in shards),
        "offset_expirations": sum(shard.offsets.expirations for shard in shards),
        "offset_deletions": sum(shard.offsets.deletions for shard in shards),
        "completed_rebalances": sum(shard.classic.completed_rebalances for shard in shards),
        "consumer_rebalances": sum(shard.consumers.rebalances for shard in shards),
        "streams_rebalances": sum(shard.streams_rebalances for shard in shards),
        "shards": runtime.shards,
        "loads": runtime.loads,
        "load_us": runtime.load_us,
        "appends": runtime.appends,
        "records": runtime.records,
        "append_failures": runtime.append_failures,
        "timers": runtime.timers,
    }


def _group_rows(shards: list[GroupShard]) -> Iterator[list[Any]]:
    for shard in shards:
        for group in list(shard.groups.values()):
            kind = str(group.type.value).lower()
            yield [group.group_id, kind, group.state_name, group.member_count]


def _offset_rows(services: BrokerServices, shards: list[GroupShard]) -> Iterator[list[Any]]:
    partitions = services.replicas.partitions.by_name
    for shard in shards:
        for group_id, topics in list(shard.offsets.committed.by_group.items()):
            for topic, offsets in list(topics.items()):
                for number, offset in list(offsets.items()):
                    partition = partitions.get((topic, number))
                    is_led = partition is not None and partition.is_leader
                    end = partition.high_watermark if partition is not None and is_led else None
                    yield [group_id, topic, number, offset.committed_offset, end]


def json_rows(rows: Iterator[object]) -> Iterator[bytes]:
    """Yield the entries of a JSON array in chunks."""
    separator = b""
    while piece := list(islice(rows, ROWS_PER_PIECE)):
        yield separator + encode_json(piece)[1:-1]
        separator = b","


def encode_json(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()
