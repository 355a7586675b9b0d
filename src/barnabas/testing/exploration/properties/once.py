"""Each effect happens once, in this run and after a restart.

At-least-once delivery allows a repeated effect, and a repeated call may be idempotent. So a repetition needs
a failed test, unless the service uses transactions or nothing made it repeat.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from barnabas.testing.events import OLD_TIMESTAMPS, Event
from barnabas.testing.exploration.ledger import Account, Ledger
from barnabas.testing.exploration.properties.result import (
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
from barnabas.testing.kinds import CallFault


def check(run: Ledger, base: Ledger) -> Result:
    return combine(_observations(run, base))


def _observations(run: Ledger, base: Ledger) -> Iterator[Observation]:
    for account, expected in run.beside_base():
        if account.is_calls:
            yield _repeated_call(run, account, expected)
            yield _dead_letter_of_duplicate(run, base, account, expected)
        else:
            yield _in_transactions(run, base, account, expected)
        if account.count > expected.count or (run.redelivery and account.count < expected.count):
            yield Unknown(f"{run.name(account.sink)} may have got some twice, which the test may allow")
        else:
            yield Holds()
    for topic in run.surplus:
        if base.history.end.visible[topic]:
            yield _resent(run, base, topic) or _repeated_records(run, base, topic)
    for group in run.roles.groups:
        yield _last_offset(run, base, group)
        yield _uncommitted(run, base, group)
    yield _redelivered(run)


def _in_transactions(run: Ledger, base: Ledger, account: Account, expected: Account) -> Verdict | None:
    commit, name = run.last_commit(account.groups), run.name(account.sink)
    is_transactional = expected.effects and all(batch.transaction for batch in expected.effects)
    if not (commit and account.has_commits and is_transactional) or run.fault.spec.changes_input:
        return None
    commits = [*base.history.of("committed"), *run.history.of("committed")]
    if not any(other.transaction for other in commits if other.group in account.groups):
        cause, harm = "bypassed_transaction", f"A crash here writes records of {name} twice."
        evidence = f" outside the transaction that wrote {name}"
    elif account.count > expected.count and run.has_fixed_ratio(account) and not _has_more_input(run):
        cause, harm = "visible_twice", f"Consumers of {name} get records twice, despite transactions."
        evidence = f", and its transactions made {account.count} records visible instead of {expected.count}"
    else:
        return None
    return violation(
        run,
        cause,
        account.sink,
        run.redelivery,
        *run.history.of("transaction")[-1:],
        commit,
        harm=harm,
        sentence=f"{run.commit_text(commit)}{evidence}.",
        link=link_of(run, account),
        is_habit=cause == "bypassed_transaction",
    )


def _has_more_input(run: Ledger) -> bool:
    return not run.surplus.keys().isdisjoint(run.roles.inputs)


def _resent(run: Ledger, base: Ledger, topic: str) -> Verdict | None:
    """Records are stored again although their response was only late, and no input was delivered again."""
    stored = [batch for batch in run.after_hit("stored") if batch.topic == topic]
    is_late = run.fault.spec.only_delays and topic == run.fault.topic
    # A service with input in Kafka repeats output after any crash, so its test decides whether it may.
    is_allowed = any(account.sink == topic and account.has_commits for account in run.accounts)
    if not (stored and is_late) or run.redelivery or (is_allowed and not run.has_failed) or run.test_gave_up:
        return None
    # A producer on a timer writes more in a longer run, so only a record that is otherwise unique counts.
    before, now = base.history.records.get(topic, []), run.history.records.get(topic, [])
    are_distinct = len({(record.key, record.value) for record in before}) == len(before) > 0
    keys_before, keys_now = Counter(record.key for record in before), Counter(record.key for record in now)
    copies = Counter((record.key, record.value) for record in now)
    for key, value in stored[0].records:
        is_key_unique = keys_before[key] == 1 < len(before)
        is_key_repeated = keys_now[key] > keys_before[key] > 0 and (run.has_failed or is_key_unique)
        if (are_distinct and copies[key, value] > 1) or is_key_repeated:
            with_key = f" with key {key}" if key else ""
            return violation(
                run,
                "resent",
                topic,
                stored[0],
                next((batch for batch in stored[1:] if key in dict(batch.records)), None),
                harm=f"A record of {run.name(topic)}{with_key} is stored twice.",
                sentence="It was stored, and sent again when its response was late.",
                broader=("duplicates",),
            )
    return None


def _repeated_records(run: Ledger, base: Ledger, topic: str) -> Verdict | None:
    has_failed_elsewhere = run.history.of("refused", "call failed") and not run.history.on_topic(
        topic, "refused"
    )
    if has_failed_elsewhere and not (run.fault.spec.is_retried or run.redelivery):
        return None  # it may be a dead letter topic
    stored = [batch for batch in run.history.end.batches if batch.topic == topic]
    seen, pair = dict[tuple[str, str], Event](), stored[-1:]
    for batch in stored:
        if first := next((seen[record] for record in batch.records if record in seen), None):
            pair = [first, batch]
            break
        seen.update(dict.fromkeys(batch.records, batch))
    if run.redelivery:
        advice = "Its input came again, so make the effect idempotent or use transactions."
    elif any(batch.producer == "idempotent" for batch in stored):
        advice = (
            "The producer is idempotent, so the application sent them again. Leave retries to the client."
        )
    else:
        advice = "Turn on enable.idempotence."
    has_expired = run.fault.method == "restart" and any(batch.detail == OLD_TIMESTAMPS for batch in stored)
    return violation(
        run,
        "expired_producer" if has_expired else "duplicates",
        topic,
        run.redelivery,
        *pair,
        harm=f"Records of {run.name(topic)} were stored twice.",
        sentence=f"It has {run.history.end.visible[topic]} instead of {base.history.end.visible[topic]}.",
        advice="" if has_expired else f"{advice} If duplicates are allowed, let the test allow them.",
        is_from_test=True,
    )


def _repeated_call(run: Ledger, account: Account, expected: Account) -> Verdict | None:
    repeated = (account.shapes - expected.shapes).keys() & expected.shapes.keys()
    unanswered = run.history.first("call unanswered")
    has_reason = run.redelivery or unanswered or run.history.of("call failed", "refused")
    is_some_missing = bool(expected.shapes - account.shapes)
    if not (repeated and has_reason) or account.count <= expected.count:
        return None
    if is_some_missing and account.failures:
        return None
    again = run.redelivery
    row = next((row for row in account.rows if again in row.deliveries[1:]), None)
    if unanswered:
        why = "The server handled a call whose response was lost"
    else:
        why = "Its input came again" if again else "A later step failed"
    return violation(
        run,
        "duplicates",
        account.sink,
        unanswered,
        run.history.first("exited"),
        again,
        run.last_commit(account.groups),
        harm=f"{capitalised(run.effect_text(account, row))} takes effect twice.",
        sentence=f"{why}, the service made {account.count} calls instead of {expected.count}, "
        "and the test failed.",
        calls=frozenset(call.detail for call in account.effects if call.count in repeated),
        record=row.record if row else None,
        broader=("redelivery",),
        is_from_test=True,
    )


def _dead_letter_of_duplicate(
    run: Ledger, base: Ledger, account: Account, expected: Account
) -> Verdict | None:
    """A record that is done comes again, fails each retry as at a unique key, and becomes a dead letter.

    A service that means to set duplicates aside does not retry them.
    """
    again = run.redelivery
    if not again or issubclass(run.fault.spec, CallFault) or run.history.of("refused", "unreachable"):
        return None
    if not account.failures or account.failures[0].number < again.number or account.count < expected.count:
        return None
    consumed = {commit.topic for commit in run.history.end.commits if commit.group in account.groups}
    letters = {
        (record.key, record.value): record.event
        for topic in run.surplus
        if topic not in consumed and not base.history.end.visible[topic]
        for record in reversed(run.history.records.get(topic, ()))
    }
    for row in account.rows:
        if not (letter := letters.get((row.record.key, row.record.value))):
            continue
        failures = [call for call in account.failures if call.number < letter.number]
        if failures and any(
            failures[0].number < sent.number < failures[-1].number for sent in row.deliveries
        ):
            return violation(
                run,
                "redelivery",
                row.record.event.topic,
                account.effects[0],
                again,
                failures[-1],
                letter,
                harm=f"A record that is done, {run.record_text(row.record)}, becomes a dead letter in "
                f"{run.name(letter.topic)} when it comes again.",
                sentence=f"Its call to {account.sink} succeeded at first. After the redelivery it failed at "
                "each attempt, although no fault hit a call.",
                advice="Skip a record that is already stored, or make the call idempotent with an upsert.",
                record=row.record,
            )
    return None


def _redelivered(run: Ledger) -> Verdict | None:
    """Input came again, so an effect that the ledger cannot see may have happened twice."""
    again = run.redelivery
    if not again or run.fault.spec.is_retried or again.topic not in run.roles.readers:
        return None
    is_retry = run.history.of("refused", "call failed", "call unanswered")
    if is_retry and (run.roles.targets or any(map(run.may_be_diverted, run.accounts))):
        return None
    groups = run.roles.readers[again.topic]
    return violation(
        run,
        "redelivery",
        again.topic,
        again,
        run.last_commit(groups),
        harm=f"The result is wrong when records of {run.name(again.topic)} come again.",
        sentence=f"{run.group_text(min(groups))} was sent {run.partition_text(again)} again from offset "
        f"{again.offset}, committed all of it, and the test failed.",
        is_from_test=True,
    )


def _has_left(run: Ledger, group: str) -> bool:
    last = run.history.last_move(group)
    return last is not None and last.kind == "left"


def _one_short(run: Ledger, group: str) -> Event | None:
    """Return a group's last commit if it left with each partition's last record done but not committed.

    A service that merely stopped before its last commit made the one before it earlier, or made its first
    commit beyond its first record.
    """
    starts = {sent.place: sent.number for sent in reversed(run.history.of("delivered"))}
    commits: dict[tuple[tuple[str, int], int], Event] = {}
    for commit in run.history.of("committed"):
        if commit.group == group and commit.number > starts.get(commit.place, commit.number):
            commits.setdefault((commit.place, commit.offset), commit)
    offsets = dict(commits.keys())
    if not (commits and _has_left(run, group)):
        return None
    if any(offset != run.history.end.ends.get(place, 0) - 1 for place, offset in offsets.items()):
        return None
    last, count = list(commits.values())[-1], run.base.input_count([group])
    outputs = [pair for pair in run.beside_base() if group in pair[0].groups and not pair[0].is_calls]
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
        run.history.last_move(group),
        harm=f"Each restart processes {run.partition_text(commit)} at {commit.offset} again.",
        sentence=f"{run.group_text(group)} left with the offset of that record committed, and not the next.",
        is_habit=True,
    )


def _uncommitted(run: Ledger, base: Ledger, group: str) -> Verdict | None:
    """A group commits after its last effect and leaves, but has never committed one of its partitions."""
    commit, accounts = run.last_commit([group]), [one for one in run.accounts if group in one.groups]
    if not (commit and _has_left(run, group) and base.is_finished([group])):
        return None
    is_busy = any(effect.number > commit.number for account in accounts for effect in account.effects)
    has_trouble = run.history.of("commit refused", "refused", "call failed", "exited") or run.redelivery
    if is_busy or has_trouble or run.missing or run.is_unread([group]):
        return None
    if run.has_failed and all(account.is_calls for account in accounts):
        return None  # nothing shows that its work was done
    committed = {other.place for other in run.history.end.commits if other.group == group}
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
                run.history.last_move(group),
                harm=f"A restart processes all of {partition} again.",
                sentence=f"{run.group_text(group)} did all its work and left, but never committed that.",
                record=row.record,
            )
    return None
