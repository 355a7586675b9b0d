"""The order in which an overloaded event loop serves requests."""

from collections import Counter
from math import inf

from barnabas.net.backlog import Backlog, lane_of

COSTLY, CHEAP = lane_of("a", memoryview(b"\0\x58" * 10)), lane_of("a", memoryview(b"\0\x0c" * 10))
COSTS_US = {COSTLY: 100_000, CHEAP: 1000}


def serve(backlog, cost_us_max=inf):
    if (taken := backlog.take(cost_us_max)) is None:
        return None
    backlog.served(taken[1], COSTS_US[taken[1]])
    return taken[0]


def test_a_cheap_request_overtakes_costly_ones_which_keep_their_order():
    backlog = Backlog()
    for number in range(4):
        backlog.add(number, COSTLY)
    assert serve(backlog) == 0
    backlog.add("cheap", CHEAP)
    backlog.discard(2)
    assert [serve(backlog, 10_000), serve(backlog, 10_000)] == ["cheap", None]
    assert [serve(backlog) for _ in range(3)] == [1, 3, None]
    assert not backlog.waiting


def test_busy_lanes_get_equal_time():
    backlog, used_us = Backlog(), Counter()
    for lane in COSTS_US:
        backlog.add(lane, lane)
        backlog.add((lane,), lane)
    for _ in range(2000):
        sender = serve(backlog)
        lane = sender if sender in COSTS_US else sender[0]
        used_us[lane] += COSTS_US[lane]
        backlog.add(sender, lane)
    assert abs(used_us[COSTLY] - used_us[CHEAP]) <= 2 * COSTS_US[COSTLY]
