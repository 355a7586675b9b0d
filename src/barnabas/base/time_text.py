"""Times and durations as users type them, on the command line and in the console."""

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from typing import Final

from barnabas.base.quantities import counted

UNIT_MS: Final = {"w": 604_800_000, "d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
MS_MAX: Final = 2**63 - 1

_NUMBER: Final = r"\d{1,30}(?:\.\d{1,30})?"
_SPELLINGS: Final = {
    "w": "weeks?|w",
    "d": "days?|d",
    "h": "hours?|hrs?|h",
    "m": "minutes?|mins?|m",
    "s": "seconds?|secs?|s",
    "ms": "milliseconds?|millis|ms",
}
_SHORT: Final = re.compile(
    "".join(
        rf"(?:(?P<{unit}>{_NUMBER}) ?(?:{words})(?:,? (?:and )?(?=\d))?)?"
        for unit, words in _SPELLINGS.items()
    )
)
_ISO_8601: Final = re.compile(
    rf"p(?:(?P<d>{_NUMBER})d)?(?:t(?:(?P<h>{_NUMBER})h)?(?:(?P<m>{_NUMBER})m)?(?:(?P<s>{_NUMBER})s)?)?"
)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_YEAR_2000_MS, _YEAR_2100_MS = 946_684_800_000, 4_102_444_800_000
_COMPACT_DATE: Final = re.compile(r"(20\d\d)(\d\d)(\d\d)(?:(\d\d)(?:(\d\d)(?:(\d\d)(?:\d{3})?)?)?)?")
_SPECIAL_TIMESTAMPS: Final = (-1, -2, -3)
"""To ListOffsets, these mean the latest offset, the earliest, and that of the highest timestamp."""


def _duration_ms(text: str) -> int | None:
    lowered = text.strip().lower()
    found = _SHORT.fullmatch(lowered) or _ISO_8601.fullmatch(lowered)
    if found is None or not any(found.groups()):
        return None
    # Whoever purges what is older than 6M may mean months, and would lose all but six minutes.
    if found.re is _SHORT and re.search("M(?![a-zA-Z])", text):
        raise ValueError(f"{text!r} is an ambiguous duration; write m for minutes, or months as days: 30d")
    return round(sum(Fraction(count) * UNIT_MS[unit] for unit, count in found.groupdict().items() if count))


def parse_duration_ms(text: str) -> int:
    """Parse a duration such as `10m`, `1h30m`, `7 days` or `PT10M`, to the nearest millisecond.

    Raises:
        ValueError: another form, such as a number without a unit, or more than MS_MAX.
    """
    duration_ms = _duration_ms(text)
    if duration_ms is None:
        raise ValueError(f"{text!r} is not a duration such as 500ms, 90s, 10m, 1h30m, 2d, 7 days or PT10M")
    if duration_ms > MS_MAX:
        raise ValueError(f"{text!r} is too long a duration")
    return duration_ms


def exact_duration_text(duration_ms: int) -> str:
    """Return a positive duration in words that `parse_duration_ms` reads back, such as `1 day 12 hours`."""
    parts, rest_ms = [], duration_ms
    for unit, word in (("d", "day"), ("h", "hour"), ("m", "minute"), ("s", "second"), ("ms", "millisecond")):
        count, rest_ms = divmod(rest_ms, UNIT_MS[unit])
        if count:
            parts.append(counted(count, word).replace(",", ""))
    return " ".join(parts)


def is_plausible_ms(number: int) -> bool:
    """Whether a number, as milliseconds since 1970, is in this century."""
    return _YEAR_2000_MS <= number < _YEAR_2100_MS


def _iso_text(time_ms: int) -> str:
    try:
        return (_EPOCH + timedelta(milliseconds=time_ms)).isoformat(timespec="seconds").replace("+00:00", "Z")
    except OverflowError:
        return "after the year 9999"


def doubt_about(text: str) -> str:
    """Return why a time that is a number was probably not meant as milliseconds since 1970, or ""."""
    text = text.strip()
    if not re.fullmatch(r"-?\d{1,19}", text) or (number := int(text)) in (*_SPECIAL_TIMESTAMPS, MS_MAX):
        return ""
    if number < 0:
        return f"{text} is before 1970; for {-number} seconds ago, write {-number}s"
    read_as = f"{text} is read as milliseconds since 1970, which is {_iso_text(number)}"
    if found := _COMPACT_DATE.fullmatch(text):
        with suppress(ValueError):
            year, month, day, hour, minute, second = (int(one or 0) for one in found.groups())
            meant = datetime(year, month, day, hour, minute, second).isoformat()
            return f"{read_as}; for that date, write {meant}Z"
    if len(str(number)) == 10:
        return f"{read_as}; for seconds since 1970, write {number * 1000} or {_iso_text(number * 1000)}"
    for unit, per_ms in (("microseconds", 1000), ("nanoseconds", 1_000_000)):
        if is_plausible_ms(meant_ms := number // per_ms):
            return f"{read_as}; for {unit} since 1970, write {meant_ms} or {_iso_text(meant_ms)}"
    is_mistyped = number >= 10**13 or 10**10 <= number < _YEAR_2000_MS  # a digit too many or too few
    return f"{read_as}; write a date such as 2026-01-31T14:30Z" if is_mistyped else ""


def parse_time_ms(text: str, now_ms: int, warn: Callable[[str], None] = lambda _: None) -> int:
    """Parse epoch milliseconds, an ISO 8601 time (UTC by default), or a duration that means so long ago.

    A time before 1970 gives 0, because ListOffsets gives negative timestamps special meanings. Only the
    numbers -1, -2 and -3 keep those.

    Raises:
        ValueError: none of these.
    """
    text = text.strip()
    if re.fullmatch(r"-?\d{1,30}", text):
        if abs(int(text)) > MS_MAX:
            raise ValueError(f"{text} is too large for milliseconds since 1970")
        if doubt := doubt_about(text):
            warn(doubt)
        return int(text) if int(text) in _SPECIAL_TIMESTAMPS else max(int(text), 0)
    if (ago_ms := _duration_ms(text)) is not None:
        return max(0, now_ms - ago_ms)
    try:
        if re.fullmatch(r"\d+\.\d*", text):  # Python would take 1799010112300.0 for a date
            raise ValueError
        moment = datetime.fromisoformat(re.sub(" ?UTC$", "Z", text))
    except ValueError:
        raise ValueError(
            f"{text!r} is not a time such as 2026-01-31T14:30, a duration before now such as 10m or PT10M, "
            "or milliseconds since 1970"
        ) from None
    if moment.tzinfo is None:
        moment, local = moment.replace(tzinfo=UTC), ""
        with suppress(OverflowError, OSError, ValueError):
            if (here := moment.astimezone()).utcoffset():
                local = f", which is {here.isoformat()} here"
        warn(f"{text} has no zone, so it is read as UTC{local}")
    return max(0, (moment - _EPOCH) // timedelta(milliseconds=1))
