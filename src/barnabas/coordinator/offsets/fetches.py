"""OffsetFetch for one shard.

A missing group has no offsets, which is not an error. Pending transactional offsets are hidden; with
RequireStable, their partitions get a retriable error instead (KIP-447).
"""

from __future__ import annotations

from collections.abc import Sequence

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import GROUPS_RESPONSE_BYTES_MAX
from barnabas.base.uuids import NULL_UUID
from barnabas.coordinator.offsets.committed import CommittedOffset, PartitionOffsets
from barnabas.coordinator.offsets.group_offsets import GroupOffsets
from barnabas.protocol import messages

NO_OFFSET = -1

_PARTITION_BYTES = 100
"""Size charged per partition, excluding metadata; allows one million partitions per request."""


class ResponseBudget:
    """The bytes that one OffsetFetch response may still use."""

    __slots__ = ("_bytes_left",)

    def __init__(self, bytes_max: int = GROUPS_RESPONSE_BYTES_MAX) -> None:
        self._bytes_left = bytes_max

    def take(self, partitions: int, metadata_bytes: int) -> None:
        """Charge partitions and their metadata to the budget; raise INVALID_REQUEST if it is exceeded."""
        self._bytes_left -= partitions * _PARTITION_BYTES + metadata_bytes
        if self._bytes_left < 0:
            raise ApiError(
                ErrorCode.INVALID_REQUEST, "the requested offsets exceed the limit of one response"
            )


def fetch_offsets(
    offsets: GroupOffsets,
    request: messages.OffsetFetchRequestOffsetFetchRequestGroup,
    *,
    require_stable: bool,
    room: ResponseBudget,
) -> messages.OffsetFetchResponseOffsetFetchResponseGroup:
    """Return the offsets of one group in an OffsetFetch.

    Args:
        request: topics need names, and null means all. An offset with another topic id is hidden,
            because the topic was recreated.
        require_stable: partitions with pending offsets get UNSTABLE_OFFSET_COMMIT.
    Raises:
        ApiError: UNKNOWN_MEMBER_ID or STALE_MEMBER_EPOCH for an invalid member; INVALID_REQUEST if the budget
            is exceeded.
    """
    group_id = request.group_id
    group = offsets.groups.get(group_id)
    if group is not None:
        group.check_offset_fetch(request.member_id, request.member_epoch)
    response = messages.OffsetFetchResponseOffsetFetchResponseGroup(group_id=group_id)
    committed = offsets.committed.by_group.get(group_id, {})
    unstable = offsets.pending.partitions(group_id) if require_stable else {}
    if request.topics is None:
        for name, partitions in committed.items():
            response.topics.append(
                _topic_response(name, NULL_UUID, list(partitions), partitions, unstable=unstable, room=room)
            )
        return response
    for topic in request.topics:
        response.topics.append(
            _topic_response(
                topic.name,
                topic.topic_id,
                topic.partition_indexes,
                committed.get(topic.name, {}),
                unstable=unstable,
                room=room,
            )
        )
    return response


def _topic_response(
    name: str,
    topic_id: bytes,
    numbers: Sequence[int],
    committed: PartitionOffsets,
    *,
    unstable: dict[tuple[str, int], set[int]],
    room: ResponseBudget,
) -> messages.OffsetFetchResponseOffsetFetchResponseTopics:
    room.take(len(numbers), 0)
    responses = []
    for number in numbers:
        offset = committed.get(number)
        if unstable and (name, number) in unstable:
            responses.append(no_offset(number, ErrorCode.UNSTABLE_OFFSET_COMMIT))
        elif offset is None or _has_other_topic_id(offset, topic_id):
            responses.append(no_offset(number))
        else:
            if offset.metadata:
                room.take(0, len(offset.metadata))
            responses.append(
                messages.OffsetFetchResponseOffsetFetchResponsePartitions(
                    partition_index=number,
                    committed_offset=offset.committed_offset,
                    committed_leader_epoch=offset.leader_epoch,
                    metadata=offset.metadata,
                )
            )
    return messages.OffsetFetchResponseOffsetFetchResponseTopics(
        name=name, topic_id=topic_id, partitions=responses
    )


def no_offset(
    number: int, error: ErrorCode = ErrorCode.NONE
) -> messages.OffsetFetchResponseOffsetFetchResponsePartitions:
    """Return the response entry for a partition whose offset is missing or unavailable."""
    return messages.OffsetFetchResponseOffsetFetchResponsePartitions(
        partition_index=number, committed_offset=NO_OFFSET, metadata="", error_code=error
    )


def _has_other_topic_id(offset: CommittedOffset, topic_id: bytes) -> bool:
    return topic_id not in (NULL_UUID, offset.topic_id) and offset.topic_id != NULL_UUID
