"""What a backup copies: the files and checkpoints of each of a broker's directories."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from barnabas.storage.topic_partition import TopicPartition


class BackupError(Exception):
    """No backup was made or restored. The message is one line for the user."""


class FileStart(NamedTuple):
    """The first `size` bytes of a file."""

    path: str
    size: int


Files = dict[str, FileStart | bytes]
"""By name, where a file's content is, or the content itself."""


@dataclass(slots=True, kw_only=True)
class Directory:
    """One log directory, or the metadata directory.

    Attributes:
        logs: by the name of a partition's directory.
        checkpoints: by the name of the checkpoint file.
        checksums: by path, those that a backup's list has for its segments. Copying compares them.
    """

    path: str
    files: Files = field(default_factory=dict)
    logs: dict[str, Files] = field(default_factory=dict)
    checkpoints: defaultdict[str, dict[TopicPartition, int]] = field(
        default_factory=lambda: defaultdict(dict)
    )
    checksums: dict[str, int] = field(default_factory=dict)

    @property
    def size_bytes(self) -> int:
        contents = (content for files in (self.files, *self.logs.values()) for content in files.values())
        return sum(len(content) if isinstance(content, bytes) else content.size for content in contents)


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """A broker's directories at one moment, `time_s` in seconds since 1970.

    Attributes:
        has_crashed: the checkpoints may lag behind the logs.
        warnings: about files that differ from a backup's list, and that can be rebuilt.
        keep_alive: to be called while copying. Raises BackupError if the files are no longer held.
    """

    directories: list[Directory]
    metadata: Directory
    time_s: int
    has_crashed: bool = False
    keep_alive: Callable[[], None] = lambda: None
    warnings: Sequence[str] = ()
