"""The released `Comparison`, which the ledger has replaced. Only the alias table leads here."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from barnabas.compat.links import Link
from barnabas.exploration.judging.ledger import Ledger
from barnabas.exploration.judging.properties.result import Verdict, violation
from barnabas.exploration.judging.verdicts import base_ledger, counterparts
from barnabas.exploration.observing.history import History
from barnabas.exploration.planning.fault import Fault
from barnabas.testing.events import Event
from barnabas.testing.kinds import REQUESTS


@dataclass(frozen=True)
class Comparison:
    """The history of a run that a fault hit, and that of the same test without a fault."""

    fault: Fault
    run: Any
    base: Any
    has_failed: bool
    _links: dict[str, Link] = field(default_factory=dict)

    @cached_property
    def ledger(self) -> Ledger:
        base = base_ledger(self.base)
        return Ledger(self.run, base.roles, self.fault, base, has_failed=self.has_failed)

    def link(self, topic: str) -> Link:
        if topic not in self._links:
            self._links[topic] = Link(self.run, self.base, topic)
        return self._links[topic]

    def verdict(
        self, cause: str, subject: str, sentence: str, *decisive: Event | None, **rest: Any
    ) -> Verdict:
        return violation(self.ledger, cause, subject, *decisive, sentence=sentence, **rest)

    def last_commit(self, groups: Collection[str], before: Event | None = None) -> Event | None:
        commits = (one for one in self.run.end.commits[::-1] if not before or one.number < before.number)
        return next((one for one in commits if one.group in groups), None)

    def sources_of(self, topic: str) -> tuple[str, str]:
        """Return the `link` of a verdict about an output topic: all that its groups read from outside."""
        inputs = self.base.inputs(self.base.outputs[topic])
        return "|".join([one for one in inputs if one not in self.base.outputs] or inputs), topic

    def is_diverted(self, topic: str) -> bool:
        return bool(self.ledger.surplus.keys() - {topic})

    def has_fixed_ratio(self, topic: str) -> bool:
        """Whether each input seems to give the same output. An aggregate's count depends on timing."""
        inputs = self.base.input_count(self.base.outputs.get(topic, ()))
        return bool(inputs > 0 and self.base.end.visible[topic] % inputs == 0)

    def committed_count(self, groups: Collection[str]) -> int:
        """Return how many offsets the groups committed, from the first that they were sent."""
        starts = {one.place: one.offset for one in self.run.of("delivered")[::-1]}
        ends = {one.place: one.offset for one in self.run.end.commits if one.group in groups}
        return sum(end - starts[place] for place, end in ends.items() if place in starts)

    @property
    def services(self) -> list[str]:
        return sorted(self.ledger.roles.groups)

    @property
    def waiting_group(self) -> str | None:
        return self.ledger.waiting_group if self.fault.kind == REQUESTS and not self.ledger.surplus else None


def comparisons(
    fault: Fault, runs: Sequence[History], baselines: Sequence[History], *, has_failed: bool
) -> list[list[Comparison]]:
    """Compare each history that a fault hit with those that may be of the same test without it.

    A command can start many brokers. The list of a history that is incomplete, or has no partner, is empty.
    """
    pairs = counterparts(fault, runs, baselines)
    return [[Comparison(fault, run, base, has_failed) for base in bases] for run, bases in pairs]
