"""The dispatcher of a test broker: applies fault rules around the ordinary request path."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import asdict, replace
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
from barnabas.testing import odd_input
from barnabas.testing.exploration.history import Event, Kind
from barnabas.testing.group_faults import BatchCut, Replacements, is_joining_or_leaving
from barnabas.testing.log_cleanup import pending_cleanup
from barnabas.testing.node_settings import INTERNAL_LISTENER
from barnabas.testing.recording import Completion, Recorder
from barnabas.testing.rules import INPUT_ACTIONS, FaultRule, check_number
from barnabas.testing.traffic import RecentTraffic, groups_in, topic_of, topics_in

if TYPE_CHECKING:
    from barnabas.coordinator.groups.shard import GroupShard
    from barnabas.net.contracts import ClientConnection, Part
    from barnabas.net.reactor import Reactor

_COPIED_BYTES_MAX: Final = 16 * 1024
_INSPECTED_BYTES_MAX: Final = 256 * 1024
"""Except for fetches, a larger message has so many entries that inspecting it would stall the broker."""

_RECORD_APIS: Final = (ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.SHARE_FETCH)
_CREATING_APIS: Final = (ApiKey.CREATE_TOPICS, ApiKey.METADATA)
_DROPPED: Final = "dropped by a fault rule"
_RECHECK_MS: Final = 50
_WITHHELD_DELAY_MS: Final = 50
"""A consumer fetches again at once, so a response without its records must take some time."""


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

    def resume_trial(
        self,
        rules: Sequence[Mapping[str, Any]],
        requests: Mapping[str, int],
        history: Mapping[str, Any] | None = None,
    ) -> None:
        """Before startup, take over an exploration's rules, counts and history from an earlier process."""
        self._dispatcher.resume_trial(rules, requests)
        self._dispatcher.record(history)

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


def _encoded(header: frames.RequestHeader, request: Any) -> memoryview:
    return memoryview(
        bytearray(frames.encode_request_header(*header[:4]) + request.encode(header.api_version))
    )


def _topic_list(message: messages.Message | None) -> str | None:
    names = ("topic_data", "topics", "responses", "results")
    return next((name for name in names if getattr(message, name, None)), None)


class _FaultContext(RequestContext):
    """A request context that applies a fault rule to the response.

    Args:
        failed: the response for the topic that an error rule took out of the request.
        completion: records the response in the history.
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
        self._cut = owner.cuts.get(id(rule)) if self.spec.key == ApiKey.FETCH else None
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
        self._record(response)
        self._finish(partial(self._note_and_respond, parts, response))

    def _record(self, response: messages.Message | str | None) -> None:
        completion, self._completion = self._completion, None
        if completion:
            completion(response)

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
        if name := _topic_list(self._failed):
            getattr(response, name).extend(getattr(self._failed, name))
        if self._action == "throttle":
            response.throttle_time_ms = self._duration_ms
        elif self._cut and self._cut.cut(response, self.services.image, self.services.clock.monotonic_ms()):
            self._action, self._duration_ms = "delay", _WITHHELD_DELAY_MS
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
    """A dispatcher that applies the first fault rule that fires.

    The internal listener is exempt, except from the faults that change a topic's input.

    Attributes:
        cuts: the state of each `rebalance_mid_batch` rule, by the id of that object.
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
        self.cuts: dict[int, BatchCut] = {}
        self._holds_end_ms: dict[int, int] = {}
        self._replacements = Replacements()
        self._recorder: Recorder | None = None

    def inherit(self, previous: FaultDispatcher) -> None:
        """Take over the rules, counts and recorded traffic from before a restart."""
        self.recent, self._requests = previous.recent, previous._requests
        self._rules, self._last_id = previous._rules, previous._last_id
        self.cuts, self._holds_end_ms = previous.cuts, previous._holds_end_ms
        self._replacements, self._recorder = previous._replacements, previous._recorder

    def record(self, history: Mapping[str, Any] | None) -> None:
        """Write a history from now on, given the arguments of a `Recorder`. None stops."""
        if self._recorder:
            self._recorder.close()
            self._recorder = None
        try:
            self._recorder = Recorder(**history) if history else None
        except FileNotFoundError:  # this broker has outlived the exploration
            return
        except (TypeError, OSError) as error:
            raise ValueError(f"history: {error}") from None

    def _write(self, event: Event) -> None:
        if self._recorder:
            self._recorder.write(event)

    def resume_trial(self, rules: Sequence[Mapping[str, Any]], requests: Mapping[str, int]) -> None:
        keys = {messages.BY_KEY[key].name: key for key in ROUTES} if requests else {}
        self._requests.update({keys[name]: count for name, count in requests.items()})
        for state in rules:
            rule = FaultRule(**{name: state[name] for name in FaultRule.__annotations__})
            rule.resume(state["hits"], state["matched"])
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
                self._add_rule(fields)
                listed = dict(self._rules)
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
            case [("history", dict() | None as history)]:
                self.record(history)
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
        for gone in listed.keys() - self._rules.keys():
            self.cuts.pop(id(listed[gone]), None)
            self._holds_end_ms.pop(id(listed[gone]), None)
        return {
            "rules": [
                {"id": key, **asdict(rule), "hits": rule.hits, "matched": rule.matched}
                for key, rule in listed.items()
            ],
            "now_ms": clock.wall_ms(),
            "requests": {messages.BY_KEY[key].name: count for key, count in self._requests.items()},
            "errors": self.recent.errors,
            "fetches": list(self.recent.fetches.values()),
        }

    def _add_rule(self, fields: Mapping[str, Any]) -> None:
        try:
            rule = FaultRule(**fields)
        except TypeError as error:
            raise ValueError(str(error).partition("() ")[2]) from None
        if rule.action == "restart" and self.restart is None:
            raise ValueError("restart needs a broker of `barnabas run` or barnabas.testing")
        self._last_id += 1
        self._rules[self._last_id] = rule

    def connection_closed(self, connection: ClientConnection) -> None:
        self.muted_until.pop(connection, None)
        self.recent.note_close(connection)
        super().connection_closed(connection)

    def request_received(self, connection: ClientConnection, frame: memoryview) -> None:
        metering = self.services.metering
        # A request that a quota holds back is delivered again, and matched then.
        if connection.listener_name == INTERNAL_LISTENER or (metering and metering.is_muted(connection)):
            if connection.listener_name == INTERNAL_LISTENER:
                frame = self._from_helper(connection, frame)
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
        self._serve(connection, header, self._widened(header, frame))

    def _serve(self, connection: ClientConnection, header: frames.RequestHeader, frame: memoryview) -> None:
        """Pass a client's request to the ordinary path, or to the fault that fires."""
        rule, request = self._match(connection, header, frame)
        completion = None
        if self._recorder and request is not None:
            completion = self._recorder.follow(self.services, self.recent, connection, header, request)
        self._apply_to_next(rule, None, completion)
        if rule is None:
            super().request_received(connection, frame)
        elif rule.action == "drop_request":
            api = messages.BY_KEY[header.api_key].name
            self.recent.note_error(header.client_id, api, f"not handled, {_DROPPED}")
            if completion:
                completion(_DROPPED)
            connection.close(_DROPPED)
        elif rule.action == "hold_output":
            self._note_batches("held", connection, header, request)
            if request.acks == 0:  # its producer has moved on, and may disconnect
                connection.outlive_peer()
            end_ms = self.services.clock.monotonic_ms() + round((rule.seconds or 0) * 1000)
            self._holds_end_ms.setdefault(id(rule), end_ms)
            self._release(connection, frame, rule, completion)
        elif rule.action in INPUT_ACTIONS:
            odd_input.insert(self.services, connection, rule, request, self._write)
            super().request_received(connection, _encoded(header, request))
        elif rule.action == "take_partitions" or rule.errors[header.api_key]:
            self._fail(connection, header, request, rule, completion)
        else:
            super().request_received(connection, frame)

    def _apply_to_next(
        self, rule: FaultRule | None, failed: messages.Message | None, completion: Completion | None
    ) -> None:
        self._make_context = partial(_FaultContext, self, rule, failed, completion)
        if self.services.metering is not None:
            self.services.metering.make_context = partial(
                _MeteredFaultContext, self, rule, failed, completion
            )

    def _release(
        self, connection: ClientConnection, frame: memoryview, rule: FaultRule, completion: Completion | None
    ) -> None:
        """Serve a held Produce request once the hold or its rule ends. Without its producer it is lost."""
        wait_ms = self._holds_end_ms.get(id(rule), 0) - self.services.clock.monotonic_ms()
        if wait_ms > 0 and connection.is_open:
            again = partial(self._release, connection, frame, rule, completion)
            self.reactor.call_later(min(wait_ms, _RECHECK_MS), again)
            return
        try:
            if connection.is_open:
                self._apply_to_next(None, None, completion)
                super().request_received(connection, frame)
            elif completion:
                completion("the producer disconnected")
        except ProtocolError as error:
            connection.close(str(error))

    def _note_batches(
        self, kind: Kind, connection: ClientConnection, header: frames.RequestHeader, request: Any
    ) -> None:
        if self._recorder:
            for event in self._recorder.batches(self.services, header.client_id, request, connection):
                self._recorder.write(replace(event, kind=kind))

    def _note_writes(self, request: messages.ProduceRequest) -> None:
        for rule in self._rules.values():
            for topic in request.topic_data:
                rule.note_write(topic_of(topic, self.services.image))

    def _decoded(self, header: frames.RequestHeader, frame: memoryview) -> Any:
        """Return a request, or None if the ordinary path has to refuse it."""
        decode = self._served_version(header.api_key, header.api_version).decode
        try:
            return decode and decode(frame, header.body_offset, REFUSED_ENTRIES_MAX)[0]
        except DecodeError:
            return None

    def _widened(self, header: frames.RequestHeader, frame: memoryview) -> memoryview:
        """Apply the `add_partitions` rules to a request that may create topics, and return its new frame."""
        rules = [rule for rule in self._rules.values() if rule.action == "add_partitions"]
        if (
            not rules
            or header.api_key not in _CREATING_APIS
            or (request := self._decoded(header, frame)) is None
        ):
            return frame
        for rule in rules:
            odd_input.widen(self.services, rule, request)
        return frame if header.api_key == ApiKey.METADATA else _encoded(header, request)

    def _from_helper(self, connection: ClientConnection, frame: memoryview) -> memoryview:
        """Record and change the input that the test's helper methods write, and return the new frame."""
        rules = [rule for rule in self._rules.values() if rule.action in INPUT_ACTIONS]
        if not (self._rules or self._recorder):
            return frame
        header = frames.decode_request_header(frame)
        if header.api_key != ApiKey.PRODUCE or (request := self._decoded(header, frame)) is None:
            return self._widened(header, frame)
        topics = topics_in(request, self.services.image)
        self._note_writes(request)
        self._note_batches("seeded", connection, header, request)
        if rule := next((rule for rule in rules if rule.fires(header.client_id, topics, ())), None):
            self._write(
                Event(kind="fault", client=header.client_id, topic=" ".join(topics), detail="Produce")
            )
            odd_input.insert(self.services, connection, rule, request, self._write)
            return _encoded(header, request)
        return frame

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
        self._served_version(key, header.api_version)  # an API that is not served has no name to count
        self._requests[key] += 1
        # Clients refresh the metadata of every topic that they ever used.
        is_noted = key in _RECORD_APIS or (key != ApiKey.METADATA and len(frame) <= _INSPECTED_BYTES_MAX)
        if not (rules or is_noted) or (request := self._decoded(header, frame)) is None:
            return None, None
        if is_noted:
            self.recent.note_request(request, image)
        if key == ApiKey.PRODUCE:
            self._note_writes(request)
        elif key == ApiKey.FETCH:
            self.recent.note_fetch(header.client_id, request, image, connection)
        event = self._recorder and self._recorder.note_request(
            self.services, header, request, self._requests[key] - 1
        )
        if (replaced_by := self._replacements.rule_for(key, request)) and any(
            rule is replaced_by for rule in self._rules.values()
        ):
            return replaced_by, request
        rule = self._first_to_fire(rules, header, request) if rules else None
        if event and rule and not (rule.action == "rebalance_mid_batch" and key == ApiKey.FETCH):
            self._write(replace(event, kind="fault"))
        return rule, request

    def _first_to_fire(
        self, rules: list[FaultRule], header: frames.RequestHeader, request: Any
    ) -> FaultRule | None:
        key, services = header.api_key, self.services
        topics, groups, now_ms = (
            topics_in(request, services.image),
            groups_in(request),
            services.clock.monotonic_ms(),
        )
        if key == ApiKey.FETCH:
            topics = {name for name, _ in self._fetched(request, header.api_version)}
        for rule in rules:
            if rule.action == "rebalance_mid_batch":
                cut = self.cuts.setdefault(id(rule), BatchCut(rule))
                is_other_fetch = key == ApiKey.FETCH and not any(map(rule.covers, topics))
                if not is_other_fetch and cut.applies_to(key, request, services.image, services.node_id):
                    return rule
            elif (
                not (rule.action == "rebalance" and is_joining_or_leaving(key, request))
                and not (rule.action == "take_partitions" and not request.member_id)
                and now_ms < self._holds_end_ms.get(id(rule), now_ms + 1)
                and rule.fires(header.client_id, topics, groups)
            ):
                if rule.action == "take_partitions":
                    self._replacements.add(request, rule)
                return rule
        return None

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
        self,
        connection: ClientConnection,
        header: frames.RequestHeader,
        request: Any,
        rule: FaultRule,
        completion: Completion | None,
    ) -> None:
        key, version = header[:2]
        services, served = self.services, self._served_version(key, version)
        code = (
            self._replacements.error(key, request) if rule.action == "take_partitions" else rule.errors[key]
        )
        error = ApiError(code, f"injected by a fault rule ({rule.action})")
        context = self._make_context(services, connection, served, header, services.clock.monotonic_us())
        if key == ApiKey.FETCH:
            context.respond(self._failed_fetch(request, version, rule))
            return
        if key == ApiKey.HEARTBEAT and rule.action in ("rebalance", "rebalance_mid_batch"):
            services.groups.write(request.group_id, partial(_rebalance, request.group_id), _ignore, _ignore)
        rest, is_whole = copy(request), rule.topic is None or rule.action == "take_partitions"
        if name := _topic_list(request):
            hit: dict[bool, list[Any]] = {True: [], False: []}
            for entry in getattr(request, name):
                hit[is_whole or any(map(rule.covers, topics_in(entry, services.image)))].append(entry)
            setattr(request, name, hit[True])
            setattr(rest, name, hit[False])
        failed = served.route.error_response(request, error, version)
        if failed is None:
            context.hang_up(str(error))
        elif _topic_list(failed) and (_topic_list(rest) or (key == ApiKey.METADATA and version)):
            # The other topics are served, and Metadata still lists the brokers.
            self._apply_to_next(rule, failed, completion)
            super().request_received(connection, _encoded(header, rest))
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
            code = error if rule.covers(name) else ErrorCode.NONE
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
