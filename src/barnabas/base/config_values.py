"""The values of configs that count milliseconds or bytes, as people write them."""

import re
from typing import Final

from barnabas.base.quantities import exact_size_text, parse_size_bytes
from barnabas.base.time_text import MS_MAX, exact_duration_text, parse_duration_ms

_UNLIMITED: Final = "unlimited"
_NO_LIMIT_WORDS: Final = (_UNLIMITED, "forever", "infinite")
_RETENTIONS: Final = ("retention.ms", "retention.bytes")
_LOCAL_RETENTIONS: Final = ("local.retention.ms", "local.retention.bytes")
_NUMBER: Final = re.compile(r"[+-]?[0-9]+")
_GROUPED_NUMBER: Final = re.compile(r"-?[0-9]{1,3}(,[0-9]{3})+")
_HAS_UNIT: Final = re.compile(r"p?t?[0-9][0-9.,]* ?[a-z]", re.IGNORECASE)


def ungrouped(text: str) -> str:
    """Return a number that is displayed as 50,111 without its commas, and other text unchanged."""
    text = text.strip()
    return text.replace(",", "") if _GROUPED_NUMBER.fullmatch(text) else text


def config_text(name: str, text: str) -> str:
    """Return a config's value, with a duration such as `7 days` or a size such as `1 GiB` as a number.

    Other text is returned as it is, for the broker to judge.

    Raises:
        ValueError: a number whose unit is unknown or ambiguous.
    """
    if not name.endswith((".ms", ".bytes")):
        return text
    typed = ungrouped(text)
    if _NUMBER.fullmatch(typed):
        return typed
    if typed.lower() in _NO_LIMIT_WORDS and name in (*_RETENTIONS, *_LOCAL_RETENTIONS):
        return "-1"
    if not _HAS_UNIT.match(typed):
        return text
    return str(parse_duration_ms(typed) if name.endswith(".ms") else parse_size_bytes(typed))


def config_words(name: str, value: str | None) -> str:
    """Return exactly what a number of milliseconds or bytes means, or "" for any other value."""
    if (
        value is None
        or len(value) > 20
        or not _NUMBER.fullmatch(value)
        or not name.endswith((".ms", ".bytes"))
    ):
        return ""
    number = int(value)
    if number == MS_MAX or (number == -1 and name in (*_RETENTIONS, *_LOCAL_RETENTIONS)):
        return _UNLIMITED
    if number == -2 and name in _LOCAL_RETENTIONS:
        return f"same as {name.removeprefix('local.')}"
    if number <= 0:
        return ""
    return exact_duration_text(number) if name.endswith(".ms") else exact_size_text(number)


def editable_config_text(name: str, value: str | None) -> str:
    """Return a config's value for a field: in words if those are one amount that `config_text` reads back."""
    words = config_words(name, value)
    return words if re.fullmatch(r"[0-9.]+ \w+", words) else value or ""
