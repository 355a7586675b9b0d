"""Swapping cleaned segments into a live log: reads continue, and the log opens after a crash at any step."""

import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

import pytest

from barnabas.base.errors import ApiError
from barnabas.protocol.record_batch import iter_batches
from barnabas.storage.compaction.cleaning import InProcessCleaning
from barnabas.storage.compaction.task import CleanedGroup
from barnabas.storage.log import Log
from barnabas.storage.log_cleaner.selection import measure
from barnabas.storage.log_config import LogConfig
from barnabas.storage.retention import RetentionRules, delete_expired
from harness.batches import build_batch
from tests.support.cleaner_setup import task_for
from tests.support.storage_setup import FIRST_TIMESTAMP, LogHarness

CONFIG = LogConfig(cleanup_policy=frozenset({"compact"}), segment_bytes=500, index_interval_bytes=100)
MERGING = LogConfig(cleanup_policy=frozenset({"compact"}), segment_bytes=1300, index_interval_bytes=100)
"""With this config, two or three segments written under CONFIG merge into one."""


def keyed(key: int, value: int) -> bytes:
    return build_batch([b"value-%d" % value], key=b"key-%d" % key, timestamp=FIRST_TIMESTAMP + value)


def append(log: Log, records: Sequence[tuple[int, int]]) -> None:
    for key, value in records:
        log.append([keyed(key, value)], leader_epoch=0)


def offsets(log: Log, start: int | None = None) -> list[int]:
    """Read as a consumer does, to the end; return the offsets of all records."""
    found, offset = [], log.log_start_offset if start is None else start
    while True:
        data = log.read(offset, log.log_end_offset_metadata, 10_000)
        if data.records is None:
            return found
        content = data.records.read()
        data.records.release()
        for _, header in iter_batches(content):
            found.append(header.base_offset)
            offset = header.next_offset


def clean(harness: LogHarness, log: Log) -> tuple[CleanedGroup, ...]:
    """Write the `.cleaned` files for all sealed segments."""
    log.flush()
    found = measure(log, None, log.log_end_offset, harness.clock.wall_ms())
    task = task_for(log, found, harness.clock.wall_ms())
    result = InProcessCleaning(task, harness.disk, harness.clock, lambda _: None).run()
    assert result.failure is None
    assert result.groups
    return result.groups


def swap(log: Log, groups: Sequence[CleanedGroup]) -> None:
    for _ in steps(log, groups):
        pass


def steps(log: Log, groups: Sequence[CleanedGroup]) -> Iterator[None]:
    """Replace the log's segments with the cleaned ones, yielding before each sync."""
    replacement = log.replacer.begin(groups)
    while log.replacer.step():
        yield
        replacement.run()
        replacement.synced()


class Claim:
    ended = 0

    def end(self) -> None:
        self.ended += 1


@pytest.fixture
def harness() -> LogHarness:
    return LogHarness(config=CONFIG)


@pytest.fixture
def log(harness: LogHarness) -> Log:
    return filled(harness)


def filled(harness: LogHarness) -> Log:
    made = harness.open()
    append(made, [(number % 3, number) for number in range(40)])
    assert len(made.segments) > 5
    made.config = MERGING
    return made


LAST_OF_EACH = 3
"""The number of keys, and so of the records that compaction keeps."""


def test_superseded_records_are_removed_and_reads_skip_the_gaps(harness: LogHarness, log: Log) -> None:
    active = log.segments.active.base_offset
    groups = clean(harness, log)
    swap(log, groups)
    left = offsets(log)
    assert left == [*range(active - LAST_OF_EACH, 40)]
    for start in range(40):
        assert offsets(log, start) == [offset for offset in left if offset >= start], "F18"
    assert log.log_start_offset == 0
    assert log.segments.base_offsets[0] == 0
    append(log, [(9, 40)])
    assert offsets(log)[-1] == 40


def test_a_missing_directory_fails_the_sync_of_a_swap_unless_the_broker_moved_it(
    harness: LogHarness, log: Log
) -> None:
    replacement = log.replacer.begin(clean(harness, log))
    assert log.replacer.step()
    harness.disk.rename(log.path, "/elsewhere")
    with pytest.raises(FileNotFoundError):
        replacement.run()
    harness.disk.rename("/elsewhere", log.path)
    log.move_directory(f"{log.path}.1-delete")
    replacement.run()


def test_only_the_files_of_current_segments_remain(harness: LogHarness, log: Log) -> None:
    swap(log, clean(harness, log))
    names = [name for name in harness.names() if not name.endswith(".deleted")]
    logs = [int(name[:20]) for name in names if name.endswith(".log")]
    assert logs == log.segments.base_offsets
    assert not [name for name in names if name.endswith((".cleaned", ".swap"))]
    for segment in log.segments:
        assert harness.disk.size(segment.path(".log")) == segment.size


def test_snapshots_of_replaced_segments_are_deleted(harness: LogHarness, log: Log) -> None:
    before = log.producers.snapshot_offsets
    bases = list(log.segments.base_offsets)
    assert before == set(bases[1:])
    swap(log, clean(harness, log))
    assert log.producers.snapshot_offsets == set(log.segments.base_offsets[1:])
    assert len(log.segments) < len(bases)


def test_f22_a_slice_in_flight_survives_the_swap(harness: LogHarness, log: Log) -> None:
    taken = log.read(0, log.log_end_offset_metadata, 10_000).records
    assert taken is not None
    before = taken.read()
    swap(log, clean(harness, log))
    harness.deletions.run(harness.clock.monotonic_ms() + 10**9)
    assert taken.read() == before
    taken.release()


def test_cached_positions_in_replaced_segments_are_invalidated(harness: LogHarness, log: Log) -> None:
    assert log.places_from == 0
    active = log.segments.active.base_offset
    groups = clean(harness, log)
    swap(log, groups)
    assert log.places_from == active


def test_watchers_are_notified_of_the_swap(harness: LogHarness, log: Log) -> None:
    told = []

    class Watcher:
        def changed(self) -> None:
            told.append(True)

    groups = clean(harness, log)
    log.watch.add(Watcher())
    swap(log, groups)
    assert told


def test_a_replaced_log_opens_after_a_crash_and_after_a_clean_shutdown(harness: LogHarness, log: Log) -> None:
    swap(log, clean(harness, log))
    left, bases = offsets(log), list(log.segments.base_offsets)
    again = harness.open(recovery_point=log.recovery_point)
    assert (offsets(again), again.segments.base_offsets) == (left, bases)
    again.close()
    cleanly = harness.open(clean=True)
    assert (offsets(cleanly), cleanly.log_end_offset) == (left, 40)


def test_compaction_gaps_are_not_treated_as_data_loss_after_a_policy_change(
    harness: LogHarness, log: Log
) -> None:
    """Cleaned segments are synced, so startup does not check them for lost data."""
    swap(log, clean(harness, log))
    left = offsets(log)
    harness.config = LogConfig(segment_bytes=500)
    again = harness.open(recovery_point=log.recovery_point)
    assert offsets(again) == left


def test_an_empty_new_segment_keeps_its_base_offset(harness: LogHarness) -> None:
    log = harness.open()
    append(log, [(0, number) for number in range(40)])
    swap(log, clean(harness, log))
    first = log.segments.first
    assert (log.log_start_offset, first.base_offset) == (0, 0)
    assert offsets(log, 0)[0] == offsets(log)[0] > 0
    again = harness.open(recovery_point=log.recovery_point)
    assert again.log_start_offset == 0
    assert offsets(again) == offsets(log)


def test_retention_continues_past_an_empty_new_segment(harness: LogHarness) -> None:
    log = harness.open()
    append(log, [(0, number) for number in range(40)])
    swap(log, clean(harness, log))
    assert log.segments.first.size == 0
    log.config = replace(log.config, cleanup_policy=frozenset({"compact", "delete"}), retention_ms=1_000)
    active = log.segments.active.base_offset
    rules = RetentionRules(now_ms=FIRST_TIMESTAMP + 10_000)
    assert delete_expired(log, active, rules) > 1
    assert log.log_start_offset == active


# Concurrent changes to the log -----------------------------------------------------------------


CUTS: list[Callable[[Log], object]] = [
    lambda log: log.truncation.truncate_to(10),
    lambda log: log.truncation.restart_step(50),
    lambda log: log.move_directory("/data/t-0.x-delete"),
]


@pytest.mark.parametrize("cut", CUTS)
@pytest.mark.parametrize("taken", [0, 1, 2])
def test_truncating_or_moving_the_log_aborts_the_cleaning(
    harness: LogHarness, log: Log, cut: Callable[[Log], object], taken: int
) -> None:
    groups = clean(harness, log)
    claim = Claim()
    log.cleaning = claim
    way = steps(log, groups)
    for _ in range(taken):
        next(way)
    cut(log)
    assert claim.ended == 1
    assert log.cleaning is None
    names = [name for name in harness.disk.list_dir(log.path) if ".deleted" not in name]
    assert not taken or not [name for name in names if name.endswith((".swap", ".cleaned"))]
    assert [int(name[:20]) for name in names if name.endswith(".log")] == log.segments.base_offsets


def test_a_truncation_is_not_undone_by_a_swap_completed_at_startup(harness: LogHarness, log: Log) -> None:
    for seed in range(30):
        harness = LogHarness(config=CONFIG)
        log = filled(harness)
        groups = clean(harness, log)
        way = steps(log, groups)
        next(way)
        harness.disk.sync_dir(log.path)
        harness.disk.sync_dir("/")
        log.truncation.truncate_to(10)
        append(log, [(7, 100), (8, 101)])
        log.flush()
        harness.disk.crash(random.Random(seed))
        harness.restart()
        again = harness.open(recovery_point=10)
        assert offsets(again) == [*range(12)], seed


def test_segments_below_the_log_start_are_kept_during_a_cleaning(harness: LogHarness, log: Log) -> None:
    groups = clean(harness, log)
    log.cleaning = Claim()
    bases = list(log.segments.base_offsets)
    log.advance_log_start(20)
    assert (log.log_start_offset, log.segments.base_offsets) == (20, bases)
    swap(log, groups)
    assert log.deleter.delete_segments_before_start() == 0
    log.cleaning = None
    assert log.deleter.delete_segments_before_start() > 0
    assert log.segments.first.base_offset <= 20 == log.log_start_offset


def test_only_adjacent_sealed_segments_can_be_replaced(harness: LogHarness, log: Log) -> None:
    bases = log.segments.base_offsets
    for replaced in ([1], [bases[0], bases[2]], [bases[-1]], []):
        with pytest.raises(ValueError, match="no sealed segments"):
            log.replacer.begin([CleanedGroup(replaced[0] if replaced else 0, 0, tuple(replaced), -1, 0, 0)])


def test_a_failed_rename_takes_the_directory_offline(harness: LogHarness, log: Log) -> None:
    groups = clean(harness, log)
    log.replacer.begin(groups)

    def refuse(what: str, path: str) -> None:
        if what == "rename":
            raise OSError(5, "input/output error", path)

    harness.disk.on_operation = refuse
    with pytest.raises(ApiError, match="replacing segments"):
        log.replacer.step()
    assert not harness.directory.online
    log.end_cleaning()


# Crashes ---------------------------------------------------------------------------------------


class _PowerLossError(Exception):
    """Simulates a power loss."""


def valid_crash_outcomes(
    groups: Sequence[CleanedGroup], whole: list[int], compacted: list[int]
) -> list[list[int]]:
    """Return the valid outcomes: new segments up to some old one's base offset, and old ones after it."""
    ends = [base_offset for group in groups for base_offset in group.replaced]
    return [compacted, *([o for o in whole if o in compacted or o >= end] for end in ends)]


def crash_at(operation: int, seed: int, *, keep_all: bool) -> tuple[list[int], list[int], bool]:
    """Crash a swap after `operation` disk changes, reopen the log and check it.

    Returns:
        The offsets found, those of a complete swap, and whether the swap finished.
    """
    harness = LogHarness(config=CONFIG)
    log = filled(harness)
    active = log.segments.active.base_offset
    groups = clean(harness, log)
    count = 0

    def note(what: str, path: str) -> None:
        nonlocal count
        if what in {"rename", "unlink", "sync_dir", "sync", "write", "truncate"}:
            count += 1
            if count > operation:
                raise _PowerLossError

    harness.disk.sync_dir("/")
    harness.disk.on_operation = note
    ended = False
    try:
        swap(log, groups)
        ended = True
    except _PowerLossError:
        pass
    harness.disk.on_operation = None
    harness.disk.crash(random.Random(seed), keep_all=keep_all)
    harness.restart()
    again = harness.open(recovery_point=log.recovery_point)
    found = offsets(again)
    whole, compacted = [*range(40)], [*range(active - LAST_OF_EACH, 40)]
    assert found in valid_crash_outcomes(groups, whole, compacted), (operation, seed)
    assert again.log_end_offset == 40
    assert again.log_start_offset == 0
    harness.deletions.run(harness.clock.monotonic_ms() + 10**9)  # startup defers some deletions
    leftover = [n for n in harness.names() if n.endswith((".cleaned", ".swap", ".deleted"))]
    assert not leftover, (operation, seed)
    append(again, [(5, 200)])
    assert offsets(again) == [*found, 40]
    # A second startup finds the same records.
    again.flush()
    twice = harness.open(recovery_point=0)
    assert offsets(twice) == [*found, 40], (operation, seed)
    return found, compacted, ended


@pytest.mark.extended
@pytest.mark.parametrize("keep_all", [True, False], ids=["kill", "power"])
def test_a_crash_at_any_step_of_a_swap_leaves_each_segment_original_or_compacted(keep_all: bool) -> None:
    outcomes = set()
    for operation in range(200):
        ended = False
        for seed in range(1 if keep_all else 6):
            found, compacted, ended = crash_at(operation, seed, keep_all=keep_all)
            outcomes.add(found == compacted)
        if ended:
            break
    else:
        pytest.fail("a replacement has more operations than that?")
    assert outcomes == {True, False}
