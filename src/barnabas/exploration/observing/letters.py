"""Finds an input record's key or value in a dead letter or in a row of an error table.

The value may be embedded in a longer text, encoded as hex or Base64, or split into separate fields.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable
from datetime import datetime
from typing import Final

from barnabas.testing.outcome.rows import NOW, columns_of, text_of

_DISTINCTIVE_CHARS_MIN: Final = 3
"""The shortest record key or value that is searched for as a substring of a dead letter.

A shorter one must equal a whole field, because a text such as "1" can occur anywhere by chance.
"""


def _fields(value: object, now: datetime) -> set[str]:
    return {str(field) for field in columns_of(value, now).values() if field not in (None, "", NOW)}


def _words(texts: Iterable[str]) -> set[str]:
    return set(re.findall(r"\w+", " ".join(texts)))


class Original:
    """An input record that may have gone to a dead letter topic or an error table."""

    def __init__(self, key: bytes, value: bytes, position: str, now: datetime) -> None:
        self.key, self.fields = text_of(key), _fields(value, now)
        self.words, self.position = _words([self.key, *self.fields]), _words([position])
        self.is_binary = bool(value) and text_of(value) == value.hex()
        self.encodings = []
        if len(value) >= _DISTINCTIVE_CHARS_MIN:
            self.encodings = [text_of(value), value.hex(), base64.b64encode(value).decode()]


class Letter:
    """A possible dead letter: a record or table row that the service wrote after a failure."""

    def __init__(self, content: object, now: datetime) -> None:
        self._fields = _fields(content, now)
        self._text, self._words = "\n".join(self._fields), _words(self._fields)

    def has_value_of(self, record: Original) -> bool:
        has_fields = bool(record.fields) and record.fields <= self._fields
        return has_fields or any(encoding in self._text for encoding in record.encodings)

    def has_key_of(self, record: Original) -> bool:
        if len(record.key) < _DISTINCTIVE_CHARS_MIN or record.key not in self._text:
            return record.key in self._fields
        return bool(re.search(rf"(?<!\w){re.escape(record.key)}(?!\w)", self._text))

    def may_refer_to(self, record: Original) -> bool:
        """Whether this dead letter may be about an input record.

        The result is True in three cases:

        - The dead letter contains part of the record's key or value. A part is a whole run of letters, digits
          and underscores, such as `order` or `7` in `order-7`.
        - The dead letter names the record's topic and offset.
        - The record's value is binary.
        """
        return record.is_binary or record.position <= self._words or not record.words.isdisjoint(self._words)
