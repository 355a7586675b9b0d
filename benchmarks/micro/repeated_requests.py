"""The loads of `request_isolation --repeated`: requests whose cost adds up unless it has a total bound.

Each sends a fixed number of requests and returns a summary. Connections stay open until it ends.
"""

import socket
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.compression import Codec
from harness.large_requests import batch_of
from harness.security import acl_request, add_acls, log_in
from harness.share import RENEW, ShareRequests
from harness.wire import Wire, frame_of

MIB = 1024 * 1024
TIMEOUT_S = 120
Load = Callable[[], str]


class Peers:
    """Clients of the SASL listener. `alice` may use all topics, groups and transactions; `bob` nothing."""

    def __init__(self, port: int) -> None:
        self.port = port

    def connect(self, user: str | None) -> Wire:
        wire = Wire(self.port, TIMEOUT_S)
        return wire if user is None else log_in(wire, user)

    def hold(self, user: str | None, count: int, data: bytes) -> Load:
        """Send the same bytes on many connections, and read nothing."""

        def load() -> str:
            with ExitStack() as stack:
                wires = []
                for _ in range(count):
                    wires.append(stack.enter_context(self.connect(user)))
                    with suppress(ConnectionError):
                        wires[-1].sock.sendall(data)
                for wire in wires:  # a close queued behind an unread response shows only as a reset
                    with suppress(ConnectionError):
                        wire.sock.send(b"\0")
                with self.connect("alice") as wire:
                    wire.produce_values("probe", [bytes(900_000)])
                return f"{sum(map(_is_closed, wires)):,} of {count:,} connections closed"

        return load

    def repeat(
        self, user: str, frames: Iterable[bytes], code: Callable[[bytes], object] = lambda _: "responses"
    ) -> Load:
        """Send requests one after the other, and count their responses by `code`."""

        def load() -> str:
            codes: Counter[object] = Counter()
            with self.connect(user) as wire:
                for frame in frames:
                    wire.sock.sendall(frame)
                    codes[code(wire.receive_frame())] += 1
            return ", ".join(f"{count:,} {name}" for name, count in codes.items())

        return load


def _is_closed(wire: Wire) -> bool:
    established = 1
    return wire.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] != established


def _error_at(position: int) -> Callable[[bytes], str]:
    """Read an error code without decoding the response, which would hold up the second client."""
    return lambda frame: ErrorCode(int.from_bytes(frame[position : position + 2], signed=True)).name


def _session(frame: bytes) -> str:
    return "with a session" if any(frame[11:15]) else "without a session"


def _numbered(frame: bytes, count: int) -> Iterator[bytes]:
    """Yield copies with a different number in the place of `#######`."""
    return (frame.replace(b"#######", b"%07d" % number) for number in range(count))


def loads(admin: Wire, port: int, frame: Callable[..., bytes], record: bytes) -> Iterator[tuple[str, Load]]:
    """Yield titles and loads. `frame` builds a request, and topic `t0` has 9,999 partitions."""
    peers = Peers(port)
    add_acls(admin, *(f"alice allow all {kind} *" for kind in ("topic", "group", "transactional_id")))
    yield from _connections(peers, frame)
    yield from _sessions(peers, frame)

    hosts = (f"bob allow read topic * 10.0.{number // 256}.{number % 256}" for number in range(3000))
    creation = frame_of(acl_request(*hosts), 3)
    yield "3,000 host ACLs, created twice", peers.repeat("admin", [creation] * 2)
    unknown = (
        frame(ApiKey.FETCH, 5000, 1, text=f"{turn}-{{}}".format, session_epoch=-1) for turn in range(10)
    )
    yield "10 fetches of 5,000 topics under those ACLs", peers.repeat("bob", list(unknown))
    misnumbered = frame(ApiKey.PRODUCE, 1, 1, records=batch_of(record * 4_000_000, 4_000_000, Codec.GZIP))
    yield "20 batches of 4M records with wrong offset deltas", peers.repeat("alice", [misnumbered] * 20)
    yield from _coordinators(peers, frame)


def _connections(peers: Peers, frame: Callable[..., bytes]) -> Iterator[tuple[str, Load]]:
    def unfinished(size: int) -> bytes:
        return size.to_bytes(4) + bytes(size - 2)

    yield "4,300 unfinished frames of 512 KiB before login", peers.hold(None, 4300, unfinished(MIB // 2))
    versions = frame_of(m.ApiVersionsRequest(), 0, client_id="") * 4000
    yield "2,000 connections pipeline ApiVersions before login", peers.hold(None, 2000, versions)
    yield "3,000 unfinished frames of 1 MiB", peers.hold("bob", 3000, unfinished(MIB))
    yield "40 unfinished frames of 100 MiB", peers.hold("bob", 40, unfinished(100 * MIB))
    names = frame(ApiKey.DESCRIBE_GROUPS, 900, text="{:x>32000}".format)
    yield "100 unread responses of 29 MB", peers.hold("bob", 100, names)
    yield (
        "100 concurrent requests of 250,000 entries",
        peers.hold("bob", 100, frame(ApiKey.METADATA, 250_000)),
    )
    parked = frame(ApiKey.FETCH, 1, 9999, min_bytes=50 * MIB, max_wait_ms=10**9, session_epoch=-1)
    yield "400 parked fetches of 9,999 partitions", peers.hold("alice", 400, parked)


def _sessions(peers: Peers, frame: Callable[..., bytes]) -> Iterator[tuple[str, Load]]:
    denied = [frame(ApiKey.FETCH, 1, 99_000)] * 60
    yield "60 fetch sessions of 99,000 denied partitions", peers.repeat("bob", denied, _session)
    wide = [frame(ApiKey.FETCH, 1, 9999)] * 300
    yield "300 fetch sessions of 9,999 partitions", peers.repeat("alice", wide, _session)
    member = ShareRequests("share", "renewing", b"unknown topic id")
    renewal: dict[str, Any] = {"is_renew_ack": True, "min_bytes": 0, "max_bytes": 0, "max_records": 0}
    renewals = [frame_of(member.fetch(), 2)] + [
        frame_of(member.fetch((0, 0, RENEW), partitions=range(n * 8000, (n + 1) * 8000), **renewal), 2)
        for n in range(60)
    ]
    yield "60 lock renewals of 8,000 unknown partitions", peers.repeat("alice", renewals, _error_at(9))
    opening = frame_of(ShareRequests("share", "#######", member.topic_id).fetch(partitions=range(1000)), 2)
    sessions = _numbered(opening, 2000)
    yield "2,000 share sessions of 1,000 unknown partitions", peers.repeat("alice", sessions, _error_at(9))


def _coordinators(peers: Peers, frame: Callable[..., bytes]) -> Iterator[tuple[str, Load]]:
    join = frame(
        ApiKey.JOIN_GROUP,
        1,
        version=3,
        group_id="#######",
        metadata=bytes(4 * MIB),
        session_timeout_ms=600_000,
        rebalance_timeout_ms=600_000,
    )
    yield (
        "600 classic members with 4 MiB of metadata",
        peers.repeat("alice", _numbered(join, 600), _error_at(8)),
    )
    commit = frame(
        ApiKey.OFFSET_COMMIT, 1, 200, version=7, group_id="c#######", committed_metadata="m" * 4096
    )
    yield (
        "3,000 groups with 800 KB of offsets",
        peers.repeat(
            "alice", _numbered(commit, 3000), lambda response: _error_at(len(response) - 2)(response)
        ),
    )
    producer = frame(
        ApiKey.INIT_PRODUCER_ID,
        version=4,
        transactional_id="#######" + "x" * 30_000,
        transaction_timeout_ms=1000,
    )
    yield (
        "8,000 transactional ids of 30 KB",
        peers.repeat("alice", _numbered(producer, 8000), _error_at(9)),
    )
