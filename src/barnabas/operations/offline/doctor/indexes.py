"""Turns the checks of a segment's three indexes (`storage/indexes`) into findings."""

from collections.abc import Iterator
from dataclasses import replace

from barnabas.operations.offline.doctor.findings import Finding, derived
from barnabas.storage.indexes.aborts_check import SegmentAborts, stored_aborts
from barnabas.storage.indexes.index_check import IndexCheck
from barnabas.system.disk import Disk


def index_findings(disk: Disk, paths: tuple[str, str], check: IndexCheck) -> Iterator[Finding]:
    """Yield at most one finding for the offset index, and one for the time index."""
    for kind, path, index in zip(("offset", "time"), paths, (check.offsets, check.times), strict=True):
        if not disk.exists(path):
            yield index_finding(kind, path, None, "is missing; startup rebuilds it")
        elif index.fault is not None:
            yield index_finding(kind, path, *index.fault)


def abort_findings(
    disk: Disk, path: str, aborts: SegmentAborts, *, is_exact: bool, may_lack: bool, may_keep: bool
) -> Iterator[Finding]:
    """Yield at most one finding for a transaction index.

    Args:
        is_exact: every batch since offset 0 has been read, so each entry must equal the derived one.
        may_lack: entries may be missing, as in the active segment without a clean shutdown.
        may_keep: entries may outlive their markers, as in a compacted topic.
    """
    stored, is_valid = stored_aborts(disk, path)
    right = aborts.corrected([] if is_exact else stored)
    is_cut_short = may_lack and stored == right[: len(stored)]
    wrong = (set() if may_keep else set(stored) - set(right)) or (
        not is_cut_short and set(right) - set(stored)
    )
    if wrong or not is_valid:
        cause = f"it and the batches disagree about {min(wrong)}" if wrong else "it has an invalid format"
        yield index_finding("transaction", path, None, cause)


def index_finding(kind: str, path: str, position: int | None, cause: str) -> Finding:
    return replace(derived(f"{kind}-index", path, cause), position=position)
