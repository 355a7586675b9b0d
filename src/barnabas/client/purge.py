"""Deletes a topic's oldest records, or the topic, once the user has repeated its name.

Both take the topic's id from the preview, so they spare a topic that was recreated since.
"""

from collections.abc import Mapping
from functools import partial

from barnabas.base.errors import ErrorCode
from barnabas.client import admin, configs
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.selection import user_topic
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey

_EXTRA_WAIT_S = 5.0
_REASONS: Mapping[int, str] = {
    ErrorCode.POLICY_VIOLATION: "only a topic whose cleanup.policy includes delete can be purged",
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: "purging needs Delete on the topic",
}


def _check(cluster: Cluster, topic: str, topic_id: bytes, confirmation: str) -> None:
    if user_topic(cluster, topic).topic_id != topic_id:
        raise ClientError(f"{topic} was recreated since the preview; nothing was deleted")
    check_name(topic, confirmation)


def check_name(topic: str, confirmation: str) -> None:
    if confirmation.strip() != topic:
        raise ClientError(f"the confirmation is not the topic's name, {topic}; nothing was deleted")


def check_policy(cluster: Cluster, topic: str) -> None:
    """Raise the error that a purge would get for the topic's `cleanup.policy`, so a preview can show it."""
    policy = configs.topic_values(cluster, topic).get("cleanup.policy", "")
    if "compact" in policy and "delete" not in policy:
        raise BrokerError(ErrorCode.POLICY_VIOLATION, topic, _REASONS[ErrorCode.POLICY_VIOLATION])


def delete_topic(cluster: Cluster, topic: str, topic_id: bytes, confirmation: str) -> None:
    _check(cluster, topic, topic_id, confirmation)
    admin.delete_topic(cluster, topic)


def purge(cluster: Cluster, topic: str, topic_id: bytes, confirmation: str, ends: Mapping[int, int]) -> None:
    """Delete each partition's records before its offset in `ends`.

    Raises:
        ClientError: a refusal or a failure. After a failure, other partitions may have been purged.
    """
    _check(cluster, topic, topic_id, confirmation)
    cluster.retry.run(partial(_delete_records, cluster, topic, ends), partial(cluster.forget_topic, topic))


def _delete_records(cluster: Cluster, topic: str, ends: Mapping[int, int]) -> None:
    by_leader: dict[int, list[m.DeleteRecordsRequestDeleteRecordsPartition]] = {}
    for partition, offset in ends.items():
        entry = m.DeleteRecordsRequestDeleteRecordsPartition(partition_index=partition, offset=offset)
        by_leader.setdefault(cluster.leader_of(topic, partition).leader, []).append(entry)
    for leader, entries in by_leader.items():
        request = m.DeleteRecordsRequest(
            topics=[m.DeleteRecordsRequestDeleteRecordsTopic(name=topic, partitions=entries)],
            timeout_ms=int(cluster.timeout_s * 1000),
        )
        response = cluster.request_broker(leader, ApiKey.DELETE_RECORDS, request, _EXTRA_WAIT_S)
        for result in response.topics[0].partitions:
            if code := result.error_code:
                raise BrokerError(code, f"{topic}-{result.partition_index}", _REASONS.get(code))
