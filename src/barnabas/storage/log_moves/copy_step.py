"""One step of copying a log to another directory: removals, copies and syncs.

The event loop builds a step and a worker thread runs it, using only paths and open files. Read and write
errors are distinguished, so that only the failing disk's directory goes offline.
"""

from collections.abc import Iterable

from barnabas.system.disk import Disk, DiskFile
from barnabas.system.region import LeasedFile

PIECE_BYTES = 256 * 1024


class SourceReadError(OSError):
    """The source could not be read. The target's disk is fine."""

    def __init__(self, error: OSError) -> None:
        super().__init__(error.errno, error.strerror, error.filename)


class CopyStep:
    """One step of copying a log to another directory. Call `release` on the event loop afterwards.

    Attributes:
        copied_bytes: the size of the ranges, for throttling.
        missing: the source file that ended early, as after a truncation. The step then stopped there.
    """

    __slots__ = (
        "_contents",
        "_disk",
        "_files",
        "_ranges",
        "_removals",
        "_sync_dirs",
        "_syncs",
        "copied_bytes",
        "missing",
    )

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._removals: list[str] = []
        self._ranges: list[tuple[LeasedFile, int, int, str]] = []
        self._files: list[tuple[str, str]] = []
        self._contents: list[tuple[str, bytes]] = []
        self._syncs: dict[str, None] = {}
        self._sync_dirs: list[str] = []
        self.copied_bytes = 0
        self.missing: str | None = None

    @property
    def is_empty(self) -> bool:
        return not (self._removals or self._ranges or self._files or self._contents or self._syncs)

    def remove(self, paths: Iterable[str]) -> None:
        """Add files to unlink at the start of the step. Missing ones are skipped."""
        self._removals.extend(paths)

    def copy_range(self, leased: LeasedFile, position: int, length: int, target: str) -> None:
        """Add a range to copy to the same position in `target`, which is created if needed."""
        leased.acquire()
        self._ranges.append((leased, position, length, target))
        self.copied_bytes += length

    def copy_file(self, source: str, target: str) -> None:
        """Add a whole file to copy after the ranges. A missing source is skipped."""
        self._files.append((source, target))

    def write(self, target: str, content: bytes) -> None:
        self._contents.append((target, content))

    def sync(self, paths: Iterable[str]) -> None:
        """Add files to sync after all writes. Missing ones are skipped."""
        self._syncs.update(dict.fromkeys(paths))

    def sync_dir(self, path: str) -> None:
        """Add a directory to sync at the end of the step."""
        self._sync_dirs.append(path)

    def run(self) -> None:
        """Run the step, on any thread. Raises SourceReadError for the source, and OSError for the target."""
        for path in self._removals:
            try:
                self._disk.unlink(path)
            except FileNotFoundError:
                continue
        for leased, position, length, target in self._ranges:
            if not self._copy_range(leased.file, position, length, target):
                self.missing = leased.file.path
                return
        for source, target in self._files:
            self._copy_file(source, target)
        for target, content in self._contents:
            self._replace(target, content)
        for path in self._syncs:
            try:
                file = self._disk.open(path)
            except FileNotFoundError:
                continue
            try:
                file.sync()
            finally:
                file.close()
        for path in self._sync_dirs:
            self._disk.sync_dir(path)

    def release(self) -> None:
        """Release the source files, on the event loop once the step has run or is dropped."""
        ranges, self._ranges = self._ranges, []
        for leased, _, _, _ in ranges:
            leased.release()

    def _copy_range(self, source: DiskFile, position: int, length: int, target: str) -> bool:
        piece = memoryview(bytearray(min(length, PIECE_BYTES)))
        end = position + length
        into = self._disk.open(target, create=True)
        try:
            while position < end:
                part = piece[: end - position]
                got = _read(source, position, part)
                if not got:
                    return False
                into.write_at(position, [part[:got]])
                position += got
        finally:
            into.close()
        return True

    def _copy_file(self, source: str, target: str) -> None:
        try:
            file = self._disk.open_readonly(source)
        except FileNotFoundError:
            return
        except OSError as error:
            raise SourceReadError(error) from error
        try:
            content = file.read_at(0, file.size())
        except OSError as error:
            raise SourceReadError(error) from error
        finally:
            file.close()
        self._replace(target, content)

    def _replace(self, target: str, content: bytes) -> None:
        file = self._disk.open(target, create=True)
        try:
            file.truncate(0)
            if content:
                file.write_at(0, [content])
        finally:
            file.close()


def _read(source: DiskFile, position: int, part: memoryview) -> int:
    try:
        return source.read_into(position, part)
    except OSError as error:
        raise SourceReadError(error) from error
