"""The HTTP requests that a proxy records: their framing, their rows and their bounds."""

import gzip
import random
import socket
from contextlib import closing

import pytest

from barnabas.testing.calls import Call, Calls
from barnabas.testing.outcome import http
from barnabas.testing.outcome.http import Exchanges, Requests
from barnabas.testing.outcome.tables import UnreadableError
from barnabas.testing.proxy import Proxy
from harness.waiting import wait_until

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
HTTP_2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
UPGRADE = b"Connection: Upgrade\r\nUpgrade: h2c\r\n"
ONE_ROW = {"POST /a": [{"path": "/a", "body": 1}]}


def message(body=b"1", line=b"POST /a", headers=b""):
    return b"%s HTTP/1.1\r\nHost: h\r\n%sContent-Length: %d\r\n\r\n%s" % (line, headers, len(body), body)


CONVERSATION = [
    (message(headers=UPGRADE), b"HTTP/1.1 100 Continue\r\n\r\n" + OK),
    (message(b"", b"HEAD /a"), OK[:-2]),
    (message(b"2"), b"HTTP/1.1 503 No\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n"),
    (
        b"PUT /b-0123abcd/c?d HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n3\r\n0\r\n\r\n",
        b"HTTP/1.0 201 Created\r\n\r\nuntil the end",
    ),
]
SENT, RECEIVED = (b"".join(side) for side in zip(*CONVERSATION, strict=True))


def recorded(sent, received, *, is_http=True, is_recording=True):
    requests = Requests(lambda: is_recording, is_http=is_http)
    exchanges = Exchanges(requests)
    for data in sent:
        exchanges.from_client(data)
    for data in received:
        exchanges.from_server(data)
    return requests


def bodies(*sent):
    form = b"Content-Type: application/x-www-form-urlencoded\r\n"
    tables = recorded([message(body, headers=form) for body in sent], [OK] * len(sent)).read()
    return [row["body"] for row in tables.get("POST /a", [])]


def test_every_split_gives_the_same_rows():
    expected = ONE_ROW | {"PUT /b-*": [{"path": "/b-0123abcd/c?d", "body": 3}]}
    for size in range(1, max(len(SENT), len(RECEIVED)) + 1):
        sides = [[side[at : at + size] for at in range(0, len(side), size)] for side in (SENT, RECEIVED)]
        assert recorded(*sides).read() == expected, size


def test_mutated_traffic_gives_rows_or_a_clear_error():
    results = set()
    for seed in range(500):
        chance, sides = random.Random(seed), [bytearray(SENT), bytearray(RECEIVED)]
        for side in chance.choices(sides, k=2):
            at = chance.randrange(len(side))
            side[at : at + chance.randrange(4)] = chance.choice([chance.randbytes(1), b"\r\n", b"9", OK, b""])
        requests = recorded(*([bytes(side)] for side in sides))
        try:
            results.add(type(requests.read()))
        except UnreadableError:
            results.add(UnreadableError)
    assert results == {dict, UnreadableError}


@pytest.mark.parametrize(
    ("batch", "singles", "expected"),
    [
        (b'[{"a":1},2]', [b'{"a":1}', b"[]", b"[2]"], [{"a": 1}, 2]),
        (b'{"a":1}\nNaN\n', [b'{\n"a":1}', b"NaN"], [{"a": 1}, "NaN"]),
        (b'{"k":1,"e":[{},{}]}', [b'{"k":1,"e":[{}]}'] * 2, [{"k": 1, "e": {}}] * 2),
        (b'[{"k":1,"e":[]}]', [b'{"k":1,"e":[]}', b'{"e":[]}'], [{"k": 1, "e": []}]),
        (b"cpu v=1\r\ncpu v=2\n", [b"cpu v=1", b"cpu v=2"], ["cpu v=1", "cpu v=2"]),
        (b"a=%41&b=&b=2", [b"b=&b=2&a=A"], [{"a": "A", "b": ["", "2"]}]),
        (b'{"ids":[1,2]}', [b'{"ids":[1]}', b'{"ids":[2]}'], [{"ids": 1}, {"ids": 2}]),
        (b"", [b"\n"], [""]),
    ],
)
def test_batching_and_compression_do_not_matter(batch, singles, expected):
    assert bodies(batch) == bodies(gzip.compress(batch)) == bodies(*singles) == expected


def test_only_a_request_with_the_same_idempotency_key_and_body_counts_once():
    keyed = [
        message(body, headers=b"Idempotency-Key: %d\r\n" % key)
        for body, key in [(b"1", 7), (b"1", 7), (b"1", 8), (b"2", 8)]
    ]
    rows = recorded([*keyed, message(b"3"), message(b"3")], [OK] * 6).read()["POST /a"]
    assert [row["body"] for row in rows] == [1, 1, 2, 3, 3]


def test_other_bodies_are_one_row_each():
    rows = bodies(b"\xff\n1", b"\xff\n2", b"\x1f\x8bnot gzip", b"[" * 100_000)
    assert len(rows) == len(set(rows)) == 4


@pytest.mark.parametrize(
    "sent", [[b"x" * 1001], [b"x" * 600] * 2, [gzip.compress(b"x" * 1001)], [b"1"] * 4, [b"[1,2,3,4]"]],
    ids=["body", "bodies", "gzip", "requests", "rows"],
)  # fmt: skip
def test_bytes_and_rows_are_bounded(sent, monkeypatch):
    monkeypatch.setattr(http, "BYTES_MAX", 1000)
    monkeypatch.setattr(http, "ROWS_MAX", 3)
    with pytest.raises(UnreadableError, match="more than"):
        bodies(*sent)


@pytest.mark.parametrize("sent", [HTTP_2, message(headers=UPGRADE)])
def test_another_protocol_at_an_http_address_is_an_error_until_cleared(sent):
    requests = recorded([sent], [b"HTTP/1.1 101 Switching\r\n\r\n"])
    with pytest.raises(UnreadableError, match="not HTTP/1"):
        requests.read()
    requests.clear()
    assert requests.read() == {}


def test_only_http_is_recorded_and_only_while_recording():
    for sent in (HTTP_2, b"\x16\x03\x01", b"GET key\r\n\r\n"):
        assert recorded([sent], [b"+OK\r\n"], is_http=False).read() is None
    assert recorded([message()], [OK], is_recording=False).read() == {}


@pytest.mark.parametrize("ending", ["received", "dropped", "client gone"])
def test_a_proxy_records_a_success_whatever_becomes_of_the_response(ending, monkeypatch):
    calls = Calls()
    calls.is_recording = True
    if ending == "dropped":
        monkeypatch.setattr(Call, "outcome", "drop_response")
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        closing(Proxy(f"127.0.0.1:{listener.getsockname()[1]}", "api", calls)) as proxy,
        socket.create_connection(proxy.address.split(":")) as client,
        listener.accept()[0] as server,
    ):
        client.sendall(message())
        assert server.recv(len(message()), socket.MSG_WAITALL) == message()
        if ending == "client gone":
            client.close()
        server.sendall(OK[:5])
        if ending == "dropped":
            assert client.recv(1) == b""
        server.sendall(OK[5:])
        if ending == "received":
            assert client.recv(len(OK), socket.MSG_WAITALL) == OK
        else:
            wait_until(proxy.requests.read, "the request")
        assert proxy.requests.read() == ONE_ROW
