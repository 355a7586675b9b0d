"""Start offsets and lag of share groups. `groups.py` lists, describes and deletes them like other groups."""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError
from barnabas.client.groups import TopicPartition, ask_coordinator
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey


class ShareOffset(NamedTuple):
    """A share group's progress in one partition. A value is None while it is unknown.

    Attributes:
        start_offset: all records before it are acknowledged or archived. It may be slightly stale.
        lag: the number of records that are neither.
    """

    start_offset: int | None
    lag: int | None


def share_offsets(cluster: Cluster, group_id: str) -> dict[TopicPartition, ShareOffset]:
    """Return the progress in every partition that the group has state for."""
    entry = messages.DescribeShareGroupOffsetsRequestDescribeShareGroupOffsetsRequestGroup
    request = messages.DescribeShareGroupOffsetsRequest(groups=[entry(group_id=group_id, topics=None)])

    def send_request(broker: int) -> dict[TopicPartition, ShareOffset]:
        group = cluster.request_broker(broker, ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, request).groups[0]
        found = {
            (topic.topic_name, one.partition_index): one for topic in group.topics for one in topic.partitions
        }
        _check(group_id, group, *found.values())
        return {
            key: ShareOffset(*(None if value < 0 else value for value in (one.start_offset, one.lag)))
            for key, one in sorted(found.items())
        }

    return ask_coordinator(cluster, group_id, send_request)


def reset_share_offsets(cluster: Cluster, group_id: str, offsets: Mapping[TopicPartition, int]) -> None:
    """Set a share group's start offsets, to deliver from there again. Creates a missing group.

    Raises:
        BrokerError: NON_EMPTY_GROUP, UNKNOWN_TOPIC_OR_PARTITION ...
    """
    topics: dict[str, list[Any]] = {}
    for (name, number), offset in offsets.items():
        topics.setdefault(name, []).append(
            messages.AlterShareGroupOffsetsRequestAlterShareGroupOffsetsRequestPartition(
                partition_index=number, start_offset=offset
            )
        )
    entry = messages.AlterShareGroupOffsetsRequestAlterShareGroupOffsetsRequestTopic
    request = messages.AlterShareGroupOffsetsRequest(
        group_id=group_id, topics=[entry(topic_name=name, partitions=found) for name, found in topics.items()]
    )

    def send_request(broker: int) -> None:
        response = cluster.request_broker(broker, ApiKey.ALTER_SHARE_GROUP_OFFSETS, request)
        _check(group_id, response, *(one for topic in response.responses for one in topic.partitions))

    ask_coordinator(cluster, group_id, send_request)


def delete_share_offsets(cluster: Cluster, group_id: str, topics: Iterable[str]) -> dict[str, int]:
    """Delete the group's state for whole topics; return each topic's error code.

    Raises:
        BrokerError: NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND ...
    """
    entry = messages.DeleteShareGroupOffsetsRequestDeleteShareGroupOffsetsRequestTopic
    request = messages.DeleteShareGroupOffsetsRequest(
        group_id=group_id, topics=[entry(topic_name=name) for name in topics]
    )

    def send_request(broker: int) -> dict[str, int]:
        response = cluster.request_broker(broker, ApiKey.DELETE_SHARE_GROUP_OFFSETS, request)
        _check(group_id, response)
        return {topic.topic_name: topic.error_code for topic in response.responses}

    return ask_coordinator(cluster, group_id, send_request)


def _check(group_id: str, *results: Any) -> None:
    for result in results:
        if result.error_code:
            raise BrokerError(result.error_code, f"share group {group_id}", result.error_message)
