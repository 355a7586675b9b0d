"""Bytes as text for people, with escapes for what they could not see. A search reads these escapes back."""

_NUMBER_BYTES_MAX = 8
_SPACE_ESCAPES = str.maketrans({" ": "\\x20", "\n": "\\n"})


def is_binary(data: bytes) -> bool:
    """Whether the bytes are no text: they have a zero byte, or are not UTF-8."""
    try:
        return "\0" in data.decode()
    except UnicodeDecodeError:
        return True


def needs_escapes(data: bytes) -> bool:
    """Whether the bytes have unprintable characters, or white space at either end."""
    text = data.decode(errors="surrogateescape")
    return text != text.strip() or not text.replace("\n", "").replace("\t", "").isprintable()


def escaped(data: bytes) -> str:
    """Return the bytes as text with escapes and doubled backslashes. No two results look the same."""
    text = "".join(map(visible, data.decode(errors="surrogateescape").replace("\\", "\\\\")))
    text = text.replace("\t", "\\t")
    if len(data) <= _NUMBER_BYTES_MAX or data[0] == 0:  # in a number, these bytes are not spacing
        return text.translate(_SPACE_ESCAPES)
    return text[0].translate(_SPACE_ESCAPES) + text[1:-1] + text[-1].translate(_SPACE_ESCAPES)


def visible(character: str) -> str:
    """Return a character, or its escape if it is unprintable and no line break or tab."""
    if character.isprintable() or character in "\n\t":
        return character
    if "\udc80" <= character <= "\udcff":  # a byte that is not UTF-8
        return f"\\x{ord(character) & 0xFF:02x}"
    return f"\\u{ord(character):04x}" if "\x80" <= character <= "\xff" else ascii(character)[1:-1]
