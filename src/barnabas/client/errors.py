"""The client's exceptions, with messages written for users."""

from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.metadata.topic_names import topic_name_problem

RETRIABLE = frozenset(
    {
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.REPLICA_NOT_AVAILABLE,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.NOT_CONTROLLER,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.LISTENER_NOT_FOUND,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.OFFSET_NOT_AVAILABLE,
        ErrorCode.THROTTLING_QUOTA_EXCEEDED,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.INCONSISTENT_TOPIC_ID,
    }
)
"""Error codes after which the same request may succeed later, possibly at another broker.

UNKNOWN_TOPIC_OR_PARTITION is excluded so that a mistyped topic fails immediately. The few callers for which
it is transient mark it as retriable themselves.
"""

_DEFAULT_MESSAGES: Final[dict[int, str]] = {
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "not authorized for this cluster operation",
    ErrorCode.CORRUPT_MESSAGE: "a batch was corrupted in transit or on disk (`barnabas doctor`)",
    ErrorCode.COORDINATOR_NOT_AVAILABLE: "the coordinator is not available yet; try again",
    ErrorCode.FENCED_INSTANCE_ID: "another member has taken its instance id over",
    ErrorCode.GROUP_AUTHORIZATION_FAILED: "not authorized to access the group",
    ErrorCode.GROUP_ID_NOT_FOUND: "there is no such group; see `barnabas groups list`",
    ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC: "members of the group subscribe to the topic; stop them first",
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL: "the group has another type or assignor; see `barnabas groups`",
    ErrorCode.INVALID_REPLICATION_FACTOR: "more replicas than brokers; see default.replication.factor",
    ErrorCode.INVALID_TIMESTAMP: "outside of what message.timestamp.before.max.ms and .after.max.ms allow",
    ErrorCode.KAFKA_STORAGE_ERROR: "its log directory or remote store failed; the broker's log says why",
    ErrorCode.LEADER_NOT_AVAILABLE: "it has no leader yet; try again",
    ErrorCode.LOG_DIR_NOT_FOUND: "the broker has no such log directory; see `barnabas log-dirs describe`",
    ErrorCode.MESSAGE_TOO_LARGE: "a batch is larger than max.message.bytes of the topic allows",
    ErrorCode.NON_EMPTY_GROUP: "the group has members; stop them first",
    ErrorCode.NOT_ENOUGH_REPLICAS: "fewer replicas are in sync than min.insync.replicas asks for",
    ErrorCode.OFFSET_OUT_OF_RANGE: "the log has no such offset; see `barnabas topics describe`",
    ErrorCode.RECORD_LIST_TOO_LARGE: "a batch is larger than a segment",
    ErrorCode.REQUEST_TIMED_OUT: "the broker did not complete the request in time",
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: "not authorized to access the topic",
    ErrorCode.TRANSACTIONAL_ID_NOT_FOUND: "unknown or expired; see `barnabas transactions list`",
    ErrorCode.UNKNOWN_TOPIC_ID: "the topic was deleted, and perhaps recreated",
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "there is no such topic or partition; see `barnabas topics list`",
    ErrorCode.UNSUPPORTED_COMPRESSION_TYPE: "not supported by this request version",
}
"""Explanations for error codes that brokers usually send without a message."""


class ClientError(Exception):
    """The base class of client errors. The message can be shown to users unchanged."""

    is_final = False
    """A retry loop has given up on it, so an enclosing loop must not start the timeout again."""


class ConnectionLostError(ClientError):
    """The broker could not be reached, closed the connection, or did not respond in time."""


class InvalidArgumentError(ClientError, ValueError):
    """A name or number that the protocol cannot carry."""


class LoginError(ClientError):
    """TLS or SASL failed, and trying again would not help."""


class NotKafkaError(ClientError):
    """The peer's response does not follow the Kafka protocol."""


class UnsupportedByBrokerError(ClientError):
    """Broker and client share no version of an API."""


class BrokerError(ClientError):
    """The broker responded with an error code, which may be unknown to this client.

    Args:
        subject: the resource concerned, such as "topic orders" or "orders-0".
        message: the broker's; without one, a built-in explanation is used.
        retriable: None derives it from the code.
    """

    def __init__(
        self, code: int, subject: str, message: str | None = None, *, retriable: bool | None = None
    ) -> None:
        self.code = code
        self.retriable = code in RETRIABLE if retriable is None else retriable
        self.subject = subject
        self.message = message
        text = f"{subject}: {error_name(code)}"
        words = message or _DEFAULT_MESSAGES.get(code)
        super().__init__(f"{text} ({words})" if words else text)


def topic_error(
    code: int, name: str, message: str | None = None, *, retriable: bool | None = None
) -> BrokerError:
    """Return a broker's error for a topic. It says what is wrong with the name, if that is illegal."""
    if code in (ErrorCode.INVALID_TOPIC_EXCEPTION, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
        message = topic_name_problem(name) or message
    return BrokerError(code, f"topic {name}", message, retriable=retriable)


def error_name(code: int) -> str:
    """Return Kafka's name of an error code, or the number when we do not know it."""
    try:
        return ErrorCode(code).name
    except ValueError:
        return f"error {code}"
