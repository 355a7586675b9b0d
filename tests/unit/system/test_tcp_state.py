"""What real sockets report about bytes that wait to be sent."""

import socket
from contextlib import suppress

import pytest

from barnabas.system.features import IS_LINUX
from barnabas.system.tcp_state import read_tcp_state
from harness.waiting import wait_until

pytestmark = pytest.mark.skipif(not IS_LINUX, reason="only Linux reports the state")

SO_MAX_PACING_RATE = 47


@pytest.fixture
def sender():
    """A socket with small packets, whose peer reads nothing."""
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as connected:
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 500)
        connected.connect(listener.getsockname())
        connected.setblocking(False)
        with listener.accept()[0]:
            yield connected


def state_after_a_pause(sender):
    with suppress(BlockingIOError):
        while True:
            sender.send(bytes(65536))
    wait_until(lambda: read_tcp_state(sender).received_ago_ms >= 100, "a pause between packets")
    return read_tcp_state(sender)


def test_a_packet_that_waits_for_pacing_counts_as_in_flight(sender):
    sender.setsockopt(socket.SOL_SOCKET, SO_MAX_PACING_RATE, 100)
    state = state_after_a_pause(sender)
    assert (state.packets_in_flight, state.is_reader_slow) == (1, False)


def test_no_packet_is_in_flight_while_the_window_is_closed(sender):
    assert state_after_a_pause(sender).unacknowledged_bytes
    wait_until(lambda: not read_tcp_state(sender).packets_in_flight, "the last acknowledgement")
    assert read_tcp_state(sender).is_reader_slow


def test_an_idle_socket_has_no_packet_in_flight(sender):
    assert read_tcp_state(sender).packets_in_flight == 0
