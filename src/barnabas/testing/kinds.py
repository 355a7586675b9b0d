"""Defines every kind of fault. Each class holds a fault's arguments and description, and injects it.

The methods of `Faults`, the test server, the `barnabas faults` command and the libraries for other languages
are derived from these classes. Setting a fault installs a `FaultRule` in a broker, and an instance of the
fault's class holds that rule's state. `exploration/planning/placement.py` decides which topics and requests
an exploration aims each fault at.

The *service under test* is the process that a test starts with `KafkaBroker.service`. A *call* is a request
from the application to a database or another server, usually through `KafkaBroker.proxy`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, ClassVar, Final, Literal

from barnabas.base.errors import ErrorCode
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.control_records import ControlType
from barnabas.testing import odd_batches
from barnabas.testing.in_broker.group_faults import (
    COMMITS,
    HEARTBEATS,
    BatchCut,
    CutAtHeartbeat,
    Replay,
    Withholding,
    is_joining_or_leaving,
)
from barnabas.testing.recording import keys_in

if TYPE_CHECKING:
    from barnabas.protocol.records import Record
    from barnabas.testing.in_broker.fault_context import FaultContext
    from barnabas.testing.in_broker.injection import FaultDispatcher, Incoming
    from barnabas.testing.rules import FaultRule

FILTERS: Final = ("topic", "client_id", "group", "after", "times", "probability", "seed")
REQUIRED: Final = ...
REQUESTS: Final = "requests"
"""The kind of fault, in exploration's options, that covers the faults after which clients retry.

An example of such a fault is a dropped response.
"""

_FIRST_REFUSAL_MS: Final = 200
"""How long a fault that rejects Produce requests, such as `refuse_output`, delays its first error.

A buggy service may commit its input offsets without waiting for its output to be acknowledged. Without the
delay, that commit would race with the error. With the delay, the commit comes first, so every run reports the
same bug.
"""

_STOPPING_MS: Final = 1_000
"""How long a request or database call is kept in flight after the service was sent SIGTERM or SIGKILL."""

_ALONE_MS_MAX: Final = 5_000
"""The longest time for which the `refuse_alone` fault withholds input records from the service.

The fault stops withholding once this broker has failed one of the service's Produce requests. This limit is
for when no such request arrives. The service may be waiting for more input before it produces, or it may
produce to another broker of the cluster.
"""

_DELIVER_ONE_MS_MAX: Final = 30_000
_GAP_OFFSETS: Final = 3
_UNDECODABLE: Final = b"\xff\xfe\x00 poison"
"""Bytes that are invalid as UTF-8, JSON, Protobuf and a schema registry's framing."""

_UNKNOWN_SCHEMA: Final = b"\x00\x7f\xff\xff\xff"


@dataclass(frozen=True, slots=True)
class Argument:
    """A parameter of a fault, such as its topic or its duration.

    Attributes:
        option: the help text of the parameter's `--NAME` option in `barnabas faults`. Empty if the parameter
            is positional there.
        bounds: the lowest and highest allowed value, if the parameter is a number.
    """

    name: str
    type: type = str
    default: Any = REQUIRED
    option: str = ""
    bounds: tuple[int, int] = (0, 2**31)

    @property
    def field(self) -> str:
        """The name of the `FaultRule` field that holds this parameter."""
        return "count" if self.name == "records" else self.name


_API, _TOPIC = Argument("api"), Argument("topic")
_SECONDS: Final = Argument("seconds", float, bounds=(0, 86_400))


class FaultKind:
    """The base class of all faults, with their default behaviour. A subclass's docstring is its help text.

    Attributes:
        errors: the API keys that the fault matches, each with the error code that it returns. Empty if the
            caller chooses the API.
        times: how many requests the fault hits, unless the caller passes `times`. None means no limit.
        responds: whether the client gets a response when the broker handles the request.
        changes_input: whether the fault adds records, offset gaps or partitions to a topic. Unlike other
            faults, it then also applies to records that the test writes with a helper method such as
            `produce`.
        explored_as: the name by which a user includes this fault in an exploration, such as "crash". Several
            faults can share a name. Empty if the user cannot select the fault.
        is_retried: whether clients retry after the fault, so that the application should never notice.
        only_delays: whether the fault only slows things down. Nothing then fails unless the application or
            the test times out.
        signal: the signal that the service under test gets when the fault hits.
        variant_of: the names of the faults of which this one is a variation. If a user has told exploration
            to allow a result of one of those faults, the same result is allowed for this fault.
        is_once: whether exploration injects the fault into only one request, unless given `times=all`.
    """

    action: ClassVar[str]
    arguments: ClassVar[tuple[Argument, ...]] = ()
    filters: ClassVar[tuple[str, ...]] = FILTERS
    errors: ClassVar[Mapping[int, ErrorCode]] = {}
    times: ClassVar[int | None] = None
    responds: ClassVar[bool] = True
    changes_input: ClassVar[bool] = False
    has_group_pattern: ClassVar[bool] = False

    explored_as: ClassVar[str] = ""
    is_retried: ClassVar[bool] = False
    only_delays: ClassVar[bool] = False
    signal: ClassVar[Literal["", "SIGTERM", "SIGKILL"]] = ""
    variant_of: ClassVar[tuple[str, ...]] = ()
    is_once: ClassVar[bool] = False

    def __init__(self, rule: FaultRule) -> None:
        self.rule = rule

    @property
    def duration_ms(self) -> int:
        return round((self.rule.seconds or 0) * 1000)

    def fires(self, incoming: Incoming) -> bool:
        """Inspect a request of one of the fault's APIs, and return whether to pass it to `inject`."""
        is_due = self.rule.has_reached_record(incoming) and self.rule.is_aimed_at(incoming)
        return self.rule.fires(incoming.header.client_id, incoming.topics, incoming.groups, is_due=is_due)

    def is_hit(self, incoming: Incoming) -> bool:
        """Whether a request for which `fires` returned True counts as hit in the run's history.

        A fetch whose records are withheld only prepares a fault.
        """
        return bool(self.rule.api) or incoming.key != ApiKey.FETCH

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        """Apply the fault to a request. By default, return the fault's error, or handle the request normally
        if it has none.
        """
        if error := self.rule.errors[incoming.key]:
            broker.fail(incoming, self.rule, error)
        else:
            broker.serve(incoming, self.rule)

    def alter(self, _context: FaultContext, _response: Any) -> bool:
        """Optionally change the response to a request that the fault hit. Return whether it changed."""
        return False

    def finish(self, context: FaultContext, send: Callable[[], None]) -> None:
        """Send the response to a request that the fault hit. A subclass may drop or delay it."""
        context.send_later(context.delay_ms, send)


class Delay(FaultKind):
    """Handle the request, but respond late."""

    action = "delay"
    arguments: ClassVar[tuple[Argument, ...]] = (_API, _SECONDS)

    def finish(self, context: FaultContext, send: Callable[[], None]) -> None:
        context.send_later(self.duration_ms, send)


class Throttle(FaultKind):
    """Respond with a throttle time, and delay the connection's next request for that long."""

    action, arguments = "throttle", (_API, _SECONDS)

    def alter(self, _context: FaultContext, response: Any) -> bool:
        response.throttle_time_ms = self.duration_ms
        return True

    def finish(self, context: FaultContext, send: Callable[[], None]) -> None:
        context.mute(self.duration_ms)
        send()


class DiskFull(FaultKind):
    """Fail produce requests and offset commits with the errors of a failed write."""

    action = "disk_full"
    # A coordinator reports a storage error as NOT_COORDINATOR.
    errors = {ApiKey.PRODUCE: ErrorCode.KAFKA_STORAGE_ERROR} | dict.fromkeys(
        (ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT), ErrorCode.NOT_COORDINATOR
    )


class _Retried(FaultKind):
    """A fault after which clients retry by themselves, such as a dropped response.

    Exploration aims such a fault at the requests of one Kafka API, such as Produce.
    """

    arguments: ClassVar[tuple[Argument, ...]] = (_API,)
    explored_as, is_retried, is_once = REQUESTS, True, True


class DropRequest(_Retried):
    """Close the connection without handling the request."""

    action = "drop_request"

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        broker.drop(incoming)


class DropResponse(_Retried):
    """Handle the request, then close the connection instead of responding."""

    action, responds = "drop_response", False

    def finish(self, context: FaultContext, _send: Callable[[], None]) -> None:
        context.drop()


class Restart(_Retried):
    """Handle the request, then restart the broker instead of responding. In a cluster, leaders move."""

    action, responds = "restart", False

    def finish(self, context: FaultContext, _send: Callable[[], None]) -> None:
        context.drop(restarts=True)


class Error(_Retried):
    """Return an error, such as NOT_ENOUGH_REPLICAS, without handling the request."""

    action, arguments = "error", (_API, Argument("error"))


class Rebalance(_Retried):
    """Rebalance a group at its next heartbeat. A KIP-848 member loses its partitions and rejoins."""

    action, filters = "rebalance", ()
    arguments = (Argument("group", default=None), Argument("times", int, 1, "How many."))
    errors = {ApiKey.HEARTBEAT: ErrorCode.REBALANCE_IN_PROGRESS} | dict.fromkeys(
        (ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.STREAMS_GROUP_HEARTBEAT), ErrorCode.FENCED_MEMBER_EPOCH
    )

    def fires(self, incoming: Incoming) -> bool:
        return not is_joining_or_leaving(incoming.key, incoming.request) and super().fires(incoming)

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        broker.rebalance(incoming, self.rule)


_BUT_GROUP: Final = tuple(name for name in FILTERS if name != "group")


class HoldOutput(FaultKind):
    """Delay all produce requests for the given time, which starts at the first request. A service that
    commits its input offsets meanwhile has committed before its output was stored.
    """

    action = explored_as = "hold_output"
    arguments, filters = (replace(_SECONDS, default=2),), (*_BUT_GROUP, "from_record")
    errors: ClassVar = {ApiKey.PRODUCE: ErrorCode.NONE}
    only_delays = True
    _end_ms: int | None = None

    def fires(self, incoming: Incoming) -> bool:
        return (self._end_ms is None or incoming.now_ms < self._end_ms) and super().fires(incoming)

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        self._end_ms = self._end_ms or incoming.now_ms + self.duration_ms
        broker.hold(incoming, self.rule, self._end_ms)


class RefuseOutput(FaultKind):
    """Fail produce requests with INVALID_RECORD, which no client retries.

    With the error UNKNOWN_SERVER_ERROR, the refusal is not the record's fault, and no client retries either.
    """

    action = explored_as = "refuse_output"
    arguments = (Argument("error", default=None, option="Another error to return."),)
    filters, errors = (*_BUT_GROUP, "from_record"), {ApiKey.PRODUCE: ErrorCode.INVALID_RECORD}
    is_once = True

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        _refuse(broker, incoming, self.rule)


def _refuse(broker: FaultDispatcher, incoming: Incoming, rule: FaultRule) -> None:
    refuse = partial(broker.fail, incoming, rule, rule.errors[incoming.key])
    if rule.hits == 1 and incoming.request.acks:
        broker.postpone(incoming, rule, incoming.now_ms + _FIRST_REFUSAL_MS, refuse)
    else:
        refuse()


def _replace_member(broker: FaultDispatcher, incoming: Incoming, rule: FaultRule) -> None:
    broker.replacements.add(incoming.request, rule, must_rewind=isinstance(rule.kind, Redeliver))
    broker.fail(incoming, rule, broker.replacements.error(incoming.key, incoming.request), True)


class TakePartitions(FaultKind):
    """Refuse a member's commits until it rejoins, so that it reads its records again. By default the member
    has to rejoin only once.
    """

    action = explored_as = "take_partitions"
    filters, errors = (*FILTERS, "from_record"), dict.fromkeys(COMMITS, ErrorCode.ILLEGAL_GENERATION)
    times, has_group_pattern = 1, True

    def fires(self, incoming: Incoming) -> bool:
        return bool(incoming.request.member_id) and super().fires(incoming)

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        _replace_member(broker, incoming, self.rule)


class _Withholds(FaultKind):
    """A fault that lets consumers fetch the first few records, and removes the rest from Fetch responses.

    Each subclass decides when the rest is delivered, for example after a rebalance.
    """

    @property
    def withholding(self) -> Withholding:
        raise NotImplementedError

    def alter(self, context: FaultContext, response: Any) -> bool:
        return context.spec.key == ApiKey.FETCH and context.withhold(self.withholding, response)


class DeliverOne(_Withholds):
    """Let consumers fetch one record, and withhold all others until the rule is removed or 30 seconds pass.

    Exploration combines this with `hold_calls`, so that the delayed database calls all belong to one input
    record.
    """

    action, arguments, filters = "deliver_one", (Argument("records", int, 1),), ()
    errors: ClassVar = {ApiKey.FETCH: ErrorCode.NONE}

    @cached_property
    def withholding(self) -> Withholding:
        return Withholding(self.rule, None, _DELIVER_ONE_MS_MAX)

    def fires(self, _incoming: Incoming) -> bool:
        return not self.withholding.is_over


class _CutsBatch(_Withholds):
    """A fault that delivers some records of a topic, and then interrupts the consumer that got them."""

    arguments = (_TOPIC, Argument("records", int, 1, "How many to deliver first."))
    filters, has_group_pattern = ("group",), True

    @property
    def withholding(self) -> BatchCut:
        raise NotImplementedError

    def fires(self, incoming: Incoming) -> bool:
        if incoming.key == ApiKey.FETCH and not any(map(self.rule.covers, incoming.topics)):
            return False
        services = incoming.services
        return self.withholding.applies_to(incoming.key, incoming.request, services.image, services.node_id)


class RebalanceMidBatch(_CutsBatch):
    """Deliver some records of a topic, and withhold the rest until a group has rebalanced."""

    action = explored_as = "rebalance_mid_batch"
    errors = Rebalance.errors | dict.fromkeys(
        (ApiKey.FETCH, ApiKey.JOIN_GROUP, ApiKey.OFFSET_FETCH, *COMMITS), ErrorCode.NONE
    )

    @cached_property
    def withholding(self) -> CutAtHeartbeat:
        return CutAtHeartbeat(self.rule)

    def fires(self, incoming: Incoming) -> bool:
        cut, key, request = self.withholding, incoming.key, incoming.request
        if key in COMMITS:
            return cut.must_commit_wait(incoming.now_ms) and cut.is_reader(request.group_id)
        if is_joining_or_leaving(key, request):
            if self.rule.covers_group(request.group_id):
                cut.note_join(incoming.now_ms)
        elif key in HEARTBEATS and cut.is_rebalance_pending:
            return cut.is_from_owner(incoming)
        return super().fires(incoming)

    def alter(self, context: FaultContext, response: Any) -> bool:
        self.withholding.connection_id = context.connection.id
        is_cut = super().alter(context, response)
        if self.withholding.is_heartbeat_overdue(context.services.clock.monotonic_ms()):
            context.delay_ms = 0  # sarama sends nothing during a fetch, and its commit would go first
        return is_cut

    def is_hit(self, _incoming: Incoming) -> bool:
        return False  # `_end_heartbeat` records the hit

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        cut, wait = self.withholding, partial(broker.wait_while, incoming, self.rule)
        if incoming.key == ApiKey.FETCH:
            wait(partial(self._must_fetch_wait, broker, incoming), partial(broker.serve, incoming, self.rule))
        elif incoming.key in COMMITS:  # a transaction's comes on another connection, and would overtake
            wait(lambda: cut.must_commit_wait(incoming.now_ms), partial(broker.serve, incoming, None))
        elif cut.is_rebalance_pending:
            cut.note_heartbeat(incoming.now_ms)
            wait(
                lambda: cut.must_heartbeat_wait(incoming.now_ms),
                partial(self._end_heartbeat, broker, incoming),
            )
        else:
            self._rebalance(broker, incoming)

    def _must_fetch_wait(self, broker: FaultDispatcher, fetch: Incoming) -> bool:
        # Some clients send all requests on one connection, so the heartbeat may be queued behind the fetch.
        queued = broker.queued.get(fetch.connection)
        if queued in HEARTBEATS and self.withholding.is_rebalance_pending:
            self.withholding.note_heartbeat(fetch.now_ms)
        return queued is None and self.withholding.must_fetch_wait(fetch.now_ms)

    def _end_heartbeat(self, broker: FaultDispatcher, heartbeat: Incoming) -> None:
        self.withholding.end_heartbeat(heartbeat.now_ms)
        if broker.is_installed(self.rule) and super().fires(heartbeat):
            self._rebalance(broker, heartbeat)
        else:
            broker.serve(heartbeat, None)

    def _rebalance(self, broker: FaultDispatcher, heartbeat: Incoming) -> None:
        broker.note_hit(heartbeat)
        broker.rebalance(heartbeat, self.rule)


class Redeliver(_CutsBatch):
    """Make a consumer read the first records of a topic twice. Deliver them, and refuse their offset commit.
    Withhold the later records until the consumer has rejoined its group.
    """

    action, explored_as = "redeliver", TakePartitions.explored_as
    variant_of: ClassVar[tuple[str, ...]] = (TakePartitions.action,)
    errors = RebalanceMidBatch.errors | TakePartitions.errors

    @cached_property
    def withholding(self) -> Replay:
        return Replay(self.rule)

    def fires(self, incoming: Incoming) -> bool:
        return not self.withholding.is_too_early(incoming) and super().fires(incoming)

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        if incoming.key == ApiKey.FETCH:
            broker.serve(incoming, self.rule)
        else:
            self.interrupt(broker, incoming)

    def interrupt(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        """Interrupt a consumer after it has received the few records that this fault lets through.

        By default, the consumer is made to rejoin its group. `incoming` is the consumer's offset commit, or a
        heartbeat if the consumer did not commit in time.
        """
        _replace_member(broker, incoming, self.rule)


class Crash(Redeliver):
    """Deliver the first records of a topic, and kill the service under test when it commits their offsets.

    The commit is not stored. A service that does not commit in time is killed at a heartbeat.
    """

    action = explored_as = "crash"
    signal, variant_of = "SIGKILL", ()

    def interrupt(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        broker.postpone(incoming, self.rule, incoming.now_ms + _STOPPING_MS, partial(broker.drop, incoming))


class CrashAtOutput(FaultKind):
    """Kill the service under test when it sends a produce request, and do not store the request's records.

    By default this happens once.
    """

    action, explored_as, signal, times = "crash_at_output", Crash.explored_as, "SIGKILL", 1
    filters: ClassVar[tuple[str, ...]] = _BUT_GROUP
    errors: ClassVar = {ApiKey.PRODUCE: ErrorCode.NONE}

    def fires(self, incoming: Incoming) -> bool:
        return incoming.is_from_service and super().fires(incoming)

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        broker.postpone(incoming, self.rule, incoming.now_ms + _STOPPING_MS, partial(broker.drop, incoming))


class Deploy(Redeliver):
    """Deliver the first records of a topic, and send SIGTERM to the service under test while it handles them.

    The signal is sent at the service's next produce request or offset commit, or at a heartbeat if neither
    comes in time.
    """

    action = explored_as = "deploy"
    signal, variant_of = "SIGTERM", ()
    errors = Redeliver.errors | {ApiKey.PRODUCE: ErrorCode.NONE}

    def fires(self, incoming: Incoming) -> bool:
        if incoming.key == ApiKey.PRODUCE:
            return incoming.is_from_service and self.withholding.interrupts_output()
        return super().fires(incoming)

    def interrupt(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        end_ms = incoming.now_ms + _STOPPING_MS
        if incoming.key == ApiKey.PRODUCE:
            broker.hold(incoming, self.rule, end_ms)
        else:
            broker.postpone(incoming, self.rule, end_ms, partial(broker.serve, incoming, None))


class RefuseAlone(_Withholds):
    """Fail the output of one input record, to see whether later output overtakes its retry. Deliver the first
    records of the input topic, and withhold the rest. Fail the produce request to the output topic that
    results from the last delivered record, once, with INVALID_RECORD. Then deliver the rest.
    """

    action = explored_as = "refuse_alone"
    arguments = (_TOPIC, Argument("input"), Argument("records", int, 1, "How many to deliver.", (1, 2**31)))
    filters, errors = (), {ApiKey.PRODUCE: ErrorCode.INVALID_RECORD, ApiKey.FETCH: ErrorCode.NONE}
    variant_of = ("refuse_output",)

    @cached_property
    def withholding(self) -> Withholding:
        return Withholding(self.rule, self.rule.input, _ALONE_MS_MAX)

    def fires(self, incoming: Incoming) -> bool:
        rule, withholding = self.rule, self.withholding
        if incoming.key == ApiKey.FETCH:
            return not withholding.is_over and any(map(withholding.covers, incoming.topics))
        if rule.hits or not any(map(rule.covers, incoming.topics)):
            return False
        is_earlier = rule.count != 1 and withholding.last_key not in (None, *keys_in(incoming.request))
        if not is_earlier:
            rule.hits, withholding.is_over = 1, True
        return not is_earlier

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        if incoming.key == ApiKey.FETCH:
            broker.serve(incoming, self.rule)
        else:
            _refuse(broker, incoming, self.rule)


class LateResponse(Delay):
    """Store the records of a produce request, but respond only after the given time."""

    action = explored_as = "late_response"
    arguments, filters = (replace(_SECONDS, default=6),), _BUT_GROUP
    errors: ClassVar = {ApiKey.PRODUCE: ErrorCode.NONE}
    only_delays, is_once, variant_of = True, True, ("drop_response",)


class OddInput(FaultKind):
    """A fault that gives a topic something that its consumers may not expect, such as tombstones.

    Some topics never have such input in production, so a failure under this fault is not always a bug.

    Attributes:
        unusual: the words with which a report says what the topic has, such as "gaps in its offsets".
        inserted: the words with which a report names one insertion, such as "a gap". Empty if the fault
            inserts nothing into the log.
        is_last_too: whether the unusual input also follows each produced batch, so that the log ends with it.
    """

    arguments: ClassVar[tuple[Argument, ...]] = (_TOPIC,)
    filters: ClassVar[tuple[str, ...]] = _BUT_GROUP
    errors: ClassVar = {ApiKey.PRODUCE: ErrorCode.NONE}
    changes_input = True
    unusual: ClassVar[str]
    inserted: ClassVar[str] = ""
    is_last_too: ClassVar[bool] = False

    def batches(self, _model: Record, _now_ms: int) -> Iterator[bytes]:
        """Yield the batches of unusual input, such as a tombstone, to insert before a produced record."""
        yield from ()

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        broker.insert(incoming, self.rule)


class AddAborted(OddInput):
    """Split each batch that is written to a topic in two, and put an aborted record before each half and
    after the second.
    """

    action, explored_as, is_last_too = "add_aborted", "aborted", True
    unusual, inserted = "aborted transactions", "an aborted copy of a record"

    def batches(self, model: Record, now_ms: int) -> Iterator[bytes]:
        yield from odd_batches.transaction([model], ControlType.ABORT, now_ms)


class AddTombstones(OddInput):
    """Split each batch that is written to a topic in two, and put a tombstone before each half."""

    action, explored_as = "add_tombstones", "tombstones"
    unusual = inserted = "a tombstone"

    def batches(self, model: Record, _now_ms: int) -> Iterator[bytes]:
        yield odd_batches.batch_of(replace(model, value=None))


class AddPoison(OddInput):
    """Split each batch that is written to a topic in two, and put a record that cannot be decoded before each
    half. That record has invalid bytes, or an unknown schema id.
    """

    action, explored_as = "add_poison", "poison"
    unusual, inserted = "a value that cannot be decoded", "a poison value"

    def batches(self, model: Record, _now_ms: int) -> Iterator[bytes]:
        value = bytes(model.value or b"")
        has_schema_id = len(value) >= len(_UNKNOWN_SCHEMA) and value[0] == 0
        poison = _UNKNOWN_SCHEMA + value[len(_UNKNOWN_SCHEMA) :] if has_schema_id else _UNDECODABLE
        yield odd_batches.batch_of(replace(model, value=poison))


class AddGaps(OddInput):
    """Split each batch that is written to a topic in two, and leave offsets unused before each half and after
    the second.
    """

    action, explored_as, unusual, inserted = "add_gaps", "gaps", "gaps in its offsets", "a gap"
    is_last_too = True

    def batches(self, _model: Record, now_ms: int) -> Iterator[bytes]:
        # Markers are the usual cause of gaps, and every client skips them.
        yield from odd_batches.transaction([], ControlType.COMMIT, now_ms) * _GAP_OFFSETS


class AddPartitions(OddInput):
    """Give a topic more partitions, now or when it is created."""

    action, explored_as, unusual = "add_partitions", "partitions", "more partitions"
    arguments, filters = (_TOPIC, Argument("count", int, 2, "How many more.", (1, 1000))), ()


class PoisonProgress(AddPoison):
    """Put an undecodable value into the first batch that is written to a topic.

    Unlike with `add_poison`, exploration checks only that the service goes on consuming past that value.
    """

    action = explored_as = "poison_progress"
    times, variant_of = 1, (AddPoison.action,)


class PartitionsProgress(AddPartitions):
    """Give a topic more partitions.

    Unlike with `add_partitions`, exploration checks only that the service consumes from all partitions.
    """

    action = explored_as = "partitions_progress"
    variant_of = (AddPartitions.action,)


class CallFault(FaultKind):
    """A fault in the service's calls to a database or another server, which `calls.Calls` injects.

    Attributes:
        outcome: what happens to a call that the fault hits. With "pass" it succeeds, perhaps after a delay.
            With "fail" it never reaches the server. With "drop_response" the server handles it, but the
            service gets no response.
    """

    filters: ClassVar[tuple[str, ...]] = ("target", "after", "times")
    explored_as = "calls"
    outcome: ClassVar[Literal["pass", "fail", "drop_response"]] = "pass"


class FailCalls(CallFault):
    """Simulate an outage of the database or other server behind a proxy. All calls to it fail for the given
    time, which starts at the first call.
    """

    action, outcome = "fail_calls", "fail"
    arguments, filters = (replace(_SECONDS, default=6),), ("target", "after")


class HoldCalls(CallFault):
    """Delay all calls to the database or other server behind a proxy. The delay lasts for the given time,
    which starts at the first call.
    """

    action, only_delays = "hold_calls", True
    arguments, filters = (replace(_SECONDS, default=2),), ("target", "after")


class DropCallResponse(CallFault):
    """Let the database or other server behind a proxy handle a call, then close the connection instead of
    returning the response. By default this happens once.
    """

    action, outcome, times = "drop_call_response", "drop_response", 1


class FailCall(CallFault):
    """Close the connection of a call before it reaches the database or other server behind a proxy. By
    default this happens once.
    """

    action, outcome, times = "fail_call", "fail", 1


class CrashAtCall(CallFault):
    """Kill the service under test after a database or another server has handled one of its calls.

    The service does not get the response.
    """

    action, explored_as, signal = "crash_at_call", Crash.explored_as, "SIGKILL"
    outcome, times = "drop_response", 1


class DeployAtCall(CallFault):
    """Delay a call to a database or another server, and meanwhile send SIGTERM to the service under test."""

    action, explored_as, signal, times = "deploy_at_call", Deploy.explored_as, "SIGTERM", 1

    @property
    def duration_ms(self) -> int:
        return _STOPPING_MS


class RebalanceHeld(CallFault):
    """Rebalance a consumer group while the service's calls to a database or another server are delayed.

    The delay ends one second after the rebalance has begun, or after `seconds` if that is sooner.
    """

    action = "rebalance_held"
    arguments, filters = (replace(_SECONDS, default=7),), ("target", "group")


class Backlog(FaultKind):
    """After the test function has run, produce many copies of a topic's records for the service to consume.

    `exploration/running/staging.py` produces the copies.
    """

    action = explored_as = "backlog"
    arguments = (_TOPIC, Argument("records", int, 600, "How many.", (1, 100_000)))
    filters, only_delays = (), True


class MarkedBacklog(Backlog):
    """After the test function has run, produce many copies of an input record, each with a unique id.

    The ids show which copies are missing from the service's output, or repeated in it.
    """

    action, variant_of = "marked_backlog", (Backlog.action,)
    arguments = (_TOPIC, Argument("records", int, 1300, "How many.", (1, 10_000)))


class RestartWaiting(Backlog):
    """After the test function has run, restart the service under test with input waiting for it.

    While the service is stopped, copies of an input record are produced, each with a unique id by which it
    can be found in the output.
    """

    action, explored_as = "restart_waiting", Deploy.explored_as
    arguments = (_TOPIC, Argument("records", int, 5, "How many.", (1, 10_000)))


class Traffic(Backlog):
    """After the test function has run, start a second instance of the service under a steady flow of input.

    The input consists of copies of a record, each with a unique id by which it can be found in the output.
    """

    action = explored_as = "traffic"
    arguments = (_TOPIC, Argument("records", int, 150, "At least how many.", (1, 10_000)))


class NoFault(FaultKind):
    """A placeholder that makes exploration rerun a test without injecting anything.

    If a service commits too early even in the first run without faults, this second run confirms it.
    """

    action, explored_as, filters = "none", HoldOutput.explored_as, ()
    only_delays, variant_of = True, ("hold_output", "refuse_output")


def _by_action(*kinds: type[FaultKind]) -> dict[str, type[FaultKind]]:
    return {kind.action: kind for kind in kinds}


ACTIONS: Final = _by_action(
    HoldOutput, RefuseOutput, TakePartitions, Redeliver, RebalanceMidBatch, RefuseAlone, LateResponse,
    DropRequest, DropResponse, Restart, Error, Rebalance,
    AddAborted, AddTombstones, AddPoison, AddGaps, AddPartitions,
    Delay, Throttle, DiskFull,
)  # fmt: skip
"""The classes of the faults that a broker injects, by the name of the `Faults` method that installs each."""

METHODS: Final = ACTIONS | _by_action(HoldCalls, FailCall, FailCalls, DropCallResponse)
"""The classes of the faults that a test can install, by the name of their `Faults` method.

These are the broker's faults, and those in database and HTTP calls.
"""

ALL_KINDS: Final = METHODS | _by_action(
    Crash, CrashAtCall, CrashAtOutput, Deploy, DeployAtCall, RestartWaiting, RebalanceHeld, Backlog,
    MarkedBacklog, Traffic, PoisonProgress, PartitionsProgress, DeliverOne, NoFault,
)  # fmt: skip
"""Every fault, including those that only exploration uses."""
