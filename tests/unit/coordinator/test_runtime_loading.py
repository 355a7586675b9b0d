"""Loading a shard from its log: time slices, skipped records and cold reads."""

from typing import Any

import pytest

from barnabas.coordinator.runtime.appender import TransactionEnd
from barnabas.coordinator.runtime.log_loader import LogLoader
from barnabas.coordinator.runtime.runtime import FIRST_LOAD_US
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.control_records import ControlType, build_end_txn_batch
from barnabas.protocol.record_batch import iter_batches
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.storage.log_config import LogConfig
from barnabas.storage.producer_state.states import AppendOrigin
from barnabas.system.cold_reads import ColdReads
from tests.support.replica_setup import Broker
from tests.support.runtime_setup import OFFSETS_TOPIC, OFFSETS_TOPIC_ID, PARTITIONS, ToyCoordinator, entry

# Loading


def test_a_restart_replays_what_was_written() -> None:
    toy = ToyCoordinator()
    for key in "abcd":
        toy.put(key, key)
    toy.put("a", None)
    before = {number: shard.values for number, shard in toy.shards.items()}
    toy.restart()
    toy.runtime.load_all()
    toy.broker.settle()
    assert {number: shard.values for number, shard in toy.shards.items()} == before
    assert all(shard.events[-1] == "loaded" for shard in toy.shards.values())


def test_an_empty_partition_loads_immediately() -> None:
    assert ToyCoordinator().put("a", "1").reply == "1"


def test_a_short_partition_is_loaded_by_the_request_that_needs_it() -> None:
    toy = ToyCoordinator()
    toy.put("a", "1")
    toy.restart()
    assert toy.read("a").reply == "1"


def test_a_load_goes_through_all_segments_from_the_logs_start() -> None:
    broker = Broker(partitions=0)
    broker.configs[OFFSETS_TOPIC] = LogConfig(segment_bytes=400)
    broker.create(OFFSETS_TOPIC, OFFSETS_TOPIC_ID, PARTITIONS)
    toy = ToyCoordinator(broker)
    for number in range(50):
        toy.put("a", str(number))
    log = toy.log("a")
    assert len(log.segments) > 5
    log.delete_records(20, log.log_end_offset)
    toy.restart()
    assert toy.read("a").reply == "49"
    assert toy.shard("a").events[0] == "20:a=20"


def slow_load(toy: ToyCoordinator, step_us: int) -> None:
    """Make every clock read advance the time by `step_us`."""
    clock: Any = toy.broker.clock
    original = clock.monotonic_us

    class Slow:
        def __getattr__(self, name: str) -> Any:
            return getattr(clock, name)

        def monotonic_us(self) -> int:
            clock.advance_us(step_us)
            return int(original())

    toy.runtime._clock = Slow()  # type: ignore[assignment]


def test_a_long_load_runs_in_slices_and_rejects_requests_meanwhile() -> None:
    toy = ToyCoordinator()
    for number in range(200):
        toy.put("a", str(number))
    toy.restart()
    slow_load(toy, FIRST_LOAD_US // 4)
    assert toy.read("a").error == "COORDINATOR_LOAD_IN_PROGRESS"
    assert toy.put("a", "x").error == "COORDINATOR_LOAD_IN_PROGRESS"
    assert toy.broker.settle() > 10, "one turn must not do it all"
    assert toy.read("a").reply == "199"


@pytest.mark.parametrize("start", [150, 200])
def test_a_load_survives_the_log_start_offset_advancing(start: int) -> None:
    broker = Broker(partitions=0)
    broker.configs[OFFSETS_TOPIC] = LogConfig(segment_bytes=400)
    broker.create(OFFSETS_TOPIC, OFFSETS_TOPIC_ID, PARTITIONS)
    toy = ToyCoordinator(broker)
    for number in range(200):
        toy.put("a", str(number))
    toy.restart()
    slow_load(toy, FIRST_LOAD_US // 4)
    assert toy.read("a").error == "COORDINATOR_LOAD_IN_PROGRESS"
    toy.log("a").delete_records(start, toy.log("a").log_end_offset)
    toy.broker.settle()
    assert toy.read("a").error is None
    assert toy.put("a", "x").reply == "x"


def test_a_long_load_logs_its_progress_and_completion(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    toy = ToyCoordinator()
    for number in range(200):
        toy.put("a", str(number))
    toy.restart()
    slow_load(toy, 100_000)
    toy.runtime.load_all()
    toy.broker.settle()
    lines = [record.getMessage() for record in caplog.records]
    assert len(lines) > 2
    assert lines[0].startswith("__consumer_offsets: 0 of 1 partitions are loaded, ")
    assert lines[-1].startswith(
        "__consumer_offsets: 1 of 1 partitions are loaded, 200 records so far, after "
    )


def test_a_short_load_is_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    toy = ToyCoordinator()
    toy.put("a", "1")
    toy.restart()
    toy.runtime.load_all()
    toy.broker.settle()
    assert not caplog.records


def test_idle_time_between_loads_is_not_counted_as_load_time(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    toy = ToyCoordinator()
    for key in "ab":
        toy.read(key)
        toy.broker.settle()
        toy.broker.pass_ms(5_000)
    assert not caplog.records


def test_a_partition_that_is_asked_for_is_loaded_before_the_others() -> None:
    toy = ToyCoordinator()
    for key in "abcdefgh":
        toy.put(key, "1")
    toy.restart()
    toy.runtime.load_all()
    last = max(toy.shards)
    key = next(key for key in "abcdefgh" if toy.runtime.partition_of(key) == last)
    assert toy.read(key).reply == "1"
    assert toy.runtime.is_loading
    toy.broker.settle()
    assert not toy.runtime.is_loading


def append_raw(toy: ToyCoordinator, key: str, batch: bytes) -> None:
    log = toy.log(key)
    toy.broker.partition(toy.runtime.partition_of(key), OFFSETS_TOPIC).append_as_leader(
        batch, acks=1, now_ms=toy.broker.clock.wall_ms(), origin=AppendOrigin.COORDINATOR
    )
    assert log.log_end_offset


def batch_of(*pairs: tuple[bytes, bytes | None], **options: Any) -> bytes:
    builder = BatchBuilder(**options)
    for key, value in pairs:
        builder.append(timestamp=1_700_000_000_000, key=key, value=value)
    return bytes(builder.build())


def encoded(toy: ToyCoordinator, key: str, value: str) -> tuple[bytes, bytes | None]:
    return toy.runtime._codec.encode(entry(key, value))


def test_unknown_records_are_skipped_with_one_warning(caplog: pytest.LogCaptureFixture) -> None:
    toy = ToyCoordinator()
    key, value = encoded(toy, "a", "1")
    assert value is not None
    unknown_type = (b"\x01\x00newer", b"value")
    unknown_version = (key, b"\x7f\xff" + value[2:])
    append_raw(toy, "a", batch_of(unknown_type, unknown_version, (key, value), unknown_type))
    assert toy.read("a").reply == "1"
    assert [record.levelname for record in caplog.records] == ["WARNING"]
    assert toy.log("a").log_end_offset == 4


def test_loading_skips_only_the_corrupt_records(caplog: pytest.LogCaptureFixture) -> None:
    toy = ToyCoordinator()
    key, value = encoded(toy, "a", "1")
    assert value is not None
    append_raw(toy, "a", batch_of((key[:3], value), (key, value[:4]), (b"", value), (key, value)))
    assert toy.read("a").reply == "1"
    assert caplog.text.count("corrupt") == 3


def test_a_corrupt_batch_fails_the_load_instead_of_rewinding_the_state(
    caplog: pytest.LogCaptureFixture,
) -> None:
    toy = ToyCoordinator()
    toy.put("a", "1")
    log = toy.log("a")
    size = log.size
    toy.put("a", "2")
    toy.put("a", "3")
    file = toy.broker.logs.disk.open(f"{log.path}/{0:020}.log")
    file.write_at(size + 70, [b"\xff"])
    file.close()
    toy.restart()
    assert toy.read("a").error == "NOT_COORDINATOR"
    assert "checksum" in caplog.text
    assert "checksum" in toy.log("a").corruption


def test_corrupt_batch_framing_fails_the_shard(
    caplog: pytest.LogCaptureFixture,
) -> None:
    toy = ToyCoordinator()
    toy.put("a", "1")
    log = toy.log("a")
    size = log.size
    toy.put("a", "2")
    toy.put("a", "3")
    file = toy.broker.logs.disk.open(f"{log.path}/{0:020}.log")
    file.write_at(size + 16, [b"\x07"])
    file.close()
    toy.restart()
    assert toy.read("a").error == "NOT_COORDINATOR"
    assert "corrupt after offset 1" in caplog.text
    assert not toy.runtime.is_loading
    other = next(key for key in "bcdefgh" if toy.runtime.partition_of(key) != toy.runtime.partition_of("a"))
    assert toy.put(other, "1").reply == "1"


def test_an_internal_error_while_loading_fails_the_shard(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    toy = ToyCoordinator()
    toy.put("a", "1")
    toy.restart()
    monkeypatch.setattr(LogLoader, "_replay_batch", lambda *_: 1 // 0)
    assert toy.read("a").error == "NOT_COORDINATOR"
    assert "ZeroDivisionError" in caplog.text
    assert toy.runtime.statistics().shards["Failed"] == 1


def test_loading_replays_transactional_records_and_markers_with_their_producer_id() -> None:
    toy = ToyCoordinator()
    pair = encoded(toy, "a", "1")
    append_raw(
        toy,
        "a",
        batch_of(pair, producer_id=7, producer_epoch=0, base_sequence=0, is_transactional=True),
    )
    for kind in (ControlType.COMMIT, ControlType.ABORT):
        append_raw(
            toy,
            "a",
            build_end_txn_batch(
                control_type=kind,
                coordinator_epoch=0,
                producer_id=7,
                producer_epoch=0,
                timestamp=1_700_000_000_000,
            ),
        )
    toy.read("a")
    assert toy.shard("a").events == ["0:a=1 by 7", "7 committed", "7 aborted", "loaded"]


def test_markers_with_a_delete_horizon_are_replayed_only_if_the_load_has_read_their_records() -> None:
    toy = ToyCoordinator()
    producer = {"producer_id": 7, "producer_epoch": 0}
    append_raw(toy, "a", batch_of(encoded(toy, "a", "1"), base_sequence=0, is_transactional=True, **producer))
    marker = bytearray(
        build_end_txn_batch(control_type=ControlType.COMMIT, coordinator_epoch=0, timestamp=1, **producer)
    )
    marker[22] |= 0x40  # the attribute of a delete horizon
    marker[17:21] = crc32c(marker[21:], 0).to_bytes(4)
    for _ in range(3):
        append_raw(toy, "a", bytes(marker))
    toy.read("a")
    assert toy.shard("a").events == ["0:a=1 by 7", "7 committed", "loaded"]


def test_a_transactional_write_is_one_batch_with_the_producer_id_and_epoch() -> None:
    toy = ToyCoordinator()
    toy.put("a", "1", producer=(7, 3))
    assert toy.shard("a").events[-1] == "0:a=1 by 7"
    data = toy.log("a").read(0, toy.log("a").log_end_offset_metadata, 1 << 20).records.read()
    ((_, header),) = iter_batches(data)
    assert (header.producer_id, header.producer_epoch, header.is_transactional) == (7, 3, True)


@pytest.mark.parametrize("committed", [True, False])
def test_ending_a_transaction_writes_a_marker_that_is_replayed_after_a_restart(committed: bool) -> None:
    toy = ToyCoordinator()
    toy.put("a", "1", producer=(7, 3))
    ended: list[Any] = []
    end = TransactionEnd(producer_id=7, producer_epoch=3, coordinator_epoch=5, committed=committed)
    toy.runtime.end_transaction(toy.runtime.partition_of("a"), end, ended.append)
    live = toy.shard("a").events
    assert (ended, live[-1]) == ([None], f"7 {'committed' if committed else 'aborted'}")
    toy.restart()
    toy.read("a")
    assert toy.shard("a").events == live[1:] + live[:1], "the same, but for when it was loaded"


class FakeWorkers:
    def __init__(self, toy: ToyCoordinator) -> None:
        self.waiting: list[tuple[Any, Any]] = []
        self.operations: list[str] = []
        self.reads = ColdReads(
            lambda work, done: self.waiting.append((work, done)),
            clock=toy.broker.clock,
            threads=4,
            ahead_bytes_max=0,
        )
        disk = toy.broker.logs.disk
        for log in toy.broker.logs.logs.values():
            for name in disk.list_dir(log.path):
                disk.evict(f"{log.path}/{name}")
        disk.on_operation = lambda what, path: self.operations.append(what)

    def run_workers(self) -> None:
        while self.waiting:
            work, done = self.waiting.pop(0)
            before = len(self.operations)
            work()
            self.operations[before:] = [f"worker's {what}" for what in self.operations[before:]]
            done(None)


def test_loading_reads_uncached_data_on_worker_threads_without_blocking_the_event_loop() -> None:
    toy = ToyCoordinator()
    for key in "abcdefgh":
        for number in range(20):
            toy.put(key, str(number) * 1000)
    helpers = FakeWorkers(toy)
    toy.restart(helpers.reads)
    toy.runtime.load_all()
    assert toy.read("a").error == "COORDINATOR_LOAD_IN_PROGRESS"
    toy.broker.settle()
    assert toy.runtime.is_loading
    while helpers.waiting:
        helpers.run_workers()
        toy.broker.settle()
    assert "worker's stall" in helpers.operations
    assert "stall" not in helpers.operations
    assert not toy.runtime.is_loading
    assert [toy.read(key).reply for key in "abcdefgh"] == ["19" * 1000] * 8


def test_a_shard_unloaded_during_a_cold_read_does_not_resume_loading() -> None:
    toy = ToyCoordinator()
    toy.put("a", "1")
    helpers = FakeWorkers(toy)
    toy.restart(helpers.reads)
    toy.runtime.load_all()
    toy.broker.settle()
    toy.runtime.stop()
    helpers.run_workers()
    toy.broker.settle()
    assert toy.shard("a").events == []
