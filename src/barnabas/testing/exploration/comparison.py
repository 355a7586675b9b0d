"""A run with a fault beside a run without it, and the verdict that a rule draws from the two."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final

from barnabas.testing.events import Event
from barnabas.testing.exploration.fault import Fault
from barnabas.testing.exploration.history import NO_GROUP, History, Record
from barnabas.testing.exploration.links import Link
from barnabas.testing.kinds import REQUESTS

_JOIN_MS: Final = 2_000
"""A client that leaves sooner after its JoinGroup has given up, and has not waited for the broker."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """One thing that is wrong with a run.

    Attributes:
        cause: a key of `findings.CAUSES`.
        subject: the topic, group or API. Findings with the same cause and subject are reported as one.
        sentence: what happened, in the application's terms; empty if the history says nothing.
        events: the decisive ones, with their real names.
        link: the input topics, separated by `|`, and the output topic that it takes to be cause and effect.
        is_from_test: it rests on the failure of the test, and the history only explains that.
        advice: replaces the usual fix of the cause.
        broader: other causes whose acceptance covers it, because they once included it.
        record: the input record that it is about, if that is known.
        histories: of the run, and of the run without a fault.
    """

    cause: str
    subject: str
    sentence: str = ""
    events: Sequence[Event] = ()
    link: tuple[str, str] | None = None
    is_from_test: bool = False
    advice: str = ""
    broader: tuple[str, ...] = ()
    record: Record | None = None
    histories: tuple[History, ...] = ()


@dataclass(frozen=True)
class Comparison:
    """The history of a run that a fault hit, and that of the same test without a fault."""

    fault: Fault
    run: History
    base: History
    has_failed: bool
    _links: dict[str, Link] = field(default_factory=dict)

    @cached_property
    def hit(self) -> Event | None:
        return next(iter(self.run.of("fault")), None)

    def link(self, topic: str) -> Link:
        if topic not in self._links:
            self._links[topic] = Link(self.run, self.base, topic)
        return self._links[topic]

    def verdict(
        self, cause: str, subject: str, sentence: str, *decisive: Event | None, **rest: Any
    ) -> Verdict:
        numbers = sorted({one.number for one in (self.hit, *decisive) if one})
        events = [self.run.recorded[number] for number in numbers]
        histories = self.run, self.base
        return Verdict(
            cause=cause, subject=subject, sentence=sentence, events=events, histories=histories, **rest
        )

    def name(self, general: str) -> str:
        """Return the real name of a topic or group."""
        return self.run.names.get(general) or self.base.names.get(general, general)

    def group(self, name: str) -> str:
        return "A consumer" if name == NO_GROUP else f"Group {self.name(name)}"

    def place(self, event: Event) -> str:
        return f"{self.name(event.topic)}-{event.partition}"

    def committed(self, commit: Event) -> str:
        return f"{self.group(commit.group)} committed {self.place(commit)} up to {commit.offset}"

    def named(self, record: Record) -> str:
        where = f"{self.place(record.event)} at {record.offset}"
        return f"key {record.key} ({where})" if record.key else where

    def after_hit(self, *kinds: Any) -> list[Event]:
        return [one for one in self.run.of(*kinds) if not self.hit or one.number > self.hit.number]

    def last_commit(self, groups: Collection[str], before: Event | None = None) -> Event | None:
        commits = (one for one in self.run.end.commits[::-1] if not before or one.number < before.number)
        return next((one for one in commits if one.group in groups), None)

    def sources_of(self, topic: str) -> tuple[str, str]:
        """Return the `link` of a verdict about an output topic: all that its groups read from outside."""
        inputs = self.base.inputs(self.base.outputs[topic])
        return "|".join([one for one in inputs if one not in self.base.outputs] or inputs), topic

    def is_unread(self, groups: Collection[str]) -> bool:
        return any(
            self.run.end.received[one] < self.base.end.received[one] for one in self.base.inputs(groups)
        )

    def is_finished(self, groups: Collection[str]) -> bool:
        """Whether the groups were sent as much input as without the fault, and committed all of it."""
        return (
            bool(groups)
            and all(group in self.run.committers for group in groups)
            and not self.run.end.has_open_input(groups)
            and not self.is_unread(groups)
        )

    @cached_property
    def surplus(self) -> dict[str, int]:
        """The topics with more records than without the fault, as a dead letter or retry topic has."""
        return dict(self.run.end.visible - self.base.end.visible)

    @cached_property
    def missing(self) -> dict[str, int]:
        return dict(self.base.end.visible - self.run.end.visible)

    def is_diverted(self, topic: str) -> bool:
        return bool(self.surplus.keys() - {topic})

    def has_fixed_ratio(self, topic: str) -> bool:
        """Whether each input seems to give the same output. An aggregate's count depends on timing."""
        inputs = self.base.input_count(self.base.outputs.get(topic, ()))
        return "changelog" not in topic and inputs > 0 and self.base.end.visible[topic] % inputs == 0

    def committed_count(self, groups: Collection[str]) -> int:
        """Return how many offsets the groups committed, from the first that they were sent."""
        starts = {one.place: one.offset for one in self.run.of("delivered")[::-1]}
        ends = {one.place: one.offset for one in self.run.end.commits if one.group in groups}
        return sum(end - starts[place] for place, end in ends.items() if place in starts)

    @cached_property
    def redelivery(self) -> Event | None:
        """The first redelivery of the test's input after the fault, unless the test causes as many itself."""
        own = [one for one in self.base.redeliveries if one.topic in self.base.sources]
        again = [one for one in self.run.redeliveries if one.topic in self.base.sources]
        later = [one for one in again if not self.hit or one.number > self.hit.number]
        return min(later, key=lambda one: one.number, default=None) if len(again) > len(own) else None

    @cached_property
    def services(self) -> list[str]:
        """The groups that read the test's input, or write output."""
        groups = {group for topic in self.base.sources for group in self.base.readers[topic]}
        return sorted(groups.union(*self.base.outputs.values()))

    @cached_property
    def waiting_group(self) -> str | None:
        """A group whose JoinGroup gets no response after a fault in a request, unless output is duplicated.

        If a client comes back with a new member id, the broker waits for the old one's session timeout.
        """
        if self.fault.kind != REQUESTS or self.surplus:
            return None
        requests = [one for one in self.after_hit("request") if one.detail in ("JoinGroup", "SyncGroup")]
        for group, last in {one.group: one for one in requests}.items():
            later = (one for one in self.run.events[last.number + 1 :] if one.group in (group, ""))
            end = next(
                (one for one in later if one.kind in ("left", "ended") or one.detail == "JoinGroup"), None
            )
            if last.detail == "JoinGroup" and end and end.time_ms - last.time_ms > _JOIN_MS:
                return group
        return None

    def departure(self, group: str) -> Event | None:
        """Return the event with which a group left after the fault, if it never joined again."""
        last = self.run.last_move(group)
        return last if last and last.kind == "left" and self.hit and last.number > self.hit.number else None


def comparisons(
    fault: Fault, runs: Sequence[History], baselines: Sequence[History], *, has_failed: bool
) -> list[list[Comparison]]:
    """Compare each history that a fault hit with those that may be of the same test without it.

    A command can start many brokers. The list of a history that is incomplete, or has no partner, is empty.
    """
    results = []
    for run in (
        one for one in runs if one.of("fault") or (not fault.is_injected and fault.topic in one.names)
    ):
        found = [
            one for one in baselines if one.fixture == run.fixture and len(one.events) > len(one.of("ended"))
        ]
        found = [one for one in found if one.readers == run.readers] or found
        found = [one for one in found if one.end.received == run.end.received] or found
        is_whole = not any(one.of("truncated") for one in (run, *found))
        results.append([Comparison(fault, run, base, has_failed) for base in found if is_whole])
    return results
