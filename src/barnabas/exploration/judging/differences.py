"""Lists how a run's records, rows and HTTP requests differ from those of a run without a fault."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Final

from barnabas.exploration.judging.entries import TopicEntry
from barnabas.exploration.judging.ledger import Ledger
from barnabas.exploration.judging.norms import TableDifference
from barnabas.exploration.judging.properties import copies
from barnabas.exploration.judging.properties.result import Difference, How
from barnabas.exploration.judging.properties.tables import change_text, keys_in, row_text
from barnabas.exploration.observing.history import Record
from barnabas.exploration.planning.fault import PROGRESS_KINDS
from barnabas.testing.outcome.tables import UNREADABLE
from barnabas.testing.value_hashes import field_hashes

_Identity = Callable[[Record], object]
_KEY: Final = attrgetter("key")
OLD_RECORDS: Final = (
    "Its records have timestamps that are over a day old. Retention by time counts from those timestamps, "
    "so it would delete the records early, or at once"
)


def differences_of(run: Ledger, set_aside: str) -> list[Difference]:
    """Return how a run's output differs from that of a run without a fault.

    The list is empty if the service may not have finished its work. There is one exception. If the fault
    wrote a backlog of extra input records, `copies.differences` checks the output, even if the service has
    not finished.

    Args:
        set_aside: a note such as "what is missing went to orders-dlq". Pass it if dead letters explain all
            missing output, and otherwise pass "". If there is a note, missing output is not reported. The
            note is appended to the text of each other difference.
    """
    if run.service.backlog:
        return _first_of_each(copies.differences(run))
    found = [difference for table in run.outcome.differences for difference in _of_table(run, table)]
    for topic in dict.fromkeys([*run.roles.outputs, *run.surplus]):
        found += _of_topic(run, topic)
    if run.fault.kind in PROGRESS_KINDS:  # other input may leave more, or other offsets, but never less
        shown = (How.MISSING, How.CHANGED) if run.has_failed else (How.MISSING,)
        found = [difference for difference in found if difference.how in shown]
    if set_aside:
        found = [
            difference._replace(text=f"{difference.text}; {set_aside}")
            for difference in found
            if not difference.is_lacking
        ]
    if run.has_failed and not (run.roles.groups or run.test_has_looked):  # a gateway may have answered 400
        found = [one._replace(may_be_reported=one.how is How.MISSING) for one in found]
    is_lacking = any(difference.is_lacking for difference in found)
    return _first_of_each(found) if _has_settled(run, is_lacking=is_lacking) else []


def uncompared(run: Ledger) -> dict[tuple[str, str], str]:
    """Map ("table" or "topic", name) to the reason why its content cannot be compared between runs."""
    reasons = {}
    for norm in run.base.history.norms:
        if not norm.is_steady:
            reasons["table", norm.name] = (
                "its rows differ between runs without a fault, or come without input"
            )
        elif UNREADABLE in norm.columns:
            reasons["table", norm.name] = "the database's user may write it, but cannot read all its rows"
    for topic in run.roles.outputs:
        if run.base.topic(topic).count and _identity(run, topic) in (None, _KEY):
            reasons["topic", topic] = "its values and their JSON fields differ between runs without a fault"
    return reasons


def _first_of_each(differences: Iterable[Difference]) -> list[Difference]:
    firsts: dict[tuple[str, ...], Difference] = {}
    for found in differences:
        firsts.setdefault((found.how, found.subject, found.table, found.column), found)
    return list(firsts.values())


def _has_settled(run: Ledger, *, is_lacking: bool) -> bool:
    if run.service.is_awaited or run.base.service.is_awaited:
        return run.service.is_settled
    if not is_lacking or run.is_finished(run.committers):
        return True
    # Where no commit marks the end without a fault either, only the test can.
    return not (run.has_failed or run.base.is_finished(run.committers))


def _of_table(run: Ledger, found: TableDifference) -> Iterator[Difference]:
    norm = found.norm
    repeat = How.REPLAYED if run.is_replay(keys_in(run, found.repeated)) else How.REPEATED
    for how, rows, words in (
        (How.MISSING, found.missing, "is missing"),
        (repeat, found.repeated, "is repeated"),
        (How.EXTRA, found.remaining, "is not deleted"),
        (How.EXTRA, found.new, "is unexpected"),
    ):
        if rows:
            others = f", with {len(rows) - 1} more" if rows[1:] else ""
            text = f"{norm.name}: {row_text(run, norm, rows[0])} {words}{others}"
            yield Difference(how, text, *norm.table, is_lacking=rows in (found.missing, found.remaining))
    for change in found.changed:
        for column in change.columns:
            text = change_text(run, norm, change, [column])
            yield Difference(How.CHANGED, text, *norm.table, column, is_lacking=not change.is_excess)
    if found.renumbered:
        text = f"{norm.name}: the same rows have other values of {found.renumbered}"
        yield Difference(How.CHANGED, text, *norm.table, found.renumbered)


def _by_steady_fields(usual: Sequence[Record], repeats: Sequence[Sequence[Record]]) -> list[_Identity]:
    """Return functions that pick the part of a record to compare, without the JSON fields that vary.

    A field varies if it differs between runs without a fault, as a timestamp does. `usual` has a topic's
    records from one such run, and `repeats` has them from each further run.

    Return an empty list if no field varies. Otherwise return two functions. The first picks the record's key
    and the stable fields of its value. The second picks only those fields. If a value has no stable field,
    both use the whole value instead.
    """
    first, *others = ([field_hashes(record.value) for record in records] for records in (usual, *repeats))
    varying = {
        name
        for name in set().union(*first)
        for other in others
        if Counter(fields.get(name) for fields in first) != Counter(fields.get(name) for fields in other)
    }

    def steady(record: Record) -> object:
        fields = frozenset(item for item in field_hashes(record.value).items() if item[0] not in varying)
        return fields or record.value

    return [lambda record: (record.key, steady(record)), steady] if varying else []


def _identity(run: Ledger, topic: str) -> _Identity | None:
    """Return a function that picks the part of a topic's records to compare between runs.

    The part must be the same in all runs without a fault. The key and value together are tried first. Smaller
    parts follow, down to the key alone. If there is only one run without a fault, it is enough that the part
    matches for one record of that run and one record of `run`.

    Return None if every part varies, or if some records were counted but not recorded individually.
    """
    now, usual = run.topic(topic), run.base.topic(topic)
    if len(now.records) < now.count or len(usual.records) < usual.count:
        return None  # some were only counted
    is_table = run.roles.is_table(topic)
    repeats = [TopicEntry(history, topic, is_table=is_table).records for history in run.base.history.repeats]
    identities: list[_Identity] = [attrgetter("key", "value"), attrgetter("value")]
    identities += [*_by_steady_fields(usual.records, repeats), _KEY]
    for identity in identities:
        expected = Counter(map(identity, usual.records))
        if repeats:
            is_steady = all(Counter(map(identity, records)) == expected for records in repeats)
        else:
            is_steady = not expected.keys().isdisjoint(map(identity, now.records))
        if is_steady:
            return identity
    return None


def _of_topic(run: Ledger, topic: str) -> Iterator[Difference]:
    now, usual, name = run.topic(topic), run.base.topic(topic), run.name(topic)
    if usual.count and (identity := _identity(run, topic)):
        expected, actual = (Counter(map(identity, entry.records)) for entry in (usual, now))
        absent, surplus = (expected - actual).total(), actual - expected
        new = sum(count for record, count in surplus.items() if record not in expected)
        changed = min(absent, new)
        missing, repeated, extra = absent - changed, surplus.total() - new, new - changed
    else:
        consumed = [row for account in run.outputs if account.sink == topic for row, _ in account.consumed]
        missing, changed = max(usual.count - now.count, sum(row.lacks_effect for row in consumed)), 0
        more = now.count + missing - usual.count
        repeated, extra = (more, 0) if usual.count else (0, more)
    keys = Counter(map(_KEY, now.records)) - Counter(map(_KEY, usual.records))
    for how, count, words in (
        (How.MISSING, missing, "missing"),
        (How.REPLAYED if run.is_replay(keys, topic) else How.REPEATED, repeated, "repeated"),
        (How.EXTRA, extra, "unexpected"),
        (How.CHANGED, changed, "with another key or value"),
    ):
        if count:
            text = f"{name}: {count} record(s) {words} ({usual.count} without a fault)"
            text += f". {OLD_RECORDS}" if now.has_old_timestamps else ""
            is_stale = how is How.CHANGED and run.has_failed and run.roles.is_table(topic)
            yield Difference(how, text, topic, is_lacking=how is How.MISSING or is_stale)
