"""Decides whether work is retried, and after how long.

A passing error ends without anybody's help, so the work is retried. A permanent one needs other input or an
operator. It is logged, and the work is changed, given up, or retried rarely and apart from other work.
"""

from typing import Final

from barnabas.base.errors import ErrorCode

_PASSING: Final = frozenset(
    {
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.INCONSISTENT_TOPIC_ID,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.NOT_CONTROLLER,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.OFFSET_NOT_AVAILABLE,
        ErrorCode.REPLICA_NOT_AVAILABLE,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.THROTTLING_QUOTA_EXCEEDED,
        ErrorCode.TOPIC_ALREADY_EXISTS,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    }
)
"""These include the errors for an unknown or existing topic, because brokers get metadata with a delay."""


def next_backoff[Delay: (int, float)](last: Delay, least: Delay, most: Delay) -> Delay:
    """Return the delay before the next retry: twice the `last` one (0 for none), within the bounds."""
    return min(max(2 * last, least), most)


def is_passing(code: int) -> bool:
    """Return whether the same request can succeed later, without an operator's action."""
    return code in _PASSING
