"""The results of appending to a log and reading from it."""

from dataclasses import dataclass

from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.system.region import FileSlice

NO_TIMESTAMP = -1


@dataclass(slots=True, eq=False)
class AppendInfo:
    """The outcome of an append.

    Attributes:
        first_offset, last_offset: of the records; of the first append when this one repeats it.
        log_append_time_ms: what the answer tells; -1 on a CreateTime topic, except for a duplicate, where
            Kafka tells the batch's timestamp.
        log_start_offset: of the log.
        duplicate: nothing was appended, the batch is there already (P4).
        bytes_appended: 0 for a duplicate.
    """

    first_offset: int
    last_offset: int
    log_append_time_ms: int
    log_start_offset: int
    bytes_appended: int
    duplicate: bool = False


@dataclass(slots=True, eq=False)
class FetchDataInfo:
    """The outcome of a read: a place and, unless empty, a leased slice that someone must release (F22).

    Attributes:
        offset_metadata: the start offset and where its batch lies.
        records: None when there is nothing to send.
        first_entry_incomplete: max_bytes was smaller than the first batch, so the slice holds a part of it.
        aborted_transactions: None unless asked for (F17).
    """

    offset_metadata: LogOffsetMetadata
    records: FileSlice | None = None
    first_entry_incomplete: bool = False
    aborted_transactions: list[AbortedTransaction] | None = None

    @property
    def size(self) -> int:
        """Bytes of the slice."""
        return self.records.length if self.records is not None else 0
