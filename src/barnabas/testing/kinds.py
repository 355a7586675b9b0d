"""The one table of the kinds of faults.

A class has a fault's arguments and description, its injection in the broker, and where exploration plans it
and how it judges it. `Faults`, the test server, `barnabas faults`, the options of exploration and the table
in its guide derive from `ACTIONS`. An instance is the state of one rule in one broker.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, ClassVar, Final, Literal, NamedTuple

from barnabas.base.errors import ErrorCode
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.control_records import ControlType
from barnabas.testing import odd_batches
from barnabas.testing.group_faults import BatchCut, Withholding, is_joining_or_leaving
from barnabas.testing.recording import keys_in

if TYPE_CHECKING:
    from barnabas.protocol.records import Record
    from barnabas.testing.fault_context import FaultContext
    from barnabas.testing.injection import FaultDispatcher, Incoming
    from barnabas.testing.rules import FaultRule

FILTERS: Final = ("topic", "client_id", "group", "after", "times", "probability", "seed")
REQUIRED: Final = ...
REQUESTS: Final = "requests"
"""The kind of exploration that consists of the faults that clients retry."""

_SHORT_HOLD_S: Final = 2
_LONG_HOLD_S: Final = 6
"""It outlasts the default auto.commit.interval.ms."""

_ALONE_MS_MAX: Final = 5_000
"""It ends the wait for a service that collects records, and for a cluster's other broker to refuse."""

_GAP_OFFSETS: Final = 3
_UNDECODABLE: Final = b"\xff\xfe\x00 poison"
"""Neither UTF-8 nor JSON, Protobuf or the framing of a schema registry."""

_UNKNOWN_SCHEMA: Final = b"\x00\x7f\xff\xff\xff"


@dataclass(frozen=True, slots=True)
class Argument:
    """A parameter of a fault.

    Attributes:
        option: its help, if the command line has it as an option.
        bounds: of a number.
    """

    name: str
    type: type = str
    default: Any = REQUIRED
    option: str = ""
    bounds: tuple[int, int] = (0, 2**31)

    @property
    def field(self) -> str:
        """Its name in a `FaultRule`."""
        return "count" if self.name == "records" else self.name


_API, _TOPIC = Argument("api"), Argument("topic")
_SECONDS: Final = Argument("seconds", float, bounds=(0, 86_400))


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """A place for faults, as the run without a fault shows it.

    Attributes:
        role: `output` of groups that commit, or any other topic that is `written`, unless that may be the
            test's `supply` of a service; `input` that the test wrote; or the `group` that reads `topic`,
            which may be the test's own `verifier`.
        requests: the numbers of the topic's Produce requests, or of the group's commits of records.
        records: how many the group was sent; of output, the position of the input to deliver alone, or 0.
        input: of output, the topic whose keys it has.
        commits_promptly: the groups commit as they go, not on a timer of seconds.
        joins_first: the group had its partitions before their first record was written.
    """

    role: Literal["output", "written", "supply", "input", "group", "verifier"]
    topic: str
    group: str = ""
    requests: range = range(1)
    records: int = 0
    input: str = ""
    commits_promptly: bool = False
    joins_first: bool = False

    @property
    def last(self) -> int:
        return max(self.requests, default=0)


class Placement(NamedTuple):
    """One planned fault at a site: its number, if it takes one, and its filters. None is the site's topic."""

    number: int | None = None
    after: int = 0
    is_lasting: bool = False
    topic: str | None = None
    input: str = ""


class FaultKind:
    """What a fault does unless its class says otherwise. A subclass's docstring is its help.

    Attributes:
        errors: the APIs that it matches, each with its error; empty if `api` is an argument.
        times: the default of that filter.
        responds: the client gets the response to a request that it lets the broker handle.
        changes_input: it also applies to the test's helper methods, and to exploration only on request.
        explored_as: its name among the kinds of exploration, if any.
        planned: where exploration places it, for the guide.
        roles: of the sites that get it.
        checks: the names of the rules in `exploration/verdicts.py` that judge a run.
        failure_counts: when a failed test is a finding in itself. `finished`: all input is committed.
        aims_at: the causes after which its other faults at the same site would only repeat a finding.
        variant_of: the faults whose acceptances also cover it.
        redelivers: a run shows nothing unless records are delivered again.
        is_once: exploration injects it into one request, unless it says `times=all`.
        file: where `barnabas run` names it for other processes, which must not find a fault that their
            release cannot read.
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
    planned: ClassVar[str] = ""
    roles: ClassVar[tuple[str, ...]] = ()
    checks: ClassVar[tuple[str, ...]] = ()
    failure_counts: ClassVar[Literal["always", "finished", "never"]] = "finished"
    aims_at: ClassVar[tuple[str, ...]] = ()
    variant_of: ClassVar[tuple[str, ...]] = ()
    redelivers: ClassVar[bool] = False
    is_once: ClassVar[bool] = False
    file: ClassVar[str] = "fault-3"

    def __init__(self, rule: FaultRule) -> None:
        self.rule = rule

    @property
    def duration_ms(self) -> int:
        return round((self.rule.seconds or 0) * 1000)

    @classmethod
    def plan(cls, _site: Site) -> list[Placement]:
        """Return its faults at a site, the most revealing first."""
        return [Placement()]

    def fires(self, incoming: Incoming) -> bool:
        """Follow a request of one of its APIs, and return whether `inject` gets it."""
        return self.rule.fires(incoming.header.client_id, incoming.topics, incoming.groups)

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        """Handle a request, by default with its error, or else in the ordinary way."""
        if error := self.rule.errors[incoming.key]:
            broker.fail(incoming, self.rule, error)
        else:
            broker.serve(incoming, self.rule)

    def alter(self, _context: FaultContext, _response: Any) -> bool:
        """Change the response to a request that it fired at, and return whether it did."""
        return False

    def finish(self, context: FaultContext, send: Callable[[], None]) -> None:
        """Send that response, or do something else instead."""
        context.send_later(context.delay_ms, send)


class Delay(FaultKind):
    """Handle the request, but respond late."""

    action = "delay"
    arguments: ClassVar[tuple[Argument, ...]] = (_API, _SECONDS)

    def finish(self, context: FaultContext, send: Callable[[], None]) -> None:
        context.send_later(self.duration_ms, send)


class Throttle(FaultKind):
    """Respond with a throttle time, and hold the connection's next request that long."""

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
    """A fault that clients retry, which `exploration/request_plan.py` places by API."""

    arguments: ClassVar[tuple[Argument, ...]] = (_API,)
    explored_as, failure_counts, is_once, file = REQUESTS, "always", True, "fault-2"
    checks = ("skipped", "never_returns", "dropped")
    planned = "[Faults that clients retry](#faults-in-requests)."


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
_OF_ANY_STOP: Final = ("reordered", "transactions", "last_offset")


class HoldOutput(FaultKind):
    """From the first produce request on, store none for this long. A commit meanwhile comes too early."""

    action = explored_as = "hold_output"
    arguments, filters = (replace(_SECONDS, default=_SHORT_HOLD_S),), _BUT_GROUP
    errors: ClassVar = {ApiKey.PRODUCE: ErrorCode.NONE}
    roles, checks, file = ("output",), ("commits", *_OF_ANY_STOP), "fault-2"
    # A hold only makes the application slow, which a test with a short wait does not survive.
    failure_counts, aims_at = "never", ("early_commit", "commit_ahead")
    planned = (
        "Each output topic is held for 2 seconds at its first and last request. Unless its consumer commits "
        "as it goes, both are also tried for 6 seconds, which outlasts an automatic commit."
    )
    _end_ms: int | None = None

    @classmethod
    def plan(cls, site: Site) -> list[Placement]:
        seconds = _SHORT_HOLD_S if site.commits_promptly else _LONG_HOLD_S
        return [Placement(_SHORT_HOLD_S), Placement(seconds), Placement(seconds, site.last)]

    def fires(self, incoming: Incoming) -> bool:
        return (self._end_ms is None or incoming.now_ms < self._end_ms) and super().fires(incoming)

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        self._end_ms = self._end_ms or incoming.now_ms + self.duration_ms
        broker.hold(incoming, self.rule, self._end_ms)


class RefuseOutput(FaultKind):
    """Fail produce requests with INVALID_RECORD, which no client retries."""

    action = explored_as = "refuse_output"
    filters, errors = _BUT_GROUP, {ApiKey.PRODUCE: ErrorCode.INVALID_RECORD}
    roles, is_once, file = ("output", "written"), True, "fault-2"
    checks = ("commits", "unnoticed", "skipped", *_OF_ANY_STOP)
    aims_at = ("early_commit", "commit_ahead", "lost", "dropped_on_retry")
    planned = (
        "The first, the last and every request to each output topic is refused, and the first and last to "
        "any other topic that the application writes."
    )

    @classmethod
    def plan(cls, site: Site) -> list[Placement]:
        return [Placement(), Placement(is_lasting=site.role == "output"), Placement(after=site.last)]


class TakePartitions(FaultKind):
    """Treat a member that commits as replaced until it rejoins, so that it reads records again. Once."""

    action = explored_as = "take_partitions"
    errors = dict.fromkeys((ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT), ErrorCode.ILLEGAL_GENERATION)
    times, has_group_pattern, roles, file = 1, True, ("group",), "fault-2"
    checks = ("skipped", "quits", "dropped", *_OF_ANY_STOP)
    aims_at, redelivers = ("duplicates", "redelivery"), True
    planned = "The first, second and last commit of each group is refused, so that records come again."

    @classmethod
    def plan(cls, site: Site) -> list[Placement]:
        # Groups whose names differ only in a random part are told apart by their topic.
        topic = site.topic if "*" in site.group else ""
        return [Placement(after=one, topic=topic) for one in (*site.requests[:2], *site.requests[-1:])]

    def fires(self, incoming: Incoming) -> bool:
        return bool(incoming.request.member_id) and super().fires(incoming)

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        broker.replacements.add(incoming.request, self.rule)
        broker.fail(incoming, self.rule, broker.replacements.error(incoming.key, incoming.request), True)


class _Withholds(FaultKind):
    """A fault that lets a consumer fetch only some records until something has happened."""

    @property
    def withholding(self) -> Withholding:
        raise NotImplementedError

    def alter(self, context: FaultContext, response: Any) -> bool:
        return context.spec.key == ApiKey.FETCH and context.withhold(self.withholding, response)


class RebalanceMidBatch(_Withholds):
    """Deliver some records of a topic, and withhold the rest until a group has rebalanced."""

    action = explored_as = "rebalance_mid_batch"
    arguments = (_TOPIC, Argument("records", int, 1, "How many to deliver first."))
    filters, has_group_pattern, roles, file = ("group",), True, ("group", "verifier"), "fault-2"
    errors = Rebalance.errors | dict.fromkeys(
        (ApiKey.FETCH, ApiKey.JOIN_GROUP, ApiKey.OFFSET_FETCH), ErrorCode.NONE
    )
    checks, aims_at = ("skipped", "never_returns", "dropped", *_OF_ANY_STOP), ("skipped", "never_returns")
    planned = (
        "Each group is rebalanced after half of its input, and before its first record if it joined before "
        "that was written. The rest waits, so the test cannot end before a heartbeat."
    )

    @classmethod
    def plan(cls, site: Site) -> list[Placement]:
        return [Placement(site.records // 2), *([Placement(0)] if site.joins_first else [])]

    @cached_property
    def withholding(self) -> BatchCut:
        return BatchCut(self.rule)

    def fires(self, incoming: Incoming) -> bool:
        if incoming.key == ApiKey.FETCH and not any(map(self.rule.covers, incoming.topics)):
            return False
        services = incoming.services
        return self.withholding.applies_to(incoming.key, incoming.request, services.image, services.node_id)

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        (broker.serve if incoming.key == ApiKey.FETCH else broker.rebalance)(incoming, self.rule)


class RefuseAlone(_Withholds):
    """Deliver only the first records of an input topic, refuse the output of the last once, and go on."""

    action = explored_as = "refuse_alone"
    arguments = (_TOPIC, Argument("input"), Argument("records", int, 1, "How many to deliver.", (1, 2**31)))
    filters, errors = (), {ApiKey.PRODUCE: ErrorCode.INVALID_RECORD, ApiKey.FETCH: ErrorCode.NONE}
    roles, checks, variant_of = ("output",), ("commits", "reordered"), ("refuse_output",)
    planned = (
        "Where output has the keys of its input, the first record whose key comes again is delivered without "
        "those after it. Its output is refused once, and then the rest is released."
    )

    @classmethod
    def plan(cls, site: Site) -> list[Placement]:
        return [Placement(site.records, input=site.input)] if site.input else []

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


class LateResponse(Delay):
    """Store the records of a produce request, but respond only after this long."""

    action = explored_as = "late_response"
    arguments, filters = (replace(_SECONDS, default=6),), _BUT_GROUP
    errors: ClassVar = {ApiKey.PRODUCE: ErrorCode.NONE}
    roles, checks = ("output", "written", "supply"), ("resent", "dropped", "reordered")
    failure_counts = "never"
    is_once, variant_of = True, ("drop_response",)
    planned = "The first request to each topic that the application writes gets its response 6 seconds late."


class OddInput(FaultKind):
    """Input that a topic's contract may rule out.

    Attributes:
        unusual: what the topic then has, and `inserted`, what goes before a record.
    """

    arguments: ClassVar[tuple[Argument, ...]] = (_TOPIC,)
    filters: ClassVar[tuple[str, ...]] = _BUT_GROUP
    errors: ClassVar = {ApiKey.PRODUCE: ErrorCode.NONE}
    roles: ClassVar[tuple[str, ...]] = ("input",)
    changes_input, failure_counts, file = True, "always", "fault-2"
    unusual: ClassVar[str]
    inserted: ClassVar[str] = ""

    def batches(self, _model: Record, _now_ms: int) -> Iterator[bytes]:
        """Yield the batches that go before a record."""
        yield from ()

    def inject(self, broker: FaultDispatcher, incoming: Incoming) -> None:
        broker.insert(incoming, self.rule)


class AddAborted(OddInput):
    """Put an aborted copy of a record before and within each batch that is written to a topic."""

    action, explored_as, checks = "add_aborted", "aborted", ("aborted",)
    unusual, inserted = "aborted transactions", "an aborted copy of the next record"
    planned = "Each input topic gets aborted copies of its records."

    def batches(self, model: Record, now_ms: int) -> Iterator[bytes]:
        yield from odd_batches.transaction([model], ControlType.ABORT, now_ms)


class AddTombstones(OddInput):
    """Put a record with a null value before and within each batch that is written to a topic."""

    action, explored_as = "add_tombstones", "tombstones"
    unusual = inserted = "a tombstone"
    planned = "Each input topic gets records with a null value."

    def batches(self, model: Record, _now_ms: int) -> Iterator[bytes]:
        yield odd_batches.batch_of(replace(model, value=None))


class AddPoison(OddInput):
    """Put an undecodable value, or an unknown schema id, before and within each batch of a topic."""

    action, explored_as = "add_poison", "poison"
    unusual, inserted = "a value that cannot be decoded", "a poison value"
    planned = "Each input topic gets values that cannot be decoded."

    def batches(self, model: Record, _now_ms: int) -> Iterator[bytes]:
        value = bytes(model.value or b"")
        has_schema_id = len(value) >= len(_UNKNOWN_SCHEMA) and value[0] == 0
        poison = _UNKNOWN_SCHEMA + value[len(_UNKNOWN_SCHEMA) :] if has_schema_id else _UNDECODABLE
        yield odd_batches.batch_of(replace(model, value=poison))


class AddGaps(OddInput):
    """Leave offsets unused before and within each batch that is written to a topic."""

    action, explored_as, unusual, inserted = "add_gaps", "gaps", "gaps in its offsets", "a gap"
    planned = "Each input topic gets gaps in its offsets."

    def batches(self, _model: Record, now_ms: int) -> Iterator[bytes]:
        # Markers are the usual cause of gaps, and every client skips them.
        yield from odd_batches.transaction([], ControlType.COMMIT, now_ms) * _GAP_OFFSETS


class AddPartitions(OddInput):
    """Give a topic more partitions, now or when it is created."""

    action, explored_as, unusual = "add_partitions", "partitions", "more partitions"
    arguments, filters = (_TOPIC, Argument("count", int, 2, "How many more.", (1, 1000))), ()
    roles, checks = ("input", "output", "written"), ("uncommitted", "split_key")
    planned = "Each input topic, and each topic that the application writes, gets two more partitions."

    @classmethod
    def plan(cls, site: Site) -> list[Placement]:
        # A topic gets its number at its first write, which is too late. Kafka Streams checks its own topics.
        is_fixed = "#" in site.topic or site.topic.endswith(("-repartition", "-changelog"))
        return [] if is_fixed else [Placement()]


class NoFault(FaultKind):
    """Judge a run as it is. Only exploration has this kind."""

    action, explored_as, filters = "none", HoldOutput.explored_as, ()
    aims_at = HoldOutput.aims_at
    checks, failure_counts, variant_of = ("ahead",), "never", ("hold_output", "refuse_output")


ACTIONS: Final[Mapping[str, type[FaultKind]]] = {
    kind.action: kind
    for kind in (
        HoldOutput, RefuseOutput, TakePartitions, RebalanceMidBatch, RefuseAlone, LateResponse,
        DropRequest, DropResponse, Restart, Error, Rebalance,
        AddAborted, AddTombstones, AddPoison, AddGaps, AddPartitions,
        Delay, Throttle, DiskFull,
    )
}  # fmt: skip
"""Each fault by the name of its method, in the order in which exploration tries them."""
