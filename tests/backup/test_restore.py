"""`barnabas restore`: what it replaces, what it refuses, and what a failure or a kill leaves."""

import itertools
import json
import os
import random
import shutil
import subprocess
from contextlib import suppress

import pytest

from barnabas.controller.history import highest_epoch
from barnabas.operations.backup.restoring import restore
from barnabas.operations.backup.source import BackupError
from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.model import Reference, Schema
from barnabas.protocol import messages as m
from barnabas.server.broker import StartError
from barnabas.storage.backup_marks import MARK_FILE, RESTORING_FILE, read_mark
from barnabas.system.disk import OsDisk
from barnabas.tiered.purges import read_purges
from harness import kafka
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.console import Visitor
from harness.ports import reserved_port
from harness.releases import release_program
from harness.threaded_broker import ThreadedBroker
from harness.tiered import EARLIEST_LOCAL, TIERED, TieredWire, tiered_broker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.backup.support import BATCHES, COMMAND, assert_filled, fill, findings, run, take
from tests.support.mounts import small_ext4

slow, extended = pytest.mark.slow, pytest.mark.extended
KEEP = "log.retention.ms=-1"


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """A backup with the topics `t` and `empty`, and the broker's directory after it got the topic `later`."""
    folder = tmp_path_factory.mktemp("original")
    with ThreadedBroker(folder / "data", KEEP) as broker, Wire(broker.port) as wire:
        fill(wire, "t")
        wire.make_topic("empty")
        take([folder / "data"], folder / "backup")
        fill(wire, "later")
    return folder


@pytest.fixture
def data(original, tmp_path):
    return shutil.copytree(original / "data", tmp_path / "data")


@pytest.fixture
def backup(original, tmp_path):
    return shutil.copytree(original / "backup", tmp_path / "backup")


def put(backup, *paths, on_progress=lambda *_: None):
    return restore(str(backup), list(map(str, paths)), owner=None, on_progress=on_progress)


def contents(root):
    return {str(one.relative_to(root)): one.is_file() and one.read_bytes() for one in root.rglob("*")}


def topics_in(data):
    with ThreadedBroker(data, KEEP) as broker, Wire(broker.port) as wire:
        assert_filled(wire, "t")
        return set(broker.topic_ids())


def test_a_restore_keeps_the_replaced_data_and_the_backup_as_they_were(backup, data):
    old, saved = contents(data), contents(backup)
    done = run("restore", backup, data, "-o", "json")
    report = json.loads(done.stdout)
    assert [line.split(": ")[1] for line in done.stderr.splitlines()] == ["copying", "verifying", "syncing"]
    assert (report["partitions"], report["time_s"]) == (2, read_mark(OsDisk(), str(backup)).time_s)
    assert (report["removed_topics"], report["removed_groups"], report["warnings"]) == (["later"], [], [])
    (replaced,) = report["replaced"]
    assert (contents(data / replaced), contents(backup), findings(data)) == (old, saved, [])
    assert topics_in(data) == {"t", "empty"}


@extended
def test_the_replaced_data_can_be_restored_and_each_restore_moves_past_the_last(backup, data):
    def epoch():
        with ThreadedBroker(data, KEEP) as broker:
            return highest_epoch(broker.broker.image)

    (replaced,) = put(backup, data).replaced
    first = epoch()
    put(backup, data)
    put(replaced, data)  # the data that it replaces has never been started
    assert read_mark(OsDisk(), str(data)).replaced_epoch == first
    assert epoch() > first
    assert topics_in(data) == {"t", "empty", "later"}


def test_mistakes_are_refused_and_change_nothing(backup, data, tmp_path):
    (tmp_path / "home").mkdir()
    (tmp_path / "home/notes").touch()
    inside = shutil.copytree(backup, data / "inside")
    before = contents(tmp_path)
    for source, target, message in (
        (data, backup, "is itself a backup"),
        (backup, backup, "name another data directory"),
        (backup, backup / "t-0", "name another data directory"),
        (inside, data, "inside the data directory"),
        (backup, tmp_path / "home", "neither empty nor a data directory"),
        (backup, tmp_path / "home/notes", "not a directory"),
        (backup, tmp_path / "unmounted/data", "create or mount"),
        (tmp_path / "home", data, "not a backup"),
        (tmp_path / "missing", data, "not a directory"),
    ):
        with pytest.raises(BackupError, match=message):
            put(source, target)
    assert contents(tmp_path) == before
    shutil.rmtree(inside)
    with ThreadedBroker(data, KEEP):
        with pytest.raises(BackupError, match="stop the broker first"):
            put(backup, data)
        with pytest.raises(BackupError, match="barnabas backup"):
            put(data, tmp_path / "new")


@pytest.mark.parametrize("name", ["empty-0", "t-0", "__cluster_metadata-0", f"t-0/{2:020d}.log"])
def test_a_backup_that_has_lost_a_part_is_noticed_and_not_restored(backup, data, tmp_path, name):
    (backup / name).rename(tmp_path / "lost")
    old = contents(data)
    assert any(name.partition("/")[0] in finding for finding in findings(backup))
    for target in (data, tmp_path / "new"):
        with pytest.raises(BackupError, match=name.partition("/")[0]):
            put(backup, target)
    with pytest.raises(BackupError):
        take([backup], tmp_path / "new")
    assert (contents(data), (tmp_path / "new").exists()) == (old, False)


@extended
@pytest.mark.parametrize("stride", [5, pytest.param(1, marks=slow)])
def test_a_kill_at_any_step_leaves_the_old_data_the_new_or_a_refusal(original, tmp_path, stride):
    def dying(call):
        def die_or_call(*arguments, **options):
            if next(calls) == number:
                os._exit(9)
            return call(*arguments, **options)

        return die_or_call

    outcomes, old = set(), contents(original / "data")
    for number in itertools.count(0, stride):
        data, calls = shutil.copytree(original / "data", tmp_path / str(number)), itertools.count()
        if not (pid := os.fork()):
            with suppress(BaseException):
                os.rename, os.replace, os.rmdir = map(dying, (os.rename, os.replace, os.rmdir))
                put(original / "backup", data)
                os._exit(0)
            os._exit(1)
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        if status == 0:
            break
        assert status == 9
        try:
            outcomes.add(frozenset(topics_in(shutil.copytree(data, tmp_path / f"tried{number}"))))
        except StartError as error:
            outcomes.add("refused" if "did not finish" in str(error) else str(error))
        is_unfinished = not (data / MARK_FILE).exists() or (data / RESTORING_FILE).exists()
        (replaced,) = put(original / "backup", data).replaced
        assert findings(data) == []
        folders = [data / replaced] if is_unfinished else data.glob("__barnabas_replaced*")
        assert old in map(contents, folders)
    assert outcomes - {frozenset(("t", "empty"))} == {frozenset(("t", "empty", "later")), "refused"}


@extended
@pytest.mark.parametrize("separate", [False, True])
def test_all_of_a_brokers_directories_are_restored_together(tmp_path, separate):
    roots = [tmp_path / "one", tmp_path / "two"]
    with ThreadedBroker(",".join(map(str, roots)), KEEP) as broker, Wire(broker.port) as wire:
        fill(wire, "t", 2)
        take(roots[:1], tmp_path / "backup", separate=separate)
        fill(wire, "later", 2)
    if separate:
        with pytest.raises(BackupError, match="has 2 directories"):
            put(tmp_path / "backup", roots[0])
    replaced, _ = put(tmp_path / "backup", *roots).replaced
    with ThreadedBroker(",".join(map(str, roots)), KEEP) as broker, Wire(broker.port) as wire:
        assert set(broker.topic_ids()) == {"t"}
        assert_filled(wire, "t", 0)
        assert_filled(wire, "t", 1)
    assert findings(*roots) == list(tmp_path.glob(f"[ot]*/{MARK_FILE}")) == []
    put(replaced, *roots)
    with ThreadedBroker(",".join(map(str, roots)), KEEP) as broker, Wire(broker.port) as wire:
        assert_filled(wire, "later", 0)
        assert_filled(wire, "later", 1)


@slow
def test_a_copy_without_hidden_files_begins_one_new_history(data, tmp_path):
    def produce(wire, producer_id):
        batch = build_batch([b"value"], producer_id=producer_id, producer_epoch=0, base_sequence=0)
        assert wire.produce("empty", batch).error_code == 0

    request, copy = m.InitProducerIdRequest(transactional_id=None), tmp_path / "copy"
    with ThreadedBroker(data, KEEP) as broker, Wire(broker.port) as wire:
        take([data], tmp_path / "backup")
        survivor = wire.ask(request, 4).producer_id
    subprocess.run("mkdir copy && cp -a backup/* copy", shell=True, cwd=tmp_path, check=True)
    assert findings(copy) == []
    with ThreadedBroker(copy, KEEP) as broker, Wire(broker.port) as wire:
        produce(wire, survivor)
        produce(wire, wire.ask(request, 4).producer_id)
        assert wire.end_offset("empty") == 2
        assert_filled(wire, "t")
    assert read_mark(OsDisk(), str(copy)) is None


@slow
def test_removed_groups_and_topics_are_named_as_far_as_they_can_be_read(data, tmp_path):
    def commit(group_id):
        partition = m.OffsetCommitRequestOffsetCommitRequestPartition(committed_offset=1)
        topic = m.OffsetCommitRequestOffsetCommitRequestTopic(name="t", partitions=[partition])
        request = m.OffsetCommitRequest(group_id=group_id, topics=[topic])
        wait_until(lambda: not wire.ask(request, 7).topics[0].partitions[0].error_code, "a commit")

    backup = tmp_path / "backup"
    with ThreadedBroker(data, KEEP, "offsets.topic.num.partitions=1") as broker, Wire(broker.port) as wire:
        wire.ask(m.FindCoordinatorRequest(coordinator_keys=["any"]), 4)
        commit("kept")
        take([data], backup)
        wire.make_topic("newest")
        for group_id in ("new\n", "kept", "deleted"):
            commit(group_id)
        assert wire.ask(m.DeleteGroupsRequest(groups_names=["deleted"]), 2).results[0].error_code == 0
        join = {"rebalance_timeout_ms": 60_000, "subscribed_topic_names": ["t"], "topic_partitions": []}
        wire.ask(m.ConsumerGroupHeartbeatRequest(group_id="joined", member_id="one", **join), 1)
    lines = run("restore", backup, shutil.copytree(data, tmp_path / "whole")).stdout.splitlines()
    assert lines[3:-2] == ["  removed topic 'newest'", "  removed group 'joined'", "  removed group 'new\\n'"]
    assert "nothing expires for a day" in lines[-1]

    source = random.Random(1)
    for number in range(30):
        damaged = shutil.copytree(data, tmp_path / str(number))
        shutil.rmtree(damaged / "__cluster_metadata-0")
        (segment,) = damaged.glob("__consumer_offsets-0/*.log")
        content = bytearray(segment.read_bytes())
        position = source.randrange(len(content) // 2, len(content) - 20)
        content[position : position + 20] = source.randbytes(20)
        segment.write_bytes(content)
        done = put(backup, damaged)
        assert "new\n" in done.removed_groups
        assert [warning.partition(":")[0] for warning in done.warnings] == [
            "the removed topics are unknown",
            "the list of removed groups may be wrong",
        ]


@slow
def test_replacing_the_data_of_another_cluster_is_warned_about(backup, tmp_path):
    with ThreadedBroker(tmp_path / "other") as broker, Wire(broker.port) as wire:
        cluster_id = wire.ask(m.MetadataRequest(topics=[]), 12).cluster_id
    done = run("restore", backup, tmp_path / "other")
    assert done.returncode == 0
    assert f"but the replaced data to cluster {cluster_id}" in done.stderr
    assert put(backup, tmp_path / "other").warnings == put(backup, tmp_path / "new").warnings == []


@slow
def test_a_reference_to_version_1_of_a_new_subject_resolves(backup, data, tmp_path):
    def register(name, fields, references=()):
        text = json.dumps({"type": "record", "name": name, "fields": fields})
        return registry.register(name, Schema(type="AVRO", text=text, references=references))

    put(backup, data)
    with (
        reserved_port() as port,
        BarnabasBroker(
            tmp_path, overrides={"schema.registry.listener": f"127.0.0.1:{port}", "log.retention.ms": "-1"}
        ),
    ):
        registry = RegistryClient(f"http://127.0.0.1:{port}")
        first = register("Address", [])
        reference = Reference(name="Address", subject="Address", version=1)
        assert register("Customer", [{"name": "home", "type": "Address"}], (reference,)) > first > 100_000


@slow
@pytest.mark.timeout(600)
def test_the_mark_in_a_backup_of_release_0_10_0_is_honored(tmp_path):
    released, backup = release_program("464e570d", tmp_path / "release"), tmp_path / "backup"
    with BarnabasBroker(tmp_path, program=released) as broker, Wire(broker.port) as wire:
        fill(wire, "t")
        subprocess.run([*released, "backup", broker.data_dir, backup], check=True)
    subprocess.run([*COMMAND, "restore", backup, broker.data_dir], check=True)
    for data_dir in (broker.data_dir, backup):
        with BarnabasBroker(tmp_path, data_dir=data_dir) as other, Wire(other.port) as wire:
            assert_filled(wire, "t")
    assert broker.log_path.read_text().count("restored from the backup of 20") == 2


def test_a_hand_copy_of_a_backup_can_be_replaced(backup, original):
    assert len(put(original / "backup", backup).replaced) == 1


@extended
def test_a_plain_copy_gets_a_mark(data, tmp_path):
    put(data, tmp_path / "new")
    assert read_mark(OsDisk(), str(tmp_path / "new")).logs == (
        "__cluster_metadata-0", "empty-0", "later-0", "t-0",
    )  # fmt: skip
    assert read_mark(OsDisk(), str(data)) is None


@slow
def test_a_mount_point_is_restored_from_a_read_only_volume_for_its_owner(backup, tmp_path):
    mount = tmp_path / "mount"
    mount.mkdir()
    with small_ext4(mount, 64, 1000):
        subprocess.run(["mount", "--bind", "-o", "ro", backup, backup], check=True)
        try:
            assert "no such user" in run("restore", backup, mount, "--owner", "no-such-user").stderr
            assert run("restore", backup, mount, "--owner", "10001:10002").returncode == 0
            assert "the files belong to 10001" in run("restore", backup, mount).stdout
        finally:
            subprocess.run(["umount", backup], check=True)
        files = [mount, *(one for one in mount.rglob("*") if not one.is_relative_to(mount / "lost+found"))]
        assert {(one.stat().st_uid, one.stat().st_gid) for one in files} == {(10001, 10002)}
        assert topics_in(mount) == {"t", "empty"}


@extended
def test_a_restored_broker_knows_what_was_purged_before_the_backup(tmp_path):
    with tiered_broker(tmp_path) as broker:
        with TieredWire(broker.port) as wire:
            wire.make_topic("t", **TIERED | {"internal_segment_bytes": "2000"})
            assert {wire.produce("t", batch).error_code for batch in BATCHES[:3]} == {0}
            wait_until(lambda: wire.lookup("t", EARLIEST_LOCAL).offset == 2, "uploads")
            wire.delete_records("t", 2)
        take([broker.data_dir], tmp_path / "backup")
        broker.stop()
        put(tmp_path / "backup", broker.data_dir)
        assert list(read_purges(OsDisk(), str(broker.data_dir)).values()) == [2]


@extended
def test_uploads_go_on_although_the_remote_tier_has_a_later_leader_epoch(tmp_path):
    def append(batches, local_start):
        with TieredWire(broker.port) as wire:
            assert {wire.produce("t", batch).error_code for batch in batches} == {0}
            wait_until(lambda: wire.lookup("t", EARLIEST_LOCAL).offset == local_start, "uploads")
            return list(wire.scan("t"))

    with tiered_broker(tmp_path) as broker:
        with TieredWire(broker.port) as wire:
            wire.make_topic("t", **TIERED | {"internal_segment_bytes": "2000"})
        append(BATCHES[:3], 2)
        take([broker.data_dir], tmp_path / "backup")
        for _ in range(3):
            broker.kill()
            broker.start()
        append(BATCHES[:4], 6)
        broker.stop()
        put(tmp_path / "backup", broker.data_dir)
        broker.start()
        assert append(BATCHES[3:], 8) == [batch[16:] for batch in BATCHES]


@pytest.mark.repeats(cases=1)
@extended
@pytest.mark.parametrize("has_schemas", [True, False])
def test_a_schema_id_that_the_backup_lacks_is_never_issued_again(tmp_path, has_schemas):
    def register(name):
        text = json.dumps({"type": "record", "name": name, "fields": []})
        return RegistryClient(url).register(name, Schema(type="AVRO", text=text))

    with (
        reserved_port() as port,
        BarnabasBroker(tmp_path, overrides={"schema.registry.listener": f"127.0.0.1:{port}"}) as broker,
    ):
        url, lost = f"http://127.0.0.1:{port}", []
        kept = register("Kept") if has_schemas else None
        take([broker.data_dir], tmp_path / "backup")
        for history in "ABC":
            ids = [register(f"{history}{number}") for number in range(20)]
            assert set(ids).isdisjoint(lost)
            for schema_id in lost[::10]:
                assert Visitor(url)(f"/schemas/ids/{schema_id}")[0] == 404
            assert not has_schemas or register("Kept") == kept
            lost += ids
            broker.stop()
            put(tmp_path / "backup", broker.data_dir)
            broker.start()


@slow
@pytest.mark.timeout(600)
@pytest.mark.java
def test_apache_kafka_continues_a_new_history(backup, data, tmp_path):
    (replaced,) = put(backup, data).replaced
    with ThreadedBroker(data, KEEP) as broker:
        epoch = highest_epoch(broker.broker.image)
    old = contents(data / replaced)
    other = kafka.running(tmp_path, data_dir=data, overrides={"log.retention.ms": "-1"})
    with other as started, TieredWire(started.port) as wire:
        assert_filled(wire, "t")
        wire.append("t", BATCHES[0])
        assert epoch <= wire.lookup("t", -1).leader_epoch < epoch + 10
    assert old.items() <= contents(data / replaced).items()
    put(replaced, data)
    assert topics_in(data) == {"t", "empty", "later"}


@slow
@pytest.mark.timeout(600)
def test_a_backup_of_release_0_9_0_is_restored_and_marked(tmp_path):
    program, backup = release_program("36c4382e", tmp_path / "release"), tmp_path / "backup"
    with BarnabasBroker(tmp_path, program=program) as broker, Wire(broker.port) as wire:
        fill(wire, "t")
        subprocess.run([*program, "backup", broker.data_dir, backup], check=True)
    put(backup, broker.data_dir)
    with BarnabasBroker(tmp_path) as broker, Wire(broker.port) as wire:
        assert_filled(wire, "t")
    assert "restored from the backup of 20" in broker.log_path.read_text()


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("name", [".snapshot", ".velero", ".zfs"])
def test_what_a_new_volume_holds_stays_in_its_place(backup, tmp_path, name):
    for volume in (tmp_path / "restored", tmp_path / "new"):
        (volume / name / "hourly").mkdir(parents=True)
    restore(str(backup), [str(tmp_path / "restored")], owner=None, on_progress=lambda *_: None)
    for volume in (tmp_path / "restored", tmp_path / "new"):
        with ThreadedBroker(volume, KEEP):
            pass
        assert (findings(volume), (volume / name / "hourly").is_dir()) == ([], True)
