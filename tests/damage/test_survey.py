"""`doctor` judges a partition's directory as startup will find it."""

import shutil

import pytest

from barnabas.operations.offline.doctor.examination import examine
from tests.damage.files_on_disk import (
    BATCH_BYTES,
    TOPIC,
    append,
    contents,
    create,
    doctor,
    findings,
    run,
    segment,
    served,
    serving,
    zero,
)

COMPACTED = {"cleanup_policy": "compact", "min_compaction_lag_ms": str(10**13)}


def filled(data, records=100, **configs):
    with serving(data) as (_, wire):
        create(wire, **configs)
        append(wire, range(records))
    return data


def report_of(data):
    found = examine([str(data)], jobs=1, live=False, must_lock=False, on_progress=lambda *_: None)
    found.release()
    return next(report for target, report in found.partitions if target.topic == TOPIC)


def problems(data):
    return [(one["what"], one["file"]) for one in findings(data) if one["severity"] != "note"]


@pytest.fixture
def swap(tmp_path):
    """A `.swap` file with offsets 5 to 59, that a crash left beside the two segments that it replaces."""
    data = filled(tmp_path / "data", **COMPACTED)
    (data / ".kafka_cleanshutdown").unlink()
    path = segment(data, 0).with_suffix(".log.swap")
    path.write_bytes(segment(data, 0).read_bytes()[5 * BATCH_BYTES :] + segment(data, 30).read_bytes())
    return path


def remove_replaced(data):
    """As a startup does that is killed before it renames the `.swap` file."""
    for base_offset in (0, 30):
        for suffix in (".log", ".index", ".timeindex"):
            segment(data, base_offset).with_suffix(suffix).unlink()


def test_the_records_of_a_complete_swap_file_are_not_reported_as_lost(swap):
    remove_replaced(data := swap.parent.parent)
    before = contents(data)
    assert (problems(data), report_of(data).records) == ([], 95)
    assert contents(data) == before


def test_a_repair_does_not_give_up_the_records_of_a_complete_swap_file(swap):
    remove_replaced(data := swap.parent.parent)
    zero(data, 70)
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert served(data) == [offset for offset in range(5, 100) if offset != 70]


def test_a_repair_does_not_truncate_at_corruption_in_a_segment_that_a_swap_replaces(swap):
    zero(data := swap.parent.parent, 40)
    assert doctor(data, "--repair", "truncate")[0] == 0
    assert served(data) == list(range(5, 100))


def remove_first_replaced(data):
    """As compaction does next. From then on, it cannot be rolled back."""
    segment(data, 0).unlink()


@pytest.mark.parametrize("position", [0, 5 * BATCH_BYTES + 7, 6 * BATCH_BYTES - 8, 54 * BATCH_BYTES + 7])
def test_a_corrupt_swap_file_is_rolled_back_while_the_segments_that_it_replaces_are_there(swap, position):
    data, body = swap.parent.parent, bytearray(swap.read_bytes())
    body[position] ^= 64
    swap.write_bytes(body)
    assert problems(data) == []
    assert served(data) == list(range(100))
    assert not swap.exists()


def test_a_sound_swap_file_is_not_rolled_back_if_a_segment_that_it_replaces_is_missing(swap):
    segment(data := swap.parent.parent, 30).unlink()
    assert served(data) == list(range(5, 100))


@pytest.mark.parametrize("offset", [60, 75, 99, 123, 2**40])
def test_a_swap_files_wrong_last_offset_removes_no_later_segment(swap, offset):
    data, body = swap.parent.parent, bytearray(swap.read_bytes())
    remove_first_replaced(data)
    body[54 * BATCH_BYTES : 54 * BATCH_BYTES + 8] = offset.to_bytes(8)
    swap.write_bytes(body)
    logs = {path: path.read_bytes() for path in swap.parent.glob("*.log*")}
    assert ("log", str(swap)) in problems(data)
    assert served(data) is None
    assert {path: path.read_bytes() for path in swap.parent.glob("*.log*")} == logs


def test_a_backup_with_a_complete_swap_file_is_sound_and_can_be_restored(swap, tmp_path):
    backup, restored = tmp_path / "backup", tmp_path / "restored"
    remove_first_replaced(swap.parent.parent)
    assert run("backup", swap.parent.parent, backup)[0] == 0
    assert problems(backup) == []
    assert run("restore", backup, restored)[0] == 0
    assert served(restored) == list(range(5, 100))


def test_a_repair_takes_the_segments_that_a_swap_replaces_off_a_backups_list(swap, tmp_path):
    backup = tmp_path / "backup"
    remove_first_replaced(swap.parent.parent)
    assert run("backup", swap.parent.parent, backup)[0] == 0
    zero(backup, 70)
    assert doctor(backup, "--repair", "drop-batches")[0] == 0
    assert served(backup) == [offset for offset in range(5, 100) if offset != 70]


@pytest.mark.parametrize("mode", ["drop-batches", "truncate"])
def test_a_repair_leaves_alone_a_log_whose_swap_file_cannot_be_read(swap, mode):
    remove_replaced(data := swap.parent.parent)
    with swap.open("r+b") as file:
        file.seek(5 * BATCH_BYTES)
        file.write(bytes(BATCH_BYTES))
    before = contents(data)
    code, output = doctor(data, "--repair", mode)
    assert contents(data) == before
    assert (code, f"rename it to {segment(data, 0).name}" in output) == (1, True)
    swap.rename(segment(data, 0))
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert served(data) == [offset for offset in range(5, 100) if offset != 10]


@pytest.mark.parametrize("records", [10, 150])
def test_the_checkpoints_are_neither_compared_with_nor_fitted_to_another_topics_log(tmp_path, records):
    data, other = filled(tmp_path / "data"), filled(tmp_path / "other", records)
    folder = data / f"{TOPIC}-0"
    right = folder.rename(tmp_path / "right")
    shutil.copytree(other / folder.name, folder)
    (data / "photos").mkdir()  # so that the repair rewrites the checkpoints
    before = problems(data)
    doctor(data, "--repair", "lossless")
    assert f"{TOPIC} 0 100\n" in (data / "recovery-point-offset-checkpoint").read_text()
    assert f"{TOPIC} 0 100\n" in (data / "replication-offset-checkpoint").read_text()
    assert [kind for kind, _ in before] == ["unknown-name", "partition-metadata"]
    shutil.rmtree(folder)
    right.rename(folder)
    assert served(data) == list(range(100))


def test_a_repair_does_not_apply_an_unreached_log_start_to_a_log_without_a_topic_id(tmp_path):
    data = filled(tmp_path / "data")
    for name in (".kafka_cleanshutdown", f"{TOPIC}-0/partition.metadata", f"{TOPIC}-0/.barnabas-synced"):
        (data / name).unlink(missing_ok=True)
    (data / "recovery-point-offset-checkpoint").write_text(f"0\n1\n{TOPIC} 0 20\n")
    (data / "log-start-offset-checkpoint").write_text(f"0\n1\n{TOPIC} 0 50\n")
    assert served(shutil.copytree(data, tmp_path / "unrepaired")) == list(range(100))
    assert doctor(data, "--repair", "lossless")[0] == 0
    assert served(data) == list(range(100))


def test_a_first_leader_epoch_that_begins_after_a_gap_does_not_contradict_the_log_start(tmp_path):
    data = filled(tmp_path / "data", **COMPACTED)
    segment(data, 0).write_bytes(segment(data, 0).read_bytes()[5 * BATCH_BYTES :])
    (data / f"{TOPIC}-0/leader-epoch-checkpoint").write_text("0\n1\n0 5\n")
    verdict = report_of(data).verdict
    assert (verdict.start, verdict.warning) == (0, "")
    assert served(data) == list(range(5, 100))
