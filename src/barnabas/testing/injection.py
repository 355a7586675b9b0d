"""The dispatcher of a test broker: applies fault rules around the ordinary request path."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import asdict
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.clock import SystemClock
from barnabas.base.errors import ApiError, DecodeError, ErrorCode, ProtocolError
from barnabas.base.limits import REFUSED_ENTRIES_MAX
from barnabas.config.settings import Settings
from barnabas.coordinator.classic.group import ClassicGroup
from barnabas.fetch.response import failed_partition
from barnabas.handlers.dispatch import Dispatcher
from barnabas.handlers.metering import MeteredContext
from barnabas.handlers.request import RequestContext
from barnabas.handlers.routes import ROUTES
from barnabas.protocol import frames, messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.server.broker import Broker
from barnabas.system.region import FileSlice
from barnabas.testing.log_cleanup import pending_cleanup
from barnabas.testing.node_settings import INTERNAL_LISTENER
from barnabas.testing.rules import FaultRule, check_number
from barnabas.testing.traffic import RecentTraffic, groups_in, topics_in

if TYPE_CHECKING:
    from barnabas.coordinator.groups.shard import GroupShard
    from barnabas.net.contracts import ClientConnection, Part
    from barnabas.net.reactor import Reactor

_COPIED_BYTES_MAX: Final = 16 * 1024
_INSPECTED_BYTES_MAX: Final = 256 * 1024
"""Except for fetches, a larger message has so many entries that inspecting it would stall the broker."""

_RECORD_APIS: Final = (ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.SHARE_FETCH)
_DROPPED: Final = "dropped by a fault rule"


class ShiftedClock(SystemClock):
    def __init__(self, shift_ms: int) -> None:
        self.shift_ms = shift_ms

    def wall_ms(self) -> int:
        return super().wall_ms() + self.shift_ms

    def monotonic_ms(self) -> int:
        return super().monotonic_ms() + self.shift_ms

    def monotonic_us(self) -> int:
        return super().monotonic_us() + self.shift_ms * 1000


class FaultBroker(Broker):
    """A broker that accepts the `faults` admin command.

    Args:
        may_restart: allows `restart` rules; the caller must then start the `successor`.
    """

    _dispatcher: FaultDispatcher

    def __init__(self, settings: Settings, clock: ShiftedClock, *, may_restart: bool = False) -> None:
        super().__init__(settings, clock=clock, dispatcher_type=FaultDispatcher)
        self._is_restarting = False
        self._dispatcher.reactor = self._reactor
        self._dispatcher.compact = lambda: self._cleaning.check_now()  # noqa: PLW0108 - set at startup
        self._dispatcher.restart = self._restart if may_restart else None

    @property
    def recent(self) -> RecentTraffic:
        """The traffic recorded for failure reports."""
        return self._dispatcher.recent

    def resume_trial(self, rules: Sequence[Mapping[str, Any]], requests: Mapping[str, int]) -> None:
        """Before startup, take over an exploration's rules and request counts from an earlier process."""
        self._dispatcher.resume_trial(rules, requests)

    def _restart(self) -> None:
        if not self._is_restarting:
            self._is_restarting = True
            self.stop()

    def successor(self) -> FaultBroker | None:
        """After `run`, return a broker with the same rules and clock if a rule asked for a restart."""
        if not self._is_restarting:
            return None
        assert isinstance(self._clock, ShiftedClock)
        broker = FaultBroker(self._settings, self._clock, may_restart=True)
        broker._dispatcher.inherit(self._dispatcher)
        return broker


def broker_with_faults(settings: Settings, clock_shift_ms: int = 0) -> Broker:
    return FaultBroker(settings, ShiftedClock(clock_shift_ms))


def _joined(parts: Sequence[Part]) -> bytes:
    return b"".join(part.read() if isinstance(part, FileSlice) else part for part in parts)


def _take_bytes(parts: Sequence[Part]) -> bytes:
    try:
        return _joined(parts)
    finally:
        for part in parts:
            if isinstance(part, FileSlice):
                part.release()


def _topic_list(message: messages.Message | None) -> str | None:
    names = ("topic_data", "topics", "responses", "results")
    return next((name for name in names if getattr(message, name, None)), None)


class _FaultContext(RequestContext):
    """A request context that applies a fault rule to the response.

    Args:
        failed: the response for the topic that an error rule took out of the request.
    """

    def __init__(self, owner: FaultDispatcher, rule: FaultRule | None, failed: Any, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._owner, self._failed = owner, failed
        self._action = rule.action if rule else None
        self._duration_ms = round((rule.seconds or 0) * 1000) if rule else 0

    def respond_parts(self, parts: Sequence[Part]) -> None:
        size, response = sum(map(len, parts)), None
        if self._action or size <= _COPIED_BYTES_MAX:
            if (traffic := self.connection.traffic) is not None:
                traffic.output.staged_bytes += sum(len(one) for one in parts if isinstance(one, FileSlice))
            try:
                frame, response = self._alter(_take_bytes(parts))
            except OSError as error:
                self.hang_up(f"the records could not be read: {error}")
                return
            parts = [frame]
        elif size <= _INSPECTED_BYTES_MAX or self.spec.key in _RECORD_APIS:
            with suppress(OSError, DecodeError):  # the send path handles the same failure
                response = self._decode(_joined(parts))[1]
        self._finish(partial(self._note_and_respond, parts, response))

    def _note_and_respond(self, parts: Sequence[Part], response: messages.Message | None) -> None:
        if response is None:
            self._note("a response that was not checked for errors")
        elif self.connection.is_open:
            recent, image = self._owner.recent, self.services.image
            recent.note_response(self.client_id, self.spec.name, response, image, self.connection)
        super().respond_parts(parts)

    def _note(self, what: str) -> None:
        if self.connection.is_open:
            self._owner.recent.note_error(self.client_id, self.spec.name, what)

    def respond_nothing(self) -> None:
        self._finish(super().respond_nothing)

    def hang_up(self, reason: str) -> None:
        self._note(f"no response, {reason}")
        super().hang_up(reason)

    def _decode(self, frame: bytes) -> tuple[int, Any]:
        body = frames.decode_response_header(memoryview(frame), self.spec.key, self.api_version)[1]
        return body, self.spec.response.decode_from(frame, self.api_version, body)[0]

    def _alter(self, frame: bytes) -> tuple[bytes, messages.Message]:
        body, response = self._decode(frame)
        if name := _topic_list(self._failed):
            getattr(response, name).extend(getattr(self._failed, name))
        if self._action == "throttle":
            response.throttle_time_ms = self._duration_ms
        elif not name:
            return frame, response
        return frame[:body] + bytes(response.encode(self.api_version)), response

    def _finish(self, send: Callable[[], None]) -> None:
        connection = self.connection
        if self._action == "drop_response":
            self.hang_up(_DROPPED)
        elif self._action == "restart" and self._owner.restart is not None:
            self.hang_up(_DROPPED)
            self._owner.restart()
        elif self._action == "delay":
            self._owner.reactor.call_later(self._duration_ms, lambda: send() if connection.is_open else None)
        else:
            if self._action == "throttle" and connection.is_open:
                self._owner.muted_until[connection] = self.services.clock.monotonic_ms() + self._duration_ms
            send()


class _MeteredFaultContext(MeteredContext, _FaultContext):
    """A `_FaultContext` that also applies client quotas."""


class FaultDispatcher(Dispatcher):
    """A dispatcher that applies the first fault rule that fires. The internal listener is exempt.

    Attributes:
        reactor, compact, restart: set by `FaultBroker`.
    """

    reactor: Reactor
    compact: Callable[[], None]
    restart: Callable[[], None] | None = None

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.recent = RecentTraffic()
        self.muted_until: dict[ClientConnection, int] = {}
        self._rules: dict[int, FaultRule] = {}
        self._last_id = 0
        self._requests: Counter[int] = Counter()

    def inherit(self, previous: FaultDispatcher) -> None:
        """Take over the rules, counts and recorded traffic from before a restart."""
        self.recent, self._requests = previous.recent, previous._requests
        self._rules, self._last_id = previous._rules, previous._last_id

    def resume_trial(self, rules: Sequence[Mapping[str, Any]], requests: Mapping[str, int]) -> None:
        """Such a rule has no filter, so it has matched every request of its APIs."""
        keys = {messages.BY_KEY[key].name: key for key in ROUTES} if requests else {}
        self._requests.update({keys[name]: count for name, count in requests.items()})
        for state in rules:
            rule = FaultRule(**{name: state[name] for name in FaultRule.__annotations__})
            rule.resume(state["hits"], sum(self._requests[key] for key in rule.errors))
            self._rules[state["id"]] = rule
        self._last_id = max(self._rules, default=0)

    def faults_command(self, reactor: Reactor, arguments: Mapping[str, Any]) -> dict[str, Any]:
        """Run the `faults` admin command; most subcommands return the rules, time and traffic counts.

        Rules that it removes are listed one last time, with their final hits.
        """
        self.reactor, clock, listed = reactor, self.services.clock, dict(self._rules)
        assert isinstance(clock, ShiftedClock)
        match list(arguments.items()):
            case [("add", dict(fields))]:
                try:
                    rule = FaultRule(**fields)
                except TypeError as error:
                    raise ValueError(str(error).partition("() ")[2]) from None
                if rule.action == "restart" and self.restart is None:
                    raise ValueError("restart needs a broker of `barnabas run` or barnabas.testing")
                self._last_id += 1
                listed[self._last_id] = self._rules[self._last_id] = rule
            case [("remove", int(rule_id))]:
                if self._rules.pop(rule_id, None) is None:
                    raise ValueError(f"there is no rule {rule_id}")
            case [("clear", True)]:
                self._rules.clear()
            case [("advance_clock", seconds)]:
                check_number("seconds", seconds, 0)
                clock.shift_ms += round(seconds * 1000)
            case [("reset_counts", True)]:
                self._requests.clear()
            case [("traffic", True)]:
                return self.recent.state(self.services.image)
            case [("clear_traffic", True)]:
                self.recent.clear()
            case [("clean_logs", True)]:
                pending = list(pending_cleanup(self.services))
                self.compact()
                return {"pending": pending}
            case [_, *_]:
                raise ValueError("faults takes one of add, remove, clear and advance_clock")
        return {
            "rules": [{"id": key, **asdict(rule), "hits": rule.hits} for key, rule in listed.items()],
            "now_ms": clock.wall_ms(),
            "requests": {messages.BY_KEY[key].name: count for key, count in self._requests.items()},
            "errors": self.recent.errors,
            "fetches": list(self.recent.fetches.values()),
        }

    def connection_closed(self, connection: ClientConnection) -> None:
        self.muted_until.pop(connection, None)
        self.recent.note_close(connection)
        super().connection_closed(connection)

    def request_received(self, connection: ClientConnection, frame: memoryview) -> None:
        metering = self.services.metering
        # A request that a quota holds back is delivered again, and matched then.
        if connection.listener_name == INTERNAL_LISTENER or (metering and metering.is_muted(connection)):
            self._make_context = RequestContext
            if metering:
                metering.make_context = MeteredContext
            super().request_received(connection, frame)
            return
        wait_ms = self.muted_until.pop(connection, 0) - self.services.clock.monotonic_ms()
        if wait_ms > 0:
            self.reactor.call_later(wait_ms, partial(self._unmute, connection, frame))
            return
        header = frames.decode_request_header(frame)
        rule, request = self._match(connection, header, frame)
        self._apply_to_next(rule)
        if rule is not None and rule.action == "drop_request":
            api = messages.BY_KEY[header.api_key].name
            self.recent.note_error(header.client_id, api, f"not handled, {_DROPPED}")
            connection.close(_DROPPED)
        elif rule is not None and rule.errors[header.api_key]:
            self._fail(connection, header, request, rule)
        else:
            super().request_received(connection, frame)

    def _apply_to_next(self, rule: FaultRule | None, failed: messages.Message | None = None) -> None:
        self._make_context = partial(_FaultContext, self, rule, failed)
        if self.services.metering is not None:
            self.services.metering.make_context = partial(_MeteredFaultContext, self, rule, failed)

    def _unmute(self, connection: ClientConnection, frame: memoryview) -> None:
        try:
            if connection.is_open:
                self.request_received(connection, frame)
        except ProtocolError as error:
            connection.close(str(error))

    def _match(
        self, connection: ClientConnection, header: frames.RequestHeader, frame: memoryview
    ) -> tuple[FaultRule | None, Any]:
        key, image = header.api_key, self.services.image
        rules = [rule for rule in self._rules.values() if key in rule.errors]
        decode = self._served_version(key, header.api_version).decode
        self._requests[key] += 1
        # Clients refresh the metadata of every topic that they ever used.
        is_noted = key in _RECORD_APIS or (key != ApiKey.METADATA and len(frame) <= _INSPECTED_BYTES_MAX)
        if decode is None or not (rules or is_noted):
            return None, None
        try:
            request = decode(frame, header.body_offset, REFUSED_ENTRIES_MAX)[0]
        except DecodeError:  # the ordinary path deals with it
            return None, None
        if is_noted:
            self.recent.note_request(request, image)
        if key == ApiKey.FETCH:
            self.recent.note_fetch(header.client_id, request, image, connection)
        if not rules:
            return None, None
        topics = topics_in(request, image)
        if key == ApiKey.FETCH:
            topics = {name for name, _ in self._fetched(request, header.api_version)}
        has_epoch = key in (ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.STREAMS_GROUP_HEARTBEAT)
        if has_epoch and request.member_epoch <= 0:  # joining or leaving
            rules = [rule for rule in rules if rule.action != "rebalance"]
        groups = groups_in(request)
        return next((rule for rule in rules if rule.fires(header.client_id, topics, groups)), None), request

    def _fetched(self, request: messages.FetchRequest, version: int) -> set[tuple[str, int]]:
        """Return a Fetch request's partitions, including those that only its fetch session lists."""
        sessions, image = self.services.fetch_sessions, self.services.image
        session, _ = sessions.resume(request.session_id, request.session_epoch, uses_topic_ids=version >= 13)
        found = {(one.topic, one.partition) for one in session.partitions.values()} if session else set()
        for topic in request.topics:
            found |= {(name, one.partition) for name in topics_in(topic, image) for one in topic.partitions}
        for gone in request.forgotten_topics_data:
            found -= {(name, number) for name in topics_in(gone, image) for number in gone.partitions}
        return found

    def _fail(
        self, connection: ClientConnection, header: frames.RequestHeader, request: Any, rule: FaultRule
    ) -> None:
        key, version = header[:2]
        services, served = self.services, self._served_version(key, version)
        error = ApiError(rule.errors[key], f"injected by a fault rule ({rule.action})")
        context = self._make_context(services, connection, served, header, services.clock.monotonic_us())
        if key == ApiKey.FETCH:
            context.respond(self._failed_fetch(request, version, rule))
            return
        if key == ApiKey.HEARTBEAT and rule.action == "rebalance":
            services.groups.write(request.group_id, partial(_rebalance, request.group_id), _ignore, _ignore)
        rest = copy(request)
        if name := _topic_list(request):
            hit: dict[bool, list[Any]] = {True: [], False: []}
            for entry in getattr(request, name):
                hit[rule.topic in (None, *topics_in(entry, services.image))].append(entry)
            setattr(request, name, hit[True])
            setattr(rest, name, hit[False])
        failed = served.route.error_response(request, error, version)
        if failed is None:
            context.hang_up(str(error))
        elif _topic_list(failed) and (_topic_list(rest) or (key == ApiKey.METADATA and version)):
            # The other topics are served, and Metadata still lists the brokers.
            self._apply_to_next(rule, failed)
            frame = bytearray(frames.encode_request_header(*header[:4]) + rest.encode(version))
            super().request_received(connection, memoryview(frame))
        else:
            context.respond(failed)

    def _failed_fetch(
        self, request: messages.FetchRequest, version: int, rule: FaultRule
    ) -> messages.FetchResponse:
        """Close the fetch session; return a response with the rule's error per partition and no records."""
        services, response, error = self.services, messages.FetchResponse(), rule.errors[ApiKey.FETCH]
        if "FETCH_SESSION" in error.name:
            return messages.FetchResponse(error_code=error)
        for name, number in sorted(self._fetched(request, version)):
            if not response.responses or response.responses[-1].topic != name:
                response.responses.append(messages.FetchResponseFetchableTopicResponse(topic=name))
                if name in services.image.topics:
                    response.responses[-1].topic_id = services.image.topics[name].topic_id
            code = error if rule.topic in (None, name) else ErrorCode.NONE
            response.responses[-1].partitions.append(failed_partition(number, code))
        services.fetch_sessions.close(request.session_id)
        return response


def _rebalance(group_id: str, shard: GroupShard, now_ms: int) -> Any:
    group = shard.groups.get(group_id)
    if not isinstance(group, ClassicGroup) or group.state_name != "Stable":
        raise ApiError(ErrorCode.REBALANCE_IN_PROGRESS)
    return shard.classic.prepare_rebalance(group, "forced by a fault rule", now_ms)


def _ignore(_result: object) -> None:
    pass
