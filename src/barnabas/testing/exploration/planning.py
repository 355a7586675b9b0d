"""Chooses and orders the faults of an exploration, from the history of the run without a fault."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from itertools import zip_longest
from typing import Final

from barnabas.testing.events import Event
from barnabas.testing.exploration import request_plan
from barnabas.testing.exploration.comparison import Comparison
from barnabas.testing.exploration.fault import APPLICATION_KINDS, INPUT_KINDS, Fault
from barnabas.testing.exploration.history import NO_GROUP, History
from barnabas.testing.exploration.links import Link
from barnabas.testing.exploration.output_rules import ahead
from barnabas.testing.kinds import ACTIONS, REQUESTS, FaultKind, NoFault, RebalanceMidBatch, Site

DEFAULT_KINDS: Final = (*APPLICATION_KINDS, REQUESTS)
KINDS: Final = (*DEFAULT_KINDS, *INPUT_KINDS)

_PROMPT_MS: Final = 1_500
_CLOSING_MS: Final = 500
_TIMER_MS: Final = 4_000
"""Before this, an automatic commit with the default interval cannot be due."""

_HEARTBEATS: Final = ("Heartbeat", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat")


def parse_kinds(text: str) -> tuple[str, ...]:
    """Read a comma-separated list of kinds, `default` and `all`, or raise ValueError.

    A leading `!` leaves a kind out, of the default if the list names no other.
    """
    wanted, excluded = set[str](), set[str]()
    for entry in text.replace("-", "_").replace(" ", "").split(","):
        if (name := entry.removeprefix("!")) not in (*KINDS, "default", "all"):
            raise ValueError(f"{name!r} is not a kind of fault; use all, default, {', '.join(KINDS)}")
        (wanted if name == entry else excluded).update(
            {"all": KINDS, "default": DEFAULT_KINDS}.get(name, [name])
        )
    if not (chosen := (wanted or set(DEFAULT_KINDS)) - excluded):
        raise ValueError(f"{text!r} leaves no kind of fault")
    return tuple(kind for kind in KINDS if kind in chosen)


def _admits(patterns: Collection[str], names: Collection[str]) -> bool:
    """Whether a name passes the patterns, of which those that begin with `!` exclude.

    An empty list of names passes every filter.
    """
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
        if tuple(self.kinds) == (REQUESTS,) or self.is_explicit:
            return False
        if request.detail == "InitProducerId":
            own = [one for one in base.of("stored") if one.client == request.client]
            return bool(own) and all(one.topic in base.seeds for one in own)
        return (
            request.detail == "Produce" and bool(request.topic) and base.seeds >= set(request.topic.split())
        )


@dataclass(frozen=True, slots=True)
class Plan:
    """The faults to try, in order, and a description of what they leave out.

    Attributes:
        roles: what it took for input, output and the test's own reading.
        written: the topics that clients wrote, other than input, with their real names.
    """

    faults: list[Fault]
    notes: list[str]
    roles: list[str] = field(default_factory=list)
    written: dict[str, str] = field(default_factory=dict)


def _in_turns(queues: Iterable[Iterable[Fault]]) -> list[Fault]:
    """Return the first fault of each queue, then the second of each, and so on."""
    return list(dict.fromkeys(fault for turn in zip_longest(*queues) for fault in turn if fault))


def _commits_promptly(base: History, group: str) -> bool:
    """Whether a group committed soon after its first records, neither by a timer nor because it closed."""
    inputs = base.inputs([group])
    sent = next((one for one in base.of("delivered") if one.topic in inputs), None)
    start = next((one for one in base.of("joined", "assigned") if one.group == group), None)
    commit = next(
        (one for one in base.end.commits if one.group == group and sent and one.number > sent.number), None
    )
    if not (sent and start and commit):
        return False
    later = [one for one in base.events[commit.number :] if one.kind == "stored" or one.group == group]
    is_closing = not any(one.kind == "stored" or one.time_ms > commit.time_ms + _CLOSING_MS for one in later)
    is_soon = commit.time_ms < min(sent.time_ms + _PROMPT_MS, start.time_ms + _TIMER_MS)
    return is_soon and not is_closing


def _written(base: History) -> list[str]:
    return [topic for topic in base.end.visible if not topic.startswith("_")]


def _is_repartition(base: History, topic: str) -> bool:
    """Kafka Streams reads these itself, so their producer only seems to have no input."""
    return topic.endswith("-repartition") and topic not in base.outputs


def _writing_sites(base: History, scope: Scope) -> Iterator[Site]:
    for topic in _written(base):
        is_spared = (topic in base.seeds and not scope.is_explicit) or _is_repartition(base, topic)
        if is_spared or not scope.admits(one for one in base.of("stored") if one.topic == topic):
            continue
        count = sum(one.detail == "Produce" and topic in one.topic.split() for one in base.of("request"))
        is_supply = base.is_input(topic) and not scope.is_explicit
        site = Site(role="supply" if is_supply else "written", topic=topic, requests=range(count))
        if groups := base.committed_outputs.get(topic):
            is_prompt = all(_commits_promptly(base, group) for group in groups)
            site = replace(site, role="output", commits_promptly=is_prompt)
            if flows := [one for one in Link(base, base, topic).flows if one.ratio]:
                first = next((one for one in flows if one.inputs[1:]), flows[0]).inputs[0]
                position = base.records[first.event.topic].index(first) + 1
                site = replace(site, input=first.event.topic, records=position)
        yield site


def _reading_sites(base: History, scope: Scope) -> Iterator[Site]:
    members = {one.group for one in base.of("request") if one.detail in ("JoinGroup", *_HEARTBEATS)}
    for topic, groups in base.readers.items():
        if not scope.admits(one for one in base.of("delivered") if one.topic == topic):
            continue
        if base.is_input(topic) or (topic in base.sources and scope.is_explicit):
            yield Site(role="input", topic=topic)
        for group in sorted(groups & members - {NO_GROUP}):
            commits = [
                one for one in base.of("request") if one.group == group and "OffsetCommit" in one.detail
            ]
            inputs = base.inputs([group])
            first = next(one.number for one in base.of("delivered") if one.topic in inputs)
            is_verifier = group in base.verifiers
            yield Site(
                role="verifier" if is_verifier and not scope.is_explicit else "group",
                topic=topic,
                group=group.partition("#")[0] if "*" in group else group,
                # A commit at assignment, as Spring makes, has no records to deliver again.
                requests=range(sum(one.number < first for one in commits), len(commits)),
                records=base.end.received[topic],
                joins_first=base.joins_first(topic) and not is_verifier,
            )


def _faults_at(site: Site, kind: type[FaultKind], fixture: str) -> list[Fault]:
    return [
        Fault(
            fixture,
            None,
            kind.action,
            () if one.number is None else (str(one.number),),
            one.after,
            site.topic if one.topic is None else one.topic,
            site.group,
            one.is_lasting,
            one.input,
        )
        for one in (kind.plan(site) if site.role in kind.roles else ())
    ]


def _already_ahead(base: History, sites: Iterable[Site]) -> Iterator[Fault]:
    """Yield a run without a fault for each topic whose input was committed too early in the first."""
    for site in sites:
        fault = Fault(base.fixture, None, NoFault.action, (), 0, site.topic)
        if site.input and any(ahead(Comparison(fault, base, base, False))):
            yield fault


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
    seeds = ", ".join(sorted({base.names[topic] for base in bases for topic in base.seeds}))
    notes = [f"{spared} fault(s) in the requests that seed {seeds}"] if spared else []
    return Plan(faults, notes + ([f"{filtered} fault(s) that the filters exclude"] if filtered else []))


def _roles(base: History) -> Iterator[str]:
    def name(general: str) -> str:
        return base.names[general]

    def groups(names: Iterable[str]) -> str:
        return ", ".join(
            "a consumer without commits" if one == NO_GROUP else f"group {name(one)}" for one in sorted(names)
        )

    for topic in filter(base.is_input, base.sources):
        yield f"input: {name(topic)}, read by {groups(base.readers[topic])}"
    for topic in (one for one in _written(base) if not (base.is_input(one) or _is_repartition(base, one))):
        writer = groups(base.outputs.get(topic, ())) or "a producer without input in Kafka"
        yield f"output: {name(topic)}, from {writer}"
    workers = set().union(*base.outputs.values()) - {NO_GROUP}
    for topic, readers in base.readers.items():
        if not base.is_input(topic) and readers - workers:
            yield f"the test's own reading: {name(topic)}, by {groups(readers - workers)}"


def _notes(base: History, scope: Scope, faults: Sequence[Fault]) -> Iterator[str]:
    """Say what the chosen kinds leave out."""

    def wants(role: str, *, but: str = "") -> bool:
        kinds = (one for one in ACTIONS.values() if one.explored_as in scope.kinds)
        return any(role in one.roles and but not in one.roles for one in kinds)

    if RebalanceMidBatch.explored_as in scope.kinds:
        rebalanced = {one.group for one in faults if one.spec is RebalanceMidBatch}
        for group in sorted(set().union(*base.readers.values()) - {NO_GROUP}):
            if rebalanced.isdisjoint((group, group.rpartition("#")[0])):
                yield f"a rebalance of group {base.names[group]}"
    if "partitions" in scope.kinds:
        yield from (
            f"more partitions for {base.names[one]}, whose name is random"
            for one in base.sources
            if "#" in one
        )
    if wants("group", but="verifier") and not scope.is_explicit:
        yield from (
            f"the commits of group {base.names[one]}, which only reads output" for one in base.verifiers
        )
    if wants("input") and not scope.is_explicit:
        for topic in (one for one in base.sources if not base.is_input(one)):
            yield f"unusual input for {base.names[topic]}, which only the test seems to read"
    if wants("written", but="supply") and not scope.is_explicit:
        for topic in (one for one in _written(base) if base.is_input(one) and one not in base.seeds):
            yield f"the producer of {base.names[topic]} in full, because it may be the test; name the topic"
    if wants("output", but="written"):
        for topic in sorted(base.outputs.keys() - base.committed_outputs.keys()):
            yield f"holding {base.names[topic]}, because a consumer that may cause it commits no offsets"


def choose(seen: request_plan.Counts, bases: Sequence[History], scope: Scope) -> Plan:
    """Plan an exploration: one fault of each kind, the most revealing first, before a second of any."""
    complete = [base for base in bases if not base.of("truncated")]
    requests = _request_faults(seen, complete, scope) if REQUESTS in scope.kinds else Plan([], [])
    queues, first = [requests.faults], list[Fault]()
    for base in complete:
        sites = [*_writing_sites(base, scope), *_reading_sites(base, scope)]
        sites.sort(key=lambda one: (one.role != "input", one.role in ("written", "supply", "verifier")))
        queues += [_faults_at(site, kind, base.fixture) for site in sites for kind in ACTIONS.values()]
        first += _already_ahead(base, sites) if NoFault.explored_as in scope.kinds else ()
    by_kind = (_in_turns(one for one in queues if one and one[0].kind == kind) for kind in scope.kinds)
    faults = list(dict.fromkeys([*first, *_in_turns(by_kind)]))
    notes = requests.notes + [note for base in complete for note in _notes(base, scope, faults)]
    if len(complete) < len(bases):
        notes.append("faults that need a history, because the test's is too long")
    return Plan(
        faults,
        list(dict.fromkeys(notes)),
        list(dict.fromkeys(role for base in complete for role in _roles(base))),
        {one: base.names[one] for base in complete for one in _written(base) if one not in base.seeds},
    )
