"""Checks that each input record is processed once, in this run and after a restart.

Duplicates are not always a bug. At-least-once delivery allows duplicate output, and a repeated request may be
idempotent. So a duplicate is reported as a bug only if the test fails, if the service uses transactions, or
if the service had no reason to repeat its work.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from barnabas.exploration.judging.entries import Nature
from barnabas.exploration.judging.ledger import Account, Ledger
from barnabas.exploration.judging.properties import copies, tables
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
from barnabas.testing.events import Event


def check(run: Ledger, base: Ledger) -> Result:
    if backlog := run.service.backlog:
        return combine([copies.repetition(run, backlog)])
    return combine([*tables.repetition(run), *_observations(run, base)])


def _observations(run: Ledger, base: Ledger) -> Iterator[Observation]:
    for account, expected in run.beside_base():
        yield _in_transactions(run, base, account, expected)
        if account.count > expected.count or (run.redelivery and account.count < expected.count):
            yield Unknown(
                f"{run.name(account.sink)} may have got some records twice, which the test may allow"
            )
        else:
            yield Holds()
    for topic in run.surplus:
        if base.topic(topic).count:
            yield _resent(run, base, topic) or _repeated_records(run, base, topic)
    for group in run.roles.groups:
        yield _last_offset(run, base, group)
        yield _uncommitted(run, base, group)
    yield _redelivered(run)


def _in_transactions(run: Ledger, base: Ledger, account: Account, expected: Account) -> Verdict | None:
    commit, name = run.last_commit(account.groups), run.name(account.sink)
    is_transactional = expected.effects and all(batch.transaction for batch in expected.effects)
    if not (commit and account.has_commits and is_transactional) or run.disturbance.nature is Nature.INPUT:
        return None
    groups = [ledger.group(group) for ledger in (base, run) for group in account.groups]
    has_usual_input = run.surplus.keys().isdisjoint(run.roles.inputs)
    if not any(other.transaction for group in groups for other in group.accepted_commits):
        cause, harm = "bypassed_transaction", f"A crash here writes records of {name} twice."
        evidence = f" outside the transaction that wrote {name}"
    elif account.count > expected.count and run.has_fixed_ratio(account) and has_usual_input:
        cause, harm = "visible_twice", f"Consumers of {name} get records twice, despite transactions."
        evidence = f", and its transactions made {account.count} records visible instead of {expected.count}"
    else:
        return None
    return violation(
        run,
        cause,
        account.sink,
        run.redelivery,
        *[step for step in run.service.transaction_steps if step.ending][-1:],
        commit,
        harm=harm,
        sentence=f"{run.commit_text(commit)}{evidence}.",
        link=link_of(run, account),
        basis=Basis.HABIT if cause == "bypassed_transaction" else Basis.FAULT,
    )


def _resent(run: Ledger, base: Ledger, topic: str) -> Verdict | None:
    """Report a record that was stored twice because the service resent it after a late Produce response."""
    stored = [batch for batch in run.after_hit("stored") if batch.topic == topic]
    is_late = run.disturbance.nature is Nature.DELAY and topic == run.disturbance.topic
    if not (stored and is_late) or run.redelivery or run.test_gave_up:
        return None
    # A producer on a timer writes more in a longer run, so only a record that is otherwise unique counts.
    before, now = base.topic(topic).records, run.topic(topic).records
    are_distinct = len({(record.key, record.value) for record in before}) == len(before) > 0
    keys_before, keys_now = Counter(record.key for record in before), Counter(record.key for record in now)
    counts = Counter((record.key, record.value) for record in now)
    for key, value in stored[0].records:
        is_key_unique = keys_before[key] == 1 < len(before)
        is_key_repeated = keys_now[key] > keys_before[key] > 0 and (run.has_failed or is_key_unique)
        if (are_distinct and counts[key, value] > 1) or is_key_repeated:
            with_key = f" with key {key}" if key else ""
            return violation(
                run,
                "resent",
                topic,
                stored[0],
                next((batch for batch in stored[1:] if key in dict(batch.records)), None),
                harm=f"A record of {run.name(topic)}{with_key} is stored twice.",
                sentence="It was stored, and sent again when its response was late.",
            )
    return None


def _repeated_records(run: Ledger, base: Ledger, topic: str) -> Verdict | None:
    has_failed_elsewhere = run.service.failures and not run.topic(topic).refusals
    if has_failed_elsewhere and not (run.disturbance.nature is Nature.RETRIED or run.redelivery):
        return None  # it may be a dead letter topic
    stored = run.topic(topic).batches
    seen, pair = dict[tuple[str, str], Event](), stored[-1:]
    for batch in stored:
        if first := next((seen[record] for record in batch.records if record in seen), None):
            pair = [first, batch]
            break
        seen.update(dict.fromkeys(batch.records, batch))
    is_idempotent = any(batch.producer == "idempotent" for batch in stored)
    has_expired = run.disturbance.restarts_broker and is_idempotent and run.topic(topic).has_old_timestamps
    return violation(
        run,
        "expired_producer" if has_expired else "duplicates",
        topic,
        run.redelivery,
        *pair,
        harm=f"Records of {run.name(topic)} were stored twice.",
        sentence=f"The topic has {run.topic(topic).count} records instead of {base.topic(topic).count}.",
        basis=Basis.FAILED_TEST,
    )


def _redelivered(run: Ledger) -> Verdict | None:
    """Report that the service's output is wrong after it received input records a second time.

    This is the fallback for runs in which nothing points to a more specific cause, such as a lost record. It
    counts as a bug only if the test fails.
    """
    again = run.redelivery
    if not again or run.disturbance.nature is Nature.RETRIED or again.topic not in run.roles.readers:
        return None
    is_retry = run.service.failures and run.service.failures[0].number < again.number
    is_loss = any(account.sink in run.missing and run.has_fixed_ratio(account) for account in run.outputs)
    if is_loss or (is_retry and (run.roles.targets or run.detours)):
        return None
    if not (run.has_difference or any(run.changed_records(account.sink) for account in run.outputs)):
        return None
    groups, places = run.roles.readers[again.topic], ", ".join(run.dead_letters)
    letters = f" A record that was done went to {places}." if places and run.has_all_effects else ""
    return violation(
        run,
        "redelivery",
        again.topic,
        again,
        run.last_commit(groups),
        harm=f"The result is wrong when records of {run.name(again.topic)} come again.",
        sentence=f"{run.group_text(min(groups))} was sent {run.partition_text(again)} again from offset "
        f"{again.offset}, committed all of it, and the test failed.{letters}",
        basis=Basis.FAILED_TEST,
    )


def _one_short(run: Ledger, group: str) -> Event | None:
    """Detect a group that commits the offset of its last processed record, instead of that offset plus one.

    Return the group's last commit if it makes this mistake, and otherwise None.

    The committed offset is also too low if the service merely stopped before its final commit. So more
    evidence is required. If the group has output topics, all its output must have been stored before its last
    commit. If it has none, it must have made one commit for each input record.
    """
    own = run.group(group)
    deliveries = [sent for name in {one.topic for one in own.commits} for sent in run.topic(name).deliveries]
    starts = {sent.place: sent.number for sent in reversed(deliveries)}
    ends = {sent.place: sent.end for sent in sorted(deliveries, key=lambda sent: sent.end)}
    commits: dict[tuple[tuple[str, int], int], Event] = {}
    for commit in own.accepted_commits:
        if commit.number > starts.get(commit.place, commit.number):
            commits.setdefault((commit.place, commit.offset), commit)
    offsets = dict(commits.keys())
    if not (commits and run.group(group).has_left):
        return None
    if any(offset != ends.get(place, 0) - 1 for place, offset in offsets.items()):
        return None
    last, count = list(commits.values())[-1], run.base.input_count([group])
    outputs = [pair for pair in run.beside_base() if group in pair[0].groups]
    if not outputs:
        return last if len(commits) == count > 2 * len(offsets) else None
    for account, expected in outputs:
        if sum(batch.count for batch in account.effects if batch.number < last.number) < expected.count:
            return None
    return last if any(expected.count == count for _, expected in outputs) else None


def _last_offset(run: Ledger, base: Ledger, group: str) -> Verdict | None:
    if not (_one_short(base, group) and (commit := _one_short(run, group))):
        return None
    return violation(
        run,
        "last_offset",
        group,
        commit,
        run.group(group).moves[-1],
        harm=f"Each restart processes {run.partition_text(commit)} at {commit.offset} again.",
        sentence=f"{run.group_text(group)} left with the offset of that record committed, and not the next.",
        basis=Basis.HABIT,
    )


def _uncommitted(run: Ledger, base: Ledger, group: str) -> Verdict | None:
    """Report a group that processed all its input and left, but committed no offset for one partition.

    The check applies only if some input record is in a partition that had no input in the run without a
    fault. That can happen when a fault adds partitions to the input topic.
    """
    commit, accounts = run.last_commit([group]), [one for one in run.accounts if group in one.groups]
    if not (commit and run.group(group).has_left and base.is_finished([group])):
        return None
    is_busy = any(effect.number > commit.number for account in accounts for effect in account.effects)
    has_trouble = run.service.refused_commits or run.service.failures or run.service.exits or run.redelivery
    if is_busy or has_trouble or run.missing or run.is_unread([group]):
        return None
    if run.has_failed and not run.has_all_effects:
        return None  # nothing shows that its work was done
    committed = {other.place for other in run.group(group).commits}
    known = {row.record.event.place for row in base.rows[group]}
    is_widened = any(row.record.event.place not in known for row in run.rows[group])
    for row in run.rows[group]:
        if is_widened and row.deliveries and row.record.event.place not in committed:
            partition = run.partition_text(row.record.event)
            return violation(
                run,
                "uncommitted",
                group,
                row.deliveries[0],
                commit,
                run.group(group).moves[-1],
                harm=f"A restart processes all of {partition} again.",
                sentence=f"{run.group_text(group)} did all its work and left, but never committed that.",
                record=row.record,
            )
    return None
