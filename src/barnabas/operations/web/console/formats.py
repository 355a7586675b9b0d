"""Numbers, times and record bytes as plain text. Templates escape all of it."""

import json
import math
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta

from barnabas.base.quantities import size_text
from barnabas.client.shown_text import escaped, needs_escapes, outer_space_note, visible
from barnabas.operations.registry.editing import indented

UNKNOWN = "–"


def count(value: float | None) -> str:
    if value is None:
        return UNKNOWN
    return (
        f"{value:,}" if isinstance(value, int) else f"{value:,.0f}" if value >= 10 else f"{round(value, 1):g}"
    )


def size(value: float | None) -> str:
    if value is None or value < 0:
        return UNKNOWN
    return size_text(round(value))


def duration(ms: float | None) -> str:
    if ms is None or math.isnan(ms):
        return UNKNOWN
    for unit, unit_ms in (("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1)):
        if ms >= unit_ms:
            return f"{count(ms / unit_ms)} {unit}"
    return f"{ms * 1000:.0f} µs" if ms > 0 else "0"


def moment(ms: int) -> str:
    try:
        return (
            UNKNOWN
            if ms == -1
            else (datetime(1970, 1, 1) + timedelta(milliseconds=ms)).isoformat(" ", "milliseconds")
        )
    except OverflowError:
        return str(ms)


def payload(data: bytes, form: str) -> str:
    """Format bytes as hex, indented JSON or text. Invalid JSON is shown as text.

    Invisible characters become escapes. Backslashes are then doubled, so that a search can read the text.
    White space around a text does not cause that: `payload_note` names it instead.
    """
    if form == "hex":
        return "\n".join(data[at : at + 16].hex(" ") for at in range(0, len(data), 16))
    if form == "json" and (text := _indented_json(data)) is not None:
        return text
    return escaped(data) if needs_escapes(data) and not outer_space_note(data) else data.decode()


def _indented_json(data: bytes) -> str | None:
    with suppress(ValueError, RecursionError):
        json.loads(text := data.decode())
        return "".join(map(visible, indented(text)))
    return None


def payload_note(data: bytes, form: str) -> str:
    """Return what a page says next to `payload`, so that other bytes with the same text look different."""
    if form == "hex" or not needs_escapes(data) or (form == "json" and _indented_json(data) is not None):
        return ""
    return outer_space_note(data) or "escaped"


FILTERS: dict[str, Callable[..., str]] = {
    "number": count,
    "size": size,
    "duration": duration,
    "moment": moment,
    "payload": payload,
}
