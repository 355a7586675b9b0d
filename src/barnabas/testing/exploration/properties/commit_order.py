"""No commit precedes its effect. Otherwise a crash between the two loses the effect."""

from __future__ import annotations

from bisect import bisect_left
from dataclasses import replace
from itertools import accumulate
from typing import Final

from barnabas.testing.events import Event
from barnabas.testing.exploration.ledger import Account, Ledger, weight
from barnabas.testing.exploration.properties.result import (
    Holds,
    Observation,
    Result,
    Unknown,
    Verdict,
    combine,
    link_of,
    violation,
)
from barnabas.testing.exploration.rows import Row

_TIMER_MS_MIN: Final = 500
"""A commit this long after a call was held does not follow from work that was done before."""


def check(run: Ledger, base: Ledger) -> Result:
    return combine(_check_account(run, base, account, expected) for account, expected in run.beside_base())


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
    if found:
        is_disturbed = (
            account.holds or account.failures or account.sink in (run.fault.topic, run.fault.target)
        )
        return replace(found, is_habit=not is_disturbed)
    if any(row.lacks_effect for row, _ in account.consumed):
        return Unknown(f"a committed record has no output of its own in {run.name(account.sink)}")
    if account.is_calls and _first_after_all_commits(run, account):
        return Unknown(f"a call to {account.sink} follows the last commit, but may only tidy up")
    return Holds()


def early_commit(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    """Return the first commit that an attempt at one of its effects follows."""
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
        sentence=f"{run.commit_text(commit)}{why} "
        f"while that was not {'done' if account.is_calls else 'stored'}.",
        link=link_of(run, account),
        record=row.record,
        broader=("early_commit",),
    )


def _first_after_all_commits(run: Ledger, account: Account) -> tuple[Event, Event] | None:
    """Return the first attempt at which all delivered input was committed, and the last of those commits."""
    rows = [row for group in account.groups for row in run.rows.get(group, ()) if row.deliveries]
    rows.sort(key=lambda row: row.deliveries[0].number)
    never = len(run.history.events)
    latest = list(accumulate((run.effective_at(row.commit) if row.commit else never for row in rows), max))
    topics = run.roles.topics_of(account.groups)
    again = [sent.number for sent in run.history.redeliveries if sent.topic in topics]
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
    done = sum(weight(effect) for effect in account.effects if effect.number < attempt.number)
    if done >= expected.count:
        return None
    if account.is_calls:
        return _about_calls(run, account, attempt, commit)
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


def _about_calls(run: Ledger, account: Account, late: Event, last_commit: Event) -> Verdict | None:
    """A call after the last commit may only tidy up, or be a pool's. It takes one of three more signs."""
    row, commit = account.consumed[0]
    commits_first = not account.effects or commit.number < account.effects[0].number
    hold = next((call for call in account.holds if call.offset == late.offset), None)
    commits_on_timer = hold is not None and last_commit.time_ms - hold.time_ms > _TIMER_MS_MIN
    has_failed = any(call.number >= late.number for call in account.failures)
    if not (commits_first or commits_on_timer or has_failed):
        return None
    if not commits_first:
        row, commit = [pair for pair in account.consumed if pair[1].number <= last_commit.number][-1]
    attempts = sorted((*account.effects, *account.failures), key=lambda call: call.number)
    following = next(call for call in attempts if call.number > commit.number)
    calls = frozenset(call.detail for call in attempts if call.number >= late.number)
    found = _about_row(run, account, row, commit, following)
    return replace(found, calls=calls, is_from_test=not (commits_first or commits_on_timer))


def _stopped_ahead(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    """In a service that is known to commit early, return a commit whose effect never came."""
    for row, commit in account.consumed:
        if row.lacks_effect and not row.may_be_merged:
            return _about_row(run, account, row, commit, row.failures[-1].event if row.failures else None)
    if not account.consumed:
        return None
    if account.is_calls:
        row, commit = account.consumed[0]
        if account.effects and account.effects[0].number < commit.number:
            return None
        calls = frozenset(call.detail for call in expected.effects)
        return replace(_about_row(run, account, row, commit, None), calls=calls)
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
