"""Real file systems for tests."""

import shutil
import subprocess
from contextlib import contextmanager

import pytest


@contextmanager
def _mounted(mount, *commands):
    for command in commands:
        if not shutil.which(command[0]):
            pytest.skip(f"there is no {command[0]}")
        tried = subprocess.run(command, capture_output=True, text=True, check=False)
        if tried.returncode:
            pytest.skip(f"no file system can be mounted here: {tried.stderr.strip()}")
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", str(mount)], check=False, capture_output=True)


def small_file_system(mount, options="size=8m"):
    """Mount a tmpfs on a directory, or skip the test."""
    return _mounted(mount, ["mount", "-t", "tmpfs", "-o", options, "barnabas-test", str(mount)])


def small_ext4(mount, size_mib, inodes):
    """Mount an ext4 image without blocks reserved for root on a directory, or skip the test."""
    image = mount.with_suffix(".image")
    with image.open("wb") as file:
        file.truncate(size_mib << 20)
    make = ["mkfs.ext4", "-qF", "-m0", "-b4096", f"-N{inodes}", image]
    return _mounted(mount, make, ["mount", "-o", "loop", image, mount])


@contextmanager
def thin_ext4(mount, image, size_mib):
    """Mount a sparse ext4 image, whose writes fail while its own volume is full; or skip the test.

    The journal and the inode tables are allocated, so only new data needs room. Yields a function that mounts
    it again, which empties the page cache.
    """
    with image.open("wb") as file:
        file.truncate(size_mib << 20)
    options = "nodiscard,lazy_itable_init=0,lazy_journal_init=0"
    make, attach = (
        ["mkfs.ext4", "-qF", "-b4096", "-N2048", "-Jsize=16", "-E", options, image],
        ["mount", "-o", "loop", image, mount],
    )

    def remount():
        subprocess.run(["umount", mount], check=True)
        subprocess.run(attach, check=True)

    with _mounted(mount, make, attach):
        yield remount


def volume_that_ignores_case(mount):
    """Mount NTFS on a directory, or skip the test. Unlike macOS, it lists every name in lower case."""
    image = mount.with_suffix(".image")
    with image.open("wb") as file:
        file.truncate(256 * 2**20)
    return _mounted(mount, ["mkntfs", "-qFf", image], ["lowntfs-3g", "-o", "ignore_case", image, mount])
