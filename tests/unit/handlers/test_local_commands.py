"""Commands from local tools: results, errors, and streaming without blocking the event loop."""

import json
from types import SimpleNamespace

import pytest

from barnabas.admin_socket import local_commands
from barnabas.admin_socket.local_commands import WAITING, LocalCommands
from barnabas.base.errors import ApiError, ErrorCode, ProtocolError
from tests.support.slices import slow_runner


class Loop:
    def __init__(self):
        self.calls = []
        self.later = []

    def call_soon(self, call):
        self.calls.append(call)

    def call_later(self, delay_ms, call):
        self.later.append((delay_ms, call))

    def turn(self):
        calls, self.calls = self.calls, []
        for call in calls:
            call()

    def settle(self):
        while self.calls:
            self.turn()


class Peer:
    def __init__(self):
        self.is_open = True
        self.answer = None

    def respond(self, parts):
        assert self.is_open
        self.answer = json.loads(b"".join(parts))


@pytest.fixture
def commands():
    loop = Loop()
    made = LocalCommands(slow_runner(loop.call_soon))
    made.local = SimpleNamespace(reactor=loop)
    return made


def asked(commands, frame):
    peer = Peer()
    commands.request_received(peer, memoryview(bytearray(frame)))
    return peer


def with_command(commands, function):
    commands._commands["test"] = function
    return asked(commands, b'{"command":"test","arguments":{"a":1}}')


def test_a_command_gets_its_arguments_and_returns_its_result(commands):
    peer = with_command(commands, lambda local, arguments: {"got": arguments})
    assert peer.answer == {"result": {"got": {"a": 1}}}


def test_an_unknown_command_lists_the_available_ones(commands):
    peer = asked(commands, b'{"command":"nope"}')
    assert "health" in peer.answer["error"]
    assert commands.failed == 1


@pytest.mark.parametrize(
    "frame",
    [
        b"",
        b"\x00\x01\xff",
        b"nonsense",
        b"[]",
        b"7",
        b"{}",
        b'{"command":7}',
        b'{"command":"health","arguments":[]}',
        b"[" * 60_000,
        b'{"command":' + b'{"a":' * 10_000,
    ],
)
def test_a_malformed_request_closes_the_connection(commands, frame):
    with pytest.raises(ProtocolError):
        asked(commands, frame)


@pytest.mark.parametrize(
    "error", [ValueError("offset -7 makes no sense"), ApiError(ErrorCode.UNKNOWN_TOPIC_ID)]
)
def test_invalid_arguments_are_returned_as_an_error_without_logging(commands, error, caplog):
    def refuse(local, arguments):
        raise error

    peer = with_command(commands, refuse)
    assert peer.answer == {"error": str(error)}
    assert caplog.records == []


def test_an_internal_error_is_logged_and_returned(commands, caplog):
    def fail(local, arguments):
        raise KeyError("x")

    assert "error" in with_command(commands, fail).answer
    assert [record.levelname for record in caplog.records] == ["ERROR"]


def test_a_streaming_command_yields_to_the_event_loop_between_chunks(commands):
    seen = []

    def walk(local, arguments):
        yield b"["
        for number in range(3):
            seen.append(number)
            yield b"%d," % number
        yield b"3]"

    peer = with_command(commands, walk)
    for expected in ([], [0], [0, 1], [0, 1, 2]):
        commands.local.reactor.turn()
        assert seen == expected
        assert peer.answer is None
    commands.local.reactor.settle()
    assert peer.answer == {"result": [0, 1, 2, 3]}
    assert commands.local.reactor.calls == []


def test_f44_a_waiting_streaming_command_does_not_spin(commands):
    peer = with_command(commands, lambda local, arguments: iter([WAITING, b"7"]))
    loop = commands.local.reactor
    assert loop.calls == []
    [(delay_ms, go_on)] = loop.later
    assert delay_ms > 0
    go_on()
    loop.settle()
    assert peer.answer == {"result": 7}


def test_a_streaming_command_stops_when_its_connection_closes(commands):
    peer = with_command(commands, lambda local, arguments: iter([b"[", b"1,", b"2]"]))
    peer.is_open = False
    commands.local.reactor.turn()
    commands.local.reactor.turn()
    assert commands.local.reactor.calls == []
    assert peer.answer is None


def test_a_streaming_command_that_fails_midway_returns_an_error(commands):
    def walk(local, arguments):
        yield b"["
        raise ValueError("gone")

    peer = with_command(commands, walk)
    commands.local.reactor.settle()
    assert peer.answer == {"error": "gone"}


def test_every_registered_command_name_resolves_to_a_function(commands):
    for name in local_commands.COMMANDS:
        assert callable(commands._command(name))
