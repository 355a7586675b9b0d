"""Recognizes the empty batch that a repair writes in place of lost records.

It has no producer and no timestamp. A batch that compaction has emptied keeps the largest timestamp of its
records. Compaction keeps these batches, because they are the only sign that records were lost.
"""

from barnabas.protocol.record_batch import NO_PRODUCER_ID, NO_TIMESTAMP, BatchHeader


def replaces_lost_records(header: BatchHeader) -> bool:
    return (
        header.records_count == 0
        and header.max_timestamp == NO_TIMESTAMP
        and header.producer_id == NO_PRODUCER_ID
    )
