"""Hashes record values, because a history stores no values.

A JSON object's hash is followed by a hash of each field, as in `1f0c9a2b77e4 total=5d41402a user.id=7d7930`.
Values that contain an event id or a time can then be compared by their other fields.
"""

from __future__ import annotations

import hashlib
import json
import zlib
from collections.abc import Iterator
from typing import Final
from urllib.parse import quote

_VALUE_BYTES_MAX: Final = 64 * 1024
_FIELDS_CHARS_MAX: Final = 500
"""The most characters of field hashes per value, so that 50,000 records fit in a history of 32 MB."""


def short_hash(data: bytes) -> str:
    return hashlib.blake2b(data, digest_size=6).hexdigest()


def _fields(value: dict[str, object] | list[object], prefix: str = "") -> Iterator[str]:
    for key, content in value.items() if isinstance(value, dict) else enumerate(value):
        name = prefix + quote(str(key), errors="replace")
        if content and isinstance(content, dict | list):
            yield from _fields(content, f"{name}.")
        else:
            yield f" {name}={zlib.crc32(json.dumps(content).encode()):x}"


def value_hash(value: bytes | None) -> str:
    """Return a text that is equal for equal values, and empty for null."""
    if value is None:
        return ""
    try:
        is_object = len(value) <= _VALUE_BYTES_MAX and value.lstrip().startswith(b"{")
        fields = "".join(_fields(json.loads(value))) if is_object else ""
    except (ValueError, RecursionError):
        fields = ""
    return short_hash(value) + (fields if len(fields) <= _FIELDS_CHARS_MAX else "")


def field_hashes(text: str) -> dict[str, str]:
    """Parse a result of `value_hash` into the hash of each JSON field of the record's value.

    For example, `1f0c9a2b77e4 total=5d41402a` gives `{"total": "5d41402a"}`.
    """
    return {name: digest for name, _, digest in (field.partition("=") for field in text.split()[1:])}
