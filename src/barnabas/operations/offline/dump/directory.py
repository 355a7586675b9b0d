"""Chooses a file's reader by its name, and its record decoder by its directory."""

import os
import re
from collections.abc import Iterator
from dataclasses import dataclass

from barnabas.operations.offline.dump.batches import BatchOptions, BatchSpan, dump_batches, read_spans
from barnabas.operations.offline.dump.decoded_records import decoder_for
from barnabas.operations.offline.dump.findings import Findings, Problem
from barnabas.operations.offline.dump.indexes import (
    SegmentSpans,
    dump_offset_index,
    dump_time_index,
    dump_transaction_index,
)
from barnabas.operations.offline.dump.state_files import (
    dump_checkpoint,
    dump_json,
    dump_producer_snapshot,
    dump_properties,
)
from barnabas.storage import quarantine
from barnabas.system.disk import Disk, DiskFile

STATE_FILE_BYTES_MAX = 256 * 1024 * 1024
"""State files are read whole, so a larger one is rejected."""

_TEMPORARY_SUFFIXES = (".deleted", ".cleaned", ".swap", ".part")
"""Temporary suffixes used during deletion or compaction. They are ignored when choosing the reader."""

_OFFSET_DIGITS = 20
_PARTITION_DIRECTORY = re.compile(r"(?P<topic>.+)-\d+(\.[0-9a-f]{32}-(delete|future|stray))?")
_QUARANTINED = re.compile(rf"\.\d+{re.escape(quarantine.SUFFIX)}$")
"""Such a file is read only if it is named: it is expected to be corrupt."""
_KNOWN_ENDINGS = (".log", ".index", ".timeindex", ".txnindex", ".snapshot", ".checkpoint")
_KNOWN_NAMES = frozenset(
    {
        "leader-epoch-checkpoint",
        "recovery-point-offset-checkpoint",
        "log-start-offset-checkpoint",
        "replication-offset-checkpoint",
        "cleaner-offset-checkpoint",
        "partition.metadata",
        "meta.properties",
        "quorum-state",
        ".kafka_cleanshutdown",
    }
)


@dataclass(frozen=True, slots=True, kw_only=True)
class DumpOptions:
    """What dump-log shows. Files are always checked, but their records only with `deep`.

    Attributes:
        deep: show and check records.
        print_data: keys, values and headers of records.
        decode: decode the records of internal topics.
        topic: selects the record decoder; None derives it from the directory name.
    """

    deep: bool = False
    print_data: bool = False
    decode: bool = True
    topic: str | None = None


def files_under(disk: Disk, path: str) -> Iterator[str]:
    """Yield `path` if it is a file; otherwise the log files in it and in its partition directories."""
    if not disk.is_dir(path):
        yield path
        return
    for name in disk.list_dir(path):
        inner = os.path.join(path, name)
        if disk.is_dir(inner):
            if _PARTITION_DIRECTORY.fullmatch(name):
                yield from files_under(disk, inner)
        elif name in _KNOWN_NAMES or _split_temporary_suffix(name)[0].endswith(_KNOWN_ENDINGS):
            yield inner


def dump_file(disk: Disk, path: str, options: DumpOptions) -> Findings:
    """Yield a file's contents and problems. Raises OSError if it cannot be read."""
    file = disk.open_readonly(path)
    try:
        yield from _dump(disk, path, file, options)
    finally:
        file.close()


def _dump(disk: Disk, path: str, file: DiskFile, options: DumpOptions) -> Findings:
    name, left_ending = _split_temporary_suffix(_QUARANTINED.sub("", os.path.basename(path)))
    stem, ending = os.path.splitext(name)
    base_offset = _base_offset(stem)
    if ending == ".log" or (ending == ".checkpoint" and (stem == "bootstrap" or "-" in stem)):
        topic = options.topic or ("__cluster_metadata" if ending == ".checkpoint" else _topic_of(path))
        batches = BatchOptions(
            deep=options.deep,
            print_data=options.print_data,
            decode=decoder_for(topic) if options.decode else None,
        )
        yield from dump_batches(file, base_offset if ending == ".log" else None, batches)
    elif ending in (".index", ".timeindex", ".txnindex"):
        if base_offset is None:
            yield Problem(text=f"the name is not a {_OFFSET_DIGITS}-digit base offset")
            return
        log = _log_beside(disk, os.path.join(os.path.dirname(path), f"{stem}.log{left_ending}"))
        if log is None:
            yield Problem(text="this index has no log segment", damage=False)
        readers = {
            ".index": dump_offset_index,
            ".timeindex": dump_time_index,
            ".txnindex": dump_transaction_index,
        }
        yield from readers[ending](file, base_offset, log)
    else:
        yield from _dump_state(name, file)


def _dump_state(name: str, file: DiskFile) -> Findings:
    size = file.size()
    if size > STATE_FILE_BYTES_MAX:
        yield Problem(text=f"{size} bytes are too many for this kind of file")
        return
    data = file.read_at(0, size)
    if name.endswith((".snapshot", ".batches")):
        yield from dump_producer_snapshot(data)
    elif name == "leader-epoch-checkpoint":
        yield from dump_checkpoint(data, ("epoch", "start_offset"))
    elif name.endswith("-checkpoint"):
        yield from dump_checkpoint(data, ("topic", "partition", "offset"))
    elif name in ("partition.metadata", "meta.properties"):
        yield from dump_properties(data)
    elif name in ("quorum-state", ".kafka_cleanshutdown"):
        yield from dump_json(data)
    else:
        yield Problem(text="not a file of a log directory")


def _split_temporary_suffix(name: str) -> tuple[str, str]:
    for ending in _TEMPORARY_SUFFIXES:
        if name.endswith(ending):
            return name.removesuffix(ending), ending
    return name, ""


def _base_offset(stem: str) -> int | None:
    return int(stem) if len(stem) == _OFFSET_DIGITS and stem.isascii() and stem.isdigit() else None


def _topic_of(path: str) -> str | None:
    found = _PARTITION_DIRECTORY.fullmatch(os.path.basename(os.path.dirname(os.path.abspath(path))))
    return found["topic"] if found else None


def _log_beside(disk: Disk, path: str) -> SegmentSpans | None:
    if not disk.exists(path):
        return None
    file = disk.open_readonly(path)
    try:
        return SegmentSpans.of([span for span in read_spans(file) if isinstance(span, BatchSpan)])
    finally:
        file.close()
