"""Decodes text files: UTF-8 with or without a byte order mark, or UTF-16 with one, as PowerShell saves it.

Errors give a line number and never quote the text, since it may be a secret. The caller names the file.
"""

import re
from typing import Final

import webencodings

# UTF-32, and UTF-16 without a byte order mark, decode to text that is full of NULs.
_NOT_TEXT: Final = "[\0\udc80-\udcff]"
_MARK: Final = "NotUtf8InLine"
_MARKS: Final = f"{_MARK}([0-9]+)x"
_LINES_SHOWN_MAX: Final = 5


class NotTextError(ValueError):
    def __init__(self, line: int) -> None:
        super().__init__(f"line {line} is not UTF-8 text; save the file as UTF-8")


def decode_text(data: bytes) -> str:
    """Return the text without its byte order mark, or raise NotTextError."""
    return checked_text(decode_escaped(data))


def decode_escaped(data: bytes) -> str:
    """Return the text without its byte order mark, and with surrogate escapes for bytes that are not UTF-8.

    Raises:
        NotTextError: the data is corrupt UTF-16.
    """
    try:
        text: str = webencodings.decode(data, webencodings.UTF8, "surrogateescape")[0]
    except UnicodeDecodeError as error:
        raise NotTextError(
            _last_line(error.object[: error.start].decode(error.encoding, "replace"))
        ) from None
    return text


def checked_text(text: str) -> str:
    """Return `text`, or raise NotTextError for its first NUL or surrogate escape."""
    if found := re.search(_NOT_TEXT, text):
        raise NotTextError(_last_line(text[: found.start()]))
    return text


def without_nul(text: str) -> str:
    """Return `text`, which may have surrogate escapes, or raise NotTextError for its first NUL."""
    if (position := text.find("\0")) >= 0:
        raise NotTextError(_last_line(text[:position]))
    return text


def marked_text(text: str) -> str:
    """Return `text` for a parser, with a word that names the line in place of bytes that are not UTF-8.

    A comment may be in any encoding, because the parser drops it. Call `check_parsed` on what it keeps.

    Raises:
        NotTextError: the text has a NUL.
    """
    lines = enumerate(re.split("(?<=\n)|(?<=\r)(?!\n)", without_nul(text)), 1)
    return "".join(re.sub(f"{_NOT_TEXT}+", f"{_MARK}{number}x", line) for number, line in lines)


def check_parsed[Values](values: Values) -> Values:
    """Return what a parser made of `marked_text`, or raise NotTextError if its repr has a mark."""
    if lines := re.findall(_MARKS, repr(values)):
        raise NotTextError(min(map(int, lines)))
    return values


def explain_syntax_error(error: str, marked: str) -> str:
    """Return a parser's error for `marked_text`, and name the lines that are not UTF-8.

    Such a line may be the cause or only a comment, so the parser's error stays.
    """
    if not (lines := re.findall(_MARKS, marked)):
        return error
    first, *others = dict.fromkeys(lines)
    explained = f"{re.sub(_MARKS, '?', error)}; {NotTextError(int(first))}"
    if not others:
        return explained
    more = ", ..." if len(others) > _LINES_SHOWN_MAX else ""
    return f"{explained} (other such lines: {', '.join(others[:_LINES_SHOWN_MAX])}{more})"


def _last_line(text: str) -> int:
    return len(re.split("\r\n?|\n", text))
