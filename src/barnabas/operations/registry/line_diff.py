"""A line diff whose time is nearly linear, so that it can compare schemas of any size.

difflib's search takes quadratic time or more on indented JSON, where most lines repeat. This is a patience
diff: lines that occur once in both texts, such as field names, are matched first, and then the spans between.
"""

import difflib
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

_DEPTH_MAX: Final = 20
"""Each level of spans reads every line at most once. A span below the last level is shown as replaced."""

type _Pair = tuple[int, int]
"""The indexes of equal lines in the old and the new text."""


def unified_lines(old: Sequence[str], new: Sequence[str], context_lines: int) -> list[str]:
    """Return a unified diff without a header, and with a bare @@ between hunks; nothing for equal texts."""
    lines = []
    for hunk in _Matcher(old, new).get_grouped_opcodes(context_lines):
        lines.append("@@")
        for action, old_start, old_end, new_start, new_end in hunk:
            mark = " " if action == "equal" else "-"
            lines += [mark + line for line in old[old_start:old_end]]
            if action != "equal":
                lines += [f"+{line}" for line in new[new_start:new_end]]
    return lines[1:]


class _Matcher(difflib.SequenceMatcher[str]):
    """difflib groups the changes into hunks; only its search for equal lines is replaced."""

    def __init__(self, old: Sequence[str], new: Sequence[str]) -> None:
        super().__init__(None, old, new)
        self._old, self._new = old, new

    def get_matching_blocks(self) -> list[difflib.Match]:
        blocks = [difflib.Match(0, 0, 0)]
        for old_at, new_at in self._pairs(range(len(self._old)), range(len(self._new)), 0):
            last = blocks[-1]
            if (last.a + last.size, last.b + last.size) == (old_at, new_at):
                blocks[-1] = difflib.Match(last.a, last.b, last.size + 1)
            else:
                blocks.append(difflib.Match(old_at, new_at, 1))
        return [*blocks, difflib.Match(len(self._old), len(self._new), 0)]

    def _pairs(self, old: range, new: range, depth: int) -> Iterator[_Pair]:
        """Yield the matched lines of two spans in order."""
        head = self._equal_lines(old, new)
        tail = self._equal_lines(old[head:][::-1], new[head:][::-1])
        yield from zip(old[:head], new[:head], strict=True)
        old_start, new_start, old_end, new_end = (
            old.start + head,
            new.start + head,
            old.stop - tail,
            new.stop - tail,
        )
        if depth < _DEPTH_MAX and (
            anchors := self._anchors(range(old_start, old_end), range(new_start, new_end))
        ):
            for old_at, new_at in anchors:
                yield from self._pairs(range(old_start, old_at), range(new_start, new_at), depth + 1)
                yield old_at, new_at
                old_start, new_start = old_at + 1, new_at + 1
            yield from self._pairs(range(old_start, old_end), range(new_start, new_end), depth + 1)
        yield from zip(range(old_end, old.stop), range(new_end, new.stop), strict=True)

    def _equal_lines(self, old: range, new: range) -> int:
        """Return how many lines are equal at the start of two spans."""
        for count, (old_at, new_at) in enumerate(zip(old, new, strict=False)):
            if self._old[old_at] != self._new[new_at]:
                return count
        return min(len(old), len(new))

    def _anchors(self, old: range, new: range) -> list[_Pair]:
        """Match the lines that occur once in each span, or else each line's occurrences in their order."""
        in_old, in_new = _indexes(self._old, old), _indexes(self._new, new)
        shared = [(indexes, in_new[line]) for line, indexes in in_old.items() if line in in_new]
        unique = [(one, other) for one, other in shared if len(one) == len(other) == 1]
        pairs = (pair for one, other in unique or shared for pair in zip(one, other, strict=False))
        return _longest_ascending(sorted(pairs))


def _indexes(lines: Sequence[str], span: range) -> dict[str, list[int]]:
    found = defaultdict(list)
    for index in span:
        found[lines[index]].append(index)
    return found


def _longest_ascending(pairs: Sequence[_Pair]) -> list[_Pair]:
    """Return the most pairs whose second indexes ascend too, by patience sorting."""
    pile_tops: list[_Pair] = []
    previous: dict[_Pair, _Pair | None] = {}
    for pair in pairs:
        pile = bisect_left(pile_tops, pair[1], key=lambda top: top[1])
        previous[pair] = pile_tops[pile - 1] if pile else None
        pile_tops[pile : pile + 1] = [pair]
    chain = []
    link = pile_tops[-1] if pile_tops else None
    while link is not None:
        chain.append(link)
        link = previous[link]
    return chain[::-1]
