"""The regular expressions of JSON Schemas, which Confluent's serializers compile with Java's `Pattern`.

This finds their defects, and matches property names to compare schemas; `json_matching` checks records.
A comparison must give the same result on every machine, so it counts steps and not time. RE2 has no
lookarounds, so `Search` computes where each part of a pattern can end.
"""

import re
from collections.abc import Iterable
from contextlib import suppress

from barnabas.config.java_regex import Part, syntax_error, translate
from barnabas.operations.registry.limits import PATTERN_CHARS_MAX, Budget


def defect(pattern: str) -> str | None:
    """Return a pattern's syntax error, if any. It is never run, so untrusted patterns are safe."""
    error = syntax_error(pattern)
    return error and f"the pattern {pattern[:80]!r} is no regular expression: {error[:200]}"


class Defects:
    """Finds the defects of one schema's patterns, checking at most `PATTERN_CHARS_MAX` of them."""

    def __init__(self) -> None:
        self._known: dict[str, str | None] = {}
        self._chars = 0

    def __call__(self, pattern: str) -> str | None:
        if pattern not in self._known:
            if self._chars + len(pattern) > PATTERN_CHARS_MAX:
                return f"the patterns have more than {PATTERN_CHARS_MAX:,} characters"
            self._chars += len(pattern)
            self._known[pattern] = defect(pattern)
        return self._known[pattern]


class Search:
    """Searches for untrusted patterns in polynomial time, and charges every step to a budget."""

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self._patterns: dict[str, Part | None] = {}
        self._leaves: dict[str, re.Pattern[str]] = {}
        self._known: dict[tuple[int, int], list[int]] = {}
        self._text = ""

    def finds(self, pattern: str, text: str) -> bool | None:
        """Return whether Java finds the pattern in the text; None with a backreference or no translation."""
        if pattern not in self._patterns:
            self._budget.spend(2 * len(pattern) + 100 * pattern.lower().count("\\p"))
            self._patterns[pattern] = None
            with suppress(ValueError):
                self._patterns[pattern] = translate(pattern)
            parts = list(filter(None, [self._patterns[pattern]]))
            for part in parts:  # their texts stay in memory
                parts += part.parts
            self._budget.spend(sum([len(part.text) for part in parts]) // 100)
        self._text, self._known = text, {}
        if (whole := self._patterns[pattern]) is not None:
            with suppress(NotImplementedError):
                return any(self._ends(whole, at) for at in range(len(text) + 1))
        return None

    def _ends(self, part: Part, at: int) -> list[int]:
        """Return where a part that begins at `at` can end, in the order in which Java tries them."""
        if (ends := self._known.get((id(part), at))) is None:
            ends = self._known[id(part), at] = list(dict.fromkeys(self._compute(part, at)))
        self._budget.spend(1 + len(ends) // 10)
        return ends

    def _compute(self, part: Part, at: int) -> Iterable[int]:
        operator, ends = part.operator, [at]
        if not operator:
            if part.text not in self._leaves:
                self._budget.spend(100 + len(part.text) + 2000 * part.text.count("(?iu:["))
                self._leaves[part.text] = re.compile(part.text, re.ASCII)
            self._budget.spend(len(part.text) // 1000)
            found = self._leaves[part.text].match(self._text, at)
            return [found.end()] if found else []
        if operator == "sequence":
            for one in part.parts:
                if not (
                    ends := list(dict.fromkeys([end for start in ends for end in self._ends(one, start)]))
                ):
                    break
            return ends
        if operator == "|":
            return [end for one in part.parts for end in self._ends(one, at)]
        if operator in ("greedy", "lazy"):
            return self._repeat(part, at)
        if operator == "reference":
            raise NotImplementedError
        if operator.startswith("(?<"):
            holds = any(at in self._ends(part.parts[0], start) for start in range(at + 1))
        elif operator == "(?>":
            return self._ends(part.parts[0], at)[:1]
        else:
            holds = bool(self._ends(part.parts[0], at))
        return ends if holds == operator.endswith("=") else []

    def _repeat(self, part: Part, start: int) -> Iterable[int]:
        """Yield a repetition's ends, depth first. A count of None on the stack stands for stopping there."""
        stack: list[tuple[int, int | None]] = [(start, 0)]
        seen = set()
        while stack:
            at, count = state = stack.pop()
            self._budget.spend()
            if count is None:
                yield at
            elif state not in seen:
                seen.add(state)
                after = min(count + 1, part.least) if part.most is None else count + 1
                ends = self._ends(part.parts[0], at) if count != part.most else []
                # An empty match ends the repetition.
                more = [(end, None if end == at else after) for end in ends]
                stop = [(at, None)] if count >= part.least else []
                stack += reversed([*stop, *more] if part.operator == "lazy" else [*more, *stop])
