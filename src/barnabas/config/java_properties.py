"""Parses and writes Java's .properties format, used by server.properties and meta.properties."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

_BLANKS: Final = " \t\f"
_ESCAPES: Final = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}


def parse_properties(text: str) -> dict[str, str]:
    """Return keys and values in order; a later line wins.

    Raises:
        ValueError: a malformed \\uXXXX escape; the text names the line.
    """
    return {key: value for _, key, value in numbered_properties(text)}


def format_properties(values: Mapping[str, object]) -> str:
    """Return a file's text in ASCII, because Java reads it as Latin-1 with UTF-16 escapes."""

    def escaped(found: re.Match[str]) -> str:
        return "".join(
            f"\\u{unit}" for unit in found[0].encode("utf-16-be", "surrogatepass").hex(" ", 2).split()
        )

    names = (re.sub(r"(?a)[^\w.-]", escaped, name) for name in values)
    texts = (re.sub(r"^ |[^ -\[\]-~]", escaped, str(value)) for value in values.values())
    return "".join(f"{name}={text}\n" for name, text in zip(names, texts, strict=True))


def numbered_properties(text: str) -> Iterator[tuple[int, str, str]]:
    """Yield the first line number, the key and the value of each entry. Raises as `parse_properties` does."""
    lines = text.replace("\r\n", "\n").replace("\r", "\n").split("\n")
    number = 0
    while number < len(lines):
        line = lines[number].lstrip(_BLANKS)
        number += 1
        first = number
        if not line or line[0] in "#!":
            continue
        # An odd number of trailing backslashes continues the line; the next line's indent is dropped.
        while (len(line) - len(line.rstrip("\\"))) % 2:
            line = line[:-1]
            if number == len(lines):
                break
            line += lines[number].lstrip(_BLANKS)
            number += 1
        try:
            key, value = _split(line)
        except ValueError as error:
            raise ValueError(f"line {first}: {error}") from None
        yield first, key, value


def _split(line: str) -> tuple[str, str]:
    end = 0
    while end < len(line) and line[end] not in "=:" + _BLANKS:
        end += 2 if line[end] == "\\" else 1
    value = line[end:].lstrip(_BLANKS)
    if value[:1] in ("=", ":"):
        value = value[1:].lstrip(_BLANKS)
    return _unescape(line[:end]), _unescape(value)


def _unescape(text: str) -> str:
    if "\\" not in text:
        return text
    pieces = []
    position = 0
    while position < len(text):
        character = text[position]
        position += 1
        if character != "\\":
            pieces.append(character)
            continue
        character = text[position : position + 1]
        position += 1
        if character == "u":
            digits = text[position : position + 4]
            if len(digits) < 4 or not all(digit in "0123456789abcdefABCDEF" for digit in digits):
                raise ValueError("malformed \\u escape; write a backslash as \\\\")
            pieces.append(chr(int(digits, 16)))
            position += 4
        else:
            pieces.append(_ESCAPES.get(character, character))
    joined = "".join(pieces)
    # Characters beyond the basic plane are two escapes in Java.
    paired = joined.encode("utf-16", "surrogatepass").decode("utf-16", "surrogatepass")
    # U+DC80 to U+DCFF stand for bytes that were not UTF-8.
    return re.sub("[\ud800-\udc7f\udd00-\udfff]", "\ufffd", paired)
