"""Splits an HTTP request body into its elements, such as the items of a JSON array or the lines of a text.

Runs are compared by these elements. So one request with two items equals two requests with one item each.
"""

import hashlib
import json
import re
from collections.abc import Iterator
from typing import Final
from urllib.parse import parse_qs

from barnabas.testing.outcome.tables import ROWS_MAX

_BINARY: Final = re.compile(r"[\x00-\x08\x0e-\x1a\udc80-\udcff]")


def elements(body: bytes, *, is_form: bool) -> Iterator[object]:
    """Yield the decoded elements of a body.

    The format is detected from the content, because many clients label any body as a form.
    """
    text = body.decode("utf-8-sig", "surrogateescape")
    if _BINARY.search(text):
        yield f"{len(body)} bytes with the hash {hashlib.blake2b(body, digest_size=8).hexdigest()}"
    elif not text.strip():
        yield ""
    elif (found := _json_elements(text)) is not None:
        yield from found
    elif is_form and "=" in text and text.count("&") < ROWS_MAX and not re.search(r"\s", text):
        fields = parse_qs(text, keep_blank_values=True, errors="backslashreplace")
        yield {name: values[0] if len(values) == 1 else values for name, values in fields.items()}
    else:
        for line in re.finditer(r"[^\r\n]+", text):
            yield from _json_elements(line[0]) or [line[0]]


def _json_elements(text: str) -> Iterator[object] | None:
    try:
        value = json.loads(text, parse_constant=str)  # NaN would differ from itself
    except ValueError, RecursionError:
        return None
    return (row for item in (value if isinstance(value, list) else [value]) for row in _unwrapped(item))


def _unwrapped(value: object) -> Iterator[object]:
    """If a JSON object has exactly one list field, yield a copy of the object for each element of that list.

    Otherwise yield the value itself.
    """
    if isinstance(value, dict):
        lists = [(name, items) for name, items in value.items() if isinstance(items, list)]
        if len(lists) == 1:
            name, items = lists[0]
            # An object with other fields and an empty list may be a record, such as an order without tags.
            if items or len(value) == 1:
                yield from (value | {name: item} for item in items)
                return
    yield value
