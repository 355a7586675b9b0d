"""Decodes text files: UTF-8 with or without a byte order mark, or UTF-16 with one, as PowerShell saves it.

Errors give a line number and never quote the text, since it may be a secret. The caller names the file.
"""

import re
from typing import Final

import webencodings

# For `checked_text`. Each pattern also matches quoted strings, because no comment starts inside one.
C_COMMENTS: Final = r""""(?:[^"\\\r\n]|\\.)*+"|'(?:[^'\\\r\n]|\\.)*+'|(//[^\r\n]*|/\*.*?\*/)"""
TOML_COMMENTS: Final = (
    r'''"""(?:[^\\]|\\.)*?"{3,5}|"(?:[^"\\\n]|\\.)*+"|''' r"""'''.*?'{3,5}|'[^'\n]*'|(#[^\n]*)"""
)
ALL_BUT_NUL: Final = r"([^\0]+)"

# UTF-32, and UTF-16 without a byte order mark, decode to text that is full of NULs.
_NOT_TEXT: Final = "[\0\udc80-\udcff]"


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


def checked_text(text: str, exempt: str | None = None) -> str:
    """Return `text`, or raise NotTextError for its first NUL or surrogate escape.

    Args:
        exempt: a regular expression. Whatever its first group matches is not checked.
    """
    if not re.search(_NOT_TEXT, text):
        return text
    checked = text if exempt is None else re.sub(exempt, _blank_first_group, text, flags=re.DOTALL)
    if found := re.search(_NOT_TEXT, checked):
        raise NotTextError(_last_line(text[: found.start()]))
    return text


def _blank_first_group(found: re.Match[str]) -> str:
    return found[0] if found[1] is None else " " * len(found[0])


def _last_line(text: str) -> int:
    return len(re.split("\r\n?|\n", text))
