"""Which topic names are legal. Dots and underscores collide, since metrics of Apache Kafka confuse them."""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode

TOPIC_NAME_LENGTH_MAX: Final = 249
DEAD_LETTER_PREFIX: Final = "errors.deadletterqueue.topic.name.prefix"
_LEGAL: Final = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-")


def topic_name_problem(name: str) -> str | None:
    """Return the message that says why a topic name is illegal, or None for a legal one."""
    if not name:
        why = "the empty string is not allowed"
    elif name in (".", ".."):
        why = f"'{name}' is not allowed"
    elif len(name) > TOPIC_NAME_LENGTH_MAX:
        why = f"the length of '{name}' is longer than the max allowed length {TOPIC_NAME_LENGTH_MAX}"
    elif not _LEGAL.issuperset(name):
        why = f"'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
    else:
        return None
    return f"Topic name is invalid: {why}"


def validate_topic_name(name: str) -> None:
    """Raise ApiError (INVALID_TOPIC_EXCEPTION) if a topic name is illegal."""
    if problem := topic_name_problem(name):
        raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, problem)


def dead_letter_name_problem(name: str, prefix: str) -> str | None:
    """Return why a broker writes no dead letters to a topic of this name, or None if it does (KIP-1191)."""
    if name.startswith("__") or not name.startswith(prefix):
        return f"the name {name} must begin with {prefix!r} ({DEAD_LETTER_PREFIX}) and not with '__'"
    return f"{name!r} is not a valid topic name" if topic_name_problem(name) else None


def require_other_letters(name: str, by_lower_case: Mapping[str, str]) -> None:
    """Raise ApiError (INVALID_TOPIC_EXCEPTION) if a name differs only in case from an existing one."""
    other = by_lower_case.get(name.lower(), name)
    if other != name:
        raise ApiError(
            ErrorCode.INVALID_TOPIC_EXCEPTION,
            f"Topic '{name}' collides with existing topic: {other}. The broker's log directory is on a "
            "volume that ignores case, so both would be stored in the same files.",
        )


def collision_form(name: str) -> str:
    """Return the name with dots as underscores, as in Kafka's metrics; two topics must not share it."""
    return name.replace(".", "_")
