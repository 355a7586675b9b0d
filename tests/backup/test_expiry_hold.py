"""What a command puts back does not expire for a day."""

import json
import shutil
import time
from random import Random

import pytest

from barnabas.net import local_client
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from barnabas.storage.expiry_hold_file import read_holds, request_hold
from barnabas.system.disk import OsDisk
from harness.batches import build_batch
from harness.cluster import topic_request
from harness.tiered import EARLIEST_LOCAL, TIERED, TieredWire, tiered_broker
from harness.waiting import wait_until
from tests.backup.support import take
from tests.cluster import requests
from tests.damage.files_on_disk import PROMPT, TOPIC, append, create, doctor, read, run, segment, serving
from tests.damage.world import ROOT, Standalone
from tests.support.globbing import files

HOLD_FILE, DAY_MS = "barnabas-expiry-hold", 86_400_000
ALL, TOPIC_RESOURCE = list(range(200)), 2


# The hold itself, on a simulated clock


@pytest.fixture
def world():
    with Standalone() as made:
        made.stop(1)
        made.settings |= {"offsets.retention.minutes": 1, "offsets.retention.check.interval.ms": 1000}
        made.settings |= {"log.retention.check.interval.ms": 1000}
        made.disks[1].open(f"{ROOT}/{HOLD_FILE}", create=True).close()
        made.start(1)
        made.create()
        made.write()
        made.call("orders", requests.set_config(TOPIC_RESOURCE, "orders", "retention.ms", "1"))
        yield made


def kept(world):
    """Return whether the old records, the superseded records and the committed offset are still there."""
    has_offset = bool(world.call("__consumer_offsets", requests.offsets_of("group")).topics)
    return [world.offset("orders", -2) == 0, len(world.records("table")) == 12, has_offset]


def wait_while_stopped(world, duration_ms):
    world.stop(1)
    world.clock.advance_ms(duration_ms)
    world.now_ms = world.clock.monotonic_ms()
    world.start(1)
    world.run_for(6000)


def test_nothing_expires_for_a_day_and_the_log_names_the_topics_at_risk(world, caplog):
    wait_while_stopped(world, DAY_MS - 60_000)
    assert kept(world) == [True] * 3
    assert "these topics will then lose records: orders (retention), table (compaction)" in caplog.text
    world.run_for(60_000)
    assert (kept(world), world.disks[1].exists(f"{ROOT}/{HOLD_FILE}")) == ([False] * 3, False)


@pytest.mark.extended
def test_deleting_the_file_ends_the_hold_and_a_raised_retention_takes_a_topic_off_the_list(world):
    wait_while_stopped(world, 120_000)
    world.call("orders", requests.set_config(TOPIC_RESOURCE, "orders", "retention.ms", "-1"))
    world.run_for(6000)
    assert "lose records: table (compaction);" in str(world.services(1).timeline.hold)
    world.disks[1].unlink(f"{ROOT}/{HOLD_FILE}")
    world.run_for(7000)
    assert kept(world) == [True, False, False]


@pytest.mark.extended
def test_the_day_begins_at_the_first_startup_and_again_when_the_file_is_touched(world):
    world.stop(1)
    world.disks[1].open(f"{ROOT}/{HOLD_FILE}").truncate(0)
    world.clock.advance_ms(3 * DAY_MS)
    world.now_ms = world.clock.monotonic_ms()
    world.start(1)
    wait_while_stopped(world, DAY_MS // 2)
    world.disks[1].set_mtime_ms(f"{ROOT}/{HOLD_FILE}", world.clock.wall_ms())
    wait_while_stopped(world, DAY_MS - 60_000)
    assert kept(world) == [True] * 3


@pytest.mark.extended
def test_neither_a_step_of_the_clock_nor_a_full_disk_ends_the_hold(world, monkeypatch, caplog):
    world.clock.set_wall_ms(world.clock.wall_ms() + 2 * DAY_MS)
    world.run_for(11_000)
    world.clock.set_wall_ms(world.clock.wall_ms() - 2 * DAY_MS)
    monkeypatch.setattr(world.disks[1], "space", lambda _: (10**9, 1000))
    wait_while_stopped(world, 1000)
    assert world.offset("orders", -2) == 0
    world.services(1).logs.directories[0].is_full = True
    world.run_for(6000)
    assert "no retention frees the full disk, because expiry is on hold" in caplog.text


@pytest.mark.extended
@pytest.mark.parametrize("content", [b"9" * 20, b"-1", b"\xff\xfe\r\x00\n\x00", b"hold\r\n", bytes(4096)])
def test_a_file_with_any_other_content_holds_for_one_day(world, content):
    world.disks[1].open(f"{ROOT}/{HOLD_FILE}").write_at(0, [content])
    wait_while_stopped(world, 120_000)
    assert kept(world) == [True] * 3
    wait_while_stopped(world, DAY_MS // 2)  # a whole day of downtime would begin a hold of its own
    wait_while_stopped(world, DAY_MS // 2)
    assert world.services(1).timeline.hold is None


@pytest.mark.extended
def test_a_purge_and_the_deletion_of_a_topic_still_work(world):
    world.delete_records(5)
    world.ask(1, m.DeleteTopicsRequest(topics=[m.DeleteTopicsRequestDeleteTopicState(name="table")]))
    world.ask(1, topic_request("new", [(1,)]))
    world.run_for(6000)
    assert (world.offset("orders", -2), "table" in str(world.services(1).timeline.hold)) == (5, False)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("orders-0", [True, False, False]),
        ("table-0", [False, True, False]),
        ("__consumer_offsets-0", [False, False, True]),
    ],
)
def test_a_hold_covers_only_the_partitions_that_it_names(world, name, expected):
    world.stop(1)
    world.disks[1].unlink(f"{ROOT}/{HOLD_FILE}")
    request_hold(world.disks[1], ROOT, name)
    world.start(1)
    wait_while_stopped(world, 120_000)
    assert kept(world) == expected
    assert f"only for {name};" in str(world.services(1).timeline.hold)
    for _ in range(2):  # one downtime of over a day would be held back for an hour
        wait_while_stopped(world, DAY_MS // 2)
    assert (kept(world), world.disks[1].exists(f"{ROOT}/{HOLD_FILE}")) == ([False] * 3, False)


@pytest.mark.extended
def test_a_later_hold_on_a_partition_neither_ends_nor_extends_that_of_the_broker(world):
    wait_while_stopped(world, DAY_MS // 2)
    request_hold(world.disks[1], ROOT, "orders-0")
    wait_while_stopped(world, 1000)
    assert kept(world) == [True] * 3
    wait_while_stopped(world, DAY_MS // 2)
    assert kept(world) == [True, False, False]


@pytest.mark.parametrize(
    ("content", "names"),
    [
        (b"", {""}),
        (b"1700000000000\n", {""}),
        (b"2027-01-14\n", {""}),
        (b"partition a-0\r\n\r\n partition  b.c-12 1700000000000 \r\n", {"a-0", "b.c-12"}),
        (b"partition a-0\npartition b\n", {"a-0", ""}),
        ("partition a-0\n".encode("utf-8-sig"), {""}),
        ("partition a-0\n".encode("utf-16"), {""}),
    ],
)
def test_a_line_that_names_no_partition_holds_the_whole_broker(tmp_path, content, names):
    (tmp_path / HOLD_FILE).write_bytes(content)
    assert set(read_holds(OsDisk(), str(tmp_path / HOLD_FILE), 1_700_000_000_000)) == names


def test_any_content_is_read_as_some_hold(tmp_path):
    chance, words = (
        Random(0),
        [b"partition", b" ", b"a-0", b"-", b"1" * 25, b"7", b"\n", b"\xff", b"\0", b"all"],
    )
    for _ in range(300):
        (tmp_path / HOLD_FILE).write_bytes(b"".join(chance.choices(words, k=chance.randrange(9))))
        assert read_holds(OsDisk(), str(tmp_path / HOLD_FILE), 0)


# The commands that begin it


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """A broker's directory and its backup, whose records are all past retention.ms."""
    folder = tmp_path_factory.mktemp("original")
    with serving(folder / "data") as (_, wire):
        create(wire, retention_ms="1")
        append(wire, ALL)
        take([folder / "data"], folder / "backup")
    return folder


def assert_held(data):
    """Wait until retention has looked at the topic, and check that it has deleted nothing."""
    with serving(data, *PROMPT) as (broker, wire):

        def is_checked():
            health = local_client.ask(local_client.socket_path(str(data)), "health", timeout_s=60)
            assert health["ready"]
            return "orders (retention)" in json.dumps(health["problems"]) or wire.fetch(TOPIC, 0).error_code

        wait_until(is_checked, "a retention check")
        assert read(broker, wire) == ALL


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("command", ["restore", "--restore", "--copy-from", "cp"])
def test_each_way_to_put_records_back_holds_expiry(original, tmp_path, command):
    data, backup = shutil.copytree(original / "data", tmp_path / "data"), original / "backup"
    segment(data, 30).unlink()
    if command == "cp":
        data = shutil.copytree(backup, tmp_path / "copy")
    elif command == "restore":
        assert "nothing expires for a day" in run("restore", backup, data, "-q")[1]
    else:
        mode = ["--repair", "lossless"] if command == "--copy-from" else []
        assert "nothing expires for a day" in doctor(data, *mode, command, backup / "orders-0")[1]
    assert_held(data)


@pytest.mark.extended
@pytest.mark.parametrize("options", [["--restore"], ["--repair", "lossless", "--copy-from"]])
def test_other_topics_keep_expiring_after_a_repair(original, tmp_path, options):
    data = shutil.copytree(original / "data", tmp_path / "data")
    with serving(data) as (_, wire):
        wire.make_topic("clicks", retention_ms="1")
        wire.append("clicks", build_batch([b"click"]))
    segment(data, 30).unlink()
    assert doctor(data, *options, original / "backup" / "orders-0")[0] == 0
    with serving(data, *PROMPT) as (broker, wire):
        wait_until(lambda: wire.fetch("clicks", 0).error_code, "retention", timeout_s=20)
        assert read(broker, wire) == ALL


@pytest.mark.extended
def test_a_repair_that_puts_nothing_back_holds_nothing(original, tmp_path):
    data = shutil.copytree(original / "data", tmp_path / "data")
    segment(data, 30).unlink()
    assert (doctor(data, "--repair", "drop-batches")[0], (data / HOLD_FILE).exists()) == (0, False)


@pytest.mark.extended
def test_truncating_the_metadata_log_holds_expiry_because_it_undoes_configs(original, tmp_path):
    data = shutil.copytree(original / "data", tmp_path / "data")
    with serving(data) as (_, wire):
        wire.ask(requests.set_config(TOPIC_RESOURCE, TOPIC, "retention.ms", "-1"), 1)
    path = max((data / "__cluster_metadata-0").glob("*.log"))
    content = path.read_bytes()
    at = max(at for at, _ in iter_batches(content) if at < content.rindex(b"retention.ms"))
    path.write_bytes(content[:at] + bytes(80) + content[at + 80 :])
    assert "nothing expires for a day" in doctor(data, "--repair", "truncate")[1]
    assert (data / HOLD_FILE).read_bytes() == b"all\n"
    assert_held(data)


# Tiered topics

OLD = [
    build_batch([bytes([number]) * 3000], timestamp=int(time.time() * 1000) - 21 * DAY_MS)
    for number in range(12)
]


def problems(broker):
    return str(
        local_client.ask(local_client.socket_path(str(broker.data_dir)), "health", timeout_s=60)["problems"]
    )


@pytest.mark.extended
def test_restoring_an_old_backup_leaves_the_remote_tier_so_that_it_can_be_undone(tmp_path):
    with tiered_broker(tmp_path) as broker, TieredWire(broker.port) as wire:
        wire.make_topic("t", **TIERED)
        assert {wire.produce("t", batch).error_code for batch in OLD} == {0}
        wait_until(lambda: wire.lookup("t", EARLIEST_LOCAL).offset >= 9, "uploads")
    assert run("backup", broker.data_dir, tmp_path / "backup", "-q")[0] == 0
    remote = files(tmp_path, "store/**/*.log")
    report = json.loads(run("restore", tmp_path / "backup", broker.data_dir, "-q", "-o", "json")[1])
    with (
        tiered_broker(tmp_path, None, {"log.retention.ms": "1"}) as broker,
        TieredWire(broker.port) as wire,
    ):
        wait_until(
            lambda: "t (remote retention)" in problems(broker) or not files(tmp_path, "store/**/*.log"),
            "a round",
        )
        assert list(wire.scan("t")) == [batch[16:] for batch in OLD]
    assert set(remote) <= set(files(tmp_path, "store/**/*.log"))
    assert run("restore", *report["replaced"], broker.data_dir, "-q")[0] == 0
    with tiered_broker(tmp_path) as broker, TieredWire(broker.port) as wire:
        wait_until(lambda: wire.fetch("t", 0).records, "the manifest")
        assert list(wire.scan("t")) == [batch[16:] for batch in OLD]


@pytest.mark.extended
def test_restored_segments_are_served_although_the_remote_tier_has_expired_their_offsets(tmp_path):
    with tiered_broker(tmp_path) as broker, TieredWire(broker.port) as wire:
        wire.make_topic("t", **TIERED | {"local_retention_bytes": "-2"})
        assert {wire.produce("t", batch).error_code for batch in OLD} == {0}
        take([broker.data_dir], tmp_path / "backup")
        wait_until(lambda: len(files(tmp_path, "store/**/*.log")) == 3, "uploads")
        wire.delete_records("t", 6)
        wait_until(lambda: len(files(tmp_path, "store/**/*.log")) == 1, "the deletion")
    assert run("restore", tmp_path / "backup", broker.data_dir, "-q")[0] == 0
    with tiered_broker(tmp_path) as broker, TieredWire(broker.port) as wire:
        wait_until(
            lambda: "t (expired in the remote tier)" in problems(broker) or wire.fetch("t", 0).error_code,
            "a round",
        )
        assert list(wire.scan("t")) == [batch[16:] for batch in OLD]
        (broker.data_dir / HOLD_FILE).unlink()
        wait_until(lambda: wire.fetch("t", 0).error_code, "the end of the hold")


@pytest.mark.extended
def test_a_backup_from_while_tiering_was_off_deletes_no_remote_segment(tmp_path):
    def set_tiering(wire, value):
        request = requests.set_config(TOPIC_RESOURCE, "t", "remote.storage.enable", value)
        assert not wire.ask(request, 1).responses[0].error_code

    with tiered_broker(tmp_path) as broker, TieredWire(broker.port) as wire:
        wire.make_topic("t", **TIERED | {"remote_log_delete_on_disable": "true"})
        wait_until((broker.data_dir / "tiered-topics-checkpoint").exists, "the topic is known to be tiered")
        set_tiering(wire, "false")
        take([broker.data_dir], tmp_path / "backup")
        set_tiering(wire, "true")
        assert {wire.produce("t", batch).error_code for batch in OLD} == {0}
        wait_until(lambda: wire.lookup("t", EARLIEST_LOCAL).offset >= 9, "uploads")
    remote = files(tmp_path, "store/**/*.log")
    assert run("restore", tmp_path / "backup", broker.data_dir, "-q")[0] == 0
    with tiered_broker(tmp_path) as broker:
        wait_until(lambda: "t (remote.log.delete.on.disable)" in problems(broker), "a round")
    assert files(tmp_path, "store/**/*.log") == remote
