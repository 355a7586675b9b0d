"""The short switch interval of the GIL lasts as long as any broker of the process needs it."""

import queue
import sys

import pytest

from barnabas.server.worker_threads import WorkerThreads


@pytest.fixture
def usual_s():
    before_s = sys.getswitchinterval()
    yield before_s
    sys.setswitchinterval(before_s)


def syncing():
    """Return threads with one job, and a queue that gets its callback."""
    calls = queue.SimpleQueue()
    threads = WorkerThreads(calls.put, read_threads=1, flush_threads=1)
    threads.run_syncs(lambda: None, lambda _: None)
    return threads, calls


@pytest.mark.parametrize("ends_by", ["callback", "close"])
def test_a_broker_that_starts_during_the_sync_of_another_restores_the_interval(usual_s, ends_by):
    for threads, calls in [syncing(), syncing()]:
        assert sys.getswitchinterval() < usual_s
        if ends_by == "callback":
            calls.get(timeout=30)()
        threads.close()
    assert sys.getswitchinterval() == usual_s
