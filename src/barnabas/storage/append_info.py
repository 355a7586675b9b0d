"""The results of appending to a log and reading from it."""

from dataclasses import dataclass

from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.system.region import FileSlice

NO_TIMESTAMP = -1


@dataclass(slots=True, eq=False)
class AppendInfo:
    """The result of an append.

    Attributes:
        first_offset, last_offset: for a duplicate, those of the original append.
        log_append_time_ms: -1 on a CreateTime topic. A duplicate has the batch's timestamp, as in Kafka.
        duplicate: the log already had the batch, and nothing was appended (P4).
    """

    first_offset: int
    last_offset: int
    log_append_time_ms: int
    log_start_offset: int
    bytes_appended: int
    duplicate: bool = False


@dataclass(slots=True, eq=False)
class FetchDataInfo:
    """The result of a read. The caller must release `records` (F22).

    Attributes:
        offset_metadata: the start offset and the position of its batch.
        records: None if there is nothing to send.
        first_entry_incomplete: max_bytes cut the first batch short.
        aborted_transactions: None unless requested (F17).
    """

    offset_metadata: LogOffsetMetadata
    records: FileSlice | None = None
    first_entry_incomplete: bool = False
    aborted_transactions: list[AbortedTransaction] | None = None

    @property
    def size(self) -> int:
        return self.records.length if self.records is not None else 0
