"""What the guests of one run share. The workers build each part once."""

import os

import pytest

from harness import toolchain
from tests.machine import system
from tests.support import release

HOST_PACKAGES = {
    "/usr/bin/buildah": "buildah",
    "/usr/bin/qemu-img": "qemu-utils",
    "/usr/bin/qemu-system-x86_64": "qemu-system-x86",
    "/usr/sbin/debootstrap": "debootstrap",
    "/usr/sbin/mkfs.ext4": "e2fsprogs",
}


@pytest.fixture(scope="session")
def debian_system():
    if os.geteuid() != 0 or os.uname().machine != "x86_64":
        raise toolchain.ToolchainMissingError("building the guest needs root on x86-64")
    with toolchain.locked("apt"):
        release.need_debian_packages(HOST_PACKAGES)
    return system.system()


@pytest.fixture(scope="session")
def releases(debian_system, tmp_path_factory):
    """The disk with both releases. Guests use overlays of it."""
    folder = tmp_path_factory.getbasetemp()
    if "PYTEST_XDIST_WORKER" in os.environ:
        folder = folder.parent
    disk = folder / "releases.img"
    with toolchain.locked("machine-releases"):
        if not disk.exists():
            system.releases_disk(tmp_path_factory.mktemp("releases")).rename(disk)
    return disk


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """For a guest that the tests of a file share. Its disks are large, so only its console's log stays."""
    path = tmp_path_factory.mktemp("guest")
    yield path
    for disk in (*path.glob("*.qcow2"), *path.glob("*.img")):
        disk.unlink()
