"""The fields of a JSON line that let `produce` write a key or value as `consume` found it. No I/O.

A decoded part comes with its stored bytes and a digest of its JSON, which shows whether it was edited. A part
with a schema comes with that schema's fingerprint, because an id means something else in another registry.
Numbers that a double cannot hold are repeated as strings, so that a tool's rounding is not taken for an edit.
"""

import base64
import decimal
import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

_UNROUNDED = decimal.Context(prec=decimal.MAX_PREC, Emin=decimal.MIN_EMIN, Emax=decimal.MAX_EMAX, traps=[])
_DOUBLE_DIGITS = 15
"""A double keeps every number with this many digits."""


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


def stored_note(part: str, stored: bytes, decoded: bytes, notes: Mapping[str, Any]) -> dict[str, Any]:
    """Return the field `key_stored` or `value_stored` for a line that has the other `notes`."""
    digest, numbers = _digest(part, decoded.decode(errors="replace"), notes)
    note: dict[str, Any] = {"base64": base64.b64encode(stored).decode(), "digest": digest}
    if exact := [text for text in numbers if len(text) > _DOUBLE_DIGITS and _rounded(text) != _plain(text)]:
        note["exact"] = list(dict.fromkeys(exact))
    return note


def read_stored_note(part: str, text: str, line: Mapping[str, Any]) -> tuple[bytes | None, bool]:
    """Return a decoded part's stored bytes, and whether its JSON `text` is edited. Raises ValueError."""
    if (note := line.get(f"{part}_stored")) is None:
        return None, True
    try:
        stored = base64.b64decode(note["base64"], validate=True)
        digest, numbers = _digest(part, text, line)
        if note["digest"] == digest:
            return stored, False
        found = {_plain(one): one for one in numbers} if "exact" in note else {}
        lost = [one for one in note.get("exact", ()) if _plain(one) not in found and _rounded(one) in found]
    except TypeError, KeyError, ValueError:
        raise ValueError(f'"{part}_stored" is not as consume wrote it; remove that field') from None
    if lost:
        raise ValueError(
            f"the number {lost[0]} in its {part} has been rounded to {found[_rounded(lost[0])]}, as "
            "JavaScript and jq before 1.7 do; use another tool, or to store the rounded number, remove "
            f'"{part}_stored"'
        )
    return stored, True


def _plain(number: str) -> str:
    """Return the text that all spellings of a number share, such as 100, 100.0 and 1e2."""
    return str(_UNROUNDED.normalize(_UNROUNDED.create_decimal(number)))


def _rounded(number: str) -> str:
    """Return `_plain` for a number that a tool has read as a double, and written again."""
    return _plain(repr(float(number)))


def _digest(part: str, text: str, notes: Mapping[str, Any]) -> tuple[str, list[str]]:
    """Return a hash of what the JSON means, and its numbers. To reorder or reformat it is thus no edit."""
    numbers = []

    def number(digits: str) -> dict[str, str]:
        numbers.append(digits)
        return {"\0": _plain(digits)}

    try:
        content = json.dumps(json.loads(text, parse_int=number, parse_float=number), sort_keys=True)
    except RecursionError:
        content = text
    return hashlib.sha256(ascii((content, notes.get(f"{part}_message"))).encode()).hexdigest()[:16], numbers
