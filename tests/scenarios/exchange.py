"""Requests and responses, as the frames that went over the wire."""

from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from barnabas.protocol import messages as m
from barnabas.protocol.frames import decode_request_header
from harness.wire import decode_response
from tests.oracle.compare import differences
from tests.scenarios.suite import STALE, Pair
from tests.support.recording_client import CLOSED


class Exchange(NamedTuple):
    """A request and its response.

    Args:
        asked: what a person calls it.
        response: None when the broker closed the connection.
        waited: empty unless the scenario is about time.
    """

    asked: str
    key: int
    version: int
    request: bytes
    response: bytes | None
    waited: str = ""


class Recording(NamedTuple):
    """All of one broker's exchanges in one scenario.

    Args:
        known: value that is this broker's own -> the name under which it is compared.
        group: the prefix of every group name in the scenario.
    """

    exchanges: Sequence[Exchange]
    known: Mapping[str, str]
    group: str = ""

    def to_json(self) -> dict[str, Any]:
        exchanges = _recoded(self.exchanges, lambda frame: b64encode(frame).decode())
        return self._replace(exchanges=exchanges)._asdict()

    @classmethod
    def from_json(cls, stored: dict[str, Any]) -> Recording:
        return cls(_recoded(stored["exchanges"], b64decode), stored["known"], stored["group"])


def _recoded(rows: Sequence[Any], code: Callable[[Any], Any]) -> list[Exchange]:
    return [Exchange(*head, code(sent), got and code(got), waited) for *head, sent, got, waited in rows]


def decoded_request(exchange: Exchange) -> m.Message:
    """Return the request, decoded to the frame's last byte."""
    header = decode_request_header(memoryview(exchange.request))
    message, end = m.BY_KEY[exchange.key].request.decode_from(
        exchange.request, exchange.version, header.body_offset
    )
    assert end == len(exchange.request)
    return message


def frame_pairs(plain: Callable[[Recording, m.Message], Any], name: str, *results: Any) -> Iterator[Pair]:
    """Pair the responses of two stored `Recording`s. `plain` replaces what is specific to one broker."""
    theirs, ours = map(Recording.from_json, results)

    def response(told: Recording, exchange: Exchange) -> Any:
        if exchange.response is None:
            return CLOSED
        message = decode_response(exchange.response, exchange.key, exchange.version)
        return plain(told, message) | {"waited": exchange.waited}

    assert [one.asked for one in theirs.exchanges] == [one.asked for one in ours.exchanges], STALE
    for left, right in zip(theirs.exchanges, ours.exchanges, strict=True):
        if left.request != right.request:
            changed = differences(plain(theirs, decoded_request(left)), plain(ours, decoded_request(right)))
            assert not changed, f"{left.asked}: {changed[0]}; {STALE}"
        api = m.BY_KEY[left.key].name
        yield Pair(api, f"v{left.version} {name}", response(theirs, left), response(ours, right), left.asked)
