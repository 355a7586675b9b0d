"""Bytes as text for people, with escapes for what they could not see. A search reads these escapes back."""

from itertools import groupby

_NUMBER_BYTES_MAX = 8
_SPACE_NAMES = {0x20: "\\x20", 0x0A: "\\n", 0x0D: "\\r", 0x09: "\\t"}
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


def outer_space_note(data: bytes) -> str:
    """Describe the white space around a text that reads better with such a note than with escapes.

    That is a printable text with backslashes, which escapes would double. Any other data gives "".
    """
    spaces = bytes(_SPACE_NAMES)
    text = data.strip(spaces)
    if len(data) <= _NUMBER_BYTES_MAX or b"\\" not in text or needs_escapes(text):
        return ""
    before, _, after = data.partition(text)
    ends = (("starts", before), ("ends", after))
    return ", ".join(f"{verb} with {_named_spaces(space)}" for verb, space in ends if space)


def _named_spaces(spaces: bytes) -> str:
    runs = ((_SPACE_NAMES[byte], len(list(run))) for byte, run in groupby(spaces))
    return " ".join(name if count == 1 else f"{name}×{count}" for name, count in runs)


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
