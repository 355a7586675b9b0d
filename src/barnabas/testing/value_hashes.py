"""Hashes record values. A test run's recorded history stores these hashes instead of the values.

The hash of a JSON object is followed by a hash of each field, as in
`1f0c9a2b77e4 total=5d41402a user.id=7d7930`. So values with a field that differs in every run, such as an
event id or a time, can still be compared by their other fields.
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
"""The longest text that the hashes of one record's JSON fields may take up. Longer text is left out.

The limit lets 50,000 records fit in a history file of 32 MB.
"""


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
    """Return the hash of a record's value as text, or "" for a null value.

    For a JSON object, a hash of each field follows, unless the value is too large.
    """
    if value is None:
        return ""
    try:
        is_object = len(value) <= _VALUE_BYTES_MAX and value.lstrip().startswith(b"{")
        fields = "".join(_fields(json.loads(value))) if is_object else ""
    except ValueError, RecursionError:
        fields = ""
    return short_hash(value) + (fields if len(fields) <= _FIELDS_CHARS_MAX else "")


def field_hashes(text: str) -> dict[str, str]:
    """Parse a result of `value_hash` into the hash of each JSON field of the record's value.

    For example, `1f0c9a2b77e4 total=5d41402a` gives `{"total": "5d41402a"}`.
    """
    return {name: digest for name, _, digest in (field.partition("=") for field in text.split()[1:])}
