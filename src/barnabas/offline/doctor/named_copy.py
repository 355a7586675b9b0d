"""Takes lost batches from the copy that an operator has named, and refuses to give up a record that it has.

`sources.py` takes a range if the copy has every offset of it. This module decides about the other ranges:
those that compaction has thinned out, and those of which the copy has only a part.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from itertools import chain, pairwise

from barnabas.offline.doctor.batches import records_in
from barnabas.offline.doctor.examination import Examination
from barnabas.offline.doctor.findings import (
    CannotRepairError,
    Finding,
    Fix,
    Loss,
    PartitionReport,
    Severity,
)
from barnabas.offline.doctor.partition import PartitionToExamine
from barnabas.offline.doctor.planning import is_older_copy
from barnabas.offline.doctor.scope import Scope
from barnabas.offline.doctor.sources import SEGMENT_BYTES_MAX, is_compacted, losses_of, room_for
from barnabas.protocol.record_batch import BatchHeader
from barnabas.storage import log_notes
from barnabas.storage.repair.proof import has_epoch, is_whole
from barnabas.storage.repair.ranges import STAGED_SUFFIX
from barnabas.storage.repair.replacement import base_offset_of, segments_in
from barnabas.storage.repair.survey import LOG_START, NO_END
from barnabas.storage.repair.unopened import read_epochs
from barnabas.storage.segment import LOG_SUFFIX, file_stem
from barnabas.system.disk import Disk

_OTHER_HISTORY = "its batches do not fit this log's offsets and leader epochs, so they may be other records"
_COMPACTED = (
    "the topic is compacted, and nothing shows that the copy's batches have the size of the lost ones, "
    "so deleted keys or aborted records could return"
)
_TOO_LARGE = f"a segment holds only {SEGMENT_BYTES_MAX} bytes; copy the segments' files by hand instead"
_PART = "it has only some of them; --repair drop-batches takes those, and gives up the others"
_TRANSACTIONS = "it has only some of them, and the others may decide whether their transactions committed"
_CUT = "the log would be cut before them"


class NamedCopy:
    """A copy of one partition's directory.

    Args:
        batches: what `stage_lost` has taken already. `take_rest` adds to it.
        is_remote: the directory has downloads from the remote tier.
    """

    def __init__(
        self,
        disk: Disk,
        found: Examination,
        partition: tuple[PartitionToExamine, PartitionReport],
        copy: str,
        batches: dict[int, list[tuple[str, int, int]]],
        *,
        is_remote: bool = False,
    ) -> None:
        self._disk = disk
        self._target, self._report = partition
        self._is_remote = is_remote
        self._name = f"the remote tier of {self._target.name}" if is_remote else copy
        self._segments = segments_in(disk, copy)
        self._batches = batches
        self._epochs = read_epochs(disk, self._target.path)
        self._is_compacted = is_compacted(found, self._target)

    def take_rest(self, mode: str, scope: Scope, record: Callable[[str, str], None]) -> None:
        """Stage what else can be taken, and `record` why the copy's other records are not.

        Raises:
            CannotRepairError: the repair would give up records that the copy has.
        """
        deleted_to = self._report.evidence.deleted_to if self._report.evidence else 0
        for finding, loss in losses_of(self._report).items():
            if loss.loss.first_offset in self._batches:
                continue
            is_torn = finding.gap is not None
            is_damage = finding.severity is Severity.DAMAGE
            is_dropped = is_damage and mode == "drop-batches" and scope.may_drop(loss, deleted_to)
            is_dropped |= mode == "lossless" and is_older_copy(self._disk, self._target, self._report)
            why = self._take(finding, loss, may_split=is_dropped)
            if loss.loss.first_offset in self._batches and why is None:
                continue
            offsets, is_given_up = _offsets(loss), is_dropped
            if loss.kind == LOG_START:
                is_given_up |= is_damage and mode == "truncate" and not self._target.keeps_start
            elif is_torn or (is_damage and mode == "truncate"):
                offsets, is_given_up = (
                    range(offsets.start, max(offsets.stop, self._report.log_end_offset)),
                    True,
                )
                if why is None and next(records_in(self._disk, self._segments, offsets), None):
                    why = _CUT
            if why is None:
                continue
            text = f"its records from offset {offsets.start} on cannot be taken, because {why}"
            if is_given_up:
                raise CannotRepairError(f"{self._name}: {text}. {self._way_out(mode)}")
            record(self._name, text)

    def _way_out(self, mode: str) -> str:
        if not self._is_remote:
            return (
                "To give up the copy's records, repeat this command without --copy-from; "
                "for a standalone broker, --restore puts the whole copy in the partition's place"
            )
        text = "To give them up, repeat this command without --remote-url"
        return f"{text}, and with {offsets_options(self._report)}" if mode == "drop-batches" else text

    def _take(self, finding: Finding, loss: Finding, *, may_split: bool) -> str | None:
        """Stage the copy's batches of one range. Return why not; None also if it has none."""
        offsets = _offsets(loss)
        headers = [header for header, _ in records_in(self._disk, self._segments, offsets)]
        if not headers:
            return None
        size = sum(header.size_bytes for header in headers)
        is_inside = offsets.start <= headers[0].base_offset and headers[-1].next_offset <= offsets.stop
        if not is_inside or not all(has_epoch(header, self._epochs) for header in headers):
            return _OTHER_HISTORY
        if size > room_for(self._disk, loss):
            return _TOO_LARGE
        if self._is_compacted or not all(map(is_whole, headers)):
            # Compaction only removes bytes, so batches of the lost size are in the lost state.
            if size not in self._lost_sizes(loss):
                return _COMPACTED
            self._stage(offsets)
            self._replace(finding, [loss])
            return None
        runs = _runs(headers)
        if offsets.stop == NO_END:  # nothing shows that the log went further than the copy
            offsets = range(offsets.start, runs[-1].stop)
        # The rest of a lost end stays a loss, whose markers and cost the next examination works out.
        is_end = offsets.stop > self._report.log_end_offset
        is_shortened = self._is_remote and is_end and runs == [range(offsets.start, runs[0].stop)]
        is_part = runs != [offsets] and not is_shortened
        if is_part and not may_split:
            return _PART
        if is_part and (loss.markers or loss.loss.hidden_records or _splits_transaction(headers)):
            return _TRANSACTIONS
        for run in runs:
            self._stage(run)
        self._replace(finding, list(self._split(loss, offsets, runs, headers)))
        return None

    def _lost_sizes(self, loss: Finding) -> set[int]:
        """Return how many bytes the range had, by its corrupt bytes and by the notes on closed segments."""
        corrupt = (loss.end or 0) - (loss.position or 0)
        disk, path = self._disk, self._target.path
        stored = (*log_notes.read_missing_segments(disk, path), *log_notes.read_segments(disk, path))
        notes = {one.base_offset: one for one in stored}
        is_segment = loss.file.endswith(LOG_SUFFIX)
        base = base_offset_of(loss.file) if is_segment else loss.loss.first_offset
        noted = corrupt - (self._disk.size(loss.file) if is_segment else 0)
        while base <= loss.loss.last_offset and base in notes and notes[base].next_base > base:
            noted, base = noted + notes[base].size, notes[base].next_base
        return {corrupt, noted} if base > loss.loss.last_offset else {corrupt}

    def _stage(self, offsets: range) -> None:
        path = file_stem(self._target.path, offsets.start) + STAGED_SUFFIX
        self._batches[offsets.start] = [(path, 0, 0)]  # so that the caller deletes it after a failure
        with closing(self._disk.open(path, create=True)) as file:
            file.truncate(size := 0)
            for _, content in records_in(self._disk, self._segments, offsets):
                size += file.write_at(size, [content])
        self._batches[offsets.start] = [(path, 0, size)]

    def _replace(self, finding: Finding, parts: list[Finding]) -> None:
        at = self._report.findings.index(finding)
        self._report.findings[at : at + 1] = parts

    def _split(
        self, loss: Finding, offsets: range, runs: Sequence[range], headers: Sequence[BatchHeader]
    ) -> Iterator[Finding]:
        """Yield a finding for each run of offsets that the copy has, and for each one that it lacks."""
        epochs = {header.next_offset: header.partition_leader_epoch for header in headers}
        bounds = sorted({offsets.start, offsets.stop, *chain(*((run.start, run.stop) for run in runs))})
        part = replace(loss, fix=Fix.DROP if loss.fix is Fix.CUT else loss.fix)
        for first, stop in pairwise(bounds):
            lost = Loss(first_offset=first, last_offset=stop - 1, records=stop - first)
            yield replace(part, offset=first, loss=lost, leader_epoch=epochs.get(first, loss.leader_epoch))
            part = replace(part, position=part.end)  # the corrupt bytes are removed once


def offsets_options(report: PartitionReport) -> str:
    """Return the options that let `drop-batches` give up all of a log's losses."""
    ranges = (_offsets(one) for one in losses_of(report) if one.severity is Severity.DAMAGE)
    return " ".join(f"--offsets {one.start}-{'' if one.stop == NO_END else one.stop - 1}" for one in ranges)


def _offsets(loss: Finding) -> range:
    return range(loss.loss.first_offset, NO_END if loss.loss.records < 0 else loss.loss.last_offset + 1)


def _runs(headers: Sequence[BatchHeader]) -> list[range]:
    """Return the ranges of consecutive offsets that batches have."""
    runs: list[range] = []
    for header in headers:
        first = runs.pop().start if runs and runs[-1].stop == header.base_offset else header.base_offset
        runs.append(range(first, header.next_offset))
    return runs


def _splits_transaction(headers: Sequence[BatchHeader]) -> bool:
    """Whether a transaction is open where a run of consecutive batches ends."""
    open_ids: set[int] = set()
    due = headers[0].base_offset
    for header in headers:
        if open_ids and header.base_offset != due:
            return True
        if header.is_control:
            open_ids.discard(header.producer_id)
        elif header.is_transactional:
            open_ids.add(header.producer_id)
        due = header.next_offset
    return bool(open_ids)
