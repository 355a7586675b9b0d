"""What a fetch keeps between its reads while it waits for the disk (F44)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from barnabas.system.region import LeasedFile

if TYPE_CHECKING:
    from barnabas.storage.slice_check import CheckedSlice

CheckKey = tuple[LeasedFile, int, int]
"""A slice's file and position, and how often its log has been truncated."""


@dataclass(slots=True)
class ReadAttempt:
    """The default may block on the disk, as the read after a wakeup does.

    Attributes:
        deferrals_left: how often the read may still raise ColdReadError. Its caller counts that down.
        partitions: how many the current read has.
        checked: the results of this fetch's CRC checks on worker threads, which a truncation outdates.
    """

    deferrals_left: int = 0
    partitions: int = 1
    checked: dict[CheckKey, CheckedSlice] | None = None

    @property
    def may_wait(self) -> bool:
        return self.deferrals_left <= 0
