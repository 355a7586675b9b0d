"""Released names of connections and request timing, expressed with today's code."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any

from barnabas.base.durations import bucket_of
from barnabas.handlers.request_times import RequestTimes, count_request
from barnabas.net.contracts import Part
from barnabas.net.output import JOIN_BYTES_MAX, SliceCutError, SliceError, copy_head

CORKED_PARTS_MAX = 128
LET_GO_PER_TURN = 32
OUTPUT_QUEUE_BYTES_MAX = 1024 * 1024


class Connection:
    @property
    def request_in_hand(self: Any) -> bool:
        return bool(self.is_busy)

    @request_in_hand.setter
    def request_in_hand(self: Any, is_in_flight: bool) -> None:
        self.requests_in_flight = int(is_in_flight)

    @property
    def requests_ahead(self: Any) -> int:
        return int(max(0, self.requests_in_flight - 1))

    def hold_back(self: Any) -> None:
        if not self.is_busy:
            self.pause()

    def copied(self: Any, parts: Sequence[Part]) -> bytes | None:
        with suppress(SliceError, SliceCutError):
            staging = memoryview(bytearray(JOIN_BYTES_MAX))
            pieces = copy_head(parts, staging, self.traffic.zero_copy_min_bytes, None)[0]
            if len(pieces) == len(parts):
                return b"".join(pieces)
        return None


class OutputQueue:
    def flush(self: Any, share_bytes: int) -> tuple[Any, int]:
        earlier_bytes, self.unreported_bytes = self.unreported_bytes, 0
        try:
            return self.send(share_bytes), self.unreported_bytes
        finally:
            self.unreported_bytes += earlier_bytes


class CompletedTransport:
    """A transport of an earlier release, with the members that the contract has gained since."""

    def __init__(self, transport: object) -> None:
        self._transport = transport

    def __getattr__(self, name: str) -> Any:
        if name in _TRANSPORT_DEFAULTS:
            return getattr(self._transport, name, _TRANSPORT_DEFAULTS[name])
        return getattr(self._transport, name)


_TRANSPORT_DEFAULTS = {"reset_on_close": lambda: None, "retry_bytes": 0, "tcp_state": lambda: None}


class Reactor:
    def hold_back(self, connections: Iterable[Any]) -> None:
        for connection in connections:
            connection.hold_back()
            vars(self).setdefault("_held_back", []).append(connection)

    def let_go(self) -> None:
        for connection in vars(self).pop("_held_back", ()):
            connection.resume()


class RequestBudget:
    def is_waiting(self: Any, sender: object) -> bool:
        return sender in self._waiting


class ListenerTraffic:
    @property
    def whole_bytes_max(self: Any) -> int:
        return int(self.config.socket_request_max_bytes + 4)


TABLE_SIZE = 1024
BUCKET_OF = bytes(map(bucket_of, range(TABLE_SIZE)))


def count_at_once(times: RequestTimes, received_us: int, responded_us: int, sent_us: int) -> None:
    count_request(times, received_us, -1, responded_us, sent_us)
