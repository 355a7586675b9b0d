"""The `survey_*` commands: the evidence about all groups of this coordinator, for `barnabas_group_status`.

They report in bulk what `explain group` gets for one group from the Kafka protocol and the history commands.
So the web process needs no credentials, and no table is scanned once for each group.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from barnabas.admin_socket import local_group_history as history
from barnabas.admin_socket.group_statistics import encode_json
from barnabas.admin_socket.lag_times import READERS_MAX, first_waiting
from barnabas.admin_socket.local_commands import WAITING
from barnabas.base.errors import ApiError, DecodeError
from barnabas.coordinator.groups.admin import describe_classic_group
from barnabas.coordinator.runtime.partition_for import partition_for
from barnabas.coordinator.share.group import ShareGroup
from barnabas.protocol import messages as m
from barnabas.replica.partition_state import PartitionState
from barnabas.replica.produce import OFFSETS_TOPIC
from barnabas.storage.offset_lookup import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from barnabas.timing.steps import Steps, in_thread, wait_for

if TYPE_CHECKING:
    from barnabas.admin_socket.local_commands import LocalServices
    from barnabas.coordinator.groups.shard import GroupShard
    from barnabas.handlers.services import BrokerServices

_WAIT_MS_MAX: Final = 5000
"""For a disk or another broker. What has not arrived by then is left out."""

_INLINE_MEMBERS_MAX: Final = 20

Row = dict[str, Any]


def survey_names(local: LocalServices, _: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield the names of this coordinator's groups, and of those that clients with errors look for."""
    services = local.services
    topic = services.image.topics.get(OFFSETS_TOPIC)
    sought = [
        name
        for name in history.sought_groups(local, {})
        if topic and topic.partitions[partition_for(name, len(topic.partitions))].leader == services.node_id
    ]
    head = history.present(services) | {"node_id": services.node_id, "sought": sought}
    yield from history.json_document(
        head | {"max_delays": history.max_delays(services)},
        groups=(name for shard in history.group_shards(services) for name in list(shard.groups)),
    )


def survey_groups(local: LocalServices, arguments: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield the history and the encoded description of each of the `groups` that this broker coordinates."""
    services, names = local.services, set(map(str, arguments.get("groups", ())))
    found: list[tuple[GroupShard, Row]] = [
        (shard, {"group": name})
        for shard in history.group_shards(services)
        for name in shard.groups.keys() & names
    ]
    yield from _wait(services, [_describe(services, shard, row) for shard, row in found])
    separator = b""
    yield b"["
    for shard, row in found:
        if "described" in row and row["group"] in shard.groups:
            row.update(history.present(services))
            chunks = history.with_coordinator(local, shard, row["group"], row)
            yield separator + next(chunks)  # no yield before this, in which the group could be deleted
            yield from chunks
            separator = b","
    yield b"]"


def survey_partitions(local: LocalServices, arguments: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield the offsets of the partitions of `topics`: a local in-sync replica's, unless `from_leaders`."""
    services = local.services
    rows = []
    remote: dict[int, list[Row]] = defaultdict(list)
    for topic in filter(None, map(services.image.topics.get, arguments.get("topics", ()))):
        for number, state in list(topic.partitions.items()):
            row: Row = {
                "topic": topic.name,
                "id": topic.topic_id.hex(),
                "partition": number,
                "leader": state.leader,
            }
            rows.append(row)
            is_led = state.leader == services.node_id
            is_current = is_led or (services.node_id in state.isr and not arguments.get("from_leaders"))
            replica = services.replicas.partitions.by_name.get((topic.name, number))
            if is_current and replica is not None and replica.state is PartitionState.ONLINE:
                row["start"], row["end"] = replica.log.log_start_offset, replica.high_watermark
                row["stable"] = replica.last_stable_offset_metadata().message_offset
                if is_led:
                    row |= history.ends_of(local, topic.name, number)
            elif state.leader >= 0 and not is_led:
                remote[state.leader].append(row)
            yield b""
    yield from _wait(services, [_ask_leader(services, *entry) for entry in remote.items()])
    yield from history.json_document(history.present(services), partitions=iter(rows))


def survey_clients(local: LocalServices, arguments: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield all coordinator lookups and errors, and the fetches of `topics` by `clients`."""
    services, connections = local.services, local.reactor.connection_ids()
    clients = {(str(name), str(host)) for name, host in arguments.get("clients", ())}
    for steps in (
        history.note_parked(services, clients),
        services.fetch_history.sample(services.image, services.fetch_sessions),
    ):
        for _ in steps:
            yield b""
    yield from history.json_document(
        {"is_complete": history.has_all_fetches(services)},
        readers=history.reader_rows(services, clients, set(arguments.get("topics", ())), {}),
        lookups=(
            (source.group, history.streak_row(services, source, streak, connections))
            for source, streak in list(services.refusals.lookups.items())
        ),
        refusals=(
            (key[0].group, history.refusal_row(services, key, streak, connections))
            for key, streak in list(services.refusals.errors.items())
        ),
    )


def survey_records(local: LocalServices, arguments: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield the first waiting batch at each of the `positions` (topic, partition, offset) stored here.

    A batch is its base offset, its timestamp and whether it is transactional, or null if no record is left.
    """
    services = local.services
    rows: list[object] = []

    def read() -> Steps[None]:
        local.lag_measurements += 1
        try:
            for topic, number, offset in arguments.get("positions", ()):
                replica = services.replicas.partitions.by_name.get((topic, number))
                state = services.image.partition(topic, number)
                if replica is not None and state is not None and services.node_id in state.isr:
                    with suppress(ApiError, DecodeError, OSError, LookupError):
                        batch = yield from first_waiting(services, replica, offset)
                        found = batch and (batch.base_offset, batch.max_timestamp, batch.is_transactional)
                        rows.append((topic, number, offset, found))
                yield None
        finally:
            local.lag_measurements -= 1

    # One reader is left for the lag as time.
    if local.lag_measurements < READERS_MAX - 1:
        yield from _wait(services, [read()])
    yield encode_json(rows)


def _wait(services: BrokerServices, tasks: Sequence[Steps[None]]) -> Iterator[bytes]:
    """Run tasks side by side, until all have ended or the time is up. Raise the first one's error."""
    outcomes: list[Exception | None] = []

    def run(task: Steps[None]) -> Steps[None]:
        try:
            yield from task
            outcomes.append(None)
        except Exception as error:
            outcomes.append(error)

    for task in tasks:
        services.replicas.steps.run(run(task))
        yield b""
    deadline_ms = services.clock.monotonic_ms() + _WAIT_MS_MAX
    while len(outcomes) < len(tasks) and services.clock.monotonic_ms() < deadline_ms:
        yield WAITING
    if failure := next(filter(None, outcomes), None):
        raise failure


def _describe(services: BrokerServices, shard: GroupShard, row: Row) -> Steps[None]:
    """Add the response that a client would get if it described the group. Rare kinds load on use."""
    name = row["group"]
    if (group := shard.groups.get(name)) is None:
        return
    kind = row["kind"] = str(group.type.value).lower()
    response: Any
    if isinstance(group, ShareGroup):
        from barnabas.handlers.api.api_77_share_group_describe import describe_share_group  # noqa: PLC0415

        response = m.ShareGroupDescribeResponse(
            groups=[(yield from describe_share_group(group, services.image))]
        )
        row["shares"] = yield from _share_rows(services, group)
    elif kind == "streams":
        from barnabas.coordinator.streams.description import describe_in_steps  # noqa: PLC0415

        steps = describe_in_steps(shard.streams.group(name), shard.streams.config(name))
        response = m.StreamsGroupDescribeResponse(groups=[(yield from steps)])
    elif kind == "consumer":
        response = m.ConsumerGroupDescribeResponse(
            groups=[(yield from shard.consumers.describe_in_steps(name))]
        )
    else:
        response = m.DescribeGroupsResponse(groups=[describe_classic_group(shard, name)])
        if not response.groups[0].protocol_type:  # it may hold a redrive's progress
            topics = shard.offsets.committed.by_group.get(name, {}).values()
            texts = (offset.metadata for offsets in topics for offset in offsets.values() if offset.metadata)
            row["metadata"] = list(islice(texts, 1))
    encode = partial(response.encode, response.valid_versions[-1])
    encoded = encode() if group.member_count <= _INLINE_MEMBERS_MAX else (yield from in_thread(encode))
    row["described"] = encoded.hex()


def _share_rows(services: BrokerServices, group: ShareGroup) -> Steps[list[object]]:
    from barnabas.handlers.api.api_90_describe_share_group_offsets import describe_topic  # noqa: PLC0415

    rows: list[object] = []
    for topic_id, numbers in list(group.initialized.items()):
        if topic := services.image.topics_by_id.get(topic_id):
            described = yield from describe_topic(services, group.group_id, topic.name, sorted(numbers))
            for entry in described.partitions:
                state = history.share_row(services, group.group_id, (topic_id, entry.partition_index))
                rows.append((topic.name, entry.partition_index, entry.start_offset, entry.lag, state))
                yield None
    return rows


def _ask_leader(services: BrokerServices, leader: int, rows: Sequence[Row]) -> Steps[None]:
    """Add the offsets of partitions from their leader."""
    if services.peers is None:
        return
    by_topic: dict[str, dict[int, Row]] = defaultdict(dict)
    for row in rows:
        by_topic[row["topic"]][row["partition"]] = row
    # In this order, an append between the requests cannot look like an open transaction.
    for field in ("end", "stable", "start"):
        timestamp = EARLIEST_TIMESTAMP if field == "start" else LATEST_TIMESTAMP
        request = m.ListOffsetsRequest(replica_id=-1, isolation_level=int(field == "stable"))
        for name, numbers in by_topic.items():
            entries = [
                m.ListOffsetsRequestListOffsetsPartition(partition_index=number, timestamp=timestamp)
                for number in numbers
            ]
            request.topics.append(m.ListOffsetsRequestListOffsetsTopic(name=name, partitions=entries))
            yield None
        response = yield from wait_for(partial(services.peers.send, leader, request))
        if response is None:
            return
        for topic in response.topics:
            for result in topic.partitions:
                if not result.error_code:
                    by_topic[topic.name][result.partition_index][field] = result.offset
            yield None
