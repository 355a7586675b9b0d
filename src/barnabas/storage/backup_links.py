"""Keeps the files of one moment for a backup, as hard links, while the logs go on changing.

A standalone broker only appends to a segment or deletes it. So the moment is each log's list of segments and
its end, which takes no I/O. The links follow in steps, or at once for a segment that is about to be deleted.

The links are in a directory that is named like a deleted partition, so every startup removes it, also
Apache Kafka's. Their names are numbers, so that no recovery takes them for segments.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

from barnabas.base.broker_files import Place, copied_by_name
from barnabas.storage.log import Log
from barnabas.storage.partition_directory import delete_name
from barnabas.storage.segment import LOG_SUFFIX, LogSegment
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk

_COPIED_BY_NAME: Final = copied_by_name(Place.PARTITION)


def spare_bytes(total_bytes: int) -> int:
    """Return what neither a backup's links nor its copy may take of a volume: a full disk stops a broker."""
    return min(total_bytes // 20, 1024**3)


class Links:
    """Creates the hard links of one backup.

    Attributes:
        folders: by log directory, where its links are.
        error: the first failure. It ends the backup, and must not reach the code that deletes a segment.
    """

    def __init__(self, disk: Disk, link: Callable[[str, str], None], unique: str) -> None:
        self._disk = disk
        self._link = link
        self._name = delete_name(TopicPartition("__barnabas_backup", 0), unique)
        self._count = 0
        self.folders: dict[str, str] = {}
        self.error: OSError | None = None

    def add(self, files: dict[str, str], root: str, path: str, *, is_required: bool = False) -> None:
        """Link a file of the log directory `root`, and enter its name and the link's path in `files`."""
        try:
            if root not in self.folders:
                self.folders[root] = f"{root}/{self._name}"
                self._disk.make_dir(self.folders[root])
            if not is_required:
                try:
                    self._disk.size(path)
                except FileNotFoundError:
                    return
            self._count += 1
            target = f"{self.folders[root]}/{self._count}"
            self._link(path, target)
            files[path.rpartition("/")[2]] = target
        except OSError as error:
            self.error = self.error or error


class HeldLog:
    """One log as it was when this object was created."""

    __slots__ = ("_end", "_epochs", "_linked", "_links", "_segments", "_start", "files", "log", "root")

    def __init__(self, log: Log, links: Links) -> None:
        self.log = log
        self.root = log.directory.path
        self.files: dict[str, str] = {}
        self._links = links
        self._segments = tuple(log.segments)
        self._epochs = tuple(log.leader_epochs.entries)
        self._start = log.log_start_offset
        self._end = log.log_end_offset_metadata
        self._linked = 0
        log.before_deletion = self._link_up_to

    def link_in_steps(self) -> Iterator[None]:
        for segment in self._segments:
            self._link_up_to(segment)
            yield None
        self.release()

    def release(self) -> None:
        self.log.before_deletion = None

    def _link_up_to(self, last: LogSegment) -> None:
        for number in range(self._linked, len(self._segments)):
            if self._segments[number].base_offset > last.base_offset:
                return
            self._link(self._segments[number])
            self._linked += 1

    def _link(self, segment: LogSegment) -> None:
        log = self.log
        add = partial(self._links.add, self.files, log.directory.path)
        if self._size_of(segment):
            add(segment.path(LOG_SUFFIX), is_required=True)
        if segment is self._segments[-1]:  # recovery rebuilds its indexes
            offsets = range(segment.base_offset, self._end.message_offset + 1)
            snapshots = [offset for offset in log.producers.snapshot_offsets if offset in offsets]
            for name in _COPIED_BY_NAME:
                add(f"{log.path}/{name}")
        else:
            snapshots = [segment.base_offset]
            for path in segment.index_paths():
                add(path)
        for offset in snapshots:
            for path in log.producers.paths(offset):
                add(path)

    def _size_of(self, segment: LogSegment) -> int:
        return self._end.position_in_segment if segment is self._segments[-1] else segment.size

    def to_json(self) -> dict[str, Any]:
        return {
            "root": self.root,
            "topic": self.log.topic,
            "partition": self.log.partition,
            "topic_id": self.log.topic_id.hex() if self.log.topic_id else None,
            "start": self._start,
            "end": self._end.message_offset,
            "epochs": self._epochs,
            "segments": [(segment.base_offset, self._size_of(segment)) for segment in self._segments],
            "files": self.files,
        }
