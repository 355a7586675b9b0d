"""Connections to the metrics process time out if their peers stall."""

import asyncio
import socket
from types import SimpleNamespace

import pytest
import uvicorn
from uvicorn.server import ServerState

from barnabas.operations.web.bounded_protocol import REQUEST_TIMEOUT_S, BoundedProtocol
from barnabas.system.features import IS_LINUX


class Timer:
    def __init__(self, delay_s, call):
        self.delay_s, self.call, self.is_set = delay_s, call, True
        self.left_s = delay_s

    def cancel(self):
        self.is_set = False


class Loop:
    """Records timers without running them."""

    def __init__(self):
        self.timers = []

    def call_later(self, delay_s, call):
        self.timers.append(Timer(delay_s, call))
        return self.timers[-1]

    def advance(self, seconds):
        for _ in range(seconds):
            for timer in self.waiting:
                timer.left_s -= 1
                if timer.is_set and timer.left_s <= 0:
                    timer.is_set = False
                    timer.call()

    @property
    def waiting(self):
        return [timer for timer in self.timers if timer.is_set]


class Transport:
    def __init__(self, tcp):
        self.tcp = tcp
        self.is_aborted = False
        self.unsent = 0

    def set_write_buffer_limits(self, high):
        self.high = high

    def get_write_buffer_size(self):
        return self.unsent

    def get_extra_info(self, name):
        return self.tcp if name == "socket" else None

    def is_closing(self):
        return True  # so that nothing more is done after a response

    def close(self):
        """Do nothing: the transport is already closing."""

    def abort(self):
        self.is_aborted = True


async def nothing(scope, receive, send):
    """An ASGI application that is never called."""


def opened(tcp=None):
    loop, transport = Loop(), Transport(tcp)
    config = uvicorn.Config(nothing, lifespan="off", log_config=None)
    protocol = BoundedProtocol(config, ServerState(), {}, _loop=loop)
    protocol.connection_made(transport)
    return protocol, loop, transport


def test_a_connection_with_an_incomplete_request_is_aborted_at_the_request_timeout():
    protocol, loop, transport = opened()
    protocol.data_received(b"GET /met")
    [timer] = loop.waiting
    assert timer.delay_s == REQUEST_TIMEOUT_S
    timer.call()
    assert transport.is_aborted


def test_a_response_restarts_the_request_timeout():
    protocol, loop, transport = opened()
    [first] = loop.waiting
    protocol.on_response_complete()
    [second] = loop.waiting
    assert second is not first
    assert not transport.is_aborted


def test_only_the_first_bytes_of_each_request_restart_the_timeout():
    protocol, loop, _ = opened()
    for _ in range(2):
        [idle] = loop.waiting
        protocol.data_received(b"GET")
        [request] = loop.waiting
        assert request is not idle
        protocol.data_received(b"T")
        assert loop.waiting == [request]
        protocol.on_response_complete()


def test_a_lost_connection_cancels_its_timer():
    protocol, loop, _ = opened()
    protocol.connection_lost(None)
    assert not loop.waiting


@pytest.mark.skipif(not IS_LINUX, reason="only Linux limits the unsent bytes")
def test_unsent_bytes_are_limited_on_the_bundles_python_which_lacks_the_constant(monkeypatch):
    option = getattr(socket, "TCP_NOTSENT_LOWAT", 25)
    monkeypatch.delattr(socket, "TCP_NOTSENT_LOWAT", raising=False)
    with socket.socket() as tcp:
        opened(tcp)
        assert tcp.getsockopt(socket.IPPROTO_TCP, option) == 64 << 10


def responding():
    protocol, loop, transport = opened()
    protocol.data_received(b"GET")
    protocol.cycle = SimpleNamespace(
        response_started=True,
        response_complete=False,
        scope={"http_version": "1.1"},
        message_event=asyncio.Event(),
    )
    return protocol, loop, transport


def test_a_response_goes_on_while_its_peer_reads_and_is_aborted_when_that_stops(caplog):
    protocol, loop, transport = responding()
    transport.unsent = 1000
    protocol.pause_writing()
    for _ in range(5):
        loop.advance(int(REQUEST_TIMEOUT_S) - 2)
        transport.unsent -= 1
    loop.advance(int(REQUEST_TIMEOUT_S) - 2)
    assert not transport.is_aborted
    protocol.data_received(b"sending is not reading")
    loop.advance(3)
    assert transport.is_aborted
    assert "its connection accepted no more data for 30 s" in caplog.text
    protocol.connection_lost(None)
    assert not loop.waiting


def test_a_response_whose_peer_has_read_everything_may_take_any_time():
    protocol, loop, transport = responding()
    protocol.pause_writing()
    protocol.resume_writing()
    loop.advance(5 * int(REQUEST_TIMEOUT_S))
    assert not transport.is_aborted
    protocol.cycle.response_complete = True
    protocol.on_response_complete()
    loop.advance(int(REQUEST_TIMEOUT_S))
    assert transport.is_aborted
