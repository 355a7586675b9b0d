"""Compares a backup's directory with the partitions that its mark lists."""

from collections.abc import Iterator

from barnabas.metadata.image import MetadataImage
from barnabas.metadata.metadata_log import DIRECTORY_NAME
from barnabas.offline.doctor.findings import Finding, Severity
from barnabas.storage.backup_marks import mark_paths, read_mark
from barnabas.storage.partition_directory import parse_name
from barnabas.system.disk import Disk


def compare_mark(disk: Disk, root: str, image: MetadataImage | None) -> Iterator[Finding]:
    """Yield a finding for each listed directory that is missing. Raises OSError."""
    mark = read_mark(disk, root)
    if mark is None:
        return
    if not mark.time_s:
        cause = "is corrupt, so the backup's time and its list of partitions are unknown"
        yield Finding(severity=Severity.NOTE, kind="backup-mark", file=mark_paths(disk, root)[0], cause=cause)
    for name in mark.logs:
        key = parse_name(name)
        if key is None or disk.is_dir(f"{root}/{name}"):
            continue
        if name == DIRECTORY_NAME:
            kind = "missing-metadata"
        elif image is None or image.partition(*key) is not None:
            kind = "missing-log"
        else:
            continue  # a broker that does not know the mark has deleted it
        cause = "is missing, although the backup had it"
        yield Finding(severity=Severity.DAMAGE, kind=kind, file=f"{root}/{name}", cause=cause)
