"""Chooses and orders the faults of an exploration, from the history of the run without a fault."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from functools import partial
from itertools import zip_longest
from typing import Final

from barnabas.testing.exploration import request_plan
from barnabas.testing.exploration.fault import APPLICATION_KINDS, INPUT_KINDS, Fault
from barnabas.testing.exploration.history import NO_GROUP, Event, History

DEFAULT_KINDS: Final = (*APPLICATION_KINDS, "requests")
KINDS: Final = (*DEFAULT_KINDS, *INPUT_KINDS)

_HOLD_S: Final = "2"
_LONG_HOLD_S: Final = "6"
"""It outlasts the default auto.commit.interval.ms."""

_HEARTBEATS: Final = ("Heartbeat", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat")


def parse_kinds(text: str) -> tuple[str, ...]:
    """Read a comma-separated list of kinds, `default` and `all`, or raise ValueError."""
    chosen: set[str] = set()
    for name in text.replace("-", "_").replace(" ", "").split(","):
        if name not in (*KINDS, "default", "all"):
            raise ValueError(f"{name!r} is not a kind of fault; use all, default, {', '.join(KINDS)}")
        chosen.update({"all": KINDS, "default": DEFAULT_KINDS}.get(name, [name]))
    return tuple(kind for kind in KINDS if kind in chosen)


def _admits(patterns: Collection[str], names: Collection[str]) -> bool:
    """Whether a name passes the patterns, of which those that begin with `!` exclude. No name passes all."""
    wanted = [one for one in patterns if not one.startswith("!")] or ["*"]
    return not names or any(
        any(fnmatchcase(name, one) for one in wanted)
        and not any(fnmatchcase(name, one[1:]) for one in patterns if one.startswith("!"))
        for name in names
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """What the user wants explored.

    Attributes:
        topics, clients: patterns for the topics and client ids of the requests that get faults.
    """

    kinds: Sequence[str] = DEFAULT_KINDS
    topics: Sequence[str] = ()
    clients: Sequence[str] = ()

    @property
    def left_out(self) -> list[str]:
        return [kind for kind in KINDS if kind not in self.kinds]

    @property
    def is_explicit(self) -> bool:
        """Whether the user names where faults go, which overrides the guess of what is the test's own."""
        return any(not one.startswith("!") for one in (*self.topics, *self.clients))

    def admits(self, events: Iterable[Event]) -> bool:
        return any(
            _admits(self.topics, one.topic.split()) and _admits(self.clients, [one.client]) for one in events
        )

    def spares(self, request: Event, base: History) -> bool:
        """Whether a request is the test's own seeding, and the user has not asked for faults in that."""
        if tuple(self.kinds) == ("requests",) or self.is_explicit:
            return False
        if request.detail == "InitProducerId":
            own = [one for one in base.of("stored") if one.client == request.client]
            return bool(own) and all(one.topic in base.seeds for one in own)
        return (
            request.detail == "Produce" and bool(request.topic) and base.seeds >= set(request.topic.split())
        )


@dataclass(frozen=True, slots=True)
class Plan:
    """The faults to try, in order, and a description of what they leave out."""

    faults: list[Fault]
    notes: list[str]


def _in_turns(queues: Iterable[Iterable[Fault]]) -> list[Fault]:
    """Return the first fault of each queue, then the second of each, and so on."""
    return list(dict.fromkeys(fault for turn in zip_longest(*queues) for fault in turn if fault))


def _output_faults(base: History, scope: Scope) -> Iterator[list[Fault]]:
    for topic, groups in base.outputs.items():
        stored = [one for one in base.of("stored") if one.topic == topic]
        if groups.issubset(base.committers) and scope.admits(stored):
            fault = partial(Fault, base.fixture, None, topic=topic)
            last = (
                sum(one.detail == "Produce" and topic in one.topic.split() for one in base.of("request")) - 1
            )
            hold = partial(fault, "hold_output")
            yield [hold((_HOLD_S,), 0), hold((_LONG_HOLD_S,), 0), hold((_LONG_HOLD_S,), max(0, last))]
            refusal = partial(fault, "refuse_output", ())
            yield [refusal(0), refusal(0, is_lasting=True), refusal(max(0, last))]


def _group_faults(base: History, scope: Scope) -> Iterator[list[Fault]]:
    joins = [one for one in base.of("request") if one.detail in ("JoinGroup", *_HEARTBEATS)]
    for topic, groups in base.readers.items():
        if not scope.admits(one for one in base.of("delivered") if one.topic == topic):
            continue
        for group in sorted(groups.intersection(one.group for one in joins) - {NO_GROUP}):
            # Groups whose names differ only in a random part are told apart by their topic.
            pattern = group.partition("#")[0] if "*" in group else group
            fault = partial(Fault, base.fixture, None, group=pattern)
            commits = sum(one.group == group and "OffsetCommit" in one.detail for one in base.of("request"))
            places = sorted({0, 1, commits - 1}.intersection(range(commits)))
            if scope.is_explicit or group not in base.verifiers:
                yield [fault("take_partitions", (), after, topic if "*" in group else "") for after in places]
            yield [fault("rebalance_mid_batch", (str(base.end.received[topic] // 2),), 0, topic)]


def _input_faults(base: History, scope: Scope) -> Iterator[list[Fault]]:
    for topic in base.sources:
        if scope.admits(one for one in base.of("delivered") if one.topic == topic):
            # A topic gets its number at its first write, which is too late for more partitions.
            kinds = [kind for kind in INPUT_KINDS if kind != "partitions" or "#" not in topic]
            yield from ([Fault(base.fixture, None, f"add_{kind}", (), 0, topic)] for kind in kinds)


def _request_faults(seen: request_plan.Counts, bases: Sequence[History], scope: Scope) -> Plan:
    requests: dict[tuple[str, str, int], list[tuple[Event, History]]] = {}
    for base in bases:
        # In pytest the count starts again with the test's body, so the last request with a number counts.
        for event in {(one.detail, one.offset, one.partition): one for one in base.of("request")}.values():
            requests.setdefault((base.fixture, event.detail, event.offset), []).append((event, base))
    ranks: dict[Fault, int] = {}
    turns: Counter[Fault] = Counter()
    spared = filtered = 0
    for fault in request_plan.by_api(seen):
        targets = [
            (event, base)
            for api in fault.arguments[:1] or _HEARTBEATS
            for event, base in requests.get((fault.fixture, api, fault.after), ())
            if fault.broker in (None, event.partition)
        ]
        if targets and not scope.admits(event for event, _ in targets):
            filtered += 1
        elif targets and all(scope.spares(event, base) for event, base in targets):
            spared += 1
        else:  # the application's first Produce request comes first, however many the seeding took
            ranks[fault] = turns[replace(fault, after=0)]
            turns[replace(fault, after=0)] += 1
    faults = sorted((fault for fault in request_plan.by_api(seen) if fault in ranks), key=ranks.__getitem__)
    seeds = ", ".join(sorted({topic for base in bases for topic in base.seeds}))
    notes = [f"{spared} fault(s) in the requests that seed {seeds}"] if spared else []
    return Plan(faults, notes + ([f"{filtered} fault(s) that the filters exclude"] if filtered else []))


def choose(seen: request_plan.Counts, bases: Sequence[History], scope: Scope) -> Plan:
    """Plan an exploration: one fault of each kind, the most revealing first, before a second of any."""
    complete = [base for base in bases if not base.of("truncated")]
    queues = [
        queue
        for base in complete
        for faults in (_output_faults, _group_faults, _input_faults)
        for queue in faults(base, scope)
    ]
    requests = _request_faults(seen, complete, scope) if "requests" in scope.kinds else Plan([], [])
    queues = [queue for queue in (*queues, requests.faults) if queue]
    faults = _in_turns(_in_turns(one for one in queues if one[0].kind == kind) for kind in scope.kinds)
    notes = list(requests.notes)
    if len(complete) < len(bases):
        notes.append("faults that need a history, because the test's is too long")
    for base in complete:
        rebalanced = {
            group
            for fault in faults
            if fault.method == "rebalance_mid_batch"
            for group in base.readers.get(fault.topic, ())
            if fault.group in (group, group.rpartition("#")[0])
        }
        if any(fault.method == "rebalance" for fault in faults):
            rebalanced.update([one.group for one in base.of("request") if one.detail in _HEARTBEATS][:1])
        groups = {group for groups in base.readers.values() for group in groups} - rebalanced - {NO_GROUP}
        notes += [f"a rebalance of group {group}" for group in sorted(groups)]
        if "partitions" in scope.kinds:
            notes += [
                f"more partitions for {one}, whose name is random" for one in base.sources if "#" in one
            ]
        if "take_partitions" in scope.kinds and not scope.is_explicit:
            notes += [f"the commits of group {one}, which only reads output" for one in base.verifiers]
        if {"hold_output", "refuse_output"}.intersection(scope.kinds):
            notes += [
                f"the output to {topic}, because a consumer that may cause it commits no offsets"
                for topic, groups in base.outputs.items()
                if not groups.issubset(base.committers)
            ]
    return Plan(faults, list(dict.fromkeys(notes)))
