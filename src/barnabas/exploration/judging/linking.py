"""Matches output records to the input records that caused them, by key.

A test may generate new keys in each run, so input and output are matched within one run. The run without a
fault shows how many output records to expect for each key.

If the two runs use different keys, their keys are paired in order of first appearance. For example, if the
third key of the run without a fault caused two output records, two are expected for this run's third key.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence

from barnabas.exploration.judging.rows import Row
from barnabas.exploration.observing.history import Record


def by_key(records: Iterable[Record]) -> dict[str, list[Record]]:
    found = defaultdict(list)
    for record in records:
        found[record.key].append(record)
    return dict(found)


def rows_by_key(rows: Iterable[Row]) -> dict[str, list[Row]]:
    found = defaultdict(list)
    for row in rows:
        found[row.record.key].append(row)
    return dict(found)


def _is_one_partition(rows: Iterable[Row]) -> bool:
    return len({row.record.event.place for row in rows}) == 1


def _due(rows: Sequence[Row], outputs: Sequence[Record]) -> int | None:
    due, rest = divmod(len(outputs), len(rows))
    return due if not rest and _is_one_partition(rows) else None


def link(
    rows: Sequence[Row], attempts: Sequence[Record], base_rows: Sequence[Row], base_outputs: Sequence[Record]
) -> None:
    """Match output to input by key, and set each input row's expected, stored and refused output.

    Args:
        attempts: the stored and the refused records of one output topic, in the order of time.
    """
    known, expected, attempts_by_key = rows_by_key(base_rows), by_key(base_outputs), by_key(attempts)
    dues = {key: _due(of_key, expected.get(key, ())) for key, of_key in known.items()}
    # In several partitions, random keys are written in another order in each run.
    has_positions = _is_one_partition([*rows, *base_rows]) or len(set(dues.values())) == 1
    for (key, of_key), key_in_position in zip(rows_by_key(rows).items(), known, strict=False):
        if not key or not (key in known or has_positions):
            continue
        twin = key if key in known else key_in_position
        if len(of_key) > len(known[twin]) or not _is_one_partition(of_key):
            continue
        for row in of_key:
            row.due = dues[twin]
        if due := dues[twin]:
            _link_key(of_key, due, attempts_by_key.get(key, []), [record.value for record in expected[twin]])


def _link_key(rows: Sequence[Row], due: int, attempts: Sequence[Record], expected: Sequence[str]) -> None:
    stored = [record for record in attempts if record.event.kind == "stored"]
    are_distinct = len(set(expected)) == len(expected)
    stored_count = len({record.value for record in stored}) if are_distinct else len(stored)
    if are_distinct and {record.value for record in attempts} <= set(expected):
        rank = {value: index for index, value in enumerate(expected)}
        slots = [rank[record.value] for record in attempts]
    else:
        lacking = due * sum(row.commit is not None for row in rows) - stored_count
        slots = _slots_in_order(attempts, lacking, are_distinct=are_distinct)
    filled = set()
    for record, slot in zip(attempts, slots, strict=True):
        row = rows[min(slot // due, len(rows) - 1)]
        if record.event.kind == "refused":
            row.failures.append(record)
        elif slot not in filled:  # a repeated output does not replace a lost one
            filled.add(slot)
            row.effects.append(record)
    numbers = [record.event.number for record in stored]
    is_complete = stored_count >= due * len(rows)
    for row in rows:
        if not (row.commit and row.deliveries):
            continue
        has_output = bisect_right(numbers, row.commit.number) > bisect_right(
            numbers, row.deliveries[0].number
        )
        is_delivered_once = all(sent.number > row.commit.number for sent in row.deliveries[1:])
        has_own_attempt = is_complete or (row.lacks_effect and bool(row.failures))
        row.may_be_merged = has_output and not (is_delivered_once and has_own_attempt)


def _slots_in_order(attempts: Sequence[Record], lacking: int, *, are_distinct: bool) -> list[int]:
    """Work out which attempts to send are retries of the same output record, using only their order.

    Return a number for each attempt. Attempts to send the same record get the same number.

    This is for values that differ in every run, such as values with a timestamp. A retry may then have a new
    value too, so the attempt after a refused one is normally taken to be its retry. For example, the attempts
    refused, stored, stored give [0, 0, 1].

    Args:
        attempts: the stored and the refused records of one key, in the order of time.
        lacking: how many expected records were never stored. Up to this many refused records are assumed not
            to have been retried, so with 1 the example gives [0, 1, 2].
        are_distinct: each output record normally has its own value, so an equal value means a retry.
    """
    last_stored = {record.value: record.event.number for record in attempts if record.event.kind == "stored"}
    slots, known, count = [], dict[str, int](), 0
    for record in attempts:
        if are_distinct and record.value in known:
            slots.append(known[record.value])
            continue
        slots.append(count)
        if record.event.kind == "refused":
            is_stored_later = last_stored.get(record.value, -1) > record.event.number
            if not (are_distinct and is_stored_later):
                if lacking <= 0:
                    continue
                lacking -= 1
        known[record.value] = count
        count += 1
    return slots
