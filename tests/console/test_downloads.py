"""A download takes as long as it needs. One that fails looks failed, and is logged."""

import http.client
import socket
import time
from contextlib import closing, contextmanager

import pytest

from barnabas.operations.web import bounded_protocol
from harness.waiting import wait_until
from tests.console.download_server import failing, serving

pytestmark = pytest.mark.extended
TIMEOUT_S = 2.0


@contextmanager
def downloading(pieces):
    with (
        serving(pieces) as port,
        closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as client,
    ):
        client.request("GET", "/")
        with client.getresponse() as response:
            yield response


def endless():
    while True:
        yield bytes(1 << 16)


@pytest.fixture
def short_timeout(monkeypatch):
    monkeypatch.setattr(bounded_protocol, "REQUEST_TIMEOUT_S", TIMEOUT_S)


@pytest.mark.usefixtures("short_timeout")
def test_a_slow_reader_gets_all_of_a_download_that_outlasts_the_timeout(caplog):
    with downloading(lambda: (bytes(8 << 20) for _ in range(2))) as response:
        received, until_s = 0, time.monotonic() + 2 * TIMEOUT_S
        while time.monotonic() < until_s:
            received += len(response.read(32 << 10))
            time.sleep(0.1)  # the speed of the link
        assert received + len(response.read()) == 16 << 20
    assert "failed" not in caplog.text


@pytest.mark.usefixtures("short_timeout")
def test_a_search_that_finds_nothing_for_longer_than_the_timeout_goes_on():
    def searching():
        until_s = time.monotonic() + 1.5 * TIMEOUT_S
        while time.monotonic() < until_s:
            time.sleep(0.1)  # one step of the search
            yield b""
        yield b"match\n"

    with downloading(searching) as response:
        assert response.read() == b"match\n"


@pytest.mark.usefixtures("short_timeout")
def test_a_peer_that_does_not_read_is_dropped_and_logged(caplog):
    with downloading(endless) as response:
        wait_until(lambda: "the download of 'orders.jsonl' failed" in caplog.text, "the log line")
        assert "its connection accepted no more data for 2 s" in caplog.text
        with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
            response.read()


def test_a_failed_download_is_incomplete_and_logged_with_its_cause(caplog):
    with downloading(failing) as response, pytest.raises(http.client.IncompleteRead):
        response.read()
    assert "'orders.jsonl' failed after 3 bytes: offset 7 is out of range" in caplog.text
    assert "ASGI callable" not in caplog.text


def test_any_other_incomplete_response_is_still_an_error(caplog):
    async def forgetful(_scope, _receive, send):
        await send({"type": "http.response.start", "status": 200})

    with serving(failing, other=forgetful) as port:
        for path, errors in (("/", 0), ("/other", 1)):
            with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as client:
                client.request("GET", path)
                with client.getresponse() as response, pytest.raises(http.client.IncompleteRead):
                    response.read()
            assert caplog.text.count("without completing response") == errors


def test_a_failed_download_does_not_look_complete_to_a_proxy_with_http_1_0():
    with serving(failing) as port, socket.create_connection(("127.0.0.1", port), 60) as peer:
        peer.sendall(b"GET / HTTP/1.0\r\n\r\n")
        with peer.makefile("rb") as response, pytest.raises(ConnectionResetError):
            response.read()
