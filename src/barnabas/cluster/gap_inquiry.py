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


def require_real_gap(log: Log, leader_start: int, fetch: Callable[[int, int], Steps[bytes]]) -> Steps[None]:
    """Return if the leader's log has no batch at the end offset of `log`.

    Args:
        fetch: returns the leader's records for (offset, max bytes), or raises ApiError.

    Raises:
        ApiError: the leader's batches are corrupt, or it has not responded. The follower tries again.
    """
    end = log.log_end_offset
    offset = max(_offset_before_lookup(log), leader_start)
    while offset < end:
        try:
            records = yield from fetch(offset, _FETCH_BYTES)
        except ApiError as error:
            if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                return  # it will never respond, so the gap is taken as Apache Kafka would
            raise
        if not records:
            raise ApiError(ErrorCode.OFFSET_NOT_AVAILABLE, f"the leader cannot show yet what precedes {end}")
        verifier, last_base = Verifier(reader_of(records), len(records)), None
        for _, header, _ in verifier.batches():
            if verifier.next_offset > end:
                return
            last_base = header[0]
        flaw = verifier.flaw
        if flaw is not None and (last_base is None or flaw.fault is not Fault.CUT):
            raise ApiError(
                ErrorCode.CORRUPT_MESSAGE,
                f"the leader skips offset {end}, and its log has {flaw.what} before that",
            )
        assert last_base is not None
        # Responses overlap by a batch, so that no lookup can skip what follows it.
        is_cut = flaw is not None or len(records) >= _FETCH_BYTES
        offset = last_base if is_cut and last_base > offset else verifier.next_offset


def _offset_before_lookup(log: Log) -> int:
    """Return an offset before the index entry from which the leader scans for the log's end offset."""
    segment = log.segments.floor(log.log_end_offset - 1)
    if segment is None or not segment.size:
        return log.log_end_offset
    entries = segment.offset_index.entries_before(NO_LIMIT, NO_LIMIT)
    return entries[1][0] if len(entries) > 1 else segment.base_offset
