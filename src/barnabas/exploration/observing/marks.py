"""Makes traceable copies of a test's input records, and finds their traces in the service's output.

Each copy gets a unique number, called a mark, in its key and id fields. A mark has nine digits, so it fits a
32-bit column. A field that gets a mark keeps its type.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Final

from barnabas.testing.seed import Record

PROBES: Final = 3
"""How many input records are sent in each of the two trial rounds that precede a fault with extra input.

Each of these records is a copy of one of the test's input records, with a new, unique id. The rounds show
which output topics and tables the ids appear in, and how much output one input record causes.
"""

OWN_IDS: Final = re.compile(r"(?i)_?id|uuid|(event|message|ce)[_-]?id")
ALL_IDS: Final = re.compile(r"(?i:(.*[_-])?(uu)?id|idempotency.?key)|.*(Id|ID)")
"""Matches the name of any id field in a record, including foreign keys such as `customer_id`.

Exploration makes extra input by copying the test's input records, and gives each copy new ids. At first it
changes only a record's own ids (`OWN_IDS`), because a foreign key may have to refer to an existing row. If
the new ids do not all appear in the service's output, it tries changing every field that this pattern
matches.
"""

_UUID: Final = re.compile(r"(?i)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_MARK: Final = re.compile(r"(?<![0-9])[0-9]{9}(?![0-9])")


def _marked_text(text: str, mark: int) -> str:
    if _UUID.fullmatch(text):
        return f"{text[:-10]}a{mark}"
    return str(mark) if text.isdecimal() else f"{text.rstrip('0123456789')[:6].rstrip('0123456789')}{mark}"


def _marked_bytes(data: bytes | None, mark: int) -> bytes | None:
    """Return a record's key, value or header value with the unique number `mark` in it, if it is a plain id.

    A plain id has only ASCII letters, digits and the characters `_.:@-`. For example, with the mark
    123456789, `order-7` becomes `order-123456789`.

    Anything else, such as JSON or binary data, is returned unchanged, because the consumer may need it in a
    particular format.
    """
    if data and re.fullmatch(rb"[\w.:@-]+", data):
        return _marked_text(data.decode(), mark).encode()
    return data


def _marked_json(name: str, value: Any, key: str | None, ids: re.Pattern[str], mark: int) -> Any:
    if isinstance(value, dict):
        return {field: _marked_json(field, nested, key, ids, mark) for field, nested in value.items()}
    if isinstance(value, list):
        return [_marked_json("", nested, key, ids, mark) for nested in value]
    if isinstance(value, str) and (value == key or ids.fullmatch(name)):
        return _marked_text(value, mark)
    # A quantity may equal a numeric key by chance.
    if type(value) is int and (ids.fullmatch(name) or (str(value) == key and ALL_IDS.fullmatch(name))):
        return mark
    return value


def marked(model: Record, ids: re.Pattern[str], mark: int) -> Record:
    """Return a copy of the record `model` that contains the unique number `mark`, so that it can be traced.

    The number goes into these places:

    - The record's key, if that is a plain id such as `order-7`.
    - Each field of a JSON value that holds the same id as the record's key.
    - Each JSON field and each header whose name matches `ids`.
    - The value, if that is a plain id, and the record has no key or a key equal to the value.
    """
    key, value = model.key.decode(errors="replace") if model.key else None, model.value
    try:
        document = json.loads(value or b"")
        if isinstance(document, dict):
            value = json.dumps(_marked_json("", document, key, ids, mark)).encode()
    except ValueError, RecursionError:
        pass
    if not key or value == model.key:
        value = _marked_bytes(value, mark)
    headers = [
        (name, _marked_bytes(data, mark) if ids.fullmatch(name) else data) for name, data in model.headers
    ]
    return replace(model, key=_marked_bytes(model.key, mark), value=value, headers=headers)


def marks_in(texts: Iterable[str]) -> Counter[int]:
    """Map each mark that occurs in `texts` to the number of texts that contain it.

    A mark is the unique nine-digit number that exploration puts into an input record when it copies one.
    """
    return Counter(mark for text in texts for mark in set(map(int, _MARK.findall(text))))
