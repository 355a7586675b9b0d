"""Decides where to inject each kind of fault, from what happened in a run without a fault.

A *site* is a topic, group or server that a fault can hit. Each function here yields one list of faults per
site, starting with the fault that is most likely to expose a bug. Faults that clients retry, such as a
dropped response, are planned in `request_plan` instead.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from barnabas.exploration.judging.ledger import Account, Ledger
from barnabas.exploration.judging.linking import rows_by_key
from barnabas.exploration.judging.properties import COMMIT_ORDER, NO_LOSS, ONCE, ORDER, PROGRESS, PROPERTIES
from barnabas.exploration.judging.properties.commit_order import early_commit
from barnabas.exploration.planning import moments
from barnabas.exploration.planning.fault import Fault
from barnabas.testing.events import Event
from barnabas.testing.kinds import ACTIONS

_SHORT_HOLD: Final = ("2",)
_LONG_HOLD: Final = ("6",)
"""The `arguments` of a fault that delays the service's output or calls for a long time.

The only argument is the delay in seconds. It exceeds the default auto.commit.interval.ms, so that an
automatic commit happens during the delay.
"""

_PROMPT_MS: Final = 1_500
_CLOSING_MS: Final = 500
_TIMER_MS: Final = 4_000
"""An offset commit that comes within this time after a consumer joins its group is assumed to be explicit.

An auto-commit would come later, because the default auto.commit.interval.ms is longer than this.
"""

_CALLS_MAX: Final = 4


class Reader(NamedTuple):
    """A consumer group, and one topic that it reads."""

    group: str
    topic: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Sites:
    """The topics, consumer groups and servers at which exploration may inject faults.

    Attributes:
        other_written: topics besides `outputs` whose Produce requests may get faults. They are the service's
            internal topics that nobody read, such as changelogs, and any input topics that the user's filters
            select.
        supplies: the topics that exploration treats as input without being sure. The service under test, and
            not the test, may have written them. So their Produce requests may get faults too.
        inferred_test_readers: the consumer groups that seem to belong to the test, although neither the user
            nor the testing library says so.
        assigned: the service's consumers that commit offsets without joining their group, as with `assign()`.
    """

    base: Ledger
    inputs: Sequence[str]
    outputs: Sequence[Account]
    other_written: Sequence[str]
    supplies: Sequence[str]
    targets: Sequence[Account]
    readers: Sequence[Reader]
    inferred_test_readers: Sequence[Reader]
    assigned: Sequence[Reader] = ()


Queues = Iterator[list[Fault]]


@dataclass(frozen=True, slots=True)
class Placement:
    """Where exploration injects one kind of fault, and what it checks afterwards.

    Attributes:
        place: a function that takes the `Sites` and a template fault with no arguments or filters. It yields
            one list of faults to try for each suitable topic, group or server.
        description: the text for docs/reference/exploration.md.
        tests: the guarantees that this fault is meant to test, such as `NO_LOSS`. A run is reported as safe
            only if it shows that each of them held. If the evidence for one is inconclusive, the run is
            reported as "not judged".
        aims_at: the bugs that the fault looks for, such as "lost". Once one is found at a topic, group or
            server, further faults of this kind there are skipped.
        redelivers: True is short for the `moment` in which the service receives records a second time.
        checks: the guarantees for which a violation is looked for after this fault. The default is all of
            them.
        fallback: the name of the fault to try instead if this one could not be injected.
        moment: what the run's history must show. Without that, the run is reported as "not exercised".
    """

    place: Callable[[Sites, Fault], Iterable[list[Fault]]]
    description: str
    tests: tuple[str, ...] = (NO_LOSS,)
    aims_at: tuple[str, ...] = ()
    redelivers: bool = False
    checks: tuple[str, ...] = tuple(PROPERTIES)
    fallback: str = ""
    moment: moments.Moment = moments.ANY

    def __post_init__(self) -> None:
        if self.redelivers:
            object.__setattr__(self, "moment", moments.REPLAY)
        object.__setattr__(self, "redelivers", self.moment is moments.REPLAY)


def group_filter(group: str) -> str:
    """Return the name with which a fault selects a consumer group, such as `billing-*` for `billing-*#2`.

    In a recorded group name, `*` replaces a random part such as a UUID. Two groups can thus both become
    `billing-*`, so a suffix such as `#2` tells them apart. A fault's group filter cannot use that suffix. The
    fault distinguishes such groups by their topic instead.
    """
    return group.partition("#")[0] if "*" in group else group


def _commits_promptly(base: Ledger, group: str) -> bool:
    """Whether a consumer group commits its offsets as soon as it has processed records.

    Only the group's first commit is examined. The result is False if that commit seems to come from the
    auto-commit timer, or from closing the consumer.
    """
    history = base.history
    start = next((event for event in history.of("joined", "assigned") if event.group == group), None)
    row = next((row for row in base.rows.get(group, ()) if row.is_consumed), None)
    if not (start and row and row.commit):
        return False
    commit = row.commit
    is_closing = not any(
        event.kind in ("stored", "called", "settled")
        or (event.group == group and event.time_ms > commit.time_ms + _CLOSING_MS)
        for event in history.events[commit.number :]
    )
    is_soon = commit.time_ms < min(row.deliveries[0].time_ms + _PROMPT_MS, start.time_ms + _TIMER_MS)
    return is_soon and not is_closing


def _hold_for(base: Ledger, account: Account) -> tuple[str]:
    return _SHORT_HOLD if all(_commits_promptly(base, group) for group in account.groups) else _LONG_HOLD


def _at_last_record(sites: Sites, fault: Fault) -> Fault:
    """Return a copy of a fault that hits the Produce request carrying the last record of the fault's topic.

    If the topic got fewer than two Produce requests in the fault-free run, return the fault unchanged.
    """
    history = sites.base.history
    requests = [
        one for one in history.of("request") if one.api == "Produce" and fault.topic in one.topic.split()
    ]
    if len(requests) < 2:
        return fault
    # Each broker of a cluster counts only the records that it stores.
    is_spread = len({request.broker for request in requests}) > 1
    ends = Counter[int]()
    for batch in history.on_topic(fault.topic, "stored"):
        ends[batch.partition] = max(ends[batch.partition], batch.offset) + batch.count
    return replace(fault, from_record=max(ends.values(), default=0) if is_spread else ends.total())


def _none(sites: Sites, fault: Fault) -> Queues:
    for account in sites.outputs:
        if account.has_commits and not sites.base.roles.internal:
            found = early_commit(sites.base, account, account)
            if found and found.record:
                yield [replace(fault, topic=account.sink)]


def _hold_output(sites: Sites, fault: Fault) -> Queues:
    for account in sites.outputs:
        if account.has_commits:
            held = replace(fault, topic=account.sink, arguments=_hold_for(sites.base, account))
            yield [replace(held, arguments=_SHORT_HOLD), held, _at_last_record(sites, held)]


def _refuse_output(sites: Sites, fault: Fault) -> Queues:
    committed = [account.sink for account in sites.outputs if account.has_commits]
    for topic in dict.fromkeys(
        [*committed, *(account.sink for account in sites.outputs), *sites.other_written]
    ):
        refused = replace(fault, topic=topic)
        faults = [refused, replace(refused, is_lasting=topic in committed), _at_last_record(sites, refused)]
        has_no_input = any(account.sink == topic and not account.groups for account in sites.outputs)
        yield [*faults, replace(refused, arguments=("UNKNOWN_SERVER_ERROR",))] if has_no_input else faults


def _refuse_alone(sites: Sites, fault: Fault) -> Queues:
    for account in sites.outputs:
        keys = list(rows_by_key(row for row in account.rows if row.due).values())
        if account.has_commits and keys:
            record = next((rows for rows in keys if len(rows) > 1), keys[0])[0].record
            position = sites.base.history.records[record.event.topic].index(record) + 1
            yield [replace(fault, topic=account.sink, input=record.event.topic, arguments=(str(position),))]


def _late_response(sites: Sites, fault: Fault) -> Queues:
    for topic in (*(account.sink for account in sites.outputs), *sites.other_written, *sites.supplies):
        yield [replace(fault, topic=topic)]


def _after_records(fault: Fault, reader: Reader, count: int) -> Fault:
    return replace(fault, topic=reader.topic, group=group_filter(reader.group), arguments=(str(count),))


def _before_last_record(sites: Sites, fault: Fault) -> Queues:
    history = sites.base.history
    readers = [*sites.readers, *sites.assigned] if fault.spec.signal else sites.readers
    first_topics = {reader.group: reader for reader in reversed(readers)}
    for reader in reversed(first_topics.values()):
        if reader.group in history.committers or fault.spec.signal:
            yield [_after_records(fault, reader, max(1, history.end.received[reader.topic] - 1))]


def _take_partitions(sites: Sites, fault: Fault) -> Queues:
    history = sites.base.history
    for group, topic in sites.readers:
        commits = [commit for commit in history.end.commits if commit.group == group]
        is_timely = _commits_promptly(sites.base, group) or any(commit.transaction for commit in commits)
        if not is_timely or sites.base.input_count([group]) < 2:
            continue
        offsets, totals = dict[tuple[str, int], int](), list[int]()
        for commit in commits:
            offsets[commit.place] = commit.offset
            if sum(offsets.values()) > (totals[-1] if totals else 0):
                totals.append(sum(offsets.values()))
        # A group that may start at the end skips its records unless its first commit has succeeded.
        positions = [*(totals[1:2] if history.joins_first(topic) else ()), *totals[-1:]]
        taken = replace(fault, group=group_filter(group), topic=topic if "*" in group else "")
        yield [replace(taken, from_record=position) for position in positions]


def _rebalance_mid_batch(sites: Sites, fault: Fault) -> Queues:
    history = sites.base.history
    for reader in (*sites.readers, *sites.inferred_test_readers):
        counts = [history.end.received[reader.topic] // 2]
        if reader in sites.readers:
            if all(history.end.received[topic] < 2 for topic in sites.base.roles.topics_of([reader.group])):
                counts = [1]  # no other run gives this group a record to hold
            if counts != [0] and history.joins_first(reader.topic):
                counts.append(0)
        yield [_after_records(fault, reader, count) for count in counts]


def _calls_of_first_record(account: Account) -> list[Event]:
    """Return the service's last few database or HTTP calls for its first input record, latest first.

    They include the COMMIT, if the service uses a database transaction.
    """
    calls = list(account.effects)
    rows = sum(row.count for row in account.rows if row.deliveries)
    if account.consumed:
        commit = account.consumed[0][1]
        if before := [call for call in calls if call.number < commit.number]:
            calls, rows = before, sum(row.count for row, covering in account.consumed if covering is commit)
    # Fewer calls than records are a batch. Opening a connection adds some for the first record.
    count = len(calls) - len(calls) // rows * (rows - 1) if rows else len(calls)
    return calls[:count][::-1][:_CALLS_MAX]


def _calls_around_first_output(base: Ledger, account: Account) -> list[Event]:
    """Return up to four of the service's database or HTTP calls, from around its first output record.

    The order is: the last call before that record, the call before that one, the first call after the record,
    and the second call after it.
    """
    first = min((batch.number for output in base.outputs for batch in output.effects), default=0)
    before = [call for call in account.effects if call.number < first]
    return [*before[:-3:-1], *account.effects[len(before) :][:2]]


def _at_call(fault: Fault, call: Event) -> Fault:
    return replace(fault, target=call.target, after=call.sequence - 1)


def _at_decisive_calls(sites: Sites, fault: Fault, account: Account) -> list[Fault]:
    """Return copies of a fault, aimed at the database or HTTP calls that are most likely to expose a bug.

    These are the service's last calls before its first offset commit, and its last calls for the first input
    record.

    A fault normally selects a call by its position, such as the third call. That is unreliable for the last
    calls before an offset commit. For example, a service may insert a row for each polled record and then
    send COMMIT. The position of COMMIT then depends on how many records the poll returned. So if such a call
    has the same content in every run, the fault selects it by a hash of that content.
    """
    if not account.groups:
        return [_at_call(fault, call) for call in _calls_around_first_output(sites.base, account)]
    of_record, commit = _calls_of_first_record(account), account.consumed[0][1] if account.consumed else None
    before = [call for call in account.effects if not commit or call.number < commit.number]
    constant = {call.digest for other in sites.base.history.repeats for call in other.of("called")}
    if before and before[-1].digest == of_record[0].digest:
        before = []  # each record has its own transaction
    faults = [
        replace(fault, target=call.target, only=call.digest)
        if call.digest in constant
        else _at_call(fault, call)
        for call in before[:-3:-1]
        if call not in of_record
    ]
    return faults + [_at_call(fault, call) for call in of_record]


def _from_first_call(sites: Sites, fault: Fault) -> Queues:
    for account in sites.targets:
        if account.groups:
            yield [replace(fault, target=account.sink)]
        else:  # its first calls are those of its startup
            yield _at_decisive_calls(sites, fault, account)[:1]


def _at_output_without_input(sites: Sites, fault: Fault) -> Queues:
    yield from ([replace(fault, topic=account.sink)] for account in sites.outputs if not account.groups)


def _hold_calls(sites: Sites, fault: Fault) -> Queues:
    for account in sites.targets:
        if account.has_commits:
            held = replace(fault, target=account.sink, arguments=_hold_for(sites.base, account))
            yield [held, _at_call(held, _last_call_with_data(account))]


def _last_call_with_data(account: Account) -> Event:
    uses = Counter(call.digest for call in account.effects)
    return ([call for call in account.effects if uses[call.digest] == 1] or account.effects)[-1]


def _fail_call(sites: Sites, fault: Fault) -> Queues:
    for account in sites.targets:
        yield [_at_call(fault, _last_call_with_data(account)), *_at_decisive_calls(sites, fault, account)]


def _at_calls_of_first_record(sites: Sites, fault: Fault) -> Queues:
    for account in sites.targets:
        yield _at_decisive_calls(sites, fault, account)


def _at_inputs(sites: Sites, fault: Fault) -> Queues:
    for topic in sites.inputs:
        yield [replace(fault, topic=topic)]


def _after_the_test(sites: Sites, fault: Fault) -> Queues:
    for topic in sites.inputs:
        if sites.base.service.is_awaited and topic in sites.base.roles.readers:
            yield [replace(fault, topic=topic)]


def _after_the_test_of_a_process(sites: Sites, fault: Fault) -> Queues:
    if sites.base.roles.has_listener:
        yield from _after_the_test(sites, fault)


def _rebalance_held(sites: Sites, fault: Fault) -> Queues:
    for account in sites.targets:
        for group in sorted(account.groups.intersection(reader.group for reader in sites.readers)):
            yield [replace(fault, target=account.sink, group=group_filter(group))]


def _at_inputs_of_service(sites: Sites, fault: Fault) -> Queues:
    """Yield a copy of the fault for each input topic of the service.

    A consumer that writes nothing may belong to the test, and not to the service. So a topic is skipped if
    its consumers write no records and make no calls, and the run wrote no table rows either. That rule does
    not apply if the user or the testing library has said which clients are the service's.
    """
    base = sites.base
    workers = {group for account in base.accounts for group in account.groups}
    for topic in sites.inputs:
        is_service = (
            base.roles.source or base.outcome.written or workers & base.roles.readers.get(topic, set())
        )
        if is_service and topic not in base.roles.unsure and "#" not in topic:
            yield [replace(fault, topic=topic)]


def _nowhere(_sites: Sites, _fault: Fault) -> Queues:
    yield from ()


def _add_partitions(sites: Sites, fault: Fault) -> Queues:
    for topic in (*sites.inputs, *(account.sink for account in sites.outputs)):
        if "#" not in topic:  # a topic gets its number at its first write, which is too late
            yield [replace(fault, topic=topic)]


_EARLY: Final = ("early_commit", "commit_ahead")
_LOST: Final = (*_EARLY, "lost", "dropped_on_retry")
_TWICE: Final = ("duplicates", "replayed", "redelivery")

PLACEMENTS: Final[Mapping[str, Placement]] = {
    "none": Placement(
        _none,
        "If the baseline already commits past an unfinished record, a second run without a fault confirms "
        "that.",
    ),
    "hold_output": Placement(
        _hold_output,
        "The broker waits 2 seconds before it stores the first record of an output topic. Another run "
        "delays the last record. Unless the consumer commits soon after its first record, the delay is 6 "
        "seconds, which outlasts an automatic commit. The first record is then tried with both delays.",
        tests=(NO_LOSS, COMMIT_ORDER),
        aims_at=_EARLY,
        moment=moments.OUTPUT_HELD,
    ),
    "refuse_output": Placement(
        _refuse_output,
        "The broker refuses the first record of an output topic, and in another run the last. If the "
        "service commits its input, a further run refuses every record until the service has stopped twice "
        "or the test's body ends. If it has no Kafka input, a further run returns UNKNOWN_SERVER_ERROR.",
        aims_at=_LOST,
        moment=moments.OUTPUT_REFUSED,
    ),
    "redeliver": Placement(
        _before_last_record,
        "The broker refuses the consumer's first commit and takes its partitions away. It withholds the "
        "last record until the consumer has rejoined.",
        aims_at=_TWICE,
        moment=moments.REPLAY,
    ),
    "take_partitions": Placement(
        _take_partitions,
        "If a group commits promptly, the broker refuses the commit of its last record. If it joined before "
        "any input was written, another run refuses its second commit.",
        aims_at=_TWICE,
        moment=moments.REPLAY,
    ),
    "rebalance_mid_batch": Placement(
        _rebalance_mid_batch,
        "A group is rebalanced just after it has fetched half of its input, and the broker withholds the "
        "rest until then. If the group joined before any input was written, another run rebalances it before "
        "its first record.",
        aims_at=("skipped", "never_returns"),
        moment=moments.MID_BATCH,
    ),
    "refuse_alone": Placement(
        _refuse_alone,
        "The broker delivers the input up to the first record whose key occurs again later, or else only "
        "the first record. It refuses that record's output once, and then delivers the rest. This needs "
        "output with the same keys as the input.",
        tests=(NO_LOSS, ORDER),
        moment=moments.OUTPUT_REFUSED,
    ),
    "late_response": Placement(
        _late_response,
        "The broker stores the first record of an output topic, and responds 6 seconds late.",
        moment=moments.RESPONSE_LATE,
    ),
    "fail_calls": Placement(
        _from_first_call,
        "All calls to a server fail for 6 seconds, from the first call after a record is delivered.",
        aims_at=_LOST,
        moment=moments.CALL_FAILED,
    ),
    "hold_calls": Placement(
        _hold_calls,
        "One record is delivered alone, and its calls are delayed for 2 seconds, or for 6 unless the "
        "consumer commits promptly. Another run delays the last call.",
        tests=(NO_LOSS, COMMIT_ORDER),
        aims_at=_EARLY,
        moment=moments.CALL_HELD,
    ),
    "drop_call_response": Placement(
        _at_calls_of_first_record,
        "A call succeeds, but its response is lost. This is tried for each of the first record's last four "
        "calls, and for the last two calls before the first commit.",
        aims_at=(*_TWICE, "stuck"),
        moment=moments.CALL_UNANSWERED,
    ),
    "fail_call": Placement(
        _fail_call,
        "One call fails. This is tried for the same calls as `drop_call_response`, and for the last call.",
        aims_at=(*_LOST, "stuck"),
        moment=moments.CALL_FAILED,
    ),
    "rebalance_held": Placement(
        _rebalance_held,
        "All calls are delayed until one second after the group has begun to rebalance.",
        moment=moments.REBALANCE_WHILE_HELD,
    ),
    "crash": Placement(
        _before_last_record,
        "A declared service gets SIGKILL at its first commit, which is not stored. The broker withholds the "
        "last record until the service is back.",
        moment=moments.REPLAY,
    ),
    "crash_at_call": Placement(
        _at_calls_of_first_record,
        "A declared service gets SIGKILL after a call has succeeded. This is tried for the same calls as "
        "`drop_call_response`.",
        aims_at=(*_LOST, *_TWICE, "stuck"),
        moment=moments.EXIT_AFTER_CALL,
    ),
    "crash_at_output": Placement(
        _at_output_without_input,
        "A service without Kafka input gets SIGKILL when it sends its first record, which is not stored.",
        aims_at=_LOST,
        moment=moments.EXIT,
    ),
    "deploy": Placement(
        _before_last_record,
        "A declared service gets SIGTERM while its first output or commit is in flight. The broker "
        "withholds the last record until the service is back.",
        moment=moments.EXIT_MID_BATCH,
    ),
    "deploy_at_call": Placement(
        _from_first_call,
        "A declared service gets SIGTERM while its first call is delayed for a second.",
        moment=moments.EXIT_DURING_CALL,
    ),
    "restart_waiting": Placement(
        _after_the_test_of_a_process,
        "After the test's body, a declared service is stopped. Five [marked copies](#marked-copies) are "
        "written, and it is started again.",
        tests=(NO_LOSS, PROGRESS),
        checks=(NO_LOSS, ONCE, PROGRESS),
        moment=moments.BACKLOG_READ,
    ),
    "marked_backlog": Placement(
        _after_the_test,
        "After the test's body, a declared service or a Spring context gets 1,300 marked copies in each "
        "input topic.",
        tests=(NO_LOSS, PROGRESS),
        checks=(NO_LOSS, ONCE, PROGRESS),
        fallback="backlog",
        moment=moments.BACKLOG_READ,
    ),
    "backlog": Placement(
        _nowhere,
        "If the service cannot process a marked copy, it gets 600 unmarked copies instead.",
        tests=(PROGRESS,),
        checks=(NO_LOSS, PROGRESS),
        moment=moments.BACKLOG_READ,
    ),
    "traffic": Placement(
        _after_the_test_of_a_process,
        "After the test's body, a second instance of a declared service starts. The service gets 50 marked "
        "copies a second, for three seconds or until its group has rebalanced, and then 300 at once.",
        tests=(NO_LOSS, PROGRESS),
        checks=(NO_LOSS, ONCE, PROGRESS),
        moment=moments.SECOND_MEMBER,
    ),
    "poison_progress": Placement(
        _at_inputs_of_service,
        "The first batch of each input topic gets a value that cannot be decoded, and the service must get "
        "past it.",
        tests=(PROGRESS,),
        checks=(PROGRESS,),
        moment=moments.UNUSUAL_INPUT_READ,
    ),
    "partitions_progress": Placement(
        _at_inputs_of_service,
        "Each input topic gets two more partitions, and the service must read them all.",
        tests=(PROGRESS,),
        checks=(PROGRESS,),
        moment=moments.NEW_PARTITION,
    ),
    **{
        action: Placement(
            _nowhere, "See [faults in requests](#faults-in-requests).", moment=moments.REQUEST_HIT
        )
        for action, kind in ACTIONS.items()
        if kind.is_retried
    },
    "add_aborted": Placement(
        _at_inputs,
        "Each input topic gets aborted copies of its records, and ends with one.",
        moment=moments.MARKER_LAST,
    ),
    "add_tombstones": Placement(
        _at_inputs, "Each input topic gets records with a null value.", moment=moments.UNUSUAL_INPUT_READ
    ),
    "add_poison": Placement(
        _at_inputs, "Each input topic gets values that cannot be decoded.", moment=moments.UNUSUAL_INPUT_READ
    ),
    "add_gaps": Placement(
        _at_inputs,
        "Each input topic gets gaps in its offsets, and ends with one.",
        moment=moments.MARKER_LAST,
    ),
    "add_partitions": Placement(
        _add_partitions, "Each input and output topic gets two more partitions.", moment=moments.NEW_PARTITION
    ),
}
"""Maps each fault's method name to where exploration injects that fault and what it then checks."""
