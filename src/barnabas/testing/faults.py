"""The public API of fault injection. `Faults` gets a method for each class in `kinds`."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from inspect import Parameter, Signature
from typing import TYPE_CHECKING, Any, Self, TypedDict, Unpack

from barnabas.client import admin
from barnabas.client.cluster import Cluster
from barnabas.testing import arguments
from barnabas.testing.kinds import ALL_KINDS, METHODS, REQUIRED, CallFault, FaultKind
from barnabas.testing.name_patterns import matches
from barnabas.testing.node_settings import HOST
from barnabas.testing.processes import wait_while

if TYPE_CHECKING:
    from barnabas.testing.calls import Calls
    from barnabas.testing.node import Node


class InputMatch(TypedDict, total=False):
    """The request filters for a fault that changes the records of one topic, such as `add_poison`.

    Each has the same meaning as in `Match`.
    """

    client_id: str
    after: int
    times: int
    probability: float
    seed: int


class Match(InputMatch, total=False):
    """The filters that select the requests that a fault affects. Each broker counts requests on its own.

    Attributes:
        topic, client_id, group: match only requests with this value. In `topic`, a `*` is not a general
            wildcard. It matches only a part of the name that looks random, such as a UUID.
        after: let this many matching requests pass first.
        times: stop after affecting this many requests; unlimited by default.
        probability, seed: affect this share of the requests; the same seed makes the same choices.
        from_record: begin at the request that stores or commits this record, counting from 1. The count is
            the sum of the offsets that the matching partitions reach. For example, commits of offsets 3 and 2
            in two partitions reach record 5. Only for `hold_output`, `refuse_output` and `take_partitions`.
    """

    topic: str
    group: str
    from_record: int


class CallMatch(TypedDict, total=False):
    """The filters that select the database or HTTP calls that a fault affects.

    Attributes:
        target: match only calls to this server, by the name given to `proxy` or `begin_call`.
        after: let this many matching calls pass first.
        times: stop after affecting this many calls.
    """

    target: str
    after: int
    times: int


def widen_existing(client: Cluster, topic: str, count: int) -> dict[str, int]:
    """Add `count` partitions to each existing topic that matches `topic`, for the `add_partitions` fault.

    Return the new partition count of each of those topics.
    """
    totals = {
        one.name: len(one.partitions) + count
        for one in client.topics()
        if not one.internal and matches(topic, one.name)
    }
    for name, total in totals.items():
        admin.create_partitions(client, name, total)
    return totals


def _lacking_partitions(client: Cluster, totals: Mapping[str, int]) -> list[str]:
    return [
        f"{one.name!r} lacks partitions"
        for one in client.topics()
        if len(one.partitions) < totals.get(one.name, 0)
    ]


class Rule:
    """An installed fault. It lasts until it is removed, its `with` block ends, or the broker exits."""

    def __init__(self, installed: Sequence[tuple[Node | Calls, dict[str, Any]]]) -> None:
        self._installed = installed

    @property
    def hits(self) -> int:
        """How many requests the fault has affected."""
        for node, _ in self._installed:
            node._sync_rules()
        return sum(state["hits"] for _, state in self._installed)

    def remove(self) -> None:
        """End the fault. `hits` keeps its value."""
        for node, state in self._installed:
            state["is_removed"] = True
            node._sync_rules()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.remove()


class Faults:
    """Injects faults, by installing fault rules on the running brokers.

    The `api` argument of a method is the name of a Kafka API, such as "Produce" or "OffsetCommit". Every
    method raises ValueError for an unknown API or error, or an invalid argument.
    """

    def __init__(self, nodes: Callable[[], Sequence[Node]], calls: Calls | None = None) -> None:
        self._nodes, self._calls = nodes, calls

    def _add(self, action: str, /, **fields: Any) -> Rule:
        for name, value in fields.items():
            if not isinstance(value, str | int | float | None):
                arguments.wrong_type(name, "a string or a number", value)
        if issubclass(ALL_KINDS[action], CallFault):
            if self._calls is None:
                raise ValueError(f"{action} is not a fault of one broker; use the faults of its cluster")
            return Rule([(self._calls, self._calls.add_rule({"action": action, **fields}))])
        running = [node for node in self._nodes() if node.is_running]
        if not running:
            raise RuntimeError("no broker is running")
        return Rule([(node, node._add_rule({"action": action, **fields})) for node in running])

    if TYPE_CHECKING:
        # fmt: off
        def delay(self, api: str, seconds: float, **match: Unpack[Match]) -> Rule: ...
        def drop_request(self, api: str, **match: Unpack[Match]) -> Rule: ...
        def drop_response(self, api: str, **match: Unpack[Match]) -> Rule: ...
        def restart(self, api: str, **match: Unpack[Match]) -> Rule: ...
        def error(self, api: str, error: str | int, **match: Unpack[Match]) -> Rule: ...
        def throttle(self, api: str, seconds: float, **match: Unpack[Match]) -> Rule: ...
        def disk_full(self, **match: Unpack[Match]) -> Rule: ...
        def rebalance(self, group: str | None = None, times: int = 1) -> Rule: ...
        def hold_output(self, seconds: float = 2, **match: Unpack[Match]) -> Rule: ...
        def refuse_output(self, error: str | int | None = None, **match: Unpack[Match]) -> Rule: ...
        def refuse_alone(self, topic: str, input: str, records: int = 1) -> Rule: ...
        def late_response(self, seconds: float = 6, **match: Unpack[Match]) -> Rule: ...
        def take_partitions(self, **match: Unpack[Match]) -> Rule: ...
        def rebalance_mid_batch(self, topic: str, records: int = 1, *, group: str | None = None) -> Rule: ...
        def add_gaps(self, topic: str, **match: Unpack[InputMatch]) -> Rule: ...
        def add_aborted(self, topic: str, **match: Unpack[InputMatch]) -> Rule: ...
        def add_tombstones(self, topic: str, **match: Unpack[InputMatch]) -> Rule: ...
        def add_poison(self, topic: str, **match: Unpack[InputMatch]) -> Rule: ...
        def redeliver(self, topic: str, records: int = 1, *, group: str | None = None) -> Rule: ...
        def hold_calls(self, seconds: float = 2, **match: Unpack[CallMatch]) -> Rule: ...
        def fail_call(self, **match: Unpack[CallMatch]) -> Rule: ...
        def fail_calls(self, seconds: float = 6, **match: Unpack[CallMatch]) -> Rule: ...
        def drop_call_response(self, **match: Unpack[CallMatch]) -> Rule: ...
        # fmt: on

    def add_partitions(self, topic: str, count: int = 2) -> Rule:
        """Add `count` partitions to a topic, now or when the topic is created.

        While this rule is installed, the `produce` helper spreads records without a key over all of the
        topic's partitions, instead of writing them to partition 0.
        """
        rule = self._add("add_partitions", topic=topic, count=count)
        running = [node for node in self._nodes() if node.is_running]
        with Cluster([(HOST, node._internal_port) for node in running]) as client:
            widened = widen_existing(client, topic, int(count))
        for node in running:
            with Cluster([(HOST, node._internal_port)]) as client:
                wait_while(partial(_lacking_partitions, client, widened))
        return rule

    def advance_clock(self, seconds: float) -> None:
        """Move the broker's time forward: sessions, transactions and retained records expire."""
        for node in self._nodes():
            node._advance_clock(arguments.seconds("seconds", seconds))

    def clear(self) -> None:
        """Remove all rules, except a fault that an exploration installed."""
        installed = [(node, state) for node in self._nodes() for state in list(node._rules.values())]
        Rule([(node, state) for node, state in installed if "is_kept" not in state]).remove()
        if self._calls:
            self._calls.clear_rules()


def _method(kind: type[FaultKind]) -> Callable[..., Rule]:
    """Build the `Faults` method that installs one kind of fault.

    The method gets an explicit signature, which Python's `help()` and the test server read.
    """
    parameters = [Parameter("self", Parameter.POSITIONAL_OR_KEYWORD)]
    for one in kind.arguments:
        default = Parameter.empty if one.default is REQUIRED else one.default
        parameters.append(Parameter(one.name, Parameter.POSITIONAL_OR_KEYWORD, default=default))
    signature = Signature(
        [*parameters, *([Parameter("match", Parameter.VAR_KEYWORD)] if kind.filters else [])]
    )

    def method(self: Faults, /, *positional: Any, **named: Any) -> Rule:
        bound = signature.bind(self, *positional, **named)
        bound.apply_defaults()
        own = {one.field: bound.arguments[one.name] for one in kind.arguments}
        return self._add(kind.action, **own, **bound.arguments.get("match", {}))

    method.__name__, method.__qualname__, method.__doc__ = kind.action, f"Faults.{kind.action}", kind.__doc__
    vars(method)["__signature__"] = signature
    return method


for _action in METHODS.keys() - vars(Faults).keys():
    setattr(Faults, _action, _method(METHODS[_action]))
