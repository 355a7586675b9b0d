"""Tracks each input record of a test run, with its deliveries and the offset commit that covers it."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from barnabas.exploration.observing.history import History, Record
from barnabas.testing.events import Event


@dataclass(slots=True, eq=False)
class Row:
    """One input record of a test run, with its deliveries, its offset commit and the output that it caused.

    For a service that has no Kafka input, a row instead stands for one record that the service tried to send.

    Attributes:
        commit: the commit after which none of the service's groups would read the record again.
        count: the number of records that the row stands for. If a topic's individual records are unknown, one
            row covers a range of offsets that were delivered and committed together.
        due: how many output records this record causes in a run without a fault; None if output records
            cannot be matched to it.
        effects: the distinct output records that the broker stored for this record.
        failures: the output records for this record that the broker refused.
        may_be_merged: the service may have combined this record's output with other output of the same key,
            as an aggregation does. Missing output then does not prove a loss.
    """

    record: Record
    deliveries: Sequence[Event] = ()
    commit: Event | None = None
    count: int = 1
    due: int | None = None
    effects: list[Record] = field(default_factory=list)
    failures: list[Record] = field(default_factory=list)
    may_be_merged: bool = False

    @property
    def lacks_effect(self) -> bool:
        return len(self.effects) < (self.due or 0)

    @property
    def is_consumed(self) -> bool:
        """Whether the record was delivered and then committed."""
        return bool(self.commit and self.deliveries and self.deliveries[0].number < self.commit.number)


class _Partition:
    """One partition's deliveries, and the commits that advanced each group's offset in it."""

    def __init__(self) -> None:
        self.deliveries: list[Event] = []
        self.commits: defaultdict[str, list[Event]] = defaultdict(list)

    def commit_of(self, offset: int, groups: Collection[str]) -> Event | None:
        covering = []
        for group in groups:
            commits = self.commits[group]
            index = bisect_right(commits, offset, key=lambda commit: commit.offset)
            if index == len(commits):
                return None
            covering.append(commits[index])
        return max(covering, key=lambda commit: commit.number, default=None)

    def counted_rows(self, groups: Collection[str]) -> Iterator[Row]:
        """Yield the `Row`s of a partition for which the run recorded offsets, but no individual records.

        Each `Row` stands for a range of offsets that were always fetched together, and that `groups`
        committed together.
        """
        bounds = {offset for sent in self.deliveries for offset in (sent.offset, sent.end)}
        bounds.update(commit.offset for group in groups for commit in self.commits[group])
        waiting = sorted(self.deliveries, key=lambda sent: -sent.offset)
        covering: list[Event] = []
        for start, end in pairwise(sorted(bounds)):
            while waiting and waiting[-1].offset <= start:
                covering.append(waiting.pop())
            covering = sorted((sent for sent in covering if sent.end > start), key=lambda sent: sent.number)
            if covering:
                record = Record("", "", start, covering[0])
                yield Row(record, tuple(covering), self.commit_of(start, groups), end - start)


def has_records(history: History, topic: str) -> bool:
    """Whether a run's recorded events give the key and offset of every record of a topic.

    They do not if a fault inserted records into the topic, because that shifts the offsets of the others.
    """
    if topic not in history.records or history.on_topic(topic, "inserted"):
        return False
    return history.end.received[topic] <= len(history.records[topic]) or bool(history.of("transaction"))


def rows_of(history: History, topic: str, groups: Collection[str]) -> list[Row]:
    """Return a `Row` for each record of a topic, with its deliveries and its commit by `groups`."""
    partitions: defaultdict[tuple[int, int], _Partition] = defaultdict(_Partition)
    effective = {commit.number for commit in history.end.commits}
    events = history.on_topic(topic, "seeded", "stored", "delivered", "committed")
    topic_id = next((event.topic_id for event in events if event.topic_id), 0)
    for event in events:
        topic_id = event.topic_id or topic_id
        partition = partitions[topic_id, event.partition]
        if event.kind == "delivered":
            partition.deliveries.append(event)
        elif event.number in effective:
            commits = partition.commits[event.group]
            if not commits or event.offset > commits[-1].offset:
                commits.append(event)
    if not has_records(history, topic):
        return [row for partition in partitions.values() for row in partition.counted_rows(groups)]
    rows = []
    for record in history.records[topic]:
        commit = partitions[topic_id, record.event.partition].commit_of(record.offset, groups)
        rows.append(Row(record, history.deliveries(record), commit))
    return rows
