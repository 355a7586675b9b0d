"""Finds lost and duplicated work by comparing tables and HTTP requests with those of fault-free runs.

A missing row is a loss. A second equal row is a duplicate, and so is a number that overshot its expected
value, such as a balance that was credited twice. A correct service may leave other differences, such as a
higher retry count, so those are reported as bugs only if the test fails.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from barnabas.exploration.judging import rows as ledger_rows
from barnabas.exploration.judging.entries import Nature
from barnabas.exploration.judging.ledger import Ledger
from barnabas.exploration.judging.norms import Change, Norm, Row, TableDifference
from barnabas.exploration.judging.properties.result import (
    Basis,
    Holds,
    Observation,
    Unknown,
    Verdict,
    violation,
)
from barnabas.testing.events import Event
from barnabas.testing.outcome.rows import Scalar

_COLUMNS_MAX: Final = 5
_VALUE_CHARS_MAX: Final = 40


class Harm(NamedTuple):
    """One wrong row of a database table, with the text that describes it in a bug report.

    `basis` says whether the row proves a bug by itself, or only if the test fails too.
    """

    norm: Norm
    row: Row
    text: str
    basis: Basis


def _value_text(value: Scalar) -> str:
    text = "null" if value is None else str(value)
    return text if len(text) <= _VALUE_CHARS_MAX else f"{text[:_VALUE_CHARS_MAX]}..."


def keys_in(run: Ledger, rows: Iterable[Row]) -> set[str]:
    """Return the keys of the Kafka input records that occur in these table rows.

    A key may be a whole value, or a segment of a URL path, as 7 is in `/orders/7`.
    """
    values = {
        part for row in rows for value in row.values() for part in (str(value), *re.split("[/?]", str(value)))
    }
    return run.input_keys & values


def row_text(run: Ledger, norm: Norm, row: Row, but: Sequence[str] = ()) -> str:
    noun = "request" if norm.is_requests else "row"
    shown = {column: value for column, value in row.items() if column not in but}
    if len(keys := keys_in(run, [shown])) == 1 and (but or input_of(run, row)):
        return f"the {noun} for {keys.pop()}"
    columns = [f"{column} {_value_text(value)}" for column, value in shown.items()]
    return f"the {noun} with {', '.join(columns[:_COLUMNS_MAX])}" if columns else f"a {noun}"


def input_of(run: Ledger, row: Row) -> ledger_rows.Row | None:
    """Return the Kafka input record whose key occurs in a table row, or None unless exactly one does."""
    keys = keys_in(run, [row])
    found = [entry for entry in run.inputs if entry.record.key in keys]
    return found[0] if len(found) == 1 else None


def change_text(run: Ledger, norm: Norm, change: Change, columns: Sequence[str]) -> str:
    values = ", and ".join(
        f"{column} {_value_text(change.actual[column])} instead of {_value_text(change.expected[column])}"
        for column in columns[:_COLUMNS_MAX]
    )
    return f"{norm.name}: {row_text(run, norm, change.expected, change.columns)} has {values}"


def _change_harm(run: Ledger, norm: Norm, change: Change, basis: Basis) -> Harm:
    return Harm(norm, change.expected, change_text(run, norm, change, change.columns), basis)


def _basis(run: Ledger, norm: Norm, row: Row) -> Basis:
    """Return whether a wrong table row proves a bug by itself, or only if the test fails too.

    Some tables vary even in a correct service, such as one with a row per batch. So the row is proof only in
    three cases: the table is the service's only output, the table normally gets at least one row per input
    record, or the row contains an input record's key.
    """
    is_only_effect = len(run.outcome.written) <= 1 and not run.outputs
    has_row_for_each = min(norm.written_count, len(set(norm.rows))) >= len(run.base.inputs)
    return Basis.FAULT if is_only_effect or has_row_for_each or keys_in(run, [row]) else Basis.FAILED_TEST


def _losses(run: Ledger, found: TableDifference) -> Iterator[Harm]:
    norm = found.norm
    # Requests that cannot be told apart may have been sent in larger batches.
    is_rebatched = norm.is_requests and bool(found.changed or len(set(norm.rows)) < len(norm.rows))
    for row in found.missing[:1]:
        others = f", with {len(found.missing) - 1} more" if found.missing[1:] else ""
        text = f"{norm.name}: {row_text(run, norm, row)} is missing{others}"
        yield Harm(norm, row, text, Basis.FAILED_TEST if is_rebatched else _basis(run, norm, row))
    for row in found.remaining[:1]:
        yield Harm(norm, row, f"{norm.name}: {row_text(run, norm, row)} is not deleted", Basis.FAULT)
    for change in found.changed:
        if not change.is_excess:
            is_untouched = change.actual == change.earlier
            yield _change_harm(run, norm, change, Basis.FAULT if is_untouched else Basis.FAILED_TEST)


def repetitions(run: Ledger, found: TableDifference) -> Iterator[Harm]:
    norm = found.norm
    for row in found.repeated[:1]:
        basis = Basis.FAULT if len(set(norm.rows)) == len(norm.rows) > 1 else _basis(run, norm, row)
        if norm.is_requests:
            basis = Basis.FAILED_TEST
        verb = "succeeded" if norm.is_requests else "is there"
        times = found.repeated.count(row)
        often = "once too often" if times == 1 else f"{times} times too often"
        yield Harm(norm, row, f"{norm.name}: {row_text(run, norm, row)} {verb} {often}", basis)
    for change in [change for change in found.changed if change.is_excess]:
        may_count_attempts = all(change.expected[column] in (None, 0, 1) for column in change.columns)
        basis = Basis.FAULT if change.earlier or norm.gains else _basis(run, norm, change.expected)
        yield _change_harm(
            run, norm, change, Basis.FAILED_TEST if may_count_attempts or norm.is_requests else basis
        )
    for row in found.new[:1]:
        yield Harm(norm, row, f"{norm.name}: {row_text(run, norm, row)} is unexpected", Basis.FAILED_TEST)


def _worst(tables: Iterable[Iterable[Harm]]) -> list[Harm]:
    """Pick the wrong row of each table that is the strongest evidence of a bug.

    Some wrong rows prove a bug by themselves. Others count only if the test fails too. Rows of the first kind
    are preferred, and come first in the result.
    """

    def needs_test(harm: Harm) -> bool:
        return harm.basis is Basis.FAILED_TEST

    worst = (min(harms, key=needs_test, default=None) for harms in tables)
    return sorted(filter(None, worst), key=needs_test)


def _verdict(run: Ledger, cause: str, harm: Harm, sentence: str) -> Verdict:
    entry, service = input_of(run, harm.row), run.service
    return violation(
        run,
        cause,
        harm.norm.observer,
        *(entry.deliveries[:1] if entry else ()),
        *service.failures[:1],
        *service.exits[:1],
        run.redelivery,
        entry.commit if entry else None,
        run.last_commit(run.committers),
        *(service.failed_calls[-1:] if cause == "lost" else ()),
        harm=f"{harm.text}.",
        sentence=sentence,
        link=("|".join(run.roles.topics_of(run.roles.groups)), harm.norm.observer),
        table=harm.norm.name,
        record=entry.record if entry else None,
        basis=harm.basis,
    )


def _trouble(run: Ledger) -> str:
    """Describe the failure that the service experienced, such as "a restart", for a report."""
    if run.service.failed_calls:
        return "a call had failed"
    if run.service.exits:
        return "a restart"
    if run.service.lost_responses:
        return "a response was lost"
    return "a send was refused" if run.service.refusals else "the fault"


def _is_set_aside(run: Ledger, found: TableDifference) -> bool:
    """Whether every row that a table lacks is explained by a dead letter."""
    keys = max(run.dead_letters.values(), key=len, default=[])
    others = Counter(row.record.key for row in run.inputs) - Counter(keys)
    for row in found.lacking if others else ():
        if own := keys_in(run, [row]):
            if own <= others.keys():  # it may be the row of a record that is no dead letter
                return False
        elif row not in found.missing or run.service.lost_responses:
            return False
    rows_per_record = math.ceil(found.norm.written_count / max(1, len(run.base.inputs)))
    return len(found.lacking) <= len(keys) * rows_per_record


def loss(run: Ledger) -> Iterator[Observation]:
    outcome = run.outcome
    if not (harms := _worst(_losses(run, found) for found in outcome.differences)):
        yield Holds() if outcome.written else None
        return
    commits = [row.commit for group in run.committers for row in run.rows[group] if row.commit]
    commit = max(commits, key=lambda event: event.number, default=None)
    if not (commit and outcome.final and run.is_finished(run.committers, before=outcome.final)):
        yield Unknown(f"{harms[0].text}, and no commit shows that the service had finished its work")
        return
    if run.dead_letters and all(_is_set_aside(run, found) for found in outcome.differences):
        yield Holds(f"what is missing went to {', '.join(run.dead_letters)}")
        return
    yield Unknown(harms[0].text)
    may_be_elsewhere = run.service.failures and run.detours - set(run.roles.outputs)
    if not (may_be_elsewhere or run.disturbance.nature is Nature.INPUT or run.service.unsettled):
        yield from (_lost(run, harm, commit) for harm in harms)


def _lost(run: Ledger, harm: Harm, commit: Event) -> Verdict:
    # A group that never commits would get its input again, and a usual output may have a dead letter.
    if len(run.committers) < len(run.roles.groups) or run.dead_letters:
        harm = harm._replace(basis=Basis.FAILED_TEST)
    sentence = f"{run.commit_text(commit)}, and had no input left to read after {_trouble(run)}."
    lost = _verdict(run, "lost", harm, sentence)
    if run.service.failed_calls and commit.number < run.service.failed_calls[0].number:
        sentence = f"{run.commit_text(commit)} before the call that failed."
        return replace(lost, cause="early_commit", sentence=sentence, merged=(lost,))
    return lost


def repetition(run: Ledger) -> Iterator[Observation]:
    outcome = run.outcome
    harms = _worst(repetitions(run, found) for found in outcome.differences if found.norm.is_written)
    if not harms:
        if outcome.doubt:
            yield Unknown(outcome.doubt)
        elif outcome.written:
            yield Holds()
        return
    yield Unknown(harms[0].text)
    if run.service.lost_responses and not run.service.exits:
        why = "The server handled a call whose response was lost"
    elif run.redelivery:
        why = "Its input came again"
    elif run.service.failures:
        why = "A later step failed"
    else:
        return
    for harm in harms if run.disturbance.nature is not Nature.INPUT and run.roles.groups else ():
        cause = "replayed" if run.is_replay(keys_in(run, [harm.row])) else "duplicates"
        ending = "the work took effect again" if harm.basis is Basis.FAULT else "the test failed"
        yield _verdict(run, cause, harm, f"{why}, and {ending}.")
