"""A record's key or value as text that a person can edit, and the way back to bytes.

Text that comes back unchanged gives the original bytes, whatever encoding it again would produce.
"""

import json
import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from barnabas.operations.registry import serde
from barnabas.operations.registry.errors import DataError
from barnabas.operations.registry.formats import EXACT, Parsed, Style

if TYPE_CHECKING:
    from barnabas.operations.registry.formats.protobuf_files import LocalMessage

_NOT_EDITABLE: Final = re.compile(r"[\x00-\x08\x0b-\x1f\x7f\ufeff]")
"""Browsers and editors drop or change these characters."""

_JSON_TOKEN: Final = re.compile(r'"(?:[^"\\]|\\.)*+"|\{\s*\}|\[\s*\]|[][{},:]|[^][{},:\s]+')
_INDENT_MAX: Final = 20


class Editable(NamedTuple):
    """`original` as `text`."""

    original: bytes | None
    form: Literal["text", "hex", "json", "null"]
    text: str
    encode: Callable[[str], bytes]

    def edited(self, text: str) -> bytes | None:
        """Return the bytes for `text`, or raise DataError."""
        return self.original if text == self.text else self.encode(text)


def indented(text: str) -> str:
    """Indent valid JSON. `json.dumps` would round decimals and drop duplicate keys."""
    pieces, depth = [], 0
    for token in _JSON_TOKEN.findall(text):
        depth += (token in ("{", "[")) - (token in ("}", "]"))
        line = "\n" + "  " * min(depth, _INDENT_MAX)
        if token in ("}", "]"):
            pieces.append(line + token)
        else:
            pieces.append(token + (line if token in ("{", "[", ",") else " " if token == ":" else ""))
    return "".join(pieces)


def _compact(text: str) -> bytes:
    try:
        json.loads(text)
    except (ValueError, RecursionError) as error:
        raise DataError(f"it is not JSON: {error}") from None
    return "".join(_JSON_TOKEN.findall(text)).encode()


def for_editor(old: Editable) -> Editable:
    """Return JSON indented. A line of JSON without a schema is stored as one line again."""
    if old.form == "text" and old.text.startswith(("{", "[")) and "\n" not in old.text:
        with suppress(DataError):
            _compact(old.text)
            old = old._replace(form="json", encode=_compact)
    return old._replace(text=indented(old.text)) if old.form == "json" else old


def from_hex(text: str) -> bytes:
    try:
        return bytes.fromhex(text)
    except ValueError:
        raise DataError("hex must be pairs of hex digits") from None


def as_plain(data: bytes | None) -> Editable:
    """Return data as text with LF line ends if nothing is lost that way, or else as hex."""
    if data is None:
        return Editable(None, "null", "", str.encode)
    with suppress(UnicodeDecodeError):
        text, end = data.decode().replace("\r\n", "\n"), "\r\n" if b"\r\n" in data else "\n"
        found = Editable(data, "text", text, lambda edited: edited.replace("\n", end).encode())
        if not _NOT_EDITABLE.search(text) and found.encode(text) == data:
            return found
    lines = (data[at : at + 16].hex(" ") for at in range(0, len(data), 16))
    return Editable(data, "hex", "\n".join(lines), from_hex)


def with_schema(data: bytes, find: Callable[[int], Parsed], style: Style = EXACT) -> Editable:
    """Return data with a schema id as JSON, to be encoded with the same id and message. Raises DataError."""
    decoder, number = serde.Decoder(find, style._replace(zeros=True)), serde.schema_id(data)
    text, message = decoder.decode(data), decoder.message_name(data)
    if style.map_entries is None and message is not None:  # number a nested message as its writer did
        with suppress(DataError):
            skipped = Style(map_entries="skipped")
            if find(number).message_name(data[serde.HEADER_BYTES :], skipped) == message:
                style = skipped
    return Editable(
        data, "json", text, partial(serde.encode, number, find(number), message=message, style=style)
    )


def with_message(data: bytes, message: LocalMessage) -> Editable:
    """Return a Protobuf message as JSON. Raises DataError."""
    return Editable(data, "json", message.decode(data, zeros=True), partial(message.encode, original=data))
