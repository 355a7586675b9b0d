"""The commands `group_history` and `client_history`: what this broker saw of a group, and of its clients.

They only report. `diagnosis` joins the results of all brokers, applies the user's ACLs and judges.
All times are by the present wall clock, so their distance from `now_ms` is a monotonic duration. Hosts are in
the format of DescribeGroups.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from barnabas.admin_socket.group_statistics import encode_json, json_rows
from barnabas.admin_socket.local_fetches import pending_request
from barnabas.admin_socket.progress import Trails
from barnabas.base.limits import KEPT_NAME_CHARS_MAX, kept_key
from barnabas.base.timeline import Timeline, shifted
from barnabas.config import group_delays
from barnabas.coordinator.classic.group import ClassicGroup, ClassicGroupState
from barnabas.coordinator.consumer.epoch_group import EpochGroup
from barnabas.coordinator.consumer.epoch_groups import SESSION
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.member import MemberState
from barnabas.coordinator.model.group import GroupType
from barnabas.fetch.delayed_fetch import DelayedFetch
from barnabas.fetch.history import OFFSETS
from barnabas.fetch.share.in_flight import ACQUIRED
from barnabas.handlers.api.group_requests import java_host
from barnabas.protocol import messages
from barnabas.replica.produce import OFFSETS_TOPIC, SHARE_STATE_TOPIC
from barnabas.storage.hung_syncs import hang_notice

if TYPE_CHECKING:
    from barnabas.admin_socket.local_commands import LocalServices
    from barnabas.coordinator.groups.shard import GroupShard
    from barnabas.handlers.refusals import Source, Streak
    from barnabas.handlers.services import BrokerServices

_OVERFLOW_MS: Final = 600_000
"""For this long after the fetch history was full, a missing fetch proves nothing."""

_SILENT_MS: Final = 15_000
"""Three heartbeats at the longest default interval."""

_SILENT_MAX: Final = 100

Row = dict[str, Any]
Clients = set[tuple[str, str]]


def group_history(local: LocalServices, arguments: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield, as JSON, who asked for the `group`, and on its coordinator the rebalances and commits."""
    services, group_id = local.services, str(arguments.get("group", ""))
    shard = next((shard for shard in group_shards(services) if group_id in shard.groups), None)
    key, connections = kept_key(group_id), local.reactor.connection_ids()
    lookups = [
        streak_row(services, source, streak, connections)
        for source, streak in services.refusals.lookups.items()
        if source.group == key
    ]
    result = present(services) | {
        "advertised": [f"{at.host}:{at.port}" for at in services.advertised.values()],
        "lookups": lookups,
        "max_delays": max_delays(services),
        "hung_sync": _coordinator_hang(services, shard, group_id),
    }
    yield from with_coordinator(local, shard, group_id, result)


def _coordinator_hang(services: BrokerServices, shard: GroupShard | None, group_id: str) -> str | None:
    """Describe the hung sync for which this broker withholds the responses about a group, if any."""
    if services.made_groups is None:
        return None
    keys = [(OFFSETS_TOPIC, services.made_groups.partition_of(group_id))]
    is_share = shard is not None and shard.groups[group_id].type is GroupType.SHARE
    if is_share and (states := services.image.topics.get(SHARE_STATE_TOPIC)):
        keys += [(SHARE_STATE_TOPIC, number) for number in states.partitions]
    return next(filter(None, (_hang_of(services, *key) for key in keys)), None)


def _hang_of(services: BrokerServices, topic: str, number: int) -> str | None:
    """Describe the hung sync for which records of a partition that this broker leads wait, if any."""
    partition = services.replicas.partitions.by_name.get((topic, number))
    if partition is None or not partition.is_leader or partition.log.durability.held is None:
        return None
    return hang_notice(partition.log.directory)


def with_coordinator(
    local: LocalServices, shard: GroupShard | None, group_id: str, result: Row
) -> Iterator[bytes]:
    if shard is not None:
        history = shard.context.history.of(group_id)
        stepped_ms = local.services.timeline.stepped_ms()
        changes = [change._asdict() | {"at_ms": change.at_ms + stepped_ms} for change in history.changes]
        result |= {"changes": changes, "topics": history.topics}
        result |= _awaited(shard.groups[group_id], local.services.timeline)
        result["silent"] = list(islice(_silent(local.services, shard, group_id), _SILENT_MAX))
    yield from json_document(result, commits=_commit_rows(local, shard, group_id) if shard else iter(()))


def client_history(local: LocalServices, arguments: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield, as JSON, the fetches of `topics` by `clients` (pairs of id and host), and their errors."""
    services, group_id = local.services, str(arguments.get("group", ""))
    clients = {(str(name)[:KEPT_NAME_CHARS_MAX], str(host)) for name, host in arguments.get("clients", ())}
    topics = set(map(str, arguments.get("topics", ())))
    history, namesakes = services.fetch_history, Counter[tuple[str, str, str]]()
    for steps in (
        note_parked(services, clients),
        history.sample(services.image, services.fetch_sessions),
        _count_namesakes(services, group_id, clients, topics, namesakes),
    ):
        for _ in steps:
            yield b""
    asked_for_group: dict[str, bool] = {}
    for source in services.refusals.lookups:
        if not asked_for_group.get(source.connection):
            asked_for_group[source.connection] = source.group == kept_key(group_id)
    key = kept_key(group_id)
    others = {(source.client_id, source.host) for source in services.refusals.lookups if source.group != key}
    shared = clients.intersection((client_id, _host(host)) for client_id, host in others)
    yield from json_document(
        {"is_complete": has_all_fetches(services), "shared_clients": sorted(shared)},
        namesakes=([*key, count] for key, count in namesakes.items()),
        readers=reader_rows(services, clients, topics, asked_for_group),
        refusals=_refusal_rows(local, kept_key(group_id), clients, asked_for_group),
        partitions=_partition_rows(local, group_id, topics),
    )


def sought_groups(local: LocalServices, _: Mapping[str, Any]) -> list[str]:
    """Return the groups that clients with an error have asked for. They need not exist."""
    refusals, connections = local.services.refusals, local.reactor.connection_ids()
    since_ms = local.services.clock.monotonic_ms() - 60_000
    refused = {
        (source.client_id, source.host)
        for (source, *_), streak in refusals.errors.items()
        if source.connection in connections or streak.last_ms >= since_ms
    }
    return sorted({source.group for source in refusals.lookups if (source.client_id, source.host) in refused})


def present(services: BrokerServices) -> Row:
    """Return the wall time, and its distance from the monotonic time, which changes when the clock steps."""
    return {"now_ms": services.clock.wall_ms(), "to_wall_ms": _to_wall_ms(services)}


def max_delays(services: BrokerServices) -> str:
    return str(services.controller.broker_configs().value(group_delays.SETTING)[0] or "")


def ends_of(local: LocalServices, topic: str, number: int) -> Row:
    partition = local.services.replicas.partitions.by_name.get((topic, number))
    row: Row = local.progress.ends_of(partition) if local.progress and partition else {"ends": []}
    notice = _hang_of(local.services, topic, number)
    return row if notice is None else row | {"hung_sync": notice}


def has_all_fetches(services: BrokerServices) -> bool:
    overflow_ms = services.fetch_history.overflow_ms
    return overflow_ms is None or services.clock.monotonic_ms() - overflow_ms > _OVERFLOW_MS


def json_document(fields: Row, **arrays: Iterator[object]) -> Iterator[bytes]:
    yield encode_json(fields)[:-1]
    for name, rows in arrays.items():
        yield f',"{name}":['.encode()
        yield from json_rows(rows)
        yield b"]"
    yield b"}"


def group_shards(services: BrokerServices) -> list[GroupShard]:
    return list(services.made_groups.active_shards()) if services.made_groups else []


def _host(peer_host: str) -> str:
    return f"/{java_host(peer_host)}"


def _to_wall_ms(services: BrokerServices) -> int:
    return services.clock.wall_ms() - services.clock.monotonic_ms()


def _awaited(group: object, timeline: Timeline) -> Row:
    """Return the members for which a rebalance waits."""
    if isinstance(group, EpochGroup):
        revoking = MemberState.UNREVOKED_PARTITIONS
        return {"awaited": [name for name, member in group.members.items() if member.state is revoking]}
    if not isinstance(group, ClassicGroup):
        return {}
    awaited = []
    if group.state is ClassicGroupState.PREPARING_REBALANCE:
        awaited = [name for name, member in group.members.items() if member.join_reply is None]
    elif group.state is ClassicGroupState.COMPLETING_REBALANCE and group.leader_id:
        awaited = [group.leader_id]
    since_ms = group.state_since_ms
    if since_ms >= 0:
        since_ms = timeline.steady_of(since_ms) + timeline.stepped_ms()
    timeout_ms = max((member.session_timeout_ms for member in group.members.values()), default=0)
    return {"awaited": awaited, "state_since_ms": since_ms, "session_timeout_ms": timeout_ms}


def _silent(services: BrokerServices, shard: GroupShard, group_id: str) -> Iterator[tuple[str, int, int]]:
    """Yield the id, last heartbeat and session timeout of each member that has sent none for a while."""
    group, now_ms = shard.groups[group_id], services.clock.monotonic_ms()
    sessions: Iterable[tuple[str, int | None, int]] = ()
    if isinstance(group, ClassicGroup):
        sessions = (
            (name, member.session_deadline_ms, member.session_timeout_ms)
            for name, member in group.members.items()
            if member.join_reply is None and member.sync_reply is None  # or it waits for the broker
        )
    elif isinstance(group, EpochGroup):
        config = shard.context.config_of(group_id)
        is_consumers = isinstance(group, ConsumerGroup)
        timeout_ms = config.consumer_session_timeout_ms if is_consumers else config.streams.session_timeout_ms
        sessions = (
            (name, shard.context.timers.deadline_ms((SESSION, group_id, name)), timeout_ms)
            for name, member in group.members.items()
            if not member.uses_classic_protocol
        )
    for name, deadline_ms, timeout_ms in sessions:
        if deadline_ms is not None and now_ms - (deadline_ms - timeout_ms) >= _SILENT_MS:
            yield name, deadline_ms - timeout_ms + _to_wall_ms(services), timeout_ms


def _commit_rows(local: LocalServices, shard: GroupShard, group_id: str) -> Iterator[Row]:
    sampled = (
        (local.progress.commits, local.progress.long_commits) if local.progress else (Trails(), Trails())
    )
    timeline = local.services.timeline
    stepped_ms = timeline.stepped_ms()
    for topic, offsets in list(shard.offsets.committed.by_group.get(group_id, {}).items()):
        for number, offset in list(offsets.items()):
            trails = [kind.of((group_id, topic, number)) for kind in sampled]
            moved_ms = _commit_ms(timeline, offset.moved_ms, trails[0])
            last_ms = _commit_ms(timeline, offset.commit_timestamp_ms, trails[0])
            first_ms = min(moved_ms, timeline.steady_of(offset.first_ms, moved_ms))
            earlier, long_trail = (
                [one for one in trail if first_ms <= one[0] < moved_ms] for trail in trails
            )
            yield {
                "topic": topic,
                "partition": number,
                "first_ms": first_ms + stepped_ms,
                "last_ms": last_ms + stepped_ms,
                "trail": shifted([*earlier, (moved_ms, offset.committed_offset)], stepped_ms),
                "long_trail": shifted(long_trail, stepped_ms),
            }


def _commit_ms(timeline: Timeline, timestamp_ms: int, trail: list[tuple[int, int]]) -> int:
    """Return the steady time of a commit. If the clock showed its timestamp twice, its sample says when."""
    if trail and timeline.steady_of(timestamp_ms, trail[-1][0]) == trail[-1][0]:
        return trail[-1][0]
    return timeline.steady_of(timestamp_ms)


def note_parked(services: BrokerServices, clients: Clients) -> Iterator[None]:
    """Add the fetches that still wait to the history, which otherwise has only responses."""
    for fetch in services.replicas.fetch_purgatory.owned():
        yield None
        if fetch.is_done or not isinstance(fetch, DelayedFetch) or fetch.params.is_from_follower:
            continue
        if (pending := pending_request(fetch)) is None:
            continue
        context = pending.context
        if (context.client_id[:KEPT_NAME_CHARS_MAX], _host(context.connection.peer_host)) in clients:
            partitions = list(pending.requested)
            offsets = b"".join(OFFSETS.pack(partition.fetch_offset, -1) for partition in partitions)
            services.fetch_history.note(context, fetch.params, partitions, offsets, None, 0)


def _count_namesakes(
    services: BrokerServices,
    group_id: str,
    clients: Clients,
    topics: set[str],
    counts: Counter[tuple[str, str, str]],
) -> Iterator[None]:
    """Count, by client id, host and topic, the other groups whose fetches look like those of this group."""
    for shard in group_shards(services):
        for group in list(shard.groups.values()):
            if group.group_id != group_id and isinstance(group, ClassicGroup | EpochGroup) and group.members:
                theirs = {(member.client_id, member.client_host) for member in group.members.values()}
                for client in theirs & clients:
                    counts.update((*client, topic) for topic in topics if group.is_subscribed_to(topic))
                    yield None
                yield None
        yield None


def reader_rows(
    services: BrokerServices, clients: Clients, topics: set[str], asked_for_group: Mapping[str, bool]
) -> Iterator[Row]:
    to_wall_ms = _to_wall_ms(services)
    for connection, fetcher in list(services.fetch_history.fetchers.items()):
        host = _host(fetcher.host)
        if (fetcher.client_id, host) not in clients:
            continue
        optional: Row = {}
        if transfer := fetcher.transfer():
            optional["transfer"] = asdict(transfer) | {"began_ms": transfer.began_ms + to_wall_ms}
        if count := fetcher.unanswered_retransmissions():
            optional["unanswered_retransmissions"] = count
        for (topic, number), position in list(fetcher.positions.items()):
            if topic in topics:
                yield {
                    "topic": topic,
                    "partition": number,
                    "connection": connection,
                    "client_id": fetcher.client_id,
                    "host": host,
                    "software": fetcher.software,
                    "is_of_group": asked_for_group.get(connection),
                    "is_open": fetcher.is_open,
                    "has_records": fetcher.has_records,
                    "read_committed": fetcher.read_committed,
                    "min_bytes": fetcher.min_bytes,
                    "max_wait_ms": fetcher.max_wait_ms,
                    "any_fetch_ms": fetcher.last_ms + to_wall_ms,
                    "first_offset": position.first_offset,
                    "first_ms": position.first_ms + to_wall_ms,
                    "offset": position.offset,
                    "last_ms": position.last_ms + to_wall_ms,
                    "first_sent_offset": position.first_sent_offset,
                    "first_sent_ms": position.first_sent_ms + to_wall_ms,
                    "sent_offset": position.sent_offset,
                    "sent_high_watermark": position.sent_high_watermark,
                    "sent_ms": position.sent_ms + to_wall_ms,
                    "repeats": position.repeats,
                    "repeated_offset": position.repeated_offset,
                    "repeated_ms": position.repeated_ms + to_wall_ms,
                } | optional


def streak_row(services: BrokerServices, source: Source, streak: Streak, connections: set[str]) -> Row:
    to_wall_ms = _to_wall_ms(services)
    return {
        "connection": source.connection,
        "client_id": source.client_id,
        "host": _host(source.host),
        "is_open": source.connection in connections,
        "first_ms": streak.first_ms + to_wall_ms,
        "last_ms": streak.last_ms + to_wall_ms,
        "count": streak.count,
    }


def _refusal_rows(
    local: LocalServices, group_key: str, clients: Clients, asked_for_group: Mapping[str, bool]
) -> Iterator[Row]:
    connections = local.reactor.connection_ids()
    for key, streak in list(local.services.refusals.errors.items()):
        source = key[0]
        if source.group == group_key or (
            not source.group and (source.client_id, _host(source.host)) in clients
        ):
            yield refusal_row(local.services, key, streak, connections) | {
                "is_of_group": True if source.group else asked_for_group.get(source.connection),
            }


def refusal_row(
    services: BrokerServices, key: tuple[Source, int, str, str], streak: Streak, connections: set[str]
) -> Row:
    source, api_key, error, topic = key
    return streak_row(services, source, streak, connections) | {
        "api": messages.BY_KEY[api_key].name,
        "error": error,
        "topic": topic,
        "offsets": list(streak.offsets.items()),
        "has_more": streak.has_more,
    }


def _partition_rows(local: LocalServices, group_id: str, topics: set[str]) -> Iterator[Row]:
    services = local.services
    for topic in filter(None, map(services.image.topics.get, topics)):
        for number, partition in list(topic.partitions.items()):
            if partition.leader == services.node_id:
                key = topic.topic_id, number
                yield {
                    "topic": topic.name,
                    "partition": number,
                    "share": share_row(services, group_id, key),
                } | ends_of(local, topic.name, number)


def share_row(services: BrokerServices, group_id: str, key: tuple[bytes, int]) -> Row | None:
    share = services.made_shares.service.loaded(group_id, key) if services.made_shares else None
    if share is None or share.state is None:
        return None
    first = share.state.ranges[0] if share.state.ranges else None
    return {
        "start_offset": share.state.start,
        "delivery_count": first.delivery_count if first else 0,
        "holder": first.member if first and first.state is ACQUIRED else None,
        "is_at_reset": share.state.end == share.reset_to_latest,
    }
