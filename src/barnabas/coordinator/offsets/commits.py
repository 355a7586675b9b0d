"""Committing offsets, within a transaction or not, and deleting them.

What is asked for has passed the handler: topics exist and have name and id. Here the group decides who may
commit, and each partition gets a record. Of a group that does not exist only those may commit who do not
claim to be a member: replaying the record then makes a group that holds nothing but offsets.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import TYPE_CHECKING, Final, TypeVar

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.model.group import OffsetCommitCheck
from barnabas.coordinator.offsets.committed import NO_EXPIRE_TIMESTAMP
from barnabas.coordinator.offsets.group_offsets import GroupOffsets, offset_tombstone
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.protocol import messages

_NONE: Final = ErrorCode.NONE
_METADATA_TOO_LARGE: Final = ErrorCode.OFFSET_METADATA_TOO_LARGE

VALUE_VERSION: Final = 4
"""Of OffsetCommitValue: the one with topic ids, which Apache Kafka 4.4 writes."""

_VALUE_VERSION_WITH_EXPIRY: Final = 1
"""The only one that can say when an offset expires by the client's wish."""

_LATEST_MS: Final = 2**63 - 1
"""An offset that is to be kept longer than time can be told is kept as long as that."""

_FIRST_WITH_GROUP_ID_NOT_FOUND: Final = 9
_FIRST_TXN_WITH_GROUP_ERRORS: Final = 6

_Result = TypeVar("_Result")

if TYPE_CHECKING:
    RequestTopic = (
        messages.OffsetCommitRequestOffsetCommitRequestTopic
        | messages.TxnOffsetCommitRequestTxnOffsetCommitRequestTopic
    )


def commit_offsets(
    offsets: GroupOffsets, request: messages.OffsetCommitRequest, api_version: int, now_ms: int
) -> Outcome[messages.OffsetCommitResponse]:
    """Commit what a member, or a consumer without membership, asks for.

    Raises:
        ApiError: nobody may commit so: see `Group.check_offset_commit`; GROUP_ID_NOT_FOUND or, before version
            9, ILLEGAL_GENERATION for members of a group that does not exist.
    """
    group_id = request.group_id
    group = offsets.groups.get(group_id)
    check: OffsetCommitCheck | None = None
    if group is not None:
        member_id = request.member_id
        check = group.check_offset_commit(
            member_id,
            request.group_instance_id,
            request.generation_id_or_member_epoch,
            is_transactional=False,
            api_version=api_version,
        )
        if member_id:
            group.heartbeat_noted(member_id)
    elif request.generation_id_or_member_epoch >= 0:
        raise ApiError(
            ErrorCode.GROUP_ID_NOT_FOUND
            if api_version >= _FIRST_WITH_GROUP_ID_NOT_FOUND
            else ErrorCode.ILLEGAL_GENERATION
        )
    retention_ms = request.retention_time_ms
    commit = _Commit(
        group_id,
        now_ms,
        NO_EXPIRE_TIMESTAMP if retention_ms == -1 else min(now_ms + retention_ms, _LATEST_MS),
        offsets.context.config_of(group_id).offset_metadata_max_bytes,
        check,
    )
    topics = [
        messages.OffsetCommitResponseOffsetCommitResponseTopic(
            name=topic.name, topic_id=topic.topic_id, partitions=commit.add(topic, _partition_result)
        )
        for topic in request.topics
    ]
    offsets.commits += len(commit.records)
    return Outcome(records=commit.records, response=messages.OffsetCommitResponse(topics=topics))


@lru_cache(maxsize=1024)
def _partition_result(
    index: int, error: ErrorCode = _NONE
) -> messages.OffsetCommitResponseOffsetCommitResponsePartition:
    """Return a response entry. Responses share it, so it must not be modified."""
    return messages.OffsetCommitResponseOffsetCommitResponsePartition(partition_index=index, error_code=error)


def _transactional_result(
    index: int, error: ErrorCode = _NONE
) -> messages.TxnOffsetCommitResponseTxnOffsetCommitResponsePartition:
    return messages.TxnOffsetCommitResponseTxnOffsetCommitResponsePartition(
        partition_index=index, error_code=error
    )


def commit_transactional_offsets(
    offsets: GroupOffsets, request: messages.TxnOffsetCommitRequest, api_version: int, now_ms: int
) -> Outcome[messages.TxnOffsetCommitResponse]:
    """Commit offsets that count when the producer's transaction is committed (KIP-98).

    Raises:
        ApiError: as for `commit_offsets`; errors that the request's version does not know are
            ILLEGAL_GENERATION.
    """
    group = offsets.groups.get(request.group_id)
    check: OffsetCommitCheck | None = None
    try:
        if group is not None:
            check = group.check_offset_commit(
                request.member_id,
                request.group_instance_id,
                request.generation_id_or_member_epoch,
                is_transactional=True,
                api_version=api_version,
            )
        elif request.generation_id_or_member_epoch >= 0:
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND)
        commit = _Commit(
            request.group_id,
            now_ms,
            NO_EXPIRE_TIMESTAMP,
            offsets.context.config_of(request.group_id).offset_metadata_max_bytes,
            check,
        )
        response = messages.TxnOffsetCommitResponse()
        for topic in request.topics:
            answered = commit.add(topic, _transactional_result)
            response.topics.append(
                messages.TxnOffsetCommitResponseTxnOffsetCommitResponseTopic(
                    name=topic.name, topic_id=topic.topic_id, partitions=answered
                )
            )
    except ApiError as error:
        if api_version < _FIRST_TXN_WITH_GROUP_ERRORS and error.code in (
            ErrorCode.GROUP_ID_NOT_FOUND,
            ErrorCode.STALE_MEMBER_EPOCH,
        ):
            raise ApiError(ErrorCode.ILLEGAL_GENERATION) from None
        raise
    offsets.commits += len(commit.records)
    return Outcome(
        records=commit.records, response=response, producer=(request.producer_id, request.producer_epoch)
    )


class _Commit:
    """The records of one commit as they come together."""

    __slots__ = ("_check", "_expire_timestamp_ms", "_group_id", "_metadata_max", "_now_ms", "records")

    def __init__(
        self,
        group_id: str,
        now_ms: int,
        expire_timestamp_ms: int,
        metadata_max: int,
        check: OffsetCommitCheck | None,
    ) -> None:
        self._group_id = group_id
        self._now_ms = now_ms
        self._expire_timestamp_ms = expire_timestamp_ms
        self._metadata_max = metadata_max
        self._check = check
        self.records: list[CoordinatorRecord] = []

    def add(self, topic: RequestTopic, result: Callable[..., _Result]) -> list[_Result]:
        """Add a record for each partition that may be committed; return every partition's response entry.

        Args:
            result: returns the entry for a partition index and, if it was refused, an error code.

        Raises:
            ApiError: the whole commit fails with one partition: STALE_MEMBER_EPOCH.
        """
        name, topic_id, check = topic.name, topic.topic_id, self._check
        version = VALUE_VERSION
        if self._expire_timestamp_ms != NO_EXPIRE_TIMESTAMP:
            version = _VALUE_VERSION_WITH_EXPIRY
        new, key_class, value_class = object.__new__, messages.OffsetCommitKey, messages.OffsetCommitValue
        results = []
        for partition in topic.partitions:
            index = partition.partition_index
            metadata = partition.committed_metadata or ""
            if len(metadata) * 2 > self._metadata_max and _java_length(metadata) > self._metadata_max:
                results.append(result(index, _METADATA_TOO_LARGE))
                continue
            if check is not None:
                check(name, topic_id, index)
            # Filled in as the decoders do it: their constructors take three times as long.
            key = new(key_class)
            key.group = self._group_id
            key.topic = name
            key.partition = index
            value = new(value_class)
            value.offset = partition.committed_offset
            value.leader_epoch = partition.committed_leader_epoch
            value.metadata = metadata
            value.commit_timestamp = self._now_ms
            value.expire_timestamp = self._expire_timestamp_ms
            value.topic_id = topic_id
            key.unknown_tags = value.unknown_tags = None
            record = new(CoordinatorRecord)
            record.key = key
            record.value = value
            record.value_version = version
            self.records.append(record)
            results.append(result(index))
        return results


def _java_length(text: str) -> int:
    """Return how many UTF-16 units a text has: what `offset.metadata.max.bytes` counts in Apache Kafka."""
    return len(text.encode("utf-16-le", "surrogatepass")) // 2


def delete_offsets(
    offsets: GroupOffsets, request: messages.OffsetDeleteRequest
) -> Outcome[messages.OffsetDeleteResponse]:
    """Delete offsets of topics that no member is subscribed to (KIP-496); missing ones are no error.

    Raises:
        ApiError: GROUP_ID_NOT_FOUND, NON_EMPTY_GROUP.
    """
    group_id = request.group_id
    group = offsets.groups.get(group_id)
    if group is None:
        raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND)
    group.check_offset_delete()
    records: list[CoordinatorRecord] = []
    response = messages.OffsetDeleteResponse()
    for topic in request.topics:
        numbers = [partition.partition_index for partition in topic.partitions]
        error = ErrorCode.NONE
        if group.is_subscribed_to(topic.name):
            error = ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC
        else:
            records += _tombstones(offsets, group_id, topic.name, numbers)
        response.topics.append(
            messages.OffsetDeleteResponseOffsetDeleteResponseTopic(
                name=topic.name,
                partitions=[
                    messages.OffsetDeleteResponseOffsetDeleteResponsePartition(
                        partition_index=number, error_code=error
                    )
                    for number in numbers
                ],
            )
        )
    offsets.deletions += len(records)
    return Outcome(records=records, response=response)


def _tombstones(
    offsets: GroupOffsets, group_id: str, topic: str, partitions: Iterable[int]
) -> list[CoordinatorRecord]:
    pending = offsets.pending.partitions(group_id)
    return [
        offset_tombstone(group_id, topic, partition)
        for partition in partitions
        if offsets.committed.get(group_id, topic, partition) is not None or (topic, partition) in pending
    ]
