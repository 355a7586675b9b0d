"""Surveys a partition's directory before any segment is scanned. It writes nothing.

Startup applies the survey (`recovery.py`), and `doctor` prints it, so both judge the same files by the same
evidence. Each then scans in its own way: startup skips trusted segments and stops at the first flaw, while
`doctor` reads everything.
"""

from bisect import bisect_right
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace

from barnabas.base.errors import ApiError
from barnabas.storage.batch_scan import read_heads
from barnabas.storage.loading.evidence import lost_segments, with_own_evidence
from barnabas.storage.loading.missing_start import stored_range
from barnabas.storage.loading.verdict import Evidence
from barnabas.storage.partition_metadata import FILE_NAME as PARTITION_METADATA_FILE
from barnabas.storage.partition_metadata import PartitionMetadataError, read_topic_id
from barnabas.storage.producer_state import snapshots
from barnabas.storage.segment import LOG_SUFFIX, SEGMENT_SUFFIXES, file_stem
from barnabas.storage.swap_files import NO_SWAPS, PendingSwaps, is_left_by_restore, is_offset, pending_swaps
from barnabas.system.disk import Disk


@dataclass(slots=True, kw_only=True)
class PartitionFiles:
    """The files of a partition's directory by kind, each in the order of the listing.

    Attributes:
        bases: the base offsets of the segments.
        snapshots: the offsets of the producer snapshots.
        orphans: indexes without a segment. They may be evidence of a loss, so they stay until the verdict.
        leftovers: files that nothing needs, which startup deletes at once.
        others: every name that belongs to no segment or snapshot.
    """

    names: Sequence[str]
    bases: list[int] = field(default_factory=list)
    snapshots: list[int] = field(default_factory=list)
    orphans: list[str] = field(default_factory=list)
    leftovers: list[str] = field(default_factory=list)
    others: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True, kw_only=True)
class DirectorySurvey:
    """What a partition's directory holds.

    Attributes:
        listed: its names as they are now.
        files: as they will be once `swaps` are finished.
        evidence: completed by the directory's own files, and without what does not apply to this log.
        lost_segments: see `LogFiles`.
        missing_start: the stored range of offsets that the log lacks at its start.
        topic_id, topic_id_error: from partition.metadata, or why that cannot be read.
        is_other_topic: that id is not the expected one, so no checkpoint describes this log.
    """

    listed: Sequence[str]
    swaps: PendingSwaps
    files: PartitionFiles
    evidence: Evidence
    lost_segments: Sequence[int]
    missing_start: range
    topic_id: bytes | None
    topic_id_error: PartitionMetadataError | None
    is_other_topic: bool


def survey_directory(
    disk: Disk,
    path: str,
    listed: Sequence[str],
    evidence: Evidence,
    *,
    expected_topic_id: bytes | None,
    last_run: int | None,
    is_live: bool = False,
) -> DirectorySurvey:
    """Classify a partition's files, complete its evidence, and find the pending cleanups. Raises OSError.

    Args:
        listed: the directory's sorted listing.
        evidence: from the log directory's checkpoints.
        expected_topic_id: of the topic with this name, if it is known.
        last_run: see `synced_note.read_synced`.
        is_live: a broker may be renaming files, so no swap counts as interrupted and no segment as lost.
    """
    swaps = NO_SWAPS if is_live else pending_swaps(disk, path, listed)
    disk, files = swaps.preview(disk), _classify(swaps.names_after(listed))
    topic_id, topic_id_error = None, None
    if PARTITION_METADATA_FILE in files.others:
        try:
            topic_id = read_topic_id(disk, path)
        except PartitionMetadataError as error:
            topic_id_error = error
    evidence = with_own_evidence(evidence, disk, path, listed, last_run)
    is_other_topic = bool(expected_topic_id) and topic_id not in (None, expected_topic_id)
    lacks_id = expected_topic_id and topic_id is None and topic_id_error is None
    if is_other_topic:
        evidence = Evidence(scan_from=evidence.scan_from, compacted=True)
    elif lacks_id and any(disk.size(file_stem(path, base) + LOG_SUFFIX) for base in files.bases):
        # The id is synced before any record, so this may be another log.
        is_reached = evidence.log_start <= (evidence.known_end or 0)
        evidence = replace(evidence, log_start=evidence.log_start if is_reached else 0)
    return DirectorySurvey(
        listed=listed,
        swaps=swaps,
        files=files,
        evidence=evidence,
        lost_segments=lost_segments(disk, path, listed) if files.orphans and not is_live else (),
        missing_start=stored_range(disk, path, files.names, files.bases),
        topic_id=topic_id,
        topic_id_error=topic_id_error,
        is_other_topic=is_other_topic,
    )


def _classify(names: Sequence[str]) -> PartitionFiles:
    files, present = PartitionFiles(names=names), set(names)
    for name in names:
        stem, dot, ending = name.partition(".")
        suffix = dot + ending if is_offset(stem) else ""
        if suffix == LOG_SUFFIX:
            files.bases.append(int(stem))
        elif suffix in SEGMENT_SUFFIXES:
            if stem + LOG_SUFFIX not in present:
                files.orphans.append(name)
        elif suffix == snapshots.SUFFIX:
            files.snapshots.append(int(stem))
        elif suffix == snapshots.BATCHES_SUFFIX:
            if stem + snapshots.SUFFIX not in present:  # Apache Kafka deletes only the snapshot
                files.leftovers.append(name)
        elif is_left_by_restore(name):
            files.leftovers.append(name)
        else:
            files.others.append(name)
    return files


def starts_with_gap(
    disk: Disk, path: str, bases: Sequence[int], evidence: Evidence, epochs_start: int | None
) -> bool:
    """Whether the batch headers explain why no leader epoch covers the log's first offsets. Raises OSError.

    The log skips those offsets, or begins with a batch that has no epoch. Apache Kafka's cleaner writes such
    batches for messages of formats 0 and 1.
    """
    start = max([evidence.deleted_to, *bases[:1]])
    if epochs_start is None or start >= epochs_start:
        return False
    for base in bases[max(bisect_right(bases, start) - 1, 0) :]:
        if base >= epochs_start:
            return True
        with closing(disk.open_readonly(file_stem(path, base) + LOG_SUFFIX)) as file:
            try:
                head = next(
                    (one for one in read_heads(file, 0, file.size()) if one.last_offset >= start), None
                )
            except ApiError:
                return False
        if head is not None:
            return head.base_offset >= epochs_start or head.leader_epoch == -1
    return False
