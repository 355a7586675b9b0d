"""Orders the requests that an overloaded event loop has postponed, so that cheap ones overtake costly ones.

Requests of one principal, API and rough size form a lane, and lanes get equal time (self-clocked fair
queuing). A request is expected to take as long as the last one of its lane. In order of arrival, a heartbeat
would wait for the sum of everything before it.
"""

from collections.abc import Hashable
from heapq import heappop, heappush
from itertools import count
from typing import Final

Lane = tuple[str, bytes, int]
"""Principal, API key, and size class."""

_COSTS_MAX: Final = 4096
"""Lanes whose cost is remembered. Peers can invent API keys."""

_FIRST_COST_US: Final = 50
_BYTES_PER_US: Final = 4
"""The first request of a lane is estimated by how long decoding it may take."""

_CHEAP_US: Final = 500


def lane_of(principal: str, frame: memoryview) -> Lane:
    """Return a request's lane. Sizes within one class differ at most eightfold."""
    return principal, bytes(frame[:2]), len(frame).bit_length() // 3


class Backlog[Sender: Hashable]:
    """The connections whose next request is postponed.

    Attributes:
        waiting: the lane of each.
    """

    __slots__ = ("_costs_us", "_lanes", "_numbers", "_order", "_virtual_us", "waiting")

    def __init__(self) -> None:
        self.waiting: dict[Sender, Lane] = {}
        self._lanes: dict[Lane, dict[Sender, None]] = {}
        self._order: list[tuple[int, int, Lane]] = []  # a heap by virtual finish time
        self._costs_us: dict[Lane, int] = {}
        self._numbers = count()
        self._virtual_us = 0

    def add(self, sender: Sender, lane: Lane) -> None:
        """Queue a connection that is not waiting yet."""
        self.waiting[sender] = lane
        if lane not in self._lanes:
            self._lanes[lane] = {}
            self._schedule(lane)
        self._lanes[lane][sender] = None

    def discard(self, sender: Sender) -> None:
        if (lane := self.waiting.pop(sender, None)) is not None:
            del self._lanes[lane][sender]

    def take(self, cost_us_max: float) -> tuple[Sender, Lane] | None:
        """Remove the next connection, unless it is expected to take longer. `served` must follow."""
        while self._order:
            finish_us, _, lane = self._order[0]
            if senders := self._lanes[lane]:
                if self._cost_us(lane) > cost_us_max:
                    return None
                heappop(self._order)
                self._virtual_us, sender = finish_us, next(iter(senders))
                self.discard(sender)
                return sender, lane
            del self._lanes[heappop(self._order)[2]]
        return None

    def served(self, lane: Lane, took_us: int) -> None:
        """Record how long the request from `take` took."""
        self.note_cost(lane, took_us)
        if self._lanes[lane]:
            self._schedule(lane)
        else:
            del self._lanes[lane]

    def is_cheap(self, lane: Lane) -> bool:
        """Return whether the lane's last request was so short that postponing would multiply its cost."""
        return self._costs_us.get(lane, _CHEAP_US) < _CHEAP_US

    def note_cost(self, lane: Lane, took_us: int) -> None:
        if len(self._costs_us) >= _COSTS_MAX:
            self._costs_us.clear()
        self._costs_us[lane] = max(took_us, 1)

    def _cost_us(self, lane: Lane) -> int:
        return self._costs_us.get(lane) or _FIRST_COST_US + (1 << 3 * lane[2]) // _BYTES_PER_US

    def _schedule(self, lane: Lane) -> None:
        heappush(self._order, (self._virtual_us + self._cost_us(lane), next(self._numbers), lane))
