"""The arguments and results of ListOffsets, OffsetForLeaderEpoch and DeleteRecords."""

from dataclasses import dataclass

from barnabas.base.errors import ErrorCode
from barnabas.replica.fetch import CONSUMER_REPLICA_ID


@dataclass(frozen=True, slots=True, kw_only=True)
class ListOffsetsPartition:
    """One partition of a ListOffsets request.

    `timestamp` is in ms since 1970, or a negative constant from `storage/offset_lookup.py`.
    """

    topic: str
    partition: int
    timestamp: int
    current_leader_epoch: int = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class ListOffsetsResult:
    """One partition's ListOffsets result. Offset, timestamp and epoch are -1 without a match or on errors."""

    error_code: ErrorCode = ErrorCode.NONE
    timestamp: int = -1
    offset: int = -1
    leader_epoch: int = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class ListOffsetsParams:
    """The parameters that apply to all partitions of a request.

    Attributes:
        read_committed: stop at the last stable offset; applies only to consumers.
        version: before 5, OFFSET_NOT_AVAILABLE is returned as LEADER_NOT_AVAILABLE.
        timeout_ms: for lookups in tiered storage (KIP-1075); 0 uses the broker's setting.
    """

    replica_id: int = CONSUMER_REPLICA_ID
    read_committed: bool = False
    version: int
    timeout_ms: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaderEpochPartition:
    topic: str
    partition: int
    leader_epoch: int
    current_leader_epoch: int = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class EpochEndOffset:
    """The largest epoch at or below the requested one, and its end offset; both -1 if unknown."""

    error_code: ErrorCode = ErrorCode.NONE
    leader_epoch: int = -1
    end_offset: int = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class DeleteRecordsPartition:
    """One partition of a DeleteRecords request: delete below `offset`; -1 means the high watermark."""

    topic: str
    partition: int
    offset: int


class DeleteRecordsResult:
    """One partition's DeleteRecords result: the lowest log start offset of live replicas; -1 on errors."""

    __slots__ = ("error_code", "low_watermark")

    def __init__(self, error_code: ErrorCode, low_watermark: int = -1) -> None:
        self.error_code = error_code
        self.low_watermark = low_watermark
