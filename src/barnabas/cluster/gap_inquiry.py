"""Finds out whether a gap in a leader's offsets is real, in a topic that is not compacted now (R27).

Apache Kafka's lookup believes batch headers, so one wrong length or base offset makes it skip batches, and a
follower would copy a hole. The topic may also have been compacted earlier, which no metadata shows, so a gap
cannot simply be refused. The follower therefore reads the leader's batches from before the gap: it is real
if sound batches lead up to it.
"""

from collections.abc import Callable
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.storage.log import Log
from barnabas.storage.verifier import NO_LIMIT, Fault, Verifier, reader_of
from barnabas.timing.steps import Steps

_FETCH_BYTES: Final = 256 * 1024


def require_real_gap(
    log: Log, claimed_offset: int, leader_start: int, fetch: Callable[[int, int], Steps[bytes]]
) -> Steps[None]:
    """Return if the leader's log has nothing between the end of `log` and the batch at `claimed_offset`.

    A leader that can never show its batches is believed, as Apache Kafka would, so that no follower is stuck.

    Args:
        fetch: returns the leader's records for (offset, max bytes), or raises ApiError.

    Raises:
        ApiError: the leader's batches are corrupt, or it has not responded. The follower tries again.
    """
    end, max_bytes = log.log_end_offset, _FETCH_BYTES
    offset = max(_offset_before_lookup(log), leader_start)
    while offset < end:
        try:
            records = yield from fetch(offset, max_bytes)
        except ApiError as error:
            if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                return
            raise
        if not records:
            return  # they are above the high watermark, which may be waiting for this follower
        verifier, last_base = Verifier(reader_of(records), len(records)), None
        for _, header, _ in verifier.batches():
            if verifier.next_offset > end:
                if header[0] == claimed_offset:
                    return
                raise ApiError(
                    ErrorCode.CORRUPT_MESSAGE, f"the leader skips offset {end}, but has {header[0]}"
                )
            last_base = header[0]
        flaw = verifier.flaw
        if last_base is None or (flaw is not None and flaw.fault is not Fault.CUT):
            what = f"the leader skips offset {end}, and its log has {flaw and flaw.what} before that"
            raise ApiError(ErrorCode.CORRUPT_MESSAGE, what)
        # Responses overlap by a batch, so that no lookup can skip what follows it.
        is_full = len(records) >= max_bytes
        if last_base > offset and (is_full or flaw is not None):
            offset = last_base
        elif is_full:
            max_bytes = 2 * len(records)
        else:
            offset = verifier.next_offset


def _offset_before_lookup(log: Log) -> int:
    """Return an offset before the index entry from which the leader scans for the log's end offset."""
    segment = log.segments.floor(log.log_end_offset - 1)
    if segment is None or not segment.size:
        return log.log_end_offset
    entries = segment.offset_index.entries_before(NO_LIMIT, NO_LIMIT)
    return entries[1][0] if len(entries) > 1 else segment.base_offset
