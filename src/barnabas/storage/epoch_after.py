"""Gives the last batch of a segment a neighbour, so that its epoch can be told from a wrong epoch cache."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from typing import TYPE_CHECKING

from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.storage.batch_scan import parse_head
from barnabas.storage.segment import LOG_SUFFIX, LogSegment

if TYPE_CHECKING:
    from barnabas.storage.log import Log


def epoch_after(log: Log, segment: LogSegment) -> Callable[[], int | None]:
    """Return a function for any thread, which reads the leader epoch of the next segment's first batch."""
    following = log.segments.higher(segment.base_offset)
    if following is None or not following.size:
        return lambda: None
    disk, path = log.directory.disk, following.path(LOG_SUFFIX)

    def read() -> int | None:
        try:
            with closing(disk.open_readonly(path)) as file:
                header = bytes(file.read_at(0, HEADER_BYTES))
        except OSError:  # its own readers report that
            return None
        head = parse_head(header, 0, 0) if len(header) == HEADER_BYTES else None
        return None if head is None else head.leader_epoch

    return read
