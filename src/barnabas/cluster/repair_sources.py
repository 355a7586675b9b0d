"""Reads ranges of a log from its other replicas, for the repair of a corrupt one (R26).

The requests are a consumer's, which followers and Apache Kafka serve too, up to their high watermark. With
this broker's id, a leader would take the old offset for its follower's position.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.cluster.channel import OnResponse
from barnabas.cluster.peers import Peers
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages as m
from barnabas.storage.offset_lookup import EARLIEST_TIMESTAMP
from barnabas.storage.repair.log_repair import Replicas
from barnabas.storage.repair.replacement import Source
from barnabas.storage.topic_partition import TopicPartition
from barnabas.timing.steps import Steps, wait_for

_MAX_WAIT_MS: Final = 200
"""Time for a read from tiered storage."""


def fetch_range(
    send: Callable[[m.Message, OnResponse], None],
    topic_id: bytes,
    key: tuple[str, int],
    offset: int,
    max_bytes: int,
) -> Steps[bytes]:
    """Return a replica's records from `offset`. Raises ApiError."""
    partition = m.FetchRequestFetchPartition(
        partition=key[1], fetch_offset=offset, partition_max_bytes=max_bytes
    )
    topic = m.FetchRequestFetchTopic(topic=key[0], topic_id=topic_id, partitions=[partition])
    request = m.FetchRequest(max_wait_ms=_MAX_WAIT_MS, min_bytes=1, max_bytes=max_bytes, topics=[topic])
    response = yield from wait_for(partial(send, request))
    if response is None or not (response.error_code or response.responses):  # a throttled one is empty
        raise ApiError(ErrorCode.NETWORK_EXCEPTION, "no response")
    if code := response.error_code or response.responses[0].partitions[0].error_code:
        raise ApiError(ErrorCode(code))
    return bytes(response.responses[0].partitions[0].records or b"")


def list_offset_request(
    key: tuple[str, int], timestamp: int, leader_epoch: int, replica_id: int
) -> m.Message:
    """Return a follower's request for the start or the end of its leader's log."""
    partition = m.ListOffsetsRequestListOffsetsPartition(
        partition_index=key[1], current_leader_epoch=leader_epoch, timestamp=timestamp
    )
    topic = m.ListOffsetsRequestListOffsetsTopic(name=key[0], partitions=[partition])
    return m.ListOffsetsRequest(replica_id=replica_id, topics=[topic])


class ClusterReplicas(Replicas):
    def __init__(self, image: MetadataImage, peers: Peers, node_id: int) -> None:
        self._image = image
        self._peers = peers
        self._node_id = node_id

    def _is_other(self, broker_id: int) -> bool:
        broker = self._image.brokers.get(broker_id)
        return broker is not None and not broker.fenced and broker_id != self._node_id

    def peers(self, key: TopicPartition) -> Mapping[Hashable, Source]:
        """Return the running replicas: the leader, or else the one that would succeed it, comes first."""
        state = self._image.partition(*key)
        if state is None:
            return {}
        topic_id = self._image.topics[key.topic].topic_id
        ranked = sorted(state.replicas, key=lambda one: (one != state.leader, one not in state.isr))
        return {
            one: partial(fetch_range, partial(self._peers.send, one), topic_id, key)
            for one in filter(self._is_other, ranked)
        }

    def are_all_running(self, key: TopicPartition) -> bool:
        state = self._image.partition(*key)
        return state is not None and len(self.peers(key)) == len(state.replicas) - 1

    def leader_start(self, key: TopicPartition) -> Steps[int | None]:
        state = self._image.partition(*key)
        if state is None or self._node_id in state.isr or not self._is_other(state.leader):
            return None
        request = list_offset_request(key, EARLIEST_TIMESTAMP, state.leader_epoch, self._node_id)
        response: Any = yield from wait_for(partial(self._peers.send, state.leader, request))
        found = response and response.topics[0].partitions[0]
        return None if found is None or found.error_code else int(found.offset)

    def advice(self, root: str, key: TopicPartition) -> str:
        return (
            "it is tried again. If no replica has the range, stop the broker and run `barnabas doctor "
            f"{root} --repair lossless --copy-from COPY/{key}`, or `--repair drop-batches` to give it up. To "
            f"copy the whole log from a sound leader, stop the broker and move {root}/{key} out of {root}"
        )
