"""The conditions of a search, for the command line and the console."""

import json
import re
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from barnabas.client.consumer import ConsumedRecord
from barnabas.client.key_formats import WindowFormat
from barnabas.client.number_formats import NumberFormat
from barnabas.client.search_text import Bytes, SearchText
from barnabas.protocol.record_batch import BatchHeader, TimestampType

Decode = Callable[[ConsumedRecord, str], bytes | None]
"""Returns a record's "key" or "value" as text or JSON, or None if it has no schema or does not fit that."""


class _WantedKey(NamedTuple):
    """One meaning of a typed key.

    Attributes:
        number: its bytes in the key format, if it fits that.
        window: the stored window that it names, or None for all.
    """

    typed: bytes
    text: SearchText
    number: bytes | None
    window: bytes | None


@dataclass(frozen=True, kw_only=True)
class RecordFilter:
    """What a record must have. All conditions must hold, and a null key or value meets none.

    Each text is as a person typed it; see `SearchText`.

    Attributes:
        key, keys: the whole key is one of these.
        value_contains, value_texts: the value contains all of these.
        headers: each a name, and the header's whole value, or None for any.
        from_time_ms, before_time_ms: the window of the record's own timestamp.
        decode: the conditions apply to a key or value as this decodes it.
        decoded_parts: those of "key" and "value" that `decode` may decode.
        may_decode_in: given a part and a batch's uncompressed records, False if `decode` decodes none.
        key_format: a stored key that fits it is compared with `keys` as a number, and any other as text.
        key_window: it follows each key. `key_format` and `decode` apply to the inner key.
        number_headers: the names of the headers that are displayed as big-endian integers.
        is_hex: the texts may also be bytes in hexadecimal.
    """

    key: bytes | None = None
    keys: Sequence[bytes] = ()
    key_contains: bytes | None = None
    value_contains: bytes | None = None
    value_texts: Sequence[bytes] = ()
    headers: Sequence[tuple[str, bytes | None]] = ()
    from_time_ms: int | None = None
    before_time_ms: int | None = None
    decode: Decode = lambda _record, _part: None
    decoded_parts: Collection[str] = ()
    may_decode_in: Callable[[str, Bytes], bool] = lambda _part, _records: True
    key_format: NumberFormat | None = None
    key_window: WindowFormat | None = None
    number_headers: Collection[str] = ()
    is_hex: bool = False

    @cached_property
    def _keys(self) -> list[_WantedKey]:
        found = []
        for typed in _given(self.key, *self.keys):
            found.append(self._wanted_key(typed, None))  # an inner key may itself end like a window
            if self.key_window is not None:
                with suppress(ValueError):
                    found.append(self._wanted_key(*self.key_window.split_text(typed)))
        return found

    def _wanted_key(self, typed: bytes, window: bytes | None) -> _WantedKey:
        number = None
        if self.key_format is not None:
            with suppress(ValueError):  # a key that does not fit the format is displayed as it is
                number = self.key_format.encode(typed.decode())
        return _WantedKey(typed, SearchText(typed, _given(number), is_hex=self.is_hex), number, window)

    @cached_property
    def _pieces(self) -> list[tuple[str, list[SearchText]]]:
        typed = {"key": _given(self.key_contains), "value": _given(self.value_contains, *self.value_texts)}
        return [
            (part, [SearchText(one, is_hex=self.is_hex) for one in texts])
            for part, texts in typed.items()
            if texts
        ]

    @cached_property
    def _headers(self) -> list[tuple[SearchText, SearchText | None]]:
        found = []
        for name, typed in self.headers:
            wholes = _integer_forms(typed) if typed and name in self.number_headers else []
            value = None if typed is None else SearchText(typed, wholes, is_hex=self.is_hex)
            found.append((SearchText(_stored(name)), value))
        return found

    @property
    def has_conditions(self) -> bool:
        """Whether it asks for any content. A time window is none."""
        return bool(self._keys or self._pieces or self._headers)

    @property
    def searched_parts(self) -> set[str]:
        """Those of "key" and "value" that have a condition."""
        return {part for part, _ in self._pieces} | ({"key"} if self._keys else set())

    def matches(self, record: ConsumedRecord) -> bool:
        if self.from_time_ms is not None and record.timestamp_ms < self.from_time_ms:
            return False
        if self.before_time_ms is not None and record.timestamp_ms >= self.before_time_ms:
            return False
        for name, value in self._headers:
            contents = [content for has_name, content in record.headers if name.equals(_stored(has_name))]
            if not any(value is None or (one is not None and value.equals(one)) for one in contents):
                return False
        if self._keys and not self._has_key(record):
            return False
        for part, texts in self._pieces:
            if (stored := getattr(record, part)) is None:
                return False
            decoded = self._displayed(record, part)
            for text in texts:
                if not (text.is_in(decoded or stored) or (text.has_escapes and text.is_in(stored))):
                    return False
        return True

    def _decoded(self, record: ConsumedRecord, part: str) -> bytes | None:
        return self.decode(record, part) if part in self.decoded_parts else None

    def _displayed(self, record: ConsumedRecord, part: str) -> bytes | None:
        """Return the "key" or "value" as it is displayed, or None if that is as it is stored."""
        if part == "value" or self.key_window is None:
            return self._decoded(record, part)
        try:
            inner, window = self.key_window.split(record.key or b"")
        except ValueError:
            return None
        return (self._decoded(record._replace(key=inner), "key") or inner) + self.key_window.to_text(window)

    def _has_key(self, record: ConsumedRecord) -> bool:
        if record.key is None:
            return False
        if self.key_window is None:
            return self._is_among(record, record.key, self._keys)
        if any(
            key.window is None and key.number is None and key.text.equals(record.key) for key in self._keys
        ):
            return True
        try:
            inner, window = self.key_window.split(record.key)
        except ValueError:  # it is displayed as it is stored
            return any(key.window is None and key.typed == record.key for key in self._keys)
        keys = [key for key in self._keys if key.window in (None, window)]
        return self._is_among(record._replace(key=inner), inner, keys)

    def _is_among(self, record: ConsumedRecord, stored: bytes, keys: Sequence[_WantedKey]) -> bool:
        """Whether one of `keys` is the record's key, which is `stored` and has no window."""
        if self.key_format is not None and self.key_format.fits(stored):
            return any(_is_number_key(key, stored) for key in keys)
        for key in keys:
            if key.text.equals(stored):
                return True
        decoded = self._decoded(record, "key") if self.key_format is None else None
        return decoded is not None and any(_is_decoded_key(key.text, decoded) for key in keys)

    def may_match_in(self, records: Bytes) -> bool:
        """Return False only if none of a batch's uncompressed records matches. It decodes none of them."""
        if self._keys and (self.key_format is not None or self._is_stored("key", records)):
            window_bytes = self.key_window.size if self.key_window else 0
            if not any(key.text.may_be_key_of(records, window_bytes) for key in self._keys):
                return False
        for name, value in self._headers:
            if value is not None and not value.may_be_field_of(records):
                return False
            if not name.may_be_field_of(records):
                return False
        for part, texts in self._pieces:
            if part == "key" and self.key_window is not None:  # its times are displayed as dates
                continue
            if self._is_stored(part, records) and not all(text.may_be_in(records) for text in texts):
                return False
        return True

    def _is_stored(self, part: str, records: Bytes) -> bool:
        return part not in self.decoded_parts or not self.may_decode_in(part, records)

    def rules_out(self, batch: BatchHeader, records: Bytes) -> bool:
        """Return True only if none of a batch's records matches, by their times or their bytes."""
        # A header gives no lowest timestamp, unless the broker has set them all.
        has_one_time = batch.timestamp_type is TimestampType.LOG_APPEND_TIME
        if has_one_time and self.before_time_ms is not None and batch.max_timestamp >= self.before_time_ms:
            return True
        return not self.may_match_in(records)


def _given(*texts: bytes | None) -> list[bytes]:
    return [text for text in texts if text is not None]


def _stored(header_name: str) -> bytes:
    return header_name.encode("utf-8", "surrogateescape")


def _integer_forms(typed: bytes) -> list[bytes]:
    """Return a typed integer in each size up to 8 bytes that holds it."""
    forms = []
    for size in range(1, 9) if re.fullmatch(rb"-?[0-9]{1,19}", typed) else ():
        with suppress(OverflowError):
            forms.append(int(typed).to_bytes(size, signed=True))
    return forms


def _is_number_key(wanted: _WantedKey, stored: bytes) -> bool:
    """Escapes and base64 still name a number's bytes. A text that only spells those bytes does not."""
    if wanted.number is not None:
        return stored == wanted.number
    return stored != wanted.typed and wanted.text.equals(stored)


def _is_decoded_key(wanted: SearchText, decoded: bytes) -> bool:
    """A decoded key is JSON, so the order of its fields does not count, and a string needs no quotes."""
    if wanted.equals(decoded):
        return True
    with suppress(ValueError, RecursionError):
        value = json.loads(decoded)
        if isinstance(value, str) and wanted.equals(value.encode()):
            return True
        return json.dumps(value, sort_keys=True) == json.dumps(json.loads(wanted.unescaped), sort_keys=True)
    return False
