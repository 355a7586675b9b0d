"""A simulated disk with the rules that Microsoft documents, and the broker's Windows disk on top of it.

Wine enforces few of them. `./dev test --windows-disk` runs the tests on this in place of `MemoryDisk`.
"""

import errno
import re
from functools import lru_cache

from barnabas.system.windows_disk import WindowsDisk
from harness.sim.disk import MemoryFile
from tests.support.case_insensitive_disk import CaseInsensitiveDisk

EXTENDED = "\\\\?\\"
PATH_CHARS_MAX, DIRECTORY_CHARS_MAX, NAME_CHARS_MAX = 259, 247, 255
RESERVED = re.compile(r"(?i)(con|prn|aux|nul|com\d|lpt\d)(\..*)?|.*[. ]")
ILLEGAL = re.compile(r'[<>:"|?*\x00-\x1f]')


class Handle(MemoryFile):
    """An open file. Like all that Python opens, it does not share the right to delete or rename."""

    __slots__ = ("inode", "rules")

    def close(self):
        self.rules.handles.discard(self)
        super().close()


class WindowsRules:
    """Takes Windows paths, refuses what Windows refuses, and passes the rest to a disk that ignores case."""

    def __init__(self, files):
        self.files, self.handles = files, set()

    @staticmethod
    @lru_cache(maxsize=4096)
    def _checked(path, *, chars_max=PATH_CHARS_MAX):
        is_extended = path.startswith(EXTENDED)
        names = [
            name
            for name in re.split(
                r"\\" if is_extended else r"[\\/]", path.removeprefix(EXTENDED).removeprefix("C:")
            )
            if name
        ]
        if not is_extended and len(path) > chars_max:
            raise OSError(errno.ENOENT, "the path is too long", path)
        for name in names:
            is_reserved = "/" in name if is_extended else RESERVED.fullmatch(name)
            if is_reserved or ILLEGAL.search(name) or len(name) > NAME_CHARS_MAX:
                raise OSError(errno.EINVAL, "the name is invalid", path)
        return "/" + "/".join(names)

    def _require_unused(self, path):
        """Refuse if the file is open, or any file below the directory."""
        held = {id(one.inode) for one in self.handles if one._generation == self.files.generation}
        pending = [self.files._find(path)]
        while pending:
            node = pending.pop()
            if id(node) in held:
                raise PermissionError(errno.EACCES, "it is in use", path)
            pending += getattr(node, "entries", {}).values()

    def _tracked(self, file):
        if file is not None:
            file = Handle(self.files, file.path, file._inode, unlock=file._unlock)
            file.inode, file.rules = file._inode, self
            self.handles.add(file)
        return file

    def __getattr__(self, method):
        return lambda path, *arguments: getattr(self.files, method)(self._checked(path), *arguments)

    def open(self, path, **options):
        return self._tracked(self.files.open(self._checked(path), **options))

    def open_readonly(self, path):
        return self._tracked(self.files.open_readonly(self._checked(path)))

    def lock(self, path):
        return self._tracked(self.files.lock(self._checked(path)))

    def make_dir(self, path):
        self.files.make_dir(self._checked(path, chars_max=DIRECTORY_CHARS_MAX))

    def make_dirs(self, path):
        self.files.make_dirs(self._checked(path, chars_max=DIRECTORY_CHARS_MAX))

    def rename(self, source, target):
        source, target = self._checked(source), self._checked(target)
        self._require_unused(source)
        self._require_unused(target)
        if self.files.is_dir(target):
            raise PermissionError(errno.EACCES, "a directory cannot be replaced", target)
        self.files.rename(source, target)

    def unlink(self, path):
        self._require_unused(path := self._checked(path))
        self.files.unlink(path)


class SimulatedWindowsDisk(WindowsDisk):
    """Has `MemoryDisk`'s controls, so that tests can use it unchanged."""

    CONTROLS = ("evict", "generation", "keep_all", "now_ms", "on_operation", "operation", "syncs_volumes")

    def __init__(self, clock=None):
        vars(self)["files"] = CaseInsensitiveDisk(clock)
        super().__init__(WindowsRules(self.files), cwd=lambda: "C:\\", sleep=lambda _: None)
        self._roots.add(f"{EXTENDED}C:")  # for tests that lock no directory

    def __getattr__(self, name):
        if name.startswith("__") or "files" not in vars(self):
            raise AttributeError(name)
        return getattr(self.files, name)

    def __setattr__(self, name, value):
        setattr(self.files, name, value) if name in self.CONTROLS else super().__setattr__(name, value)

    def crash(self, random, **options):
        """The process has ended, so its files stay dead instead of being reopened."""
        for file in [file for files in self._by_directory.values() for file in files]:
            file.handle = file.handle or self._below.open_readonly(file.at)
        self._by_directory.clear()
        self.files.crash(random, **options)
