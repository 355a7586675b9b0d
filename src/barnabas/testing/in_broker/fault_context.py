"""Applies a fault to a broker's response: changes, delays or drops it, and records it in the history."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.errors import DecodeError
from barnabas.handlers.metering import MeteredContext
from barnabas.handlers.request import RequestContext
from barnabas.protocol import frames, messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.system.region import FileSlice
from barnabas.testing.recording import Completion
from barnabas.testing.rules import FaultRule
from barnabas.testing.traffic import keep

if TYPE_CHECKING:
    from barnabas.net.contracts import Part
    from barnabas.testing.in_broker.group_faults import Withholding
    from barnabas.testing.in_broker.injection import FaultDispatcher

_COPIED_BYTES_MAX: Final = 16 * 1024
INSPECTED_BYTES_MAX: Final = 256 * 1024
"""The largest request or response that a test broker decodes only in order to inspect it.

Decoding a larger one would stall the broker. Produce, Fetch and ShareFetch are exempt from the limit.
"""

RECORD_APIS: Final = (ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.SHARE_FETCH)
DROPPED: Final = "dropped by a fault rule"
_WITHHELD_DELAY_MS: Final = 50
"""How long a Fetch response is delayed after a fault removed records from it.

Without a delay, the consumer would fetch in a busy loop.
"""


def _joined(parts: Sequence[Part]) -> bytes:
    return b"".join(part.read() if isinstance(part, FileSlice) else part for part in parts)


def _take_bytes(parts: Sequence[Part]) -> bytes:
    try:
        return _joined(parts)
    finally:
        for part in parts:
            if isinstance(part, FileSlice):
                part.release()


def topic_list(message: messages.Message | None) -> str | None:
    names = ("topic_data", "topics", "responses", "results")
    return next((name for name in names if getattr(message, name, None)), None)


class FaultContext(RequestContext):
    """The context through which a handler responds to a request. It applies a fault rule to the response.

    Args:
        failed: when a fault fails only some topics of a request, the error response for those topics. The
            other topics are handled normally, and the two responses are merged.
        completion: a callback that records the response in the test run's history.

    Attributes:
        delay_ms: how late the response is sent.
    """

    def __init__(
        self,
        owner: FaultDispatcher,
        rule: FaultRule | None,
        failed: Any,
        completion: Completion | None,
        *arguments: Any,
    ) -> None:
        super().__init__(*arguments)
        self._owner, self._failed, self._completion = owner, failed, completion
        self._kind = rule.kind if rule else None
        self.delay_ms = 0

    def respond_parts(self, parts: Sequence[Part]) -> None:
        size, response = sum(map(len, parts)), None
        if self._kind or size <= _COPIED_BYTES_MAX:
            if (traffic := self.connection.traffic) is not None:
                traffic.output.staged_bytes += sum(len(one) for one in parts if isinstance(one, FileSlice))
            try:
                frame, response = self._alter(_take_bytes(parts))
            except OSError as error:
                self.hang_up(f"the records could not be read: {error}")
                return
            parts = [frame]
        elif size <= INSPECTED_BYTES_MAX or self.spec.key in RECORD_APIS:
            with suppress(OSError, DecodeError):  # the send path handles the same failure
                response = self._decode(_joined(parts))[1]
        is_undelivered = self.spec.key == ApiKey.FETCH and self._kind and not self._kind.responds
        self._record(DROPPED if is_undelivered else response)
        self._finish(partial(self._note_and_respond, parts, response))

    def _record(self, response: messages.Message | str | None) -> None:
        completion, self._completion = self._completion, None
        if completion:
            completion(response)

    def _note_and_respond(self, parts: Sequence[Part], response: messages.Message | None) -> None:
        if response is None:
            self._note("a response that was not checked for errors")
        elif self.connection.is_open and self.served.decode:  # negotiating ApiVersions down is no error
            recent, image = self._owner.recent, self.services.image
            recent.note_response(self.client_id, self.spec.name, response, image, self.connection)
            for leniency in self._owner.leniencies.met_by(self, response):
                keep(recent.leniencies, leniency, None)
            if self._kind and (self.served.is_of_members or self.spec.key == ApiKey.FETCH):
                self.services.refusals.note_response(self, response)
                if throttle_ms := getattr(response, "throttle_time_ms", 0):
                    self.services.refusals.note_throttle(self, throttle_ms)
        super().respond_parts(parts)

    def _note(self, what: str) -> None:
        if self.connection.is_open:
            self._owner.recent.note_error(self.client_id, self.spec.name, what)

    def respond_nothing(self) -> None:
        self._record(None)
        self._finish(super().respond_nothing)

    def hang_up(self, reason: str) -> None:
        self._record(reason)
        self._note(f"no response, {reason}")
        super().hang_up(reason)

    def _decode(self, frame: bytes) -> tuple[int, Any]:
        body = frames.decode_response_header(memoryview(frame), self.spec.key, self.api_version)[1]
        return body, self.spec.response.decode_from(frame, self.api_version, body)[0]

    def _alter(self, frame: bytes) -> tuple[bytes, messages.Message]:
        body, response = self._decode(frame)
        if name := topic_list(self._failed):
            getattr(response, name).extend(getattr(self._failed, name))
        if not ((self._kind and self._kind.alter(self, response)) or name):
            return frame, response
        return frame[:body] + bytes(response.encode(self.api_version)), response

    def _finish(self, send: Callable[[], None]) -> None:
        if self._kind:
            self._kind.finish(self, send)
        else:
            send()

    def withhold(self, withholding: Withholding, response: messages.Message) -> bool:
        """Remove the withheld records from a Fetch response, and return whether there were any."""
        if is_cut := withholding.cut(response, self.services.image, self.services.clock.monotonic_ms()):
            self.delay_ms = _WITHHELD_DELAY_MS
        return is_cut

    def send_later(self, delay_ms: int, send: Callable[[], None]) -> None:
        if delay_ms:
            self._owner.reactor.call_later(delay_ms, lambda: send() if self.connection.is_open else None)
        else:
            send()

    def mute(self, duration_ms: int) -> None:
        """Delay the connection's next request, as throttling does."""
        if self.connection.is_open:
            self._owner.muted_until[self.connection] = self.services.clock.monotonic_ms() + duration_ms

    def drop(self, *, restarts: bool = False) -> None:
        self.hang_up(DROPPED)
        if restarts and self._owner.restart:
            self._owner.restart()


class MeteredFaultContext(MeteredContext, FaultContext):
    """A `FaultContext` that also applies client quotas."""
