"""Lag as time for the metrics: the age of the first batch that a group has not committed.

Markers and aborted batches do not count, because no consumer has to commit past them. Only batch headers are
parsed, and a worker thread reads them if they are not in the page cache.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from barnabas.admin_socket.group_statistics import json_rows
from barnabas.admin_socket.local_commands import WAITING
from barnabas.base.errors import ApiError, DecodeError
from barnabas.client.consumer import AbortedTransactions
from barnabas.protocol.record_batch import HEADER_BYTES, BatchHeader, parse_header
from barnabas.replica.partition_state import PartitionState
from barnabas.system.file_load import ColdReadError
from barnabas.timing.steps import Steps

if TYPE_CHECKING:
    from barnabas.admin_socket.local_commands import LocalServices
    from barnabas.handlers.services import BrokerServices
    from barnabas.replica.partition import Partition

_READING_MS_MAX: Final = 1000
"""Per scrape. Results are kept, so later scrapes get to the offsets that this one leaves out."""

READERS_MAX: Final = 4
"""Further scrapes report only what needs no read, so that reads do not pile up at a disk that hangs."""

_BATCHES_MAX: Final = 1000

Row = tuple[str, str, int, int]


def lag_time_rows(local: LocalServices) -> Iterator[bytes]:
    """Yield JSON rows of group, topic, partition and lag in ms, for partitions that have a local replica."""
    rows: list[Row] = []
    is_done = False
    clock = local.services.clock
    deadline_ms = clock.monotonic_ms() + _READING_MS_MAX

    def measure() -> Steps[None]:
        nonlocal is_done
        may_read = local.lag_measurements < READERS_MAX
        local.lag_measurements += 1
        try:
            yield from _measure(local, rows, deadline_ms if may_read else clock.monotonic_ms())
        finally:
            local.lag_measurements -= 1
        is_done = True

    local.services.replicas.steps.run(measure())
    # A disk that hangs must not take the other metrics with it.
    while not is_done and clock.monotonic_ms() < deadline_ms + _READING_MS_MAX:
        yield WAITING
    yield from json_rows(iter(rows[:]))


def _measure(local: LocalServices, rows: list[Row], deadline_ms: int) -> Steps[None]:
    services = local.services
    timestamps: dict[tuple[bytes, int, int], int] = {}
    for group_id, topic, number, committed in _committed(services):
        yield None
        partition = services.replicas.partitions.by_name.get((topic, number))
        if committed < 0 or partition is None or partition.state is not PartitionState.ONLINE:
            continue
        offset = max(committed, partition.log.local_log_start_offset)
        if committed >= partition.high_watermark:
            rows.append((group_id, topic, number, 0))
            continue
        key = partition.topic_id, number, offset
        timestamp_ms = timestamps.get(key) or local.batch_timestamps.get(key)
        if timestamp_ms is not None:
            timestamps[key] = timestamp_ms
        elif services.clock.monotonic_ms() < deadline_ms:
            try:
                batch = yield from first_waiting(services, partition, offset)
            except ApiError, DecodeError, OSError, LookupError:
                continue
            if batch is None and max(committed, partition.log.log_start_offset) < offset:
                continue  # all that waits is in the remote tier
            timestamp_ms = services.clock.wall_ms() if batch is None else batch.max_timestamp
            if batch is not None and not batch.is_transactional:  # a transaction may still be aborted
                timestamps[key] = timestamp_ms
        if timestamp_ms is not None and timestamp_ms >= 0:
            rows.append((group_id, topic, number, max(0, services.clock.wall_ms() - timestamp_ms)))
    local.batch_timestamps = timestamps


def _committed(services: BrokerServices) -> Iterator[Row]:
    for shard in list(services.groups.active_shards()):
        for group_id, topics in list(shard.offsets.committed.by_group.items()):
            for topic, offsets in list(topics.items()):
                for number, offset in list(offsets.items()):
                    yield group_id, topic, number, offset.committed_offset


def first_waiting(services: BrokerServices, partition: Partition, offset: int) -> Steps[BatchHeader | None]:
    """Return the first batch from `offset` on that consumers process. Raise LookupError if unknown."""
    disk_waits = services.replicas.disk_waits
    for _ in range(_BATCHES_MAX):
        if partition.state is not PartitionState.ONLINE or offset < partition.log.local_log_start_offset:
            break
        bound, may_block = partition.high_watermark_metadata(), not disk_waits.tries_max
        try:
            data = partition.log.read(offset, bound, HEADER_BYTES, include_aborted=True, may_block=may_block)
        except ColdReadError as cold:
            yield from disk_waits.wait(cold, None)
            continue
        if data.records is None:
            return None
        try:
            header = yield from disk_waits.read(data.records)
        finally:
            data.records.release()
        batch = parse_header(header, 0)
        aborted = [(listed.first_offset, listed.producer_id) for listed in data.aborted_transactions or ()]
        if batch.records_count and not batch.is_control and not AbortedTransactions(aborted).hides(batch):
            return batch
        offset = batch.next_offset
        yield None
    raise LookupError
