"""The formats of keys: those of `number_formats`, and the windows that Kafka Streams appends to any key.

A windowed key is an inner key followed by its window. Callers split the window off, and then treat the inner
key like any other. As text it is `ann@START`, or `ann@START/END` for a session.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from barnabas.base.time_text import parse_time_ms
from barnabas.client.number_formats import NUMBER_FORMATS, NumberFormat, likely_encodings
from barnabas.client.shown_text import is_binary

_TIME_BYTES: Final = 8
_EPOCH: Final = datetime(1970, 1, 1)
_LAST_DATE_MS: Final = 253_402_300_799_999
_NAMES_BY_SIZE: Final = {2: "short", 4: "int", 8: "long", 16: "uuid-bytes"}
_LIKELY_MS_MIN: Final = 946_684_800_000
"""The start of 2000. A smaller number may be part of a composite key, or a time in a test."""

_LIKELY_MS_MAX: Final = 1 << 42
"""A time in the year 2109."""

_TYPED_TIME: Final = re.compile(rb"[0-9]{1,19}|[0-9]{4}-[0-9]{2}-[0-9]{2}[0-9T :.+Z-]{0,30}")
"""It excludes a duration such as 10m, which names no window."""


class WindowFormat(NamedTuple):
    """How a window is stored after its key.

    Attributes:
        fields: the window's times in the order of display. They are stored in reverse, as big-endian longs.
    """

    name: str
    fields: tuple[str, ...]

    @property
    def size(self) -> int:
        return _TIME_BYTES * len(self.fields)

    def split(self, key: bytes) -> tuple[bytes, bytes]:
        """Return a stored key's inner key and window, or raise ValueError."""
        if len(key) < self.size:
            raise ValueError(f"the format {self.name} takes at least {self.size} bytes, not {len(key)}")
        window = key[-self.size :]
        if not _are_window_times(list(self.times(window).values())):
            raise ValueError(f"its last {self.size} bytes are not a {self.name}")
        return key[: -self.size], window

    def times(self, window: bytes) -> dict[str, int]:
        """Return each of `fields` of a window that `split` gave."""
        starts = reversed(range(0, self.size, _TIME_BYTES))
        return {
            name: int.from_bytes(window[start : start + _TIME_BYTES])
            for name, start in zip(self.fields, starts, strict=True)
        }

    def from_times(self, times: object) -> bytes:
        """Return the window for what `times` gave, or raise ValueError."""
        found = [times.get(name) for name in self.fields] if isinstance(times, dict) else []
        numbers = [time_ms for time_ms in found if type(time_ms) is int]
        if len(numbers) != len(self.fields) or not _are_window_times(numbers):
            raise ValueError(f"a {self.name} needs {' <= '.join(self.fields)}, in milliseconds since 1970")
        return b"".join(time_ms.to_bytes(_TIME_BYTES) for time_ms in reversed(numbers))

    def to_text(self, window: bytes) -> bytes:
        """Return what is displayed after the inner key."""
        moments = (_EPOCH + timedelta(milliseconds=time_ms) for time_ms in self.times(window).values())
        return ("@" + "/".join(f"{one.isoformat(timespec='milliseconds')}Z" for one in moments)).encode()

    def split_text(self, text: bytes) -> tuple[bytes, bytes]:
        """Return the inner key's text and the window of a displayed key, or raise ValueError."""
        inner, mark, rest = text.rpartition(b"@")
        typed = rest.strip().split(b"/")
        if mark and len(typed) == len(self.fields) and all(map(_TYPED_TIME.fullmatch, typed)):
            with suppress(ValueError):
                times = [parse_time_ms(one.decode(), now_ms=0) for one in typed]
                return inner, self.from_times(dict(zip(self.fields, times, strict=True)))
        form = "/".join(name.removesuffix("_ms").upper() for name in self.fields)
        raise ValueError(f"a key with a {self.name} is written KEY@{form}, with times like 2026-01-31T14:30Z")


def _are_window_times(times: list[int]) -> bool:
    return 0 <= times[0] <= times[-1] <= _LAST_DATE_MS


_TIME_WINDOW: Final = WindowFormat("time-window", ("start_ms",))
_SESSION_WINDOW: Final = WindowFormat("session-window", ("start_ms", "end_ms"))


class KeyFormat(NamedTuple):
    """A window, a number, a window around a number, or neither for text."""

    window: WindowFormat | None = None
    number: NumberFormat | None = None

    @property
    def name(self) -> str:
        return ":".join(part.name for part in (self.window, self.number) if part) or "text"

    def inner(self, key: bytes) -> bytes:
        """Return a stored key without its window, or raise ValueError."""
        return self.window.split(key)[0] if self.window else key

    def check(self, key: bytes) -> None:
        """Raise ValueError if a stored key does not have this format's window or size."""
        inner = self.inner(key)
        if self.number and len(inner) != self.number.size:
            size = self.number.size + len(key) - len(inner)
            raise ValueError(f"the format {self.name} takes {size} bytes, but a key has {len(key)}")

    def fits(self, data: bytes) -> bool:
        """Whether this format decodes a stored key or value."""
        try:
            inner = self.inner(data)
        except ValueError:
            return False
        return self.number is None or self.number.fits(inner)

    def encode(self, text: bytes) -> bytes:
        """Return the stored key for a displayed one, or raise ValueError."""
        inner, window = self.window.split_text(text) if self.window else (text, b"")
        return (self.number.encode(inner.decode(errors="replace")) if self.number else inner) + window


KEY_FORMATS: Final = {
    one.name: one
    for one in (
        KeyFormat(window, number)
        for window in (None, _TIME_WINDOW, _SESSION_WINDOW)
        for number in (None, *NUMBER_FORMATS.values())
    )
}


class Guess(NamedTuple):
    """A way to decode a key or value.

    Attributes:
        name: "schema", or the name of a format.
        clue: what the data is like, as it follows "the keys" in a hint.
        is_doubtful: other data looks the same, so a hint must not state it as a fact.
    """

    name: str
    clue: str
    is_doubtful: bool = False


Decodes = Callable[[bytes], bool]
"""Whether a schema or a Protobuf message decodes the bytes."""

_SCHEMA: Final = Guess("schema", "start with a schema id")


_BY_SIZE: Final = {
    4: Guess("int", "have 4 bytes, and might be numbers", True),
    8: Guess("long", "have 8 bytes, and might be numbers", True),
    16: Guess("uuid-bytes", "have 16 bytes, and might be UUIDs", True),
}
"""For binary keys whose bytes look random, as large numbers do."""


def _is_text(data: bytes) -> bool:
    return data.decode(errors="surrogateescape").strip().isprintable()


def likely_formats(
    part: str, data: bytes | None, chosen: str = "text", decodes: Decodes | None = None
) -> list[Guess]:
    """Guess how to decode a "key" or "value" better than the format `chosen`.

    Args:
        decodes: given if the part already has a decoder. Only a key that it cannot decode then gets a format.
    """
    if part == "key" and data and (window := _likely_window(data)):
        current = KEY_FORMATS[chosen]
        with suppress(ValueError):
            current.check(data)
            # A long inside a time window has the size of a session window, and the reverse.
            if current.number or (decodes and decodes(current.inner(data))):
                return []
        known = {chosen, _SCHEMA.name} if decodes else {chosen}
        return [one for one in _windowed_guesses(data, window, decodes) if one.name not in known]
    if not data or chosen != "text" or (decodes and part != "key"):
        return []
    guesses = _unwindowed_guesses(part, data)
    if decodes is None:
        return guesses
    numbers = [guess for guess in guesses if guess != _SCHEMA]
    return [] if numbers and decodes(data) else numbers


def _key_encodings(key: bytes) -> list[str]:
    """Return `likely_encodings` for a key. That may be a UUID, but hardly a double with all its digits."""
    names = likely_encodings(key)
    if "double" in names:
        return names[-1:]
    is_uuid = len(key) == 16 and 1 <= key[6] >> 4 <= 8 and key[8] >> 6 == 2  # its version and variant
    return [*names, "uuid-bytes"] if names and is_uuid else names


def _unwindowed_guesses(part: str, data: bytes) -> list[Guess]:
    names = _key_encodings(data) if part == "key" else likely_encodings(data)
    if part == "key" and not names and len(data) in _BY_SIZE and not _is_text(data):
        return [_BY_SIZE[len(data)]]
    special = {_SCHEMA.name: _SCHEMA, "uuid-bytes": _BY_SIZE[16]}
    if "double" in names:
        special["long"] = Guess("long", "might also be large whole numbers", True)
    return [special.get(name) or Guess(name, "look like numbers") for name in names]


def inner_keys(key: bytes) -> list[bytes]:
    """Return what is left of a key without each window that it may end in."""
    found = []
    for window in (_TIME_WINDOW, _SESSION_WINDOW):
        with suppress(ValueError):
            found.append(window.split(key)[0])
    return found


def _likely_window(key: bytes) -> WindowFormat | None:
    for window in (_SESSION_WINDOW, _TIME_WINDOW):
        with suppress(ValueError):
            inner, stored = window.split(key)
            # A small schema id and the next few bytes read as a time, with only zeros left before it.
            if inner not in (b"", b"\0", b"\0\0") and max(window.times(stored).values()) < _LIKELY_MS_MAX:
                return window
    return None


def _windowed_guesses(key: bytes, window: WindowFormat, decodes: Decodes | None) -> list[Guess]:
    inner, stored = window.split(key)
    plain = Guess(window.name, "look like windowed keys of Kafka Streams")
    if min(window.times(stored).values()) < _LIKELY_MS_MIN:
        plain = Guess(window.name, "end in a number that might be a window of Kafka Streams", True)
    if decodes and decodes(inner):
        return [plain]
    names = _key_encodings(inner)
    if not names and is_binary(inner) and len(inner) in _NAMES_BY_SIZE:
        names = [_NAMES_BY_SIZE[len(inner)]]
    numbers = [KeyFormat(window, NUMBER_FORMATS[name]).name for name in names if name != _SCHEMA.name]
    if _SCHEMA.name in names:
        return [plain, _SCHEMA, *(Guess(name, "might be numbers with a window", True) for name in numbers)]
    return [plain._replace(name=name) for name in numbers] or [plain]
