"""The log manager: locks, markers, checkpoints, placement, deletion, retention, failing directories."""

import errno
import os
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.storage.loading.directory_loading import LogManagerError
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_manager import LogManager
from barnabas.storage.log_manager_config import LogManagerConfig
from barnabas.system.disk import write_file_durably
from barnabas.timing.steps import StepRunner
from tests.support.log_manager_setup import SIZE, LogManagerHarness
from tests.support.storage_setup import TOPIC_ID, batch


def test_a_clean_shutdown_writes_the_same_files_as_kafka() -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    log = machine.log(manager, batches=7)
    log.delete_records(4, 7)
    assert manager.shutdown({("t", 0): 6}, broker_epoch=12)
    assert machine.disk.list_dir("/a") == [
        ".kafka_cleanshutdown", ".lock", "log-start-offset-checkpoint", "recovery-point-offset-checkpoint",
        "replication-offset-checkpoint", "t-0",
    ]  # fmt: skip
    assert machine.text("/a/.kafka_cleanshutdown") == '{"version":0,"brokerEpoch":12}'
    assert machine.text("/a/recovery-point-offset-checkpoint") == "0\n1\nt 0 7\n"
    assert machine.text("/a/log-start-offset-checkpoint") == "0\n1\nt 0 4\n"
    assert machine.text("/a/replication-offset-checkpoint") == "0\n1\nt 0 6\n"


def test_startup_removes_the_clean_shutdown_marker_and_restores_the_state() -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    machine.log(manager, batches=7).delete_records(4, 7)
    manager.shutdown({("t", 0): 6})
    manager = machine.start()
    assert not machine.disk.exists("/a/.kafka_cleanshutdown")
    log = manager.registry.get("t", 0)
    assert log is not None
    assert (log.log_start_offset, log.log_end_offset, log.topic_id) == (4, 7, TOPIC_ID)
    assert manager.registry.high_watermarks == {("t", 0): 6}


def test_a_second_log_manager_cannot_start_on_a_directory_until_the_first_shuts_down() -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    with pytest.raises(LogManagerError, match="in use"):
        machine.start()
    manager.shutdown()
    machine.start()


def test_new_logs_go_to_the_directory_with_the_fewest() -> None:
    machine = LogManagerHarness("/a", "/b", "/c")
    manager = machine.start()
    for partition in range(7):
        machine.log(manager, partition=partition)
    counts = [len(manager.registry.logs_of(directory)) for directory in manager.directories]
    assert counts == [3, 2, 2]


def test_a_deleted_log_frees_its_name_at_once_and_its_bytes_later() -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    log = machine.log(manager, batches=7)
    data = log.read(0, log.log_end_offset_metadata, 10)
    assert data.records is not None
    manager.registry.checkpoints.write_recovery_points()
    manager.registry.delete("t", 0)
    manager.registry.delete("t", 0)
    assert manager.registry.get("t", 0) is None
    assert f"t-0.{'0' * 32}-delete" in machine.disk.list_dir("/a")
    assert len(data.records.read()) == 10
    # A topic of the same name starts from nothing, checkpoints included, even after a crash.
    machine.log(manager, batches=1)
    assert "t 0 " not in machine.text("/a/recovery-point-offset-checkpoint")
    machine.clock.advance_ms(60_000)
    manager.handle_timer(machine.clock.monotonic_ms())
    assert not [name for name in machine.disk.list_dir("/a") if name.endswith("-delete")]


def test_the_set_of_deleted_log_names_is_bounded_and_a_new_log_inherits_no_checkpoint(monkeypatch) -> None:
    monkeypatch.setattr("barnabas.storage.checkpoints.stale_entries.STALE_NAMES_MAX", 3)
    machine = LogManagerHarness()
    manager = machine.start()
    for partition in range(10):
        machine.log(manager, partition=partition, batches=7).flush()
    manager.registry.checkpoints.write_recovery_points()
    for partition in range(10):
        manager.registry.delete("t", partition)
    assert len(manager.registry.stale.listed) == 3
    assert "t 9 +6" in machine.text("/a/recovery-point-offset-checkpoint")
    machine.log(manager, partition=9)
    assert "t 9 " not in machine.text("/a/recovery-point-offset-checkpoint")


def test_startup_keeps_unrelated_directories_and_removes_half_deleted_logs() -> None:
    machine = LogManagerHarness()
    for name in ("lost+found", "t-0.ffff-delete", "x-1.ffff-stray", "__cluster_metadata-0"):
        machine.disk.make_dirs(f"/a/{name}")
    manager = machine.start()
    assert not manager.registry.logs
    manager.handle_timer(machine.clock.monotonic_ms())
    assert machine.disk.list_dir("/a") == [
        ".lock", "__cluster_metadata-0", "lost+found", "recovery-point-offset-checkpoint", "x-1.ffff-stray",
    ]  # fmt: skip


def test_new_producer_ids_are_refused_at_the_limit_of_all_logs_until_others_expire() -> None:
    machine = LogManagerHarness()
    manager = machine.start(config=LogManagerConfig(producer_id_max_count=3))
    logs = [machine.log(manager, partition=number) for number in range(2)]

    def append(log: Log, producer_id: int, sequence: int = 0) -> None:
        fields = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence}
        log.append([batch(timestamp=machine.clock.wall_ms(), **fields)], leader_epoch=0)

    for log, producer_id in ((logs[0], 1), (logs[0], 2), (logs[1], 1)):
        append(log, producer_id)
    for pause_ms in (0, 60_000):
        machine.clock.advance_ms(pause_ms)
        with pytest.raises(ApiError, match=r"POLICY_VIOLATION.*producer\.id\.max\.count"):
            append(logs[1], 2)
    append(logs[1], 1, 1)
    machine.log(manager, partition=1, batches=1)
    assert logs[1].log_end_offset == 3
    machine.clock.advance_ms(86_400_000)
    manager.handle_timer(machine.clock.monotonic_ms())
    append(logs[1], 2)


def test_opening_an_existing_log_with_another_topic_id_is_refused() -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    machine.log(manager)
    with pytest.raises(ApiError) as raised:
        manager.registry.get_or_create("t", 0, bytes(16), machine.config)
    assert raised.value.code is ErrorCode.INCONSISTENT_TOPIC_ID


def test_a_failed_directory_goes_offline_alone_and_gets_no_clean_shutdown_marker() -> None:
    machine = LogManagerHarness("/a", "/b")
    manager = machine.start()
    first, second = machine.log(manager, partition=0, batches=1), machine.log(manager, partition=1, batches=1)
    assert (first.directory.path, second.directory.path) == ("/a", "/b")
    machine.break_directory("/a")
    with pytest.raises(ApiError) as raised:
        first.append([batch()], leader_epoch=0)
    assert raised.value.code is ErrorCode.KAFKA_STORAGE_ERROR
    assert machine.failed == [first.directory]
    second.append([batch()], leader_epoch=0)
    assert machine.log(manager, partition=2).directory.path == "/b"
    with pytest.raises(ApiError):
        manager.registry.get_or_create("t", 3, TOPIC_ID, machine.config, is_new=False)
    assert manager.shutdown() is False
    assert machine.disk.exists("/b/.kafka_cleanshutdown")
    assert not machine.disk.exists("/a/.kafka_cleanshutdown")


def test_startup_skips_a_failed_directory_and_fails_if_none_is_left() -> None:
    machine = LogManagerHarness("/a", "/b")
    machine.break_directory("/a")
    manager = machine.start()
    assert [directory.online for directory in manager.directories] == [False, True]
    machine = LogManagerHarness()
    machine.break_directory("/a")
    with pytest.raises(LogManagerError, match="none of the log directories works"):
        machine.start()


@pytest.mark.parametrize(
    ("code", "advice"),
    [
        (errno.EEXIST, "must be a directory"),
        (errno.EACCES, "must be allowed to write there"),
        (errno.EROFS, ""),
    ],
)
def test_a_startup_error_names_the_path_the_cause_and_the_remedy(
    monkeypatch: pytest.MonkeyPatch, code: int, advice: str
) -> None:
    def refuse(path: str) -> None:
        raise OSError(code, os.strerror(code), path)

    machine = LogManagerHarness("/a")
    monkeypatch.setattr(machine.disk, "lock", refuse)
    with pytest.raises(LogManagerError) as raised:
        machine.start()
    assert f": /a/.lock: {os.strerror(code)}" in str(raised.value)
    assert str(raised.value).endswith(advice or os.strerror(code))


def test_a_log_that_cannot_be_opened_is_offline_without_affecting_others() -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    machine.log(manager, "good", batches=1)
    machine.log(manager, "bad", batches=1)
    manager.shutdown()
    machine.disk.open("/a/bad-0/partition.metadata").write_at(0, [b"version: 9"])
    manager = machine.start()
    assert ("good", 0) in manager.registry.logs
    assert list(manager.registry.damaged.unopened) == [("bad", 0)]
    with pytest.raises(ApiError) as raised:
        machine.log(manager, "bad")
    assert raised.value.code is ErrorCode.KAFKA_STORAGE_ERROR
    assert manager.shutdown() is False
    assert not machine.disk.exists("/a/.kafka_cleanshutdown")


def test_a_shutdown_that_misses_its_deadline_writes_no_clean_shutdown_marker() -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    machine.log(manager, batches=2)
    assert manager.shutdown(deadline_ms=machine.clock.monotonic_ms()) is False
    assert not machine.disk.exists("/a/.kafka_cleanshutdown")
    restarted = machine.start().registry.get("t", 0)
    assert restarted is not None
    assert restarted.log_end_offset == 2


def test_periodic_tasks_flush_rolled_segments_and_write_checkpoints() -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    log = machine.log(manager, batches=7)
    assert manager.next_deadline_ms() == 1000
    machine.clock.advance_ms(1000)
    manager.handle_timer(machine.clock.monotonic_ms())
    assert log.recovery_point == 6, "only what was rolled is flushed"
    machine.clock.advance_ms(59_000)
    manager.handle_timer(machine.clock.monotonic_ms())
    assert machine.text("/a/recovery-point-offset-checkpoint") == "0\n1\nt 0 6\n"


def test_many_rolled_logs_are_flushed_over_several_iterations() -> None:
    """Each first syncs its leader epochs on the event loop. A log may be deleted between the iterations."""
    machine = LogManagerHarness()
    manager = machine.start()
    logs = [machine.log(manager, partition=number, batches=4) for number in range(4)]
    machine.clock.advance_ms(1000)
    machine.disk.on_operation = lambda *_: machine.clock.advance_ms(10)
    calls: list = []
    manager.steps = StepRunner(machine.clock.monotonic_us, calls.append)
    manager.handle_timer(machine.clock.monotonic_ms())
    assert [log.recovery_point for log in logs] == [3, 0, 0, 0]
    machine.disk.on_operation = lambda *_: None
    manager.registry.delete("t", 2)
    while calls:
        calls.pop(0)()
    assert [log.recovery_point for log in logs] == [3, 3, 0, 3]
    assert not machine.failed


def test_flush_ms_flushes_the_active_segment() -> None:
    machine = LogManagerHarness(flush_ms=5000)
    manager = machine.start()
    log = machine.log(manager, batches=1)
    for _ in range(4):
        machine.clock.advance_ms(1000)
        manager.handle_timer(machine.clock.monotonic_ms())
        assert log.recovery_point == 0
    machine.clock.advance_ms(1000)
    manager.handle_timer(machine.clock.monotonic_ms())
    assert log.recovery_point == 1


def expire(manager: LogManager) -> int:
    """Run a retention check and return how many segments it deleted."""
    before = manager.retention.dropped_segments
    manager.retention.begin()
    while manager.retention.has_step:
        manager.steps.run(manager.retention.expire())
    return manager.retention.dropped_segments - before


def test_retention_by_time_and_size_deletes_only_below_the_high_watermark() -> None:
    machine = LogManagerHarness(retention_ms=10_000)
    manager = machine.start()
    log = machine.log(manager, batches=3)
    machine.clock.advance_ms(10_001)
    for _ in range(4):
        log.append([batch(timestamp=machine.clock.wall_ms())], leader_epoch=0)
    assert log.segments.base_offsets == [0, 3, 6]
    manager.registry.retention_high_watermark = lambda _: 2
    assert expire(manager) == 0
    manager.registry.retention_high_watermark = lambda _: 7
    assert expire(manager) == 1
    assert log.log_start_offset == 3
    log.config = LogConfig(segment_bytes=3 * SIZE, retention_ms=-1, retention_bytes=SIZE)
    assert expire(manager) == 1
    assert (log.log_start_offset, log.log_end_offset) == (6, 7)
    log.config = LogConfig(segment_bytes=3 * SIZE, retention_ms=10_000)
    machine.clock.advance_ms(10_001)
    assert expire(manager) == 1, "the active segment is rolled before it goes"
    assert (log.log_start_offset, log.log_end_offset, log.size) == (7, 7, 0)


def test_retention_leaves_a_log_alone_that_is_only_compacted() -> None:
    machine = LogManagerHarness(retention_ms=10_000)
    manager = machine.start()
    log = machine.log(manager, batches=7)
    log.config = LogConfig(
        segment_bytes=3 * SIZE,
        retention_ms=10_000,
        retention_bytes=SIZE,
        cleanup_policy=frozenset({"compact"}),
    )
    manager.registry.retention_high_watermark = lambda _: log.log_end_offset
    machine.clock.advance_ms(10_000_000)
    assert expire(manager) == 0
    assert (log.log_start_offset, log.log_end_offset) == (0, 7)


def test_retention_uses_the_files_mtime_when_records_have_no_timestamp() -> None:
    machine = LogManagerHarness(retention_ms=10_000)
    manager = machine.start()
    log = machine.log(manager)
    log.append([batch(timestamp=-1, count=1)], leader_epoch=0)
    manager.registry.retention_high_watermark = lambda _: 1
    machine.clock.advance_ms(10_000)
    assert expire(manager) == 0
    machine.clock.advance_ms(1)
    assert expire(manager) == 1


def test_a_log_that_ends_before_its_recovery_point_stays_offline_and_keeps_that_point() -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    log = machine.log(manager, batches=2)
    manager.flush()
    manager.registry.checkpoints.write_recovery_points()
    assert machine.text("/a/recovery-point-offset-checkpoint").endswith("t 0 +1\n")
    path = f"{log.path}/00000000000000000000.log"
    manager.release()
    machine.disk.open(path).truncate(SIZE)
    for _ in range(2):
        manager = machine.start()
        assert (
            "ends at offset 1, although it was synced up to offset 2"
            in manager.registry.damaged.unopened["t", 0]
        )
        manager.shutdown()
        assert machine.text("/a/recovery-point-offset-checkpoint").endswith("t 0 +1\n")


def compacted(*directories: str) -> tuple[LogManagerHarness, LogManager]:
    """Return a killed broker's harness and manager; its compacted log lacks offset 2, a segment's last."""
    machine = LogManagerHarness(*directories, cleanup_policy=frozenset(("compact",)))
    manager = machine.start()
    machine.log(manager, batches=7)
    machine.disk.open(f"/a/t-0/{0:020d}.log").truncate(2 * SIZE)
    manager.release()
    return machine, manager


def end_of(machine: LogManagerHarness) -> int:
    manager = machine.start()
    log = manager.registry.get("t", 0)
    assert log is not None
    manager.release()
    return log.log_end_offset


def test_a_compacted_log_is_truncated_at_a_gap_caused_by_power_loss() -> None:
    machine, _ = compacted()
    assert end_of(machine) == 2


@pytest.mark.parametrize(
    ("path", "content"),
    [
        ("recovery-point-offset-checkpoint", b"0\n1\nt 0 4\n"),
        ("recovery-point-offset-checkpoint", b"damaged"),
        ("cleaner-offset-checkpoint", b"0\n1\nt 0 3\n"),
        (f"t-0/{1:020d}.log.deleted", b""),
    ],
)
def test_gaps_are_kept_where_compaction_may_have_caused_them(path: str, content: bytes) -> None:
    machine, _ = compacted()
    file = machine.disk.open(f"/a/{path}", create=True)
    file.truncate(0)
    file.write_at(0, [content])
    assert end_of(machine) == 7


def test_gaps_are_kept_in_a_log_without_a_checkpoint_also_on_the_next_startup() -> None:
    machine, _ = compacted()
    machine.disk.unlink("/a/recovery-point-offset-checkpoint")
    assert end_of(machine) == 7
    assert machine.text("/a/recovery-point-offset-checkpoint") == "0\n1\nt 0 +6\n"
    assert end_of(machine) == 7


@pytest.mark.parametrize("corrupt", ["t-0/leader-epoch-checkpoint", "recovery-point-offset-checkpoint"])
def test_compaction_gaps_are_kept_after_the_policy_changes_to_delete(corrupt: str) -> None:
    machine, _ = compacted()
    machine.config = replace(machine.config, cleanup_policy=frozenset(("delete",)))
    files = {
        "recovery-point-offset-checkpoint": b"0\n1\nt 0 7\n",
        "cleaner-offset-checkpoint": b"0\n1\nt 0 3\n",
    }
    for path, content in (files | {corrupt: b"corrupt"}).items():
        file = machine.disk.open(f"/a/{path}", create=True)
        file.truncate(0)
        file.write_at(0, [content])
    assert end_of(machine) == 7


def overwrite(machine: LogManagerHarness, name: str, position: int, content: bytes) -> None:
    machine.disk.open(f"/a/t-0/{name}").write_at(position, [content])


def segment_sizes(machine: LogManagerHarness) -> list[int]:
    names = machine.disk.list_dir("/a/t-0")
    return [machine.disk.size(f"/a/t-0/{name}") for name in names if name.endswith(".log")]


@pytest.mark.parametrize("position", [6, 8, 16, SIZE - 1], ids=["base offset", "length", "magic", "records"])
@pytest.mark.parametrize("scanned_after", ["a crash", "corrupt epochs"])
def test_startup_never_truncates_before_the_recovery_point(scanned_after: str, position: int) -> None:
    machine = LogManagerHarness(segment_bytes=100 * SIZE)
    manager = machine.start()
    machine.log(manager, batches=7)
    machine.log(manager, "other", batches=3)
    manager.shutdown()
    overwrite(machine, f"{0:020d}.log", SIZE + position, b"\x7f")
    if scanned_after == "a crash":
        machine.disk.unlink("/a/.kafka_cleanshutdown")
    else:
        overwrite(machine, "leader-epoch-checkpoint", 0, b"corrupt")
    for _ in range(2):  # each run rewrites the checkpoint
        manager = machine.start(config=LogManagerConfig(repairs=False))
        with pytest.raises(ApiError, match=f"at byte {SIZE},.* synced up to offset 7.*barnabas doctor /a"):
            machine.log(manager)
        assert segment_sizes(machine) == [7 * SIZE]
        manager.registry.lower_recovery_point(machine.log(manager, "other"), 2, lambda _: None)
        assert "t 0 7" in machine.text("/a/recovery-point-offset-checkpoint")
        manager.shutdown()


def test_startup_truncates_a_torn_tail_after_a_synced_gap() -> None:
    machine = LogManagerHarness(segment_bytes=100 * SIZE)
    manager = machine.start()
    machine.log(manager, batches=2)
    manager.shutdown()
    machine.disk.unlink("/a/.kafka_cleanshutdown")
    write_file_durably(machine.disk, "/a/recovery-point-offset-checkpoint", b"0\n1\nt 0 6\n")
    overwrite(machine, f"{0:020d}.log", SIZE, (5).to_bytes(8))
    overwrite(machine, f"{0:020d}.log", 2 * SIZE, (6).to_bytes(8) + batch()[8:-1])
    assert (end_of(machine), segment_sizes(machine)) == (6, [2 * SIZE])


def test_startup_truncates_an_unsynced_batch_whose_base_offset_is_too_low() -> None:
    machine = LogManagerHarness(segment_bytes=100 * SIZE)
    manager = machine.start()
    machine.log(manager).append([batch(5)], leader_epoch=0)
    manager.shutdown()
    machine.disk.unlink("/a/.kafka_cleanshutdown")
    sizes = segment_sizes(machine)
    overwrite(machine, f"{0:020d}.log", sizes[0], (2).to_bytes(8) + batch()[8:])
    assert (end_of(machine), segment_sizes(machine)) == (5, sizes)


def test_startup_truncates_a_corrupt_batch_at_the_recovery_point() -> None:
    machine = LogManagerHarness(segment_bytes=100 * SIZE)
    manager = machine.start()
    machine.log(manager, batches=7)
    manager.shutdown()
    machine.disk.unlink("/a/.kafka_cleanshutdown")
    overwrite(machine, f"{0:020d}.log", 7 * SIZE, batch()[:-1])
    assert (end_of(machine), segment_sizes(machine)) == (7, [7 * SIZE])


@pytest.mark.parametrize("lost", [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"])
def test_retention_on_a_full_disk_keeps_recent_records_after_a_corrupt_batch(
    lost: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    machine = LogManagerHarness(segment_bytes=100 * SIZE, retention_ms=1000)
    manager = machine.start()
    machine.log(manager, batches=2)
    machine.clock.advance_ms(2000)
    machine.log(manager, batches=5)
    manager.shutdown()
    machine.disk.unlink(f"/a/{lost}")
    overwrite(machine, f"{0:020d}.log", 2 * SIZE - 1, b"\x7f")
    monkeypatch.setattr(type(machine.disk), "space", lambda *_: (1 << 30, 0))
    machine.new(topic_id_for=lambda _: TOPIC_ID).free_full_directories()
    assert segment_sizes(machine) == [7 * SIZE]


@pytest.mark.parametrize(
    ("topic_id", "has_id", "offsets"),
    [(TOPIC_ID, True, (9, 9)), (TOPIC_ID, False, (0, 2)), (NULL_UUID, True, (0, 2))],
    ids=["the topic's log", "no topic id", "unknown topic"],
)
def test_a_checkpointed_start_offset_empties_only_a_log_with_the_topics_id(
    topic_id: bytes, has_id: bool, offsets: tuple[int, int]
) -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    machine.log(manager, batches=2)
    manager.shutdown()
    machine.disk.unlink("/a/.kafka_cleanshutdown")  # only a power failure can leave the start past the end
    write_file_durably(machine.disk, "/a/log-start-offset-checkpoint", b"0\n1\nt 0 9\n")
    if not has_id:
        machine.disk.unlink("/a/t-0/partition.metadata")
    log = machine.start(topic_id_for=lambda _: topic_id).registry.get("t", 0)
    assert (log.log_start_offset, log.log_end_offset) == offsets
    assert ("t 0 9" in machine.text("/a/log-start-offset-checkpoint")) == (offsets == (9, 9))


def test_offset_gaps_are_not_truncated_in_a_log_that_may_have_come_from_another_directory() -> None:
    machine, _ = compacted("/a", "/b")
    assert end_of(machine) == 7


def test_an_empty_logs_unsynced_files_are_synced_with_its_first_record() -> None:
    for seed in range(60):
        machine = LogManagerHarness(flush_messages=1)
        manager = machine.start()
        machine.log(manager)
        manager.shutdown()  # shutdown does not sync an empty log
        manager = machine.start()
        machine.log(manager, batches=1)
        machine.disk.crash(Random(seed))
        log = machine.start().registry.get("t", 0)
        assert log is not None, f"seed {seed}"
        assert (log.log_end_offset, log.topic_id) == (1, TOPIC_ID), f"seed {seed}"


def test_a_corrupt_cleaner_checkpoint_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    machine.log(manager, batches=1)
    manager.shutdown()
    file = machine.disk.open("/a/cleaner-offset-checkpoint", create=True)
    file.write_at(0, [b"0\n1\nt 0 x\n"])
    file.close()
    manager = machine.start()
    manager.registry.checkpoints.load_cleaner_offsets(manager.directories[0])
    told = [record.getMessage() for record in caplog.records]
    assert [text.startswith("/a/cleaner-offset-checkpoint") for text in told] == [True], told


@pytest.mark.parametrize("flush_messages", [1, 2**63 - 1])
def test_the_cause_of_an_offline_directory_is_logged_once(
    flush_messages: int, caplog: pytest.LogCaptureFixture
) -> None:
    machine = LogManagerHarness("/a", "/b", flush_messages=flush_messages, flush_ms=0)
    given: list[tuple[Any, Any]] = []
    manager = machine.start(run_blocking=lambda work, done: given.append((work, done)))
    for number in range(6):
        machine.log(manager, partition=number, batches=4)
    machine.clock.advance_ms(1000)
    manager.handle_timer(machine.clock.monotonic_ms())
    for work, done in given[:-1]:
        try:
            work()
        except OSError as error:
            done(error)
        else:
            done(OSError(5, "input/output error"))
    manager.handle_timer(machine.clock.monotonic_ms())
    manager.shutdown()
    errors = [record.getMessage() for record in caplog.records if record.levelname in ("ERROR", "WARNING")]
    assert sorted(line.partition(":")[0] for line in errors) == ["/a goes offline", "/b goes offline"]
    assert all("flushing t-" in line for line in errors), errors


def test_dirty_leader_epoch_files_are_written_over_several_iterations_before_the_checkpoint() -> None:
    machine = LogManagerHarness()
    manager = machine.start()
    logs = [machine.log(manager, partition=number, batches=2) for number in range(3)]
    for log in logs:
        log.delete_records(1, 2)
    machine.clock.advance_ms(100_000)
    machine.disk.on_operation = lambda *_: machine.clock.advance_ms(20)
    calls: list = []
    manager.steps = StepRunner(machine.clock.monotonic_us, calls.append)
    manager.handle_timer(machine.clock.monotonic_ms())
    left = [sum(log.leader_epochs.dirty for log in logs)]
    while calls:
        calls.pop(0)()
        left.append(sum(log.leader_epochs.dirty for log in logs))
    assert list(dict.fromkeys(left)) == [2, 1, 0]
    assert "t 2 " in machine.text("/a/recovery-point-offset-checkpoint")


def test_first_batches_without_a_leader_epoch_raise_no_doubt_about_the_log_start(caplog) -> None:
    """Apache Kafka's cleaner leaves such batches when it rewrites messages of formats 0 and 1."""
    machine = LogManagerHarness()
    manager = machine.start()
    machine.log(manager, batches=3)
    manager.shutdown()
    overwrite(machine, f"{0:020d}.log", 12, b"\xff" * 4)
    write_file_durably(machine.disk, "/a/t-0/leader-epoch-checkpoint", b"0\n1\n0 1\n")
    log = machine.start().registry.get("t", 0)
    assert log is not None
    assert (log.log_start_offset, log.log_end_offset) == (0, 3)
    assert "log start offset" not in caplog.text
