"""Copies of a running guest's disks as a power cut would leave them, and the files that they then hold."""

import random
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.machine.guest import Guest, new_disk
from tests.machine.workload import Progress

DISK_BYTES = 512 << 20
COPIES_MAX = 60
"""Bounds the space that one phase takes. Each copy has up to 20 MB."""


@dataclass(frozen=True, slots=True)
class Cut:
    """One moment.

    Attributes:
        folder: has a copy of each disk.
        progress: what was acknowledged by then.
    """

    folder: Path
    progress: Progress


def blank(path: Path) -> Path:
    """Create or erase a raw disk. QEMU may have it open."""
    with path.open("wb") as file:
        file.truncate(DISK_BYTES)
    return path


def thin_out(cuts: list[Cut], count: int) -> None:
    """Delete all but `count` cuts, which are evenly spread and include the first."""
    kept = {number * len(cuts) // count for number in range(count)}
    for place in reversed(range(len(cuts))):
        if place not in kept:
            shutil.rmtree(cuts.pop(place).folder)


class Cutter:
    """Makes the cuts of one guest.

    Args:
        guest: makes it, with the given disks as /dev/vdc to /dev/vdf. The first two, `data` and `backups`,
            are copied. The guest reads a copy from the third, and writes its files to the last.
    """

    def __init__(self, folder: Path, guest: Callable[[list[Path]], Guest]) -> None:
        self._folder = folder
        self._disks = {
            name: new_disk(folder / f"{name}.qcow2", str(DISK_BYTES)) for name in ("data", "backups")
        }
        self._inbox, self._outbox = blank(folder / "inbox.img"), blank(folder / "outbox.img")
        self.guest = guest([*self._disks.values(), self._inbox, self._outbox])
        self.chance = random.Random(1)
        self._count = 0

    def cut(self, phase: str, progress: Callable[[], Progress]) -> Cut:
        self._count += 1
        folder = self._folder / f"{self._count:03}-{phase}"
        folder.mkdir()
        with self.guest.frozen():
            for name, disk in self._disks.items():
                shutil.copyfile(disk, folder / f"{name}.qcow2")
            return Cut(folder, progress())

    @contextmanager
    def cutting_at_writes(
        self, disk: str, phase: str, count: int, progress: Callable[[], Progress]
    ) -> Iterator[list[Cut]]:
        """Cut shortly after bursts of writes to a disk, and once when the block has ended.

        The list then has at most `count`. Half are the last ones, when a backup or restore takes effect.
        """
        cuts: list[Cut] = []
        is_over = threading.Event()

        def watch() -> None:
            seen, bursts, stride = self._disks[disk].stat().st_mtime_ns, 0, 1
            while not is_over.wait(self.chance.uniform(0, 0.02)):
                before, seen = seen, self._disks[disk].stat().st_mtime_ns
                if seen == before:
                    continue
                if bursts % stride == 0:
                    cuts.append(self.cut(phase, progress))
                bursts += 1
                if len(cuts) == COPIES_MAX:
                    thin_out(cuts, COPIES_MAX // 2)
                    stride *= 2

        with ThreadPoolExecutor(1) as pool:
            watching = pool.submit(watch)
            try:
                yield cuts
            finally:
                is_over.set()
        watching.result()
        cuts.append(self.cut(phase, progress))
        last = cuts[-(count // 2) :]
        del cuts[-(count // 2) :]
        thin_out(cuts, count - len(last))
        cuts += last

    def files(self, cut: Cut, disk: str) -> Path:
        """Return a folder with a copy's files, after the guest's kernel has replayed the journal."""
        convert = ["qemu-img", "convert", "-n", "--target-is-zero", "-f", "qcow2", "-O", "raw"]
        subprocess.run([*convert, cut.folder / f"{disk}.qcow2", blank(self._inbox)], check=True)
        self.guest.run(
            "blockdev --flushbufs /dev/vde\n"
            "mount -t xfs -o nouuid /dev/vde /mnt 2>/dev/null || mount -t ext4 /dev/vde /mnt\n"
            "tar --create --sparse --format=posix --file /dev/vdf --directory /mnt .\n"
            "umount /mnt; blockdev --flushbufs /dev/vdf"
        )
        folder = cut.folder / disk
        folder.mkdir()
        extract = ["tar", "--extract", "--no-same-owner", "--warning=no-timestamp", "--file", self._outbox]
        subprocess.run([*extract, "--directory", folder], check=True)
        blank(self._outbox)
        return folder
