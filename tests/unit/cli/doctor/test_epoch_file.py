"""Checks of the leader epoch checkpoint, which begins at the log start offset after records are deleted."""

from collections.abc import Sequence

import pytest

from barnabas.operations.offline.doctor.epochs import check_epoch_file
from barnabas.operations.offline.doctor.findings import PartitionReport
from barnabas.operations.offline.doctor.partition import examine_partition
from barnabas.system.disk import write_file_durably
from harness.sim.disk import MemoryDisk
from tests.support.storage_setup import batch
from tests.unit.cli.doctor.targets import target_at

PATH = "/t-0/leader-epoch-checkpoint"
SEEN = [(0, 0), (3, 40), (5, 80)]
"""(epoch, start offset) found in the batches up to offset 100."""


def cause(
    content: str,
    log_start_offset: int,
    seen: Sequence[tuple[int, int]] = SEEN,
    may_lack_from: int | None = None,
) -> str:
    disk = MemoryDisk()
    disk.make_dirs("/t-0")
    write_file_durably(disk, PATH, content.encode())
    _, finding = check_epoch_file(
        disk,
        PATH,
        seen,
        ends={},
        report=PartitionReport(path="/t-0", name="t-0", log_end_offset=100),
        log_start_offset=log_start_offset,
        may_lack_from=may_lack_from,
        compacted=False,
    )
    return "" if finding is None else finding.cause


@pytest.mark.parametrize(
    ("content", "log_start_offset"),
    [
        ("0\n3\n0 0\n3 40\n5 80\n", 0),
        ("0\n3\n0 20\n3 40\n5 80\n", 20),
        ("0\n2\n3 40\n5 80\n", 40),
        ("0\n1\n5 95\n", 95),
        ("0\n3\n0 0\n3 40\n5 80\n", 95),
    ],
)
def test_checkpoints_that_a_broker_writes_are_accepted(content: str, log_start_offset: int) -> None:
    assert cause(content, log_start_offset) == ""


@pytest.mark.parametrize(
    ("content", "log_start_offset", "words"),
    [
        ("0\n2\n3 40\n5 80\n", 39, "leader epoch 0 of offset 0 is missing"),
        ("0\n1\n5 95\n", 94, "leader epoch 5 begins at 95"),
        ("0\n2\n0 0\n5 80\n", 20, "leader epoch 3 of offset 40 is missing"),
    ],
)
def test_a_missing_epoch_is_reported(content: str, log_start_offset: int, words: str) -> None:
    assert words in cause(content, log_start_offset)


def test_an_empty_log_may_have_no_epoch_or_one_at_its_end() -> None:
    assert cause("0\n1\n5 100\n", 100, seen=()) == ""
    assert cause("0\n0\n", 0, seen=()) == ""


def test_after_a_kill_a_first_epoch_that_begins_after_the_log_start_is_accepted() -> None:
    content = "0\n1\n5 95\n"
    assert cause(content, 0, may_lack_from=100) == ""
    assert "leader epoch 0 of offset 0 is missing" in cause(content, 0)
    assert "leader epoch 3 of offset 40" in cause("0\n2\n0 10\n5 80\n", 0, may_lack_from=100)


@pytest.mark.parametrize(
    ("epochs", "recovery_point", "wrong"),
    [([2, 3], None, [1]), ([2, 3], 2, [1]), ([2, 3], 1, []), ([2, 3], 0, []),
     ([2, 9, 2], 0, [1]), ([2, 0, 2], 0, [1])],
)  # fmt: skip
def test_an_epoch_missing_from_the_checkpoint_is_a_finding_unless_it_began_in_the_unsynced_tail(
    epochs: list[int], recovery_point: int | None, wrong: list[int]
) -> None:
    disk = MemoryDisk()
    disk.make_dirs("/t-0")
    write_file_durably(disk, PATH, b"0\n1\n2 0\n")
    batches = [bytes(batch(base_offset=offset)) for offset in range(len(epochs))]
    content = b"".join(
        one[:12] + epoch.to_bytes(4) + one[16:] for one, epoch in zip(batches, epochs, strict=True)
    )
    write_file_durably(disk, f"/t-0/{0:020d}.log", content)
    target = target_at("/t-0", clean=recovery_point is None, recovery_point=recovery_point)
    found = examine_partition(disk, target).findings
    assert [one.offset for one in found if one.kind == "batch-leader-epoch"] == wrong


@pytest.mark.parametrize(
    ("segments", "checkpoint", "expected"),
    [
        ([[2, 6], [2, 6]], "2 0\n6 3", [("batch-leader-epoch", 1)]),
        ([[2, 6], [2, 6]], "2 0\n6 1", [("batch-leader-epoch", 2)]),
        ([[2, 6], [6, 6]], "2 0\n6 3", [("leader-epochs", None)]),
        ([[2, 2], [2, 6]], "2 0\n6 1", [("leader-epochs", None)]),
        ([[2, 6], [6, 6]], "2 0\n6 1", []),
    ],
)
def test_the_adjacent_segment_shows_whether_a_batch_or_the_checkpoint_has_the_wrong_epoch(
    segments, checkpoint, expected
):
    disk = MemoryDisk()
    disk.make_dirs("/t-0")
    write_file_durably(disk, PATH, f"0\n2\n{checkpoint}\n".encode())
    for base, epochs in zip((0, 2), segments, strict=True):
        batches = [(bytes(batch(base_offset=base + n)), epoch) for n, epoch in enumerate(epochs)]
        content = b"".join(one[:12] + epoch.to_bytes(4) + one[16:] for one, epoch in batches)
        write_file_durably(disk, f"/t-0/{base:020d}.log", content)
    found = examine_partition(disk, target_at("/t-0", clean=True)).findings
    assert [(one.kind, one.offset) for one in found if "epoch" in one.kind] == expected
