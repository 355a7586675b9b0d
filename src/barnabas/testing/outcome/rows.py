"""Normalises the data read from a service's database or HTTP requests into rows that can be compared.

A row is the JSON text of an object whose values are scalars. Nested fields become columns with dotted names,
such as `user.id`. One nested field may have a different value in every run, as a generated id does. The
fields next to it can then still be compared.
"""

from __future__ import annotations

import json
import math
import re
import zlib
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Set
from contextlib import suppress
from dataclasses import asdict, is_dataclass
from datetime import datetime, timedelta
from decimal import Decimal
from itertools import islice
from typing import Any, Final

from barnabas.testing.name_patterns import pattern_of
from barnabas.testing.outcome.tables import ROWS_MAX

Scalar = str | int | float | bool | None

NOW: Final = "the current time"
"""The text that replaces a timestamp within a day of now, so that rows from different runs are equal.

The margin of a day covers every time zone.
"""

BYTES_MAX: Final = 8 * 1024 * 1024

_TIMESTAMP: Final = re.compile(r"(\d{4}-\d\d-\d\d[T ]\d\d:\d\d)[\d:.,Z+ -]*")
_SECRET_NAME: Final = re.compile(r"passw(?:or)?d|secret|token|api.?key|authorization", re.IGNORECASE)
_SECRET_PARAMETER: Final = re.compile(rf"((?:{_SECRET_NAME.pattern})=)([^&\s]+)", re.IGNORECASE)


def _hidden(secret: str) -> str:
    """Return a hash of a secret that reveals a change, but is too short to recover the secret from."""
    return f"<hidden {zlib.crc32(secret.encode(errors='replace')) & 0xFFFF:04x}>"


def text_of(data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data.hex()


def _number(value: float | Decimal) -> Scalar:
    """Normalise a number, so that it can be compared between runs.

    A whole number becomes an int. A float is rounded to 14 significant digits, because the last digits of a
    sum depend on the order of addition. A `Decimal` is never rounded. It becomes a string if it has more than
    14 significant digits, and a float otherwise.
    """
    if value == int(value):
        return int(value)
    rounded = f"{value:.14g}"
    return (
        float(rounded) if isinstance(value, float) or Decimal(rounded) == value else f"{value:f}".rstrip("0")
    )


def _plain(value: Any, now: datetime) -> Any:
    """Convert a value to JSON types. Text that contains a JSON object is parsed."""
    if value is None or isinstance(value, int):
        return value
    if isinstance(value, float | Decimal) and math.isfinite(value):
        return _number(value)
    if is_dataclass(value) and not isinstance(value, type):
        value = asdict(value)
    elif hasattr(value, "_asdict"):
        value = value._asdict()
    elif isinstance(value, bytes | bytearray | memoryview):
        value = text_of(bytes(value))
    if hasattr(value, "keys"):
        return {str(_plain(name, now)): _plain(field, now) for name, field in dict(value).items()}
    # Other iterables, such as an IP network, are single values.
    if isinstance(value, Collection | Iterator) and not isinstance(value, str):
        elements = [_plain(element, now) for element in islice(value, BYTES_MAX)]
        return sorted(elements, key=str) if isinstance(value, Set) else elements
    text = str(value)
    with suppress(ValueError, RecursionError):
        if text.startswith("{"):
            return _plain(json.loads(text), now)
        time = _TIMESTAMP.fullmatch(text)
        if time and abs(datetime.fromisoformat(time[1]) - now) < timedelta(days=1):
            return NOW
    return text


def _columns(name: str, value: Any) -> Iterator[tuple[str, Scalar]]:
    if isinstance(value, dict):
        for field, nested in value.items():
            yield from _columns(f"{name}.{field}" if name else field, nested)
    elif isinstance(value, list) and not name:
        for position, nested in enumerate(value, 1):
            yield from _columns(f"column {position}", nested)
    elif isinstance(value, list):
        yield name, json.dumps(value, sort_keys=True, ensure_ascii=False)
    elif isinstance(value, str) and _SECRET_NAME.search(name):
        yield name, _hidden(value)
    elif isinstance(value, str):
        yield name or "value", _SECRET_PARAMETER.sub(lambda found: found[1] + _hidden(found[2]), value)
    else:
        yield name or "value", value


def columns_of(value: object, now: datetime) -> dict[str, Scalar]:
    return dict(_columns("", _plain(value, now)))


def _entries(name: str, result: object) -> Iterator[tuple[str, object]]:
    if isinstance(result, Mapping):
        for key, value in list(result.items()):
            if isinstance(value, list):
                table = pattern_of(text_of(key) if isinstance(key, bytes) else str(key))
                yield from ((table, row) for row in value)
            else:
                yield name, {"key": key, "value": value}
    elif isinstance(result, Iterable) and not isinstance(result, str | bytes):
        yield from ((name, row) for row in result)
    elif result is not None:
        yield name, result


def rows_of(name: str, result: object, now: datetime) -> Counter[tuple[str, str]]:
    """Convert `result` into rows, and return how often each distinct row occurs.

    `result` is the return value of a function that was passed to `observe`. Each row is counted under the key
    (table name, row as JSON text). If `result` gives no table name for a row, `name` is used.

    Raises:
        ValueError: there are too many rows or bytes.
    """
    rows, size_bytes = Counter[tuple[str, str]](), 0
    for count, (table, value) in enumerate(_entries(name, result), 1):
        row = json.dumps(columns_of(value, now))
        size_bytes += len(table) + len(row)
        if count > ROWS_MAX or size_bytes > BYTES_MAX:
            raise ValueError(f"it has more than {ROWS_MAX:,} rows or {BYTES_MAX >> 20} MB")
        rows[table, row] += 1
    return rows
