"""Listing fetch sessions: complete, and in chunks that do not block the event loop."""

import json
from types import SimpleNamespace

import pytest

from barnabas.admin_socket.group_statistics import ROWS_PER_PIECE
from barnabas.admin_socket.local_fetch_sessions import fetch_sessions
from barnabas.fetch.session_cache import FetchSessionInfo


def info(number: int) -> FetchSessionInfo:
    return FetchSessionInfo(
        id=number,
        epoch=2,
        privileged=False,
        size=3,
        age_ms=4000,
        idle_ms=5,
        client_id='reader "one"',
        client_host="::1",
    )


@pytest.mark.parametrize("count", [0, 1, ROWS_PER_PIECE, 2 * ROWS_PER_PIECE + 1])
def test_all_sessions_are_listed_in_chunks(count: int) -> None:
    sessions = SimpleNamespace(sessions=lambda now_ms: map(info, range(count)))
    clock = SimpleNamespace(monotonic_ms=lambda: 7)
    local = SimpleNamespace(services=SimpleNamespace(fetch_sessions=sessions, clock=clock))
    pieces = list(fetch_sessions(local, {}))
    told = json.loads(b"".join(pieces))
    assert [session["id"] for session in told] == list(range(count))
    assert max(map(len, pieces)) < 200 * ROWS_PER_PIECE
    for session in told:
        assert session == {
            "id": session["id"], "epoch": 2, "privileged": False, "size": 3, "age_ms": 4000, "idle_ms": 5,
            "client_id": 'reader "one"', "client_host": "::1",
        }  # fmt: skip
