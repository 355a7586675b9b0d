"""The parser of times and durations, against generated forms and arbitrary text."""

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from barnabas.base.time_text import MS_MAX, parse_duration_ms, parse_time_ms

pytestmark = pytest.mark.extended
NOW_MS = 1_800_000_000_000
COUNT = st.integers(0, 100_000)
PIECES = [
    *"0159.,-+: PTDHMSWZdhmse_²٣ſ\0\n\ud800",
    "ms",
    "inf",
    "9" * 25,
    "9" * 5000,
    "0001-01-01",
    "9999-12-31",
]


@settings(max_examples=300, deadline=None)
@given(COUNT, COUNT, COUNT, COUNT, st.integers(0, 999))
def test_both_forms_of_a_duration_agree_with_timedelta(days, hours, minutes, seconds, ms):
    span = timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds, milliseconds=ms)
    expected = span // timedelta(milliseconds=1)
    counts = zip((days, hours, minutes, seconds, ms), ("d", "h", "m", "s", "ms"), strict=True)
    short = "".join(f"{count}{unit}" for count, unit in counts if count) or "0s"
    capitals = re.sub("M(?!S)", "m", short.upper())
    for text in (short, capitals, f"P{days}DT{hours}H{minutes}M{seconds}.{ms:03}S"):
        assert parse_duration_ms(text) == expected
        assert parse_time_ms(text, NOW_MS) == max(0, NOW_MS - expected)
    if minutes:
        with pytest.raises(ValueError, match="ambiguous"):
            parse_duration_ms(short.upper())


@settings(max_examples=300, deadline=None)
@given(st.integers(0, 250_000_000_000_000), st.integers(-1439, 1439))
def test_a_time_is_read_back_to_the_millisecond(ms, zone_minutes):
    moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=ms)
    zoned = moment.astimezone(timezone(timedelta(minutes=zone_minutes)))
    for text in (str(ms), zoned.isoformat(), moment.replace(tzinfo=None).isoformat(" ")):
        assert parse_time_ms(text, NOW_MS) == ms


@settings(max_examples=3000, deadline=None)
@given(st.lists(st.sampled_from(PIECES), max_size=8).map("".join) | st.text())
def test_any_text_gives_a_number_that_fits_the_protocol_or_an_error_that_names_it(text):
    for parse in (parse_duration_ms, lambda text: parse_time_ms(text, NOW_MS)):
        try:
            outcome = parse(text)
        except ValueError as error:
            outcome = str(error)
        if isinstance(outcome, str):
            assert outcome.startswith((repr(text), repr(text.strip()), f"{text.strip()} is"))
        else:
            assert abs(outcome) <= MS_MAX
    with suppress(ValueError):
        duration_ms = parse_duration_ms(text)
        assert parse_time_ms(text, NOW_MS) == max(0, NOW_MS - duration_ms)
