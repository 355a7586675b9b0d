"""Writes a backup so that it is either whole or marked as incomplete, even after a power failure.

The marker is the first thing that is synced, and is removed after all else is. A new destination is also
written under another name. An existing empty one cannot be, because it may be a mount point.
"""

import os
import shutil
import tempfile
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from typing import Final

from barnabas.operations.backup.source import BackupError, Directory, FileStart
from barnabas.protocol.checksum import crc32c
from barnabas.storage.backup_links import spare_bytes
from barnabas.storage.backup_marks import INCOMPLETE, ListedFile, describe_file, incomplete_reason
from barnabas.storage.checkpoints.checkpoint_file import write_offsets
from barnabas.storage.deletions import remove_tree
from barnabas.storage.segment_files import sync_files
from barnabas.system.disk import Disk, read_once

_PIECE_BYTES: Final = 4 * 1024 * 1024
_SYNC_EVERY_BYTES: Final = 8 * _PIECE_BYTES
"""More dirty pages would delay the broker's own syncs."""
_TOGETHER_FROM: Final = 500
"""From this many files on, one syncfs replaces their syncs."""
_MARKER_FILE: Final = f"{INCOMPLETE}/README"


def require_unused(disk: Disk, path: str) -> None:
    """Raise BackupError unless `path` is an empty directory, or can be created."""
    if not os.path.lexists(path):
        if not disk.is_dir(os.path.dirname(path)):  # creating it could hide a disk that is not mounted
            raise BackupError(f"{os.path.dirname(path)} is not a directory; create or mount it")
    elif not disk.is_dir(path) or disk.list_dir(path):
        reason = incomplete_reason(disk, path)
        raise BackupError(reason or f"{path} exists and is not an empty directory; name a new one")


class Destination:
    """A backup that is being written. End it with `publish` or `discard`. Its methods raise OSError.

    Attributes:
        path: where it is until it is published.
        written: the size and checksum of each file, by its path.
    """

    def __init__(self, disk: Disk, final_path: str) -> None:
        self._disk = disk
        self._final_path = self.path = final_path
        self.written: dict[str, ListedFile] = {}
        self._marked: list[str] = []
        self._folders: list[str] = []
        self._files: list[str] = []
        self._opened = ExitStack()

    def create(self, size_bytes: int) -> None:
        """Claim the destination. Raises BackupError if it is in use, or would be nearly full."""
        parent, name = os.path.split(self._final_path)
        is_new = not self._disk.exists(self._final_path)
        total_bytes, free_bytes = self._disk.space(parent if is_new else self.path)
        needed_bytes = size_bytes + spare_bytes(total_bytes)
        if total_bytes and free_bytes < needed_bytes:
            raise BackupError(
                f"{self.path} needs {needed_bytes:,} free bytes, and has {free_bytes:,}; "
                "free some, or choose another folder"
            )
        if is_new:
            self.path = tempfile.mkdtemp(".incomplete", f"{name}.", parent)
        os.mkdir(f"{self.path}/{INCOMPLETE}")
        if self._disk.list_dir(self.path) != [INCOMPLETE]:
            os.rmdir(f"{self.path}/{INCOMPLETE}")
            raise BackupError(f"{self.path} is no longer empty; choose a new folder")
        self._mark(self.path)
        # Open before the first write, so that syncfs reports every write error.
        self._volume = self._opened.enter_context(closing(self._disk.open(f"{self.path}/{_MARKER_FILE}")))

    def _mark(self, root: str) -> None:
        self._marked.append(root)
        self._disk.make_dirs(f"{root}/{INCOMPLETE}")
        with open(f"{root}/{_MARKER_FILE}", "x", encoding="ascii") as file:
            file.write("This backup is being written, or was interrupted. Do not restore it.\n")
        self._disk.sync_dir(root)

    def write(self, directory: Directory, root: str, on_copied: Callable[[int], None]) -> None:
        """Copy a directory to `root`, which is `path` or directly below it."""
        if root != self.path:
            self._folders.append(root)
            self._mark(root)
        for name, offsets in directory.checkpoints.items():
            self._files.append(f"{root}/{name}")
            write_offsets(self._disk, f"{root}/{name}", offsets)
            self.written[f"{root}/{name}"] = describe_file(self._disk, f"{root}/{name}")
        for folder, files in directory.logs.items():
            self._folders.append(f"{root}/{folder}")
            self._disk.make_dir(f"{root}/{folder}")
            for name, content in files.items():
                self._write_file(path := f"{root}/{folder}/{name}", content, on_copied)
                if isinstance(content, FileStart) and content.size:
                    copied = self.written[path].crc32c
                    if directory.checksums.get(content.path, copied) != copied:
                        raise BackupError(
                            f"{content.path} does not have the checksum that it had in the backup; use "
                            "another copy, or see `barnabas doctor`"
                        )
        # Last, because no release starts without meta.properties, even one that does not know the marker.
        for name, content in directory.files.items():
            self._write_file(f"{root}/{name}", content, on_copied)

    def _write_file(self, path: str, content: FileStart | bytes, on_copied: Callable[[int], None]) -> None:
        disk = self._disk
        with closing(disk.open(path, create=True, exclusive=True)) as file:
            self._files.append(path)
            if isinstance(content, bytes):
                on_copied(file.write_at(0, [content]))
                self.written[path] = ListedFile(len(content), crc32c(content, 0))
                return
            checksum = 0
            with closing(disk.open_readonly(content.path)) as original:
                for position in range(0, content.size, _PIECE_BYTES):
                    end = min(position + _PIECE_BYTES, content.size)
                    piece = read_once(original, position, end - position)
                    if position + len(piece) < end:
                        raise BackupError(
                            f"the original of {path} is shorter than what was written to it; "
                            "check it with barnabas doctor"
                        )
                    on_copied(file.write_at(position, [piece]))
                    checksum = crc32c(piece, checksum)
                    if end % _SYNC_EVERY_BYTES == 0:
                        file.sync()
        self.written[path] = ListedFile(content.size, checksum)
        disk.set_mtime_ms(path, disk.mtime_ms(content.path))  # retention goes by it without timestamps

    def read_again(self, folder: str) -> None:
        """Update `written` for a folder whose files someone else has changed."""
        self.written = {path: one for path, one in self.written.items() if os.path.dirname(path) != folder}
        for name in self._disk.list_dir(folder):
            self.written[f"{folder}/{name}"] = describe_file(self._disk, f"{folder}/{name}")

    def publish(self) -> None:
        """Sync everything, and then give the backup its name and remove the marker."""
        disk = self._disk
        if len(self._files) < _TOGETHER_FROM or not self._volume.sync_volume():
            sync_files(disk, self._files)
            for folder in (*self._folders, self.path):
                disk.sync_dir(folder)
        self._opened.close()
        marked, self._marked = self._marked, []  # it is whole, so no later error discards it
        for root in reversed(marked):
            remove_tree(disk, f"{root}/{INCOMPLETE}")
            disk.sync_dir(root)
        if self.path != self._final_path:
            os.rename(self.path, self._final_path)  # fails unless that is absent or an empty directory
            self.path = self._final_path
            disk.sync_dir(os.path.dirname(self.path))

    def discard(self) -> None:
        """Delete what this object wrote, unless it is whole. The marker stays if anything else does."""
        self._opened.close()
        with suppress(OSError):
            if self._marked:
                for path in reversed(self._files):
                    for name in filter(os.path.exists, (path, f"{path}.tmp")):
                        os.unlink(name)
                for folder in filter(os.path.exists, reversed(self._folders)):
                    shutil.rmtree(folder)
                shutil.rmtree(f"{self.path}/{INCOMPLETE}")
            if self.path != self._final_path:
                os.rmdir(self.path)
