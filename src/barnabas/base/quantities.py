"""Counts and sizes as text for people, and sizes as they type them."""

import re
from fractions import Fraction
from typing import Final

_UNIT_BYTES: Final = {
    "TiB": 1 << 40, "TB": 10**12, "GiB": 1 << 30, "GB": 10**9,
    "MiB": 1 << 20, "MB": 10**6, "KiB": 1 << 10, "kB": 1000, "B": 1,
}  # fmt: skip
_SPELLING_BYTES: Final = {unit.lower(): size for unit, size in _UNIT_BYTES.items()} | {"byte": 1, "bytes": 1}
_SIZE: Final = re.compile(r"([0-9]{1,30}(?:\.[0-9]{1,30})?) ?([a-z]+)")


def counted(count: float, singular: str, plural: str | None = None) -> str:
    """Return a count with its noun: `1 batch`, `2,000 batches`. The plural adds an s by default."""
    return f"{count:,} {singular if count == 1 else plural or singular + 's'}"


def size_text(size_bytes: int) -> str:
    """Return a size in decimal units, such as `1.5 MB` or `250 kB`."""
    if size_bytes < 1000:
        return f"{size_bytes} B"
    value = float(size_bytes)
    for unit in ("kB", "MB", "GB", "TB"):
        value /= 1000
        if value < 999.5 or unit == "TB":
            break
    return f"{value:.0f} {unit}" if value >= 100 else f"{value:.1f} {unit}"


def exact_size_text(size_bytes: int) -> str:
    """Return a size as `1 GiB` or `1.5 MB` if that is exact, and otherwise as `about 1.0 MB`."""
    for unit, unit_bytes in _UNIT_BYTES.items():
        tenths, rest = divmod(10 * size_bytes, unit_bytes)
        if not rest and 10 <= tenths < 10_240:
            return f"{tenths / 10:g} {unit}"
    return f"about {size_text(size_bytes)}"


def parse_size_bytes(text: str) -> int:
    """Parse a size such as `500 MB` or `1.5GiB`, to the nearest byte.

    Raises:
        ValueError: another form. `1G` is one, because tools disagree on whether that is decimal.
    """
    found = _SIZE.fullmatch(text.strip().lower())
    if found is None or found[2] not in _SPELLING_BYTES:
        raise ValueError(f"{text!r} is not a size such as 500 MB or 1 GiB")
    return round(Fraction(found[1]) * _SPELLING_BYTES[found[2]])
