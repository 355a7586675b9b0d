"""Checks that the output for each key is in one partition, in the order of its input."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from barnabas.exploration.judging.entries import Nature
from barnabas.exploration.judging.ledger import Account, Ledger
from barnabas.exploration.judging.linking import by_key, rows_by_key
from barnabas.exploration.judging.properties.result import (
    Holds,
    Observation,
    Result,
    Unknown,
    capitalised,
    combine,
    violation,
)
from barnabas.exploration.observing.history import Record


def check(run: Ledger, base: Ledger) -> Result:
    # Which sinks show order differs, so a fault at one of them is not left in doubt by the others.
    observations = {account.sink: _check_account(run, base, account) for account in run.outputs}
    if run.disturbance.topic in observations:
        return combine(
            seen
            for sink, seen in observations.items()
            if sink == run.disturbance.topic or not isinstance(seen, Unknown)
        )
    return combine(observations.values())


def _check_account(run: Ledger, base: Ledger, account: Account) -> Observation:
    if run.disturbance.nature is Nature.INPUT and run.disturbance.topic == account.sink:
        return _across_partitions(run, base, account.sink)
    if not account.has_commits or not any(row.due for row in account.rows):
        return Unknown(f"the keys of {run.name(account.sink)} do not show which input each record is for")
    if run.may_be_diverted(account):
        return Unknown("some records went another way, and a retry topic reorders by design", applies=False)
    return _within_keys(run, base, account)


def _within_keys(run: Ledger, base: Ledger, account: Account) -> Observation:
    records = run.topic(account.sink).updates
    last_stored = {(record.key, record.value): _position(record) for record in records}
    for key, rows in rows_by_key(row for row in account.rows if row.effects).items():
        for earlier, later in pairwise(rows):
            late, early = earlier.effects[-1], later.effects[0]
            if _position(late) < _position(early):
                continue
            # A redelivery repairs the order, if it gets that far.
            is_redelivered = len(earlier.deliveries) > 1 or len(later.deliveries) > 1
            if is_redelivered and not (
                later.commit and last_stored[key, early.value] < last_stored[key, late.value]
            ):
                continue
            return violation(
                run,
                "reordered",
                account.sink,
                *earlier.deliveries[:1],
                *(failure.event for failure in earlier.failures[:1]),
                early.event,
                late.event,
                harm=f"An older record of {run.name(account.sink)} overwrites a newer one with key {key}.",
                sentence=f"{capitalised(run.effect_text(account, earlier))} was stored after that for "
                f"offset {later.record.offset}.",
                record=earlier.record,
            )
    known = {record.value for record in (*records, *base.topic(account.sink).updates)}
    if any(failure.value not in known for row in account.rows for failure in row.failures):
        return Unknown("the values differ at each attempt, so their order is unknown")
    return Holds()


def _position(record: Record) -> tuple[int, int]:
    return record.event.number, record.offset


def keyed_output(run: Ledger, topic: str) -> dict[str, list[Record]]:
    """Group the records of an output topic by key.

    A record without a key gets the key of the input record at the same position, provided that the input is
    in one partition and has as many records as the output. Otherwise it is left out.
    """
    outputs = run.topic(topic).updates
    sources = run.roles.topics_of(run.roles.outputs.get(topic, ()))
    inputs = [record for source in sources for record in run.topic(source).updates]
    expected = [record.value for record in run.base.topic(topic).updates]
    if len({record.event.place for record in inputs}) == 1 and len(inputs) == len(outputs) == len(expected):
        # One request writes partitions in any order.
        if {record.value for record in outputs} == set(expected):
            rank = {value: index for index, value in enumerate(expected)}
            outputs = sorted(outputs, key=lambda record: rank[record.value])
        pairs = zip(inputs, outputs, strict=True)
        outputs = [output._replace(key=output.key or source.key) for source, output in pairs]
    return by_key(record for record in outputs if record.key)


def _partitions(records: Sequence[Record]) -> list[int]:
    return sorted({record.event.partition for record in records})


def _across_partitions(run: Ledger, base: Ledger, topic: str) -> Observation:
    name, keyed = run.name(topic), keyed_output(run, topic)
    if any(len(_partitions(records)) > 1 for records in keyed_output(base, topic).values()):
        return Unknown(f"keys are spread over {name} without the fault too, which may be on purpose")
    for key, records in keyed.items():
        if len(numbers := _partitions(records)) > 1:
            return violation(
                run,
                "split_key",
                topic,
                *{record.event.partition: record.event for record in reversed(records)}.values(),
                harm=f"Consumers of {name} get the records for key {key} in any order.",
                sentence=f"They are in partitions {' and '.join(map(str, numbers))}.",
            )
    lacks_keys = not all(record.key for record in run.topic(topic).updates)
    if all(len(records) == 1 for records in keyed.values()):
        return Unknown(f"no key is known to be in {name} twice", applies=lacks_keys and bool(run.input_keys))
    if lacks_keys:
        return Unknown(f"{name} has records without a key, which may be together by chance", is_chance=True)
    return Holds()
