"""Recognizes a segment that was put back into offsets that compaction has merged into an earlier one.

The earlier segment then seems to end with junk, although it alone has the records after the returned one.
"""

from contextlib import closing
from dataclasses import replace
from typing import Final

from barnabas.operations.offline.doctor.findings import Finding, Fix, Loss
from barnabas.storage.repair.quarantined import batches_only_in
from barnabas.storage.repair.replacement import base_offset_of, segments_in
from barnabas.storage.verifier import Verifier
from barnabas.system.disk import Disk

_KIND: Final = "batch-order"


def is_overlap(finding: Finding) -> bool:
    return finding.kind == _KIND and finding.fix is Fix.NONE


def without_repair_if_overlapped(disk: Disk, directory: str, found: Finding) -> Finding:
    """Return a finding that no repair acts on, if its bytes are intact batches that no other segment has."""
    if found.kind != _KIND or found.fix is not Fix.DROP or found.end != disk.size(found.file):
        return found
    with closing(disk.open_readonly(found.file)) as file:
        verifier = Verifier(file.read_at, file.size(), next_offset=base_offset_of(found.file))
        for _ in verifier.batches():
            pass
    later = [path for path in segments_in(disk, directory) if path > found.file]
    inside = [path for path in later if base_offset_of(path) < verifier.next_offset]
    if verifier.flaw is not None or not inside or not later[len(inside) :]:
        return found
    only_here = batches_only_in(disk, found.file, later)
    if sum(header.base_offset > base_offset_of(inside[0]) for header in only_here) < 2:
        return found  # no checksum covers the offset of a single batch
    cause = (
        f"its intact batches go on to offset {verifier.next_offset - 1}, so compaction has replaced the "
        f"segments that begin before that; move these away, with their indexes: {', '.join(inside)}"
    )
    return replace(found, cause=cause, fix=Fix.NONE, loss=Loss())
