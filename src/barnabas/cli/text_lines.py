"""Splits input into lines however it was saved: LF, CRLF or CR, UTF-8, UTF-16 or UTF-32. No I/O.

Binary data must not be changed. As with git and grep, a NUL byte marks input as binary: from that line
on it is only split at LF. Text in an encoding without a byte order mark keeps its bytes.
"""

import codecs
from collections.abc import Callable, Iterator

from barnabas.base.text import WIDE_MARKS, wide_encoding
from barnabas.cli.record_text import DelimitedReader, InputError

_HEAD_BYTES_MAX = 64 * 1024
_EXACT = "--delimiter '\\n' or --input whole keeps every byte"


class TextLines:
    """Turns chunks of input into lines without line endings or byte order marks.

    Args:
        warn: called when the input is converted to UTF-8 or turns out to be binary.
    """

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._reader = DelimitedReader(b"\n")
        self._head: bytes | None = b""  # held back until the encoding is known
        self._decoder: codecs.IncrementalDecoder | None = None
        self._is_binary = False
        self._has_lf = False

    def feed(self, chunk: bytes) -> Iterator[bytes]:
        """Yield the lines that a chunk completes; an empty chunk ends the input.

        Raises:
            InputError: a line is too long, or is not in the encoding that the input began with.
        """
        for line in self._reader.feed(self._decode(chunk, final=not chunk)):
            self._has_lf = True
            yield self._trim(line)
        if not chunk and (rest := self._trim(self._reader.finish() or b"")):
            yield from [rest] if self._has_lf or self._is_binary else rest.split(b"\r")

    def _trim(self, line: bytes) -> bytes:
        if not self._is_binary and 0 in line:
            self._is_binary = True
            self._warn(f"the input is binary, or UTF-16 without a byte order mark; {_EXACT}")
        return line if self._is_binary else line.removeprefix(codecs.BOM_UTF8).removesuffix(b"\r")

    def _decode(self, chunk: bytes, *, final: bool) -> bytes:
        if self._head is not None:
            chunk = self._head = self._head + chunk
            encoding = _wide_encoding(chunk, final=final)
            if encoding is None:
                return b""
            self._head = None
            if encoding:
                self._decoder = codecs.getincrementaldecoder(encoding)()
                self._warn(f"converting the input from {encoding} to UTF-8; {_EXACT}")
        try:
            return self._decoder.decode(chunk, final).encode() if self._decoder else chunk
        except UnicodeDecodeError as error:
            raise InputError(f"invalid {error.encoding} here or in a later line; {_EXACT}") from None


def _wide_encoding(head: bytes, *, final: bool) -> str | None:
    """Return the UTF-16 or UTF-32 encoding that the input starts in, "" if neither, or None if undecided."""
    if not final and any(mark.startswith(head) for mark in WIDE_MARKS):
        return None
    if not (encoding := wide_encoding(head)):
        return ""
    # Binary data can begin like a byte order mark, so the first line has to look like text too.
    first, newline, _ = codecs.getincrementaldecoder(encoding)("replace").decode(head, final).partition("\n")
    if "\0" in first or "\ufffd" in first or (final and not newline and head.endswith(b"\n")):
        return ""
    return encoding if newline or final or len(head) > _HEAD_BYTES_MAX else None
