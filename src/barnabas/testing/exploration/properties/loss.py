"""Nothing is lost: each effect happened, went to a dead letter topic, or would come with a restart."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from dataclasses import replace
from itertools import accumulate
from typing import Final

from barnabas.testing.events import Event
from barnabas.testing.exploration.history import History
from barnabas.testing.exploration.ledger import Account, Ledger
from barnabas.testing.exploration.properties.commit_order import early_commit
from barnabas.testing.exploration.properties.result import (
    NO_EFFECT,
    Holds,
    Observation,
    Result,
    Unknown,
    Verdict,
    capitalised,
    combine,
    link_of,
    violation,
)
from barnabas.testing.exploration.rows import Row, has_records

NOT_COMMITTED: Final = "the input of the missing output is not committed"

_PATIENT_MS: Final = 2_500
"""A test that waits this long for a refused record has not been told of the error."""


def check(run: Ledger, base: Ledger) -> Result:
    return combine(_observations(run, base))


def _observations(run: Ledger, base: Ledger) -> Iterator[Observation]:
    for group in run.roles.groups:
        for topic in run.roles.topics_of([group]):
            yield _skipped(run, base, group, topic)
        is_service = any(topic not in run.roles.outputs for topic in run.roles.topics_of([group]))
        if is_service and not any(group in account.groups for account in run.accounts):
            yield Unknown(NO_EFFECT)
    for account, expected in run.beside_base():
        yield _lost(run, base, account, expected)
        yield _changed_output(run, base, account)
        yield _whereabouts(run, account, expected)
    for topic in run.missing:
        yield _fewer_records(run, base, topic)
    if run.is_unread(run.roles.groups) and all(now.count >= due.count for now, due in run.beside_base()):
        yield Unknown("some input was not read, and no output shows what became of the rest")


def _skipped(run: Ledger, base: Ledger, group: str, topic: str) -> Verdict | None:
    """A consumer moves past records that it was never sent, but was sent without the fault."""
    if not (has_records(run.history, topic) and has_records(base.history, topic) and run.is_unread([group])):
        return None
    if topic in run.roles.internal or run.roles.outputs.get(topic):
        return None
    # Without a commit, a restart would begin there too. A test may have its own reader at the end.
    seeks = [] if base.history.on_topic(topic, "sought") else run.after_hit("sought")
    positions = {seek.place: seek for seek in sorted(seeks, key=lambda seek: seek.offset)}
    positions |= {commit.place: commit for commit in run.history.end.commits if commit.group == group}
    rows, twins = (
        [row for row in each.rows[group] if row.record.event.topic == topic] for each in (run, base)
    )
    unsent = []
    for row, twin in zip(rows, twins, strict=False):
        position = positions.get(row.record.event.place)
        if twin.deliveries and not row.deliveries and position and row.record.offset < position.offset:
            unsent.append(row.record)
    if not unsent:
        return None
    position = positions[unsent[0].event.place]
    moved = f"{run.group_text(group)} went on from {run.partition_text(position)} at {position.offset}"
    return violation(
        run,
        "skipped",
        topic,
        unsent[0].event,
        position,
        harm=f"The service never gets {run.record_text(unsent[0])}.",
        sentence=f"{run.commit_text(position) if position.group else moved}, "
        f"but was never sent {len(unsent)} earlier record(s).",
        record=unsent[0],
        broader=("missing", "failure", "redelivery") if run.has_failed else (),
    )


def _lost(run: Ledger, base: Ledger, account: Account, expected: Account) -> Verdict | None:
    if run.may_be_diverted(account) or run.fault.spec.changes_input:
        return None
    if not account.has_commits:
        return None if account.is_calls else _dropped_send(run, account, expected)
    if account.is_calls:
        return _lost_call(run, account, expected)
    # An effect that was never attempted may be one that a filter by time drops, or that a store still has.
    is_always_due = all(row.due for row in account.rows) and not run.roles.internal
    has_other_count = account.count != expected.count or run.redelivery is not None
    is_attempt_due = is_always_due and has_other_count and not early_commit(base, expected, expected)
    for row, commit in account.consumed:
        if row.lacks_effect and not row.may_be_merged and (row.failures or is_attempt_due):
            return _about_row(run, account, row, commit)
    return _lost_by_count(run, account, expected)


def _about_row(run: Ledger, account: Account, row: Row, commit: Event) -> Verdict:
    refusal = row.failures[-1].event if row.failures else None
    delivery = [sent for sent in row.deliveries if sent.number < commit.number][-1]
    cause, evidence, advice = "lost", "that was refused and is stored nowhere", ""
    broader: tuple[str, ...] = ()
    if not refusal:
        evidence, broader = "that was never sent", ("missing", "redelivery")
        advice = "Commit no offset of a record whose work was dropped or cancelled."
    elif refusal.number < delivery.number:
        cause, broader = "dropped_on_retry", ("lost", "redelivery")
        evidence = "that was refused, and not written when its input came again"
    return violation(
        run,
        cause,
        account.sink,
        row.deliveries[0],
        delivery,
        refusal,
        commit,
        harm=f"{capitalised(run.effect_text(account, row))} is lost.",
        sentence=f"{run.commit_text(commit)}, but {evidence}.",
        link=link_of(run, account),
        record=row.record,
        advice=advice,
        broader=broader,
    )


def _lost_by_count(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    """Output was refused and stays missing, although its input is committed and was not read again."""
    if account.count >= expected.count or not (account.consumed and run.is_finished(account.groups)):
        return None
    topics = run.roles.topics_of(account.groups)
    again = max((sent.number for sent in run.history.redeliveries if sent.topic in topics), default=-1)
    last_stored = {record: batch.number for batch in account.effects for record in batch.records}
    for refusal in account.failures:
        is_retried = all(last_stored.get(record, -1) > refusal.number for record in refusal.records)
        if refusal.number < again or (is_retried and run.fault.spec.is_retried):
            continue
        commit, name = account.consumed[-1][1], run.name(account.sink)
        return violation(
            run,
            "lost",
            account.sink,
            refusal,
            commit,
            harm=f"A failed send loses {expected.count - account.count} of {expected.count} "
            f"records of {name}.",
            sentence=f"{run.commit_text(commit)}, but the refused records are stored nowhere.",
            link=link_of(run, account),
        )
    return None


def _calls_before(account: Account, event: Event) -> int:
    return bisect_left(account.effects, event.number, key=lambda call: call.number)


def _given_up(account: Account, expected: Account) -> tuple[Row, Event, Event] | None:
    """Return a row that was committed right after a failed call, with that call and the commit."""
    committed = list(accumulate(row.count for row, _ in expected.consumed))
    calls_by_commit = {
        commit: (count, _calls_before(expected, commit))
        for count, (_, commit) in zip(committed, expected.consumed, strict=True)
    }
    marks = sorted(calls_by_commit.values())
    count, first_rows = 0, dict[Event, Row]()
    for row, commit in account.consumed:
        count += row.count
        first_rows.setdefault(commit, row)
        failed = bisect_left(account.failures, commit.number, key=lambda call: call.number)
        reached = bisect_right(marks, count, key=lambda mark: mark[0])
        if not (failed and reached):
            continue
        failure, done = account.failures[failed - 1], _calls_before(account, commit)
        # An asynchronous commit arrives after the next record's first calls, so the average also bounds it.
        due = min(marks[reached - 1][1], expected.count * count / committed[-1])
        if done < due and _calls_before(account, failure) == done:
            return first_rows[commit], failure, commit
    return None


def _lost_call(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    if not (account.consumed and expected.shapes - account.shapes):
        return None
    calls = frozenset(call.detail for call in expected.effects)
    # Of several groups, the one that commits may not be the one that calls.
    is_attributed = len(account.groups) == 1 or run.is_finished(account.groups)
    if is_attributed and (given_up := _given_up(account, expected)):
        row, failure, commit = given_up
        is_row_known = not _calls_before(account, commit) or account.consumed[-1][1] is not commit
        return violation(
            run,
            "lost",
            account.sink,
            row.deliveries[0],
            account.failures[0],
            failure,
            commit,
            harm=f"{capitalised(run.effect_text(account, row if is_row_known else None))} is lost.",
            sentence=f"{run.commit_text(commit)} after the call had failed, and never made it up.",
            link=link_of(run, account),
            calls=calls,
            record=row.record if is_row_known else None,
            # Beside other effects, it may be a cache or a notification that the service can do without.
            is_from_test=len(run.accounts) > 1,
        )
    has_trouble = account.failures or run.history.of("call unanswered", "exited")
    if not (has_trouble or account.count < expected.count) or not run.is_finished(account.groups):
        return None
    commit = account.consumed[-1][1]
    return violation(
        run,
        "lost",
        account.sink,
        *account.failures[:1],
        run.history.first("call unanswered", "exited"),
        commit,
        harm=f"{capitalised(run.effect_text(account, None))} is lost.",
        sentence=f"{run.commit_text(commit)}, but {(expected.shapes - account.shapes).total()} of the "
        f"{expected.count} calls that it makes without the fault never succeeded.",
        calls=calls,
        is_from_test=True,
    )


def _dropped_send(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    """A producer without commits neither sends a refused record again nor reports the error."""
    row = next((row for row in account.rows if row.lacks_effect), None)
    if not account.failures or account.count >= expected.count or (account.rows and not row):
        return None
    refusal = row.failures[0].event if row else account.failures[0]
    later = next((batch for batch in account.effects if batch.number > refusal.number), None)
    if run.fault.spec.is_retried or (account.groups and not later):
        return None  # the client has given up, or a restart reads the input again
    if run.has_failed:
        end = run.history.first("test ended")
        has_waited = end is not None and end.time_ms - refusal.time_ms > _PATIENT_MS
        # A producer that sends a batch and then reports its errors also seems to go on.
        is_one_by_one = all(batch.count == 1 for batch in expected.effects)
        is_unreported = (later and is_one_by_one) or (has_waited and not run.history.of("exited"))
        if not (row and is_unreported) or account.sink in run.roles.unsure:
            return None
    key = f" with key {row.record.key}" if row and row.record.key else ""
    return violation(
        run,
        "lost",
        account.sink,
        refusal,
        later,
        harm=f"A record of {run.name(account.sink)}{key} is lost.",
        sentence="It was refused and is stored nowhere, and its producer went on without sending it again. "
        "This assumes that the producer did not report the error to its caller.",
        advice="Check the result of each send. Keep a failed record for a retry, or report the error to "
        "whoever supplied it.",
    )


def _fewer_records(run: Ledger, base: Ledger, topic: str) -> Verdict | None:
    """Fewer records may be an aggregate's, or wait for a restart, so only a failed test makes it a loss."""
    account = next((account for account in run.accounts if account.sink == topic), None)
    groups = account.groups if account else frozenset[str]()
    if (
        not run.history.on_topic(topic, "stored", "refused")
        and run.surplus.keys() - base.history.names.keys()
    ):
        return None  # its name may be new in each run
    if not run.fault.spec.is_retried:
        if not account or not account.has_commits or run.may_be_diverted(account):
            return None
        if run.redelivery and not run.has_fixed_ratio(account):
            return None
    refusal = next(reversed(run.history.on_topic(topic, "refused")), None)
    if groups and not run.is_finished(groups):
        advice = "The consumer stopped or got stuck. Retry, or restart the client, after a retriable error."
    elif refusal and run.redelivery:
        advice = (
            "Its input came again and gave no output. Note a record as done only after its work succeeded."
        )
    elif refusal:
        advice = "Check the result of each send, and keep the client's retries."
    else:
        advice = "The rest was never sent. Retry, or restart the client, after a retriable error."
    stored, due, name = run.history.end.visible[topic], base.history.end.visible[topic], run.name(topic)
    found = violation(
        run,
        "missing",
        topic,
        refusal,
        run.redelivery,
        run.last_commit(groups),
        *map(run.departure, groups),
        harm=f"{due - stored} record(s) of {name} never arrive.",
        sentence=f"Only {stored} of {due} records of {name} were stored.",
        advice=advice,
        broader=("redelivery",) if run.redelivery else (),
        is_from_test=True,
    )
    return replace(found, link=link_of(run, account)) if account and not run.fault.spec.is_retried else found


def _changed_output(run: Ledger, base: Ledger, account: Account) -> Verdict | None:
    """An output has another value, as when state is lost. Equal ones show that its values are not random."""
    records = run.history.records.get(account.sink, ())
    expected = {record.value for record in base.history.records.get(account.sink, ())}
    changed = [record for record in records if record.value not in expected]
    if not (run.hit and 0 < len(changed) < len(records)) or run.may_be_diverted(account):
        return None
    return violation(
        run,
        "failure",
        run.hit.detail,
        changed[0].event,
        run.last_commit(account.groups),
        harm=f"The output for {run.record_text(changed[0])} is wrong.",
        sentence="Its value differs from that without the fault, and the test failed.",
        advice="Commit no input whose result is only in memory, and restore state after a rebalance.",
        is_from_test=True,
    )


def _dead_letters(run: Ledger, account: Account) -> dict[str, int]:
    """Return the topics that got records after a failed attempt, which the service has not consumed again."""

    def copies(history: History, topic: str) -> int:
        known = [record for name in run.roles.inputs for record in history.records.get(name, ())]
        known += (record for refused in history.refusals.values() for record in refused)
        keys, values = {record.key for record in known} - {""}, {record.value for record in known}
        return sum(record.key in keys or record.value in values for record in history.records.get(topic, ()))

    if not run.history.of("refused", "call failed", "call unanswered"):
        return {}
    consumed = {commit.topic for commit in run.history.end.commits if commit.group in account.groups}
    found, base = {}, run.base.history
    for topic, count in run.surplus.items():
        # A letter may wrap its record, but one with a key and a value of its own is something else.
        has_keys = any(record.key for record in run.history.records.get(topic, ()))
        is_new = not base.end.visible[topic] and (copies(run.history, topic) > 0 or not has_keys)
        has_more_copies = not run.redelivery and copies(run.history, topic) > copies(base, topic)
        if topic not in consumed and (is_new or has_more_copies):
            found[topic] = count
    return found


def _whereabouts(run: Ledger, account: Account, expected: Account) -> Holds | Unknown:
    """Say whether the ledger accounts for all effects, in case it shows no loss."""
    name, lacking = run.name(account.sink), expected.count - account.count
    uncovered = next((row for row, _ in account.consumed if row.lacks_effect), None)
    if lacking <= 0:
        if uncovered and not run.may_be_diverted(account):
            return Unknown(f"the count is complete, but nothing shows {run.effect_text(account, uncovered)}")
        has_trouble = account.failures or run.history.of("exited", "call unanswered")
        if not (account.is_calls and has_trouble and expected.shapes - account.shapes):
            return Holds()
    if account.is_calls:  # in records, as dead letters are counted
        share = (expected.shapes - account.shapes).total() / expected.count
        lacking = max(1, round(share * run.base.input_count(account.groups)))
    dead_letters = _dead_letters(run, account)
    if sum(dead_letters.values()) >= lacking and not run.is_unread(account.groups):
        return Holds(f"what is missing went to {', '.join(map(run.name, dead_letters))}")
    short = f"{name} has {account.count} of {expected.count} {'calls' if account.is_calls else 'records'}"
    if account.count >= expected.count:
        return Unknown(f"the calls to {name} differ from those without the fault")
    if not account.has_commits:
        return Unknown(f"{short}, and no commit shows whether the rest would be sent again")
    if run.is_finished(account.groups):
        return Unknown(f"{short} with all input committed, which an aggregate or a loss can cause")
    if account.is_linked:
        is_covered = uncovered is None
    else:
        is_one_to_one = expected.count == run.base.input_count(account.groups)
        is_covered = not account.consumed or (is_one_to_one and account.consumed_count <= account.count)
    if not is_covered:
        return Unknown(f"{short}, and the history does not show which committed input they are for")
    topics = run.roles.topics_of(account.groups)
    if not run.last_commit(account.groups) and any(map(run.base.history.joins_first, topics)):
        return Unknown(f"{short}, and without a commit, a restart may begin at the end")
    return Holds(NOT_COMMITTED)
