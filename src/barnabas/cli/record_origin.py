"""The fields of a JSON line that let `produce` write a key or value as `consume` found it. No I/O.

A decoded part comes with its stored bytes and a digest of its JSON, which shows whether it was edited. A part
with a schema comes with that schema's fingerprint, because an id means something else in another registry.
"""

import base64
import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """Where a line's key or value comes from.

    Attributes:
        stored: its bytes in `topic`, if the line has them.
        is_decoded: the line shows it as JSON, which a schema has made from those bytes.
        is_edited: that JSON has been changed since, or the line cannot show that it has not.
        has_error: `consume` could not decode it.
    """

    topic: str | None
    stored: bytes | None
    is_decoded: bool = False
    is_edited: bool = False
    has_error: bool = False
    schema_id: int | None = None
    fingerprint: str | None = None


def stored_note(part: str, stored: bytes, decoded: bytes, notes: Mapping[str, Any]) -> dict[str, str]:
    """Return the field `key_stored` or `value_stored` for a line that has the other `notes`."""
    digest = _digest(part, decoded.decode(errors="replace"), notes)
    return {"base64": base64.b64encode(stored).decode(), "digest": digest}


def read_stored_note(part: str, text: str, line: Mapping[str, Any]) -> tuple[bytes | None, bool]:
    """Return a decoded part's stored bytes, and whether its JSON `text` is edited. Raises ValueError."""
    if (note := line.get(f"{part}_stored")) is None:
        return None, True
    try:
        return base64.b64decode(note["base64"], validate=True), note["digest"] != _digest(part, text, line)
    except TypeError, KeyError, ValueError:
        raise ValueError(f'"{part}_stored" is not as consume wrote it; remove that field') from None


def _digest(part: str, text: str, notes: Mapping[str, Any]) -> str:
    """Hash what the JSON means, so that tools which reorder or reformat it do not count as an edit."""

    def number(digits: str) -> dict[str, str]:
        return {"\0": digits.removesuffix(".0")}  # a float would round

    try:
        content = json.dumps(json.loads(text, parse_int=number, parse_float=number), sort_keys=True)
    except RecursionError:
        content = text
    return hashlib.sha256(ascii((content, notes.get(f"{part}_message"))).encode()).hexdigest()[:16]
