"""A member of a share group that reads one topic. It has no thread, so it sends heartbeats as it polls."""

import time
import uuid
from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import IntEnum
from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import uuid_text
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import (
    DEFAULT_FETCH_BYTES,
    DEFAULT_MAX_WAIT_MS,
    ConsumedRecord,
    fetched_batches,
    fetched_records,
)
from barnabas.client.errors import RETRIABLE, BrokerError, ClientError
from barnabas.client.groups import ask_coordinator
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.record_batch import TimestampType

_REJOIN = {ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH}
_RETRIABLE = RETRIABLE | _REJOIN | {
    ErrorCode.INVALID_RECORD_STATE,
    ErrorCode.INVALID_SHARE_SESSION_EPOCH,
    ErrorCode.SHARE_SESSION_LIMIT_REACHED,
    ErrorCode.SHARE_SESSION_NOT_FOUND,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
}  # fmt: skip


class Acknowledge(IntEnum):
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3


class ShareConsumer:
    """A share group member. Records whose acknowledgement fails are redelivered (at least once).

    Attributes:
        is_failing: the last poll failed and will be retried.
    """

    def __init__(
        self,
        cluster: Cluster,
        group_id: str,
        topic: str,
        *,
        check_crc: bool = True,
        fetch_bytes: int = DEFAULT_FETCH_BYTES,
    ) -> None:
        self._cluster = cluster
        self._group_id = group_id
        self._topic = topic
        self._topic_id = cluster.topic(topic).topic_id
        self._check_crc = check_crc
        self._fetch_bytes = fetch_bytes
        self._member_id = uuid_text(uuid.uuid4().bytes)
        self._member_epoch = 0
        self._heartbeat_due_s = 0.0
        self._session_epochs: dict[int, int] = {}
        self._backoff = cluster.retry.backoff()
        self._polls = 0
        self.is_failing = False
        self.partitions: list[int] = []

    def poll(self, process: Callable[[list[ConsumedRecord]], Acknowledge], max_records: int = 500) -> None:
        """Fetch once, pass any records to `process`, and acknowledge them with the type that it returns.

        Raises:
            ClientError: a permanent failure, or one that lasts longer than the cluster's timeout.
        """
        try:
            if time.monotonic() >= self._heartbeat_due_s:
                ask_coordinator(self._cluster, self._group_id, self._heartbeat)
            by_leader: dict[int, list[int]] = {}
            for number in self.partitions:
                by_leader.setdefault(self._cluster.leader_of(self._topic, number).leader, []).append(number)
            if not by_leader:
                time.sleep(max(0, self._heartbeat_due_s - time.monotonic()))
                return
            leader = list(by_leader)[self._polls % len(by_leader)]
            wait_ms = DEFAULT_MAX_WAIT_MS if len(by_leader) == 1 else DEFAULT_MAX_WAIT_MS // 10
            fetched = self._fetch(leader, by_leader[leader], max_records, wait_ms)
            self._polls += 1
            if acquired := [entry for entry in fetched if entry.acquired_records]:
                records = [record for entry in acquired for record in self._records(entry)]
                fetched += self._acknowledge(
                    leader, acquired, process(records) if records else Acknowledge.ACCEPT
                )
            for entry in fetched:
                self._check(entry)
            self.is_failing = False
            self._backoff.progress()
        except ClientError as error:
            self.is_failing = True
            self._end_sessions()
            self._backoff.failed(error)

    def close(self) -> None:
        """Release what is not acknowledged and leave the group, if the coordinator can be reached."""
        self._end_sessions()
        self._cluster.begin_shutdown()
        if self._member_epoch:
            self._member_epoch = -1
            with suppress(ClientError):
                ask_coordinator(self._cluster, self._group_id, self._heartbeat)

    def _end_sessions(self) -> None:
        while self._session_epochs:
            self._cluster.drop(self._session_epochs.popitem()[0])
        self._cluster.forget_topic(self._topic)

    def _heartbeat(self, coordinator: int) -> None:
        request = messages.ShareGroupHeartbeatRequest(
            group_id=self._group_id,
            member_id=self._member_id,
            member_epoch=self._member_epoch,
            subscribed_topic_names=[self._topic],
        )
        response = self._cluster.request_broker(coordinator, ApiKey.SHARE_GROUP_HEARTBEAT, request)
        if self._member_epoch < 0:
            return
        if response.error_code in _REJOIN:
            self._member_epoch = 0
        self._check(response)
        self._member_epoch = response.member_epoch
        self._heartbeat_due_s = time.monotonic() + response.heartbeat_interval_ms / 1000
        if response.assignment is not None:
            assigned = sorted(n for topic in response.assignment.topic_partitions for n in topic.partitions)
            if assigned != self.partitions:
                self._end_sessions()
                self.partitions, self._topic_id = assigned, self._cluster.topic(self._topic).topic_id

    def _fetch(self, leader: int, numbers: Sequence[int], max_records: int, wait_ms: int) -> list[Any]:
        entries = [messages.ShareFetchRequestFetchPartition(partition_index=number) for number in numbers]
        request = messages.ShareFetchRequest(
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=self._fetch_bytes,
            max_records=max_records,
            batch_size=max_records,
            share_acquire_mode=1,
            topics=[messages.ShareFetchRequestFetchTopic(topic_id=self._topic_id, partitions=entries)],
        )
        return self._in_session(leader, request)

    def _acknowledge(self, leader: int, acquired: Sequence[Any], kind: Acknowledge) -> list[Any]:
        topic = messages.ShareAcknowledgeRequestAcknowledgeTopic(topic_id=self._topic_id)
        for entry in acquired:
            batches = [
                messages.ShareAcknowledgeRequestAcknowledgementBatch(
                    first_offset=one.first_offset, last_offset=one.last_offset, acknowledge_types=[kind]
                )
                for one in entry.acquired_records
            ]
            topic.partitions.append(
                messages.ShareAcknowledgeRequestAcknowledgePartition(
                    partition_index=entry.partition_index, acknowledgement_batches=batches
                )
            )
        return self._in_session(leader, messages.ShareAcknowledgeRequest(topics=[topic]))

    def _in_session(self, leader: int, request: Any) -> list[Any]:
        request.group_id, request.member_id = self._group_id, self._member_id
        request.share_session_epoch = self._session_epochs.get(leader, 0)
        self._session_epochs[leader] = request.share_session_epoch + 1
        response = self._cluster.connection(leader).request(
            request.api_key, request, DEFAULT_MAX_WAIT_MS / 1000
        )
        self._check(response)
        return [entry for topic in response.responses for entry in topic.partitions]

    def _check(self, result: Any) -> None:
        if code := result.error_code:
            raise BrokerError(
                code, f"share group {self._group_id}", result.error_message, retriable=code in _RETRIABLE
            )

    def _records(self, entry: Any) -> list[ConsumedRecord]:
        """Return the records of a ShareFetch result that this member acquired; batches may hold more."""
        number = entry.partition_index
        held = [range(one.first_offset, one.last_offset + 1) for one in entry.acquired_records]
        found = []
        name = f"{self._topic}-{number}"
        for position, batch in fetched_batches(entry.records, name, check_crc=self._check_crc):
            is_append_time = batch.timestamp_type is TimestampType.LOG_APPEND_TIME
            for one in () if batch.is_control else fetched_records(entry.records, name, position, batch):
                if any(one.offset in offsets for offsets in held):
                    content = one.key, one.value, tuple(one.headers)
                    found.append(
                        ConsumedRecord(
                            self._topic, number, one.offset, one.timestamp, is_append_time, *content
                        )
                    )
        return found
