"""Argument validation, so that a mistake fails immediately and names the argument."""

from __future__ import annotations

import reprlib
from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final, NoReturn, SupportsIndex

from barnabas.base.errors import ApiError
from barnabas.client.errors import InvalidArgumentError
from barnabas.metadata.topic_names import validate_topic_name

Data = bytes | str | None
Headers = Mapping[str, Data] | Iterable[tuple[str, Data]]

_INT32_MAX: Final = 2**31 - 1


class ArgumentTypeError(InvalidArgumentError, TypeError):
    """An argument of the wrong type. Callers may catch it as TypeError, ClientError or ValueError."""


def wrong_type(name: str, expected: str, value: object) -> NoReturn:
    raise ArgumentTypeError(f"{name} must be {expected}, not {type(value).__name__} {reprlib.repr(value)}")


def text(name: str, value: object) -> str:
    return value if isinstance(value, str) else wrong_type(name, "a string", value)


def flag(name: str, value: object) -> bool:
    return bool(value) if value in (True, False, None) else wrong_type(name, "a boolean", value)


def integer(name: str, value: object, low: int = 0, high: int = _INT32_MAX) -> int:
    if isinstance(value, bool) or not isinstance(value, SupportsIndex):
        wrong_type(name, "an integer", value)
    if not low <= int(value) <= high:
        raise InvalidArgumentError(f"{name} must be from {low} to {high}, not {value}")
    return int(value)


def seconds(name: str, value: object) -> float:
    is_number = isinstance(value, int | float) and value == value  # noqa: PLR0124 - NaN would never expire
    return value if is_number else wrong_type(name, "a number of seconds", value)  # type: ignore[return-value]


def topic_name(name: str, value: object) -> str:
    topic = text(name, value)
    try:
        validate_topic_name(topic)
    except ApiError as error:
        raise InvalidArgumentError(f"{name} {topic!r}: {error.code.name} ({error.message})") from None
    return topic


def data(name: str, value: object) -> bytes | None:
    """Return a key, value or header value as bytes. Text is encoded as UTF-8."""
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    if not isinstance(value, str | None):
        wrong_type(name, "bytes, str or None", value)
    try:
        return None if value is None else value.encode()
    except UnicodeEncodeError:
        raise InvalidArgumentError(f"{name} has a lone surrogate, which UTF-8 cannot encode") from None


def items(name: str, value: object) -> list[Any]:
    if isinstance(value, str | bytes | Mapping) or not isinstance(value, Iterable):
        wrong_type(name, "a list", value)
    return list(value)


def pairs(name: str, value: object) -> list[tuple[str, Any]]:
    """Return the (string key, value) pairs of an argument that is a dict, a list of pairs or None."""
    if isinstance(value, str | bytes) or not isinstance(value, Iterable | None):
        wrong_type(name, "a dict", value)
    found = list(value.items() if isinstance(value, Mapping) else value or ())
    if not all(isinstance(one, tuple | list) and len(one) == 2 for one in found):
        wrong_type(name, "a dict", value)
    return [(text(f"each key of {name}", key), entry) for key, entry in found]


def fields(name: str, value: object, known: Collection[str]) -> dict[str, Any]:
    """Return an argument as a dict; raise InvalidArgumentError for a key that is not `known`."""
    found = dict(pairs(name, value))
    if unknown := found.keys() - known:
        raise InvalidArgumentError(f"{name} has the unknown key {min(unknown)!r}; use {', '.join(known)}")
    return found


def configs(name: str, value: object) -> dict[str, Any]:
    """Validate a dict of Kafka configs, and flatten nested dicts, so `{"a": {"b": 1}}` becomes `{"a.b": 1}`.

    TOML produces such nesting from an unquoted key like `retention.ms`.
    """
    found: dict[str, Any] = {}
    for key, entry in pairs(name, value):
        if isinstance(entry, Mapping):
            found |= {f"{key}.{rest}": one for rest, one in configs(f"{name}.{key}", entry).items()}
        elif isinstance(entry, bytes | set | None):
            wrong_type(f"{name}[{key!r}]", "a string, number, boolean or list", entry)
        else:
            found[key] = entry
    return found
