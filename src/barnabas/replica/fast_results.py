"""The C extension's results for requests that it accepts. It sets the slots and calls no constructor."""

from typing import Any

from barnabas.replica.fetch import FetchParams, FetchPartition
from barnabas.replica.partition import Partition
from barnabas.storage.batch_scan import BatchHead
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.system.disk import Buffer
from barnabas.system.region import FileSlice


class Appended:
    """The fast path's result for a Produce request whose batches it appended.

    Attributes:
        waiting: for each partition that may await a sync or its replicas, the position of its error code in
            the response, the partition, and the offset that it must reach.
        idempotent: the partitions whose batch has a producer id.
        watched: the partitions that have delayed operations.
    """

    __slots__ = ("acks", "idempotent", "response", "timeout_ms", "waiting", "watched")

    response: bytes
    acks: int
    timeout_ms: int
    waiting: list[tuple[int, Partition, int]]
    idempotent: list[Partition]
    watched: list[Partition]


class FirstBatches:
    """The fast path's result for a Produce that begins a transaction: not appended until verified.

    Attributes:
        heads: of the first batches, whose records are not checked yet. All have one producer and epoch.
    """

    __slots__ = ("heads", "transactional_id")

    transactional_id: str
    heads: dict[Partition, BatchHead]


class Postponed:
    """The fast path's result for a Produce with large compressed batches: not appended until summarized.

    Attributes:
        batches: for each, the start and end of its records in the frame, its codec and its record count.
    """

    __slots__ = ("batches",)

    batches: list[tuple[int, int, int, int]]


class DecodedFetch:
    """A Fetch request, as the C extension decodes it."""

    __slots__ = ("params", "rack_id", "requests", "session_epoch", "session_id")

    requests: list[FetchPartition] | bytes
    params: FetchParams
    session_id: int
    session_epoch: int
    rack_id: str | None


class Read:
    """The fast path's result of reading a fetch's partitions once.

    The lists and tuples are set only if the fetch must wait, has a session or is a follower's.

    Attributes:
        parts: the response, or None if the fetch must wait.
        offsets: with a response, `fetch.history.OFFSETS` for each request.
        partitions, positions: for each request, its partition and the position of its fetch offset.
        with_records: the session's requests that had records.
        at_end: the indexes of the session's requests that have read everything committed.
    """

    __slots__ = (
        "at_end",
        "offsets",
        "partitions",
        "parts",
        "positions",
        "records_bytes",
        "requests",
        "with_records",
    )

    parts: list[Buffer | FileSlice] | None
    offsets: bytes
    records_bytes: int
    requests: list[Any]
    partitions: tuple[Partition, ...]
    positions: tuple[LogOffsetMetadata, ...]
    with_records: list[Any]
    at_end: list[int]
