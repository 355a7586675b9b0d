"""Checks that nothing is lost: each input record has its output, or is in a dead letter topic or table."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from fractions import Fraction
from typing import Final

from barnabas.exploration.judging.entries import Nature
from barnabas.exploration.judging.ledger import Account, Ledger
from barnabas.exploration.judging.properties import copies, tables
from barnabas.exploration.judging.properties.commit_order import early_commit
from barnabas.exploration.judging.properties.result import (
    NO_EFFECT,
    Basis,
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
from barnabas.exploration.judging.rows import Row
from barnabas.exploration.observing.history import NO_GROUP
from barnabas.testing.events import Event

NOT_COMMITTED: Final = "the run ended before the service had written all its output and committed that input"


def check(run: Ledger, base: Ledger) -> Result:
    if backlog := run.service.backlog:
        return combine([copies.loss(run, backlog)])
    unseen = blind_spot(run)
    return combine([Unknown(unseen) if unseen else None, *tables.loss(run), *_observations(run, base)])


def blind_spot(run: Ledger) -> str:
    """Return the reason why a lost write would go unnoticed in this run, or "" if it would be noticed.

    For example, the service may call a database in which even the runs without a fault show no change. A
    missing row would then make no visible difference.
    """
    outcome, service = run.outcome, run.service
    if outcome.doubt:
        return outcome.doubt
    has_call_fault = service.failed_calls or service.lost_responses or service.exits
    is_only_evidence = not outcome.written and (not run.outputs or (has_call_fault and run.roles.targets))
    for name in outcome.unchanged if is_only_evidence else outcome.unchanged_in_use:
        return (
            f"the service left no visible change in {name}: two runs without a fault wrote no row or request "
            "there that was the same in both, so a lost write would not show. If the service writes there, "
            "empty it before the test sends its input, and call the test broker's settle method before you "
            f"clean up. If the service only reads it, give it the role input={name}"
        )
    for group in run.roles.groups:
        if group == NO_GROUP and run.outputs:
            continue  # it may only load a lookup topic
        is_service = any(topic not in run.roles.outputs for topic in run.roles.topics_of([group]))
        if is_service and not (outcome.written or any(group in account.groups for account in run.outputs)):
            return NO_EFFECT
    return ""


def _observations(run: Ledger, base: Ledger) -> Iterator[Observation]:
    for group in run.roles.groups:
        for topic in run.roles.topics_of([group]):
            yield _skipped(run, base, group, topic)
    for account, expected in run.beside_base():
        if run.roles.is_table(account.sink) and account.sink not in run.missing:
            yield Holds()  # a last value that is stale differs
            continue
        yield _lost(run, base, account, expected)
        yield _changed_output(run, account)
        yield _whereabouts(run, account, expected)
    for topic in run.missing if run.disturbance.nature is Nature.RETRIED else ():
        yield _fewer_records(run, base, topic)
    if run.is_unread(run.roles.groups) and all(now.count >= due.count for now, due in run.beside_base()):
        yield Unknown("the service read less input than without the fault, but wrote no less output")


def _skipped(run: Ledger, base: Ledger, group: str, topic: str) -> Verdict | None:
    """Report a consumer that skipped records which it did receive in the run without a fault."""
    has_restarted = bool(run.service.exits and run.group(group).lag)
    if not (has_restarted or run.is_unread([group])):
        return None
    if not (run.topic(topic).is_itemised and base.topic(topic).is_itemised):
        return None
    if topic in run.roles.internal or run.roles.outputs.get(topic):
        return None
    # Without a commit, a restart would begin there too. A test may have its own reader at the end.
    seeks = [] if base.topic(topic).seeks else run.after_hit("sought")
    positions = {seek.place: seek for seek in sorted(seeks, key=lambda seek: seek.offset)}
    commits = {commit.place: commit for commit in run.group(group).commits}
    positions = commits | positions if has_restarted else positions | commits
    rows, twins = (
        [row for row in each.rows[group] if row.record.event.topic == topic] for each in (run, base)
    )
    unsent = []
    for row, twin in zip(rows, twins, strict=False):
        position = positions.get(row.record.event.place)
        is_sent = bool(row.deliveries)
        if has_restarted and not (row.commit or run.has_all_effects):  # the new process needs it again
            is_sent = any(sent.number > run.service.exits[-1].number for sent in row.deliveries)
        if twin.deliveries and not is_sent and position and row.record.offset < position.offset:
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
    )


def _lost(run: Ledger, base: Ledger, account: Account, expected: Account) -> Verdict | None:
    if run.may_be_diverted(account) or run.disturbance.nature is Nature.INPUT:
        return None
    if not account.has_commits:
        return _row_without_record(run, account, expected) or _dropped_send(run, account, expected)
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
    cause, evidence = "lost", "the broker refused that record, and it is stored nowhere"
    if not refusal:
        evidence = "the service never sent that record"
    elif refusal.number < delivery.number:
        cause = "dropped_on_retry"
        evidence = "the broker refused that record, and the service did not send it when its input came again"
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
    )


def _lost_by_count(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    """Report lost output by counting records, which works even if keys do not match output to input.

    The topic must have fewer records than the committed input is due, and a refused batch must be given up.
    If only a part of the input is committed, each input record must cause one output record.
    """
    is_finished = run.is_finished(account.groups)
    due = expected.count if is_finished else account.consumed_count
    is_known = is_finished or expected.count == run.base.input_count(account.groups)
    if account.count >= due or not (account.consumed and is_known):
        return None
    topics = run.roles.topics_of(account.groups)
    again = max((sent.number for topic in topics for sent in run.topic(topic).redeliveries), default=-1)
    last_stored = {record: batch.number for batch in account.effects for record in batch.records}
    for refusal in account.failures:
        is_retried = all(last_stored.get(record, -1) > refusal.number for record in refusal.records)
        is_given_up = refusal.number > again if is_finished else _has_moved_on(account, refusal)
        if not is_given_up or (is_retried and run.disturbance.nature is Nature.RETRIED):
            continue
        commit, name = account.consumed[-1][1], run.name(account.sink)
        return violation(
            run,
            "lost",
            account.sink,
            refusal,
            commit,
            harm=f"A failed send loses {due - account.count} of {expected.count} records of {name}.",
            sentence=f"{run.commit_text(commit)}, but the refused records are stored nowhere.",
            link=link_of(run, account),
        )
    return None


def _has_moved_on(account: Account, refusal: Event) -> bool:
    """Whether the service committed after a refusal, and then sent other records, but never the refused."""
    commits = [commit.number for _, commit in account.consumed if commit.number > refusal.number]
    later = [one for one in (*account.effects, *account.failures) if commits and one.number > commits[0]]
    return bool(later) and all(set(refusal.records).isdisjoint(one.records) for one in later)


def _row_without_record(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    """Report a failed dual write: the service stored a table row, but never published its Kafka record.

    This is for a service that consumes no Kafka input. Nothing is reported if a row has other values than in
    the run without a fault, because the service may have flagged that row to be sent later.
    """
    trouble = [*account.failures, *run.service.exits, *run.service.lost_responses]
    if account.groups or not trouble or run.outcome.doubt or run.service.unsettled:
        return None
    differences = run.outcome.differences
    if any(found.changed or found.new or found.remaining for found in differences):
        return None
    missing = {found.norm.table: len(found.missing) for found in differences}
    stored = [norm for norm in run.outcome.written if not norm.is_requests]
    shares = [1 - Fraction(missing.get(norm.table, 0), norm.written_count) for norm in stored]
    if not stored or min(shares) * expected.count <= account.count:
        return None
    return violation(
        run,
        "lost",
        account.sink,
        *trouble[:2],
        harm=f"A row of {stored[0].name} is stored, and its record of {run.name(account.sink)} is lost.",
        sentence=f"Only {account.count} of {expected.count} records arrived, and no row is marked as unsent.",
    )


def _dropped_send(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    """Report a record that the broker refused and that its producer never sent again.

    This is for a service that commits no input offsets, so no commit can prove the loss. The verdict assumes
    that the producer did not report the error to its caller.
    """
    row = next((row for row in account.rows if row.lacks_effect), None)
    if not account.failures or account.count >= expected.count or (account.rows and not row):
        return None
    refusal = row.failures[0].event if row else account.failures[0]
    later = next((batch for batch in account.effects if batch.number > refusal.number), None)
    if run.disturbance.nature is Nature.RETRIED or (account.groups and not later):
        return None  # the client has given up, or a restart reads the input again
    if run.outcome.differences:
        return None  # it has not noted the record as sent
    # A producer that sends a batch and then reports its errors also seems to go on.
    goes_on = row and later and all(batch.count == 1 for batch in expected.effects)
    if run.has_failed and (not goes_on or account.sink in run.roles.unsure):
        return None
    key = f" with key {row.record.key}" if row and row.record.key else ""
    return violation(
        run,
        "lost",
        account.sink,
        refusal,
        later,
        harm=f"A record of {run.name(account.sink)}{key} is lost.",
        sentence="It was refused and is stored nowhere, and its producer never sent it again. "
        "This assumes that the producer did not report the error to its caller.",
    )


def _fewer_records(run: Ledger, base: Ledger, topic: str) -> Verdict | None:
    """Report an output topic that has fewer records than in the run without a fault.

    This counts as a bug only if the test fails. A correct service may write fewer records because it
    aggregates them, or may write the rest after a restart.
    """
    groups = run.roles.outputs.get(topic, frozenset())
    entry = run.topic(topic)
    if not (entry.stored or entry.refusals) and not all(base.topic(other).is_known for other in run.surplus):
        return None  # its name may be new in each run
    refusal = next(reversed(entry.refusals), None)
    stored, due, name = run.topic(topic).count, base.topic(topic).count, run.name(topic)
    return violation(
        run,
        "missing",
        topic,
        refusal,
        run.redelivery,
        run.last_commit(groups),
        *map(run.departure, groups),
        harm=f"{due - stored} record(s) of {name} never arrive.",
        sentence=f"Only {stored} of {due} records of {name} were stored.",
        basis=Basis.FAILED_TEST,
    )


def _changed_output(run: Ledger, account: Account) -> Verdict | None:
    """Report an output record whose value never appears in the run without a fault.

    This happens when a fault makes the service lose its state, such as a running total. It is a bug only if
    the test fails. Nothing is reported if every value is new, because the values may then be random.
    """
    records, changed = run.topic(account.sink).records, run.changed_records(account.sink)
    if not (run.hit and 0 < len(changed) < len(records)) or run.may_be_diverted(account):
        return None
    return violation(
        run,
        "failure",
        run.hit.subject,
        changed[0].event,
        run.last_commit(account.groups),
        harm=f"The output for {run.record_text(changed[0])} is wrong.",
        sentence="Its value differs from that without the fault, and the test failed.",
        basis=Basis.FAILED_TEST,
    )


def _is_sent_again(run: Ledger, account: Account) -> bool:
    """Whether the service retried every missing output record, and the broker refused those retries.

    A send counts as a retry only if the events came in this order: the service's last offset commit, then a
    redelivery of input, then the send.
    """
    commit = run.last_commit(account.groups)
    again = [sent for topic in run.roles.topics_of(account.groups) for sent in run.topic(topic).redeliveries]
    later = [sent.number for sent in again if commit and sent.number > commit.number]
    attempts = [batch for batch in account.failures if later and batch.number > min(later)]
    usual, stored = (
        Counter((record.key, record.value) for record in each.topic(account.sink).records)
        for each in (run.base, run)
    )
    missing = usual - stored
    return bool(missing) and missing <= Counter({record for batch in attempts for record in batch.records})


def _lacks_only_uncommitted(run: Ledger, account: Account, expected: Account) -> bool:
    """Whether all of a topic's missing output provably belongs to input records with uncommitted offsets."""
    consumed = [row for row, _ in account.consumed]
    if all(row.due is not None for row in consumed):
        return not any(row.lacks_effect for row in consumed)
    is_one_to_one = expected.count == run.base.input_count(account.groups)
    return (is_one_to_one and account.consumed_count <= account.count) or _is_sent_again(run, account)


def _whereabouts(run: Ledger, account: Account, expected: Account) -> Holds | Unknown:
    """Check that an output topic has as many records as in the run without a fault.

    Return `Holds` if it has at least as many, or if the service read all its input and wrote enough dead
    letters to explain the shortfall. Otherwise return `Unknown` with the reason, because a lower count alone
    does not prove that records were lost.
    """
    name, lacking = run.name(account.sink), expected.count - account.count
    if lacking <= 0:
        return Holds()
    if sum(map(len, run.dead_letters.values())) >= lacking and not run.is_unread(account.groups):
        return Holds(f"what is missing went to {', '.join(run.dead_letters)}")
    short = f"{name} got only {account.count} of its usual {expected.count} records"
    if not account.has_commits or run.is_finished(account.groups):
        return Unknown(f"{short}, and no commit shows whether a restart would send the rest")
    if not _lacks_only_uncommitted(run, account, expected):
        return Unknown(f"{short}, and their keys do not show which committed input they are for")
    topics = [topic for topic in run.roles.topics_of(account.groups) if topic not in run.roles.internal]
    if not run.last_commit(account.groups) and any(run.base.topic(name).is_joined_first for name in topics):
        return Unknown(f"{short}, and without a commit, a restarted service may skip its input")
    return Unknown(NOT_COMMITTED)
