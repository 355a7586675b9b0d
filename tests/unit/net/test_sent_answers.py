"""The callback for a fully sent response, and the exemption of local tools from connection limits."""

from barnabas.net.connection_counts import LOCAL_PEER, ConnectionCounts
from barnabas.net.listener_config import ConnectionLimits
from barnabas.system.poller import EPOLLHUP, EPOLLOUT
from tests.unit.net.doubles import Bench, framed


def answered(bench: Bench, size: int) -> list[int]:
    """Respond to the request in flight; return a list to which the callback adds the bytes sent so far."""
    told: list[int] = []
    bench.connection.respond([bytes(size)], lambda: told.append(len(bench.transport.outgoing)))
    return told


def test_the_callback_of_a_small_response_runs_immediately() -> None:
    bench = Bench()
    bench.arrive(framed(b"1"))
    assert answered(bench, 10) == [14]


def test_the_callback_runs_after_the_last_byte_of_a_partial_send() -> None:
    bench = Bench()
    bench.transport.rooms.extend([100, 200])
    bench.arrive(framed(b"1"))
    told = answered(bench, 1_000)
    bench.connection.handle_events(EPOLLOUT)
    assert told == []
    bench.connection.handle_events(EPOLLOUT)
    bench.run()
    assert told == [1_004], "once, with the last byte"


def test_the_callback_does_not_run_if_the_connection_closes_first() -> None:
    bench = Bench()
    bench.transport.rooms.extend([100])
    bench.arrive(framed(b"1"))
    told = answered(bench, 1_000)
    bench.connection.handle_events(EPOLLHUP)
    assert not bench.connection.is_open
    assert told == []


def test_local_tool_connections_are_exempt_from_connection_limits() -> None:
    counts = ConnectionCounts(ConnectionLimits(max_connections=1, max_connections_per_ip=1))
    assert counts.admit("10.0.0.1")
    assert counts.is_full
    assert counts.admit(LOCAL_PEER)
    assert counts.admit(LOCAL_PEER)
    counts.release(LOCAL_PEER)
    assert counts.total == 1
