"""The states of a hosted partition, their transitions and their error codes."""

from enum import Enum
from typing import Final

from barnabas.base.errors import ErrorCode


class PartitionState(Enum):
    """Whether this broker can serve a partition."""

    ONLINE = "online"
    OFFLINE = "its log directory is offline"
    REMOVED = "this broker is no replica of it any more"
    DELETED = "its topic is deleted"


TRANSITIONS: Final[dict[PartitionState, frozenset[PartitionState]]] = {
    PartitionState.ONLINE: frozenset(
        (PartitionState.OFFLINE, PartitionState.REMOVED, PartitionState.DELETED)
    ),
    # An offline directory stays offline until the broker restarts.
    PartitionState.OFFLINE: frozenset((PartitionState.REMOVED, PartitionState.DELETED)),
    PartitionState.REMOVED: frozenset(),
    PartitionState.DELETED: frozenset(),
}


def state_error(state: PartitionState) -> ErrorCode:
    if state is PartitionState.OFFLINE:
        return ErrorCode.KAFKA_STORAGE_ERROR
    if state is PartitionState.REMOVED:
        return ErrorCode.NOT_LEADER_OR_FOLLOWER
    if state is PartitionState.DELETED:
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return ErrorCode.NONE
