"""The arguments and results of an append."""

from collections.abc import Sequence
from enum import Enum

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.protocol.record_batch import CODEC_MASK, HEADER
from barnabas.storage.batch_scan import parse_head
from barnabas.storage.batch_validation import RecordError, ValidBatch
from barnabas.storage.producer_state.states import EndTransactionMarker, VerificationState
from barnabas.system.disk import Buffer

OFFSETS_TOPIC = "__consumer_offsets"
TRANSACTION_TOPIC = "__transaction_state"

SHARE_STATE_TOPIC = "__share_group_state"
INTERNAL_TOPICS = frozenset((OFFSETS_TOPIC, TRANSACTION_TOPIC, SHARE_STATE_TOPIC))
"""Topics that only the broker writes. Clients get INVALID_TOPIC_EXCEPTION."""

ERRORS_WITHOUT_LOG_START = frozenset(
    (
        ErrorCode.CORRUPT_MESSAGE,
        ErrorCode.MESSAGE_TOO_LARGE,
        ErrorCode.UNSUPPORTED_COMPRESSION_TYPE,
        ErrorCode.INVALID_TOPIC_EXCEPTION,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.KAFKA_STORAGE_ERROR,
    )
)
"""Produce errors that Apache Kafka returns without a log start offset."""


class AppendReason(Enum):
    """Why a produce completed, for the request log."""

    APPENDED = "appended, nothing to wait for"
    NOTHING_APPENDED = "every partition failed"
    SYNCED = "every partition is synced as flush.messages asks, or failed"
    REPLICATED = "every partition reached its required offset or failed"
    TIMEOUT = "timeout_ms passed"
    SHUTDOWN = "the broker stops"


class AppendPartition:
    """One partition of a produce. `records` is one record batch as received."""

    __slots__ = ("partition", "records", "topic", "topic_id", "validated")

    verification: VerificationState | None = None

    def __init__(self, topic: str, topic_id: bytes, partition: int, records: Buffer | None) -> None:
        self.topic = topic
        self.topic_id = topic_id
        self.partition = partition
        self.records = records
        self.validated: ValidBatch | ApiError | None = None
        """The result of validation, if that was done ahead of the append."""


class VerifiedAppendPartition(AppendPartition):
    """One partition of a transactional produce, with the state of its coordinator check (KIP-890)."""

    __slots__ = ("verification",)

    verification: VerificationState | None


class BuiltBatch:
    """One batch that a coordinator has built, and that therefore needs no validation.

    Attributes:
        head: its header, if it has a producer id.
        marker: its content, if it ends a transaction.
    """

    __slots__ = ("count", "head", "is_compressed", "marker", "records")

    def __init__(self, records: bytes, marker: EndTransactionMarker | None = None) -> None:
        header = HEADER.unpack_from(records)
        self.records = records
        self.marker = marker
        self.count: int = header[12]
        self.is_compressed = bool(header[5] & CODEC_MASK)
        self.head = parse_head(records, 0, 0) if header[9] >= 0 else None


class AppendPartitionResult:
    """The result for one partition of a produce. Offsets are -1 if the append failed.

    Attributes:
        log_append_time_ms: -1 unless the topic uses LogAppendTime or the batch is a duplicate.
        leader_id, leader_epoch: the current leader, for errors that report it (KIP-951); otherwise -1.
    """

    __slots__ = (
        "base_offset",
        "error_code",
        "error_message",
        "last_offset",
        "leader_epoch",
        "leader_id",
        "log_append_time_ms",
        "log_start_offset",
        "record_errors",
    )

    def __init__(  # noqa: PLR0917 - keywords cost a third more, for every partition
        self,
        error_code: ErrorCode = ErrorCode.NONE,
        base_offset: int = -1,
        last_offset: int = -1,
        log_append_time_ms: int = -1,
        log_start_offset: int = -1,
        error_message: str | None = None,
        record_errors: Sequence[RecordError] = (),
    ) -> None:
        self.error_code = error_code
        self.base_offset = base_offset
        self.last_offset = last_offset
        self.log_append_time_ms = log_append_time_ms
        self.log_start_offset = log_start_offset
        self.error_message = error_message
        self.record_errors = record_errors
        self.leader_id = -1
        self.leader_epoch = -1


class AppendOutcome:
    """The results of a produce.

    Attributes:
        results: one per partition, in request order.
        parked_us, answered_us: as in FetchOutcome.
    """

    __slots__ = ("answered_us", "parked_us", "reason", "results")

    def __init__(
        self,
        results: list[AppendPartitionResult],
        reason: AppendReason,
        parked_us: int = -1,
        answered_us: int = -1,
    ) -> None:
        self.results = results
        self.reason = reason
        self.parked_us = parked_us
        self.answered_us = answered_us

    @property
    def has_error(self) -> bool:
        """Whether any partition failed, which with acks=0 closes the connection (P1)."""
        return any(result.error_code != ErrorCode.NONE for result in self.results)
