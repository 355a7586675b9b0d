"""Log directories of a running broker: full or missing disks, moves under load, and degraded startup.

Full and read-only disks are real mounts; where mounting is not allowed, those tests are skipped.
"""

import json
import os
import random
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from barnabas.protocol import messages
from barnabas.server.broker import StartError
from harness.broker import BarnabasBroker
from harness.threaded_broker import ThreadedBroker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.support.mounts import small_file_system

DEADLINE_S = 60
COORDINATOR_NOT_AVAILABLE = 15
NOT_COORDINATOR = 16
UNKNOWN_MEMBER_ID = 25
STORAGE_ERROR = 56
NO_LEADER = -1
TOPIC = "t"
PARTITIONS = 4


def two_directories(folder: Path, *overrides: str) -> ThreadedBroker:
    return ThreadedBroker(f"{folder / 'a'},{folder / 'b'}", *overrides)


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Callable[..., ThreadedBroker]]:
    running: list[ThreadedBroker] = []

    def begin(*overrides: str) -> ThreadedBroker:
        running.append(two_directories(tmp_path, *overrides))
        return running[-1]

    yield begin
    for one in running:
        one.stop()


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    mount = tmp_path / "b"
    mount.mkdir()
    with small_file_system(mount):
        yield mount


def create(peer: Wire, topic: str = TOPIC, partitions: int = PARTITIONS) -> None:
    peer.make_topic(topic, partitions)


def log_dirs_by_partition(peer: Wire) -> dict[tuple[str, int], str]:
    """The directory of each partition, ignoring future replicas."""
    told = peer.ask(messages.DescribeLogDirsRequest(topics=None), 5)
    return {
        (topic.name, one.partition_index): result.log_dir
        for result in told.results
        for topic in result.topics
        for one in topic.partitions
        if not one.is_future_key
    }


def directory_errors(peer: Wire) -> dict[str, int]:
    told = peer.ask(messages.DescribeLogDirsRequest(topics=[]), 5)
    return {Path(result.log_dir).name: result.error_code for result in told.results}


def partitions_in(peer: Wire, name: str) -> list[int]:
    found = log_dirs_by_partition(peer).items()
    return sorted(number for (topic, number), path in found if topic == TOPIC and Path(path).name == name)


def leaders(peer: Wire) -> dict[int, tuple[int, list[int]]]:
    """Leader and offline replicas of each partition."""
    wanted = [messages.MetadataRequestMetadataRequestTopic(name=TOPIC)]
    (topic,) = peer.ask(messages.MetadataRequest(topics=wanted), 9).topics
    return {one.partition_index: (one.leader_id, list(one.offline_replicas)) for one in topic.partitions}


def move(peer: Wire, number: int, path: Path) -> int:
    topic = messages.AlterReplicaLogDirsRequestAlterReplicaLogDirTopic(name=TOPIC, partitions=[number])
    wanted = messages.AlterReplicaLogDirsRequestAlterReplicaLogDir(path=str(path), topics=[topic])
    answer = peer.ask(messages.AlterReplicaLogDirsRequest(dirs=[wanted]), 2)
    return answer.results[0].partitions[0].error_code


def values(peer: Wire, number: int, offset: int = 0) -> list[bytes]:
    """Fetch a partition to its end, check that no offset is missing, and return each batch's body."""
    found: list[bytes] = []
    while True:
        wanted = messages.FetchRequestFetchPartition(
            partition=number, fetch_offset=offset, partition_max_bytes=1 << 20
        )
        topics = [messages.FetchRequestFetchTopic(topic=TOPIC, partitions=[wanted])]
        request = messages.FetchRequest(max_wait_ms=0, min_bytes=0, max_bytes=1 << 20, topics=topics)
        (partition,) = peer.ask(request, 12).responses[0].partitions
        assert partition.error_code == 0
        records = bytes(partition.records or b"")
        position = 0
        while position + 61 <= len(records):
            size = 12 + int.from_bytes(records[position + 8 : position + 12], "big")
            if position + size > len(records):
                break
            base = int.from_bytes(records[position : position + 8], "big")
            assert base == offset, "batches are in order, none is missing and none is there twice"
            offset = base + int.from_bytes(records[position + 23 : position + 27], "big") + 1
            found.append(records[position + 61 : position + size])
            position += size
        if not position:
            return found


def produce_with_retries(peer: Wire, number: int) -> None:
    """Produce with retries: a partition may be unavailable for a moment after startup."""
    wait_until(lambda: peer.produce_values(TOPIC, [b"w"], partition=number) == 0, "it is served")


# Disks that fail ---------------------------------------------------------------------------------


@pytest.mark.extended
def test_f43_a_full_disk_goes_offline_and_works_again_after_a_restart_with_more_space(
    start: Callable[..., ThreadedBroker], small_disk: Path
) -> None:
    running = start()
    peer = Wire(running.port)
    create(peer)
    full, fine = partitions_in(peer, "b"), partitions_in(peer, "a")
    assert len(full) == len(fine) == 2
    acknowledged = dict.fromkeys(range(PARTITIONS), 0)
    while True:
        error = peer.produce_values(TOPIC, [bytes(200_000)], partition=full[0])
        if error:
            break
        acknowledged[full[0]] += 1
    assert error == STORAGE_ERROR
    assert acknowledged[full[0]] > 10
    assert peer.produce_values(TOPIC, [b"v"], partition=full[1]) == STORAGE_ERROR
    for number in fine:
        assert peer.produce_values(TOPIC, [b"v"], partition=number) == 0
        acknowledged[number] += 1
    assert directory_errors(peer) == {"a": 0, "b": STORAGE_ERROR}
    wait_until(lambda: leaders(peer)[full[0]] == (NO_LEADER, [1]), "the metadata hear of it")
    assert leaders(peer)[full[1]] == (NO_LEADER, [1])
    assert leaders(peer)[fine[0]] == (1, [])
    create(peer, "later", 3)
    assert {
        Path(path).name for (topic, _), path in log_dirs_by_partition(peer).items() if topic == "later"
    } == {"a"}
    peer.close()
    running.stop()
    assert not (small_disk / ".kafka_cleanshutdown").exists()

    subprocess.run(["mount", "-o", "remount,size=32m", str(small_disk)], check=True)
    peer = Wire(start().port)
    assert directory_errors(peer) == {"a": 0, "b": 0}
    assert leaders(peer) == {number: (1, []) for number in range(PARTITIONS)}
    for number, count in acknowledged.items():
        assert len(values(peer, number)) == count
        assert peer.produce_values(TOPIC, [b"again"], partition=number) == 0
    peer.close()


@pytest.mark.extended
def test_f43_a_disk_that_became_read_only_goes_offline(
    start: Callable[..., ThreadedBroker], tmp_path: Path
) -> None:
    image, mount = tmp_path / "image", tmp_path / "b"
    mount.mkdir()
    image.write_bytes(bytes(16 << 20))
    for command in (["mkfs.ext4", "-q", str(image)], ["mount", "-o", "loop", str(image), str(mount)]):
        if shutil.which(command[0]) is None:
            pytest.skip(f"{command[0]} is missing")
        tried = subprocess.run(command, capture_output=True, text=True, check=False)
        if tried.returncode:
            pytest.skip(f"no image can be mounted here: {tried.stderr.strip()}")
    try:
        running = start()
        peer = Wire(running.port)
        create(peer)
        (number, _), fine = partitions_in(peer, "b"), partitions_in(peer, "a")[0]
        assert peer.produce_values(TOPIC, [b"kept"], partition=number) == 0
        # Abort the file system, as the kernel does when its disk fails: all later writes fail.
        shut = subprocess.run(
            ["mount", "-o", "remount,abort", str(mount)], capture_output=True, text=True, check=False
        )
        if shut.returncode:
            pytest.skip(f"this file system cannot be made read-only while in use: {shut.stderr.strip()}")
        wait_until(
            lambda: peer.produce_values(TOPIC, [b"lost"], partition=number) == STORAGE_ERROR,
            "it is written to no more",
        )
        assert peer.produce_values(TOPIC, [b"v"], partition=fine) == 0
        peer.close()
        running.stop()
    finally:
        subprocess.run(["umount", "-l", str(mount)], check=False, capture_output=True)
    subprocess.run(["mount", "-o", "loop", str(image), str(mount)], check=True)
    try:
        running = start()
        peer = Wire(running.port)
        assert len(values(peer, fine)) == 1
        assert leaders(peer)[number] == (1, [])
        assert peer.produce_values(TOPIC, [b"again"], partition=number) == 0
        peer.close()
        running.stop()
    finally:
        subprocess.run(["umount", "-l", str(mount)], check=False, capture_output=True)


@pytest.mark.parametrize("replaced", [False, True], ids=["gone", "another"])
def test_f43_a_removed_directory_goes_offline_and_is_not_recreated(
    start: Callable[..., ThreadedBroker], tmp_path: Path, replaced: bool
) -> None:
    running = start()
    peer = Wire(running.port)
    create(peer)
    number, fine = partitions_in(peer, "b")[0], partitions_in(peer, "a")[0]
    assert peer.produce_values(TOPIC, [b"kept"], partition=number) == 0
    (tmp_path / "b").rename(tmp_path / "away")
    if replaced:
        (tmp_path / "b").mkdir()
    wait_until(lambda: directory_errors(peer)["b"] == STORAGE_ERROR, "it is noticed")
    assert peer.produce_values(TOPIC, [b"lost"], partition=number) == STORAGE_ERROR
    assert peer.produce_values(TOPIC, [b"v"], partition=fine) == 0
    create(peer, "later", 2)
    peer.close()
    running.stop()
    assert not (tmp_path / "b").exists() or os.listdir(tmp_path / "b") == []
    # An empty mount point must not make the broker treat the disk's partitions as lost.
    (tmp_path / "b").mkdir(exist_ok=True)
    with pytest.raises(StartError, match="is its disk mounted"):
        start()
    assert os.listdir(tmp_path / "b") in ([], [".lock"])
    shutil.rmtree(tmp_path / "b")
    (tmp_path / "away").rename(tmp_path / "b")
    peer = Wire(start().port)
    assert len(values(peer, number)) == 1
    assert peer.produce_values(TOPIC, [b"again"], partition=number) == 0
    peer.close()


def test_f43_groups_whose_offsets_partition_is_offline_have_no_coordinator(
    start: Callable[..., ThreadedBroker], tmp_path: Path
) -> None:
    running = start("offsets.topic.num.partitions=4")
    peer = Wire(running.port)
    groups = [f"group-{number}" for number in range(16)]

    def coordinators() -> dict[str, int]:
        found = peer.ask(messages.FindCoordinatorRequest(coordinator_keys=groups), 4).coordinators
        return {one.key: one.error_code for one in found}

    def heartbeat(group: str) -> int:
        beat = messages.HeartbeatRequest(group_id=group, generation_id=1, member_id="m")
        return peer.ask(beat, 4).error_code

    assert set(coordinators().values()) == {0}
    assert {heartbeat(group) for group in groups} == {UNKNOWN_MEMBER_ID}
    (tmp_path / "b").rename(tmp_path / "away")
    wait_until(lambda: set(coordinators().values()) == {0, COORDINATOR_NOT_AVAILABLE}, "it is noticed")
    for group, error in coordinators().items():
        assert heartbeat(group) == (NOT_COORDINATOR if error else UNKNOWN_MEMBER_ID)
    peer.close()
    running.stop()
    (tmp_path / "away").rename(tmp_path / "b")
    peer = Wire(start("offsets.topic.num.partitions=4").port)
    assert set(coordinators().values()) == {0}
    peer.close()


def test_f43_losing_the_metadata_directory_shuts_the_broker_down_with_a_message(
    start: Callable[..., ThreadedBroker], tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    running = start()
    peer = Wire(running.port)
    create(peer)
    (tmp_path / "a").rename(tmp_path / "away")
    assert running.wait() is False
    peer.close()
    assert "shutting down: the directory of the metadata log" in caplog.text
    assert not (tmp_path / "away" / ".kafka_cleanshutdown").exists()


def test_f43_a_directory_that_fails_at_startup_affects_only_its_partitions(
    start: Callable[..., ThreadedBroker], tmp_path: Path
) -> None:
    running = start()
    peer = Wire(running.port)
    create(peer)
    lost, fine = partitions_in(peer, "b"), partitions_in(peer, "a")
    for number in range(PARTITIONS):
        assert peer.produce_values(TOPIC, [b"kept"], partition=number) == 0
    peer.close()
    assert running.stop()
    (tmp_path / "b").rename(tmp_path / "away")
    (tmp_path / "b").write_bytes(b"a file is in the way")
    running = start()
    peer = Wire(running.port)
    assert directory_errors(peer) == {"a": 0, "b": STORAGE_ERROR}
    told = leaders(peer)
    assert [told[number] for number in lost] == [(NO_LEADER, [1])] * 2
    assert [told[number] for number in fine] == [(1, [])] * 2
    assert peer.produce_values(TOPIC, [b"lost"], partition=lost[0]) == STORAGE_ERROR
    assert move(peer, fine[0], tmp_path / "b") == STORAGE_ERROR
    peer.close()
    running.stop()
    (tmp_path / "b").unlink()
    (tmp_path / "away").rename(tmp_path / "b")
    peer = Wire(start().port)
    assert leaders(peer) == {number: (1, []) for number in range(PARTITIONS)}
    assert [len(values(peer, number)) for number in range(PARTITIONS)] == [1] * PARTITIONS
    peer.close()


def test_of_two_copies_of_a_partition_the_one_in_the_metadata_is_used_and_the_other_becomes_stray(
    start: Callable[..., ThreadedBroker], tmp_path: Path
) -> None:
    """This state results from a move whose last step failed, followed by a power loss."""
    running = start()
    peer = Wire(running.port)
    create(peer)
    number = partitions_in(peer, "a")[0]
    assert peer.produce_values(TOPIC, [b"kept"], partition=number) == 0
    peer.close()
    assert running.stop()
    shutil.copytree(tmp_path / "a" / f"{TOPIC}-{number}", tmp_path / "b" / f"{TOPIC}-{number}")
    peer = Wire(start().port)
    assert number in partitions_in(peer, "a")
    assert number not in partitions_in(peer, "b")
    assert len(values(peer, number)) == 1
    peer.close()
    (stray,) = (tmp_path / "b").glob(f"{TOPIC}-{number}.*-stray")
    assert list(stray.glob("*.log"))


# Moves -------------------------------------------------------------------------------------------


@pytest.mark.extended
def test_a_partition_that_moves_between_directories_under_produce_load_loses_no_record(
    start: Callable[..., ThreadedBroker], tmp_path: Path
) -> None:
    running = start("log.segment.bytes=1048576")
    peer = Wire(running.port)
    create(peer, partitions=1)
    origin = Path(log_dirs_by_partition(peer)[TOPIC, 0])
    target = tmp_path / ("b" if origin.name == "a" else "a")
    produced = 0
    is_over = threading.Event()

    def produce() -> None:
        nonlocal produced
        mine = Wire(running.port)
        while not is_over.is_set():
            assert mine.produce_values(TOPIC, [b"%010d" % produced + bytes(20_000)]) == 0
            produced += 1
        mine.close()

    pool = ThreadPoolExecutor(1)
    producing = pool.submit(produce)
    try:
        wait_until(lambda: produced > 200, "something is produced")
        for wanted in (target, origin, target):
            assert move(peer, 0, wanted) == 0
            wait_until(
                lambda wanted=wanted: log_dirs_by_partition(peer)[TOPIC, 0] == str(wanted), "it goes over"
            )  # type: ignore[misc]
    finally:
        is_over.set()
        pool.shutdown()
    producing.result()
    found = values(peer, 0)
    assert len(found) == produced
    assert all(b"%010d" % number in value for number, value in enumerate(found))
    assert sorted(name for name in os.listdir(target) if name.startswith(TOPIC))[0] == "t-0"
    peer.close()
    assert running.stop()
    peer = Wire(start().port)
    assert len(values(peer, 0)) == produced
    peer.close()


def test_the_log_dirs_command_moves_a_partition_describes_directories_and_reports_errors(
    start: Callable[..., ThreadedBroker], tmp_path: Path
) -> None:
    from barnabas.cli.root import root

    running = start()
    peer = Wire(running.port)
    create(peer)
    at = ["--bootstrap-server", f"127.0.0.1:{running.port}"]
    number = partitions_in(peer, "a")[0]

    def run(*arguments: str) -> Any:
        return CliRunner().invoke(root, ["log-dirs", *arguments, *at])

    moved = run("move", f"{TOPIC}-{number}", "--to", str(tmp_path / "b"))
    assert moved.exit_code == 0, moved.output
    assert moved.output == f"{TOPIC}-{number} is in {tmp_path / 'b'}\n"
    assert partitions_in(peer, "b") == sorted({number, *partitions_in(peer, "b")})
    found = json.loads(run("describe", "--output", "json").output)
    assert {Path(one["path"]).name: (one["error"], len(one["partitions"])) for one in found} == {
        "a": (None, 1),
        "b": (None, 3),
    }
    assert "cordoned" not in run("describe").output
    broker = ["--broker", str(found[0]["broker"])]
    assert len(json.loads(run("describe", "--output", "json", *broker).output)) == 2
    assert run("move", f"{TOPIC}-{number}", "--to", str(tmp_path / "b"), *broker).exit_code == 0
    assert "broker 99 is not known" in run("describe", "--broker", "99").output
    assert f"{TOPIC}-{number}" in run("describe", "--partitions").output
    refused = run("move", f"{TOPIC}-{number}", "--to", "/elsewhere")
    assert refused.exit_code == 1
    assert "LOG_DIR_NOT_FOUND" in refused.output
    assert run("move", "t", "--to", "/elsewhere").exit_code == 2
    (tmp_path / "b").rename(tmp_path / "away")
    wait_until(lambda: "offline" in run("describe").output, "it is noticed")
    peer.close()


@pytest.mark.extended
@pytest.mark.timeout(900)
def test_a_broker_killed_while_partitions_move_loses_nothing(tmp_path: Path, slow: bool) -> None:
    seed = int.from_bytes(os.urandom(4), "big")
    print(f"seed {seed}")
    dice = random.Random(seed)
    dirs = {"log.dirs": f"{tmp_path / 'a'},{tmp_path / 'b'}", "log.segment.bytes": "1048576"}
    with BarnabasBroker(tmp_path, overrides=dirs) as broker:
        peer = Wire(broker.port)
        create(peer)
        acknowledged = [0] * PARTITIONS
        for turn in range(40 if slow else 3):
            for number in range(PARTITIONS):
                path = tmp_path / dice.choice("ab")
                assert move(peer, number, path) == 0
            until = time.monotonic() + dice.random() / 4
            while time.monotonic() < until or not turn:
                number = dice.randrange(PARTITIONS)
                assert peer.produce_values(TOPIC, [b"v" * dice.randrange(100_000)], partition=number) == 0
                acknowledged[number] += 1
                if sum(acknowledged) > 100 and not turn:
                    break
            peer.close()
            broker.kill()
            broker.start()
            peer = Wire(broker.port)
            for number in range(PARTITIONS):
                produce_with_retries(peer, number)
                acknowledged[number] += 1
                assert len(values(peer, number)) == acknowledged[number], (seed, turn, number)
        peer.close()
