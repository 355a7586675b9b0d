"""The released `Link`, which the rows of a ledger have replaced. Only the alias table leads here."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from typing import Any

from barnabas.exploration.judging.linking import by_key
from barnabas.exploration.observing.history import History, Record
from barnabas.testing.events import Event


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyFlow:
    """The records of one key in one run, each in the order of writing.

    Attributes:
        ratio: the output for each input without the fault; None if that is no whole number, or if the input
            is in several partitions.
        expected: the hashes of its output without the fault.
    """

    inputs: Sequence[Record]
    outputs: Sequence[Record]
    refused: Sequence[Record]
    ratio: int | None
    expected: Sequence[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Shortfall:
    """An input record that was committed before its output was stored.

    Attributes:
        deliveries: of the record, before the commit.
        refusal: the last one of its output before the commit.
        arrival: the output, if it came later.
        is_certain: False if the output may have been merged with that of the key's other records.
    """

    record: Record
    commit: Event
    deliveries: Sequence[Event]
    refusal: Record | None
    arrival: Record | None
    is_certain: bool


def _inputs(history: History, topics: Iterable[str]) -> dict[str, list[Record]]:
    records = [one for topic in topics for one in history.records.get(topic, ())]
    return by_key(sorted(records, key=lambda one: one.event.number))


def _ratio(inputs: Sequence[Record], outputs: Sequence[Record]) -> int | None:
    ratio, rest = divmod(len(outputs), len(inputs))
    return None if rest or len({one.event.place for one in inputs}) > 1 else ratio


class Link:
    """One output topic of a run, key by key.

    Attributes:
        flows: empty unless, without the fault, the topic has only keys of its groups' input.
    """

    def __init__(self, run: History, base: Any, topic: str) -> None:
        self._run, self._groups = run, base.outputs.get(topic, set())
        self.flows: list[KeyFlow] = []
        topics = [one for one in base.inputs(self._groups) if one != topic]
        sources = _inputs(base, (one for one in topics if one not in base.outputs)).keys() - {""}
        # Behind a topic that has other keys, such as a repartition topic, a commit says nothing about a key.
        for name in (topic, *(one for one in topics if one in base.outputs)):
            if not sources >= {one.key for one in base.records.get(name, ())} or name not in base.records:
                return
        if run.end.visible[topic] and topic not in run.records:
            return
        known, made, inputs = _inputs(base, topics), by_key(base.records[topic]), _inputs(run, topics)
        outputs, refused = by_key(run.records.get(topic, ())), by_key(run.refusals.get(topic, ()))
        ratios = {key: _ratio(records, made.get(key, ())) for key, records in known.items()}
        # In several partitions, random keys are written in another order in each run.
        places = {one.event.place for each in (known, inputs) for records in each.values() for one in records}
        has_positions = len(places) == 1 or len(set(ratios.values())) == 1
        for (key, records), in_position in zip(inputs.items(), known, strict=False):
            other = key if key in known else in_position
            is_alike = key in known or has_positions
            is_alike &= bool(key) and len(records) <= len(known[other]) and _ratio(records, ()) is not None
            self.flows.append(
                KeyFlow(
                    inputs=records,
                    outputs=outputs.get(key, ()),
                    refused=refused.get(key, ()),
                    ratio=ratios[other] if is_alike else None,
                    expected=[one.value for one in made.get(other, ())],
                )
            )
        self._commits: dict[tuple[str, int], list[tuple[list[int], list[Event]]]] = {}
        for place in places:
            self._commits[place] = []
            for group in self._groups & base.readers[place[0]]:
                commits = [one for one in run.end.commits if (one.group, one.place) == (group, place)]
                self._commits[place].append((list(accumulate((one.offset for one in commits), max)), commits))

    @property
    def is_complete(self) -> bool:
        """Whether every input record is known to give a certain amount of output, or none."""
        return bool(self.flows) and all(one.ratio is not None for one in self.flows)

    def _commit_of(self, record: Record) -> Event | None:
        """Return the commit after which none of the groups would read a record again."""
        found = []
        for offsets, commits in self._commits[record.event.place]:
            if (index := bisect_right(offsets, record.offset)) == len(commits):
                return None
            found.append(commits[index])
        return max(found, key=lambda one: one.number, default=None)

    def shortfalls(self) -> Iterator[Shortfall]:
        """Yield the first record of each key that was committed before its output was stored."""
        for flow in (one for one in self.flows if one.ratio):
            outputs = flow.outputs
            if len(set(flow.expected)) == len(flow.expected):  # a repeated output does not replace a lost one
                outputs = _firsts(outputs)
            numbers = [one.event.number for one in outputs]
            for position, record in enumerate(flow.inputs):
                if (commit := self._commit_of(record)) is None:
                    break
                # The output of a transaction takes effect with its offsets, whichever was sent first.
                count = len(numbers) if commit.transaction else bisect_left(numbers, commit.number)
                if count < (position + 1) * (flow.ratio or 0):
                    yield from self._shortfall(flow, outputs, position, commit, count)
                    break

    def _shortfall(
        self, flow: KeyFlow, outputs: Sequence[Record], position: int, commit: Event, count: int
    ) -> Iterator[Shortfall]:
        ratio = flow.ratio or 1
        stored = {one.value for one in outputs[:count]}
        refusals = [
            one for one in flow.refused if one.event.number < commit.number and one.value not in stored
        ]
        if refusals:  # the output of a later record may have taken its place in the count
            earlier = sum(one.event.number < refusals[-1].event.number for one in outputs)
            position = min(position, earlier // ratio)
        record = flow.inputs[position]
        if not (deliveries := [one for one in self._run.deliveries(record) if one.number < commit.number]):
            return
        has_all = len(outputs) >= ratio * len(flow.inputs)
        has_none = not any(deliveries[0].number < one.event.number for one in outputs[:count])
        yield Shortfall(
            record=record,
            commit=commit,
            deliveries=deliveries,
            refusal=refusals[-1] if refusals else None,
            arrival=outputs[count]
            if len(outputs) > count and (has_all or not (refusals or flow.inputs[1:]))
            else None,
            is_certain=has_none or (len(deliveries) == 1 and (has_all or bool(refusals))),
        )

    def overtaker(self, short: Shortfall) -> Record | None:
        """Return the output of the last record that a commit covers, if that came first."""
        for flow in self.flows:
            for position, record in enumerate(flow.inputs if flow.ratio else ()):
                if (record.event.place, record.offset + 1) == (short.commit.place, short.commit.offset):
                    done = [one for one in flow.outputs if one.event.number < short.commit.number]
                    is_done = len(done) >= (position + 1) * (flow.ratio or 0)
                    return done[-1] if is_done and record.key != short.record.key else None
        return None

    def disorders(self) -> Iterator[tuple[Record, Record, Record]]:
        """Yield an input record, its output, and the later record's output that was stored before that."""
        for flow in (one for one in self.flows if one.ratio and one.inputs[1:]):
            rank = {value: index for index, value in enumerate(flow.expected)}
            if len(rank) < len(flow.expected):
                continue
            if not rank.keys() >= {one.value for one in flow.outputs}:
                # Values that are new in every run have the order in which they were first sent.
                sent = sorted((*flow.refused, *flow.outputs), key=lambda one: one.event.number)
                rank = {one.value: index for index, one in enumerate(_firsts(sent))}
            last = flow.inputs[-1]
            if self._run.deliveries(flow.inputs[0])[1:] or self._run.deliveries(last)[1:]:
                # A redelivery repairs the order, if it gets that far.
                lasts = _firsts(flow.outputs[::-1])[::-1]
                if not (self._commit_of(last) and _inversion(lasts, rank)):
                    continue
            if pair := _inversion(_firsts(flow.outputs), rank):
                position = min(rank[pair[1].value] // (flow.ratio or 1), len(flow.inputs) - 1)
                yield flow.inputs[position], pair[1], pair[0]

    @property
    def shows_order(self) -> bool:
        """Whether the values are the same in every run, or a refused one was sent again as it was."""
        return all(
            {one.value for one in flow.refused} <= {*flow.expected, *(one.value for one in flow.outputs)}
            for flow in self.flows
        )


def _firsts(records: Sequence[Record]) -> list[Record]:
    firsts: dict[str, Record] = {}
    for record in records:
        firsts.setdefault(record.value, record)
    return list(firsts.values())


def _inversion(records: Sequence[Record], rank: dict[str, int]) -> tuple[Record, Record] | None:
    pairs = pairwise(records)
    return next(((one, after) for one, after in pairs if rank[one.value] > rank[after.value]), None)
