"""Chooses and orders the faults of an exploration, from the history of the run without a fault."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from itertools import zip_longest
from typing import Final

from barnabas.exploration.judging.differences import OLD_RECORDS, uncompared
from barnabas.exploration.judging.ledger import Ledger
from barnabas.exploration.judging.roles import TEST, TEST_TABLE, GivenRoles, Roles, roles_of
from barnabas.exploration.judging.verdicts import base_ledger
from barnabas.exploration.observing.history import NO_GROUP, History
from barnabas.exploration.planning import request_plan
from barnabas.exploration.planning.fault import (
    APPLICATION_KINDS,
    INPUT_KINDS,
    PROGRESS_KINDS,
    SERVICE_KINDS,
    Fault,
)
from barnabas.exploration.planning.placement import PLACEMENTS, Reader, Sites, group_filter
from barnabas.testing.events import HEARTBEATS, POLLING, Event
from barnabas.testing.kinds import REQUESTS, NoFault, RebalanceMidBatch
from barnabas.testing.name_patterns import DECLARED_SERVICE

DEFAULT_KINDS: Final = (*APPLICATION_KINDS, *SERVICE_KINDS, *PROGRESS_KINDS, REQUESTS)
KINDS: Final = (*DEFAULT_KINDS, *INPUT_KINDS)

Place = tuple[tuple[str, str], ...]
"""Identifies something that exploration could not check, such as a table or a topic.

It is a tuple of (key, value) pairs. For example, `(("table", "orders"),)` is the table `orders`.
"""


def parse_kinds(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of kinds of fault, `default` or `all`, or raise ValueError.

    A leading `!` excludes a kind. A list with only exclusions starts from the default kinds.
    """
    wanted, excluded = set[str](), set[str]()
    for entry in text.replace("-", "_").replace(" ", "").split(","):
        if (name := entry.removeprefix("!")) not in (*KINDS, "default", "all"):
            raise ValueError(f"{name!r} is not a kind of fault; use all, default, {', '.join(KINDS)}")
        (wanted if name == entry else excluded).update(
            {"all": KINDS, "default": DEFAULT_KINDS}.get(name, [name])
        )
    excluded.update(kind for kind, whole in PROGRESS_KINDS.items() if whole in excluded)
    if not (chosen := (wanted or set(DEFAULT_KINDS)) - excluded):
        raise ValueError(f"{text!r} leaves no kind of fault")
    return tuple(kind for kind in KINDS if kind in chosen)


def _admits(patterns: Collection[str], names: Collection[str]) -> bool:
    """Whether any of the names matches the patterns. A pattern that begins with `!` excludes names.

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
    roles: GivenRoles = ()

    @property
    def left_out(self) -> list[str]:
        return [kind for kind in KINDS if kind not in self.kinds]

    @property
    def is_explicit(self) -> bool:
        """Whether the user has named the topics or clients that get faults.

        That overrides the guess about which clients are the test's.
        """
        return any(not one.startswith("!") for one in (*self.topics, *self.clients))

    def admits(self, events: Iterable[Event]) -> bool:
        return any(
            _admits(self.topics, one.topic.split()) and _admits(self.clients, [one.client]) for one in events
        )

    def spares(self, request: Event, base: History) -> bool:
        """Whether a request should get no fault, because the test sent it and not the service.

        If nobody has said which clients are the test's, exploration has to guess. It then spares only the
        requests that write the service's input topics.

        In two cases, no request is spared:

        - The user has named the topics or clients that get faults.
        - Exploration has to guess, and the user has selected `requests` as the only kind of fault to explore.
        """
        roles = roles_of(base, self.roles)
        if self.is_explicit or (tuple(self.kinds) == (REQUESTS,) and not roles.source):
            return False
        if sender := roles.sender_of(request):
            return sender == TEST
        topics = set(request.topic.split())
        if request.api == "Produce":
            return bool(topics) and topics <= roles.seeds
        if request.api in ("InitProducerId", "AddPartitionsToTxn", "EndTxn"):
            written = [batch.topic for batch in base.of("stored") if batch.client == request.client]
            # A producer that the test shares with the service gets its id for whoever sends first.
            if roles.source and request.api == "InitProducerId":
                written = written[:1]
            return bool(written) and roles.seeds.issuperset(written)
        if not roles.source:
            return False
        if request.group:
            return request.group not in roles.groups
        return bool(topics) and topics.isdisjoint(roles.readers)


@dataclass(frozen=True, slots=True)
class Plan:
    """The faults to try, in order, and a description of what they leave out.

    Attributes:
        roles: lines for the summary that say which topics are the service's input and output, and which the
            test reads itself.
        written: maps each output topic's name pattern, such as `invoices-*`, to its real name.
        source: who said which clients are the service's: "your option" or "the testing library". It is empty
            if exploration had to guess the service's clients on any of the test's brokers.
        gaps: the tables, topics and other things that no run can check, each with the reason.
    """

    faults: list[Fault]
    notes: list[str]
    roles: list[str] = field(default_factory=list)
    written: dict[str, str] = field(default_factory=dict)
    source: str = ""
    gaps: dict[Place, str] = field(default_factory=dict)


def _in_turns(queues: Iterable[Iterable[Fault]]) -> list[Fault]:
    """Return the first fault of each queue, then the second of each, and so on."""
    return list(dict.fromkeys(fault for turn in zip_longest(*queues) for fault in turn if fault))


def _sites(base: Ledger, scope: Scope) -> Sites:
    history, roles = base.history, base.roles
    members = {
        request.group for request in history.of("request") if request.api in ("JoinGroup", *HEARTBEATS)
    }
    written = [topic for topic in history.end.visible if scope.admits(history.on_topic(topic, "stored"))]
    read = [topic for topic in history.groups_by_topic if scope.admits(history.on_topic(topic, "delivered"))]

    def among(groups: set[str], by_topic: Mapping[str, frozenset[str]]) -> list[Reader]:
        return [Reader(one, topic) for topic in read for one in sorted(groups & by_topic.get(topic, set()))]

    readers = among(members, roles.readers)
    test_readers = among(members & roles.test_groups, roles.test_readers)
    without_input = [topic for topic, groups in roles.outputs.items() if not groups and scope.is_explicit]
    return Sites(
        base=base,
        inputs=[topic for topic in read if topic in (*roles.inputs, *without_input)],
        outputs=[account for account in base.accounts if not account.is_calls and account.sink in written],
        other_written=[
            topic
            for topic in written
            if (topic in roles.inputs and scope.is_explicit)
            or (topic in roles.internal and topic not in read)
        ],
        supplies=[topic for topic in written if topic in roles.inputs and topic in roles.unsure],
        targets=[
            account
            for account in base.accounts
            if account.is_calls
            and (set(read).intersection(roles.topics_of(account.groups)) or not account.groups)
        ],
        readers=readers + test_readers if scope.is_explicit else readers,
        inferred_test_readers=[] if roles.source else test_readers,
        assigned=among(set(base.committers) - members, roles.readers),
    )


def _queues(sites: Sites) -> Iterator[list[Fault]]:
    for method, placement in PLACEMENTS.items():
        template = Fault(sites.base.history.fixture, None, method, (), 0)
        if sites.base.roles.has_listener or not template.spec.signal:
            yield from placement.place(sites, template)


def _only(api: str, request: Event, roles: Roles) -> str | None:
    """Return a filter (`FaultRule.only`) that makes a fault hit the service's requests and not the test's.

    For example, the filter for Produce names the topics that the service writes, as in `invoices|audit`.
    Return "" if requests of `api` cannot be filtered, and None if only the test's own clients use that API.
    """
    if roles.has_listener:
        return DECLARED_SERVICE
    if api == "Produce":
        names = [*roles.outputs, *sorted(roles.internal)]
    elif api in ("Fetch", "ListOffsets"):
        names = list(roles.readers)
    elif request.group or api == "FindCoordinator":
        names = [group_filter(group) for group in roles.groups if group != NO_GROUP]
    else:
        return ""
    return "|".join(dict.fromkeys(names)) or None


def _aimed(fault: Fault, targets: Sequence[tuple[Event, History]], scope: Scope) -> Fault | None:
    """Add a filter to a fault so that it hits the service's clients and not the test's.

    Return None if the fault could hit only the test's clients.
    """
    roles = [roles_of(base, scope.roles) for _, base in targets]
    is_known = all(each.source for each in roles) and not scope.is_explicit
    # Only the first request of a polling API is recorded, and the filter moves its fault to the service's.
    is_movable = is_known and targets[0][0].api in POLLING
    if not is_movable and all(scope.spares(request, base) for request, base in targets):
        return None
    if not is_known:
        return fault
    filters = [_only(request.api, request, each) for (request, _), each in zip(targets, roles, strict=True)]
    if all(text is None for text in filters):
        return None
    return replace(fault, only="|".join(dict.fromkeys(filter(None, filters))))


def _request_faults(seen: request_plan.Counts, bases: Sequence[History], scope: Scope) -> Plan:
    requests: dict[tuple[str, str, int], list[tuple[Event, History]]] = {}
    for base in bases:
        # In pytest the count starts again with the test's body, so the last request with a number counts.
        for event in {(one.api, one.sequence, one.broker): one for one in base.of("request")}.values():
            requests.setdefault((base.fixture, event.api, event.sequence), []).append((event, base))
    ranks: dict[Fault, int] = {}
    turns: Counter[Fault] = Counter()
    spared = filtered = 0
    for fault in request_plan.by_api(seen):
        targets = [
            (event, base)
            for api in fault.arguments[:1] or HEARTBEATS
            for event, base in requests.get((fault.fixture, api, fault.after), ())
            if fault.broker in (None, event.broker)
        ]
        if targets and not scope.admits(event for event, _ in targets):
            filtered += 1
        elif not (aimed := _aimed(fault, targets, scope) if targets else fault):
            spared += 1
        else:  # the application's first Produce request comes first, however many the seeding took
            ranks[aimed] = turns[replace(fault, after=0)]
            turns[replace(fault, after=0)] += 1
    notes = []
    if spared:
        notes.append(f"{spared} fault(s) in the requests of the test's own clients")
    if filtered:
        notes.append(f"{filtered} fault(s) that the filters exclude")
    return Plan(sorted(ranks, key=ranks.__getitem__), notes)


def _role_lines(base: Ledger) -> Iterator[str]:
    def groups(names: Iterable[str]) -> str:
        texts = (
            "a consumer without a group" if name == NO_GROUP else f"group {base.name(name)}" for name in names
        )
        return ", ".join(sorted(texts))

    roles = base.roles
    for topic in roles.inputs:
        if topic in roles.readers:
            yield f"input: {base.name(topic)}, read by {groups(roles.readers[topic])}"
    for topic, writers in roles.outputs.items():
        yield f"output: {base.name(topic)}, from {groups(writers) or 'a producer without input in Kafka'}"
    for target, callers in roles.targets.items():
        yield f"calls: {target}, from {groups(callers) or 'a service without input in Kafka'}"
    if written := base.outcome.written:
        yield f"outcome: {', '.join(dict.fromkeys(norm.name for norm in written))}"
    for topic in filter(roles.is_table, roles.outputs):
        yield f"compared by the last value of each key: {base.name(topic)}"
    if own := [pattern for role, pattern in roles.given if role == TEST_TABLE]:
        yield f"the test's own tables: {', '.join(own)}"
    if roles.internal:
        yield f"internal: {', '.join(sorted(map(base.name, roles.internal)))}"
    for topic, readers in roles.test_readers.items():
        yield f"the test's own reading: {base.name(topic)}, by {groups(readers)}"
    for topic in roles.unsure:
        yield f"uncertain: the service may be the producer of {base.name(topic)}, or its consumer"


def _notes(base: Ledger, scope: Scope, faults: Sequence[Fault]) -> Iterator[str]:
    """Yield a line for the summary about each thing that the plan leaves untested.

    An example is "a rebalance of group billing".
    """
    roles, history = base.roles, base.history
    if RebalanceMidBatch.explored_as in scope.kinds:
        rebalanced = {fault.group for fault in faults if fault.spec is RebalanceMidBatch}
        for group in roles.groups:
            if group != NO_GROUP and group_filter(group) not in rebalanced:
                yield f"a rebalance of group {base.name(group)}"
    for topic in roles.inputs:
        if "partitions" in scope.kinds and "#" in topic:
            yield f"more partitions for {base.name(topic)}, whose name is random"
    for account in base.accounts:
        if "hold_output" in scope.kinds and account.groups and not account.has_commits:
            yield f"holding {base.name(account.sink)}, because its consumer commits no offsets"
        if base.topic(account.sink).has_old_timestamps:
            yield f"retention of {base.name(account.sink)}. {OLD_RECORDS}"
    for group in roles.groups:
        if group != NO_GROUP and base.group(group).lag:
            yield f"whether group {base.name(group)} goes on, because it keeps some lag without a fault too"
    if history.of("called") and not roles.targets:
        yield "calls, because none of them followed the delivery of a record"
    if not scope.is_explicit:
        yield from _spared_by_inference(base, scope)


def _gaps(base: Ledger, scope: Scope) -> Iterator[tuple[Place, str]]:
    for place, reason in uncompared(base).items():
        yield (place,), reason
    if "calls" in scope.kinds and base.committers:
        reason = "no call to this store can be held, so a commit that precedes its rows would not show"
        yield from (((("kind", "calls"), ("target", store)), reason) for store in base.outcome.without_calls)
    sites, is_declared = _sites(base, scope), base.roles.has_listener
    is_due = (is_declared or sites.assigned) and not sites.readers and base.roles.seeds & set(sites.inputs)
    if is_due and "crash" in set(scope.kinds) - {queue[0].kind for queue in _queues(sites) if queue}:
        lack = "makes no commit or call to stop it at" if is_declared else "nothing restarts it"
        yield (("kind", "crash"),), f"the consumer joins no group, and {lack}"


def _idle_filters(bases: Sequence[History], scope: Scope) -> Iterator[tuple[Place, str]]:
    """Yield a warning for a topic or client filter that matches no request.

    Otherwise a misspelt filter would look like a pass.
    """
    requests = [event for base in bases for event in base.of("request")]
    topics = {topic for event in requests for topic in event.topic.split()}
    for patterns, names in ((scope.topics, topics), (scope.clients, {event.client for event in requests})):
        wanted = [pattern for pattern in patterns if not pattern.startswith("!")]
        if requests and wanted and not any(fnmatchcase(name, one) for name in names for one in wanted):
            yield (("target", wanted[0]),), "this filter matches no request of the test"


def _spared_by_inference(base: Ledger, scope: Scope) -> Iterator[str]:
    roles, history = base.roles, base.history
    if "take_partitions" in scope.kinds and not roles.source:
        for group in sorted(roles.test_groups.intersection(history.committers)):
            yield f"the commits of group {base.name(group)}, which only reads output"
    for topic in roles.unsure:
        if topic in roles.outputs and not INPUT_KINDS.keys().isdisjoint(scope.kinds):
            yield f"unusual input for {base.name(topic)}, which only the test seems to read"
        if topic in roles.inputs and "refuse_output" in scope.kinds:
            yield f"the producer of {base.name(topic)} in full, because it may be the test"


def gaps_of(bases: Sequence[History], scope: Scope) -> dict[Place, str]:
    """Return what no run can check, such as a table whose rows differ in every run, each with the reason."""
    complete = [base for base in bases if not base.of("truncated")]
    gaps = (gap for base in complete for gap in _gaps(base_ledger(base, scope.roles), scope))
    return dict([*gaps, *_idle_filters(complete, scope)])


def choose(seen: request_plan.Counts, bases: Sequence[History], scope: Scope) -> Plan:
    """Choose the faults to try. Every kind of fault gets one run before any kind gets a second."""
    complete = [base for base in bases if not base.of("truncated")]
    requests = _request_faults(seen, complete, scope) if REQUESTS in scope.kinds else Plan([], [])
    ledgers = [base_ledger(base, scope.roles) for base in complete]
    queues = [requests.faults, *(queue for ledger in ledgers for queue in _queues(_sites(ledger, scope)))]
    kinds = [kind for kind in scope.kinds if PROGRESS_KINDS.get(kind) not in scope.kinds]
    queues = [queue for queue in queues if queue and queue[0].kind in kinds]
    first = [queue[0] for queue in queues if queue[0].spec is NoFault]
    queues = [queue for queue in queues if queue[0].spec is not NoFault]
    by_kind = (_in_turns(queue for queue in queues if queue[0].kind == kind) for kind in scope.kinds)
    faults = list(dict.fromkeys([*first, *_in_turns(by_kind)]))
    notes = requests.notes + [note for ledger in ledgers for note in _notes(ledger, scope, faults)]
    if len(complete) < len(bases):
        notes.append("faults that need a history, because the test's is too long")
    return Plan(
        faults,
        list(dict.fromkeys(notes)),
        list(dict.fromkeys(line for ledger in ledgers for line in _role_lines(ledger))),
        {topic: ledger.name(topic) for ledger in ledgers for topic in ledger.roles.outputs},
        min((ledger.roles.source for ledger in ledgers if any(_role_lines(ledger))), default=""),
        gaps_of(bases, scope),
    )
