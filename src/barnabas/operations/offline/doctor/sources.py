"""Asks each source in turn for a log's lost batches: its quarantine, the remote tier and a named copy.

`stage_lost` takes a range as a running broker would, if the sources have every offset of it. `NamedCopy` then
looks at the other ranges: those that compaction has thinned out, and those of which a source has only a part.
"""

import os
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from itertools import chain, islice, pairwise

from barnabas.operations.offline.doctor.batches import records_in
from barnabas.operations.offline.doctor.examination import Examination
from barnabas.operations.offline.doctor.findings import (
    CannotRepairError,
    Finding,
    Fix,
    Loss,
    PartitionReport,
    derived,
)
from barnabas.operations.offline.doctor.losses import Partition, losses_of, offsets_options
from barnabas.operations.offline.doctor.partition import PartitionToExamine
from barnabas.operations.offline.doctor.remote import history_of, objects_of
from barnabas.protocol.lost_offsets import empty_batch
from barnabas.protocol.record_batch import HEADER_BYTES, BatchHeader
from barnabas.storage.batch_repair import header_at
from barnabas.storage.checkpoints.checkpoint_file import CLEANER_OFFSET_FILE, LEADER_EPOCH_FILE
from barnabas.storage.deletions import remove_tree
from barnabas.storage.notes import missing_start_note, segment_notes
from barnabas.storage.partition_directory import delete_name
from barnabas.storage.repair.proof import has_epoch, is_whole
from barnabas.storage.repair.ranges import STAGED_SUFFIX, Stage, read_file, stage_replacement
from barnabas.storage.repair.replacement import (
    QUARANTINE,
    FileSource,
    Replacement,
    Source,
    base_offset_of,
    quarantined_segments,
    segments_in,
)
from barnabas.storage.repair.survey import BIT, LOG_END, NO_END, Damage
from barnabas.storage.repair.unopened import read_epochs
from barnabas.storage.segment import LOG_SUFFIX, file_stem
from barnabas.system.disk import Disk
from barnabas.tiered.layout import RemoteSegment
from barnabas.tiered.objects import PartitionObjects
from barnabas.tiered.store import CorruptObjectError
from barnabas.timing.steps import StepRunner, Steps

Staged = dict[int, list[tuple[str, int, int]]]
"""See `SegmentRewrite.batches`."""

SEGMENT_BYTES_MAX = 2**31 - 1
_OTHER_HISTORY = "its batches do not fit this log's offsets and leader epochs, so they may be other records"
_COMPACTED = (
    "the topic is compacted, and nothing shows that its {count} records there are the lost ones, so deleted "
    "keys or aborted records could return: those whose tombstone or marker compaction has removed since the "
    "copy was made. To take the records all the same, add --trust-copy"
)
_TOO_LARGE = f"a segment holds only {SEGMENT_BYTES_MAX} bytes; copy the segments' files by hand instead"
_PART = "it has only some of them; --repair drop-batches takes those, and gives up the others"
_TRANSACTIONS = "it has only some of them, and the others may decide whether their transactions committed"
_MOVE_AWAY = "To serve them, move its directory away, and repair it with --remote-url. "
_WITHOUT_COPY = (
    "To give up the copy's records, repeat this command without --copy-from; "
    "for a standalone broker, --restore puts the whole copy in the partition's place"
)
_CUT = "the log would be cut before them"


@contextmanager
def ask_sources(  # noqa: PLR0917 - the last two belong together
    disk: Disk,
    found: Examination,
    partition: Partition,
    staged: Staged,
    may_split: Callable[[Finding], bool],
    copy: str | None = None,
    is_trusted: bool = False,
) -> Iterator[list[NamedCopy]]:
    """Add to `staged` what replaces a log's losses. Yield the sources, which may have more.

    Raises:
        CannotRepairError, OSError, StoreError: a source cannot be read.
    """
    target, report = partition
    if copy and not report.segments:  # from the copy's batch that has the log start offset
        kept = records_in(disk, segments_in(disk, copy), range(start := target.log_start_offset, NO_END))
        _lose_only_from(report, min([start, *(header.base_offset for header, _ in islice(kept, 1))]))
    with downloaded_losses(disk, found, target, report) as remote:
        staged |= stage_lost(disk, found, target, report, copy, remote=remote)
        sources = [
            NamedCopy(disk, found, partition, one, staged, is_remote=one == remote, is_trusted=is_trusted)
            for one in filter(None, (remote, copy))
        ]
        for source in sources:
            source.take(may_split)
        yield sources


def remove_staged(disk: Disk, staged: Collection[Staged]) -> None:
    for path, _, _ in (one for lost in staged for places in lost.values() for one in places):
        with suppress(OSError):
            if path.endswith(STAGED_SUFFIX):
                disk.unlink(path)


@contextmanager
def downloaded_losses(
    disk: Disk, found: Examination, target: PartitionToExamine, report: PartitionReport
) -> Iterator[str | None]:
    """Yield a directory with the remote chunks that overlap a log's losses; None if there can be none.

    Startup deletes the directory if the repair is killed.

    Raises:
        CannotRepairError, OSError, StoreError: it is too large, or the download failed.
    """
    objects = objects_of(found, target, report) if report.has_remote_tier else None
    if objects is None or not losses_of(report):
        yield None
        return
    segments = history_of(objects, report).segments
    if segments and not report.segments:  # it can read the others where they are
        _lose_only_from(report, segments[-1].base_offset)
    losses = [one.loss.offsets for one in losses_of(report).values()]
    for lost in losses:
        inside = (one for one in segments if one.base_offset in lost and one.end_offset - 1 in lost)
        if sum(one.size for one in inside) > SEGMENT_BYTES_MAX:
            raise CannotRepairError(
                f"{target.name} lacks more records than fit into one segment. Move its directory away, and "
                "repair with --remote-url, which then copies only the newest remote segment"
            )
    folder = f"{os.path.dirname(target.path)}/{delete_name(target.key, os.urandom(16).hex())}"
    disk.make_dir(folder)
    try:
        for segment in segments:
            with suppress(CorruptObjectError):  # the check has reported it
                _download(disk, objects, segment, losses, folder)
        yield folder
    finally:
        remove_tree(disk, folder)


def _lose_only_from(report: PartitionReport, offset: int) -> None:
    """Shorten the loss of a log without segments, which need not get its first offsets back."""
    for number, one in enumerate(report.findings):
        if one.kind == LOG_END and one.loss.first_offset < offset <= one.loss.last_offset:
            loss = one.loss.over(range(offset, one.loss.offsets.stop))
            report.findings[number] = replace(one, offset=offset, loss=loss)


def _download(
    disk: Disk, objects: PartitionObjects, segment: RemoteSegment, losses: Collection[range], folder: str
) -> None:
    def is_lost(start: int, end: int) -> bool:
        return any(max(start, one.start) < min(end, one.stop) for one in losses)

    if not is_lost(segment.base_offset, segment.end_offset):
        return
    for chunk in objects.index(segment).chunks:
        if is_lost(chunk.base_offset, chunk.end_offset):
            content = objects.get(segment, chunk.name, chunk.crc32c)
            with closing(disk.open(f"{folder}/{chunk.name}", create=True)) as file:
                file.write_at(0, [content])


def stage_lost(
    disk: Disk,
    found: Examination,
    target: PartitionToExamine,
    report: PartitionReport,
    copy: str | None,
    *,
    remote: str | None,
) -> Staged:
    """Write what can replace a log's losses to temporary files in its directory. Raises OSError.

    Args:
        remote: a directory with downloads from the remote tier.
    """
    # Only a named copy fills the gap of a torn end. The quarantine may have the records of a former history.
    losses = {
        loss: one
        for one, loss in losses_of(report).items()
        if loss.loss.records > 0 and (copy or not one.gap)
    }
    guesses = {_as_loss(disk, one): one for one in report.findings if one.kind == BIT}
    if not losses and not guesses:
        return {}
    files = {name: segments_in(disk, name) for name in (copy, remote) if name}
    files[QUARANTINE] = quarantined_segments(disk, target.path)
    sources: dict[Hashable, Source] = {name: FileSource(disk, at) for name, at in files.items() if at}
    epochs, batches = read_epochs(disk, target.path), {}
    has_gaps = is_compacted(found, target)

    def take(loss: Finding) -> Steps[None]:
        damage = Damage(
            position=loss.position or 0, end=loss.end or 0, first_offset=loss.loss.first_offset,
            next_offset=loss.loss.last_offset + 1, kind=loss.kind, cause=loss.cause,
        )  # fmt: skip
        may_resize = not has_gaps or loss.loss.last_offset >= report.log_end_offset
        may_resize &= loss not in guesses
        stage = Stage(disk, target.path, segment_bytes=2**62)
        try:
            replacement = Replacement(damage, sources, epochs)
            is_found = yield from stage_replacement(disk, loss.file, replacement, stage, may_resize)
            if is_found and stage.size <= room_for(disk, loss):
                batches[damage.first_offset] = [(path, 0, disk.size(path)) for path in stage.files.values()]
                stage.files = {}
        finally:
            stage.clear()

    for loss, finding in (losses | guesses).items() if sources else ():
        StepRunner().run(take(loss))
        if loss.offset in batches:
            report.findings[report.findings.index(finding)] = loss
    return batches


def is_compacted(found: Examination, target: PartitionToExamine) -> bool:
    """Without the metadata, only the cleaner's checkpoint shows compaction."""
    return (target.compacted and found.cluster.image is not None) or any(
        target.key in root.offsets.get(CLEANER_OFFSET_FILE, {}) for root in found.roots
    )


def room_for(disk: Disk, loss: Finding) -> int:
    """Return how many bytes can replace a loss, so that its segment stays readable."""
    if loss.kind == LOG_END:
        return SEGMENT_BYTES_MAX - sum(map(disk.size, segments_in(disk, loss.file)[-1:]))
    present = disk.size(loss.file) if loss.file.endswith(LOG_SUFFIX) else 0
    return SEGMENT_BYTES_MAX - present + (loss.end or 0) - (loss.position or 0)


def _as_loss(disk: Disk, guess: Finding) -> Finding:
    """Return the finding for a batch with a guessed bit, for the case that a source has that batch."""
    header = header_at(read_file(disk, guess.file, guess.position or 0, HEADER_BYTES))
    loss = Loss(first_offset=header.base_offset, last_offset=header.last_offset, records=header.records_count)
    return replace(guess, fix=Fix.DROP, patches=(), loss=loss)


class NamedCopy:
    """A source that the operator has named: a copy of the partition's directory, or the remote tier.

    Args:
        batches: what `stage_lost` has taken already. `take` adds to it.
        is_remote: the directory has downloads from the remote tier.
        is_trusted: take compacted batches without proof.
    """

    def __init__(
        self,
        disk: Disk,
        found: Examination,
        partition: Partition,
        copy: str,
        batches: Staged,
        *,
        is_remote: bool = False,
        is_trusted: bool = False,
    ) -> None:
        self._disk = disk
        self._target, self._report = partition
        self._is_remote, self._is_trusted = is_remote, is_trusted or is_remote  # nothing compacts an upload
        self.name = f"the remote tier of {self._target.name}" if is_remote else copy
        self._segments = segments_in(disk, copy)
        self._batches = batches
        self._epochs = read_epochs(disk, self._target.path)
        self._is_compacted = is_compacted(found, self._target)
        self._declined: dict[range, str] = {}

    def take(self, may_split: Callable[[Finding], bool]) -> None:
        """Stage what else can be taken. `may_split` says whether the rest of a range will be given up."""
        for finding, loss in losses_of(self._report).items():
            offsets = loss.loss.offsets
            is_wanted = offsets and offsets.start not in self._batches
            if is_wanted and (why := self._take(finding, loss, may_split=may_split(finding))):
                self._declined[offsets] = why

    def declined(self) -> list[str]:
        """Say why it has records that no source has replaced."""
        return [self._why_not(one) for one in self._declined if one.start not in self._batches]

    def objection(self, offsets: range) -> str | None:
        if next(records_in(self._disk, self._segments, offsets), None) is None:
            return None
        name, way_out = self._target.name, _WITHOUT_COPY
        if self._is_remote and not self._target.path.endswith(f"/{name}"):  # a copy that --restore tries
            way_out = "Use a newer copy, or repair the partition without one"
        elif self._is_remote:
            way_out = _MOVE_AWAY * (offsets.stop > self._report.log_end_offset)
            way_out += f"To give them up, use --repair drop-batches --partition {name} without --remote-url, "
            way_out += f"and with {offsets_options(self._report)}"
        return f"{self.name}: {self._why_not(offsets)}. {way_out}"

    def _why_not(self, offsets: range) -> str:
        why = next((why for one, why in self._declined.items() if offsets.start in one), _CUT)
        return f"its records from offset {offsets.start} on cannot be taken, because {why}"

    def _take(self, finding: Finding, loss: Finding, *, may_split: bool) -> str | None:
        """Stage the copy's batches of one range. Return why not; None also if it has none."""
        offsets = loss.loss.offsets
        headers = [header for header, _ in records_in(self._disk, self._segments, offsets)]
        if not headers:
            return None
        size = sum(header.size_bytes for header in headers)
        is_inside = offsets.start <= headers[0].base_offset and headers[-1].next_offset <= offsets.stop
        has_epochs = all(has_epoch(header, self._epochs) for header in headers)
        if not is_inside or not (has_epochs or self._is_remote):  # the manifest has compared the histories
            return _OTHER_HISTORY
        if size > room_for(self._disk, loss):
            return _TOO_LARGE
        runs = _runs(headers)
        if self._is_compacted or not all(map(is_whole, headers)):
            # Compaction only removes bytes, so batches of the lost size are in the lost state.
            if size in self._lost_sizes(loss):
                self._stage(offsets)
                self._replace(finding, [loss])
                return None
            if not self._is_trusted:
                return _COMPACTED.format(count=sum(h.records_count for h in headers if not h.is_control))
            # Its gaps count as compaction, as far as the copy reaches.
            goes_on = base_offset_of(self._segments[-1]) >= offsets.stop
            first = max(offsets.start, base_offset_of(self._segments[0]))
            runs = [range(first, offsets.stop if goes_on else runs[-1].stop)]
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
        if not has_epochs:
            path, cause = f"{self._target.path}/{LEADER_EPOCH_FILE}", "lacks the epochs of the remote tier"
            self._report.add(derived("leader-epochs", path, cause, Fix.SET_ASIDE))
        for run in runs:
            self._stage(run, is_padded=True)
        self._replace(finding, list(self._split(loss, offsets, runs, headers)))
        return None

    def _lost_sizes(self, loss: Finding) -> set[int]:
        """Return how many bytes the range had, by its corrupt bytes and by the notes on closed segments."""
        corrupt = (loss.end or 0) - (loss.position or 0)
        disk, path, evidence = self._disk, self._target.path, self._report.evidence
        stored = (
            *missing_start_note.read_missing_segments(disk, path),
            *segment_notes.read_segments(disk, path),
        )
        is_segment = loss.file.endswith(LOG_SUFFIX)
        base = base_offset_of(loss.file) if is_segment else loss.loss.first_offset
        chain = segment_notes.chain_of(
            {one.base_offset: one for one in stored}, base, loss.loss.last_offset + 1
        )
        if not chain or evidence is None or evidence.has_outdated_notes:
            return {corrupt}
        present = disk.size(loss.file) if is_segment else 0
        return {corrupt, corrupt + sum(one.size for one in chain) - present}

    def _stage(self, offsets: range, *, is_padded: bool = False) -> None:
        """Write its batches of a range to a file. Padding keeps a gap at the end from looking like a loss."""
        path = file_stem(self._target.path, offsets.start) + STAGED_SUFFIX
        self._batches[offsets.start] = [(path, 0, 0)]  # so that the caller deletes it after a failure
        with closing(self._disk.open(path, create=True)) as file:
            file.truncate(size := 0)
            for header, content in records_in(self._disk, self._segments, offsets):
                size, last = size + file.write_at(size, [content]), header
            if is_padded and last.next_offset < offsets.stop:
                rest = empty_batch(last.next_offset, offsets.stop - 1, last.partition_leader_epoch)
                size += file.write_at(size, [rest])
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
            lost = Loss.of(range(first, stop))
            yield replace(part, offset=first, loss=lost, leader_epoch=epochs.get(first, loss.leader_epoch))
            part = replace(part, position=part.end)  # the corrupt bytes are removed once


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
