"""Finds what a person has typed, or pasted from our output, in the bytes of a key, value or header.

The text is read both literally and with its escapes replaced. The bytes are compared as they are stored, and
also with JSON's escapes replaced and its spacing ignored. Every comparison takes linear time.
"""

import base64
import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress

from barnabas import native
from barnabas.protocol.record_walk import may_have_key
from barnabas.protocol.varint import encode_varint

Bytes = bytes | bytearray

_TYPED_ESCAPE = re.compile(
    rb'(?:\\u[0-9a-fA-F]{4})+|\\U00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4}|\\x[0-9a-fA-F]{2}|\\[0"/\\bfnrt]'
)
_JSON_ESCAPES = re.compile(rb'(?:(?:\\u[dD][89abAB][0-9a-fA-F]{2})?\\u[0-9a-fA-F]{4}|\\["/\\bfnrt]){1,100}')
_JSON_ESCAPE = re.compile(rb'\\[u"/\\bfnrt]')
_WORD = re.compile(rb"[\w.-]+")
"""No JSON encoder needs to escape these characters."""

_ESCAPED_WORD = re.compile(rb"\\u00(?:2[dDeE]|3[0-9]|[46][1-9a-fA-F]|[57][0-9aA]|5[fF])")
_PUNCTUATION = (b"{", b"}", b"[", b"]", b",", b":")
_SPACES = b" \t\n\r\v\f"
_SPACING = re.compile(rb"[][{},:\s]")
_JSON_START = re.compile(rb'\s*[\[{"]')
_STORED_JSON_START = re.compile(rb'(?s)(?:\xef\xbb\xbf|\0....)?\s*[\[{"]')
"""Stored JSON may follow a byte order mark or a schema id."""

_BASE64 = re.compile(rb'(?:\{?\s*"base64":\s*)?"?([\w+/]+=*)"?\s*\}?')
_CUT_MARK = "…".encode()
_NESTING_MAX = 3
"""How often JSON may have been put into a JSON string, as an outbox table or an envelope does."""

_WORDS_MAX = 4


def _typed_character(escape: re.Match[bytes]) -> bytes:
    letter = escape[0][1:2]
    if letter == b"0":
        return b"\0"
    if letter == b"x":
        return bytes([int(escape[0][2:], 16)])
    if letter == b"U":
        return chr(int(escape[0][2:], 16)).encode(errors="surrogatepass")
    return _json_characters(escape)


def _json_characters(escapes: re.Match[bytes]) -> bytes:
    text: str = json.loads(b'"%s"' % escapes[0])
    return text.encode(errors="surrogatepass")


def _without_json_escapes(data: bytes) -> Iterator[bytes]:
    """Yield the data, and then what it is each time that its JSON escapes are replaced."""
    yield data
    for _ in range(_NESTING_MAX):
        data, count = _JSON_ESCAPES.subn(_json_characters, data)
        if not count:
            return
        yield data


def _evenly_spaced(text: bytes) -> bytes:
    """Return a piece of JSON with one space on each side of its punctuation, and no longer run of spaces."""
    for mark in _PUNCTUATION:
        text = text.replace(mark, b" %s " % mark)
    return b" " * text[:1].isspace() + b" ".join(text.split()) + b" " * text[-1:].isspace()


def _on_one_line(text: bytes) -> bytes:
    """A browser pastes a line break into a field as a space."""
    return text.replace(b"\n", b" ")


def _is_utf8(data: bytes) -> bool:
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return True


def _may_have_field(records: Bytes, field: bytes, suffix_bytes: int = 0) -> bool:
    """Whether the bytes occur after their length, which rules out most places of a short key such as 7."""
    first = records.find(field)
    if first < 0:
        return False
    # A length with more bytes than it needs is legal, and ends in a zero.
    lengths = {encode_varint(len(field) + more)[-1:] for more in (0, suffix_bytes)} | {b"\0"}
    return any(records.find(length + field, max(first - 1, 0)) >= 0 for length in lengths)


def _may_have_key(records: Bytes, key: bytes, suffix_bytes: int) -> bool:
    """The bytes of a small number occur in nearly every batch, so this walks from key to key."""
    if native.extension is None and not _may_have_field(records, key, suffix_bytes):  # Python walks slowly
        return False
    return may_have_key(records, key, suffix_bytes)


class _Reading:
    """One sequence of bytes that a text may stand for."""

    def __init__(self, wanted: bytes) -> None:
        self._wanted = wanted
        self._words = sorted(set(_WORD.findall(wanted)), key=len, reverse=True)[:_WORDS_MAX]
        self._is_word = bool(_WORD.fullmatch(wanted))
        self._has_spacing = bool(_SPACING.search(wanted))
        self._is_json = bool(_JSON_START.match(wanted))
        self._is_text = _is_utf8(wanted)
        self._one_line, self._evenly_spaced = _on_one_line(wanted), _evenly_spaced(wanted)
        self._unspaced = wanted.translate(None, _SPACES)

    def may_be_in(self, data: Bytes) -> bool:
        """A quick test, which also holds for any longer data that includes this."""
        for word in self._words:
            if word not in data:
                return bool(_ESCAPED_WORD.search(data))
        if self._is_word or self._wanted in data or (self._is_text and _JSON_ESCAPE.search(data)):
            return True
        return self._has_spacing and self._unspaced in data.translate(None, _SPACES)

    def is_in(self, data: bytes) -> bool:
        if self._wanted in data:
            return True
        if not self.may_be_in(data):
            return False
        is_json = _STORED_JSON_START.match(data)
        for form in _without_json_escapes(data) if self._is_text else [data]:
            if self._wanted in form or (b" " in self._wanted and self._one_line in _on_one_line(form)):
                return True
            if is_json and self._has_spacing and self._evenly_spaced in _evenly_spaced(form):
                return True
        return False

    def may_be_field_of(self, records: Bytes) -> bool:
        if self._is_json or b" " in self._wanted:
            return self.may_be_in(records)
        return _may_have_field(records, self._wanted)

    def may_be_key_of(self, records: Bytes, suffix_bytes: int) -> bool:
        if self._is_json or b" " in self._wanted:
            return self.may_be_in(records)
        return _may_have_key(records, self._wanted, suffix_bytes)

    def equals(self, data: bytes) -> bool:
        if self._wanted == data or (b" " in self._wanted and self._wanted == _on_one_line(data)):
            return True
        if not (self._is_json and _JSON_START.match(data) and self.may_be_in(data)):
            return False
        wanted = self._evenly_spaced.strip()
        return any(wanted == _evenly_spaced(form).strip() for form in _without_json_escapes(data))


class SearchText:
    """What was typed for a key, a value, or a header's name or value.

    Args:
        wholes: whole fields that are displayed as this text, such as the bytes of a number.
        is_hex: the text may also be bytes in hexadecimal.

    Attributes:
        has_escapes: it may describe binary data.
    """

    def __init__(self, typed: bytes, wholes: Sequence[bytes] = (), *, is_hex: bool = False) -> None:
        self.unescaped = _TYPED_ESCAPE.sub(_typed_character, typed)
        self.has_escapes = self.unescaped != typed
        readings, self._wholes = [typed, self.unescaped], list(wholes)
        if is_hex:
            with suppress(ValueError):
                readings += filter(None, [bytes.fromhex(typed.removesuffix(_CUT_MARK).decode())])
        if found := _BASE64.fullmatch(typed):  # as a JSON line has what is not UTF-8
            with suppress(ValueError):
                if not _is_utf8(whole := base64.b64decode(found[1], validate=True)):
                    self._wholes.append(whole)
        self._readings = [_Reading(one) for one in dict.fromkeys(readings)]
        self._starts: list[bytes] = []
        if typed.endswith(_CUT_MARK) and typed != _CUT_MARK:  # as the console lists a long header
            self._starts = [one.removesuffix(_CUT_MARK) for one in readings]

    def is_in(self, field: bytes) -> bool:
        for reading in self._readings:
            if reading.is_in(field):
                return True
        return field in self._wholes

    def equals(self, field: bytes) -> bool:
        for reading in self._readings:
            if reading.equals(field):
                return True
        for start in self._starts:
            if _on_one_line(field[: len(start)]) == _on_one_line(start):
                return True
        return field in self._wholes

    def may_be_in(self, records: Bytes) -> bool:
        """Return False only if `is_in` holds for no field of a batch's uncompressed records."""
        return any(one.may_be_in(records) for one in self._readings) or self._may_have_whole(records)

    def may_be_field_of(self, records: Bytes) -> bool:
        """Return False only if `equals` holds for no field of a batch's uncompressed records."""
        if any(_Reading(start).may_be_in(records) for start in self._starts):
            return True
        return any(one.may_be_field_of(records) for one in self._readings) or self._may_have_whole(records)

    def may_be_key_of(self, records: Bytes, suffix_bytes: int = 0) -> bool:
        """Return False only if `equals` holds for no key of a batch, whole or without `suffix_bytes`."""
        return (
            any(_Reading(start).may_be_in(records) for start in self._starts)
            or any(one.may_be_key_of(records, suffix_bytes) for one in self._readings)
            or any(_may_have_key(records, whole, suffix_bytes) for whole in self._wholes)
        )

    def _may_have_whole(self, records: Bytes) -> bool:
        return any(_may_have_field(records, whole) for whole in self._wholes)
