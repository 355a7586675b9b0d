"""Validates regex subscriptions and matches them against topic names (KIP-848).

Matching runs in steps, so that other requests wait for at most one step.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.regex import full_matcher
from barnabas.timing.steps import Steps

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
    """Running `steps` fills `found`, which maps each regex to its topics."""

    __slots__ = ("found", "steps")

    def __init__(
        self, regexes: Iterable[str], names: Sequence[str], may_describe: Callable[[str], bool] | None = None
    ) -> None:
        """Prepare to match `regexes` against topics the client may describe. Invalid ones match nothing."""
        self.found: dict[str, set[str]] = {regex: set() for regex in regexes}
        self.steps = self._match(names, may_describe)

    def _match(self, names: Sequence[str], may_describe: Callable[[str], bool] | None) -> Steps[None]:
        for regex, topics in self.found.items():
            try:
                matches = full_matcher(regex)
            except ValueError:
                continue
            for name in names:
                if matches(name) and (may_describe is None or may_describe(name)):
                    topics.add(name)
                yield None
