"""Checks that no input offset is committed before its output is stored, since a crash then loses output."""

from __future__ import annotations

import math
from bisect import bisect_left
from dataclasses import replace
from itertools import accumulate

from barnabas.exploration.judging.ledger import Account, Ledger
from barnabas.exploration.judging.properties.result import (
    Basis,
    Holds,
    Observation,
    Result,
    Unknown,
    Verdict,
    combine,
    link_of,
    violation,
)
from barnabas.exploration.judging.properties.tables import input_of, keys_in, row_text
from barnabas.exploration.judging.rows import Row
from barnabas.testing.events import Event


def check(run: Ledger, base: Ledger) -> Result:
    observations = [_check_account(run, base, account, expected) for account, expected in run.beside_base()]
    return combine([*observations, _check_outcome(run)])


def _check_outcome(run: Ledger) -> Observation:
    """Check that the service writes its table rows before it commits the offsets of their input.

    This needs a fault that delays the service's database calls. It is a violation if the service commits
    during the delay, and writes the rows only afterwards.
    """
    if not (run.outcome.written or run.outcome.doubt):
        return None
    late, is_held = run.outcome.late_write, any(account.holds for account in run.accounts if account.is_calls)
    if not (late and run.committers):
        return Unknown(
            "no row was written after the delayed calls, so their order with the commit is unknown",
            applies=is_held,
        )
    sent = [
        row
        for group in run.committers
        for row in run.rows[group]
        if row.deliveries and row.deliveries[0].number < late.held.number
    ]
    pending = [row for row in sent if not row.commit or run.effective_at(row.commit) > late.held.number]
    done = [row for row in sent if row.commit and run.effective_at(row.commit) < late.held.number]
    keys, done_keys = keys_in(run, late.rows), {row.record.key for row in done}
    if not done or (pending and keys and keys.isdisjoint(done_keys)):
        return Holds()
    if pending or len(run.committers) < len(run.roles.groups):
        return Unknown(
            "a row was written after a commit, but it may be for a record that was not yet committed"
        )
    is_each_stored = len(done_keys) == len(done) and done_keys <= keys_in(run, late.earlier)
    if is_each_stored or run.roles.internal or run.detours:
        return Unknown("the records were stored before their commit, and were worked on later", applies=False)
    row = input_of(run, late.rows[0]) if len(done) > 1 else done[0]
    commit = (row or done[-1]).commit
    if not commit:
        return Unknown("a row was written after a commit, but has the key of no record that was delivered")
    return violation(
        run,
        "early_commit",
        late.norm.observer,
        done[-1].deliveries[0],
        commit,
        late.held,
        late.seen,
        harm=f"A crash here loses {row_text(run, late.norm, late.rows[0])} in {late.norm.name}.",
        sentence=f"{run.commit_text(commit)} while its calls were delayed, before that was written.",
        link=("|".join(run.roles.topics_of(run.committers)), late.norm.observer),
        table=late.norm.name,
        record=row.record if row and keys else None,
    )


def _check_account(run: Ledger, base: Ledger, account: Account, expected: Account) -> Observation:
    if not account.has_commits:
        return Unknown(f"no commit can be compared with {run.name(account.sink)}", applies=False)
    if run.roles.internal:
        return Unknown("an internal topic may hold the output that is still to come", applies=False)
    if run.may_be_diverted(account):
        return Unknown("some records went another way, as through a retry topic", applies=False)
    found = early_commit(run, account, expected)
    if not found and early_commit(base, expected, expected):
        found = _stopped_ahead(run, account, expected)
    is_disturbed = account.holds or account.failures or account.sink == run.disturbance.topic
    if found:
        return found if is_disturbed else replace(found, basis=Basis.HABIT)
    if any(row.lacks_effect for row, _ in account.consumed):
        return Unknown(f"a committed record has no output of its own in {run.name(account.sink)}")
    return Holds() if is_disturbed else Unknown("output that is not delayed may win a race", applies=False)


def early_commit(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    """Report the first offset commit that came before the service tried to store the record's output."""
    for row, commit in account.consumed:
        if not row.due or row.may_be_merged or _is_done(run, row, commit):
            continue
        for attempt in (*row.effects, *row.failures):
            if attempt.event.number > run.effective_at(commit):
                return _about_row(run, account, row, commit, attempt.event)
    return _by_count(run, account, expected)


def _is_done(run: Ledger, row: Row, commit: Event) -> bool:
    return sum(effect.event.number < run.effective_at(commit) for effect in row.effects) >= (row.due or 0)


def _about_row(run: Ledger, account: Account, row: Row, commit: Event, attempt: Event | None) -> Verdict:
    effect = run.effect_text(account, row)
    last = [other for other, covering in account.consumed if covering is commit][-1]
    is_overtaken = last.record.key != row.record.key and bool(last.due) and _is_done(run, last, commit)
    why = ", for a later record that was done," if is_overtaken else ""
    return violation(
        run,
        "commit_ahead" if is_overtaken else "early_commit",
        account.sink,
        row.deliveries[0],
        last.effects[0].event if is_overtaken else None,
        commit,
        attempt,
        harm=f"A crash here loses {effect}.",
        sentence=f"{run.commit_text(commit)}{why} before that output was stored.",
        link=link_of(run, account),
        record=row.record,
    )


def _first_after_all_commits(run: Ledger, account: Account) -> tuple[Event, Event] | None:
    """Find a write that the service attempted when all the input that it had received was already committed.

    A write is a Kafka send, a database call or an HTTP call. Such a write must belong to an input record
    whose offset was committed too early.

    Return the first such write, and the last commit of the input that was received before the write. Return
    None if there is no such write. Also return None if input was redelivered before the write, because the
    redelivery could have caused the write.
    """
    rows = [row for group in account.groups for row in run.rows.get(group, ()) if row.deliveries]
    rows.sort(key=lambda row: row.deliveries[0].number)
    latest = list(accumulate((run.effective_at(row.commit) if row.commit else math.inf for row in rows), max))
    topics = run.roles.topics_of(account.groups)
    again = [sent.number for topic in topics for sent in run.topic(topic).redeliveries]
    for attempt in sorted((*account.effects, *account.failures), key=lambda event: event.number):
        delivered = bisect_left(rows, attempt.number, key=lambda row: row.deliveries[0].number)
        if not delivered or latest[delivered - 1] > attempt.number:
            continue
        if not any(number < attempt.number for number in again):
            commits = (row.commit for row in rows[:delivered] if row.commit)
            return attempt, max(commits, key=lambda commit: commit.number)
    return None


def _by_count(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    if not account.consumed or not (late := _first_after_all_commits(run, account)):
        return None
    attempt, commit = late
    done = sum(effect.count for effect in account.effects if effect.number < attempt.number)
    if done >= expected.count:
        return None
    name = run.name(account.sink)
    stored = f"only {done} of {expected.count} records of {name} were" if done else f"no record of {name} was"
    return violation(
        run,
        "early_commit",
        account.sink,
        commit,
        attempt,
        harm=f"A crash here loses {run.effect_text(account, None)}.",
        sentence=f"{run.commit_text(commit)} while {stored} stored.",
        link=link_of(run, account),
    )


def _stopped_ahead(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    """Report an input record whose offset was committed, but whose output was never stored.

    The bug is reported as an early commit. So call this only if the run without a fault showed that the
    service commits offsets before it writes output.
    """
    for row, commit in account.consumed:
        if row.lacks_effect and not row.may_be_merged:
            return _about_row(run, account, row, commit, row.failures[-1].event if row.failures else None)
    if expected.count != run.base.input_count(account.groups) or account.consumed_count <= account.count:
        return None
    commit = account.consumed[-1][1]
    return violation(
        run,
        "early_commit",
        account.sink,
        commit,
        harm=f"A crash here loses {run.effect_text(account, None)}.",
        sentence=f"{run.commit_text(commit)}, "
        f"with {account.count} record(s) of {run.name(account.sink)} stored.",
        link=link_of(run, account),
    )
