"""The delivery state machine against a per-offset model, with writes that complete late or fail."""

import random
from contextlib import suppress
from types import SimpleNamespace

import pytest

from barnabas.base.errors import ApiError
from barnabas.config.share_group import ShareGroupConfig
from barnabas.coordinator.share.state_batches import merge
from barnabas.fetch.share.batches import Batches
from barnabas.fetch.share.in_flight import (
    ACKNOWLEDGED,
    ACQUIRED,
    ARCHIVED,
    ARCHIVING,
    AVAILABLE,
    Demand,
    InFlight,
)
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.system.file_load import ColdReadError
from barnabas.system.region import FileSlice, LeasedFile
from harness.batches import build_batch

CONFIG = ShareGroupConfig(partition_max_record_locks=40)


def batch(offsets, producer_id=1):
    fields = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0, "is_transactional": True}
    return offsets[0].to_bytes(8, "big") + build_batch([b"v"] * len(offsets), **fields)[8:]


def batches(data, cached_bytes=1 << 30):
    """Producer 2's records are aborted."""
    file = SimpleNamespace(
        path="log", try_read_at=lambda at, size: data[at : at + size] if at < cached_bytes else None
    )
    return Batches(
        FileSlice(LeasedFile(file), 0, len(data)), [AbortedTransaction(2, 0, 10**6, 0)], may_block=False
    )


def offsets_of(ranges):
    return [offset for one in ranges for offset in range(one.first, one.last + 1)]


def random_log(rng):
    log, live, end = {}, set(), 0
    for _ in range(30):
        first = end + rng.choice((0, 0, 0, 7, 60))
        end = first + rng.randint(1, 9)
        producer_id = rng.choice((1, 1, 1, 2))
        log[range(first, end)] = batch(range(first, end), producer_id), producer_id
        live.update(range(first, end) if producer_id == 1 else ())
    return log, live, end


@pytest.mark.repeats(cases=9)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", range(40))
def test_random_share_deliveries_complete_every_record_and_never_lock_one_for_two_members(seed):
    rng = random.Random(seed)
    log, live, end = random_log(rng)
    aborted = {offset for offsets in log for offset in offsets} - live
    state, holders, counts, finished, writes = InFlight(0), {}, {}, set(), []
    for _ in range(20_000):
        member, action = rng.choice("abc"), rng.random()
        if action < 0.3 and (at := state.fetch_offset(40)) is not None and at < end:
            data = b"".join(
                [data for offsets, (data, _) in log.items() if offsets[-1] >= at][: rng.randint(1, 8)]
            )
            demand = Demand(member, rng.randint(1, 30), rng.randint(0, 20), rng.random() < 0.5)
            acquired = state.acquire(batches(data), demand, CONFIG, 0)
            got = {offset: count for first, last, count in acquired for offset in range(first, last + 1)}
            assert not got.keys() & (holders.keys() | finished | aborted)
            assert all(counts.get(offset, 0) + 1 == count <= 5 for offset, count in got.items())
            assert len(got) <= demand.max_records or not demand.is_strict
            counts |= got
            holders |= dict.fromkeys(got, member)
        elif action < 0.8 and holders:
            first = rng.choice(list(holders))
            wanted = range(first, first + rng.choice((1, 3, 9)))
            acks = [(first, wanted[-1], rng.choice((ACKNOWLEDGED, ARCHIVED, AVAILABLE, AVAILABLE)))]
            if all(holders.get(offset) == member for offset in wanted):
                writes.append((member, state.acknowledge(member, acks, CONFIG, 0)))
                assert offsets_of(writes[-1][1]) == list(wanted)
                holders |= dict.fromkeys(wanted, "being stored")
            else:
                before = [(one.first, one.state) for one in state.ranges]
                with pytest.raises(ApiError):
                    state.acknowledge(member, acks, CONFIG, 0)
                assert [(one.first, one.state) for one in state.ranges] == before
        elif writes:
            member, ranges = writes.pop(rng.randrange(len(writes)))
            if rng.random() < 0.2:
                state.roll_back(ranges, 0)
                holders |= dict.fromkeys(offsets_of(ranges), member)
            else:
                state.commit(ranges)
                finished.update(offsets_of(one for one in ranges if one.state is not AVAILABLE))
                for offset in offsets_of(ranges):
                    del holders[offset]
            assert offsets_of(state.ranges) == list(range(state.start, state.end))
            assert state.complete_count == len(
                offsets_of(one for one in state.ranges if one.state > ACQUIRED)
            )
        if state.start == end:
            break
    assert state.start == end
    assert finished >= live


def test_renewal_extends_only_the_named_locks():
    state = InFlight(0)
    state.acquire(batches(batch(range(4))), Demand("a", 9, 9, False), CONFIG, 0)
    assert state.acknowledge("a", [(1, 2, ACQUIRED)], CONFIG, 500) == []
    assert [(one.first, one.deadline_ms) for one in state.locked()] == [(0, 30_000), (1, 30_500), (3, 30_000)]


def test_an_uncached_batch_header_raises_cold_read_error_and_acquires_no_records():
    state = InFlight(0, [(0, 1, AVAILABLE, 1)])
    with pytest.raises(ColdReadError):
        state.acquire(batches(batch(range(2)) + batch(range(2, 4)), 1), Demand("a", 9, 9, False), CONFIG, 0)
    assert (state.locked(), state.fetch_offset(40)) == ([], 0)


def test_corrupt_headers_give_an_error_or_ascending_batches():
    rng = random.Random(1)
    sound = b"".join(batch(range(first, first + 2)) for first in range(0, 8, 2))
    for _ in range(2000):
        data = bytearray(sound[: rng.randint(1, len(sound))])
        data[rng.randrange(len(data))] = rng.choice((0, 127, 128, 255))
        with suppress(ApiError):
            if (found := batches(data)).lasts:
                found.round_up(2**62)
                bounds = [offset for pair in zip(found.firsts, found.lasts, strict=True) for offset in pair]
                assert bounds == sorted(bounds)


@pytest.mark.parametrize(
    ("text", "timestamp"),
    [
        ("by_duration:p1dt1h1m1,5s", 10**9 - 90_061_500),
        (f"by_duration:P{'9' * 400}D", 0),
    ],
    ids=lambda value: str(value)[:24],
)
def test_by_duration_resets_to_now_minus_the_duration_but_not_below_zero(text, timestamp):
    assert ShareGroupConfig(auto_offset_reset=text).reset_timestamp(10**9) == timestamp


@pytest.mark.parametrize("seed", range(10))
def test_dead_letters_hold_back_the_stored_start_offset_and_survive_a_reload(seed):
    rng, config = random.Random(seed), ShareGroupConfig(dead_letter_topic="dlq", delivery_count_limit=2)
    data = b"".join(batch(range(first, first + 5)) for first in range(0, 100, 5))
    state, stored, stored_start, waiting, finished = InFlight(0), [], 0, set(), set()

    def store(ranges):
        entries = [
            SimpleNamespace(
                first_offset=r.first,
                last_offset=r.last,
                delivery_state=r.state,
                delivery_count=r.delivery_count,
            )
            for r in ranges
        ]
        start, complete = state.progress(0)
        assert start + complete == len(finished)
        assert stored_start <= start <= min(waiting, default=100)
        merge(stored, entries, start)
        return start

    while len(finished) < 100:
        state.acquire(batches(data), Demand("m", 5, 5, True), config, 0)
        for offset in offsets_of(state.locked()):
            outcome = rng.choice((AVAILABLE, ACKNOWLEDGED, ARCHIVING))
            (one,) = state.acknowledge("m", [(offset, offset, outcome)], config, 0)
            if rng.random() < 0.2:
                state.roll_back([one], 0)
                continue
            {ARCHIVING: waiting, ACKNOWLEDGED: finished}.get(one.state, set()).add(offset)
            stored_start = store([one])
            state.commit([one])
        if rng.random() < 0.3:
            written = sorted(waiting)[: rng.randrange(8)]
            waiting.difference_update(written)
            finished.update(written)
            stored_start = store(state.dequeue(written))
        if rng.random() < 0.2:
            state = InFlight(stored_start, [(first, last, kind, n) for first, last, (n, kind) in stored])
        assert offsets_of(state.dead_letters) == sorted(waiting)


def test_delivery_stops_once_too_many_ranges_follow_a_dead_letter(monkeypatch):
    monkeypatch.setattr("barnabas.fetch.share.in_flight.DEAD_LETTER_RANGES_MAX", 6)
    state = InFlight(0, [(offset, offset, (ARCHIVING, ACKNOWLEDGED)[offset % 2], 1) for offset in range(20)])
    assert (state.start, state.fetch_offset(10), state.waiting_count) == (7, None, 10)
    state.dequeue(range(0, 20, 2))
    assert (state.progress(0), state.fetch_offset(10)) == ((20, 0), 20)
