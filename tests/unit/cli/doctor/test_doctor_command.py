"""The doctor command: refusals, findings, repairs and backups."""

import itertools
import json
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.metadata.formatting import MetaProperties, write_meta_properties
from barnabas.operations.offline.doctor import repair as repairing
from barnabas.operations.offline.doctor.cluster import Cluster
from barnabas.operations.offline.doctor.partition import examine_partition
from barnabas.operations.offline.doctor.rewriting import empty_batch
from barnabas.protocol.record_batch import crc_matches, iter_batches, parse_header
from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_manager import LogManager
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import OsDisk, OsFile
from tests.support.calls import calls_of
from tests.support.log_manager_setup import LogManagerHarness
from tests.support.storage_setup import FIRST_TIMESTAMP, TOPIC_ID, LogHarness, batch
from tests.unit.cli.doctor.targets import target_at

KEY = TopicPartition("t", 0)
CONFIG = LogConfig(segment_bytes=4000, index_interval_bytes=300, retention_ms=-1)
BATCHES = 60


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """A cleanly shut down log directory: one log of several segments, its checkpoints and the marker."""
    path = tmp_path / "data"
    harness = LogHarness(OsDisk(), root=str(path), config=CONFIG)
    log = harness.open(topic_id=TOPIC_ID)
    for number in range(BATCHES):
        made = batch(
            2,
            timestamp=FIRST_TIMESTAMP + number,
            value_bytes=60,
            producer_id=3,
            producer_epoch=0,
            base_sequence=2 * number,
        )
        log.append([made], leader_epoch=number // 25)
    end = log.log_end_offset
    log.close()
    disk = OsDisk()
    for name in (checkpoint_file.RECOVERY_POINT_FILE, checkpoint_file.HIGH_WATERMARK_FILE):
        checkpoint_file.write_offsets(disk, f"{path}/{name}", {KEY: end})
    properties = MetaProperties(cluster_id="c", node_id=1, directory_id=bytes(range(16)))
    write_meta_properties(disk, str(path), properties)
    (path / CLEAN_SHUTDOWN_FILE).write_text('{"version":0,"brokerEpoch":7}')
    return path


def doctor(path: Path, *arguments: str) -> tuple[int, list[dict[str, Any]]]:
    result = CliRunner().invoke(root, ["doctor", str(path), "-o", "json", "-j", "1", *arguments])
    assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
    rows = [json.loads(line) for line in result.stdout.splitlines()]
    return result.exit_code, rows


def found(rows: list[dict[str, Any]]) -> list[str]:
    return [row["what"] for row in rows if row["kind"] == "finding" and row["severity"] != "note"]


def content(path: Path) -> dict[str, bytes]:
    return {str(p.relative_to(path)): p.read_bytes() for p in sorted(path.rglob("*")) if p.is_file()}


def wreck(data: Path, number: int, *, segment: int = 0) -> tuple[int, int]:
    """Corrupt one batch of a segment beyond repair; return its first and last offset."""
    path = sorted((data / "t-0").glob("*.log"))[segment]
    whole = bytearray(path.read_bytes())
    position, header = list(iter_batches(bytes(whole)))[number]
    whole[position + 30 : position + 60] = bytes(range(30))
    path.write_bytes(whole)
    return header.base_offset, header.last_offset


def offsets(data: Path) -> list[int]:
    read: list[int] = []
    for path in sorted((data / "t-0").glob("*.log")):
        whole = path.read_bytes()
        for position, header in iter_batches(whole):
            assert crc_matches(whole, position, header)
            if header.records_count:
                read += range(header.base_offset, header.next_offset)
    return read


def test_a_healthy_directory_has_no_findings_and_a_repair_leaves_it_unchanged(data: Path) -> None:
    before = content(data)
    code, rows = doctor(data)
    assert (code, found(rows)) == (0, []), rows
    assert rows[-1] | {"bytes": 0} == {
        "kind": "summary", "directories": 1, "partitions": 1, "batches": BATCHES, "records": 2 * BATCHES,
        "bytes": 0, "findings": 0, "notes": 0,
    }  # fmt: skip
    assert content(data) == before
    assert doctor(data, "--repair", "truncate")[0] == 0
    assert {name: body for name, body in content(data).items() if name != ".lock"} == before


@pytest.mark.parametrize(("segment", "number"), [(0, 0), (0, 3), (1, 0)])
def test_junk_between_consecutive_batches_is_reported_as_lost_bytes_but_no_lost_records(
    data: Path, segment: int, number: int
) -> None:
    path = sorted((data / "t-0").glob("*.log"))[segment]
    whole = path.read_bytes()
    position, _ = list(iter_batches(whole))[number]
    path.write_bytes(whole[:position] + b"\xff" * 100 + whole[position:])
    text = CliRunner().invoke(root, ["doctor", str(data), "-j", "1"], env={"COLUMNS": "400"}).stdout
    assert "no offsets, 100 B" in text
    losses = [row["loss"] for row in doctor(data)[1] if row.get("severity") == "damage"]
    assert [(loss["records"], loss["bytes"]) for loss in losses] == [(0, 100)]


def test_a_locked_directory_can_only_be_checked_with_the_live_flag(data: Path) -> None:
    lock = OsDisk().lock(f"{data}/.lock")
    assert lock is not None
    try:
        assert doctor(data) == (2, [])
        assert doctor(data, "--live")[0] == 0
        assert doctor(data, "--live", "--repair", "lossless")[0] == 2
    finally:
        lock.close()
    assert doctor(data / "not-there")[0] == 2


def test_a_finding_reports_the_records_that_a_repair_would_lose(data: Path) -> None:
    first, last = wreck(data, 5)
    code, rows = doctor(data)
    assert code == 1
    finding = next(row for row in rows if row.get("what") == "batch-crc")
    assert (finding["severity"], finding["repair"], finding["offset"]) == ("damage", "drop", first)
    loss = finding["loss"]
    assert (loss["first_offset"], loss["last_offset"], loss["records"]) == (first, last, 2)
    (partition,) = [row for row in rows if row["kind"] == "partition"]
    assert partition["truncate_would_lose"]["first_offset"] == first
    assert partition["truncate_would_lose"]["records"] == 2 * BATCHES - first


def test_lossless_repair_skips_fixes_that_would_lose_records(data: Path) -> None:
    wreck(data, 5)
    before = content(data / "t-0")
    code, _ = doctor(data, "--repair", "lossless")
    assert code == 1
    assert content(data / "t-0") == before


def test_lossless_repair_keeps_the_recovery_point_of_a_log_with_a_corrupt_end(data: Path) -> None:
    wreck(data, -1, segment=-1)
    (data / CLEAN_SHUTDOWN_FILE).unlink()
    for name in (data / "t-0").glob("*.snapshot"):
        name.unlink()
    assert doctor(data, "--repair", "lossless")[0] == 1
    assert recovery_point(data) == 2 * BATCHES
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert LogHarness(OsDisk(), root=str(data), config=CONFIG).open().log_end_offset == 2 * BATCHES


def recovery_point(data: Path) -> int:
    return checkpoint_file.read_offsets(OsDisk(), f"{data}/{checkpoint_file.RECOVERY_POINT_FILE}")[KEY]


def test_lossless_repair_writes_a_missing_recovery_point_after_a_corrupt_end(data: Path) -> None:
    wreck(data, -1, segment=-1)
    (data / checkpoint_file.RECOVERY_POINT_FILE).unlink()
    assert doctor(data, "--repair", "lossless")[0] == 1
    assert recovery_point(data) == 2 * BATCHES


def test_lossless_repair_gives_a_damaged_log_its_recovery_point_after_a_crash(data: Path) -> None:
    for path in min((data / "t-0").glob("*.log")), data / CLEAN_SHUTDOWN_FILE:
        path.unlink()
    (data / checkpoint_file.RECOVERY_POINT_FILE).write_text("junk")
    (data / "t-0/.barnabas-suspect").write_text("untiered")  # as startup leaves it
    assert (doctor(data, "--repair", "lossless")[0], recovery_point(data)) == (1, 2 * BATCHES)


def test_drop_batches_reuses_no_offset_of_a_missing_end_after_earlier_corruption(data: Path) -> None:
    wreck(data, 5)
    last = max((data / "t-0").glob("*.log"))
    os.truncate(last, list(iter_batches(last.read_bytes()))[-1][0])
    assert {"batch-crc", "log-end"} <= set(found(doctor(data)[1]))
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert LogHarness(OsDisk(), root=str(data), config=CONFIG).open().log_end_offset == 2 * BATCHES


def raise_last_base_offset(data: Path) -> None:
    """Flip a bit that puts the last batch beyond the offsets that its segment can hold."""
    last = max((data / "t-0").glob("*.log"))
    whole = bytearray(last.read_bytes())
    whole[list(iter_batches(bytes(whole)))[-1][0] + 2] ^= 1
    last.write_bytes(whole)


def test_lossless_repair_restores_a_last_base_offset_that_is_out_of_range(data: Path) -> None:
    raise_last_base_offset(data)
    assert doctor(data, "--repair", "lossless")[0] == 0
    assert offsets(data) == list(range(2 * BATCHES))


def test_a_last_base_offset_out_of_range_is_no_compaction_gap(data: Path) -> None:
    raise_last_base_offset(data)
    target = target_at(f"{data}/t-0", clean=True, compacted=True)
    (finding,) = (one for one in examine_partition(OsDisk(), target).findings if one.patches)
    assert (finding.kind, finding.offset) == ("batch-base-offset", 118)  # the last snapshot shows the end
    for path in (data / "t-0").glob("*.snapshot"):
        path.unlink()
    (finding,) = examine_partition(OsDisk(), target).damage
    assert (finding.kind, finding.loss.first_offset) == ("batch-order", 118)


def test_a_rebuild_never_truncates_a_segment_or_its_backup(data: Path, monkeypatch) -> None:
    """Corruption that appears after the check stands in for any that only recovery notices."""
    max((data / "t-0").glob("*.index")).unlink()
    sizes = {path: path.stat().st_size for path in (data / "t-0").glob("*.log")}
    monkeypatch.setattr(repairing, "_change_files", lambda *_: wreck(data, 5))
    assert doctor(data, "--repair", "lossless")[0] == 2
    assert {path: path.stat().st_size for path in (data / "t-0").glob("*.log")} == sizes
    assert recovery_point(data) == 2 * BATCHES


def test_a_repair_that_cannot_change_the_owner_of_its_files_says_so(data: Path, monkeypatch) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise PermissionError(1, "Operation not permitted")

    wreck(data, 5)
    monkeypatch.setattr(repairing, "give_to_directory_owners", refuse)
    code, rows = doctor(data, "--repair", "drop-batches")
    assert (code, rows[-2]["done"]) == (0, "new files belong to root (Operation not permitted); chown them")


def test_a_backup_that_cannot_be_created_stops_the_repair_and_names_the_option(data: Path) -> None:
    wreck(data, 5)
    before = content(data / "t-0")
    arguments = ["--repair", "truncate", "--backup-to", f"{data.parent}/dangling"]
    (data.parent / "dangling").symlink_to("nowhere/else")
    result = CliRunner().invoke(root, ["doctor", str(data), "-j", "1", *arguments])
    assert (result.exit_code, "--backup-to" in result.stderr) == (2, True)
    assert content(data / "t-0") == before


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can write another user's directory")
def test_a_repair_as_root_leaves_its_files_to_the_directorys_owner(data: Path) -> None:
    wreck(data, 5)
    (data / ".lock").touch()
    for path in (data, *data.rglob("*")):
        os.chown(path, 1234, 5678)
    (data / "t-0/notes").touch()
    os.utime(data / "t-0/notes", (0, 0))
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    owners = {path.name: (path.stat().st_uid, path.stat().st_gid) for path in data.rglob("*")}
    assert [name for name, owner in owners.items() if owner != (1234, 5678)] == ["notes"]


@pytest.mark.parametrize("mode", ["drop-batches", "truncate"])
def test_repair_is_idempotent_and_backs_up_changed_files(data: Path, mode: str) -> None:
    first, last = wreck(data, 5)
    before = content(data)
    code, rows = doctor(data, "--repair", mode)
    assert code == 0, rows
    (copy,) = rows[-1]["copies"]
    assert Path(copy).parent == data.parent
    kept = content(Path(copy))
    changed = {name for name, body in before.items() if content(data).get(name) != body}
    assert changed
    assert {name: kept[name] for name in changed} == {name: before[name] for name in changed}
    everything = list(range(2 * BATCHES))
    if mode == "truncate":
        assert offsets(data) == everything[:first]
    else:
        assert offsets(data) == [offset for offset in everything if not first <= offset <= last]
    assert doctor(data)[0] == 0
    after = content(data)
    assert doctor(data, "--repair", mode)[1][-1]["kind"] == "summary"
    assert content(data) == after
    log = LogHarness(OsDisk(), root=str(data), config=CONFIG).open(recovery_point=0)
    assert log.log_end_offset == (first if mode == "truncate" else 2 * BATCHES), "a start cuts nothing more"


@pytest.mark.parametrize(
    "lost",
    ["a later epoch", "the last batch", "its checkpoint too", "the last segment", "every batch", "the end"],
)
def test_dropping_batches_reuses_no_offset_and_keeps_epochs_in_order(data: Path, lost: str) -> None:
    segments = sorted((data / "t-0").glob("*.log"))
    if lost in ("the last segment", "every batch"):
        for path in segments if lost == "every batch" else segments[-1:]:
            path.write_bytes(b"\xff" * path.stat().st_size)
    elif lost == "the end":
        whole = segments[-1].read_bytes()
        segments[-1].write_bytes(whole[: list(iter_batches(whole))[-1][0]])
    else:
        wreck(data, 0 if lost == "a later epoch" else -1, segment=-1)
    if lost == "its checkpoint too":
        (data / checkpoint_file.RECOVERY_POINT_FILE).unlink()
    count = len(found(doctor(data)[1]))
    said = CliRunner().invoke(root, ["doctor", str(data), "--repair", "drop-batches"]).stdout
    assert re.search(rf"\n{count} findings? repaired, 0 left\n$", said), said
    assert doctor(data)[0] == 0
    log = LogHarness(OsDisk(), root=str(data), config=CONFIG).open(recovery_point=0)
    assert log.log_end_offset == 2 * BATCHES


def test_a_repair_that_was_interrupted_is_finished_by_the_next(
    data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, last = wreck(data, 3, segment=1)

    def fails(*_: object) -> None:
        raise OSError(28, "no space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(repairing, "_rebuild", fails)
        assert doctor(data, "--repair", "drop-batches")[0] == 2
    assert not (data / CLEAN_SHUTDOWN_FILE).exists(), "a start must not trust this"
    assert recovery_point(data) == 2 * BATCHES
    assert not sorted((data / "t-0").glob("*.log"))[1].with_suffix(".index").exists(), "it would be stale"
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert doctor(data)[0] == 0
    assert offsets(data) == [offset for offset in range(2 * BATCHES) if not first <= offset <= last]


@pytest.mark.parametrize("has_checkpoint", [True, False])
@pytest.mark.parametrize("mode", ["drop-batches", "truncate"])
def test_startup_after_an_interrupted_repair_truncates_neither_the_log_nor_its_backup(
    data: Path, monkeypatch: pytest.MonkeyPatch, mode: str, has_checkpoint: bool
) -> None:
    wreck(data, 3, segment=-1)
    if not has_checkpoint:
        (data / checkpoint_file.RECOVERY_POINT_FILE).unlink()

    def fails(*_: object) -> None:
        raise OSError(28, "no space left on device")

    monkeypatch.setattr(repairing, "rewrite_segment", fails)
    assert doctor(data, "--repair", mode)[0] == 2
    assert_startup_changes_no_segment(data)
    monkeypatch.undo()
    assert doctor(data, "--repair", mode)[0] == 0
    with started(data) as manager:
        assert manager.registry.get(*KEY) is not None


@contextmanager
def started(data: Path) -> Iterator[LogManager]:
    harness = LogManagerHarness(str(data))
    harness.disk = OsDisk()
    manager = harness.start()
    yield manager
    manager.shutdown()


def segment_files(folder: Path) -> dict[str, bytes]:
    return {name: body for name, body in content(folder).items() if name.endswith(".log")}


def assert_startup_changes_no_segment(data: Path) -> None:
    """Check the segments of the logs and of their backups. In an intact log, look up every batch."""
    before = segment_files(data.parent)
    with started(data) as manager:
        for folder in data.glob("*-0"):
            bodies = segment_files(folder)
            reasons = manager.registry.damaged.unopened.get((folder.name.removesuffix("-0"), 0), "")
            batches = [(name, *each) for name, body in bodies.items() for each in iter_batches(body)]
            if all(crc_matches(bodies[name], position, header) for name, position, header in batches):
                log = manager.registry.get(folder.name.removesuffix("-0"), 0)
                if log is None and "was synced up to" in reasons:
                    continue  # a lost segment or end keeps it offline
                for name, position, header in batches:
                    assert log.offset_metadata(header.base_offset)[1:] == (int(Path(name).stem), position)
    assert segment_files(data.parent) == before


def add_log_with_a_missing_segment(data: Path) -> None:
    """Copy the log to topic `u`, without its second segment and with an index to rebuild."""
    shutil.copytree(data / "t-0", data / "u-0")
    for path in (data / "u-0").glob(sorted((data / "u-0").glob("*.log"))[1].stem + ".*"):
        path.unlink()
    max((data / "u-0").glob("*.timeindex")).unlink()
    points = {KEY: 2 * BATCHES, TopicPartition("u", 0): 2 * BATCHES}
    checkpoint_file.write_offsets(OsDisk(), f"{data}/{checkpoint_file.RECOVERY_POINT_FILE}", points)


def repair_until(data: Path, mode: str, step: int) -> bool:
    """Interrupt a repair before its nth change to a file. Return False if it finished first."""
    steps = itertools.count()

    def interrupting(operation):
        def call(*arguments, **options):
            if next(steps) == step:
                raise KeyboardInterrupt
            return operation(*arguments, **options)

        return call

    with pytest.MonkeyPatch.context() as patched:
        for name in ("open", "rename", "unlink"):
            patched.setattr(OsDisk, name, interrupting(getattr(OsDisk, name)))
        doctor(data, "--repair", mode)
    return next(steps) > step


@pytest.mark.repeats(cases=1)
@pytest.mark.extended
@pytest.mark.parametrize("mode", ["lossless", "drop-batches", "truncate"])
def test_a_repair_interrupted_at_any_step_loses_no_more_than_a_whole_one(
    data: Path, mode: str, slow: bool
) -> None:
    add_log_with_a_missing_segment(data)
    shutil.copytree(data / "t-0", data / "v-0")
    wreck(data, 3, segment=1)
    assert_startup_changes_no_segment(data)  # only the broker knows that the gap is no compaction's
    max((data / "v-0").glob("*.index")).unlink()  # something for a lossless repair to do
    whole = shutil.copytree(data, data.parent / "whole/data")
    doctor(whole, "--repair", mode)
    left = found(doctor(whole)[1])
    for step in itertools.count(step=1 if slow else 5):
        copy = shutil.copytree(data, data.parent / f"{step}/data")
        if not repair_until(copy, mode, step):
            break
        assert_startup_changes_no_segment(copy)
        doctor(copy, "--repair", mode)
        assert segment_files(copy) == segment_files(whole), step
        assert found(doctor(copy)[1]) == left, step
    assert step > 10


def test_a_failed_repair_lists_its_changes_and_keeps_the_recovery_points_of_later_logs(
    data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fails(*_: object) -> None:
        raise OSError(5, "input/output error")

    add_log_with_a_missing_segment(data)
    first, _ = wreck(data, 3, segment=1)
    monkeypatch.setattr(repairing, "_rebuild", fails)
    result = CliRunner().invoke(root, ["doctor", str(data), "-j", "1", "--repair", "truncate"])
    assert result.exit_code == 2
    assert re.search(r"(?s)output error.*truncated at byte.*data\.doctor-.*repair again", result.stderr)
    assert recovery_point(data) == first
    assert_startup_changes_no_segment(data)


def test_lossless_repair_raises_a_low_recovery_point_when_it_removes_the_clean_marker(data: Path) -> None:
    wreck(data, 3, segment=1)
    checkpoint_file.write_offsets(OsDisk(), f"{data}/{checkpoint_file.RECOVERY_POINT_FILE}", {KEY: 10})
    assert doctor(data, "--repair", "lossless")[0] == 1
    assert recovery_point(data) == 2 * BATCHES
    assert_startup_changes_no_segment(data)


@pytest.mark.extended
def test_a_log_without_a_recovery_point_is_rebuilt_wherever_the_repair_is_interrupted(data: Path) -> None:
    epochs = (data / "t-0/leader-epoch-checkpoint").read_text()
    for name in (CLEAN_SHUTDOWN_FILE, checkpoint_file.RECOVERY_POINT_FILE, "t-0/leader-epoch-checkpoint"):
        (data / name).unlink()
    (data / "photos").mkdir()
    for step in itertools.count():
        copy = shutil.copytree(data, data.parent / f"{step}/data")
        interrupted = repair_until(copy, "lossless", step)
        assert doctor(copy, "--repair", "lossless")[0] == 0
        assert recovery_point(copy) == 2 * BATCHES, step
        assert (copy / "t-0/leader-epoch-checkpoint").read_text() == epochs, step
        if not interrupted:
            break
    assert step > 5


def test_startup_keeps_the_gap_of_a_compaction_swap_that_a_repair_finished(data: Path) -> None:
    first = min((data / "t-0").glob("*.log"))
    body = first.read_bytes()
    *_, (last_batch, _) = iter_batches(body)
    first.with_suffix(".log.swap").write_bytes(body[:last_batch])
    first.unlink()  # or the compaction would be rolled back
    for path in (data / CLEAN_SHUTDOWN_FILE, max((data / "t-0").glob("*.timeindex"))):
        path.unlink()
    (data / checkpoint_file.RECOVERY_POINT_FILE).write_text("junk")
    doctor(data, "--repair", "lossless")
    assert first.read_bytes() == body[:last_batch]
    assert_startup_changes_no_segment(data)


@pytest.mark.parametrize("points", [{}, {KEY: 0}])
def test_a_repair_protects_a_log_with_a_gap_that_was_moved_in_after_a_clean_shutdown(
    data: Path, points: dict[TopicPartition, int]
) -> None:
    second = sorted((data / "t-0").glob("*.log"))[1]
    for path in (data / "t-0").glob(f"{second.stem}.*"):
        path.unlink()
    checkpoint_file.write_offsets(OsDisk(), f"{data}/{checkpoint_file.RECOVERY_POINT_FILE}", points)
    doctor(data, "--repair", "lossless")
    assert recovery_point(data) == 2 * BATCHES
    assert_startup_changes_no_segment(data)


def test_a_rebuild_keeps_an_idle_producer_that_only_a_snapshot_knows(data: Path) -> None:
    log = LogHarness(OsDisk(), root=str(data), config=CONFIG).open(topic_id=TOPIC_ID)
    for _ in range(BATCHES):
        log.append([batch(2, value_bytes=60)], leader_epoch=2)
    log.close()
    *expired, _, last = sorted((data / "t-0").glob("*.log"))
    for segment in expired:
        for path in (data / "t-0").glob(f"{segment.stem}.*"):
            path.unlink()
    last.with_suffix(".timeindex").unlink()
    assert doctor(data, "--repair", "lossless")[0] == 0
    with started(data) as manager:
        assert list(manager.registry.get(*KEY).producers.producers) == [3]


@pytest.mark.parametrize("checkpoint", [None, "junk"])
def test_startup_keeps_compaction_gaps_after_a_repair_writes_a_lost_checkpoint(
    data: Path, monkeypatch: pytest.MonkeyPatch, checkpoint: str | None
) -> None:
    monkeypatch.setattr(Cluster, "is_compacted", lambda *_: True)
    second = sorted((data / "t-0").glob("*.log"))[1]
    for path in (*(data / "t-0").glob(f"{second.stem}.*"), data / CLEAN_SHUTDOWN_FILE):
        path.unlink()
    (data / checkpoint_file.RECOVERY_POINT_FILE).unlink()
    if checkpoint is not None:
        (data / checkpoint_file.RECOVERY_POINT_FILE).write_text(checkpoint)
    (data / "photos").mkdir()
    assert doctor(data, "--repair", "lossless")[0] == 0
    assert_startup_changes_no_segment(data)


def test_an_unfinished_rebuild_is_reported_until_a_repair_finishes_it(data: Path, monkeypatch) -> None:
    def fails_at_the_end(_) -> None:
        raise OSError(5, "input/output error")

    wreck(data, 3, segment=1)
    with monkeypatch.context() as patched:
        patched.setattr(Log, "flush", fails_at_the_end)
        assert doctor(data, "--repair", "drop-batches")[0] == 2
    assert found(doctor(data)[1]) == ["leftover"]
    assert doctor(data, "--repair", "lossless")[0] == 0
    assert doctor(data)[0] == 0


@pytest.mark.parametrize("crashed", [False, True])
def test_no_repair_starts_if_an_unreadable_log_has_no_recovery_point(data: Path, *, crashed: bool) -> None:
    if crashed:
        (data / CLEAN_SHUTDOWN_FILE).unlink()
    (data / checkpoint_file.RECOVERY_POINT_FILE).write_text("junk")
    (data / "t-0/00000000000000000999.log").symlink_to("nowhere")
    (data / ".lock").touch()
    before = content(data.parent)
    result = CliRunner().invoke(root, ["doctor", str(data), "-j", "1", "--repair", "lossless"])
    assert (result.exit_code, "make it readable" in result.stderr) == (2, True)
    assert content(data.parent) == before


def test_repair_moves_a_misnamed_log_file_out_of_its_partition(data: Path) -> None:
    (data / "t-0" / "copy.log").write_bytes(b"not a segment")
    code, rows = doctor(data, "--repair", "lossless")
    assert code == 0, rows
    assert not (data / "t-0" / "copy.log").exists()
    assert Path(rows[-1]["copies"][0], "t-0", "copy.log").read_bytes() == b"not a segment"


def test_the_root_of_a_file_system_is_a_sound_data_directory(data: Path) -> None:
    (data / "lost+found").mkdir()
    assert doctor(data)[0] == 0
    (data / "other").mkdir()
    assert doctor(data)[0] == 1


def test_partitions_are_examined_without_shared_memory(data: Path, monkeypatch) -> None:
    def refuse(*_, **__) -> None:
        refused.append(True)
        raise FileNotFoundError

    refused = []
    monkeypatch.setattr("multiprocessing.synchronize.SemLock.__init__", refuse)
    shutil.copytree(data / "t-0", data / "t-1")
    wreck(data, 3, segment=1)
    assert doctor(data, "--jobs", "2") == doctor(data, "--jobs", "1")
    assert refused


def test_repair_moves_unknown_files_away_and_fixes_corrupt_checkpoints_and_snapshots(data: Path) -> None:
    (data / "photos").mkdir()
    (data / checkpoint_file.HIGH_WATERMARK_FILE).write_text("0\n1\nt 0 x\n")
    (data / CLEAN_SHUTDOWN_FILE).write_text("{nothing")
    snapshot = max((data / "t-0").glob("*.snapshot"))
    snapshot.write_bytes(snapshot.read_bytes()[:-1] + b"\1")
    code, rows = doctor(data)
    assert code == 1
    assert set(found(rows)) == {"unknown-name", "checkpoint", "clean-marker", "producer-snapshot"}
    code, rows = doctor(data, "--repair", "lossless")
    assert code == 0, rows
    assert doctor(data)[0] == 0
    assert not (data / "photos").exists()
    assert os.path.isdir(f"{rows[-1]['copies'][0]}/photos")
    assert checkpoint_file.read_offsets(OsDisk(), f"{data}/{checkpoint_file.HIGH_WATERMARK_FILE}") == {
        KEY: 2 * BATCHES
    }


@pytest.mark.parametrize("mode", ["lossless", "drop-batches", "truncate"])
def test_only_a_truncation_lowers_the_recovery_point_of_a_log_that_lost_its_end(
    data: Path, mode: str
) -> None:
    max((data / "t-0").glob("*.log")).unlink()
    for _ in range(2):
        code, rows = doctor(data, "--repair", mode)
        assert (code, recovery_point(data)) == (
            mode == "lossless",
            80 if mode == "truncate" else 2 * BATCHES,
        ), rows
    with started(data) as manager:
        assert (manager.registry.get(*KEY) is None) == (mode == "lossless")


def test_what_a_repair_removes_is_in_the_quarantine_and_dump_log_reads_it(data: Path) -> None:
    first, _ = wreck(data, 5, segment=1)
    path = sorted((data / "t-0").glob("*.log"))[1]
    position = list(iter_batches(path.read_bytes()))[5][0]
    with path.open("r+b") as file:
        file.seek(position + 8)
        file.write(bytes(9))
    assert doctor(data, "--repair", "truncate")[0] == 0
    kept = sorted(map(str, (data / "t-0").glob("*.quarantine")))
    rows = map(json.loads, CliRunner().invoke(root, ["dump-log", "-o", "json", *kept]).stdout.splitlines())
    assert [row["base_offset"] for row in rows if row["kind"] == "batch"] == [
        *range(first + 2, 2 * BATCHES, 2)
    ]


def test_a_repair_after_a_power_failure_ends_the_log_where_startup_would(data: Path) -> None:
    (data / CLEAN_SHUTDOWN_FILE).unlink()
    checkpoint_file.write_offsets(OsDisk(), f"{data}/{checkpoint_file.RECOVERY_POINT_FILE}", {KEY: 10})
    path = sorted((data / "t-0").glob("*.log"))[1]
    position, header = list(iter_batches(path.read_bytes()))[-2]
    os.truncate(path, position)
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert (offsets(data), recovery_point(data)) == ([*range(header.base_offset)], header.base_offset)


def test_truncating_the_schema_registrys_topic_keeps_its_end_offset(data: Path) -> None:
    first, _ = wreck(data, 5)
    (data / "t-0").rename(data / "_schemas-0")
    assert doctor(data, "--repair", "truncate")[0] == 0
    (segment,) = (data / "_schemas-0").glob("*.log")
    *_, (_, last) = iter_batches(segment.read_bytes())
    assert (last.base_offset, last.next_offset, last.records_count) == (first, 2 * BATCHES, 0)


def test_a_missing_tail_of_a_synced_log_is_reported_as_data_loss(data: Path) -> None:
    last = max((data / "t-0").glob("*.log"))
    whole = last.read_bytes()
    position, _ = list(iter_batches(whole))[-1]
    last.write_bytes(whole[:position])
    code, rows = doctor(data)
    assert code == 1
    finding = next(row for row in rows if row.get("what") == "log-end")
    assert finding["loss"]["records"] == 2


def test_a_torn_tail_after_the_recovery_point_is_only_a_note(data: Path) -> None:
    (data / CLEAN_SHUTDOWN_FILE).unlink()
    last = max((data / "t-0").glob("*.log"))
    whole = last.read_bytes()
    position, header = list(iter_batches(whole))[-1]
    checkpoint_file.write_offsets(
        OsDisk(), f"{data}/{checkpoint_file.RECOVERY_POINT_FILE}", {KEY: header.base_offset}
    )
    for name in (".index", ".timeindex"):
        last.with_suffix(name).write_bytes(b"")
    max((data / "t-0").glob("*.snapshot")).unlink()
    checkpoint_file.write_offsets(
        OsDisk(), f"{data}/{checkpoint_file.HIGH_WATERMARK_FILE}", {KEY: header.base_offset}
    )
    last.write_bytes(whole[:-1])
    code, rows = doctor(data)
    assert (code, found(rows)) == (0, [])
    assert any(row.get("what") == "batch-cut" and row["severity"] == "note" for row in rows)
    assert position


def test_a_backup_path_inside_the_log_directory_is_refused(data: Path) -> None:
    wreck(data, 5)
    before = content(data)
    assert doctor(data, "--repair", "truncate", "--backup-to", str(data))[0] == 2
    assert {name: body for name, body in content(data).items() if name != ".lock"} == before


def test_an_empty_batch_has_a_valid_crc_and_the_given_offsets_and_epoch() -> None:
    made = empty_batch(100, 140, 3)
    header = parse_header(made)
    assert crc_matches(made, 0, header)
    assert (header.base_offset, header.last_offset, header.records_count) == (100, 140, 0)
    assert (header.partition_leader_epoch, header.size_bytes) == (3, len(made))


@pytest.mark.parametrize("what", ["pipe", "directory", "link to nothing"])
def test_a_non_regular_file_is_reported_and_its_logs_checkpoints_are_kept(data: Path, what: str) -> None:
    points = {KEY: 2 * BATCHES}
    starts = {KEY: 11}
    checkpoint_file.write_offsets(OsDisk(), f"{data}/{checkpoint_file.LOG_START_OFFSET_FILE}", starts)
    index = sorted((data / "t-0").glob("*.index"))[1]
    index.unlink()
    match what:
        case "pipe":
            os.mkfifo(index)
        case "directory":
            index.mkdir()
        case _:
            index.symlink_to("/nonexistent/index")
    code, rows = doctor(data)
    assert (code, found(rows)) == (1, ["unreadable"])
    assert next(row["file"] for row in rows if row["kind"] == "finding") == str(index)
    (data / "odd.name").mkdir()  # another finding, so that a repair runs
    code, _ = doctor(data, "--repair", "truncate")
    assert code == 1
    assert not (data / "odd.name").exists()
    for name, offsets_before in (
        (checkpoint_file.LOG_START_OFFSET_FILE, starts),
        (checkpoint_file.HIGH_WATERMARK_FILE, points),
        (checkpoint_file.RECOVERY_POINT_FILE, points),
    ):
        assert checkpoint_file.read_offsets(OsDisk(), f"{data}/{name}") == offsets_before


def test_a_pipe_in_place_of_meta_properties_is_refused(
    data: Path,
) -> None:
    path = data / "meta.properties"
    path.unlink()
    os.mkfifo(path)
    assert doctor(data) == (2, [])


@pytest.mark.parametrize("has_other_damage", [False, True])
def test_a_log_start_checkpoint_beyond_the_log_end_is_removed_without_losing_records(
    data: Path, has_other_damage: bool
) -> None:
    path = str(data / checkpoint_file.LOG_START_OFFSET_FILE)
    checkpoint_file.write_offsets(OsDisk(), path, {KEY: 1000})
    if has_other_damage:
        next((data / "t-0").glob("*.index")).write_bytes(b"12345678")
    code, rows = doctor(data)
    (finding,) = (row for row in rows if row["kind"] == "finding" and row["file"] == path)
    assert code == 1
    assert finding["cause"] == f"t-0 starts at 1000, but ends at {2 * BATCHES}"
    doctor(data, "--repair", "lossless")
    assert checkpoint_file.read_offsets(OsDisk(), path) == {}
    assert doctor(data)[0] == 0
    assert offsets(data) == list(range(2 * BATCHES))


def test_deleted_records_do_not_reappear_after_repairing_a_log_that_lost_its_tail(data: Path) -> None:
    path = str(data / checkpoint_file.LOG_START_OFFSET_FILE)
    checkpoint_file.write_offsets(OsDisk(), path, {KEY: 2 * BATCHES - 2})
    for last in sorted((data / "t-0").glob("*.log"))[2:]:
        last.unlink()
    doctor(data, "--repair", "truncate")
    again = LogHarness(OsDisk(), root=str(data), config=CONFIG)
    start = checkpoint_file.read_offsets(OsDisk(), path)[KEY]
    log = again.open(log_start_offset=start)
    assert log.log_start_offset == log.log_end_offset


def test_a_repair_writes_batches_again_before_it_takes_them_for_synced(data: Path, monkeypatch) -> None:
    """A crash left no recovery point, so the log's last sync may have failed."""
    for name in (CLEAN_SHUTDOWN_FILE, checkpoint_file.RECOVERY_POINT_FILE):
        (data / name).unlink()
    max((data / "t-0").glob("*.index")).unlink()
    (data / checkpoint_file.HIGH_WATERMARK_FILE).write_text("corrupt")
    written = calls_of(monkeypatch, OsFile, "write_again")
    assert doctor(data, "--repair", "lossless")[0] == 0
    whole = {(str(path), 0, path.stat().st_size) for path in (data / "t-0").glob("*.log")}
    assert {(file.path, start, end) for file, start, end in written} == whole
