"""Patterns for the names of topics and groups that have a random part, and so differ between runs."""

import re
from typing import Final

DECLARED_SERVICE: Final = "@service"
"""A special value for a fault's `only` filter, which selects all requests from the service under test.

That service is the process that the test started with `KafkaBroker.service`.
"""

_RANDOM_PART: Final = re.compile(
    r"[0-9a-f]{8}(?:[-_][0-9a-f]{4}){3}[-_][0-9a-f]{12}|(?=[a-f]*\d)[0-9a-f]{6,}|\d{5}(?![0-9a-f])"
)


def pattern_of(name: str) -> str:
    """Return a topic's or group's name with `*` for each part that looks random."""
    return _RANDOM_PART.sub("*", name)


def matches(pattern: str | None, name: str) -> bool:
    """Return whether a topic's or group's name matches a fault's filter. None matches every name.

    A `*` in the filter stands only for a random-looking part, such as a UUID. So `orders-*` matches
    `orders-3fa9c1`, but neither `orders-eu` nor `orders-3fa9c1-out`.
    """
    if pattern is None or pattern == name:
        return True
    return "*" in pattern and pattern_of(pattern) == pattern_of(name)
