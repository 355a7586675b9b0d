"""A log start offset that waits for a sync moves only while the records that supersede the old ones exist."""

import pytest

from barnabas.base.durations import DurationHistogram
from barnabas.storage.flush.scheduler import FlushScheduler
from tests.support.cleaner_setup import CleanerHarness


@pytest.mark.parametrize("event", [None, "truncation before", "truncation during", "failure"])
def test_the_start_moves_only_after_an_undisturbed_sync(event):
    machine = CleanerHarness()
    log = machine.log("t")
    machine.append(log, 3)
    scheduler = FlushScheduler(lambda *sync: machine.syncs.append(sync), DurationHistogram(), lambda _: None)
    log.advance_log_start_after_sync(1)
    if event == "truncation before":
        log.truncation.truncate_to(2)
    list(scheduler.flush_due_in_steps(machine.manager.registry.logs, 0))
    assert log.log_start_offset == 0
    if event == "truncation during":
        log.truncation.truncate_to(2)
    if event == "failure":
        _, done = machine.syncs.pop()
        done(OSError(5, "I/O error"))
    machine.work()
    assert log.log_start_offset == (0 if event else 1)
