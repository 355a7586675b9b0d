"""Charges requests to their client's quotas, and mutes connections that exceed them (KIP-219).

The response goes out at once with a throttle time. The connection's next request is held until that time has
passed, and while it is held the connection is not read. A Produce that exceeds a quota and waits for a sync
or for replicas lets no later one start, because the connection is muted only with its response.

A Fetch that the credit does not cover gets no records, but is charged at once: it reserves its bytes.
Consumers that share a quota are thus served in order of arrival. Otherwise small fetches would use up all
credit before it covered a large one.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from typing import Any, Final, NamedTuple

from barnabas.handlers.fast_path import FastPath
from barnabas.handlers.request import RequestContext
from barnabas.net.contracts import ClientConnection, Part, Timer
from barnabas.protocol import messages, schema
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.frames import RequestHeader
from barnabas.quotas.clients import ClientQuotas
from barnabas.quotas.entities import FETCH, MUTATION, PRODUCE, REQUEST
from barnabas.security.resources import Operation, Resource
from barnabas.system.worker import Done, Work
from barnabas.timing.steps import StepRunner, Steps, Wait
from barnabas.timing.token_bucket import Bucket

_US_PER_PERCENT: Final = 10_000
_MUTE_MS_MAX: Final = 600_000
"""A muted connection is not read, so its descriptor can outlive the client by this long."""
_MUTATING: Final = (ApiKey.CREATE_TOPICS, ApiKey.CREATE_PARTITIONS, ApiKey.DELETE_TOPICS)
_CHARGED_AFTERWARDS: Final = frozenset((ApiKey.SHARE_FETCH, *_MUTATING))
_PRODUCE_API: Final = int(ApiKey.PRODUCE)


class _Reservation(NamedTuple):
    bucket: Bucket
    size_bytes: int
    due_ms: int


class Metering:
    """Enforces the client quotas of one broker.

    Attributes:
        throttled, throttled_ms: quota key -> the number of throttled responses, and their total throttle
            time.
    """

    def __init__(self, quotas: ClientQuotas, call_later: Callable[[int, Callable[[], None]], Timer]) -> None:
        self.quotas = quotas
        self.make_context: Callable[..., MeteredContext] = MeteredContext
        self.throttled: Counter[str] = Counter()
        self.throttled_ms: Counter[str] = Counter()
        self._call_later = call_later
        self._muted: dict[ClientConnection, Timer] = {}
        self._reserved: dict[ClientConnection, _Reservation] = {}

    def admit(
        self, context: RequestContext, header: RequestHeader, frame: memoryview, fast_path: FastPath | None
    ) -> RequestContext | None:
        """Return the context to serve a request with: a metered one if the client has quotas.

        Returns None if the connection is throttled; it delivers the request again when the throttle ends.
        """
        connection = context.connection
        if connection in self._muted:
            if connection.sasl is not None:
                connection.sasl.is_redelivering = True
            connection.pause(frame)
            return None
        buckets = self.quotas.of(connection.principal, header.client_id)
        if not buckets or (connection.sasl is not None and not connection.sasl.is_authenticated):
            return context
        services, received_us = context.services, context.received_us
        if REQUEST in buckets:  # the Produce requests that arrived before it are not this client's time
            if fast_path is not None:
                fast_path.produces.serve_deferred()
            received_us = services.clock.monotonic_us()
        metered = self.make_context(services, connection, context.served, header, received_us)
        metered.begin(self, buckets, len(frame))
        return metered

    def is_muted(self, connection: ClientConnection) -> bool:
        return connection in self._muted

    def mute(self, connection: ClientConnection, key: str, throttle_ms: int) -> None:
        """Throttle a connection: serve none of its further requests for `throttle_ms`, up to a maximum."""
        self.throttled[key] += 1
        self.throttled_ms[key] += throttle_ms
        if connection.is_open and connection not in self._muted:
            self._muted[connection] = self._call_later(
                min(throttle_ms, _MUTE_MS_MAX), lambda: self._unmute(connection)
            )

    def _unmute(self, connection: ClientConnection) -> None:
        self._muted.pop(connection).cancel()
        connection.resume()

    def unmute_all(self) -> None:
        """End all throttling and refund reserved fetch bytes, after a quota change or at shutdown."""
        for connection in list(self._reserved):
            self._refund(connection)
        for connection in list(self._muted):
            self._unmute(connection)

    def connection_gone(self, connection: ClientConnection) -> None:
        """Refund a closed connection's reserved fetch bytes and cancel its throttle timer."""
        self._refund(connection)
        if (timer := self._muted.pop(connection, None)) is not None:
            timer.cancel()

    def fetch_bytes_max(self, connection: ClientConnection, bucket: Bucket) -> int:
        """Return the most bytes that a fetch may read under the quota, including its reserved bytes."""
        reserved = self._reserved.get(connection)
        if reserved is None or reserved.bucket is not bucket:
            return self.quotas.fetch_bytes_max(bucket)
        return reserved.size_bytes + max(0, int(bucket.credit(self.quotas.clock.monotonic_ms())))

    def charge_fetch(self, connection: ClientConnection, bucket: Bucket, size_bytes: int) -> int:
        """Charge a fetch to the quota; return the ms until the quota covers it, or 0 to send it now.

        Its bytes stay reserved for the connection meanwhile.
        """
        now_ms = self.quotas.clock.monotonic_ms()
        reserved = self._refund(connection)
        if not size_bytes:
            return 0
        if reserved is not None and reserved.bucket is bucket and size_bytes <= reserved.size_bytes:
            wait_ms = max(0, reserved.due_ms - now_ms)
        else:
            wait_ms = bucket.wait_ms(now_ms, size_bytes)
        bucket.take(size_bytes, now_ms)
        if wait_ms:
            bucket.reservations += 1
            self._reserved[connection] = _Reservation(bucket, size_bytes, now_ms + wait_ms)
            if not connection.is_open:
                self._refund(connection)
        return wait_ms

    def pay_for_fetch(self, connection: ClientConnection, bucket: Bucket, size_bytes: int) -> bool:
        """If the quota covers a fetch now, charge it and return True; else return False without charging."""
        if connection in self._reserved:
            return False
        return not size_bytes or bucket.take_if_covered(size_bytes, self.quotas.clock.monotonic_ms())

    def _refund(self, connection: ClientConnection) -> _Reservation | None:
        reserved = self._reserved.pop(connection, None)
        if reserved is not None:
            reserved.bucket.reservations -= 1
            reserved.bucket.take(-reserved.size_bytes, self.quotas.clock.monotonic_ms())
        return reserved


class MeteredContext(RequestContext):
    __slots__ = ("_buckets", "_charged_us", "_metering", "_steps_us", "_waits", "has_request_quota")

    def begin(self, metering: Metering, buckets: Mapping[str, Bucket], size_bytes: int) -> None:
        """Attach the client's quota buckets, and charge a Produce request's size to its quota."""
        self._metering = metering
        self._buckets = buckets
        self._steps_us = self._charged_us = 0
        self._waits: dict[str, int] = {}
        self.has_request_quota = REQUEST in buckets
        if self.served.route.spec.key == _PRODUCE_API:
            self._charge(PRODUCE, size_bytes)

    def serve(self, request: messages.Message) -> None:
        if _is_replication(request) and self.allows(Operation.CLUSTER_ACTION, Resource.CLUSTER, quiet=True):
            self._buckets = {}
        super().serve(request)

    def admit_follower(self) -> bool:
        if is_admitted := super().admit_follower():
            self._buckets = {}
        return is_admitted

    def run(self, request: messages.Message | None, steps: Steps[None]) -> None:
        super().run(request, self._timed(steps) if REQUEST in self._buckets else steps)

    def _timed(self, steps: Steps[None]) -> Steps[None]:
        """Run a request's steps, adding their time on the loop and on worker threads to its quota usage."""
        now_us = self.services.clock.monotonic_us
        resume: Callable[[Any], Any] = steps.send
        value = None
        while True:
            began_us = now_us()
            try:
                wait = resume(value)
            except StopIteration:
                return
            if self.parked_us >= 0:
                self._steps_us += now_us() - began_us
            try:
                resume, value = steps.send, (yield wait and partial(self._timed_wait, wait))
            except Exception as error:
                resume, value = steps.throw, error

    def _timed_wait(self, wait: Wait, runner: StepRunner, resume: Callable[[Any], None]) -> None:
        now_us = self.services.clock.monotonic_us

        def run_blocking(work: Work, done: Done) -> None:
            def timed() -> None:
                began_us = now_us()
                work()
                self._steps_us += now_us() - began_us

            runner.run_blocking(timed, done)

        wait(StepRunner(call_soon=runner.call_soon, run_blocking=run_blocking), resume)

    @property
    def fetch_quota(self) -> MeteredContext | None:  # type: ignore[override]
        return self if FETCH in self._buckets else None

    def fetch_bytes_max(self) -> int:
        return self._metering.fetch_bytes_max(self.connection, self._buckets[FETCH])

    def charge_fetch(self, size_bytes: int) -> int:
        """Charge fetched bytes to the quota. Return 0, or the ms until the quota covers them (F39)."""
        self._waits[FETCH] = self._metering.charge_fetch(self.connection, self._buckets[FETCH], size_bytes)
        return self._waits[FETCH]

    def pay_for_fetch(self, size_bytes: int) -> bool:
        return self._metering.pay_for_fetch(self.connection, self._buckets[FETCH], size_bytes)

    def allow_pipelining(
        self, *, is_idempotent: bool = False, reserved: Sequence[tuple[str, int]] = ()
    ) -> None:
        if REQUEST in self._buckets:
            self._charge_time()
        if not any(self._waits.values()):
            super().allow_pipelining(is_idempotent=is_idempotent, reserved=reserved)

    def respond_parts(self, parts: Sequence[Any]) -> None:
        key = self.served.route.spec.key
        if (
            self.has_request_quota
            or key in _CHARGED_AFTERWARDS
            or (self._waits and any(self._waits.values()))
        ):
            parts = self._settle(key, parts)
        super().respond_parts(parts)

    def _settle(self, key: int, parts: Sequence[Any]) -> Sequence[Any]:
        """Charge what only the response shows, and return it with the throttle time, if one is due."""
        if key == ApiKey.SHARE_FETCH:  # the records are acquired, so they are sent and paid for afterwards
            self._charge(FETCH, sum(map(len, parts)))
        elif key in _MUTATING:
            self._charge(MUTATION, 0)
            if self.services.peers is not None and MUTATION in self._buckets:  # the controller has charged it
                start = len(self.served.pack_header(0))
                self._waits[MUTATION] = int.from_bytes(b"".join(parts)[start : start + 4], "big")
        position = _throttle_position(key, self.api_version)
        if REQUEST in self._buckets and position is not None:
            self._charge_time()
        if (throttle_ms := self._throttle()) and position is not None:
            return self._stamped(parts, throttle_ms, is_first=position == 0)
        return parts

    def respond_nothing(self) -> None:
        self._throttle()
        super().respond_nothing()

    def _charge(self, key: str, amount: float) -> None:
        if bucket := self._buckets.get(key):
            self._waits[key] = bucket.charge(amount, self.services.clock.monotonic_ms())

    def _charge_time(self) -> None:
        """Charge the request quota for the time that this request has used and not yet paid for."""
        ended_us = self.parked_us if self.parked_us >= 0 else self.services.clock.monotonic_us()
        used_us = max(self._charged_us, ended_us - self.received_us + self._steps_us)
        self._charge(REQUEST, (used_us - self._charged_us) / _US_PER_PERCENT)
        self._charged_us = used_us
        # As in Kafka, so that one pause of the broker does not silence a client for long.
        self._waits[REQUEST] = min(self._waits[REQUEST], self._metering.quotas.window.sample_s * 1000)

    def _throttle(self) -> int:
        throttle_ms, key = max(((wait_ms, key) for key, wait_ms in self._waits.items()), default=(0, ""))
        if throttle_ms:
            self._metering.mute(self.connection, key, throttle_ms)
            self.services.refusals.note_throttle(self, throttle_ms)
            if self.log_entry is not None:
                self.log_entry.throttled(key, throttle_ms)
        return throttle_ms

    def _stamped(self, parts: Sequence[Any], throttle_ms: int, *, is_first: bool) -> list[Part]:
        """Return an encoded response with `throttle_time_ms` set, so that encoders can ignore quotas."""
        header = self.served.pack_header(self.correlation_id)
        if is_first:
            body, *rest = parts[1:] if len(parts[0]) == len(header) else (parts[0][len(header) :], *parts[1:])
            return [header + max(throttle_ms.to_bytes(4, "big"), bytes(body[:4])) + body[4:], *rest]
        response: Any = self.spec.response.decode(b"".join(parts)[len(header) :], self.api_version)
        response.throttle_time_ms = throttle_ms
        return [header + response.encode(self.api_version)]


def _is_replication(request: messages.Message) -> bool:
    if isinstance(request, messages.FetchRequest):
        return max(request.replica_id, request.replica_state.replica_id) >= 0
    return request.api_key == ApiKey.WRITE_TXN_MARKERS


@cache
def _throttle_position(key: int, version: int) -> int | None:
    fields = schema.load(messages.BY_KEY[key].response.__name__).root.fields
    names = [field.attribute for field in fields if version in field.versions]
    return names.index("throttle_time_ms") if "throttle_time_ms" in names else None
