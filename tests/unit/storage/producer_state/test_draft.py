"""A snapshot that was encoded ahead of a roll equals one that is encoded at the roll."""

import random
from unittest import mock

import pytest

from barnabas.storage.log_config import LogConfig
from barnabas.storage.producer_state import draft, snapshots, states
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


@pytest.mark.parametrize("seed", range(20))
@mock.patch.object(draft, "_PRODUCERS_PER_CHUNK", 3)
@mock.patch.object(states, "_PRODUCERS_PER_STEP", 10)
def test_a_snapshot_has_every_change_made_during_and_after_its_draft(seed):
    rng, harness = random.Random(seed), LogHarness()
    log, drafting = harness.open(), []
    for _ in range(600):
        draw, producer_id = rng.random(), rng.randrange(40)
        if draw < 0.4:
            log.append([next_batch(log, producer_id, is_transactional=draw < 0.1)], leader_epoch=0)
        elif draw < 0.5:
            log.append([marker(producer_id, commit=True)], leader_epoch=0, origin=AppendOrigin.COORDINATOR)
        elif draw < 0.6:
            drafting.append(log.producers.draft_snapshot())
        elif draw < 0.92:
            for steps in drafting[-3:]:
                next(steps, None)
        elif draw < 0.93:
            log.producers.remove_expired(FIRST_TIMESTAMP + 2 * log.producers.expiration_ms)
        elif draw < 0.94:
            log.truncation.truncate_to(max(0, log.log_end_offset - 3))
        elif log.log_end_offset not in log.producers.snapshot_offsets and log.segments.active.size:
            log.roll()
            assert_snapshot_is_current(harness, log)
    assert len(log.segments) > 10


@mock.patch.object(draft, "_PRODUCERS_PER_CHUNK", 10)
def test_a_roll_encodes_only_the_chunks_that_changed_since_the_draft():
    harness = LogHarness()
    log = harness.open()
    for producer_id in range(100):
        log.append([next_batch(log, producer_id)], leader_epoch=0)
    assert len(list(log.producers.draft_snapshot())) == 10
    log.append([next_batch(log, 55)], leader_epoch=0)
    with mock.patch.object(draft, "pack_producers", wraps=draft.pack_producers) as pack:
        log.roll()
    assert [state.producer_id for call in pack.call_args_list for state in call.args[0]] == [*range(50, 60)]
    assert_snapshot_is_current(harness, log)


@mock.patch.object(states, "_PRODUCERS_PER_STEP", 2)
def test_is_slow_roll_due_needs_many_producers_and_an_append_that_overflows_the_segment():
    small = batch(1)
    log = LogHarness(config=LogConfig(segment_bytes=5 * len(small))).open()
    for producer_id in range(3):
        assert not log.is_slow_roll_due(small * 5)
        log.append([next_batch(log, producer_id)], leader_epoch=0)
    assert log.is_slow_roll_due(small * 3)
    assert not log.is_slow_roll_due(small * 2)
    for malformed in (b"", small[:60], bytes(10 * len(small))):
        assert not log.is_slow_roll_due(malformed)
