"""Multi-request exchanges, as real clients make them.

Each function prepares one and returns a `Step`. Every response is checked.
"""

import time
import uuid
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any

from crc32c import crc32c

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from benchmarks.compare.topics import Topic, set_config, wait_for_success, wait_until
from benchmarks.traffic import VERSIONS, BenchmarkError, Produce, batch, checked, error_codes
from harness.batches import build_batch
from harness.wire import Wire, decode_response, frame_of

Step = Callable[[], int]
"""Makes the exchange once, and returns how many units of work that was."""

GROUP_PARTITIONS = 12
COMPACTED_RECORDS = 2000
COMPACTABLE = {"segment.ms": "60000"}
_CRC, _EPOCH = slice(17, 21), slice(51, 53)
"""In a record batch."""
_NOT_READY = {
    ErrorCode.CONCURRENT_TRANSACTIONS,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.NOT_ENOUGH_REPLICAS,  # how Produce reports the others
}
_SETTLE_ROUNDS_MAX = 100


def when_ready(wire: Wire, request: m.Message) -> Any:
    """Return the checked response, retrying while the coordinator is not ready."""
    responses = []

    def is_ready() -> bool:
        responses.append(wire.ask(request, VERSIONS[request.api_key]))
        return not error_codes(responses[-1]) & _NOT_READY

    wait_until(is_ready, "the coordinator")
    return checked(responses[-1])


def together(wires: Sequence[Wire], requests: Sequence[m.Message]) -> list[Any]:
    """Return the checked responses, with a request in flight on each connection."""
    responses = []
    for start in range(0, len(requests), len(wires)):
        pairs = list(zip(wires, requests[start:], strict=False))
        frames = [frame_of(request, VERSIONS[request.api_key]) for _, request in pairs]
        for wire, frame in zip(wires, frames, strict=False):
            wire.sock.sendall(frame)
        received = [wire.receive_frame() for wire, _ in pairs]
        for (wire, request), frame in zip(pairs, received, strict=True):
            response = decode_response(frame, request.api_key, VERSIONS[request.api_key])
            responses.append(when_ready(wire, request) if error_codes(response) & _NOT_READY else response)
    return [checked(response) for response in responses]


def new_group(topic: Topic) -> str:
    name = uuid.uuid4().hex
    when_ready(topic.wire, m.FindCoordinatorRequest(key=name))
    return name


def new_transactional_producer(topic: Topic) -> tuple[str, dict[str, Any]]:
    """Return its transactional id, and the options of its first batch."""
    name = uuid.uuid4().hex
    when_ready(topic.wire, m.FindCoordinatorRequest(key=name, key_type=1))
    made = when_ready(
        topic.wire, m.InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=60_000)
    )
    producer = {"producer_id": made.producer_id, "producer_epoch": made.producer_epoch}
    return name, producer | {"base_sequence": 0, "is_transactional": True}


def latest_offsets(topic: Topic, partitions: int) -> m.ListOffsetsRequest:
    asked = [
        m.ListOffsetsRequestListOffsetsPartition(partition_index=index, timestamp=-1)
        for index in range(partitions)
    ]
    topics = [m.ListOffsetsRequestListOffsetsTopic(name=topic.name, partitions=asked)]
    return m.ListOffsetsRequest(replica_id=-1, topics=topics)


def transactions(topic: Topic, wires: Sequence[Wire], partitions: int) -> Step:
    """Let a producer on each connection write ten records to each partition, commit an offset for each, and
    end its transaction (KIP-890). A unit is a transaction.
    """
    offsets = [
        m.TxnOffsetCommitRequestTxnOffsetCommitRequestPartition(partition_index=index, committed_offset=1)
        for index in range(partitions)
    ]
    topics = [m.TxnOffsetCommitRequestTxnOffsetCommitRequestTopic(name=topic.name, partitions=offsets)]
    group = new_group(topic)
    produces, commits, ends = [], [], []
    for _ in wires:
        name, producer = new_transactional_producer(topic)
        ids = {"transactional_id": name, "producer_id": producer["producer_id"]}
        produces.append(Produce(partitions, 10).request(topic.id, **producer))
        produces[-1].transactional_id = name
        commits.append(m.TxnOffsetCommitRequest(**ids, group_id=group, topics=topics))
        ends.append(m.EndTxnRequest(**ids, producer_epoch=producer["producer_epoch"], committed=True))

    def step() -> int:
        for produce, commit, end in zip(produces, commits, ends, strict=True):
            for data in produce.topic_data[0].partition_data:
                data.records = records = bytearray(data.records)
                records[_EPOCH] = end.producer_epoch.to_bytes(2)
                records[_CRC] = crc32c(records[_CRC.stop :]).to_bytes(4)
            commit.producer_epoch = end.producer_epoch
        together(wires, produces)
        together(wires, commits)
        for end, response in zip(ends, together(wires, ends), strict=True):
            end.producer_epoch = response.producer_epoch
        return len(wires)

    return step


def lag_exporter(topic: Topic, groups: int) -> Step:
    """List the groups, and then find, describe and read the offsets of each. A unit is a group."""
    offsets = [
        m.OffsetCommitRequestOffsetCommitRequestPartition(partition_index=index, committed_offset=1)
        for index in range(GROUP_PARTITIONS)
    ]
    topics = [m.OffsetCommitRequestOffsetCommitRequestTopic(name=topic.name, partitions=offsets)]
    prefix = new_group(topic)
    names = [f"{prefix}-{number}" for number in range(groups)]
    for name in names:
        wait_for_success(topic.wire, m.OffsetCommitRequest(group_id=name, topics=topics))

    def step() -> int:
        topic.send(m.ListGroupsRequest())
        for name in names:
            topic.send(m.FindCoordinatorRequest(key=name))
            topic.send(m.DescribeGroupsRequest(groups=[name]))
            (found,) = topic.send(m.OffsetFetchRequest(group_id=name, topics=None)).topics
            if len(found.partitions) != GROUP_PARTITIONS:
                raise BenchmarkError(f"group {name} has {len(found.partitions)} offsets")
        return groups

    return step


@dataclass
class _Consumer:
    member_id: str
    epoch: int = 0
    partitions: Sequence[int] = ()
    has_news: bool = True


def consumer_restart(topic: Topic, members: int, partitions: int, wires: Sequence[Wire] = ()) -> Step:
    """Replace a member of a KIP-848 group. All send heartbeats until the group has settled, twice.

    Each of `wires` has a heartbeat in flight.
    """
    group = new_group(topic)
    set_config(topic, "consumer.assignment.interval.ms", "0", group)

    def heartbeat_of(one: _Consumer) -> m.Message:
        request = m.ConsumerGroupHeartbeatRequest(
            group_id=group, member_id=one.member_id, member_epoch=one.epoch
        )
        if one.epoch == 0:
            request.subscribed_topic_names, request.rebalance_timeout_ms = [topic.name], 300_000
            request.topic_partitions = []
        elif one.has_news:
            owned = m.ConsumerGroupHeartbeatRequestTopicPartitions(
                topic_id=topic.id, partitions=one.partitions
            )
            request.topic_partitions = [owned]
        return request

    def heartbeats(senders: Sequence[_Consumer]) -> None:
        responses = together(wires or [topic.wire], list(map(heartbeat_of, senders)))
        for one, response in zip(senders, responses, strict=True):
            one.epoch, one.has_news = response.member_epoch, response.assignment is not None
            if one.has_news:
                one.partitions = [at for of in response.assignment.topic_partitions for at in of.partitions]

    def settle() -> None:
        for _ in range(_SETTLE_ROUNDS_MAX):
            heartbeats(consumers)
            owned = sorted(index for one in consumers for index in one.partitions)
            if owned == list(range(partitions)) and all(
                one.partitions and not one.has_news for one in consumers
            ):
                return
        raise BenchmarkError("the group does not settle")

    def step() -> int:
        leaving = consumers.pop(0)
        leaving.epoch = -1
        heartbeats([leaving])
        settle()
        consumers.append(_Consumer(uuid.uuid4().hex))
        settle()
        return 1

    consumers = [_Consumer(uuid.uuid4().hex) for _ in range(members)]
    settle()
    return step


def classic_rebalance(topic: Topic, wires: Sequence[Wire]) -> Step:
    """Let all members of a classic group, one on each connection, join and sync again."""
    group, generations = new_group(topic), count()
    version = VERSIONS[m.JoinGroupRequest.api_key]

    def join(member_id: str, user_data: bytes = b"") -> m.JoinGroupRequest:
        subscription = m.ConsumerProtocolSubscription(topics=[topic.name], user_data=user_data)
        protocol = m.JoinGroupRequestJoinGroupRequestProtocol(
            name="range", metadata=bytes(2) + subscription.encode(0)
        )
        return m.JoinGroupRequest(
            group_id=group, member_id=member_id, protocol_type="consumer", protocols=[protocol],
            session_timeout_ms=300_000, rebalance_timeout_ms=300_000,
        )  # fmt: skip

    def step() -> int:
        user_data = next(generations).to_bytes(8)  # a changed subscription starts a rebalance
        for wire, member_id in zip(wires, member_ids, strict=True):
            wire.send(join(member_id, user_data), version)
        sync()
        return 1

    def sync() -> None:
        joined = [checked(wire.receive()) for wire in wires]
        if max(len(response.members) for response in joined) != len(wires):
            raise BenchmarkError("the leader did not get all members")
        for wire, response in zip(wires, joined, strict=True):
            assignments = [
                m.SyncGroupRequestSyncGroupRequestAssignment(member_id=one.member_id, assignment=bytes(40))
                for one in response.members
            ]
            request = m.SyncGroupRequest(
                group_id=group, generation_id=response.generation_id, member_id=response.member_id,
                assignments=assignments,
            )  # fmt: skip
            wire.send(request, VERSIONS[request.api_key])
        for wire in wires:
            checked(wire.receive())

    wait_for_success(topic.wire, m.OffsetFetchRequest(group_id=group, topics=None))
    # The first member forms the group alone, so that the others wait for it to join again.
    first_id = checked(wires[0].ask(join(wires[0].ask(join(""), version).member_id), version)).member_id
    member_ids = [first_id, *(wire.ask(join(""), version).member_id for wire in wires[1:])]
    for wire, member_id in zip(wires[1:], member_ids[1:], strict=True):
        wire.send(join(member_id), version)
    describe = m.DescribeGroupsRequest(groups=[group])
    wait_until(lambda: len(topic.send(describe).groups[0].members) == len(wires), "all members")
    wires[0].send(join(first_id), version)
    sync()
    return step


def compaction(topic: Topic, partitions: int, data_dir: Path) -> Step:
    """Fill a `COMPACTABLE` topic. The step compacts it and can run only once. A unit is a partition."""
    records = batch(COMPACTED_RECORDS // 2)
    request = Produce(partitions, 1).request(topic.id)
    later = build_batch([b"rolls the segment"], key=b"key", timestamp=time.time_ns() // 1_000_000 + 120_000)
    for content in (records, records, later):
        for data in request.topic_data[0].partition_data:
            data.records = content
        topic.send(request)
    files = [data_dir / f"{topic.name}-{index}" / f"{0:020}.log" for index in range(partitions)]

    def is_done() -> bool:
        with suppress(FileNotFoundError):  # it is being replaced
            while files and files[-1].stat().st_size <= len(records):
                files.pop()
        return not files

    def step() -> int:
        set_config(topic, "cleanup.policy", "compact")
        wait_until(is_done, "compaction")
        return partitions

    return step
