"""The cleaner's offset map: its contents, capacity and memory use."""

from random import Random

import pytest
from xxhash import xxh3_128_digest

from barnabas.protocol.record_batch import HEADER_BYTES, iter_batches
from barnabas.storage.compaction.offset_map import ENTRY_BYTES, NO_OFFSET, OffsetMap
from barnabas.storage.compaction.record_work import find_slot, move_keys, move_keys_in_python
from barnabas.storage.compaction.verdicts import Verdicts
from tests.support.compaction_setup import key_batch


def put(found, first_offset, keys):
    """Map one batch with these keys, and return how many of its records were read."""
    batch = key_batch(first_offset, *[(key and key.decode(), "v") for key in keys])
    return found.put_batch(batch[HEADER_BYTES:], next(iter_batches(batch))[1])


def mapped_offsets(found, keys):
    return [find_slot(found._table, xxh3_128_digest(key, found._seed))[1] - 1 for key in keys]


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("load_factor", [0.5, 0.9, 1.0])
def test_the_map_holds_the_last_offset_of_every_key(load_factor: float) -> None:
    random = Random(1)
    keys = [b"%d" % random.randrange(3000) for _ in range(10_000)]
    found = OffsetMap(ENTRY_BYTES * 4000, load_factor, Verdicts(0, 10_000), 10_000, seed=5)
    expected: dict[bytes, int] = {}
    taken = 0
    while taken < len(keys):
        count = random.randrange(1, 50)
        portion = keys[taken : taken + count]
        accepted = put(found, taken, portion)
        expected.update(zip(portion[:accepted], range(taken, taken + accepted), strict=True))
        taken += accepted
        if accepted < len(portion):
            break
    assert found.entries == len(expected) == min(int(4000 * load_factor), len(set(keys)))
    assert found.latest_offset == taken - 1
    assert mapped_offsets(found, keys) == [expected.get(key, NO_OFFSET) for key in keys]
    assert mapped_offsets(found, [b"never put"] * 3) == [NO_OFFSET] * 3


def test_a_full_map_rejects_even_a_known_key() -> None:
    found = OffsetMap(ENTRY_BYTES * 2, 1.0, Verdicts(0, 100), 100)
    assert put(found, 0, [b"a", None, b"b", None, b"a", b"c"]) == 4
    assert (found.entries, found.entries_max, found.latest_offset) == (2, 2, 2)
    assert put(found, 9, [b"a"]) == 0
    assert mapped_offsets(found, [b"a", b"b"]) == [0, 2]


def test_the_latest_offset_ignores_keyless_records_and_never_moves_back() -> None:
    found = OffsetMap(ENTRY_BYTES * 2, 1.0, Verdicts(0, 100), 100)
    assert put(found, 5, [None, None]) == 2
    assert found.latest_offset == NO_OFFSET
    found.note_read_to(7)
    found.note_read_to(6)
    assert found.latest_offset == 7


def test_the_default_capacity_matches_apache_kafka() -> None:
    # log.cleaner.dedupe.buffer.size and log.cleaner.io.buffer.load.factor as they are by default.
    assert OffsetMap(134_217_728, 0.9, Verdicts(0, 100), 100).entries_max == 5_033_164


@pytest.mark.parametrize(("memory_bytes", "load_factor"), [(23, 1.0), (ENTRY_BYTES, 0.9), (240, 1.5)])
def test_a_map_without_room_for_a_key_is_refused(memory_bytes: int, load_factor: float) -> None:
    with pytest.raises(ValueError, match="holds no key"):
        OffsetMap(memory_bytes, load_factor, Verdicts(0, 10), 10)


def test_memory_is_bounded_by_the_setting_and_by_the_expected_key_count() -> None:
    full = OffsetMap(ENTRY_BYTES * 100_000, 0.9, Verdicts(0, 0), 1 << 40)
    assert put(full, 0, [b"%d" % key for key in range(10_000)]) == 10_000
    assert ENTRY_BYTES * 99_000 < full.memory_bytes <= ENTRY_BYTES * 100_000 * 1.01
    assert OffsetMap(1 << 30, 0.9, Verdicts(0, 0), 1000).memory_bytes < ENTRY_BYTES * 1200


def slot(digest: bytes, end_offset: int) -> bytes:
    return digest + end_offset.to_bytes(8)


def test_a_hash_match_that_spans_two_table_entries_is_ignored() -> None:
    first, second = bytes(8) + b"1" * 8, b"2" * 16
    table = bytearray(slot(first, 256) + slot(second, 3) + bytes(2 * ENTRY_BYTES))
    straddling = bytes(table[16:32])
    assert int.from_bytes(straddling[:8]) % 4 == 0, "its search begins at the first slot"
    assert find_slot(table, first) == (0, 256)
    assert find_slot(table, straddling) == (2 * ENTRY_BYTES, 0)


def test_a_search_goes_on_from_the_end_of_the_table_at_its_start() -> None:
    first, second, third = ((2).to_bytes(8) + letter * 8 for letter in (b"a", b"b", b"c"))
    table = bytearray(slot(second, 7) + bytes(ENTRY_BYTES) + slot(first, 256))
    found = [find_slot(table, digest) for digest in (first, second, third)]
    assert found == [(2 * ENTRY_BYTES, 256), (0, 7), (ENTRY_BYTES, 0)]


@pytest.mark.parametrize(("keys", "bytes_max"), [(100, 30_000), (20_000, 20_000 * 64)])
def test_memory_follows_the_keys_and_not_the_records(keys, bytes_max) -> None:
    found = OffsetMap(134_217_728, 0.9, Verdicts(0, 0), 6_000_000)
    for first in range(0, 20_000, 500):
        assert put(found, first, [b"%d" % (number % keys) for number in range(first, first + 500)]) == 500
    assert found.memory_bytes <= bytes_max
    assert mapped_offsets(found, [b"%d" % key for key in range(keys)]) == list(range(20_000 - keys, 20_000))


def test_the_extension_moves_keys_as_python_does() -> None:
    random, old = Random(2), bytearray(ENTRY_BYTES * 50)
    for end_offset in range(1, 45):
        digest = random.randbytes(16)
        at, _ = find_slot(old, digest)
        old[at : at + ENTRY_BYTES] = slot(digest, end_offset)
    tables = [bytearray(ENTRY_BYTES * 51) for _ in range(2)]
    for move, table in zip((move_keys, move_keys_in_python), tables, strict=True):
        move(old, table)
        with pytest.raises(ValueError, match="no free slot"):
            move(old, bytearray(ENTRY_BYTES * 10))
    assert tables[0] == tables[1] != bytes(ENTRY_BYTES * 51)
