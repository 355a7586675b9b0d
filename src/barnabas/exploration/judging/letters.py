"""Says which records a service set aside after a failure, in a dead letter topic or an error table."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from barnabas.exploration.judging.ledger import Ledger


def _copies(run: Ledger, topic: str) -> set[tuple[str, str]]:
    known = [record for name in run.roles.inputs for record in run.topic(name).records]
    known += (record for refused in run.history.refusals.values() for record in refused)
    keys, values = {record.key for record in known} - {""}, {record.value for record in known}
    records = run.topic(topic).records
    return {(record.key, record.value) for record in records if record.key in keys or record.value in values}


def _spare_tables(run: Ledger) -> list[tuple[str, str]]:
    return [found.norm.table for found in run.outcome.differences if found.new and not found.norm.is_written]


def dead_letters(run: Ledger) -> dict[str, list[str]]:
    """Map the name of each dead letter topic or error table to the record keys of its dead letters.

    An output record or table row is a dead letter if two things hold:

    - It has the key or value of an input record, or of a record that the broker refused.
    - The service did not write it in the run without a fault.

    A topic that the service itself consumes is a retry topic, and is left out. The result is empty if none of
    the service's Kafka sends, database calls or HTTP calls failed.
    """
    if not run.service.failures:
        return {}
    consumed = {commit.topic for group in run.roles.groups for commit in run.group(group).commits}
    found = {}
    for topic, count in run.surplus.items():
        usual, copies = _copies(run.base, topic), _copies(run, topic)
        if topic in consumed or (run.base.topic(topic).count and run.redelivery):
            continue
        found[run.name(topic)] = [key for key, _ in copies - usual][
            : min(count, max(0, len(copies) - len(usual)))
        ]
    for quote in run.outcome.quotes:
        keys = [key for key, _ in quote.records]
        if (quote.target, quote.table) in _spare_tables(run):
            found[quote.table] = keys
        elif run.name(quote.topic) in found and not run.base.topic(quote.topic).count:
            found[run.name(quote.topic)] = max(keys, found[run.name(quote.topic)], key=len)
    return {place: keys for place, keys in found.items() if keys}


def detours(run: Ledger) -> set[str]:
    """Return the topics and tables to which the service may have diverted input that it failed to process.

    Examples are a retry topic and an error table. A topic counts if it has more records than in the run
    without a fault. A table counts if it has new rows, although the service normally does not write to it. A
    table is returned as "table NAME".

    There is one exception, for a topic or table that the service normally does not write to. It is left out
    if exploration searched its content, and found no reference to any input record.
    """
    unrelated = [quote for quote in run.outcome.quotes if not quote.count]
    topics = run.surplus.keys() - {
        quote.topic for quote in unrelated if not run.base.topic(quote.topic).count
    }
    tables = set(_spare_tables(run)) - {(quote.target, quote.table) for quote in unrelated}
    return topics | {f"table {name}" for _, name in tables}
