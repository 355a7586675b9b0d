"""A log change that a read could see notifies and removes the log's watchers (F37)."""

from collections.abc import Callable

import pytest

from barnabas.storage.change_watch import ChangeWatch
from barnabas.storage.log import Log
from tests.support.storage_setup import LogHarness, batch


class CountingWatcher:
    def __init__(self) -> None:
        self.times = 0

    def changed(self) -> None:
        self.times += 1


def filled() -> Log:
    log = LogHarness().open()
    for _ in range(4):
        log.append([batch(2)], leader_epoch=0)
    log.roll()
    log.append([batch(2)], leader_epoch=0)
    return log


CHANGES: dict[str, Callable[[Log], object]] = {
    "append": lambda log: log.append([batch()], leader_epoch=0),
    "append of a follower": lambda log: log.append_as_follower(batch(base_offset=10)),
    "roll": lambda log: log.roll(),
    "log start": lambda log: log.advance_log_start(3),
    "records deleted": lambda log: log.delete_records(9, 10),
    "oldest segments dropped": lambda log: log.deleter.delete_oldest_segments(list(log.segments)[:1]),
    "cut": lambda log: log.truncation.truncate_to(9),
    "cut to nothing": lambda log: log.truncation.restart_step(4),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_f37_an_append_roll_deletion_or_truncation_notifies_and_removes_watchers(
    change: Callable[[Log], object],
) -> None:
    log = filled()
    told, other = CountingWatcher(), CountingWatcher()
    log.watch.add(told)
    log.watch.add(other)
    change(log)
    assert (told.times, other.times) == (1, 1)
    assert list(log.watch) == []
    log.append([batch()], leader_epoch=0)
    assert told.times == 1


def test_a_no_op_does_not_notify_watchers() -> None:
    log, told = filled(), CountingWatcher()
    log.watch.add(told)
    log.advance_log_start(0)
    log.truncation.truncate_to(100)
    log.flush()
    assert told.times == 0
    assert list(log.watch) == [told]


def test_a_removed_watcher_is_not_notified() -> None:
    watch, told = ChangeWatch(), CountingWatcher()
    watch.discard(told)
    watch.add(told)
    watch.discard(told)
    watch.notify()
    assert told.times == 0
