"""An overloaded event loop, driven by hand on real sockets. Only its handler and timers move the clock."""

import socket
import struct
from contextlib import ExitStack, closing

import pytest

from barnabas.net.listener_config import ListenerConfig
from barnabas.net.reactor import Reactor
from barnabas.system.poller import EPOLLIN
from barnabas.timing.timer_wheel import TimerWheel
from harness.sim.clock import ManualClock

COSTLY_MS = 100


class Loop(ExitStack):
    """A request whose first byte is `!` is costly. `served` has the requests in the order of handling."""

    def __init__(self):
        super().__init__()
        self.clock, self.served, self.open = ManualClock(), [], 0
        wheel = TimerWheel(self.clock.monotonic_ms())
        self.reactor = self.enter_context(closing(Reactor(timers=wheel, clock=self.clock)))
        self.port = self.reactor.listen(ListenerConfig(name="L", host="127.0.0.1", port=0), self).port

    def connection_opened(self, connection):
        self.open += 1

    def connection_closed(self, connection):
        self.open -= 1

    def request_waiting(self, connection, frame):
        pass

    def request_received(self, connection, frame):
        self.work(bytes(frame).strip())
        connection.complete_without_response()

    def work(self, name):
        self.served.append(name)
        self.clock.advance_ms(COSTLY_MS * name.startswith(b"!"))

    def connect(self, count):
        peers = [self.enter_context(socket.create_connection(("127.0.0.1", self.port))) for _ in range(count)]
        self.run_until(lambda: self.open == count)
        return peers

    def run_until(self, is_done):
        """Run iterations, none of which may take longer than one costly piece of work."""
        for _ in range(100_000):
            if is_done():
                return
            began_ms = self.clock.monotonic_ms()
            self.reactor.call_soon(int)  # so that the poll does not wait
            self.reactor.run_turn()
            assert self.clock.monotonic_ms() - began_ms <= COSTLY_MS
        raise AssertionError(self.served)


def send(peer, *requests):
    peer.sendall(b"".join((8).to_bytes(4) + one.ljust(8) for one in requests))


@pytest.mark.parametrize("pipelined", [1, 3])
def test_a_cheap_request_overtakes_the_costly_ones_of_other_connections(pipelined):
    with Loop() as loop:
        other, *peers = loop.connect(11)
        for peer in peers:
            send(peer, *[b"!!"] * pipelined)
        loop.run_until(lambda: len(loop.served) == 1)
        send(other, b"..")
        loop.run_until(lambda: len(loop.served) == 10 * pipelined + 1)
    assert loop.served.index(b"..") == 1


def test_a_cheap_request_is_not_charged_for_the_costly_ones_that_are_served_after_it():
    with Loop() as loop:
        other, *peers = loop.connect(21)
        for peer in peers:
            send(peer, b"!!")
        loop.run_until(lambda: len(loop.served) == 1)
        overtaken_by = []
        for count in range(1, 6):
            before = len(loop.served)
            send(other, b"..")
            loop.run_until(lambda count=count: loop.served.count(b"..") == count)
            overtaken_by.append(loop.served.index(b"..", before) - before)
    assert overtaken_by == [0] * 5


def test_requests_that_are_known_to_be_cheap_are_still_served_in_batches(monkeypatch):
    with Loop() as loop:
        other, *peers = loop.connect(11)
        for peer in peers:
            send(peer, b"!!")
        loop.run_until(lambda: len(loop.served) == 1)
        send(other, b"..")
        loop.run_until(lambda: b".." in loop.served)
        gathered = {}
        monkeypatch.setattr(loop, "work", lambda name: gathered.update({name: loop.reactor.is_gathering}))
        send(other, b"..")
        loop.run_until(lambda: b".." in gathered)
    assert gathered[b".."]


@pytest.mark.parametrize("is_reset", [False, True])
def test_postponed_requests_are_served_in_order_although_their_peer_has_left(is_reset):
    with Loop() as loop:
        *peers, leaving = loop.connect(6)
        for peer in peers:
            send(peer, b"!!")
        loop.run_until(lambda: len(loop.served) == 2)
        send(leaving, b"!!1", b"..2", b"!!3")
        leaving.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", is_reset, 0))
        leaving.close()
        loop.run_until(lambda: loop.open == 5)
    assert [one for one in loop.served if len(one) == 3] == [b"!!1", b"..2", b"!!3"]


def test_postponed_requests_are_served_although_another_socket_makes_every_iteration_long():
    with Loop() as loop:
        *peers, other = loop.connect(4)
        for peer in peers:
            send(peer, b"!!")
        loop.run_until(lambda: len(loop.served) == 1)
        busy, feeder = map(loop.enter_context, socket.socketpair())
        feeder.send(b"never read")  # like the responses to a follower that is catching up
        loop.reactor.watch_socket(busy.fileno(), EPOLLIN, lambda: loop.clock.advance_ms(COSTLY_MS))
        send(other, b"..")
        for _ in range(12):
            loop.reactor.run_turn()
    assert sorted(loop.served) == [b"!!"] * 3 + [b".."]


@pytest.mark.parametrize("kind", ["timers", "calls"])
def test_costly_timers_and_calls_that_are_due_together_do_not_add_up(kind):
    with Loop() as loop:
        for _ in range(5):
            if kind == "timers":
                loop.reactor.call_later(0, lambda: loop.work(b"!"))
            else:
                loop.reactor.call_soon(lambda: loop.work(b"!"))
        loop.run_until(lambda: len(loop.served) == 5)
