"""Windowed keys as text and as bytes, and the guess at a format."""

import random
import struct
from contextlib import suppress

import pytest

from barnabas.client.key_formats import KEY_FORMATS, likely_formats

NOON_MS = 1_767_268_800_000
WINDOW, SESSION = struct.pack(">q", NOON_MS), struct.pack(">qq", NOON_MS + 1, NOON_MS)
LARGE, UUID = struct.pack(">q", 4_600_000_000_000_000_000), bytes.fromhex("f47ac10b58cc4372a5670e02b2c3d479")


@pytest.mark.parametrize(
    ("name", "text", "stored"),
    [
        ("time-window", b"a@b.c@2026-01-01T12:00:00.000Z", b"a@b.c" + WINDOW),
        ("time-window:int", b"7@2026-01-01T13:00+01:00", b"\0\0\0\7" + WINDOW),
        ("session-window", b"@1767268800000/1767268800001", SESSION),
    ],
)
def test_a_typed_key_has_the_bytes_of_kafka_streams(name, text, stored):
    assert KEY_FORMATS[name].encode(text) == stored


@pytest.mark.parametrize("text", [b"ann", b"ann@10m", b"ann@1", b"ann@2/1", b"ann@1/9999999999999999999"])
def test_a_key_without_a_valid_window_is_refused(text):
    with pytest.raises(ValueError, match="is written KEY@START/END"):
        KEY_FORMATS["session-window"].encode(text)


@pytest.mark.parametrize("name", ["time-window", "session-window"])
def test_any_bytes_or_text_are_refused_or_survive_a_round_trip(name):
    rng, chosen, accepted = random.Random(1), KEY_FORMATS[name], 0
    pieces = (
        WINDOW,
        SESSION,
        bytes(8),
        b"@",
        b"/",
        b"\xff",
        b"1",
        b"2026-01-01",
        b"T24",
        b"+99:00",
        b"9" * 19,
    )
    for _ in range(3000):
        data = b"".join(rng.choices(pieces, k=rng.randrange(6)))
        with suppress(ValueError):
            data = chosen.encode(data)
        try:
            inner, window = chosen.window.split(data)
        except ValueError:
            continue
        assert chosen.encode(inner + chosen.window.to_text(window)) == data
        assert chosen.window.from_times(chosen.window.times(window)) == window
        accepted += 1
    assert accepted > 200


@pytest.mark.parametrize(
    ("key", "likely"),
    [
        (b"a customer with a long name", []),
        (b"ann" + bytes(8), ["time-window"]),
        (b"anna" + SESSION, ["session-window"]),
        (b"\0\0\0\7" + WINDOW, ["time-window:int"]),
        (WINDOW, ["long"]),
        (struct.pack(">i", -3), ["int"]),
        (struct.pack(">d", 1.5), ["double"]),
        (b"ABCDEFGH", []),
        (LARGE, ["long"]),
        (LARGE + WINDOW, ["time-window:long"]),
        (UUID + WINDOW, ["time-window:uuid-bytes"]),
        (UUID + SESSION, ["session-window:uuid-bytes"]),
        (b"\0" + UUID[1:], ["schema", "uuid-bytes"]),
        (b"sixteen letters!" + WINDOW, ["time-window"]),
        (struct.pack(">d", 1.5) + WINDOW, ["time-window:double"]),
        (b"\x12\x34\x80\x78" + WINDOW, ["time-window:int"]),
        (b"\0\0\0\0\1\6ann", ["schema"]),
        (b"\0\0\0\0\1\x08anna", ["schema"]),
        (b"\0\0\0\0\1\6ann" + WINDOW, ["time-window", "schema"]),
        (b"\0\0\0\0\2\x08anna" + WINDOW, ["time-window", "schema"]),
        (b"\0\0\0\0\1\6ann" + SESSION, ["session-window", "schema"]),
        (b"\0\0\0\0\1\4al" + WINDOW, ["time-window", "schema", "time-window:long"]),
    ],
)
def test_a_format_is_guessed_only_for_binary_keys(key, likely):
    assert [guess.name for guess in likely_formats("key", key)] == likely


@pytest.mark.parametrize(
    ("key", "is_doubtful"),
    [(struct.pack(">qq", 7, 9), True), (b"acct" + struct.pack(">q", 5), True), (b"acct" + WINDOW, False)],
)
def test_a_window_with_a_small_time_is_doubtful(key, is_doubtful):
    assert [guess.is_doubtful for guess in likely_formats("key", key)] == [is_doubtful]


@pytest.mark.parametrize(
    ("chosen", "decoded", "likely"),
    [
        ("text", b"\0\0\0\0\1\4al", ["time-window"]),
        ("time-window", b"\0\0\0\0\1\4al", []),
        ("time-window", None, ["time-window:long"]),
        ("text", b"\0\0\0\0\1\4al" + WINDOW, []),
    ],
)
def test_a_number_is_suggested_only_if_no_schema_decodes_the_key(chosen, decoded, likely):
    guesses = likely_formats("key", b"\0\0\0\0\1\4al" + WINDOW, chosen, lambda data: data == decoded)
    assert [guess.name for guess in guesses] == likely


@pytest.mark.parametrize(("is_decoded", "likely"), [(True, []), (False, ["long"])])
def test_a_long_that_begins_like_a_schema_id_is_suggested_unless_that_decodes_it(is_decoded, likely):
    guesses = likely_formats("key", b"\0\0\0\0\1\4al", "text", lambda _: is_decoded)
    assert [guess.name for guess in guesses] == likely


def test_a_value_that_may_be_a_quotient_or_a_large_long_gets_both_formats():
    assert [guess.name for guess in likely_formats("value", struct.pack(">d", 1 / 3))] == ["double", "long"]
