"""DescribeShareGroupOffsets (key 90), v0-1.

Returns the stored start offsets of share groups (KIP-932).

Behaviour
- Null topics stands for all initialized partitions. Without state, the start offset is -1.
Versions
- 1 lag: the records from the start offset on that are neither acknowledged nor archived (KIP-1226)
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.share.persister import Done
from barnabas.handlers.api.share_requests import check_key_size, find_group, share_groups
from barnabas.handlers.request import RequestContext
from barnabas.handlers.services import BrokerServices
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.storage.offset_lookup import LATEST_TIMESTAMP
from barnabas.timing.steps import Steps, gather

_Group = messages.DescribeShareGroupOffsetsResponseDescribeShareGroupOffsetsResponseGroup
_Topic = messages.DescribeShareGroupOffsetsResponseDescribeShareGroupOffsetsResponseTopic
_Partition = messages.DescribeShareGroupOffsetsResponseDescribeShareGroupOffsetsResponsePartition


def handle(context: RequestContext, request: messages.DescribeShareGroupOffsetsRequest) -> None:
    share_groups(context)
    for requested in request.groups:
        check_key_size(requested.group_id, sum(len(topic.partitions) for topic in requested.topics or ()))

    def respond() -> Steps[None]:
        response = messages.DescribeShareGroupOffsetsResponse()
        for group in request.groups:
            response.groups.append((yield from _group(context, group.group_id, group.topics)))
        entries = sum(1 + len(topic.partitions) for group in response.groups for topic in group.topics)
        yield from context.respond_large(response, entries)

    context.run(request, respond())


def _group(context: RequestContext, group_id: str, topics: Sequence[Any] | None) -> Steps[_Group]:
    wanted = [(topic.topic_name, topic.partitions) for topic in topics or ()]
    if topics is None:
        group = yield from find_group(context, group_id)
        if not isinstance(group, ApiError):
            by_id = context.services.image.topics_by_id
            wanted = [
                (by_id[key].name, sorted(numbers))
                for key, numbers in group.initialized.items()
                if key in by_id
            ]
        elif group.code is not ErrorCode.GROUP_ID_NOT_FOUND:
            return _failed(group_id, group)
    described = _Group(group_id=group_id)
    for name, numbers in wanted:
        described.topics.append((yield from describe_topic(context.services, group_id, name, numbers)))
        yield None
    return described


def describe_topic(
    services: BrokerServices, group_id: str, name: str, numbers: Sequence[int]
) -> Steps[_Topic]:
    topic = services.image.topics.get(name)
    if topic is None:
        return _Topic(
            topic_name=name, partitions=[_Partition(partition_index=n, start_offset=-1) for n in numbers]
        )

    def start(number: int, done: Done) -> None:
        def summarized(state: messages.ReadShareGroupStateSummaryResponsePartitionResult) -> None:
            entry = _Partition(
                partition_index=number,
                start_offset=-1 if state.error_code else state.start_offset,
                leader_epoch=state.leader_epoch,
                error_code=state.error_code,
                error_message=state.error_message,
            )

            def ended(end_offset: int) -> None:
                if min(end_offset, entry.start_offset, state.delivery_complete_count) >= 0:
                    entry.lag = end_offset - entry.start_offset - state.delivery_complete_count
                done(entry)

            _high_watermark(services, name, number, ended)

        services.shares.persister.call(
            ApiKey.READ_SHARE_GROUP_STATE_SUMMARY, (group_id, topic.topic_id, number), summarized
        )

    entries = yield from gather(numbers, start)
    return _Topic(topic_name=name, topic_id=topic.topic_id, partitions=list(entries.values()))


def _high_watermark(services: BrokerServices, name: str, number: int, done: Done) -> None:
    partition = services.image.partition(name, number)
    if partition is None or partition.leader < 0:
        done(-1)
    elif partition.leader == services.node_id:
        hosted = services.replicas.partitions.by_name.get((name, number))
        done(-1 if hosted is None else hosted.high_watermark)
    else:
        entry = messages.ListOffsetsRequestListOffsetsPartition(
            partition_index=number, timestamp=LATEST_TIMESTAMP
        )
        topics = [messages.ListOffsetsRequestListOffsetsTopic(name=name, partitions=[entry])]
        services.shares.send(
            partition.leader,
            messages.ListOffsetsRequest(replica_id=-1, topics=topics),
            lambda response: done(response.topics[0].partitions[0].offset if response else -1),
        )


def error_response(
    request: messages.DescribeShareGroupOffsetsRequest, error: ApiError, version: int
) -> messages.DescribeShareGroupOffsetsResponse:
    return messages.DescribeShareGroupOffsetsResponse(
        groups=[_failed(one.group_id, error) for one in request.groups]
    )


def _failed(group_id: str, error: ApiError) -> _Group:
    return _Group(group_id=group_id, error_code=error.code, error_message=error.message)
