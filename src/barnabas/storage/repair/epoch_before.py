"""Gives the first batch of a segment a neighbour, so that its epoch can be told from a wrong epoch cache."""

from collections.abc import Callable

from barnabas.base.errors import ApiError
from barnabas.storage.loading.trust import last_batch
from barnabas.storage.log import Log
from barnabas.storage.segment import LogSegment


def epoch_before(log: Log, segment: LogSegment) -> Callable[[], int | None]:
    """Return a function for any thread, which reads the leader epoch of the previous segment's last batch."""
    previous = log.segments.floor(segment.base_offset - 1)
    if previous is None or not previous.size:
        return lambda: None
    place = log.directory.disk, previous.path(""), previous.base_offset, previous.size

    def read() -> int | None:
        try:
            return last_batch(*place).leader_epoch
        except ApiError, OSError:
            return None

    return read
