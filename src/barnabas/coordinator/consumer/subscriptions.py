"""Subscription counts of a consumer group, by topic, regex and preferred assignor.

They make it cheap to compute the group's overall subscription, and to preview the effect of one member's
change before anything is written.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from barnabas.coordinator.consumer.member import ConsumerGroupMember


class Counts:
    """A counter of names, in insertion order. Names with a count of zero are removed."""

    __slots__ = ("_counts",)

    def __init__(self, counts: dict[str, int] | None = None) -> None:
        self._counts = {} if counts is None else counts

    def add(self, name: str, step: int) -> None:
        count = self._counts.get(name, 0) + step
        if count > 0:
            self._counts[name] = count
        else:
            self._counts.pop(name, None)

    def add_all(self, names: Iterable[str], step: int) -> None:
        for name in names:
            self.add(name, step)

    def get(self, name: str) -> int:
        return self._counts.get(name, 0)

    def copy(self) -> Counts:
        return Counts(dict(self._counts))

    def values(self) -> Collection[int]:
        return self._counts.values()

    def most_frequent(self, candidates: Iterable[str]) -> str | None:
        """Return the candidate with the highest count, the first on a tie; None if all counts are zero."""
        best = None
        for name in candidates:
            if self.get(name) > (0 if best is None else self.get(best)):
                best = name
        return best

    def __contains__(self, name: object) -> bool:
        return name in self._counts

    def __iter__(self) -> Iterator[str]:
        return iter(self._counts)

    def __len__(self) -> int:
        return len(self._counts)


class Subscriptions:
    """How many members of a consumer group use each topic name, regex and preferred assignor.

    `by_regex` maps each topic to the number of regexes that match it.
    """

    __slots__ = ("assignors", "by_name", "by_regex", "regexes")

    def __init__(self) -> None:
        self.by_name = Counts()
        self.by_regex = Counts()
        self.regexes = Counts()
        self.assignors = Counts()

    @property
    def topics(self) -> Collection[str]:
        """All subscribed topics, whether they exist or not."""
        if not len(self.by_regex):
            return _Names(self.by_name)
        return _Names(self.by_name, self.by_regex)

    def copy(self) -> Subscriptions:
        made = Subscriptions()
        made.by_name = self.by_name.copy()
        made.by_regex = self.by_regex.copy()
        made.regexes = self.regexes.copy()
        made.assignors = self.assignors.copy()
        return made

    def count_member(self, before: ConsumerGroupMember | None, after: ConsumerGroupMember | None) -> None:
        """Update the counts for a member that changed, joined (`before` is None) or left (`after` is None).

        Topics matched by a regex are counted separately.
        """
        old_names = frozenset() if before is None else before.subscribed_topic_names
        new_names = frozenset() if after is None else after.subscribed_topic_names
        if old_names != new_names:
            self.by_name.add_all(old_names, -1)
            self.by_name.add_all(new_names, 1)
        if before is not None:
            if before.subscribed_topic_regex:
                self.regexes.add(before.subscribed_topic_regex, -1)
            if before.server_assignor is not None:
                self.assignors.add(before.server_assignor, -1)
        if after is not None:
            if after.subscribed_topic_regex:
                self.regexes.add(after.subscribed_topic_regex, 1)
            if after.server_assignor is not None:
                self.assignors.add(after.server_assignor, 1)

    def count_regex_topics(self, before: Iterable[str], after: Iterable[str]) -> None:
        self.by_regex.add_all(before, -1)
        self.by_regex.add_all(after, 1)

    def are_homogeneous(self, member_count: int) -> bool:
        """Whether all members name the same topics, or all use the same regex and name none."""
        if not len(self.regexes):
            alike = all(count == member_count for count in self.by_name.values())
            return alike and all(topic in self.by_name for topic in self.by_regex)
        if next(iter(self.regexes.values())) != member_count:
            return False
        return not len(self.by_name) and all(count == 1 for count in self.by_regex.values())


class _Names(Collection[str]):
    __slots__ = ("_counts",)

    def __init__(self, *counts: Counts) -> None:
        self._counts = counts

    def __contains__(self, name: object) -> bool:
        return any(name in counts for counts in self._counts)

    def __iter__(self) -> Iterator[str]:
        if len(self._counts) == 1:
            return iter(self._counts[0])
        return iter(set().union(*self._counts))

    def __len__(self) -> int:
        return len(self._counts[0]) if len(self._counts) == 1 else sum(1 for _ in self)
