"""The overlay disk keeps its changes in memory and leaves the underlying disk unchanged."""

import random

import pytest

from barnabas.system.disk import Disk
from barnabas.system.overlay_disk import OverlayDisk
from harness.sim.disk import MemoryDisk

NAMES = ("/d/a", "/d/b", "/d/c")


def content(disk: Disk, path: str) -> bytes:
    file = disk.open_readonly(path)
    try:
        return bytes(file.read_at(0, file.size()))
    finally:
        file.close()


def everything(disk: Disk) -> dict[str, bytes]:
    found = {f"/d/{name}": content(disk, f"/d/{name}") for name in disk.list_dir("/d")}
    assert all(disk.exists(path) and disk.size(path) == len(data) for path, data in found.items())
    return found


def filled() -> MemoryDisk:
    disk = MemoryDisk()
    disk.make_dirs("/d")
    for name, data in (("/d/a", b"alpha" * 10), ("/d/b", b"beta" * 5)):
        file = disk.open(name, create=True)
        file.write_at(0, [data])
        file.close()
    return disk


def change(rng: random.Random, disk: Disk, step: int) -> None:
    """Apply one random operation; generators in the same state apply the same one to any disk."""
    what, path = rng.randrange(6), rng.choice(NAMES)
    size, position, data = rng.randrange(60), rng.randrange(40), bytes([step % 256]) * rng.randrange(1, 30)
    target = rng.choice([name for name in NAMES if name != path])
    if what == 5 or not disk.exists(path):
        file = disk.open(path, create=True)
        file.close()
        return
    if what == 0:
        disk.unlink(path)
    elif what == 1:
        disk.rename(path, target)
    else:
        file = disk.open(path)
        if what == 2:
            file.truncate(size)
        elif what == 3:
            file.write_at(min(position, file.size()), [data[:3], data[3:]])
        else:
            assert file.read_at(position, size) == content(disk, path)[position : position + size]
            assert file.size() == disk.size(path)
        file.close()


@pytest.mark.quick(cases=8)
@pytest.mark.parametrize("seed", range(40))
def test_the_overlay_behaves_as_a_disk_and_leaves_the_underlying_one_unchanged(seed: int) -> None:
    below, twin = filled(), filled()
    overlay = OverlayDisk(below)
    one, other = random.Random(seed), random.Random(seed)
    for step in range(40):
        change(one, twin, step)
        change(other, overlay, step)
        assert everything(overlay) == everything(twin), f"step {step}"
    assert everything(below) == everything(filled())


def test_underlying_changes_are_visible_until_the_overlay_modifies_the_file() -> None:
    below = filled()
    overlay = OverlayDisk(below)
    looked = overlay.open("/d/a")
    written = below.open("/d/a")
    written.write_at(50, [b"more"])
    assert looked.size() == 54
    looked.truncate(52)
    written.write_at(54, [b"still more"])
    assert looked.read_at(0, 100) == b"alpha" * 10 + b"mo"
    looked.close()
    assert content(overlay, "/d/a") == b"alpha" * 10 + b"mo"
    assert len(content(below, "/d/a")) == 64


def test_the_overlays_new_directories_and_locks_do_not_touch_the_underlying_disk() -> None:
    below = filled()
    overlay = OverlayDisk(below, is_hidden=lambda path: path.endswith("/b"))
    overlay.make_dirs("/d/new/deep")
    assert overlay.is_dir("/d/new/deep")
    assert overlay.list_dir("/d") == ["a", "new"]
    held = below.lock("/d/.lock")
    assert overlay.lock("/d/.lock") is not None
    assert held is not None
    assert not below.exists("/d/new")
    with pytest.raises(OSError, match="read-only"):
        overlay.rename("/d", "/e")


def test_missing_and_existing_files_raise_the_usual_errors() -> None:
    overlay = OverlayDisk(filled())
    overlay.unlink("/d/a")
    for call in (overlay.open, overlay.open_readonly, overlay.unlink, overlay.size, overlay.mtime_ms):
        with pytest.raises(FileNotFoundError):
            call("/d/a")
    with pytest.raises(FileExistsError):
        overlay.open("/d/b", create=True, exclusive=True)
