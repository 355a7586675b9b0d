"""What an offset reset does in one partition: how many offsets the group skips, and how many it reads again.

A consumer group has finished exactly the offsets below its commit. A share group may have finished any after
its start offset too, and the protocol reports only how many are left. The effect then has bounds.
"""

from typing import NamedTuple


class Count(NamedTuple):
    """A number that is known to be from `least` to `most`."""

    least: int = 0
    most: int = 0

    def __str__(self) -> str:
        return f"{self.most:,}" if self.least == self.most else f"{self.least:,} to {self.most:,}"

    def plus(self, other: Count) -> Count:
        return Count(self.least + other.least, self.most + other.most)


class Effect(NamedTuple):
    skipped: Count = Count()
    repeated: Count = Count()

    def __str__(self) -> str:
        parts = (("skips", self.skipped), ("repeats", self.repeated))
        return ", ".join(f"{verb} {count}" for verb, count in parts if count.most) or "none"

    def plus(self, other: Effect) -> Effect:
        return Effect(self.skipped.plus(other.skipped), self.repeated.plus(other.repeated))


def effect_of(old: int, new: int, held: range, finished: Count) -> Effect:
    """Return the effect of a move from `old` to `new`, on the offsets that the log holds.

    Args:
        new: within `held`, or at its end.
        finished: how many offsets at or after `old` the group has finished.
    """
    deleted = max(0, held.start - old)
    passed, rest = max(0, new - max(old, held.start)), max(0, held.stop - max(old, new))
    behind = max(0, old - new)

    def finished_among(length: int, others: int) -> Count:
        return Count(min(length, max(0, finished.least - others)), min(length, finished.most))

    among_passed, among_rest = finished_among(passed, deleted + rest), finished_among(rest, deleted + passed)
    return Effect(
        Count(passed - among_passed.most, passed - among_passed.least), among_rest.plus(Count(behind, behind))
    )
