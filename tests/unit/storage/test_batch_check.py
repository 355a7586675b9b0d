"""A check passes only sound batches at the right offsets, wherever it begins (F48)."""

import errno
import struct

import pytest

from barnabas.storage.batch_check import CheckRequest, CheckResult, Place, check_batches
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.storage.verifier import NO_LIMIT
from barnabas.system.region import GUARD_PIECE_BYTES, FileSlice, LeasedFile
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk, MemoryFile
from tests.support.storage_setup import batch

COUNTS = (3, 2, 4, 1, 5)


def make_file(*batches: bytes) -> tuple[MemoryFile, list[int], bytes]:
    """Return a file of these batches, their start positions followed by its size, and its content."""
    file = MemoryDisk(ManualClock(0)).open("/log", create=True)
    content = b"".join(batches)
    file.write_at(0, [content])
    positions = [0]
    for one in batches:
        positions.append(positions[-1] + len(one))
    return file, positions, content


def sound(value_bytes: int = 10) -> tuple[MemoryFile, list[int], bytes]:
    batches, offset = [], 0
    for count in COUNTS:
        batches.append(batch(count, base_offset=offset, partition_leader_epoch=2, value_bytes=value_bytes))
        offset += count
    return make_file(*batches)


OFFSETS = [sum(COUNTS[:number]) for number in range(len(COUNTS) + 1)]


def check(file: MemoryFile, offset: int, length: int, **more: object) -> CheckResult:
    given = {
        "wanted": Place(offset, NO_LIMIT),
        "known": Place(0, 0),
        "size": file.size(),
        "limit": OFFSETS[-1],
    }
    return check_batches(file, CheckRequest(length=length, **(given | more)))  # type: ignore[arg-type]


def good_end(result: CheckResult) -> int:
    return result.corruptions[0].position if result.corruptions else result.spans[-1].end


def entries_before(positions: list[int], number: int) -> list[Place]:
    """Return the index entries for the batch `number` and the one before it. The first batch has none."""
    return [Place(OFFSETS[one + 1] - 1, positions[one]) for one in (number, number - 1) if one > 0]


@pytest.mark.parametrize("value_bytes", [10, 70_000])
def test_a_valid_range_passes_wherever_it_begins_and_ends(value_bytes: int) -> None:
    file, positions, content = sound(value_bytes)
    for first, start in enumerate(positions[:-1]):
        for end in (*positions[first + 1 :], len(content) - 3):
            result = check(file, OFFSETS[first], end - start, indexed=entries_before(positions, first))
            last = next(number for number, position in enumerate(positions) if position >= end)
            assert result.found == (start, positions[first + 1] - start)
            assert [span[:4] for span in result.spans] == [
                (start, positions[last], OFFSETS[first], OFFSETS[last])
            ]
            assert result.corruptions == []


def test_a_corrupt_batch_is_reported_and_the_batches_before_it_pass() -> None:
    _, positions, content = sound()
    for number in range(len(COUNTS)):
        for byte in (8, 11, 16, 18, 24, 60, 65):
            damaged = bytearray(content)
            damaged[positions[number] + byte] ^= 0x21
            result = check(make_file(bytes(damaged))[0], 0, len(content))
            assert [one[:2] for one in result.corruptions] == [(OFFSETS[number], positions[number])], byte
            assert [span.end for span in result.spans] == positions[number : number + 1] * bool(number)


@pytest.mark.parametrize(("number", "base"), [(1, 4), (1, 1), (2, 4), (2, 0), (3, 90), (4, 9), (4, 11)])
def test_a_batch_with_a_wrong_base_offset_fails(number: int, base: int) -> None:
    _, positions, content = sound()
    moved = bytearray(content)
    struct.pack_into(">q", moved, positions[number], base)
    file, _, _ = make_file(bytes(moved))
    assert good_end(check(file, 0, len(content))) == positions[number]
    # Also when the range ends with it, or when the index leads straight to it.
    assert good_end(check(file, 0, positions[number + 1])) == positions[number]
    result = check(file, OFFSETS[number + 1] - 1, 1, indexed=entries_before(positions, number))
    assert (result.found, result.hides_wanted, good_end(result)) == (None, True, positions[number])


def with_epochs(*epochs: int) -> tuple[MemoryFile, list[int], bytes]:
    numbered = zip(COUNTS, OFFSETS, epochs, strict=False)
    return make_file(
        *(batch(count, base_offset=at, partition_leader_epoch=one) for count, at, one in numbered)
    )


def test_a_batch_whose_epoch_contradicts_the_cache_and_its_neighbours_fails() -> None:
    cache = EpochEntry(2, 0), EpochEntry(5, OFFSETS[3])
    file, positions, content = with_epochs(2, 2, 2, 5, 5)
    assert good_end(check(file, 0, len(content), epochs=cache)) == len(content)
    for number, epochs in enumerate([(3, 2, 2, 5, 5), (2, 0, 2, 5, 5), (2, 2, 6, 5, 5), (2, 2, 2, 1, 5)]):
        result = check(with_epochs(*epochs)[0], 0, len(content), epochs=cache)
        assert good_end(result) == positions[number]
        assert f"leader epoch {epochs[number]}" in result.corruptions[0].what


@pytest.mark.parametrize(("after", "is_corrupt"), [(2, True), (6, False), (None, False)])
def test_the_next_segment_shows_whether_the_last_batch_or_the_cache_is_wrong(after, is_corrupt) -> None:
    file, positions, content = with_epochs(2, 2, 2, 2, 6)
    cache = EpochEntry(2, 0), EpochEntry(6, 100)
    result = check(file, 0, len(content), epochs=cache, epoch_after=lambda: after)
    assert (good_end(result), result.epochs_fit) == (positions[4 if is_corrupt else 5], is_corrupt)


def test_a_wrong_epoch_cache_stops_no_reader() -> None:
    file, _, content = sound()
    result = check(file, 0, len(content), epochs=(EpochEntry(2, 0), EpochEntry(3, 5)))
    assert (good_end(result), result.epochs_fit) == (len(content), False)


def test_a_wrong_index_entry_only_makes_the_check_begin_earlier() -> None:
    file, positions, content = sound()
    for entry in (Place(4, positions[3]), Place(4, positions[1] + 8), Place(4, len(content) + 9)):
        result = check(file, 4, 1, indexed=[entry])
        assert (result.found[0], result.corruptions) == (positions[1], [])


def test_an_index_entry_for_several_batches_is_confirmed_by_the_next_batch() -> None:
    file, positions, _ = sound()
    result = check(file, OFFSETS[4], 1, indexed=[Place(OFFSETS[4] - 1, positions[1])])
    assert (result.spans[0].start, result.found[0]) == (positions[2], positions[4])


def test_the_batch_that_confirms_an_index_entry_needs_a_neighbour_for_its_own_offset() -> None:
    _, positions, content = sound()
    moved = bytearray(content)
    struct.pack_into(">q", moved, positions[2], OFFSETS[4])
    result = check(make_file(bytes(moved))[0], OFFSETS[4], 1, indexed=[Place(OFFSETS[4] - 1, positions[1])])
    assert (result.found[0], good_end(result)) == (positions[4], positions[2])


def test_a_corrupt_batch_is_skipped_only_if_the_next_one_shows_that_it_is_not_wanted() -> None:
    _, positions, content = sound()
    lost = bytearray(content)
    struct.pack_into(">i", lost, positions[1] + 23, 0)  # claims to end one offset earlier than it does
    file, _, _ = make_file(bytes(lost))
    assert check(file, 4, 1).hides_wanted
    result = check(file, 5, 1)
    assert result.found[0] == positions[2]
    assert [span[:4] for span in result.spans] == [(0, positions[1], 0, 3), (*positions[2:4], 5, 9)]


def test_neither_of_two_batches_that_overlap_is_served() -> None:
    bases = 0, 10, 4, 13  # the third is at 12, and has lost a bit
    file, positions, _ = make_file(*(batch(1 + (base == 10), base_offset=base) for base in bases))
    assert [check(file, offset, 1, limit=14).hides_wanted for offset in (4, 10, 12)] == [True] * 3
    assert check(file, 13, 1, limit=14).found[0] == positions[3]


def test_a_corrupt_segment_tail_is_not_taken_for_a_gap() -> None:
    file, _, content = sound()
    result = check(file, OFFSETS[-1], 1, limit=99)
    assert (result.found, result.hides_wanted, good_end(result)) == (None, False, len(content))
    file.write_at(len(content) - 1, [b"\xff"])
    assert check(file, OFFSETS[-1], 1, limit=99).hides_wanted


def test_reading_bytes_that_changed_after_their_crc_check_raises() -> None:
    file, positions, content = sound(50_000)
    leased = LeasedFile(file)
    found = check(file, 0, len(content), is_guarded=True)
    records = FileSlice(leased, 0, positions[3])  # ends inside the last guarded piece
    records.guard = found.guard
    assert records.read() == content[: positions[3]]
    buffer = memoryview(bytearray(100))
    for offset in (0, GUARD_PIECE_BYTES - 50, GUARD_PIECE_BYTES, positions[3] - 100):
        assert records.read_loaded_into(offset, buffer) == 100
        assert bytes(buffer) == content[offset : offset + 100]
    file.write_at(GUARD_PIECE_BYTES + 7, [b"\x00\x01"])
    assert records.read_loaded_into(0, buffer) == 100, "the first piece is as it was"
    with pytest.raises(OSError, match="changed") as raised:
        records.read_loaded_into(GUARD_PIECE_BYTES + 500, buffer)
    assert raised.value.errno == errno.EBADMSG
    file.truncate(10)
    assert records.read_loaded_into(GUARD_PIECE_BYTES, buffer) == 0
