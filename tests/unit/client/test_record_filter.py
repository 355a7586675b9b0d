"""The test of a batch's bytes never rules out a record that matches."""

import random

import pytest

from barnabas.client.consumer import ConsumedRecord
from barnabas.client.key_formats import KEY_FORMATS
from barnabas.client.record_filter import RecordFilter
from barnabas.protocol.records import decode_records, encode_record


def consumed(key=None, value=None, headers=()):
    return ConsumedRecord("t", 0, 0, 0, False, key, value, tuple(headers))


def test_a_batch_with_a_match_is_never_skipped_and_most_others_are():
    rng, skipped, matched = random.Random(1), 0, 0

    def field():
        return rng.choice((None, bytes(rng.choices(b"\0\2a\xff", k=rng.choice((0, 1, 2, 3, 64))))))

    for _ in range(2000):
        name = rng.choice(("a", "", "é", "\udcff"))
        record = consumed(field(), field(), [(name, field())] * rng.randrange(2))
        own = {
            "key": record.key,
            "key_contains": (record.key or b"")[1:],
            "value_contains": (record.value or b"")[:-1],
            "headers": record.headers,
        }
        other = {"key": field(), "value_contains": field(), "headers": [("a", field())]}
        wanted = RecordFilter(**dict(rng.sample([*own.items(), *other.items()], 2)))
        section = encode_record(0, 0, record.key, record.value, record.headers)
        may_match = wanted.may_match_in(section)
        assert may_match or not wanted.matches(record), (wanted, record)
        skipped, matched = skipped + (not may_match), matched + wanted.matches(record)
    assert min(skipped, matched) > 400


def test_a_key_whose_length_has_more_bytes_than_it_needs_is_found():
    section = b"\x10\0\0\0\x82\0k\1\0"
    assert decode_records(section, records_count=1, base_offset=0, base_timestamp=0)[0].key == b"k"
    assert RecordFilter(key=b"k").may_match_in(section)


@pytest.mark.parametrize(
    ("decoded", "wanted", "matches"),
    [
        (b'"ann"', b"ann", True),
        (b'"ann"', b'"ann"', True),
        (b'"anna"', b"ann", False),
        (b'"7"', b"7", True),
        (b"7", b"7", True),
        (b"1", b"true", False),
        (b'{"id":7,"shop":"a"}', b'{"shop": "a", "id": 7}', True),
        (b'{"id":7}', b"7", False),
        (b'"ann"', b"\xff", False),
        (None, b"\0\0\0\0\1", True),
    ],
)
def test_a_decoded_key_is_compared_as_json(decoded, wanted, matches):
    search = RecordFilter(key=wanted, decode=lambda *_: decoded, decoded_parts=["key"])
    assert (search.matches(consumed(b"\0\0\0\0\1")), search.may_match_in(b"")) == (matches, True)


@pytest.mark.parametrize("name", ["text", "int", "time-window", "time-window:int", "session-window:int"])
def test_a_batch_is_skipped_unless_it_has_the_key_in_some_window(name):
    rng, chosen, matched = random.Random(1), KEY_FORMATS[name], 0
    inners = (b"7", b"77", b"\0\0\0\7", b"7777", b"", b"a b")
    for _ in range(500):
        key = rng.choice(inners) + bytes(rng.choice((0, 8, 16)))
        typed = rng.choice((b"7", b"7777", b"", b"a b", b"7@0", b"7@0/0", rb"\0\0\0\x07"))
        wanted = RecordFilter(key=typed, key_format=chosen.number, key_window=chosen.window)
        may_match = wanted.may_match_in(encode_record(0, 0, key, b"\0\0\0\7", [("7", b"7")]))
        assert may_match or not wanted.matches(consumed(key)), (typed, key)
        if typed == b"7" and key.rstrip(b"\0") not in (b"7", b"\0\0\0\7"):
            assert not may_match, key
        matched += wanted.matches(consumed(key))
    assert matched > 10
