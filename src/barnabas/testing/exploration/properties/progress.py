"""The service goes on. It may exit at an error, but must not give up at a rebalance or be stuck."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from barnabas.testing.events import Event
from barnabas.testing.exploration.history import NO_GROUP
from barnabas.testing.exploration.ledger import Ledger
from barnabas.testing.exploration.properties.result import (
    Holds,
    Observation,
    Result,
    Unknown,
    Verdict,
    combine,
    violation,
)
from barnabas.testing.kinds import AddAborted, OddInput

_AT_ONCE_MS: Final = 500
_SOON_MS: Final = 2_000
_SILENT_MS: Final = 8_000
"""Longer than any client's default wait before it joins again."""

_REREADS_MIN: Final = 3
_REREADING_MS: Final = 15_000
_OF_A_FAILED_TEST: Final = ("missing", "failure", "redelivery")


def check(run: Ledger, base: Ledger) -> Result:
    return combine(_observations(run, base))


def _observations(run: Ledger, base: Ledger) -> Iterator[Observation]:
    spec = run.fault.spec
    for group in run.roles.groups:
        if not issubclass(spec, OddInput):
            yield _never_returns(run, base, group) or _stuck(run, base, group)
        if end := run.history.first("stalled", "still working"):
            commits = [row.commit for row in run.rows[group] if row.commit]
            is_advancing = any(0 <= end.time_ms - commit.time_ms < _SILENT_MS for commit in commits)
            yield Holds() if is_advancing else Unknown("the service still had lag when the run ended")
        elif run.is_finished([group]):
            yield Holds()
        else:
            yield Unknown("the run ended before all input was committed")
    if issubclass(spec, OddInput):
        yield _at_unusual_input(run, base, spec.unusual)
    elif spec.is_retried and run.hit:
        yield _at_retriable_error(run, base, run.hit)


def _has_work_left(run: Ledger, group: str) -> bool:
    """Its client may have fetched records that the application never saw."""
    topics = run.roles.topics_of([group])
    if not any(sent.topic in topics for sent in run.after_hit("delivered")):
        return run.is_unread([group])
    short = [account for account in run.accounts if group in account.groups and account.sink in run.missing]
    return run.has_failed and not run.is_finished([group]) and any(map(run.has_fixed_ratio, short))


def _never_returns(run: Ledger, base: Ledger, group: str) -> Verdict | None:
    """A consumer gives up at the fault. The end of a test also makes it leave, but at another time."""
    hit = run.hit
    if not hit or group == NO_GROUP or not base.history.of("joined") or run.history.of("exited", "settled"):
        return None
    if hit.group != group and (hit.group or not run.fault.spec.is_retried):
        return None
    if run.has_failed and run.after_hit("commit refused", "refused"):
        return None  # to stop at an error is correct
    test_end = run.history.first("test ended")
    end_ms = max((event.time_ms for event in run.history.of("ended")), default=0)
    has_joined = any(event.group == group for event in run.after_hit("joined"))
    if left := run.departure(group):
        is_clear = not has_joined or end_ms - left.time_ms > _SOON_MS
        is_gone = left.time_ms - hit.time_ms <= (_SOON_MS if is_clear else _AT_ONCE_MS)
        is_gone = is_gone and not (test_end and test_end.number < left.number)
    else:
        is_gone = not has_joined and hit.group == group and end_ms - hit.time_ms > _SILENT_MS
    if not (is_gone and _has_work_left(run, group)):
        return None
    return violation(
        run,
        "never_returns",
        group,
        run.last_commit([group]),
        left,
        harm=f"The rest of {', '.join(map(run.name, run.roles.topics_of([group])))} is never processed.",
        sentence=f"{run.group_text(group)} {'left' if left else 'fell silent'} "
        "at the fault and never came back.",
        broader=_OF_A_FAILED_TEST if run.has_failed else (),
    )


def _stuck(run: Ledger, base: Ledger, group: str) -> Verdict | None:
    """A service that outlives the test's body does not reach a lag of zero, although the fault is over."""
    end = next((event for event in run.history.of("stalled", "still working") if event.group == group), None)
    if not (end and run.hit and base.history.of("settled")) or run.waiting_group:
        return None
    if run.history.of("unreachable"):
        return None  # the test has stopped a server that the service needs
    pending = [row for row in run.rows[group] if not row.commit or row.commit.number > end.number]
    if not pending:
        return None
    row = pending[0]
    troubles = [run.hit, *run.history.of("refused")]
    troubles += (call for call in run.history.of("call failed") if call.time_ms < end.time_ms - _SILENT_MS)
    over = max(event.number for event in troubles)
    rereads = [sent for sent in row.deliveries if over < sent.number < end.number]
    commits = [other.commit for other in run.rows[group] if other.commit and other.commit.number < end.number]
    since = max([run.hit, *commits], key=lambda event: event.number)
    is_rereading = sum(sent.number > since.number for sent in rereads) >= _REREADS_MIN
    is_overdue = end.time_ms - since.time_ms > _REREADING_MS
    left = _left_while_working(run, group, since, end)
    if left and is_overdue:
        evidence = "lost its member while that was still working on the batch, as after max.poll.interval.ms"
    elif is_rereading and is_overdue:
        evidence = f"was sent that record {len(row.deliveries)} times, and never committed it"
    elif end.kind == "stalled" and not _may_only_wait(
        run, base, group, end, sum(one.count for one in pending)
    ):
        seconds = (end.time_ms - run.hit.time_ms) // 1000
        evidence = f"is idle with lag {seconds} s after the fault began, although the service is alive"
        evidence += ". A longer backoff before a retry looks the same"
    else:
        return None
    return violation(
        run,
        "stuck",
        group,
        *row.deliveries[:_REREADS_MIN],
        *commits[-1:],
        left,
        end,
        harm=f"The service is stuck at {run.record_text(row.record)}.",
        sentence=f"{run.group_text(group)} {evidence}.",
        record=row.record,
        broader=("never_returns", *_OF_A_FAILED_TEST),
    )


def _left_while_working(run: Ledger, group: str, since: Event, end: Event) -> Event | None:
    """Return the event with which a member left during a backlog, if its effects went on without a commit."""
    moves = run.history.of("joined", "left", "exited")
    moves = [move for move in moves if since.number < move.number < end.number and move.group in (group, "")]
    if not (run.history.of("backlog") and moves and moves[0].kind == "left"):
        return None
    left, until = moves[0], moves[1] if len(moves) > 1 else end
    effects = (effect for account in run.accounts if group in account.groups for effect in account.effects)
    is_working = any(left.time_ms + _SOON_MS < effect.time_ms <= until.time_ms for effect in effects)
    return left if is_working and until.kind != "exited" else None


def _may_only_wait(run: Ledger, base: Ledger, group: str, end: Event, pending: int) -> bool:
    """Whether a silent service may be starting, be slow, wait for a transaction, or only owe a commit."""
    before = [event for event in run.history.events if event.number < end.number]
    moves = [event.kind for event in before if event.kind in ("exited", "joined")]
    if moves[-1:] == ["exited"]:
        return True
    last_of_transaction = {event.transaction: event.kind for event in before if event.transaction}
    if "exited" in moves and set(last_of_transaction.values()) - {"transaction"}:
        return True
    if backlog := run.history.first("backlog"):
        rows = [row for row in base.rows[group] if row.deliveries]
        effects = [effect for account in base.accounts for effect in account.effects]
        commits = [row.commit for row in rows if row.commit]
        if not (rows and commits):
            return True
        busy_ms = max(event.time_ms for event in effects or commits) - rows[0].deliveries[0].time_ms
        has_begun = any(
            effect.number > backlog.number for account in run.accounts for effect in account.effects
        )
        return not has_begun and busy_ms / len(rows) * pending > end.time_ms - backlog.time_ms
    # The commit of the next record makes up for one that failed.
    is_done = all(account.count >= expected.count for account, expected in run.beside_base())
    return bool(run.history.of("commit refused")) and is_done and not run.is_unread([group])


def _at_unusual_input(run: Ledger, base: Ledger, unusual: str) -> Verdict | None:
    """Blame the consumer of unusual input, unless it dealt with that and another consumer saw it."""
    topic = run.fault.topic
    readers = run.roles.readers.get(topic)
    if not readers or (topic not in run.roles.inputs and not run.history.of("inserted")):
        return None
    workers = {group for account in run.accounts for group in account.groups} & readers
    has_coped = run.is_finished(workers) and not run.missing
    if has_coped and (run.surplus or workers != base.history.groups_by_topic[topic]):
        return None
    groups = workers or readers
    harm, evidence = "The result is wrong", "failed the test"
    if groups.issubset(base.history.committers) and not run.is_finished(groups):
        harm, evidence = "The service stops", "stopped or got stuck"
    deliveries, advice = run.history.on_topic(topic, "delivered"), ""
    if run.fault.spec is AddAborted and all(sent.detail == "read_committed" for sent in deliveries):
        advice = "It asks for read_committed. Expect gaps, and check that its client drops aborted records."
    return violation(
        run,
        run.fault.kind,
        topic,
        run.history.first("inserted"),
        *deliveries[:1],
        run.last_commit(groups),
        run.departure(min(groups)),
        harm=f"{harm} when {run.name(topic)} has {unusual}.",
        sentence=f"{run.group_text(min(groups))} {evidence}.",
        advice=advice,
        is_from_test=True,
    )


def _at_retriable_error(run: Ledger, base: Ledger, hit: Event) -> Verdict:
    offsets, expected = (
        {commit.place: commit.offset for commit in ledger.history.end.commits if commit.group in run.rows}
        for ledger in (run, base)
    )
    has_differences = run.surplus or run.missing or offsets != expected or run.is_unread(run.roles.groups)
    sentence, advice = (
        f"The test failed after a fault in the {hit.detail} request of client {hit.client!r}.",
        "",
    )
    if (base.history.end.visible or expected) and not has_differences:
        sentence += " Output and commits equal those without the fault, so only the test's assertion failed."
        advice = "Read the test's failure: Kafka's data does not explain it."
    return violation(
        run,
        "failure",
        hit.detail,
        *run.after_hit("refused", "left")[:2],
        harm=f"One failed {hit.detail} request, which clients normally retry, fails the test.",
        sentence=sentence,
        advice=advice,
        is_from_test=True,
    )
