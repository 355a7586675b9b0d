"""The stages of an event loop iteration: receive, handle, respond. One failure does not affect others.

The test steps the reactor, so everything that the clients have sent by then belongs to one iteration.
The reactor's clock stands still, because an iteration that takes long postpones its remaining requests.
"""

import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from barnabas.net.connection import GATHERED_RESPONSES_MAX, Connection
from barnabas.net.listener_config import ListenerConfig
from barnabas.net.reactor import STAGE_REQUESTS_MAX, Reactor
from barnabas.timing.timer_wheel import TimerWheel
from harness.sim.clock import ManualClock
from harness.waiting import wait_until
from tests.net.running import TIMEOUT_S, Client, Handler, echo


class Stepped:
    """A reactor that the test steps by hand, and its clients in connection order."""

    def __init__(self, clients: int, answer: Callable[[Connection, bytes], None] | None) -> None:
        self.reactor = Reactor(timers=TimerWheel(0), clock=ManualClock())
        self.handler = Handler(answer)
        self.listener = self.reactor.listen(ListenerConfig(host="127.0.0.1", port=0), self.handler)
        self.clients = []
        for number in range(clients):
            self.clients.append(Client(self.listener))
            while len(self.handler.opened) <= number:
                self.reactor.run_turn()

    @property
    def sends(self) -> int:
        """The number of sends, excluding sendfile."""
        return self.listener.traffic.output.sends

    def all_ask(self, *requests: bytes) -> None:
        """Send one request from each client in order, waiting for each to arrive."""
        for client, request in zip(self.clients, requests, strict=True):
            client.send(request)
            self.wait_for(self.clients.index(client), 1)

    def wait_for(self, client: int, unread_bytes: int) -> None:
        with socket.socket(fileno=socket.dup(self.handler.opened[client].fd)) as received:
            received.settimeout(TIMEOUT_S)
            wait_until(lambda: len(received.recv(unread_bytes, socket.MSG_PEEK)) == unread_bytes, "the bytes")
            received.setblocking(False)


@contextmanager
def stepped(clients: int, answer: Callable[[Connection, bytes], None] | None = echo) -> Iterator[Stepped]:
    with ExitStack() as left:
        made = Stepped(clients, answer)
        left.callback(made.reactor.close)
        for client in made.clients:
            left.callback(client.socket.close)
        yield made


def test_a_group_of_ready_connections_is_read_then_handled_and_only_then_sent_responses() -> None:
    reads: list[int] = []
    sends: list[int] = []

    def answer(connection: Connection, frame: bytes) -> None:
        reads.append(made.listener.traffic.reads)
        sends.append(made.sends)
        connection.respond([frame])

    count = STAGE_REQUESTS_MAX + 4
    with stepped(count, answer) as made:
        made.all_ask(*[b"%d" % number for number in range(count)])
        made.reactor.run_turn()
        assert reads == [STAGE_REQUESTS_MAX] * STAGE_REQUESTS_MAX + [count] * 4
        assert sends == [0] * STAGE_REQUESTS_MAX + [STAGE_REQUESTS_MAX] * 4
        for number, client in enumerate(made.clients):
            assert client.receive() == b"%d" % number


def test_a_request_already_read_is_dropped_if_an_earlier_handler_closes_its_connection() -> None:
    def answer(connection: Connection, frame: bytes) -> None:
        if frame == b"closes":
            made.handler.opened[1].close("by the first")
            made.handler.opened[2].close_after_flush("by the first")
        connection.respond([frame])

    with stepped(4, answer) as made:
        made.all_ask(b"closes", b"closed", b"drained", b"last")
        made.reactor.run_turn()
        assert made.handler.received == [b"closes", b"last"]
        assert made.clients[0].receive() == b"closes"
        assert made.clients[3].receive() == b"last"
        assert made.clients[1].is_closed()
        assert made.clients[2].is_closed()


def test_a_response_is_sent_even_if_its_handler_then_closes_or_raises() -> None:
    def answer(connection: Connection, frame: bytes) -> None:
        connection.respond([frame])
        if frame == b"close":
            connection.close("answered")
        if frame == b"drain":
            connection.close_after_flush("answered")
        if frame == b"bug":
            raise KeyError("bug")

    requests = (b"close", b"drain", b"bug", b"stay")
    with stepped(4, answer) as made:
        made.all_ask(*requests)
        made.reactor.run_turn()
        assert [client.receive() for client in made.clients] == list(requests)
        assert [connection.is_open for connection in made.handler.opened] == [False, False, False, True]


def test_a_held_small_response_is_sent_before_another_connections_large_one() -> None:
    large = bytes(8_000_000)
    sends: list[int] = []

    def answer(connection: Connection, frame: bytes) -> None:
        connection.respond([large if frame == b"large" else frame])
        sends.append(made.sends)

    with stepped(3, answer) as made:
        made.all_ask(b"small", b"large", b"after")
        made.reactor.run_turn()
        assert sends[0] == 0
        assert sends[1] >= 2, "the small one, then what the socket took of the large one"
        assert sends[2] == sends[1]
        assert made.clients[0].receive() == b"small"
        assert made.clients[2].receive() == b"after"


def test_a_reset_peer_does_not_block_the_other_responses() -> None:
    def answer(connection: Connection, frame: bytes) -> None:
        if frame == b"first":
            leaving.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
            leaving.close()  # with a reset
        connection.respond([frame])

    with stepped(3, answer) as made:
        leaving = made.clients[1].socket
        made.all_ask(b"first", b"gone", b"third")
        made.reactor.run_turn()
        assert made.clients[0].receive() == b"first"
        assert made.clients[2].receive() == b"third"
        made.reactor.run_turn()
        assert not made.handler.opened[1].is_open


def test_an_earlier_request_is_handled_before_another_connections_pipelined_ones() -> None:
    with stepped(3) as made:
        made.all_ask(b"1", b"2", b"4")
        made.clients[1].send(b"3")
        made.wait_for(1, 2 * 5)
        while len(made.handler.received) < 4:
            made.reactor.run_turn()
        assert made.handler.received.index(b"1") < made.handler.received.index(b"2")
        assert [made.clients[1].receive(), made.clients[1].receive()] == [b"2", b"3"]


def test_responses_from_a_callback_are_held_until_sixteen_have_gathered_or_the_callback_ends() -> None:
    sends: list[int] = []
    with stepped(GATHERED_RESPONSES_MAX + 3, None) as made:
        made.all_ask(*[b"%d" % number for number in range(len(made.clients))])
        made.reactor.run_turn()

        def answer_all() -> None:
            for connection in made.handler.opened:
                connection.respond([b"woken"])
                sends.append(made.sends)

        made.reactor.call_soon(answer_all)
        made.reactor.run_turn()
        assert sends == [0] * (GATHERED_RESPONSES_MAX - 1) + [GATHERED_RESPONSES_MAX] * 4
        assert [client.receive() for client in made.clients] == [b"woken"] * len(made.clients)


def test_a_responses_when_sent_callback_runs_right_after_its_own_send() -> None:
    told: list[tuple[str, int]] = []

    def answer(connection: Connection, frame: bytes) -> None:
        connection.respond([frame], lambda: told.append((frame.decode(), made.sends)))
        assert told == []

    with stepped(2, answer) as made:
        made.all_ask(b"a", b"b")
        made.reactor.run_turn()
        assert told == [("a", 1), ("b", 2)]
