"""OffsetFetch for one shard.

A missing group has no offsets, which is not an error. Pending transactional offsets are hidden; with
RequireStable, their partitions get a retriable error instead (KIP-447).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from itertools import chain, islice
from operator import attrgetter
from typing import NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import GROUPS_RESPONSE_BYTES_MAX
from barnabas.base.uuids import NULL_UUID
from barnabas.coordinator.offsets.committed import CommittedOffset, PartitionOffsets
from barnabas.coordinator.offsets.group_offsets import GroupOffsets
from barnabas.protocol import messages
from barnabas.timing.steps import Steps

NO_OFFSET = -1

_PARTITION_BYTES = 100
"""Size charged per partition, excluding metadata; allows one million partitions per request."""


class _Copy(NamedTuple):
    committed_offset: int
    leader_epoch: int
    metadata: str
    topic_id: bytes = NULL_UUID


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
    response = messages.OffsetFetchResponseOffsetFetchResponseGroup(group_id=request.group_id)
    committed, unstable = _state(offsets, request, require_stable=require_stable)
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


def fetch_all_in_steps(
    offsets: GroupOffsets,
    request: messages.OffsetFetchRequestOffsetFetchRequestGroup,
    *,
    require_stable: bool,
    room: ResponseBudget,
) -> Steps[messages.OffsetFetchResponseOffsetFetchResponseGroup]:
    """Return a generator that lists all offsets that the group has now. Both raise as `fetch_offsets`."""
    committed, pending = _state(offsets, request, require_stable=require_stable)
    # Commits change offsets in place. Flat lists are several times quicker to make than copies of the topics.
    names, topics, unstable = list(committed), list(committed.values()), set(pending)
    sizes, numbers = list(map(len, topics)), list(chain.from_iterable(topics))
    stored = list(chain.from_iterable(map(dict.values, topics)))
    columns = [
        list(map(attrgetter(name), stored)) for name in ("committed_offset", "leader_epoch", "metadata")
    ]
    pairs = zip(numbers, map(_Copy, *columns), strict=True)

    def build() -> Steps[messages.OffsetFetchResponseOffsetFetchResponseGroup]:
        response = messages.OffsetFetchResponseOffsetFetchResponseGroup(group_id=request.group_id)
        for name, size in zip(names, sizes, strict=True):
            partitions = dict(islice(pairs, size))
            response.topics.append(
                _topic_response(name, NULL_UUID, list(partitions), partitions, unstable=unstable, room=room)
            )
            yield None
        return response

    return build()


def _state(
    offsets: GroupOffsets,
    request: messages.OffsetFetchRequestOffsetFetchRequestGroup,
    *,
    require_stable: bool,
) -> tuple[Mapping[str, PartitionOffsets], Collection[tuple[str, int]]]:
    """Check the member; return the group's offsets by topic, and the partitions to report as unstable."""
    group_id = request.group_id
    group = offsets.groups.get(group_id)
    if group is not None:
        group.check_offset_fetch(request.member_id, request.member_epoch)
    unstable = offsets.pending.partitions(group_id) if require_stable else ()
    return offsets.committed.by_group.get(group_id, {}), unstable


def _topic_response(
    name: str,
    topic_id: bytes,
    numbers: Sequence[int],
    committed: Mapping[int, CommittedOffset | _Copy],
    *,
    unstable: Collection[tuple[str, int]],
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


def _has_other_topic_id(offset: CommittedOffset | _Copy, topic_id: bytes) -> bool:
    return topic_id not in (NULL_UUID, offset.topic_id) and offset.topic_id != NULL_UUID
