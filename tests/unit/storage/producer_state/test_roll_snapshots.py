"""The snapshot of a segment roll holds the producers as they are then."""

import random

import pytest

from barnabas.storage.producer_state import snapshots
from barnabas.storage.producer_state.states import AppendOrigin
from tests.support.storage_setup import FIRST_TIMESTAMP, LogHarness, batch, marker


def next_batch(log, producer_id, *, is_transactional=False):
    known = log.producers.producers.get(producer_id)
    return batch(
        1,
        producer_id=producer_id,
        producer_epoch=0,
        base_sequence=known.last_sequence + 1 if known else 0,
        is_transactional=is_transactional or log.producers.has_open_transaction(producer_id, 0),
    )


def assert_snapshot_is_current(harness, log):
    current = [state for _, state in sorted(log.producers.producers.items())]
    recent = [entry for state in current for entry in state.batch_entries()]
    for path, entries in zip(
        log.producers.paths(log.log_end_offset), (recent, [one.snapshot() for one in current]), strict=True
    ):
        stored = harness.disk.open_readonly(path) if harness.disk.exists(path) else None
        assert (snapshots.decode(stored.read_at(0, stored.size())) if stored else []) == entries


@pytest.mark.quick(cases=2)
@pytest.mark.parametrize("seed", range(20))
def test_a_snapshot_has_every_change_before_its_roll(seed):
    rng, harness = random.Random(seed), LogHarness()
    log = harness.open()
    for _ in range(600):
        draw, producer_id = rng.random(), rng.randrange(40)
        if draw < 0.4:
            log.append([next_batch(log, producer_id, is_transactional=draw < 0.1)], leader_epoch=0)
        elif draw < 0.5:
            log.append([marker(producer_id, commit=True)], leader_epoch=0, origin=AppendOrigin.COORDINATOR)
        elif draw < 0.92:
            continue
        elif draw < 0.93:
            list(log.producers.remove_expired_in_steps(FIRST_TIMESTAMP + 2 * log.producers.expiration_ms))
        elif draw < 0.94:
            log.truncation.truncate_to(max(0, log.log_end_offset - 3))
        elif log.log_end_offset not in log.producers.snapshot_offsets and log.segments.active.size:
            log.roll()
            assert_snapshot_is_current(harness, log)
    assert len(log.segments) > 10
