"""Connections to the metrics process time out if their peers stall."""

import uvicorn
from uvicorn.server import ServerState

from barnabas.web.bounded_protocol import REQUEST_TIMEOUT_S, BoundedProtocol


class Timer:
    def __init__(self, delay_s, call):
        self.delay_s, self.call, self.is_set = delay_s, call, True

    def cancel(self):
        self.is_set = False


class Loop:
    """Records timers without running them."""

    def __init__(self):
        self.timers = []

    def call_later(self, delay_s, call):
        self.timers.append(Timer(delay_s, call))
        return self.timers[-1]

    @property
    def waiting(self):
        return [timer for timer in self.timers if timer.is_set]


class Transport:
    def __init__(self):
        self.is_aborted = False

    def get_extra_info(self, name):
        return None

    def is_closing(self):
        return True  # so that nothing more is done after a response

    def close(self):
        """Do nothing: the transport is already closing."""

    def abort(self):
        self.is_aborted = True


async def nothing(scope, receive, send):
    """An ASGI application that is never called."""


def opened():
    loop, transport = Loop(), Transport()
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
