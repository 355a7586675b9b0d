"""`group.max.delay`: how long records may wait for the groups that match a pattern."""

import math
import re
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import Final

from barnabas.base.time_text import parse_duration_ms

SETTING: Final = "group.max.delay"


def parse_delay(text: str) -> float:
    """Return a delay such as `90s`, `5m`, `26h` or `2d` in ms; infinity for `never`. Raises ValueError."""
    text = text.strip().lower()
    if text == "never":
        return math.inf
    found = re.fullmatch(r"([0-9]{1,9}) ?[smhd]", text)
    if found is None or not int(found[1]):
        raise ValueError(f"{text!r} is not a delay such as 90s, 5m, 26h or 2d, or never")
    return parse_duration_ms(text)


def _parse_entry(entry: str) -> tuple[str, float]:
    pattern, _, delay = entry.rpartition("=")
    if not pattern.strip():
        raise ValueError(f"{entry.strip()!r} is not PATTERN=DELAY; for all groups, write *={entry.strip()}")
    # A group id may contain "=", but a delay or a separator after it shows that another entry began.
    if re.search(r"=([0-9]+[smhd]\b|never\b|[^=]*[\s;|&])", pattern.strip(), re.IGNORECASE):
        raise ValueError(
            f"{entry.strip()!r} is not one PATTERN=DELAY; "
            "separate them with commas, as in nightly=26h,sink=2h"
        )
    return pattern.strip(), parse_delay(delay)


def check_delays(text: str) -> None:
    """Raise ValueError unless each entry is PATTERN=DELAY."""
    for entry in filter(str.strip, text.split(",")):
        _parse_entry(entry)


def delay_of(text: str, group_id: str) -> float | None:
    """Return the delay in ms of the first pattern that matches, or None.

    A malformed entry, which another broker may have stored, is skipped.
    """
    for entry in text.split(",") if text else ():
        with suppress(ValueError):
            pattern, delay_ms = _parse_entry(entry)
            if fnmatchcase(group_id, pattern):
                return delay_ms
    return None
