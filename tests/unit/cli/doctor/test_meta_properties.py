"""The doctor reports every flipped bit in meta.properties that changes its meaning."""

from __future__ import annotations

import pytest

from barnabas.metadata.formatting import META_PROPERTIES, read_meta_properties
from barnabas.operations.offline.doctor.cluster import read_cluster
from harness.sim.disk import MemoryDisk
from tests.power_loss.machine import ROOT, simulated_parts
from tests.unit.server.simulated_node import SimulatedNode

PATH = f"{ROOT}/{META_PROPERTIES}"


@pytest.fixture(scope="module")
def disk() -> MemoryDisk:
    """The disk of a cleanly stopped broker."""
    life = SimulatedNode()
    with simulated_parts(life.machine):
        assert life.start().stop_cleanly()
    return life.machine.disk


def findings_for(disk: MemoryDisk, content: bytes) -> list[str]:
    """Return the doctor's findings when the file has this content."""
    file = disk.open(PATH)
    kept = file.read_at(0, file.size())
    try:
        file.truncate(0)
        file.write_at(0, [content])
        return [finding.cause for finding in read_cluster(disk, [ROOT]).findings]
    finally:
        file.truncate(0)
        file.write_at(0, [kept])
        file.close()


def content_of(disk: MemoryDisk) -> bytes:
    file = disk.open_readonly(PATH)
    try:
        return file.read_at(0, file.size())
    finally:
        file.close()


def test_an_unmodified_file_has_no_findings(disk: MemoryDisk) -> None:
    assert findings_for(disk, content_of(disk)) == []


@pytest.mark.extended
def test_every_flipped_bit_that_changes_a_property_is_reported(disk: MemoryDisk) -> None:
    whole = content_of(disk)
    right = read_meta_properties(disk, ROOT)
    for bit in range(len(whole) * 8):
        flipped = bytearray(whole)
        flipped[bit // 8] ^= 1 << bit % 8
        if not findings_for(disk, bytes(flipped)):
            copy = MemoryDisk()
            copy.make_dirs(ROOT)
            file = copy.open(PATH, create=True)
            file.write_at(0, [flipped])
            assert read_meta_properties(copy, ROOT) == right, bytes(flipped)


def test_the_cluster_id_is_compared_with_that_of_the_last_startup(disk: MemoryDisk) -> None:
    whole = content_of(disk)
    right = read_meta_properties(disk, ROOT)
    assert right is not None
    other = right.cluster_id.swapcase()
    (cause,) = findings_for(disk, whole.replace(right.cluster_id.encode(), other.encode()))
    assert other in cause
    assert right.cluster_id in cause


def test_a_lock_file_without_a_cluster_id_causes_no_finding(disk: MemoryDisk) -> None:
    lock = disk.open(f"{ROOT}/.lock")
    kept = lock.read_at(0, lock.size())
    try:
        lock.truncate(0)
        right = read_meta_properties(disk, ROOT)
        assert right is not None
        other = right.cluster_id.swapcase()
        assert findings_for(disk, content_of(disk).replace(right.cluster_id.encode(), other.encode())) == []
    finally:
        lock.write_at(0, [kept])
        lock.close()


@pytest.mark.parametrize("line", ["version=1", "cluster.id", "node.id"])
def test_a_missing_property_is_reported(disk: MemoryDisk, line: str) -> None:
    kept = [each for each in content_of(disk).decode().splitlines() if not each.startswith(line)]
    (cause,) = findings_for(disk, "\n".join(kept).encode())
    assert line.partition("=")[0] in cause
