"""Every reader of batches gives the same result wherever a buffer, a slice or a response ends.

An empty batch is only a header, so a reader that has read a header already has the whole batch.
"""

from contextlib import closing
from itertools import accumulate

import pytest

from barnabas.fetch import whole_batches
from barnabas.fetch.share.batches import Batches
from barnabas.protocol.lost_offsets import empty_batch
from barnabas.protocol.record_batch import HEADER_BYTES, iter_batches
from barnabas.storage import batch_reader, batch_scan, verifier
from barnabas.storage.batch_check import CheckRequest, Place, check_batches
from barnabas.storage.compaction import offset_map
from barnabas.storage.compaction.segment_pieces import read_pieces
from barnabas.storage.incoming_batches import take_batches
from barnabas.storage.verifier import NO_LIMIT, Verifier
from barnabas.system.disk import OsDisk
from barnabas.system.region import FileSlice, LeasedFile
from barnabas.tiered import chunks
from tests.support.compaction_setup import CompactedLog, end_marker, key_batch
from tests.support.storage_setup import LogHarness

OVERSIZED_BYTES = 200
BATCHES = [
    empty_batch(0, 1, 0),
    key_batch(2, ("a", "1"), ("b", "2")),
    empty_batch(4, 4, 0),
    empty_batch(9, 11, 0),  # after a gap
    end_marker(12, 7, commit=True),
    empty_batch(13, 13, 0),
    key_batch(20, ("a", "3" * OVERSIZED_BYTES)),
    empty_batch(21, 22, 0),
]
CONTENT = b"".join(BATCHES)
SIZE = len(CONTENT)
POSITIONS = [0, *accumulate(map(len, BATCHES))]
HEADERS = [header for _, header in iter_batches(CONTENT)]
END_OFFSET = HEADERS[-1].next_offset
LENGTHS = range(1, SIZE + 2)


def whole_end(end):
    """Return the position after the last batch that ends by `end`."""
    return max(position for position in POSITIONS if position <= end)


def slices():
    """Yield the (number of the first batch, start, end) of every range that has a whole batch."""
    for number, start in enumerate(POSITIONS[:-1]):
        for end in range(POSITIONS[number + 1], SIZE + 1):
            yield number, start, end


@pytest.fixture(autouse=True)
def small_limit(monkeypatch):
    monkeypatch.setattr(verifier, "_WHOLE_BYTES_MAX", OVERSIZED_BYTES)


@pytest.fixture(params=["with the extension", "in Python"])
def either_implementation(request, monkeypatch):
    if request.param == "in Python":
        for module in (verifier, batch_reader, offset_map):
            monkeypatch.setattr(module, "extension", None)


@pytest.fixture
def file(tmp_path):
    (path := tmp_path / "0.log").write_bytes(CONTENT)
    with closing(OsDisk().open(str(path))) as opened:
        yield opened


def reusing_its_buffer():
    buffer = memoryview(bytearray(SIZE))

    def read(position, length):
        part = CONTENT[position : position + length]
        buffer[:] = part.ljust(SIZE, b"\xff")
        return buffer[: len(part)]

    return read


@pytest.mark.parametrize("piece_bytes", [HEADER_BYTES, 100, 2 * HEADER_BYTES, SIZE])
def test_the_verifier_yields_the_batches_that_end_in_time_and_goes_on_from_there(piece_bytes):
    for end in range(SIZE + 1):
        walk = Verifier(reusing_its_buffer(), SIZE, piece_bytes=piece_bytes)
        first = b"".join(bytes(batch) for _, _, batch in walk.batches(end))
        assert (first, walk.position, walk.flaw) == (CONTENT[: whole_end(end)], whole_end(end), None), end
        assert first + b"".join(bytes(batch) for _, _, batch in walk.batches()) == CONTENT, end


def test_the_verifier_yields_every_batch_whatever_its_buffer_holds():
    for piece_bytes in range(HEADER_BYTES, SIZE + 2):
        walk = Verifier(reusing_its_buffer(), SIZE, piece_bytes=piece_bytes)
        assert [bytes(batch) for _, _, batch in walk.batches()] == BATCHES, piece_bytes


@pytest.mark.usefixtures("either_implementation")
def test_passing_over_batches_ends_after_the_batch_that_is_cut(file):
    for end in range(SIZE + 1):
        walk = Verifier(file.read_at, SIZE)
        walk.pass_over(file, end)
        assert (walk.position, walk.flaw) == (min(one for one in POSITIONS if one >= end), None), end


def test_the_extension_passes_over_batches_wherever_its_own_buffer_ends(tmp_path):
    (path := tmp_path / "0.log").touch()
    rest = b"".join(
        (1 + header.base_offset).to_bytes(8) + one[8:] for header, one in zip(HEADERS, BATCHES, strict=True)
    )
    with closing(OsDisk().open(str(path))) as file:
        for inside in range(SIZE, -1, -1):
            first = empty_batch(0, 0, 0, padding=verifier.PIECE_BYTES - HEADER_BYTES - inside)
            file.write_at(0, [first, rest])
            walk = Verifier(file.read_at, len(first) + SIZE)
            walk.pass_over(file, walk.size)
            assert (walk.position, walk.next_offset, walk.flaw) == (walk.size, END_OFFSET + 1, None), inside


@pytest.mark.usefixtures("either_implementation")
def test_compaction_reads_pieces_of_whole_batches(file):
    for buffer_bytes in LENGTHS:
        pieces = list(read_pieces(file, SIZE, range(END_OFFSET), buffer_bytes, lambda _: None))
        assert b"".join(pieces) == CONTENT, buffer_bytes
        assert set(accumulate(map(len, pieces))) <= set(POSITIONS), buffer_bytes


@pytest.mark.usefixtures("either_implementation")
def test_compaction_leaves_the_same_segment_whatever_its_buffer_holds():
    def compacted(buffer_bytes):
        log = CompactedLog([(0, CONTENT), (END_OFFSET, b"")])
        log.clean(io_buffer_bytes=buffer_bytes, dedupe_buffer_bytes=2400)
        return log.content(0)

    assert {compacted(buffer_bytes) for buffer_bytes in LENGTHS[HEADER_BYTES - 1 :]} == {compacted(1 << 16)}


def test_a_log_compacts_again_after_short_lived_producers_left_their_empty_batches():
    def updates(offsets):
        return b"".join(
            key_batch(offset, ("key", str(offset)), producer_id=offset, producer_epoch=0, base_sequence=0)
            for offset in offsets
        )

    log = CompactedLog([(0, updates(range(200))), (200, updates(range(200, 210))), (210, b"")])
    log.clean(io_buffer_bytes=4096)
    assert sum(not records for _, records in log.batches()) == 209
    log.clean(io_buffer_bytes=4096)
    assert [record.value for record in log.records()] == [b"209"]


def test_an_upload_is_cut_between_batches_and_within_its_limit(file, monkeypatch):
    for number, start, end in slices():
        monkeypatch.setattr(chunks, "CHUNK_BYTES", end - start)
        chunk = chunks.cut_chunk(file, start, SIZE, range(HEADERS[number].base_offset, END_OFFSET))
        last = HEADERS[POSITIONS.index(whole_end(end)) - 1]
        assert (start + chunk.size, chunk.end_offset) == (whole_end(end), last.next_offset), (start, end)


@pytest.mark.parametrize("is_guarded", [False, True])
def test_a_check_ends_with_the_batch_that_its_slice_ends_in(file, is_guarded):
    for number, start, end in slices():
        request = CheckRequest(
            wanted=Place(HEADERS[number].base_offset, NO_LIMIT), length=end - start, known=Place(0, 0),
            size=SIZE, limit=END_OFFSET, is_guarded=is_guarded,
        )  # fmt: skip
        result = check_batches(file, request)
        assert result.found == (start, HEADERS[number].size_bytes), (start, end)
        batch_end = min(position for position in POSITIONS if position >= end)
        assert (result.spans[-1].end, result.corruptions) == (batch_end, []), (start, end)


def test_a_share_fetch_and_a_fetch_with_a_quota_take_the_whole_batches_of_a_slice(file):
    leased = LeasedFile(file)
    for number, start, end in slices():
        records = FileSlice(leased, start, end - start)
        batches = Batches(records, (), may_block=True)
        batches.round_up(END_OFFSET)
        whole = HEADERS[number : POSITIONS.index(whole_end(end))]
        assert batches.lasts == [header.last_offset for header in whole], (start, end)
        assert start + whole_batches._whole_length(records, is_full=True) == whole_end(end), (start, end)
        records.release()


def test_a_client_a_coordinator_and_a_follower_take_the_whole_batches_of_a_response():
    for end in range(SIZE + 1):
        taken = [position for position, _ in iter_batches(CONTENT[:end], allow_partial_tail=True)]
        assert taken == POSITIONS[: POSITIONS.index(whole_end(end))], end
        assert take_batches(CONTENT[:end], 0, 0, SIZE).size == whole_end(end), end
        assert take_batches(CONTENT, 0, 0, end).size == max(whole_end(end), POSITIONS[1]), end


def test_a_walk_over_headers_finds_every_batch_whatever_its_window_holds(file, monkeypatch):
    for window_bytes in LENGTHS[HEADER_BYTES - 1 :]:
        monkeypatch.setattr(batch_scan, "_WINDOW_BYTES", window_bytes)
        assert [head.position for head in batch_scan.read_heads(file, 0, SIZE)] == POSITIONS[:-1]
        found = [batch_scan.find_offset(file, 0, SIZE, header.last_offset, None) for header in HEADERS]
        assert [place.position for place in found] == POSITIONS[:-1], window_bytes
    timed = batch_scan.find_timestamp(file, 0, SIZE, -1, 0, file.read_at)
    assert [place.position for place in timed] == POSITIONS[:-1]


def test_a_reader_of_a_log_gets_every_batch_once_whatever_its_byte_limit():
    harness = LogHarness()
    harness.disk.make_dirs(harness.path)
    harness.disk.open(f"{harness.path}/{0:020}.log", create=True).write_at(0, [CONTENT])
    log = harness.open()
    for max_bytes in LENGTHS:
        offset, received = 0, []
        while offset < END_OFFSET:
            records = log.read(offset, log.log_end_offset_metadata, max_bytes, min_one_message=True).records
            whole = [header for _, header in iter_batches(records.read(), allow_partial_tail=True)]
            records.release()
            offset, received = whole[-1].next_offset, received + whole
        assert received == HEADERS, max_bytes
