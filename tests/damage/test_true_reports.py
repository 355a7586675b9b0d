"""`doctor` announces what consumers lose, takes what a copy has, and reports what it reads back."""

import os
import shutil

import pytest

from barnabas.storage.checkpoints.checkpoint_file import RECOVERY_POINT_FILE
from barnabas.storage.notes.missing_start_note import MISSING_START_FILE
from barnabas.storage.notes.synced_note import SYNCED_FILE
from harness.waiting import wait_until
from tests.backup.support import take
from tests.cluster import requests
from tests.damage import replicas
from tests.damage.files_on_disk import (
    BATCH_BYTES,
    PROMPT,
    TOPIC,
    append,
    batch,
    contents,
    create,
    doctor,
    findings,
    move_segments,
    read,
    segment,
    served,
    serving,
    transaction,
    zero,
)
from tests.damage.world import disk_with, files_of

pytestmark = pytest.mark.extended
ALL = list(range(200))


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """A broker's directory, and a backup of its first 100 records."""
    folder = tmp_path_factory.mktemp("original")
    with serving(folder / "data") as (_, wire):
        create(wire)
        append(wire, ALL[:100])
        take([folder / "data"], folder / "backup")
        append(wire, ALL[100:])
    return folder


@pytest.fixture
def data(original, tmp_path):
    return shutil.copytree(original / "data", tmp_path / "data")


def backups(data):
    return list(data.parent.glob("data.doctor-*"))


# Transaction markers


@pytest.fixture(scope="module")
def transactions(tmp_path_factory):
    """100 committed records with their marker at offset 100, and then an aborted transaction."""
    data = tmp_path_factory.mktemp("transactions")
    with serving(data) as (_, wire):
        topic_id = create(wire)
        transaction(wire, topic_id, range(100), commit=True)
        transaction(wire, topic_id, range(101, 105), commit=False)
        append(wire, range(106, 200))
    return data


def test_a_lost_commit_marker_is_written_again_if_the_indexes_prove_it(transactions, tmp_path):
    data = shutil.copytree(transactions, tmp_path / "data")
    zero(data, 100)
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert served(data) == [*range(100), *range(106, 200)]


def test_otherwise_the_cost_counts_the_records_that_it_committed(transactions, tmp_path):
    data = shutil.copytree(transactions, tmp_path / "data")
    zero(data, 100)
    next((data / "orders-0").glob("*.txnindex")).unlink()
    (lost,) = (one["loss"] for one in findings(data) if one["severity"] == "damage")
    assert (lost["records"], lost["hidden_records"]) == (1, 100)
    assert doctor(data)[1].count("may hide 100 earlier records") == 3  # the finding, and each of two modes
    assert "may hide 100 earlier records)" in doctor(data, "--repair", "drop-batches")[1]
    assert served(data) == list(range(106, 200))


def test_a_lost_record_in_the_middle_of_a_transaction_costs_nothing_more(transactions, tmp_path):
    data = shutil.copytree(transactions, tmp_path / "data")
    for offset in (50, 102):
        zero(data, offset)
    assert [one["loss"]["hidden_records"] for one in findings(data) if one["severity"] == "damage"] == [0, 0]
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert served(data) == [*range(50), *range(51, 100), *range(106, 200)]


# The named copy


def test_drop_batches_takes_the_part_of_a_range_that_the_copy_has(data, original):
    move_segments(data / "orders-0", data.parent / "gone", 90)
    copy = ("--copy-from", original / "backup/orders-0")
    code, output = doctor(data, "--repair", "lossless", *copy)
    assert (code, "it has only some of them" in output) == (1, True), output
    code, output = doctor(data, "--repair", "drop-batches", *copy)
    assert "offsets 90 to 99 taken from the copy (records: 10), offsets 100 to 119 dropped" in output
    assert (code, served(data)) == (0, ALL[:100] + ALL[120:])


def test_truncate_takes_a_range_from_the_copy_and_refuses_to_cut_off_its_records(data, original):
    zero(data, 40)
    move_segments(data / "orders-0", data.parent / "gone", 90)
    before, truncate = contents(data), ("--repair", "truncate", "--copy-from", original / "backup/orders-0")
    code, output = doctor(data, *truncate)
    assert (code, "repeat this command without --copy-from" in output, contents(data)) == (2, True, before)
    move_segments(data.parent / "gone", data / "orders-0", 90)
    zero(data, 150)
    assert (doctor(data, *truncate)[0], served(data)) == (0, ALL[:150])


def compacted(data, backup):
    """Write 200 records, of which compaction removes every tenth, and back them up before and after that."""
    with serving(data, "log.cleaner.enable=false") as (_, wire):
        create(wire, cleanup_policy="compact", min_cleanable_dirty_ratio="0", delete_retention_ms="0")
        for offset in ALL:
            wire.append(TOPIC, batch(offset, key=None if offset % 10 else b"hot"))
        take([data], backup / "before")
    with serving(data, *PROMPT) as (broker, wire):
        wait_until(lambda: broker.broker.services.logs.registry.checkpoints.cleaner_offsets, "a compaction")
        take([data], backup / "after")
        return read(broker, wire)


def test_a_compacted_segment_is_taken_from_an_identical_copy_and_from_no_other(tmp_path):
    data = tmp_path / "data"
    offsets = compacted(data, tmp_path)
    segment(data, 30).unlink()
    code, output = doctor(data, "--repair", "drop-batches", "--copy-from", tmp_path / "before/orders-0")
    assert (code, "deleted keys or aborted records could return" in output) == (2, True), output
    code, output = doctor(data, "--repair", "drop-batches", "--copy-from", tmp_path / "after/orders-0")
    assert (code, "offsets 31 to 59 taken from the copy (records: 27)" in output) == (0, True), output
    assert served(data) == offsets


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("has_indexes", [True, False])
def test_a_compacted_copy_without_proof_is_taken_on_trust(tmp_path, has_indexes):
    data = tmp_path / "data"
    offsets = compacted(data, tmp_path)
    served(data, *PROMPT)  # which deletes the files that compaction has left
    segment(data, 30).unlink() if has_indexes else move_segments(data / "orders-0", tmp_path / "away", 30)
    options = "--repair", "lossless", "--copy-from", tmp_path / "before/orders-0"
    output = doctor(data, *options)[1]
    assert ("30 records" in output, "could return" in output, "add --trust-copy" in output) == (True,) * 3
    assert doctor(data, *options, "--trust-copy")[0] == 0
    assert served(data, "log.cleaner.enable=false") == sorted({*offsets, *range(30, 60)})
    assert not [one for one in findings(data) if one["what"] != "leftover"]


@pytest.mark.extended
def test_a_trusted_copy_that_ends_within_a_loss_gives_up_the_rest_only_with_consent(tmp_path):
    data, copy = tmp_path / "data", tmp_path / "before/orders-0"
    offsets = compacted(data, tmp_path)
    segment(data, 30).unlink()
    move_segments(copy, tmp_path / "away", *range(60, 200, 30))
    os.truncate(copy / segment(data, 30).name, 15 * BATCH_BYTES)
    code, output = doctor(data, "--repair", "lossless", "--copy-from", copy, "--trust-copy")
    assert (code, "it has only some of them" in output) == (1, True), output
    assert doctor(data, "--repair", "drop-batches", "--copy-from", copy, "--trust-copy")[0] == 0
    assert served(data, "log.cleaner.enable=false") == sorted({*offsets, *range(30, 45)} - {*range(45, 60)})


def forget_syncs(data):
    """Leave the files as a kill does before the first checkpoint."""
    for path in data / ".kafka_cleanshutdown", data / "orders-0" / SYNCED_FILE:
        path.unlink(missing_ok=True)
    (data / RECOVERY_POINT_FILE).write_text("0\n1\norders 0 0\n")


def test_a_gap_after_the_recovery_point_is_filled_from_the_copy(data, original):
    forget_syncs(data)
    move_segments(data / "orders-0", data.parent / "gone", 60)
    (torn,) = (one["loss"] for one in findings(data) if one["what"] == "offset-gap")
    assert (torn["first_offset"], torn["last_offset"]) == (60, 199)
    assert doctor(data, "--repair", "lossless", "--copy-from", original / "backup/orders-0")[0] == 0
    assert served(data) == ALL


def test_a_partition_that_was_copied_by_hand_from_a_backup_is_accepted(data, original):
    shutil.rmtree(data / "orders-0")
    shutil.copytree(original / "backup/orders-0", data / "orders-0")
    assert [doctor(data, "--repair", "lossless")[0] for _ in range(2)] == [1, 0]
    assert served(data) == ALL[:100]


# Replicas in a cluster


def export(stage, node_id, folder):
    for path, content in files_of(stage.disks[node_id]).items():
        (folder / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        (folder / path[1:]).write_bytes(content)
    return folder / "data"


def load(stage, node_id, data):
    files = {
        f"/{path.relative_to(data.parent).as_posix()}": content for path, content in contents(data).items()
    }
    stage.disks[node_id] = disk_with(files, stage.clock)


def without_first_segment(stage, *, has_restarted):
    """Leave broker 1 stopped without its first segment, and broker 2 stopped with all records."""
    for node_id in (3, 2, 1):
        stage.stop(node_id)
    replicas.remove_segment(stage, 1, 0)
    if has_restarted:
        stage.start(1)
        stage.run_for(3000)
        stage.stop(1)


@pytest.mark.parametrize("has_restarted", [False, True])
def test_a_replicas_missing_start_is_one_finding_that_a_copy_repairs(tmp_path, has_restarted):
    with replicas.filled() as stage:
        without_first_segment(stage, has_restarted=has_restarted)
        data, other = export(stage, 1, tmp_path / "1"), export(stage, 2, tmp_path / "2")
        found = [(one["what"], one["severity"], one["loss"]["records"]) for one in findings(data)]
        assert found == [("log-start", "damage", 10)]
        assert doctor(data, "--repair", "lossless", "--copy-from", other / "orders-0")[0] == 0
        load(stage, 1, data)
        stage.start(1)
        stage.run_for(1000)
        assert (stage.values(1), replicas.damaged(stage, 1)) == (replicas.VALUES, {})


@pytest.mark.parametrize("has_restarted", [False, True])
def test_truncate_neither_cuts_at_a_missing_start_nor_forgets_it(tmp_path, has_restarted):
    with replicas.filled() as stage:
        without_first_segment(stage, has_restarted=has_restarted)
        replicas.corrupt(stage, 1, 25, at=0, content=bytes(40))
        data = export(stage, 1, tmp_path)
        assert doctor(data, "--repair", "truncate")[0] == 1
        assert [one["what"] for one in findings(data) if one["severity"] == "damage"] == ["log-start"]
        load(stage, 1, data)
        assert replicas.stored(stage, 1) == replicas.VALUES[10:25]
        stage.start(1)
        assert (stage.replica(1).log.log_start_offset, stage.replica(1).log.damage.hole_end()) == (0, 10)


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
def test_a_copy_of_the_first_batch_does_not_pass_for_the_offsets_before_it(tmp_path, is_of_earlier_release):
    with replicas.compacted() as stage:
        bases = stage.replica(1).log.segments.base_offsets[:2]
        without_first_segment(stage, has_restarted=False)
        stage.start(1)
        for number in range(20):
            batch_ = replicas.build_batch([b"more"], key=b"%d" % number, timestamp=stage.clock.wall_ms())
            stage.result(1, replicas.requests.produce(stage.topic_id, 0, batch_, acks=1))
        stage.start(2)
        stage.run_until(lambda: stage.replica(1).log.segments.first.size, every_ms=200)
        for node_id in (1, 2):
            stage.stop(node_id)
        data, other = export(stage, 1, tmp_path / "1"), export(stage, 2, tmp_path / "2")
    if is_of_earlier_release:
        (data / "orders-0" / MISSING_START_FILE).unlink()
    sound = segment(data, 0).read_bytes()
    segment(data, 0).write_bytes(sound[:65] + b"\xff\xfe" + sound[67:])
    code, output = doctor(data, "--repair", "lossless", "--copy-from", other / "orders-0")
    assert (code, segment(data, 0).read_bytes(), "offsets 0 to" in output.partition("taken")[0][-40:]) == (
        1,
        sound,
        False,
    )
    (left,) = (one for one in findings(data) if one["severity"] == "damage")
    assert (left["what"], left["offset"]) == ("log-start", 0)
    assert is_of_earlier_release or left["loss"]["last_offset"] == bases[1] - 1


# Doctor's own backup


def test_no_file_of_doctors_backup_shares_its_bytes_with_the_log(data):
    zero(data, 40)
    segment(data, 90).with_suffix(".index").write_bytes(b"garbage!")
    corrupt = segment(data, 30).read_bytes()
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    (backup,) = backups(data)
    assert segment(backup, 30).read_bytes() == corrupt
    assert {path.stat().st_nlink for path in (data / "orders-0").iterdir()} == {1}


def test_doctor_backs_up_a_torn_segment_whole_before_it_truncates_it(data):
    forget_syncs(data)
    move_segments(data / "orders-0", data.parent / "gone", 0)
    served(data)
    forget_syncs(data)
    torn = segment(data, 180).read_bytes()[: -BATCH_BYTES // 2]
    segment(data, 180).write_bytes(torn)
    assert doctor(data, "--repair", "lossless")[0] == 0
    (backup,) = backups(data)
    saved = contents(backup)
    assert (served(data), saved[segment(backup, 180)], contents(backup)) == (ALL[30:199], torn, saved)


@pytest.mark.parametrize("mode", ["lossless", "drop-batches"])
def test_doctor_does_not_shorten_its_backup_of_a_replica_with_a_missing_start(tmp_path, mode):
    with replicas.filled() as stage:
        without_first_segment(stage, has_restarted=True)
        data = export(stage, 1, tmp_path)
    forget_syncs(data)
    last = max((data / "orders-0").glob("*.log"))
    last.write_bytes(torn := last.read_bytes()[:-5])
    doctor(data, "--repair", mode)
    (backup,) = backups(data)
    assert len(last.read_bytes()) < len(torn)
    assert (backup / "orders-0" / last.name).read_bytes() == torn


def test_a_segment_that_returns_from_the_quarantine_is_no_longer_linked_to_the_backup(data):
    zero(data, 140)
    assert doctor(data, "--repair", "truncate")[0] == 0
    doctor(data, "--repair", "drop-batches", "--copy-from", data / "orders-0")
    assert segment(data, 180).stat().st_nlink == 1


@pytest.mark.extended
def test_a_segment_that_is_put_into_a_merged_range_makes_no_repair_drop_intact_batches(tmp_path):
    data = tmp_path / "data"
    with serving(data, "log.cleaner.enable=false") as (_, wire):
        create(wire, cleanup_policy="compact", min_cleanable_dirty_ratio="0")
        append(wire, ALL)
        wire.ask(requests.set_config(2, TOPIC, "internal.segment.bytes", "1000000"), 1)
    old = segment(data, 30).read_bytes()
    with serving(data, *PROMPT):
        wait_until(lambda: segment(data, 0).exists() and not segment(data, 150).exists(), "compaction")
    assert served(data) == ALL
    segment(data, 30).write_bytes(old)
    for mode in ("drop-batches", "truncate"):
        code, output = doctor(data, "--repair", mode)
        assert (code, "move these away" in output) == (1, True)
    for path in (data / "orders-0").glob(f"{30:020d}.*"):
        path.unlink()
    assert served(data) == ALL


@pytest.mark.extended
def test_a_partition_whose_visible_files_were_replaced_by_an_older_copy_is_accepted(tmp_path):
    data = tmp_path / "data"
    with serving(data) as (_, wire):
        create(wire)
        append(wire, ALL[:100])
    copy = shutil.copytree(data / "orders-0", tmp_path / "copy", ignore=shutil.ignore_patterns(".*"))
    with serving(data) as (_, wire):
        append(wire, ALL[100:])
    for path in (data / "orders-0").glob("[!.]*"):
        path.unlink()
    shutil.copytree(copy, data / "orders-0", dirs_exist_ok=True)
    assert [doctor(data, "--repair", "lossless")[0] for _ in range(2)] == [1, 0]
    assert served(data) == ALL[:100]
