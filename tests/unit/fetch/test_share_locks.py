"""The locks of a share partition: when they expire, and how many there can be."""

from types import SimpleNamespace
from unittest.mock import Mock

from barnabas.config.share_group import ShareGroupConfig
from barnabas.fetch.share.in_flight import ACQUIRED, AVAILABLE, InFlight
from barnabas.fetch.share.partition import ShareContext, SharePartition
from barnabas.fetch.share.service import ShareService
from harness.sim.clock import ManualClock


def test_no_new_offset_is_fetched_at_the_limit_of_in_flight_records():
    state = InFlight(0, [(0, 9, AVAILABLE, 1)])
    assert state.fetch_offset(10) == 0
    state.ranges[0].state = ACQUIRED
    assert (state.fetch_offset(10), state.fetch_offset(11)) == (None, 10)


def loaded_share(clock, timers):
    """Return a share partition with two ranges, whose coordinator stores everything at once."""
    stored = SimpleNamespace(
        error_code=0,
        state_epoch=0,
        start_offset=0,
        state_batches=[
            SimpleNamespace(first_offset=at, last_offset=at, delivery_state=0, delivery_count=1)
            for at in (0, 1)
        ],
    )
    context = ShareContext(
        replicas=Mock(),
        clock=clock,
        wheel=SimpleNamespace(add=lambda *timer: timers.append(timer)),
        config_of=lambda _: ShareGroupConfig(),
        persist=lambda _api, _key, done, **_: done(stored),
    )
    return SharePartition(context, "g", Mock(access_error=lambda *_: 0, log=Mock(log_start_offset=0)))


def test_a_closed_session_releases_only_its_own_locks():
    share = loaded_share(ManualClock(), [])
    service = ShareService(Mock(), Mock(), 10)
    service.partitions["g"] = {(bytes(16), 0): share}
    leaving, _ = (service.session("g", member, 0, member) for member in "ab")
    for one, member in zip(share.state.ranges, "ab", strict=True):
        one.state, one.member = ACQUIRED, member
    list(service.close(leaving))
    assert [one.state for one in share.state.ranges] == [AVAILABLE, ACQUIRED]


def test_each_lock_expires_at_its_own_deadline():
    clock, timers = ManualClock(), []
    share = loaded_share(clock, timers)
    for one, after_ms in zip(share.state.ranges, (100, 300), strict=True):
        one.state, one.deadline_ms = ACQUIRED, clock.monotonic_ms() + after_ms
    share.expire_at(share.state.ranges[0].deadline_ms)
    for expected in [AVAILABLE, ACQUIRED], [AVAILABLE, AVAILABLE]:
        deadline_ms, expire = timers.pop()
        clock.advance_ms(deadline_ms - clock.monotonic_ms())
        expire()
        assert [one.state for one in share.state.ranges] == expected
    assert timers == []
