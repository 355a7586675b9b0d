"""Connections over loopback are not paced, and every other one keeps the system's congestion control."""

import socket

import pytest

from barnabas.system.features import IS_LINUX
from barnabas.system.sockets import stop_pacing_over_loopback
from tests.net.running import Handler, Running, client_of, echo

pytestmark = pytest.mark.skipif(not IS_LINUX, reason="only Linux has BBR")

TCP_CONGESTION = 13


def algorithm(tcp):
    return tcp.getsockopt(socket.IPPROTO_TCP, TCP_CONGESTION, 16).rstrip(b"\0").decode()


def choose(tcp, name):
    try:
        tcp.setsockopt(socket.IPPROTO_TCP, TCP_CONGESTION, name.encode())
    except OSError:
        pytest.skip(f"this user cannot choose {name}")


@pytest.mark.parametrize(
    ("system", "own_host", "peer_host", "expected"),
    [
        ("bbr", "127.0.0.1", "127.0.0.1", "reno"),
        ("bbr", "192.0.2.1", "127.0.0.6", "reno"),
        ("bbr", "::1", "::1", "reno"),
        ("bbr", "192.0.2.1", "192.0.2.1", "reno"),
        ("bbr", "192.0.2.1", "192.0.2.127", "bbr"),
        ("bbr", "2001:db8::1", "2001:db8::2", "bbr"),
        ("bbr", "127.0.0.1", None, "reno"),
        ("bbr", "::1", None, "reno"),
        ("bbr", "0.0.0.0", None, "bbr"),
        ("bbr", "::", None, "bbr"),
        ("bbr", "192.0.2.1", None, "bbr"),
        ("cubic", "127.0.0.1", "127.0.0.1", "cubic"),
    ],
)
def test_only_bbr_over_loopback_is_replaced(system, own_host, peer_host, expected):
    with socket.socket() as tcp:
        choose(tcp, system)
        stop_pacing_over_loopback(tcp, own_host, peer_host)
        assert algorithm(tcp) == expected


def test_a_listener_on_loopback_never_has_bbr():
    running = Running()
    listener = running.listen(Handler(echo))
    with running, socket.fromfd(listener.fd, socket.AF_INET, socket.SOCK_STREAM) as listening:
        assert not algorithm(listening).startswith("bbr")


def test_a_listener_with_bbr_keeps_it_while_its_connection_over_loopback_gets_reno():
    running, handler = Running(), Handler(echo)
    listener = running.listen(handler)
    with socket.fromfd(listener.fd, socket.AF_INET, socket.SOCK_STREAM) as listening:
        choose(listening, "bbr")
        with running, client_of(listener) as client:
            assert client.ask(b"ping") == b"ping"
            with socket.fromfd(handler.opened[0].fd, socket.AF_INET, socket.SOCK_STREAM) as accepted:
                assert (algorithm(listening), algorithm(accepted)) == ("bbr", "reno")
