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
"""How many copies of a record are sent in each of two trial rounds before the fault.

The rounds show where the copies' ids appear in the output, and how much output one copy adds.
"""

OWN_IDS: Final = re.compile(r"(?i)_?id|uuid|(event|message|ce)[_-]?id")
ALL_IDS: Final = re.compile(r"(?i:(.*[_-])?(uu)?id|idempotency.?key)|.*(Id|ID)")
"""Matches the name of any id field in a record, including foreign keys such as `customer_id`.

Exploration copies input records, and gives each copy new ids. A foreign key may have to refer to an existing
row, so these fields are changed only if changing the record's own ids (`OWN_IDS`) was not enough.
"""

_UUID: Final = re.compile(r"(?i)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_MARK: Final = re.compile(r"(?<![0-9])[0-9]{9}(?![0-9])")


def _marked_text(text: str, mark: int) -> str:
    if _UUID.fullmatch(text):
        return f"{text[:-10]}a{mark}"
    return str(mark) if text.isdecimal() else f"{text.rstrip('0123456789')[:6].rstrip('0123456789')}{mark}"


def _marked_bytes(data: bytes | None, mark: int) -> bytes | None:
    """Put the unique number `mark` into a record's key, value or header, if it is a word such as `order-7`.

    Other data is returned unchanged, because the consumer may need it in a particular format.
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
    """Return a copy of a record that can be recognised by the unique number `mark`.

    The number goes into the key, the fields that equal the key, and the fields whose names match `ids`.
    """
    key, value = model.key.decode(errors="replace") if model.key else None, model.value
    try:
        document = json.loads(value or b"")
        if isinstance(document, dict):
            value = json.dumps(_marked_json("", document, key, ids, mark)).encode()
    except (ValueError, RecursionError):
        pass
    if not key or value == model.key:
        value = _marked_bytes(value, mark)
    headers = [
        (name, _marked_bytes(data, mark) if ids.fullmatch(name) else data) for name, data in model.headers
    ]
    return replace(model, key=_marked_bytes(model.key, mark), value=value, headers=headers)


def marks_in(texts: Iterable[str]) -> Counter[int]:
    """For each mark, the nine-digit id of a copied record, count the texts that contain it."""
    return Counter(mark for text in texts for mark in set(map(int, _MARK.findall(text))))
