"""Validates regex subscriptions and matches them against topic names (KIP-848).

Matching runs in steps, so that other requests wait for at most one step.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.regex import SIZE_MAX, full_matcher, pattern_size

NAMES_PER_STEP: Final = 2000
"""About 8 ms for a short expression; a larger one is matched against fewer names per step."""

RESOLVE_INTERVAL_MIN_MS: Final = 10_000
"""Minimum time between resolutions of a group's regexes, however often topics are created."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ResolvedRegex:
    """The topics that a regex matched.

    Attributes:
        version: the metadata log offset at which they were matched.
        resolved_at_ms: wall time.
    """

    topics: frozenset[str] = frozenset()
    version: int = 0
    resolved_at_ms: int = 0


def check_regex(regex: str) -> None:
    """Raise INVALID_REGULAR_EXPRESSION unless the regex is valid RE2 syntax."""
    try:
        full_matcher(regex)
    except ValueError as error:
        raise ApiError(
            ErrorCode.INVALID_REGULAR_EXPRESSION,
            f"The subscription pattern `{regex}` is not valid RE2 syntax: {error}.",
        ) from None


class RegexResolution:
    __slots__ = ("_steps", "found")

    def __init__(
        self, regexes: Iterable[str], names: Sequence[str], may_describe: Callable[[str], bool] | None = None
    ) -> None:
        """Prepare to match `regexes` against topics the client may describe. Invalid ones match nothing."""
        self.found: dict[str, set[str]] = {regex: set() for regex in regexes}
        self._steps = self._match(names, may_describe)

    def step(self) -> bool:
        """Match the next chunk of names; return True when finished."""
        return next(self._steps, True)

    def _match(self, names: Sequence[str], may_describe: Callable[[str], bool] | None) -> Iterator[bool]:
        spent = 0
        for regex, topics in self.found.items():
            try:
                matches = full_matcher(regex)
            except ValueError:
                continue
            cost = max(pattern_size(regex), SIZE_MAX // NAMES_PER_STEP)
            for name in names:
                if matches(name) and (may_describe is None or may_describe(name)):
                    topics.add(name)
                spent += cost
                if spent >= SIZE_MAX:
                    spent = 0
                    yield False
