"""The leader epoch cache and its file, `leader-epoch-checkpoint` (KIP-101, KIP-279).

It serves OffsetForLeaderEpoch and the divergence check of a fetch (F16). Kafka syncs the file for every new
epoch. Here that is deferred, at the latest until a checkpointed recovery point covers the epoch, so that
electing leaders for ten thousand partitions costs no syncs. Recovery restores later epochs from the batches.
An epoch without batches is lost in a crash, and the next leader assigns it again.
"""

import os
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from typing import NamedTuple

from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.flush.small_files import replace_durably
from barnabas.system.disk import Disk, FileReplacements, write_file_durably
from barnabas.timing.steps import Steps

UNDEFINED_EPOCH = -1
UNDEFINED_EPOCH_OFFSET = -1

_EPOCH_MAX = 2**31 - 1
_WRITTEN = 2**63 - 1


class EpochEntry(NamedTuple):
    epoch: int
    start_offset: int


class LeaderEpochs:
    """One log's leader epoch cache: the start offset of each epoch, ascending.

    Attributes:
        latest_epoch: -1 if there is none.
        unwritten_from: the file has the right epoch for each of the log's offsets below this one.
    """

    __slots__ = ("_entries", "_has_new_start", "_path", "_writer", "latest_epoch", "unwritten_from")

    def __init__(self, path: str) -> None:
        self._path = path
        self._entries: list[EpochEntry] = []
        self.latest_epoch = UNDEFINED_EPOCH
        self.unwritten_from = _WRITTEN
        self._has_new_start = False
        self._writer: FileReplacements | None = None  # of the write in progress

    def load(self, disk: Disk) -> None:
        """Read the file, which may be missing. Raise CheckpointError if it is corrupt."""
        self._entries = []
        self.latest_epoch = UNDEFINED_EPOCH
        for line in checkpoint_file.read_lines(disk, self._path) or ():
            try:
                epoch, start_offset = map(int, line.split())
            except ValueError:
                raise checkpoint_file.CheckpointError(f"{self._path} holds the line {line!r}") from None
            if not (0 <= epoch <= _EPOCH_MAX and 0 <= start_offset <= checkpoint_file.OFFSET_MAX):
                raise checkpoint_file.CheckpointError(
                    f"{self._path} holds the line {line!r}, which is not an epoch"
                )
            self.assign(epoch, start_offset)
        self._note_written()

    def is_outdated(self, end_offset: int) -> bool:
        """Whether the file is wrong about the epochs below `end_offset`.

        An epoch without records is not worth a sync, because opening the log drops it.
        """
        return self.unwritten_from < end_offset or self._has_new_start

    def persist(self, disk: Disk, end_offset: int, replacements: FileReplacements | None = None) -> None:
        """Write the file durably if the epochs below `end_offset` have changed.

        Args:
            replacements: add the file to these instead; the caller syncs them together.
        """
        if self.is_outdated(end_offset):
            self._writer = None
            if replacements is not None:
                replacements.add(self._path, self.content())
            else:
                write_file_durably(disk, self._path, self.content())
            self._note_written()

    def persist_in_steps(self, disk: Disk, is_wanted: Callable[[], bool]) -> Steps[None]:
        """Write the file durably, with the syncs on a worker thread. Raises OSError.

        The write is abandoned if the epochs change or another write begins meanwhile.

        Args:
            is_wanted: see `replace_durably`.
        """
        files, entries = FileReplacements(disk), self._entries.copy()
        self._writer = files
        files.add(self._path, self.content())

        def is_current() -> bool:
            return self._writer is files and self._entries == entries and is_wanted()

        if (yield from replace_durably(disk, os.path.dirname(self._path), files, is_current)):
            self._note_written()

    def content(self) -> bytes:
        """Return what the checkpoint file should hold."""
        return checkpoint_file.content_of(f"{epoch} {start_offset}" for epoch, start_offset in self._entries)

    def _note_written(self) -> None:
        self.unwritten_from, self._has_new_start, self._writer = _WRITTEN, False, None

    @property
    def dirty(self) -> bool:
        """Whether the file is out of date."""
        return self.is_outdated(_WRITTEN)

    def move(self, path: str) -> None:
        """Use a new path for the file, after the partition directory was renamed."""
        self._path = path

    @property
    def entries(self) -> list[EpochEntry]:
        """All entries, oldest first. Read-only."""
        return self._entries

    def assign(self, epoch: int, start_offset: int) -> None:
        """Record that `epoch` starts at `start_offset`, and remove conflicting entries."""
        if epoch < 0 or start_offset < 0:
            raise ValueError(f"leader epoch {epoch} cannot start at offset {start_offset}")
        entries = self._entries
        if entries and epoch == entries[-1].epoch and start_offset >= entries[-1].start_offset:
            return
        while entries and (entries[-1].epoch >= epoch or entries[-1].start_offset >= start_offset):
            entries.pop()
        entries.append(EpochEntry(epoch, start_offset))
        self.latest_epoch = epoch
        self.unwritten_from = min(self.unwritten_from, start_offset)

    def end_offset_for(self, epoch: int, log_end_offset: int) -> tuple[int, int]:
        """Return (epoch, end offset) of the largest known epoch <= `epoch`; (-1, -1) if above the latest.

        An epoch ends where the next one starts. The latest ends at the log end offset.
        """
        if epoch == UNDEFINED_EPOCH:
            return UNDEFINED_EPOCH, UNDEFINED_EPOCH_OFFSET
        if epoch == self.latest_epoch:
            return epoch, log_end_offset
        above = bisect_right(self._entries, epoch, key=_epoch_of)
        if above == len(self._entries):
            return UNDEFINED_EPOCH, UNDEFINED_EPOCH_OFFSET
        end_offset = self._entries[above].start_offset
        # An epoch older than all known ones ends where the oldest starts.
        return (self._entries[above - 1].epoch if above else epoch), end_offset

    def epoch_for(self, offset: int) -> int:
        """Return the epoch that wrote `offset`, -1 when unknown."""
        at = bisect_right(self._entries, offset, key=_start_of) - 1
        return self._entries[at].epoch if at >= 0 else UNDEFINED_EPOCH

    def truncate_from_end(self, end_offset: int) -> None:
        """Remove the epochs that start at or after `end_offset`."""
        keep = bisect_left(self._entries, end_offset, key=_start_of)
        if keep < len(self._entries):
            del self._entries[keep:]
            self.latest_epoch = self._entries[-1].epoch if self._entries else UNDEFINED_EPOCH
            self.unwritten_from = min(self.unwritten_from, end_offset)

    def truncate_from_start(self, start_offset: int) -> None:
        """Remove the epochs before `start_offset`, and make the one that contains it start there."""
        below = bisect_right(self._entries, start_offset, key=_start_of)
        if below and (below > 1 or self._entries[0].start_offset != start_offset):
            self._entries[:below] = [EpochEntry(self._entries[below - 1].epoch, start_offset)]
            self._has_new_start = True

    def clear(self) -> None:
        if self._entries:
            self.unwritten_from, self._has_new_start = 0, True
        self._entries = []
        self.latest_epoch = UNDEFINED_EPOCH

    def delete(self, disk: Disk) -> None:
        """Remove all epochs and unlink the file. The next directory sync makes that durable."""
        self.clear()
        self._writer = None
        if disk.exists(self._path):
            disk.unlink(self._path)


def _epoch_of(entry: EpochEntry) -> int:
    return entry.epoch


def _start_of(entry: EpochEntry) -> int:
    return entry.start_offset
