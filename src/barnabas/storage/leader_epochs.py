"""The leader epoch cache and its file, `leader-epoch-checkpoint` (KIP-101, KIP-279).

It serves OffsetForLeaderEpoch and the divergence check of a fetch (F16). Kafka syncs the file for every new
epoch. Here that is deferred, at the latest until a checkpointed recovery point covers the epoch, so that
electing leaders for ten thousand partitions costs no syncs. Recovery restores later epochs from the batches.
An epoch without batches is lost in a crash, and the next leader assigns it again.
"""

from bisect import bisect_left, bisect_right
from typing import NamedTuple

from barnabas.storage.checkpoints import checkpoint_file
from barnabas.system.disk import Disk, FileReplacements, write_file_durably

UNDEFINED_EPOCH = -1
UNDEFINED_EPOCH_OFFSET = -1

_EPOCH_MAX = 2**31 - 1
_WRITTEN = 2**63 - 1
_FROM_START = -1


class EpochEntry(NamedTuple):
    epoch: int
    start_offset: int


class LeaderEpochs:
    """One log's leader epoch cache: the start offset of each epoch, ascending.

    Attributes:
        latest_epoch: -1 if there is none.
    """

    __slots__ = ("_entries", "_path", "_unwritten_from", "latest_epoch")

    def __init__(self, path: str) -> None:
        self._path = path
        self._entries: list[EpochEntry] = []
        self.latest_epoch = UNDEFINED_EPOCH
        self._unwritten_from = _WRITTEN  # the file is correct below this offset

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
        self._unwritten_from = _WRITTEN

    def persist(self, disk: Disk, end_offset: int, replacements: FileReplacements | None = None) -> None:
        """Write the file durably if the epochs below `end_offset` have changed.

        An epoch without records is not worth a sync, because opening the log drops it.

        Args:
            replacements: add the file to these instead; the caller syncs them together.
        """
        if self._unwritten_from < end_offset or self._unwritten_from == _FROM_START:
            content = checkpoint_file.content_of(f"{e} {s}" for e, s in self._entries)
            if replacements is not None:
                replacements.add(self._path, content)
            else:
                write_file_durably(disk, self._path, content)
            self._unwritten_from = _WRITTEN

    @property
    def dirty(self) -> bool:
        """Whether the file is out of date."""
        return self._unwritten_from != _WRITTEN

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
        self._unwritten_from = min(self._unwritten_from, start_offset)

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
            self._unwritten_from = min(self._unwritten_from, end_offset)

    def truncate_from_start(self, start_offset: int) -> None:
        """Remove the epochs before `start_offset`, and make the one that contains it start there."""
        below = bisect_right(self._entries, start_offset, key=_start_of)
        if below and (below > 1 or self._entries[0].start_offset != start_offset):
            self._entries[:below] = [EpochEntry(self._entries[below - 1].epoch, start_offset)]
            self._unwritten_from = _FROM_START

    def clear(self) -> None:
        if self._entries:
            self._unwritten_from = _FROM_START
        self._entries = []
        self.latest_epoch = UNDEFINED_EPOCH

    def delete(self, disk: Disk) -> None:
        """Remove all epochs and unlink the file. The next directory sync makes that durable."""
        self.clear()
        if disk.exists(self._path):
            disk.unlink(self._path)


def _epoch_of(entry: EpochEntry) -> int:
    return entry.epoch


def _start_of(entry: EpochEntry) -> int:
    return entry.start_offset
