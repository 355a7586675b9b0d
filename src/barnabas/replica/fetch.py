"""The arguments and results of a read for a fetch.

The classes are not frozen: they are created for every request, and freezing would triple that cost.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum

from barnabas.base.errors import ErrorCode
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.offset_metadata import UNKNOWN_OFFSET_METADATA, LogOffsetMetadata
from barnabas.system.region import FileSlice

CONSUMER_REPLICA_ID = -1
DEBUGGING_REPLICA_ID = -2
FUTURE_LOCAL_REPLICA_ID = -3

UNKNOWN_OFFSET = -1
NO_LEADER_EPOCH = -1
NO_PREFERRED_REPLICA = -1


class FetchIsolation(Enum):
    """How far a fetch may read (F5)."""

    LOG_END = "log_end"
    HIGH_WATERMARK = "high_watermark"
    TXN_COMMITTED = "txn_committed"


class FetchReason(Enum):
    """Why a fetch completed. The values appear in the request log (F46)."""

    NO_WAIT = "max_wait_ms <= 0"
    NOTHING_REQUESTED = "no partitions requested"
    ENOUGH_BYTES = "min_bytes reached"
    ERROR = "partition error"
    DIVERGING_EPOCH = "diverging epoch"
    PREFERRED_REPLICA = "preferred replica named"
    CASE_A_NOT_LEADER = "A: not the leader any more"
    CASE_B_REPLICA_GONE = "B: replica gone"
    CASE_C_UNKNOWN_PARTITION = "C: partition unknown or deleted"
    CASE_D_LOG_DIR_OFFLINE = "D: log directory offline"
    CASE_E_EPOCH_FENCED = "E: leader epoch fenced"
    CASE_F_OTHER_SEGMENT = "F: offset beyond the bound or on an older segment"
    CASE_G_ENOUGH_BYTES = "G: min_bytes reached while waiting"
    CASE_H_DIVERGING_EPOCH = "H: diverging epoch while waiting"
    REMOTE_READ = "remote read completed"
    TIMEOUT = "max_wait_ms passed"
    NEXT_REQUEST = "the next request arrived on the connection"
    SHUTDOWN = "the broker stops"

    # The fast path counts every fetch by reason, and Enum's own hash is a Python call.
    __hash__ = object.__hash__


@dataclass(slots=True)
class ClientMetadata:
    """What the replica selector knows about a consumer; from Fetch version 11 on (KIP-392)."""

    rack_id: str = ""
    client_id: str = ""
    client_address: str = ""
    listener_name: str = ""


UNKNOWN_CLIENT = ClientMetadata()
"""A placeholder for version 11 and later when there is no replica selector."""


class FetchParams:
    """The parameters that apply to all partitions of a fetch.

    Attributes:
        max_wait_ms: the longest wait for min_bytes; <= 0 responds at once.
        min_bytes, max_bytes: from `bounded_limits`; shared by all partitions.
        replica_id: a follower's node id, or -3 for the future local replica. Others are consumers (F1).
        replica_epoch: a follower's broker epoch, or -1 (KIP-903).
        client_metadata: None before version 11.
        fetch_only_leader: whether only the leader may serve it (F12).
    """

    __slots__ = (
        "client_metadata",
        "fetch_only_leader",
        "is_from_follower",
        "isolation",
        "max_bytes",
        "max_wait_ms",
        "min_bytes",
        "replica_epoch",
        "replica_id",
    )

    def __init__(  # noqa: PLR0917 - keywords cost a third more, for every request
        self,
        max_wait_ms: int,
        min_bytes: int,
        max_bytes: int,
        isolation: FetchIsolation,
        replica_id: int = CONSUMER_REPLICA_ID,
        replica_epoch: int = -1,
        client_metadata: ClientMetadata | None = None,
    ) -> None:
        self.max_wait_ms = max_wait_ms
        self.min_bytes = min_bytes
        self.max_bytes = max_bytes
        self.isolation = isolation
        self.replica_id = replica_id
        self.replica_epoch = replica_epoch
        self.client_metadata = client_metadata
        self.is_from_follower = replica_id >= 0
        self.fetch_only_leader = replica_id >= 0 or (
            client_metadata is None and replica_id != FUTURE_LOCAL_REPLICA_ID
        )


def bounded_limits(
    request_max_bytes: int, request_min_bytes: int, broker_max_bytes: int, quota_bytes: int | None = None
) -> tuple[int, int]:
    """Return the effective (max_bytes, min_bytes) of a fetch (F4).

    Args:
        broker_max_bytes: `fetch.max.bytes`.
        quota_bytes: what the client's quota window allows; None without a quota.
    """
    max_bytes = min(request_max_bytes, broker_max_bytes)
    if quota_bytes is not None:
        max_bytes = min(max_bytes, quota_bytes)
    return max_bytes, min(request_min_bytes, max_bytes)


def fetch_isolation(replica_id: int, isolation_level: int) -> FetchIsolation:
    """Return how far a fetch may read. Replicas read to the log end offset (F5)."""
    if replica_id >= 0 or replica_id == FUTURE_LOCAL_REPLICA_ID:
        return FetchIsolation.LOG_END
    return FetchIsolation.TXN_COMMITTED if isolation_level == 1 else FetchIsolation.HIGH_WATERMARK


class FetchPartition:
    """One partition of a fetch. A fetch session may keep it and change it between requests.

    Attributes:
        topic_id: 16 bytes, NULL_UUID when the request names topics (below version 13).
        log_start_offset: a follower's own log start, -1 from consumers.
        current_leader_epoch: -1 when absent: no check (F11).
        last_fetched_epoch: -1 when absent: no check (F16).
    """

    __slots__ = (
        "current_leader_epoch",
        "fetch_offset",
        "last_fetched_epoch",
        "log_start_offset",
        "max_bytes",
        "partition",
        "topic",
        "topic_id",
    )

    def __init__(  # noqa: PLR0917 - keywords cost a third more, for every partition
        self,
        topic: str,
        topic_id: bytes,
        partition: int,
        fetch_offset: int,
        max_bytes: int,
        current_leader_epoch: int = NO_LEADER_EPOCH,
        last_fetched_epoch: int = NO_LEADER_EPOCH,
        log_start_offset: int = UNKNOWN_OFFSET,
    ) -> None:
        self.topic = topic
        self.topic_id = topic_id
        self.partition = partition
        self.fetch_offset = fetch_offset
        self.max_bytes = max_bytes
        self.current_leader_epoch = current_leader_epoch
        self.last_fetched_epoch = last_fetched_epoch
        self.log_start_offset = log_start_offset


class FetchPartitionResult:
    """The result for one partition of a fetch. Offsets are -1 on errors.

    Attributes:
        records: None if there are none. The receiver must release them.
        aborted_transactions: None unless read_committed (F17).
        preferred_read_replica: -1 for none.
        diverging_epoch: (epoch, end offset) if the reader's log diverges (F16).
        offset_metadata: the position of the fetch offset, from which a parked fetch counts bytes.
        leader_id, leader_epoch: the current leader, for errors that report it (KIP-951); otherwise -1.
    """

    __slots__ = (
        "aborted_transactions",
        "diverging_epoch",
        "error_code",
        "high_watermark",
        "last_stable_offset",
        "leader_epoch",
        "leader_id",
        "log_start_offset",
        "offset_metadata",
        "preferred_read_replica",
        "records",
    )

    def __init__(  # noqa: PLR0917 - keywords cost a third more, for every partition
        self,
        error_code: ErrorCode,
        high_watermark: int = UNKNOWN_OFFSET,
        last_stable_offset: int = UNKNOWN_OFFSET,
        log_start_offset: int = UNKNOWN_OFFSET,
        offset_metadata: LogOffsetMetadata = UNKNOWN_OFFSET_METADATA,
        records: FileSlice | None = None,
        aborted_transactions: Sequence[AbortedTransaction] | None = None,
        preferred_read_replica: int = NO_PREFERRED_REPLICA,
        diverging_epoch: tuple[int, int] | None = None,
    ) -> None:
        self.error_code = error_code
        self.high_watermark = high_watermark
        self.last_stable_offset = last_stable_offset
        self.log_start_offset = log_start_offset
        self.offset_metadata = offset_metadata
        self.records = records
        self.aborted_transactions = aborted_transactions
        self.preferred_read_replica = preferred_read_replica
        self.diverging_epoch = diverging_epoch
        self.leader_id = -1
        self.leader_epoch = -1


class FetchOutcome:
    """The results of a whole fetch.

    Attributes:
        partitions: those that were read, in order. A session's unchanged ones are left out (F37).
        records_bytes: the size of all their records.
        parked_us, answered_us: monotonic start and end of the wait (Kafka's remote time); -1 if not parked.
    """

    __slots__ = ("answered_us", "parked_us", "partitions", "reason", "records_bytes", "results")

    def __init__(  # noqa: PLR0917 - keywords cost a third more, for every request
        self,
        partitions: Sequence[FetchPartition],
        results: list[FetchPartitionResult],
        reason: FetchReason,
        records_bytes: int,
        parked_us: int = -1,
        answered_us: int = -1,
    ) -> None:
        self.partitions = partitions
        self.results = results
        self.reason = reason
        self.records_bytes = records_bytes
        self.parked_us = parked_us
        self.answered_us = answered_us

    def release(self) -> None:
        release_records(self.results)


def release_records(results: Sequence[FetchPartitionResult]) -> None:
    """Release the slices of results that will not be sent (F22)."""
    for result in results:
        if result.records is not None:
            result.records.release()
