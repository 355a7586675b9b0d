"""Decodes a text file as editors and shells save it. PowerShell, for one, writes UTF-16."""

import codecs

_WIDE_ENCODINGS = {
    codecs.BOM_UTF32_LE: "UTF-32",  # begins with the mark of UTF-16, so it comes first
    codecs.BOM_UTF32_BE: "UTF-32",
    codecs.BOM_UTF16_LE: "UTF-16",
    codecs.BOM_UTF16_BE: "UTF-16",
}
WIDE_MARKS = tuple(_WIDE_ENCODINGS)


def wide_encoding(head: bytes) -> str:
    """Return the UTF-16 or UTF-32 encoding whose byte order mark `head` starts with, or ""."""
    return next((name for mark, name in _WIDE_ENCODINGS.items() if head.startswith(mark)), "")


def decode_text(data: bytes, errors: str = "strict") -> str:
    """Decode by the byte order mark, which is dropped, or else as UTF-8. Raises UnicodeDecodeError."""
    return data.decode(wide_encoding(data) or "utf-8-sig", errors)
