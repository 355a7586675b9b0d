"""What the read of one partition notes about its own steps when asked, for `barnabas explain fetch`."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from barnabas.storage.read_trace import LogTrace

if TYPE_CHECKING:
    from barnabas.base.errors import ApiError, ErrorCode
    from barnabas.replica.fetch import FetchPartition
    from barnabas.replica.offset_snapshot import OffsetSnapshot
    from barnabas.replica.partition import Partition
    from barnabas.storage.offset_metadata import LogOffsetMetadata


@dataclass(slots=True)
class ReadTrace:
    """The steps of the read for `request`, in order. Those that it did not reach keep their defaults.

    Attributes:
        partition: the hosted one with the requested name and topic id (F10).
        left_bytes: what earlier partitions left of the fetch's limit (F6).
        access_error: of the check of state, leader epoch and leadership (F11, F12).
        is_unknown_follower: the fetching node is not one of the replicas.
        is_throttled: the replication throttle allows the follower no records.
        offsets, bound: as captured before the read (F5, F13).
        diverging: as `Partition.diverging_epoch` returned it (F16).
        is_in_range: whether the fetch offset is between the log's start and end (F14).
        failure: what ended the read with an error, if that was raised.
    """

    request: FetchPartition
    partition: Partition | None = None
    left_bytes: int = 0
    access_error: ErrorCode | None = None
    is_unknown_follower: bool = False
    is_throttled: bool = False
    offsets: OffsetSnapshot | None = None
    bound: LogOffsetMetadata | None = None
    diverging: tuple[int, int] | None = None
    is_in_range: bool | None = None
    log: LogTrace = field(default_factory=LogTrace)
    failure: ApiError | None = None
