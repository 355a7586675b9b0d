"""Every API has a request size limit, and serving a request in chunks does not change its response."""

import re
from pathlib import Path

import pytest

from barnabas.base import limits
from barnabas.handlers import dispatch
from barnabas.handlers.chunks import Chunking
from barnabas.handlers.routes import ROUTES
from barnabas.protocol.varint import encode_uvarint
from harness.large_requests import array_paths, filled
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire, frame_of

PAGE = Path(__file__).parents[2] / "docs/reference/limits.md"
EVERY_ROUTE = [pytest.param(route, id=route.spec.name) for route in ROUTES.values()]


@pytest.fixture(scope="module")
def port(tmp_path_factory):
    running = ThreadedBroker(tmp_path_factory.mktemp("bounds"), "offsets.topic.num.partitions=1")
    yield running.port
    running.broker.stop(now=True)
    running.wait()


@pytest.mark.parametrize("route", EVERY_ROUTE)
def test_each_api_has_the_documented_limits_on_request_entries_and_bytes(route):
    bound = route.bound
    assert 0 < bound.entries_max <= limits.REQUEST_ENTRIES_MAX
    size = "`socket.request.max.bytes`" if route.spec.name == "Produce" else f"{bound.bytes_max >> 20} MiB"
    section = PAGE.read_text().partition("## Request size")[2].partition("\n## ")[0]
    documented = re.findall(rf"^\| (.+?) \|.* {route.spec.name}\b", section, re.MULTILINE)
    assert documented == [f"{bound.entries_max:,}", size]


@pytest.mark.repeats(cases=17)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("route", [one for one in EVERY_ROUTE if one.id != "SaslHandshake"])  # no entries
def test_a_request_with_too_many_entries_never_reaches_the_handler(port, route, monkeypatch, caplog):
    key, version, handled = route.spec.key, route.versions[-1], []
    monkeypatch.setattr(route, "handle", lambda *arguments: handled.append(arguments))
    if route.spec.request.flexible_from is None:
        request = filled(key, version, array_paths(key, version)[0], [route.bound.entries_max + 1], str, {})
        frame = frame_of(request, version)
    else:
        count = route.bound.entries_max + 1
        body = frame_of(filled(key, version, (), [], str, {"acks": 1}), version)[4:-1]
        body += encode_uvarint(count) + b"\x7f\0" * count  # unknown tagged fields
        frame = len(body).to_bytes(4, "big") + body
    with Wire(port) as wire:
        wire.sock.sendall(frame)
        wire.receive_frame()
    assert not handled
    assert f"more than {route.bound.entries_max} entries" in caplog.text


@pytest.mark.repeats(cases=5)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("route", [one for one in EVERY_ROUTE if one.values[0].bound.chunkings])
def test_chunks_give_the_same_response_as_the_whole_request(port, route, monkeypatch):
    key = route.spec.key
    values = {"acks": 1, "topic_id": lambda number: (number + 7).to_bytes(16, "big"), "producer_id": int}
    monkeypatch.setattr(dispatch, "_BULKY_BYTES_MIN", 0)
    monkeypatch.setattr(dispatch, "_BULKY_CHUNK_SIZE", 4)
    with Wire(port) as wire:
        for version in route.versions:
            for path in array_paths(key, version):
                for counts in ([130, 1, 1], [3, 9, 2], [2, 2, 9]):
                    request = filled(key, version, path, counts, "name{}".format, values)
                    chunked = wire.ask(request, version)
                    with monkeypatch.context() as patch:
                        patch.setattr(Chunking, "divides", lambda *_: False)
                        assert chunked == wire.ask(request, version), (version, counts)
