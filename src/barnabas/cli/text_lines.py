"""Splits the input of `produce` into lines that end with LF, CRLF or CR. No I/O.

From the first line with a NUL byte on, the input is only split at LF, so that binary data loses no bytes.
"""

import codecs
from collections.abc import Callable, Iterator

from barnabas.cli.record_text import DelimitedReader
from barnabas.cli.utf8_input import Utf8Input

_EXACT = "--delimiter '\\n' or --input whole keeps every byte"


class TextLines:
    """Turns chunks of input into lines without line endings or byte order marks.

    Args:
        warn: called when the input is converted to UTF-8 or has a NUL byte. It must ignore repetitions.
    """

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._input = Utf8Input(_EXACT)
        self._reader = DelimitedReader(b"\n")
        self._is_binary = False
        self._has_lf = False

    def feed(self, chunk: bytes) -> Iterator[bytes]:
        """Yield the lines that a chunk completes; an empty chunk ends the input.

        Raises:
            InputError: a line is too long, or the input is UTF-32 or corrupt UTF-16.
        """
        converted = self._input.convert(chunk, final=not chunk)
        if self._input.is_utf_16:
            self._warn(f"converting the input from UTF-16 to UTF-8; {_EXACT}")
        for line in self._reader.feed(converted):
            self._has_lf = True
            yield self._trim(line)
        if not chunk and (rest := self._trim(self._reader.finish() or b"")):
            yield from [rest] if self._has_lf or self._is_binary else rest.split(b"\r")

    def _trim(self, line: bytes) -> bytes:
        if not self._is_binary and 0 in line:
            self._is_binary = True
            self._warn(f"the input is binary, or UTF-16 without a byte order mark; {_EXACT}")
        # Concatenated files have a byte order mark at the start of a later line.
        return line if self._is_binary else line.removeprefix(codecs.BOM_UTF8).removesuffix(b"\r")
