"""The dispatcher of a test broker: applies fault rules around the ordinary request path."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import asdict, dataclass, replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.clock import SystemClock
from barnabas.base.errors import ApiError, DecodeError, ErrorCode, ProtocolError
from barnabas.base.limits import REFUSED_ENTRIES_MAX
from barnabas.config.definitions import describe_cluster_default
from barnabas.config.settings import Settings
from barnabas.controller.config_changes import ELR_FEATURE
from barnabas.coordinator.classic.group import ClassicGroup
from barnabas.coordinator.groups import member_requests
from barnabas.coordinator.model.group import GroupClient
from barnabas.fetch.response import failed_partition
from barnabas.handlers.api.api_00_produce import note_refusal
from barnabas.handlers.dispatch import Dispatcher
from barnabas.handlers.metering import MeteredContext
from barnabas.handlers.request import RequestContext
from barnabas.handlers.routes import ROUTES
from barnabas.net.listener import ListenError
from barnabas.protocol import frames, messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.record_batch import parse_header
from barnabas.server.broker import Broker
from barnabas.server.hidden_settings import hidden_settings
from barnabas.testing.events import Event, Kind
from barnabas.testing.in_broker import odd_input
from barnabas.testing.in_broker.fault_context import (
    DROPPED,
    INSPECTED_BYTES_MAX,
    RECORD_APIS,
    FaultContext,
    MeteredFaultContext,
    topic_list,
)
from barnabas.testing.in_broker.group_faults import Replacements, ServiceMembers
from barnabas.testing.in_broker.leniencies import Leniencies
from barnabas.testing.in_broker.log_cleanup import pending_cleanup
from barnabas.testing.kinds import AddPartitions, Restart
from barnabas.testing.node_settings import INTERNAL_LISTENER, INTERNAL_USER, SERVICE_LISTENER
from barnabas.testing.recording import Completion, Recorder
from barnabas.testing.rules import FaultRule, check_number
from barnabas.testing.traffic import RecentTraffic, groups_in, topic_of, topics_in

if TYPE_CHECKING:
    from barnabas.coordinator.groups.shard import GroupShard
    from barnabas.handlers.services import BrokerServices
    from barnabas.net.contracts import ClientConnection
    from barnabas.net.reactor import Reactor

_CREATING_APIS: Final = (ApiKey.CREATE_TOPICS, ApiKey.METADATA)
_RECHECK_MS: Final = 50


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
        may_restart: allow fault rules that restart the broker. Such a rule does not start a broker itself. It
            only stops this one, so that `run` returns. The caller must then run the new broker that
            `successor` returns.
    """

    _dispatcher: FaultDispatcher
    ipv6_ports: Sequence[int] = ()
    """The ports of 127.0.0.1 that it serves on ::1 too, because clients reach them as `localhost`."""

    def __init__(self, settings: Settings, clock: ShiftedClock, *, may_restart: bool = False) -> None:
        super().__init__(settings, clock=clock, dispatcher_type=FaultDispatcher)
        self._is_restarting = False
        self._dispatcher.reactor = self._reactor
        self._dispatcher.static_settings = settings
        self.leniencies = self._dispatcher.leniencies = Leniencies(settings)
        self._dispatcher.compact = lambda: self._cleaning.check_now()  # noqa: PLW0108 - set at startup
        self._dispatcher.compacts = settings.boolean("log.cleaner.enable")
        self._dispatcher.restart = self._restart if may_restart else None

    @property
    def recent(self) -> RecentTraffic:
        """The clients' recent errors, fetch offsets and other activity, for a failed test's report."""
        return self._dispatcher.recent

    def resume_trial(
        self,
        rules: Sequence[Mapping[str, Any]],
        requests: Mapping[str, int],
        history: Mapping[str, Any] | None = None,
    ) -> None:
        """Restore the fault rules, request counts and event recording that the broker had before a restart.

        Call this before the broker starts.
        """
        self._dispatcher.resume_trial(rules, requests)
        self._dispatcher.record(history)

    def _bind(self) -> None:
        super()._bind()
        for listener in self._listeners.values():
            if listener.port in self.ipv6_ports:
                with suppress(ListenError):  # this machine has no IPv6; the port itself is reserved
                    self._reactor.add_listener(listener.at_host("::1"))

    def _unlimited_listeners(self) -> frozenset[str]:
        return super()._unlimited_listeners() | {INTERNAL_LISTENER}

    def _restart(self) -> None:
        if not self._is_restarting:
            self._is_restarting = True
            self.stop()

    def successor(self) -> FaultBroker | None:
        """Return the broker to run next if a fault stopped this one in order to restart it, or else None.

        Call this after `run` returns. The new broker has the same fault rules and clock.
        """
        if not self._is_restarting:
            return None
        assert isinstance(self._given_clock, ShiftedClock)
        broker = FaultBroker(self._settings, self._given_clock, may_restart=True)
        broker.leniencies.test_defaults = self.leniencies.test_defaults
        broker.ipv6_ports = self.ipv6_ports
        broker._dispatcher.inherit(self._dispatcher)
        return broker


def broker_with_faults(settings: Settings, clock_shift_ms: int = 0) -> Broker:
    return FaultBroker(settings, ShiftedClock(clock_shift_ms))


def _encoded(header: frames.RequestHeader, request: Any) -> memoryview:
    return memoryview(
        bytearray(frames.encode_request_header(*header[:4]) + request.encode(header.api_version))
    )


@dataclass
class Incoming:
    """A client's request, as fault rules see it.

    Attributes:
        request: the decoded request. It is None if decoding was skipped as unnecessary, or if the request is
            malformed or has an unsupported version.
        completion: a callback that records the response in the test run's history file.
        event: the request's event, if the test run's history is being recorded.
    """

    services: BrokerServices
    connection: ClientConnection
    header: frames.RequestHeader
    frame: memoryview
    request: Any = None
    completion: Completion | None = None
    event: Event | None = None

    @property
    def key(self) -> int:
        return self.header.api_key

    @property
    def now_ms(self) -> int:
        return self.services.clock.monotonic_ms()

    @property
    def is_from_service(self) -> bool:
        return self.connection.listener_name == SERVICE_LISTENER

    @cached_property
    def end_offsets(self) -> dict[tuple[str, int], int]:
        """Return the offset that each partition would reach if this Produce or offset commit succeeded.

        That is the new log end offset, or the committed offset. Unknown partitions are left out.
        """
        found, image = {}, self.services.image
        if self.key != ApiKey.PRODUCE:
            for topic in self.request.topics:
                known = image.topics.get(topic_of(topic, image))
                for commit in topic.partitions:
                    if known and commit.partition_index in known.partitions:
                        found[known.name, commit.partition_index] = commit.committed_offset
            return found
        for topic in self.request.topic_data:
            for data in topic.partition_data:
                place = topic_of(topic, image), data.index
                if hosted := self.services.replicas.partitions.by_name.get(place):
                    with suppress(DecodeError):
                        found[place] = (
                            hosted.log.log_end_offset + parse_header(data.records or b"").records_count
                        )
        return found

    @cached_property
    def groups(self) -> set[str]:
        return groups_in(self.request)

    @cached_property
    def topics(self) -> set[str]:
        if self.key == ApiKey.FETCH:
            return {name for name, _ in self.fetched}
        return topics_in(self.request, self.services.image)

    @cached_property
    def fetched(self) -> set[tuple[str, int]]:
        """A Fetch request's partitions, including those that only its fetch session lists."""
        request, image = self.request, self.services.image
        session, _ = self.services.fetch_sessions.resume(
            request.session_id, request.session_epoch, uses_topic_ids=self.header.api_version >= 13
        )
        found = {(one.topic, one.partition) for one in session.partitions.values()} if session else set()
        for topic in request.topics:
            found |= {(name, one.partition) for name in topics_in(topic, image) for one in topic.partitions}
        for gone in request.forgotten_topics_data:
            found -= {(name, number) for name in topics_in(gone, image) for number in gone.partitions}
        return found


class FaultDispatcher(Dispatcher):
    """A request dispatcher that applies the first matching fault rule to each request.

    The fault classes in `kinds` act by calling its methods, such as `fail`, `drop` and `hold`.

    Test helpers such as `produce` connect through the internal listener. Their requests are exempt from
    faults, except those that add records or partitions to a topic, such as `add_poison`.

    Attributes:
        reactor, static_settings, leniencies, compact, compacts, restart: set by `FaultBroker`.
        queued: the API key of the request that waits behind the one in progress, for each such connection.
    """

    reactor: Reactor
    static_settings: Settings
    leniencies: Leniencies
    compact: Callable[[], None]
    compacts: bool
    restart: Callable[[], None] | None = None

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.recent = RecentTraffic()
        self.listener_principals = {INTERNAL_LISTENER: INTERNAL_USER}
        self.queued: dict[ClientConnection, int] = {}
        self.muted_until: dict[ClientConnection, int] = {}
        self._rules: dict[int, FaultRule] = {}
        self._last_id = 0
        self._requests: Counter[int] = Counter()
        self.replacements = Replacements()
        self._service_members = ServiceMembers()
        self._recorder: Recorder | None = None

    def inherit(self, previous: FaultDispatcher) -> None:
        """After a broker restart, keep the state of `previous`, the stopped broker's dispatcher.

        That state includes the fault rules, the request counts and the recorded traffic.
        """
        self.recent, self._requests = previous.recent, previous._requests
        self._rules, self._last_id = previous._rules, previous._last_id
        self.replacements, self._recorder = previous.replacements, previous._recorder
        self._service_members = previous._service_members

    def record(self, history: Mapping[str, Any] | None) -> None:
        """Start recording the clients' activity to a history file, or stop recording if `history` is None.

        `history` holds the keyword arguments for the `Recorder` that writes the file.
        """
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
            rule = FaultRule(**{name: state[name] for name in FaultRule.__annotations__ if name in state})
            rule.resume(state["hits"], state["matched"])
            self._rules[state["id"]] = rule
        self._last_id = max(self._rules, default=0)

    def faults_command(self, reactor: Reactor, arguments: Mapping[str, Any]) -> dict[str, Any]:
        """Run the `faults` admin command.

        Most subcommands return the fault rules, the broker's time, request counts, and recent errors and
        fetches. After `remove` or `clear`, the result still lists the removed rules, so that the caller gets
        their final hit counts.
        """
        self.reactor, clock, listed = reactor, self.services.clock, dict(self._rules)
        assert isinstance(clock, ShiftedClock)
        match list(arguments.items()):
            case [("add", dict(fields))]:
                self._add_rule(fields)
                listed = dict(self._rules)
            case [("remove", int(rule_id))]:
                self._remove_rule(rule_id)
            case [("clear", True)]:
                self._rules.clear()
            case [("advance_clock", seconds)]:
                check_number("seconds", seconds, 0)
                clock.shift_ms += round(seconds * 1000)
            case [("reset_counts", True)]:
                self._requests.clear()
            case [("history", dict() | None as history)]:
                self.record(history)
            case [("disconnected_members", True)]:
                return {"members": self._service_members.take_disconnected()}
            case [("traffic", True)]:
                return self.recent.state(self.services.image)
            case [("clear_traffic", True)]:
                self.recent.clear()
            case [("stored_configs", True)]:
                return self._stored_configs()
            case [("clean_logs", True)]:
                pending = list(pending_cleanup(self.services, compacts=self.compacts))
                self.compact()
                return {"pending": pending}
            case [_, *_]:
                raise ValueError("faults takes one of add, remove, clear and advance_clock")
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

    def _stored_configs(self) -> dict[str, Any]:
        configs = self.services.controller.broker_configs()
        by_resource = {str(self.services.node_id): configs.broker, "": configs.cluster}
        return {
            "values": {
                resource: {entry.name: entry.value for entry in describe_cluster_default(values)}
                for resource, values in by_resource.items()
            },
            "hidden": hidden_settings(self.static_settings, configs),
            "has_elr": bool(self.services.image.features.get(ELR_FEATURE)),
        }

    def _remove_rule(self, rule_id: int) -> None:
        if self._rules.pop(rule_id, None) is None:
            raise ValueError(f"there is no rule {rule_id}")

    def _add_rule(self, fields: Mapping[str, Any]) -> None:
        try:
            rule = FaultRule(**fields)
        except TypeError as error:
            raise ValueError(str(error).partition("() ")[2]) from None
        if not rule.errors:
            raise ValueError(f"{rule.action} is not a fault of a broker")
        if isinstance(rule.kind, Restart) and self.restart is None:
            raise ValueError("restart needs a broker of `barnabas run` or barnabas.testing")
        self._last_id += 1
        self._rules[self._last_id] = rule

    def connection_closed(self, connection: ClientConnection) -> None:
        self.muted_until.pop(connection, None)
        self.queued.pop(connection, None)
        self.recent.note_close(connection)
        self.leniencies.note_close(connection)
        super().connection_closed(connection)

    def request_waiting(self, connection: ClientConnection, frame: memoryview) -> None:
        self.queued[connection] = int.from_bytes(frame[:2], "big")
        self.leniencies.waking = connection
        try:
            super().request_waiting(connection, frame)
        finally:
            self.leniencies.waking = None

    def request_received(self, connection: ClientConnection, frame: memoryview) -> None:
        self.queued.pop(connection, None)
        metering = self.metering
        # A request that a quota holds back is delivered again, and matched then.
        if connection.listener_name == INTERNAL_LISTENER or (metering and metering.is_muted(connection)):
            endings: Sequence[Callable[[], None]] = ()
            if connection.listener_name == INTERNAL_LISTENER:
                frame, endings = self._from_helper(connection, frame)
            self._make_context = RequestContext
            if metering:
                metering.make_context = MeteredContext
            super().request_received(connection, frame)
            for append in endings:
                append()
            return
        wait_ms = self.muted_until.pop(connection, 0) - self.services.clock.monotonic_ms()
        if wait_ms > 0:
            self.reactor.call_later(wait_ms, partial(self._unmute, connection, frame))
            return
        header = frames.decode_request_header(frame)
        self.recent.note_login(header.client_id, connection.principal)
        try:
            self._served_for(connection, header)
        except ProtocolError as error:  # the log has it too, but drops repeated warnings
            api = messages.BY_KEY[header.api_key].name
            self.recent.note_error(header.client_id, api, f"connection closed: {error.__cause__}")
            raise
        incoming = Incoming(self.services, connection, header, self._widened(header, frame))
        rule = self._match(incoming)
        if self._recorder and incoming.request is not None:
            follow = self._recorder.follow
            incoming.completion = follow(self.services, self.recent, connection, header, incoming.request)
        if rule is None:
            self.serve(incoming, None)
        else:
            rule.kind.inject(self, incoming)

    def serve(self, incoming: Incoming, rule: FaultRule | None) -> None:
        """Handle a request normally, and let `rule`, if given, change, delay or drop the response."""
        request = incoming.request
        if request is None and incoming.key == ApiKey.METADATA and len(incoming.frame) <= INSPECTED_BYTES_MAX:
            request = self._decoded(incoming.header, incoming.frame)
        self.leniencies.note_request(incoming, request)
        self._apply_to_next(rule, None, incoming.completion)
        super().request_received(incoming.connection, incoming.frame)

    def drop(self, incoming: Incoming) -> None:
        api = messages.BY_KEY[incoming.key].name
        self.recent.note_error(incoming.header.client_id, api, f"not handled, {DROPPED}")
        if incoming.completion:
            incoming.completion(DROPPED)
        incoming.connection.close(DROPPED)

    def hold(self, incoming: Incoming, rule: FaultRule, end_ms: int) -> None:
        """Delay a Produce request until `end_ms`, or until its fault rule is removed.

        The request is dropped if its producer disconnects first.
        """
        self._note_batches("held", incoming.connection, incoming.header, incoming.request)
        if incoming.request.acks == 0:  # its producer has moved on, and may disconnect
            incoming.connection.outlive_peer()
        self.postpone(incoming, rule, end_ms, partial(self.serve, incoming, None))

    def insert(self, incoming: Incoming, rule: FaultRule) -> None:
        endings = odd_input.insert(self.services, incoming.connection, rule, incoming.request, self._write)
        self.serve(replace(incoming, frame=_encoded(incoming.header, incoming.request)), rule)
        for append in endings:
            append()

    def note_hit(self, incoming: Incoming) -> None:
        if incoming.event:
            self._write(replace(incoming.event, kind="fault"))

    def rebalance(self, incoming: Incoming, rule: FaultRule) -> None:
        """Fail a heartbeat, so that the consumer that sent it rejoins its group."""
        if incoming.key == ApiKey.HEARTBEAT:
            group = incoming.request.group_id
            self.services.groups.write(group, partial(_rebalance, group), _ignore, _ignore)
        self.fail(incoming, rule, rule.errors[incoming.key])

    def _apply_to_next(
        self, rule: FaultRule | None, failed: messages.Message | None, completion: Completion | None
    ) -> None:
        self._make_context = partial(FaultContext, self, rule, failed, completion)
        if self.metering is not None:
            self.metering.make_context = partial(MeteredFaultContext, self, rule, failed, completion)

    def is_installed(self, rule: FaultRule | None) -> bool:
        return any(one is rule for one in self._rules.values())

    def postpone(self, incoming: Incoming, rule: FaultRule, end_ms: int, handle: Callable[[], None]) -> None:
        """Call `handle` at `end_ms`, or sooner if the fault rule is removed.

        The request is dropped if its client disconnects first.
        """
        self.wait_while(incoming, rule, lambda: incoming.now_ms < end_ms, handle)

    def wait_while(
        self, incoming: Incoming, rule: FaultRule, must_wait: Callable[[], bool], handle: Callable[[], None]
    ) -> None:
        """Like `postpone`, but the delay lasts for as long as `must_wait` returns True."""
        connection = incoming.connection
        if connection.is_open and self.is_installed(rule) and must_wait():
            self.reactor.call_later(_RECHECK_MS, partial(self.wait_while, incoming, rule, must_wait, handle))
            return
        try:
            if connection.is_open:
                handle()
            elif incoming.completion:
                incoming.completion(
                    f"the {'producer' if incoming.key == ApiKey.PRODUCE else 'client'} disconnected"
                )
        except ProtocolError as error:
            connection.close(str(error))

    def _note_batches(
        self, kind: Kind, connection: ClientConnection, header: frames.RequestHeader, request: Any
    ) -> None:
        if self._recorder:
            for event in self._recorder.batches(self.services, header.client_id, request, connection):
                # A helper's response is not followed, and its batch is appended at once.
                known = self.services.replicas.partitions.by_name.get(event.place)
                offset = known.log.log_end_offset if known and kind == "seeded" else -1
                self._recorder.write(replace(event, kind=kind, offset=offset))

    def _note_writes(self, request: messages.ProduceRequest) -> None:
        for rule in self._rules.values():
            for topic in request.topic_data:
                rule.note_write(topic_of(topic, self.services.image))

    def _decoded(self, header: frames.RequestHeader, frame: memoryview) -> Any:
        """Decode a request. Return None if that fails, and leave the error to the normal request path."""
        decode = self._served_version(header.api_key, header.api_version).decode
        try:
            return decode and decode(frame, header.body_offset, REFUSED_ENTRIES_MAX)[0]
        except DecodeError:
            return None

    def _widened(self, header: frames.RequestHeader, frame: memoryview) -> memoryview:
        """Apply the `add_partitions` rules to a request that may create topics, and return its new frame."""
        rules = [rule for rule in self._rules.values() if isinstance(rule.kind, AddPartitions)]
        if (
            not rules
            or header.api_key not in _CREATING_APIS
            or (request := self._decoded(header, frame)) is None
        ):
            return frame
        for rule in rules:
            odd_input.widen(self.services, rule, request)
        return frame if header.api_key == ApiKey.METADATA else _encoded(header, request)

    def _from_helper(
        self, connection: ClientConnection, frame: memoryview
    ) -> tuple[memoryview, Sequence[Callable[[], None]]]:
        """Record a request from a test helper such as `produce`, and apply faults to it.

        Produced records are logged in the test run's history. Only the faults that add records or partitions
        to a topic apply, such as `add_poison`.

        Return the frame that the broker should handle. It is `frame` itself, unless a fault changed the
        request. Also return the functions to call once the request is handled.
        """
        rules = [rule for rule in self._rules.values() if rule.kind.changes_input]
        if not (self._rules or self._recorder):
            return frame, ()
        header = frames.decode_request_header(frame)
        if header.api_key != ApiKey.PRODUCE or (request := self._decoded(header, frame)) is None:
            return self._widened(header, frame), ()
        topics = topics_in(request, self.services.image)
        self._note_writes(request)
        self._note_batches("seeded", connection, header, request)
        if rule := next((rule for rule in rules if rule.fires(header.client_id, topics, ())), None):
            self._write(Event(kind="fault", client=header.client_id, topic=" ".join(topics), api="Produce"))
            endings = odd_input.insert(self.services, connection, rule, request, self._write)
            return _encoded(header, request), endings
        return frame, ()

    def _unmute(self, connection: ClientConnection, frame: memoryview) -> None:
        try:
            if connection.is_open:
                self.request_received(connection, frame)
        except ProtocolError as error:
            connection.close(str(error))

    def _match(self, incoming: Incoming) -> FaultRule | None:
        """Count and record a request, and return the first fault rule that applies to it, if any."""
        connection, header, frame = incoming.connection, incoming.header, incoming.frame
        key, image = header.api_key, self.services.image
        rules = [rule for rule in self._rules.values() if key in rule.errors]
        served = self._served_to(connection, key, header.api_version)
        self._requests[key] += 1
        if served.decode is None:
            return None
        # Clients refresh the metadata of every topic that they ever used.
        is_noted = key in RECORD_APIS or (key != ApiKey.METADATA and len(frame) <= INSPECTED_BYTES_MAX)
        if not (rules or is_noted) or (request := self._decoded(header, frame)) is None:
            return None
        incoming.request = request
        if is_noted:
            self.recent.note_request(request, image)
        if key == ApiKey.PRODUCE:
            self._note_writes(request)
        elif key == ApiKey.FETCH:
            self.recent.note_fetch(header.client_id, request, image, connection)
        if self._recorder:
            incoming.event = self._recorder.note_request(
                self.services, header, request, self._requests[key] - 1, is_service=incoming.is_from_service
            )
        self._service_members.note(incoming)
        if replaced := self.replacements.take_predecessors(key, request):
            self.services.groups.write(
                request.group_id, partial(_evict, request.group_id, replaced), _ignore, _ignore
            )
        if self.is_installed(replaced_by := self.replacements.rule_for(key, request)):
            return replaced_by
        rule = next((rule for rule in rules if rule.kind.fires(incoming)), None)
        if rule and rule.kind.is_hit(incoming):
            self.note_hit(incoming)
        return rule

    def fail(self, incoming: Incoming, rule: FaultRule, code: ErrorCode, is_whole: bool = False) -> None:
        """Respond with an error for the topics that the rule matches, or for all topics if `is_whole`."""
        connection, header, request = incoming.connection, incoming.header, incoming.request
        key, version = header[:2]
        services, served = self.services, self._served_version(key, version)
        error = ApiError(code, f"injected by a fault rule ({rule.action})")
        self._apply_to_next(rule, None, incoming.completion)
        context = self._make_context(services, connection, served, header, services.clock.monotonic_us())
        if key == ApiKey.FETCH:
            context.respond(self._failed_fetch(incoming, rule))
            return
        rest, is_whole = copy(request), is_whole or rule.topic is None
        if name := topic_list(request):
            hit: dict[bool, list[Any]] = {True: [], False: []}
            for entry in getattr(request, name):
                hit[is_whole or any(map(rule.covers, topics_in(entry, services.image)))].append(entry)
            setattr(request, name, hit[True])
            setattr(rest, name, hit[False])
        if key == ApiKey.PRODUCE:
            for topic in request.topic_data:
                note_refusal(context, topic, code)
        failed = served.route.error_response(request, error, version)
        if failed is None:
            context.hang_up(str(error))
        elif topic_list(failed) and (topic_list(rest) or (key == ApiKey.METADATA and version)):
            # The other topics are served, and Metadata still lists the brokers.
            self._apply_to_next(rule, failed, incoming.completion)
            super().request_received(connection, _encoded(header, rest))
        else:
            context.respond(failed)

    def _failed_fetch(self, incoming: Incoming, rule: FaultRule) -> messages.FetchResponse:
        """Build the response for a Fetch that a fault fails, and close the request's fetch session.

        The response has no records. Each partition of a matching topic has the fault's error. A fetch session
        error is instead returned for the whole request, and leaves the session open.
        """
        services, response, error = self.services, messages.FetchResponse(), rule.errors[ApiKey.FETCH]
        if "FETCH_SESSION" in error.name:
            return messages.FetchResponse(error_code=error)
        for name, number in sorted(incoming.fetched):
            if not response.responses or response.responses[-1].topic != name:
                response.responses.append(messages.FetchResponseFetchableTopicResponse(topic=name))
                if name in services.image.topics:
                    response.responses[-1].topic_id = services.image.topics[name].topic_id
            code = error if rule.covers(name) else ErrorCode.NONE
            response.responses[-1].partitions.append(failed_partition(number, code))
        services.fetch_sessions.close(incoming.request.session_id)
        return response


def _rebalance(group_id: str, shard: GroupShard, now_ms: int) -> Any:
    group = shard.groups.get(group_id)
    if not isinstance(group, ClassicGroup) or group.state_name != "Stable":
        raise ApiError(ErrorCode.REBALANCE_IN_PROGRESS)
    return shard.classic.prepare_rebalance(group, "forced by a fault rule", now_ms)


def _evict(group_id: str, member_ids: Sequence[str], shard: GroupShard, now_ms: int) -> Any:
    members = [messages.LeaveGroupRequestMemberIdentity(member_id=member_id) for member_id in member_ids]
    request = messages.LeaveGroupRequest(group_id=group_id, members=members)
    return member_requests.leave(shard, GroupClient(client_id="", host=""), request, 5, now_ms)


def _ignore(_result: object) -> None:
    pass
