"""The commands of docs/guides/repair.md, on a real broker's directory."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from barnabas.protocol import messages as m
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import iter_batches
from barnabas.replica.hosted_partitions import HostedPartitions
from barnabas.storage.notes import segment_notes
from barnabas.system.disk import OsDisk
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.console import Visitor, console_broker
from harness.ports import reserved_port
from harness.threaded_broker import ThreadedBroker
from harness.waiting import retry, wait_until
from harness.wire import Wire
from tests.cluster import requests
from tests.cluster.stage import values_of

pytestmark = pytest.mark.extended

PAGE = Path(__file__).parents[2] / "docs/guides/repair.md"
CHECK, LOSSLESS, DROP, COPY_FROM, RESTORE, DUMP = re.findall(r"```sh\n(.*?)```", PAGE.read_text(), re.DOTALL)
VALUES = [b"value %02d" % number for number in range(30)]
PROMPT_CHECKPOINTS = ("log.flush.offset.checkpoint.interval.ms=50", "log.initial.task.delay.ms=0")
CONFIGS = {"internal.segment.bytes": "800", "retention.ms": "-1"}


def run(block, data):
    script = block.replace("/var/lib/barnabas", str(data)).replace("/var/backups", f"{data.parent}/backups")
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        ["sh", "-ec", script], env=os.environ | {"PATH": path}, capture_output=True, text=True, check=False
    )
    return done.returncode, done.stdout + done.stderr


def write(data, values, topics=("orders",)):
    with ThreadedBroker(data) as broker, Wire(broker.port) as wire:
        for topic in topics:
            if topic not in broker.topic_ids():
                wire.make_topic(topic, 1, **CONFIGS)
            for value in values:
                wire.append(topic, build_batch([value]))


def read(data, topic="orders"):
    """Return the values that a consumer gets, and the log end offset; None if the partition is offline."""
    with ThreadedBroker(data) as broker, Wire(broker.port) as wire:
        offset, values = broker.broker.services.logs.registry.get(topic, 0), []
        if offset is None:
            return None
        offset = offset.log_start_offset
        while records := wire.fetch(topic, offset).records:
            values += values_of(records)
            offset = [header.next_offset for _, header in iter_batches(records)][-1]
        return values, wire.end_offset(topic)


@pytest.fixture
def data(tmp_path):
    """A directory with 30 records in three segments, and a backup of the first 25."""
    write(tmp_path / "data", VALUES[:25])
    shutil.copytree(tmp_path / "data/orders-0", tmp_path / "backups/orders-0")
    write(tmp_path / "data", VALUES[25:])
    return tmp_path / "data"


def overwrite(path, position, content):
    with path.open("r+b") as file:
        file.seek(position)
        file.write(content)


def test_a_flipped_bit_is_restored_and_a_lost_segment_is_taken_from_a_copy(data):
    overwrite(data / f"orders-0/{20:020d}.log", 68, b"w")
    (data / f"orders-0/{10:020d}.log").unlink()
    assert read(data) is None
    code, output = run(LOSSLESS, data)
    assert (code, "not repaired" in output, "offsets 10 to 19 are missing" in output) == (1, True, True), (
        output
    )
    assert run(COPY_FROM, data)[0] == 0
    assert run(CHECK, data)[0] == 0
    assert read(data) == (VALUES, 30)


def test_dropped_batches_stay_in_the_quarantine(data):
    overwrite(data / f"orders-0/{0:020d}.log", 76 + 60, b"corrupt")
    assert run(DROP, data)[0] == 0
    assert read(data) == ([VALUES[0], *VALUES[2:]], 30)
    assert "CRC of the batch at offset 1 is wrong" in run(DUMP, data)[1]


@pytest.mark.parametrize("before", ["deleted records", "no directory"])
def test_a_restore_resets_the_log_start_and_cleaner_offsets_and_reuses_no_offset(data, before):
    with ThreadedBroker(data) as broker:
        assert not requests.result(broker.ask(requests.delete_records("orders", 27), 2)).error_code
    (data / "cleaner-offset-checkpoint").write_text("0\n1\norders 0 20\n")
    if before == "no directory":
        shutil.rmtree(data / "orders-0")
        assert read(data) is None
    code, output = run(RESTORE, data)
    assert code == 0, output
    assert "may delete" not in output  # only the old directory has the records after the backup
    assert ("only copy of newer records" in output) == (before != "no directory")
    assert "orders 0 20" not in (data / "cleaner-offset-checkpoint").read_text()
    assert read(data) == (VALUES[:25], 30)


def test_a_copy_that_is_put_in_place_by_hand_is_accepted(data):
    shutil.rmtree(data / "orders-0")
    shutil.copytree(data.parent / "backups/orders-0", data / "orders-0")
    (data / "cleaner-offset-checkpoint").write_text("0\n1\norders 0 20\n")
    assert [run(LOSSLESS, data)[0] for _ in range(2)] == [1, 0]
    assert "orders 0 20" not in (data / "cleaner-offset-checkpoint").read_text()
    assert read(data) == (VALUES[:25], 30)


def test_another_clusters_partition_is_never_adopted(data, tmp_path):
    write(tmp_path / "other", [b"foreign"] * 30)
    shutil.rmtree(tmp_path / "backups/orders-0")
    shutil.copytree(tmp_path / "other/orders-0", tmp_path / "backups/orders-0")
    for command in (RESTORE, COPY_FROM):
        (data / f"orders-0/{0:020d}.index").unlink(missing_ok=True)
        code, output = run(command, data)
        assert (code, "not known to be this orders-0" in output) == (2, True), output
    (data / "orders-0").rename(tmp_path / "own")
    shutil.copytree(tmp_path / "other/orders-0", data / "orders-0")
    assert (run(DROP, data)[0], read(data)) == (1, None)


def test_two_swapped_topics_stay_offline_until_they_are_swapped_back(tmp_path):
    def swap():
        for source, target in (("a-0", "c"), ("b-0", "a-0"), ("c", "b-0")):
            (tmp_path / "data" / source).rename(tmp_path / "data" / target)

    write(tmp_path / "data", [b"a"], ["a"])
    write(tmp_path / "data", [b"b"], ["b"])
    swap()
    assert (run(LOSSLESS, tmp_path / "data")[0], read(tmp_path / "data", "a")) == (1, None)
    swap()
    assert [read(tmp_path / "data", topic) for topic in "ab"] == [([b"a"], 1), ([b"b"], 1)]


def test_damage_that_the_metadata_snapshot_covers_is_repaired_without_loss(data):
    with ThreadedBroker(data) as broker, Wire(broker.port) as wire:
        wire.make_topic("large", 1500)  # so that shutdown writes a snapshot
        wire.delete_topic("large")
    write(data, [b"later"], ["later"])
    overwrite(data / f"__cluster_metadata-0/{0:020d}.log", 300, bytes(200))
    code, output = run(LOSSLESS, data)
    assert code == 0, output
    assert (read(data), read(data, "later")) == ((VALUES, 30), ([b"later"], 1))


def test_what_the_scrub_finds_shows_in_the_log_the_metrics_the_health_check_and_the_console(data):
    overwrite(data / f"orders-0/{0:020d}.log", 76 + 60, b"corrupt")
    with (data / f"orders-0/{20:020d}.log").open("ab") as segment:
        segment.write(b"torn" * 25)
    with reserved_port() as port:
        overrides = {
            "log.dirs": str(data),
            "log.initial.task.delay.ms": "0",
            "metrics.listener": f"127.0.0.1:{port}",
        }
        with console_broker(data.parent / "broker", overrides) as broker, Wire(broker.port) as wire:
            wait_until(lambda: "orders-0 is corrupt" in broker.log_path.read_text(), "the scrub")
            assert (values_of(wire.fetch("orders", 0).records), wire.fetch("orders", 1).error_code) == (
                VALUES[:1],
                2,
            )
            metrics, console = Visitor(f"http://127.0.0.1:{port}"), Visitor(broker.url)
            status, health = retry(lambda: metrics("/health/ready"), ConnectionError)
            assert (status, json.loads(health)["damaged_partitions"]) == (200, 1)
            samples = metrics("/metrics")[1].splitlines()
            assert {"barnabas_damaged_logs 1.0", "barnabas_quarantined_bytes 100.0"} <= set(samples)
            page = retry(lambda: console("/"), ConnectionError)[1]
            assert ("Partition orders-0 is damaged" in page, "removed 100 bytes" in page) == (True, True)
            broker.kill()


@pytest.mark.parametrize("lost", ["00000000000000000000.*", "*.log"])
def test_a_lost_first_segment_is_taken_from_a_copy(data, lost):
    shutil.rmtree(data.parent / "backups/orders-0")
    shutil.copytree(data / "orders-0", data.parent / "backups/orders-0")
    for path in (data / "orders-0").glob(lost):
        path.unlink()
    assert read(shutil.copytree(data, data.parent / "other")) == (
        None if lost == "*.log" else (VALUES[10:], 30)
    )
    code, output = run(COPY_FROM, data)
    assert (code, read(data)) == (0, (VALUES, 30)), output


def copy_as_after_a_crash(data, target):
    return shutil.copytree(
        data, target, ignore=shutil.ignore_patterns("*.sock", "*.tmp", ".barnabas-reserve*")
    )


@pytest.mark.parametrize("lost", ["orders-0", "orders-0*"], ids=["the deleted log is left", "alone"])
@pytest.mark.parametrize("ending", ["crash", "shutdown"])
def test_a_recreated_topic_with_a_lost_directory_stays_offline(data, tmp_path, ending, lost):
    points = data / "recovery-point-offset-checkpoint"
    with ThreadedBroker(data, *PROMPT_CHECKPOINTS) as broker, Wire(broker.port) as wire:
        wire.delete_topic("orders")
        wire.make_topic("orders", 1, **{"flush.messages": "1"})
        wire.append("orders", build_batch([b"new"]))
        wait_until(lambda: "orders 0 +0\n" in points.read_text(), "the checkpoint")
        left = copy_as_after_a_crash(data, tmp_path / "crashed") if ending == "crash" else data
    assert list(left.glob("orders-0.*-delete"))
    for path in left.glob(lost):
        shutil.rmtree(path)
    code, output = run(CHECK, left)
    assert (code, "is missing" in output, read(left)) == (1, True, None), output


@pytest.mark.parametrize("partition", [0, 1], ids=["created", "added"])
def test_an_interrupted_recreation_is_not_taken_for_a_lost_directory(tmp_path, monkeypatch, partition):
    data, crashed, apply_delta = tmp_path / "data", tmp_path / "crashed", HostedPartitions.apply_delta
    with ThreadedBroker(data) as broker, Wire(broker.port) as wire:
        wire.make_topic("orders", 2)
        wire.produce_values("orders", [b"old"], partition)

    def crash_first(partitions, delta):
        if any(number == partition for _, number in delta.partitions_changed):
            copy_as_after_a_crash(data, crashed)
        return apply_delta(partitions, delta)

    with ThreadedBroker(data) as broker, Wire(broker.port) as wire:
        if partition == 0:
            monkeypatch.setattr(HostedPartitions, "_delete_all", lambda _: (yield))  # a slow deletion
        wire.delete_topic("orders")
        monkeypatch.setattr(HostedPartitions, "apply_delta", crash_first)
        wire.make_topic("orders", 1)
        growth = m.CreatePartitionsRequestCreatePartitionsTopic(name="orders", count=2, assignments=None)
        wire.ask(m.CreatePartitionsRequest(topics=[growth], timeout_ms=5000), 3)
    monkeypatch.undo()
    for path in crashed.glob("*-delete"):
        shutil.rmtree(path)
    assert not (crashed / f"orders-{partition}").exists()
    assert "is missing" not in run(CHECK, crashed)[1]
    with ThreadedBroker(crashed) as broker, Wire(broker.port) as wire:
        assert wire.produce_values("orders", [b"new"], partition) == 0


def test_the_log_of_a_topic_that_the_metadata_forgot_is_used_again(data, tmp_path):
    write(tmp_path / "new", [])
    shutil.rmtree(tmp_path / "new/orders-0")
    shutil.copytree(data / "orders-0", tmp_path / "new/orders-0")
    (tmp_path / "new/orders-0/partition.metadata").unlink()
    code, output = run(LOSSLESS, tmp_path / "new")
    assert (code, read(tmp_path / "new")) == (0, (VALUES, 30)), output


def test_doctor_counts_and_puts_back_the_records_of_an_interrupted_copy(data):
    folder = data / "orders-0"
    start = (folder / f"{0:020d}.log").read_bytes()[: 2 * len(build_batch([VALUES[0]]))]
    overwrite(folder / f"{10:020d}.log", 67, b"w")  # one bit of the value
    for path in folder.glob("0*"):
        path.rename(f"{path}.1.quarantine") if path.suffix == ".log" else path.unlink()
    (folder / f"{0:020d}.log").write_bytes(start)
    (data / "recovery-point-offset-checkpoint").write_text("0\n1\norders 0 2\n")
    (data / "replication-offset-checkpoint").unlink()
    (folder / ".barnabas-synced").unlink(missing_ok=True)
    finished = shutil.copytree(data, data.parent / "finished")
    (folder / ".barnabas-copying").touch()
    code, output = run(CHECK, data)
    assert (code, "28 records up to offset 29 exist only" in output, "may delete" in output) == (
        1,
        True,
        False,
    )
    code, output = run(LOSSLESS, data)
    assert (code, read(data)) == (0, (VALUES, 30)), output

    run(LOSSLESS, finished)
    assert f"--copy-from {finished}/orders-0" in run(CHECK, finished)[1]
    code, output = run(COPY_FROM.replace("/var/backups", "/var/lib/barnabas"), finished)
    assert (code, read(finished)) == (0, (VALUES, 30)), output


def test_doctor_reports_and_fills_the_empty_segment_that_stands_for_deleted_ones(data):
    folder = data / "orders-0"
    shutil.copytree(folder, data.parent / "backups/orders-0", dirs_exist_ok=True)
    for path in folder.glob(f"{0:020d}.*"):
        path.write_bytes(b"")
    (folder / ".barnabas-damaged").write_text("0:-1\n")
    segment_notes.write_segments(OsDisk(), str(folder), [segment_notes.SegmentNote(0, 0, 10, 0)])
    code, output = run(CHECK, data)
    assert (code, "offsets 0 to 9 are missing" in output) == (1, True), output
    code, output = run(COPY_FROM, data)
    assert (code, read(data)) == (0, (VALUES, 30)), output


def test_a_running_broker_restores_a_flipped_bit(data):
    sound = (path := data / f"orders-0/{10:020d}.log").read_bytes()
    with ThreadedBroker(data, "fetch.verify.crc=true") as broker, Wire(broker.port) as wire:
        overwrite(path, 67, b"w")  # one bit of the value
        wait_until(
            lambda: values_of(wire.fetch("orders", 10).records or b"")[:1] == VALUES[10:11], "the repair"
        )
    assert path.read_bytes() == sound


def test_doctor_and_startup_agree_that_zeros_after_a_closed_log_are_no_damage(data):
    with (data / f"orders-0/{20:020d}.log").open("ab") as file:
        file.write(bytes(4096))
    assert (run(CHECK, data)[0], read(data)) == (0, (VALUES, 30))


def test_a_metadata_snapshot_with_older_content_rolls_nothing_back(data):
    def snapshot_after(topic):
        with ThreadedBroker(data, "metadata.log.max.record.bytes.between.snapshots=1") as broker:
            with Wire(broker.port) as wire:
                wire.make_topic(topic, 1)
                before = set(data.glob("__cluster_metadata-0/*.checkpoint"))
                wire.make_topic(f"{topic}-too", 1)
            wait_until(lambda: set(data.glob("__cluster_metadata-0/*.checkpoint")) - before, "a snapshot")
        return max(data.glob("__cluster_metadata-0/*.checkpoint"))

    older = snapshot_after("first").read_bytes()
    snapshot_after("second").write_bytes(older)
    code, output = run(CHECK, data)
    assert (code, "content of an older snapshot" in output) == (1, True)
    with ThreadedBroker(data) as broker:
        assert {"first", "second", "second-too"} <= set(broker.topic_ids())


def test_doctor_and_startup_agree_that_an_interrupted_retention_is_no_damage(data):
    with BarnabasBroker(data.parent / "broker", data_dir=data) as broker:
        broker.kill()
    for path in (data / "orders-0").glob(f"{0:020d}.*"):
        path.rename(f"{path}.deleted")
    code, output = run(CHECK, data)
    assert (code, "should start there" in output, read(data)) == (0, False, (VALUES[10:], 30)), output


def test_doctor_takes_a_batch_from_a_copy_before_it_guesses_a_bit(data):
    sound = (path := data / f"orders-0/{10:020d}.log").read_bytes()
    # This noise changes the CRC exactly as a flip of the bit before it would.
    noise = (crc32c(b"\1", 0) ^ crc32c(b"\0", 0)).to_bytes(4, "little")
    overwrite(path, 68, bytes(a ^ b for a, b in zip(sound[68:72], noise, strict=True)))
    assert "other corruption does so once in" in run(CHECK, data)[1]
    assert (run(COPY_FROM, data)[0], path.read_bytes()) == (0, sound)


@pytest.mark.parametrize("mode", ["drop-batches", "truncate"])
def test_a_repair_of_one_partition_leaves_the_others_as_they_are(data, mode):
    write(data, VALUES, ["other", "gone"])
    shutil.rmtree(data / "gone-0")
    for topic in ("orders", "other"):
        overwrite(data / f"{topic}-0/{0:020d}.log", 76 + 60, b"corrupt")
    before = {path: path.read_bytes() for path in data.glob("other-0/*")}
    assert run(f"barnabas doctor {data} --repair {mode} --partition orders-0", data)[0] == 1
    assert {path: path.read_bytes() for path in data.glob("other-0/*")} == before
    assert read(data)[0] == (VALUES[:1] if mode == "truncate" else [VALUES[0], *VALUES[2:]])
    assert read(data, "gone") is None


@pytest.mark.parametrize(
    ("options", "code", "words"),
    [
        ("--partition orders-0", 2, "needs --repair"),
        ("--repair drop-batches --partition orders", 2, "no partition 'orders'"),
        ("--repair truncate --partition orders-0 --offsets 1-1", 2, "needs --repair drop-batches"),
        ("--repair drop-batches --partition orders-0 --offsets 2-1", 2, "takes a range"),
        ("--repair drop-batches --partition orders-0 --offsets 2-", 1, "not repaired"),
    ],
)
def test_a_repair_with_a_wrong_scope_gives_up_nothing(data, options, code, words):
    overwrite(segment := data / f"orders-0/{0:020d}.log", 76 + 60, b"corrupt")
    found, output = run(f"barnabas doctor {data} {options}", data)
    assert (found, words in output, b"corrupt" in segment.read_bytes()) == (code, True, True), output


@pytest.mark.skipif(not hasattr(os, "geteuid") or os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("command", [RESTORE, DROP], ids=["--restore", "drop-batches"])
def test_a_partition_that_root_brings_back_belongs_to_the_brokers_user(data, command):
    shutil.rmtree(data / "orders-0")
    for path in (data, *data.rglob("*")):
        os.chown(path, 1234, 1234)
    for path in (data.parent / "backups").rglob("*"):
        os.utime(path, (1, 1))
    assert run(command, data)[0] == 0
    assert [path for path in data.rglob("*") if path.stat().st_uid != 1234] == []
