"""What a fetch keeps between its reads while it waits for the disk (F44)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from barnabas.storage.slice_check import CheckedSlice
    from barnabas.system.region import LeasedFile


@dataclass(slots=True)
class ReadAttempt:
    """The default may block on the disk, as the read after a wakeup does.

    Attributes:
        deferrals_left: how often the read may still raise ColdReadError. Its caller counts that down.
        checked: the results of this fetch's CRC checks on worker threads, by file and position.
    """

    deferrals_left: int = 0
    checked: dict[tuple[LeasedFile, int], CheckedSlice] | None = None

    @property
    def may_wait(self) -> bool:
        return self.deferrals_left <= 0
