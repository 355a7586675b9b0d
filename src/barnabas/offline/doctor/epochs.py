"""Cross-checks the leader epochs in batch headers with leader-epoch-checkpoint.

The checksum does not cover a batch's epoch. Epochs never decrease, and each checkpoint entry starts at the
first batch of its epoch. If a few batches match neither their neighbours nor the checkpoint, they are
corrupt. Otherwise the checkpoint is.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from struct import Struct

from barnabas.offline.doctor.findings import Finding, Fix, PartitionReport, Patch, Severity
from barnabas.storage.checkpoints.checkpoint_file import CheckpointError, content_of, read_lines
from barnabas.system.disk import Disk

_EPOCH = Struct(">i")
_EPOCH_POSITION = 12
_RUN_BATCHES_MAX = 64
"""If more consecutive batches than this have the same leader epoch, it is assumed to be correct."""


@dataclass(slots=True, kw_only=True)
class _Run:
    epoch: int
    first_offset: int
    places: list[tuple[str, int]] = field(default_factory=list)
    more: bool = False


class EpochRuns:
    """Collects the leader epochs of a log's batches in order, to find corrupt ones."""

    def __init__(self) -> None:
        self._runs: list[_Run] = []

    def batch(self, epoch: int, base_offset: int, path: str, position: int) -> None:
        if not self._runs or self._runs[-1].epoch != epoch:
            self._runs.append(_Run(epoch=epoch, first_offset=base_offset))
        run = self._runs[-1]
        if len(run.places) < _RUN_BATCHES_MAX:
            run.places.append((path, position))
        else:
            run.more = True

    def first_offsets(self) -> list[tuple[int, int]]:
        """Return (leader epoch, first offset) pairs, ignoring batches whose epoch is corrupt."""
        found: list[tuple[int, int]] = []
        for number, run in enumerate(self._runs):
            if self._correct_epoch(number, None) is None and (not found or run.epoch != found[-1][0]):
                found.append((run.epoch, run.first_offset))
        return found

    def findings(
        self, file: Sequence[tuple[int, int]] | None, may_lack_from: int | None
    ) -> Iterator[Finding]:
        """Yield a finding for each batch with a wrong epoch.

        Args:
            file: the entries of leader-epoch-checkpoint; None if it is missing or corrupt.
            may_lack_from: the offset from which that file may lack epochs, if any.
        """
        for number, run in enumerate(self._runs):
            is_lacking = may_lack_from is not None and run.first_offset >= may_lack_from
            right = self._correct_epoch(number, None if is_lacking else file)
            if right is None:
                continue
            for path, position in run.places:
                yield Finding(
                    severity=Severity.DAMAGE,
                    kind="batch-leader-epoch",
                    file=path,
                    position=position,
                    offset=run.first_offset,
                    fix=Fix.RESTORE,
                    cause=f"the batch has leader epoch {run.epoch}, the adjacent batches have {right}",
                    patches=(Patch(position=position + _EPOCH_POSITION, content=_EPOCH.pack(right)),),
                )

    def _correct_epoch(self, number: int, file: Sequence[tuple[int, int]] | None) -> int | None:
        """Return the right leader epoch for a run of same-epoch batches; None if theirs seems right."""
        run = self._runs[number]
        if run.more:
            return None
        before = self._runs[number - 1].epoch if number else None
        after = self._runs[number + 1].epoch if number + 1 < len(self._runs) else None
        if before is not None and before == after:
            return before
        in_order = (before is None or before < run.epoch) and (after is None or run.epoch < after)
        if file is not None:
            if (run.epoch, run.first_offset) in file:
                return None
            stored = [epoch for epoch, start in file if start <= run.first_offset]
            known = stored[-1] if stored else None
            if known is not None and known != run.epoch and known in (before, after):
                return known
        if in_order:
            return None
        return before if before is not None and (after is None or before <= after) else after


def check_epoch_file(
    disk: Disk,
    path: str,
    seen: Sequence[tuple[int, int]],
    *,
    report: PartitionReport,
    log_start_offset: int,
    may_lack_from: int | None,
    compacted: bool,
) -> tuple[list[tuple[int, int]] | None, Finding | None]:
    """Check leader-epoch-checkpoint; return its entries (None if it is corrupt) and any finding.

    Args:
        seen: (epoch, first offset) of the batches.
        log_start_offset: records below it are deleted, though their segment may still exist.
        may_lack_from: epochs that start at or after this offset may be missing; None if none may.
    """
    try:
        lines = read_lines(disk, path) or []
        entries = [_entry(line) for line in lines]
        written = [f"{epoch} {start}" for epoch, start in entries]
        if disk.size(path) and not is_as_written(disk, path, written):
            raise CheckpointError("it has an invalid format")
    except (CheckpointError, ValueError) as error:
        return None, _finding(path, f"is corrupt: {error}")
    for before, after in pairwise(entries):
        if after[0] <= before[0] or after[1] < before[1]:
            return None, _finding(
                path, f"epoch {after[0]} at {after[1]} follows epoch {before[0]} at {before[1]}"
            )
    if may_lack_from is not None and entries:
        # The broker may have been killed after deleting records but before checkpointing the new start.
        log_start_offset = max(log_start_offset, entries[0][1])
    cause = _difference(
        entries,
        seen,
        log_start_offset=log_start_offset,
        log_end_offset=report.log_end_offset,
        may_lack_from=may_lack_from,
        compacted=compacted,
    )
    return entries, None if cause is None else _finding(path, cause)


def _difference(
    entries: Sequence[tuple[int, int]],
    seen: Sequence[tuple[int, int]],
    *,
    log_start_offset: int,
    log_end_offset: int,
    may_lack_from: int | None,
    compacted: bool,
) -> str | None:
    """Describe the first mismatch between leader-epoch-checkpoint and the batches, or return None."""
    starts = dict(entries)
    for number, (epoch, first) in enumerate(seen):
        start = starts.pop(epoch, None)
        if start is None:
            end = seen[number + 1][1] if number + 1 < len(seen) else log_end_offset
            # The checkpoint omits epochs that end at or before the log start offset.
            if end > log_start_offset and (may_lack_from is None or first < may_lack_from):
                return f"leader epoch {epoch} of offset {first} is missing"
        elif start == first or (first <= log_start_offset and start <= max(first, log_start_offset)):
            continue
        elif not (compacted and start < first):
            return f"leader epoch {epoch} begins at {start}, its batches at {first}"
    if not compacted:
        first_seen = seen[0][1] if seen else log_end_offset
        for epoch, start in starts.items():
            if first_seen <= start != log_end_offset:
                return f"leader epoch {epoch} at offset {start} has no batches"
    return None


def is_as_written(disk: Disk, path: str, lines: Sequence[str]) -> bool:
    """Whether the checkpoint file is byte for byte what a broker writes for these lines."""
    file = disk.open_readonly(path)
    try:
        return file.read_at(0, file.size()) == content_of(lines)
    finally:
        file.close()


def _entry(line: str) -> tuple[int, int]:
    epoch, start = line.split()
    if int(epoch) < 0 or int(start) < 0:
        raise ValueError(f"{line!r} is not an epoch and an offset")
    return int(epoch), int(start)


def _finding(path: str, cause: str) -> Finding:
    return Finding(severity=Severity.DERIVED, kind="leader-epochs", file=path, cause=cause, fix=Fix.REBUILD)
