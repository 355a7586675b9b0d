"""Truncates a follower's log without blocking the event loop on the disk."""

from collections.abc import Callable
from functools import partial

from barnabas.replica.hosted_partitions import LogStore
from barnabas.replica.partition import Partition
from barnabas.timing.steps import Steps, wait_for


def truncate(partition: Partition, offset: int, logs: LogStore, is_wanted: Callable[[], bool]) -> Steps[None]:
    """Truncate a partition to `offset`, with the checkpoint write and the syncs on worker threads.

    Args:
        is_wanted: checked after each wait, because the leader may have changed.
    """
    log = partition.log
    while is_wanted():
        prepared = yield from log.truncation.prepare(offset, is_wanted)
        if is_wanted() and offset < log.log_end_offset:
            is_emptied = offset < log.segments.first.base_offset
            yield from wait_for(partial(logs.lower_recovery_point, log, 0 if is_emptied else offset))
        if not is_wanted() or not partition.truncate_step(offset, prepared):
            return
        yield from wait_for(partial(logs.sync_cut, log))


def restart(partition: Partition, offset: int, logs: LogStore, is_wanted: Callable[[], bool]) -> Steps[None]:
    """Empty the log and continue at `offset`, with the checkpoint write and the sync on worker threads."""
    yield from wait_for(partial(logs.lower_recovery_point, partition.log, 0))
    if is_wanted():
        partition.restart_step(offset)
        yield from wait_for(partial(logs.sync_cut, partition.log))
