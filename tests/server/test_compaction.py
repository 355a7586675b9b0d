"""Compaction in a broker process: under client load, of internal topics, and interrupted.

Segments are a few kilobytes here, so that what takes days takes seconds.
"""

import contextlib
import os
import signal
import time
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from barnabas.net.local_client import ask, socket_path
from barnabas.protocol import messages
from harness.broker import BarnabasBroker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.server import running
from tests.support.processes import child_pids, is_running

pytestmark = pytest.mark.xdist_group("compaction")

DEADLINE_S = 60
COMPACTED = {
    "cleanup.policy": "compact",
    "internal.segment.bytes": "20000",
    "index.interval.bytes": "1000",
    "min.cleanable.dirty.ratio": "0.1",
    "file.delete.delay.ms": "500",
}
SLOW_READER = {
    "fetch.message.max.bytes": 8_000,
    "queued.min.messages": 1,
    "fetch.queue.backoff.ms": 2,
    "auto.offset.reset": "earliest",  # retention may overtake it
}
QUICK = {"log.cleaner.backoff.ms": "100", "offsets.topic.num.partitions": "1"}


def quick_broker(directory: Path, **overrides: str) -> AbstractContextManager[BarnabasBroker]:
    named = {name.replace("_", "."): value for name, value in overrides.items()}
    return running.broker_in(directory, {**QUICK, **named})


def create(broker: BarnabasBroker, name: str, config: Mapping[str, str] = COMPACTED) -> None:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.create_topics([NewTopic(name, 1, 1, config=dict(config))])[name].result()


def alter(broker: BarnabasBroker, kind: ConfigResource.Type, name: str, **values: str) -> None:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    entries = [
        ConfigEntry(key.replace("_", "."), value, incremental_operation=AlterConfigOpType.SET)
        for key, value in values.items()
    ]
    resource = ConfigResource(kind, name, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result()


def produce(
    broker: BarnabasBroker, topic: str, values: range, *, keys: int = 100, bytes_each: int = 50
) -> None:
    """For each number n, produce the key `k<n % keys>` with n, padded with dots, as its value."""
    producer = Producer({"bootstrap.servers": broker.bootstrap, "batch.num.messages": 50, "linger.ms": 1})
    for number in values:
        value = b"%d" % number
        producer.produce(topic, key=b"k%d" % (number % keys), value=value.ljust(bytes_each, b"."))
        producer.poll(0)
        if number % 1000 == 0:
            producer.flush()
    assert producer.flush(DEADLINE_S) == 0


class Reader:
    """Consumes partition 0 from offset 0, recording the offsets and each key's last value."""

    def __init__(self, broker: BarnabasBroker, topic: str, **config: Any) -> None:
        self._consumer = Consumer(
            {
                "bootstrap.servers": broker.bootstrap,
                "group.id": "readers",
                "enable.auto.commit": False,
                "enable.partition.eof": True,
                "auto.offset.reset": "error",
                **config,
            }
        )
        self._consumer.assign([TopicPartition(topic, 0, 0)])
        self.offsets: list[int] = []
        self.last: dict[bytes, int] = {}
        self.is_at_end = False

    def read(self) -> bool:
        """Take one message; return whether the end was reached."""
        message = self._consumer.poll(DEADLINE_S)
        assert message is not None, "nothing more came"
        error = message.error()
        self.is_at_end = error is not None and error.code() == KafkaError._PARTITION_EOF
        if not self.is_at_end:
            assert error is None, error
            self.offsets.append(message.offset())
            self.last[message.key()] = int(message.value().rstrip(b"."))
        return self.is_at_end

    def read_to_end(self) -> None:
        while not self.read():
            pass
        self._consumer.close()
        assert self.offsets == sorted(set(self.offsets)), "in order, and none twice"


def read(broker: BarnabasBroker, topic: str) -> Reader:
    reader = Reader(broker, topic)
    reader.read_to_end()
    return reader


def cleaner(broker: BarnabasBroker) -> dict[str, Any]:
    """Return the cleaner's statistics; empty if there is no cleaner yet."""
    told = ask(socket_path(str(broker.data_dir)), "statistics", {"partitions": False})
    return dict(told["log_cleaner"] or {})


def files(broker: BarnabasBroker, partition: str, suffix: str = ".log") -> list[str]:
    return sorted(name for name in os.listdir(broker.data_dir / partition) if name.endswith(suffix))


def log_bytes(broker: BarnabasBroker, partition: str) -> int:
    """Return the total size of a partition's segments, retrying if the cleaner replaces one meanwhile."""
    directory = broker.data_dir / partition
    while True:
        names = files(broker, partition)
        with suppress(FileNotFoundError):
            return sum((directory / name).stat().st_size for name in names)


def cleaned_to(directory: Path, topic: str) -> int:
    """Return the cleaner's checkpointed offset for partition 0 of a topic, or 0 if there is none."""
    path = directory / "cleaner-offset-checkpoint"
    for line in path.read_text().splitlines() if path.exists() else ():
        if line.startswith(f"{topic} 0 "):
            return int(line.split()[2])
    return 0


@pytest.mark.extended
def test_a_topic_is_compacted_while_it_is_produced_to_and_read(tmp_path: Path) -> None:
    count, keys = 12_000, 100
    with quick_broker(tmp_path) as broker:
        create(broker, "table")
        for end in range(2_000, count + 1, 2_000):
            produce(broker, "table", range(end - 2_000, end))
            reader = read(broker, "table")
            assert reader.last == {b"k%d" % key: end - keys + key for key in range(keys)}
        # The cleaner is also idle between two cleanings, so wait until nothing is left for another one.
        active_offset = int(files(broker, "table-0")[-1].removesuffix(".log"))
        assert active_offset > count // 2
        wait_until(lambda: cleaned_to(broker.data_dir, "table") == active_offset, "a complete cleaning")
        wait_until(lambda: not cleaner(broker)["running"], "at rest")
        reader = read(broker, "table")
        expected = {b"k%d" % key: count - keys + key for key in range(keys)}
        assert reader.last == expected
        assert len(reader.offsets) < count / 4
        assert reader.offsets[-1] == count - 1
        figures = cleaner(broker)
        assert figures["cleaned"] >= 1
        assert figures["uncleanable"] == [[str(broker.data_dir), 0, 0]]
        wait_until(lambda: not files(broker, "table-0", ".deleted"), "old files are unlinked")
        broker.stop()
        broker.start()
        again = read(broker, "table")
        assert (again.last, again.offsets) == (reader.last, reader.offsets)
        assert "ERROR" not in broker.log_tail()


@pytest.mark.extended
def test_a_lagging_consumer_gets_the_last_value_of_every_key_while_retention_and_compaction_run(
    tmp_path: Path,
) -> None:
    """While the consumer reads, retention deletes 40% of the log; the rest is then compacted."""
    slow = {"log_retention_check_interval_ms": "200", "log_initial_task_delay_ms": "200"}
    with quick_broker(tmp_path, log_cleaner_backoff_ms="3600000", **slow) as broker:
        policy = {
            **COMPACTED,
            "cleanup.policy": "compact,delete",
            "retention.ms": "-1",
            "internal.segment.bytes": "10000",
        }
        time.sleep(1.2)  # the first scan finds nothing, and the next would come in an hour
        create(broker, "history", policy)
        # Each key twice, far apart: compaction leaves the later ones, retention takes from the first half.
        produce(broker, "history", range(8_000), keys=4_000)
        assert len(files(broker, "history-0")) >= 50
        reader = Reader(broker, "history", **SLOW_READER)
        for _ in range(500):
            assert not reader.read()
        kept = log_bytes(broker, "history-0") * 6 // 10
        alter(broker, ConfigResource.Type.TOPIC, "history", retention_bytes=str(kept))
        wait_until(lambda: files(broker, "history-0")[0] > "0" * 20 + ".log", "retention took some")
        alter(broker, ConfigResource.Type.BROKER, "1", log_cleaner_backoff_ms="100")
        while not reader.read():
            if len(reader.offsets) % 200 == 0:
                time.sleep(0.02)
        assert reader.offsets == sorted(set(reader.offsets))
        assert reader.last == {b"k%d" % key: 4_000 + key for key in range(4_000)}
        wait_until(lambda: cleaned_to(broker.data_dir, "history") > 7_000, "compacted, too")


@pytest.mark.extended
@pytest.mark.parametrize("stop", ["clean", "kill"])
def test_committed_offsets_survive_compaction_of_the_offsets_topic_and_a_restart(
    tmp_path: Path, stop: str
) -> None:
    with quick_broker(tmp_path) as broker:
        create(broker, "read", {})
        asking = Wire(broker.port)
        coordinate(asking)
        alter(
            broker, ConfigResource.Type.TOPIC, "__consumer_offsets",
            internal_segment_bytes="10000", min_cleanable_dirty_ratio="0.1", file_delete_delay_ms="100",
        )  # fmt: skip
        for number in range(1_500):
            assert commit(asking, f"group-{number % 7}", number) == 0
        wait_until(lambda: cleaned_to(broker.data_dir, "__consumer_offsets") > 1_000, "compacted")
        wait_until(lambda: not cleaner(broker)["running"], "at rest")
        before = {group: committed(asking, group) for group in (f"group-{n}" for n in range(8))}
        assert before["group-3"] == max(n for n in range(1_500) if n % 7 == 3)
        assert before["group-7"] == -1
        wait_until(lambda: log_bytes(broker, "__consumer_offsets-0") < 50_000, "smaller")
        asking.close()
        if stop == "clean":
            broker.stop()
        else:
            broker.kill()
        broker.start()
        asking = Wire(broker.port)
        coordinate(asking)
        assert {group: committed(asking, group) for group in before} == before
        assert commit(asking, "group-3", 77_777) == 0
        assert committed(asking, "group-3") == 77_777
        asking.close()


def coordinate(asking: Wire) -> None:

    def is_there() -> bool:
        answer: Any = asking.ask(messages.FindCoordinatorRequest(coordinator_keys=["group-0"]), 4)
        return bool(answer.coordinators[0].error_code == 0 and committed(asking, "group-0") is not None)

    wait_until(is_there, "a coordinator")


def commit(asking: Wire, group: str, offset: int) -> int:
    partition = messages.OffsetCommitRequestOffsetCommitRequestPartition(
        partition_index=0, committed_offset=offset, committed_metadata=""
    )
    topic = messages.OffsetCommitRequestOffsetCommitRequestTopic(name="read", partitions=[partition])
    answer: Any = asking.ask(messages.OffsetCommitRequest(group_id=group, topics=[topic]), 9)
    return int(answer.topics[0].partitions[0].error_code)


def committed(asking: Wire, group: str) -> int | None:
    """Return what a group committed; None while its coordinator loads."""
    topic = messages.OffsetFetchRequestOffsetFetchRequestTopics(name="read", partition_indexes=[0])
    asked = messages.OffsetFetchRequestOffsetFetchRequestGroup(group_id=group, topics=[topic])
    answer: Any = asking.ask(messages.OffsetFetchRequest(groups=[asked]), 8)
    (told,) = answer.groups
    return None if told.error_code else int(told.topics[0].partitions[0].committed_offset)


@pytest.mark.extended
def test_transactional_ids_work_after_compaction_of_the_transaction_log_and_a_crash(tmp_path: Path) -> None:
    topic, rounds, ids = "__transaction_state", 40, 3
    with quick_broker(tmp_path, transaction_state_log_num_partitions="1") as broker:
        create(broker, "money", {})
        transact(broker, "first", [b"0"])
        alter(
            broker, ConfigResource.Type.TOPIC, topic,
            internal_segment_bytes="4000", min_cleanable_dirty_ratio="0.1", file_delete_delay_ms="100",
        )  # fmt: skip
        for number in range(ids):
            transact(broker, f"id-{number}", [b"%d" % turn for turn in range(rounds)])
        wait_until(lambda: cleaned_to(broker.data_dir, topic) > 0, "compacted")
        wait_until(lambda: not cleaner(broker)["running"], "at rest")
        broker.kill()
        broker.start()
        for number in range(ids):
            transact(broker, f"id-{number}", [b"again"])
        reader = Consumer(
            {
                "bootstrap.servers": broker.bootstrap,
                "group.id": "g",
                "isolation.level": "read_committed",
                "enable.partition.eof": True,
            }
        )
        reader.assign([TopicPartition("money", 0, 0)])
        values = []
        while (message := reader.poll(DEADLINE_S)) is not None and message.error() is None:
            values.append(message.value())
        reader.close()
        assert len(values) == 1 + ids * (rounds + 1)
        assert values[-ids:] == [b"again"] * ids


def transact(broker: BarnabasBroker, transactional_id: str, values: list[bytes]) -> None:
    """Write each value to the topic `money` in a transaction of its own."""
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": transactional_id})
    producer.init_transactions(DEADLINE_S)
    for value in values:
        producer.begin_transaction()
        producer.produce("money", value=value)
        producer.commit_transaction(DEADLINE_S)


# Interrupted cleanings -------------------------------------------------------------------------


@contextlib.contextmanager
def cleaning_slowly(directory: Path, **overrides: str) -> Iterator[BarnabasBroker]:
    """A broker in the middle of a cleaning that would take minutes."""
    with quick_broker(directory, log_cleaner_io_max_bytes_per_second="4000.0", **overrides) as broker:
        create(broker, "slow")
        produce(broker, "slow", range(5_000))
        wait_until(lambda: cleaner(broker).get("running"), "a cleaning")
        wait_until(lambda: child_pids(broker.pid), "its process")
        yield broker


@pytest.mark.extended
def test_deleting_a_topic_stops_its_cleaning_and_removes_its_files(tmp_path: Path) -> None:
    with cleaning_slowly(tmp_path) as broker:
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        admin.delete_topics(["slow"])["slow"].result()
        wait_until(lambda: not child_pids(broker.pid), "its process is gone")
        wait_until(lambda: not cleaner(broker)["running"], "nothing is cleaned")
        wait_until(lambda: not list(broker.data_dir.glob("slow-0*")), "its files are gone")
        create(broker, "slow")
        produce(broker, "slow", range(10))
        assert read(broker, "slow").offsets == list(range(10))


@pytest.mark.extended
def test_a_cleaning_process_killed_twice_is_replaced_each_time_but_logged_only_once(tmp_path: Path) -> None:
    with cleaning_slowly(tmp_path) as broker:
        for _ in range(2):
            (pid,) = child_pids(broker.pid)
            os.kill(pid, signal.SIGKILL)
            wait_until(lambda gone=pid: set(child_pids(broker.pid)) - {gone}, "another process")
        assert broker.log_tail().count("could not be cleaned and will be retried") == 1
        alter(broker, ConfigResource.Type.BROKER, "1", log_cleaner_io_max_bytes_per_second="100000000.0")
        wait_until(lambda: cleaned_to(broker.data_dir, "slow") > 4_000, "cleaned")
        assert read(broker, "slow").last == {b"k%d" % key: 4_900 + key for key in range(100)}


@pytest.mark.extended
def test_shutdown_does_not_wait_for_a_cleaning(tmp_path: Path) -> None:
    with cleaning_slowly(tmp_path) as broker:
        (pid,) = child_pids(broker.pid)
        broker.stop()
        assert not Path(f"/proc/{pid}").exists()
        assert not files(broker, "slow-0", ".cleaned")
        assert (broker.data_dir / ".kafka_cleanshutdown").exists()
        broker.start()
        assert read(broker, "slow").offsets[-1] == 4_999


@pytest.mark.extended
def test_cleaning_processes_exit_when_the_broker_is_killed(tmp_path: Path) -> None:
    with cleaning_slowly(tmp_path) as broker:
        (pid,) = child_pids(broker.pid)
        broker.kill()
        wait_until(lambda: not is_running(pid), "the process ends by itself")
        # The kill may precede the cleaning's first file, and the next cleaning reuses the names of its files.
        # No segment starts at offset 1, so nothing creates this one again.
        leftover = broker.data_dir / "slow-0" / f"{1:020d}.log.cleaned"
        leftover.write_bytes(b"incomplete")
        broker.start()
        assert read(broker, "slow").offsets[-1] == 4_999
        wait_until(lambda: not leftover.exists(), "the leftover file is deleted")
        wait_until(lambda: cleaner(broker).get("running"), "the cleaning starts again")


@pytest.mark.extended
def test_a_log_moved_during_its_cleaning_is_cleaned_in_its_new_directory(tmp_path: Path) -> None:
    homes = [tmp_path / "data", tmp_path / "other"]
    with cleaning_slowly(tmp_path, log_dirs=",".join(map(str, homes))) as broker:
        (home,) = [path for path in homes if (path / "slow-0").exists()]
        (target,) = [path for path in homes if path != home]
        topic = messages.AlterReplicaLogDirsRequestAlterReplicaLogDirTopic(name="slow", partitions=[0])
        wanted = messages.AlterReplicaLogDirsRequestAlterReplicaLogDir(path=str(target), topics=[topic])
        asking = Wire(broker.port)
        answer: Any = asking.ask(messages.AlterReplicaLogDirsRequest(dirs=[wanted]), 2)
        asking.close()
        assert answer.results[0].partitions[0].error_code == 0
        wait_until((target / "slow-0").exists, "moved")
        alter(broker, ConfigResource.Type.BROKER, "1", log_cleaner_io_max_bytes_per_second="100000000.0")
        wait_until(lambda: cleaned_to(target, "slow") > 4_000, "cleaned where it is")
        assert cleaned_to(home, "slow") == 0
        assert not [name for name in os.listdir(target / "slow-0") if name.endswith((".cleaned", ".swap"))]
        reader = read(broker, "slow")
        assert reader.last == {b"k%d" % key: 4_900 + key for key in range(100)}
        assert len(reader.offsets) < 2_000


def test_nothing_is_compacted_with_the_cleaner_disabled(tmp_path: Path) -> None:
    with quick_broker(tmp_path, log_cleaner_enable="false") as broker:
        create(broker, "table")
        produce(broker, "table", range(5_000))
        time.sleep(1.5)
        assert cleaner(broker) == {}
        assert read(broker, "table").offsets == list(range(5_000))
