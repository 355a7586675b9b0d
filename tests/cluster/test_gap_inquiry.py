"""A follower accepts a gap only if sound batches of its leader lead up to it (R27)."""

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.cluster import gap_inquiry
from barnabas.protocol.record_batch import HEADER_BYTES, parse_header
from barnabas.storage.log_config import LogConfig
from tests.support.storage_setup import LogHarness, batch

END = 20
SIZE = len(batch())


def batches(offsets) -> bytearray:
    return bytearray(b"".join(batch(base_offset=offset, partition_leader_epoch=0) for offset in offsets))


def inquire(segments: list[bytearray], claimed: int = 25, leader_start: int = 0, fetch=None) -> None:
    """Ask a leader that believes its batch headers, as Apache Kafka does."""

    def believing_fetch(offset, max_bytes):
        yield None
        for content in segments:
            position = 0
            while position + HEADER_BYTES <= len(content):
                header = parse_header(content, position)
                if header.last_offset >= offset:
                    return bytes(content[position : position + max(max_bytes, header.size_bytes)])
                position += header.size_bytes
        return b""

    log = LogHarness(config=LogConfig(index_interval_bytes=3 * SIZE)).open()
    log.append_as_follower(batches(range(END)))
    list(gap_inquiry.require_real_gap(log, claimed, leader_start, fetch or believing_fetch))


@pytest.fixture(params=[1 << 18, 1, 2 * SIZE, 2 * SIZE + 30], autouse=True)
def fetch_bytes(request, monkeypatch):
    monkeypatch.setattr(gap_inquiry, "_FETCH_BYTES", request.param)


@pytest.mark.parametrize(
    "segments",
    [[[*range(END), 25, 26]], [range(END), [25, 26]], [[2, 17, 25]], [[25, 26]]],
    ids=["within a segment", "between segments", "compacted after the follower read it", "nothing before"],
)
def test_r27_the_gap_of_an_earlier_compaction_is_accepted(segments):
    assert inquire([batches(offsets) for offsets in segments]) is None


@pytest.mark.parametrize(
    ("number", "byte", "bit"), [(END, 7, 16), (END - 1, 8, 16), (END - 3, 9, 1)],
    ids=["a lower base offset", "a longer last batch", "a longer earlier batch"],
)  # fmt: skip
def test_r27_a_gap_that_the_leaders_lookup_has_made_is_refused(number, byte, bit):
    content = batches(range(30))
    content[number * SIZE + byte] ^= bit
    with pytest.raises(ApiError, match=f"skips offset {END}"):
        inquire([content, batches([30, 31])], END + 1 if byte == 7 else 30)


def test_r27_a_gap_is_refused_if_the_leader_has_the_batch_that_its_index_has_skipped():
    with pytest.raises(ApiError, match=f"skips offset {END}, but has {END}"):
        inquire([batches(range(30))])


def test_r27_a_gap_above_the_leaders_high_watermark_is_accepted():
    assert inquire([]) is None


def test_r27_a_gap_waits_for_the_leaders_response_unless_none_can_come():
    def failing(code):
        def fetch(*_):
            yield None
            raise ApiError(code)

        return fetch

    with pytest.raises(ApiError):
        inquire([], fetch=failing(ErrorCode.NETWORK_EXCEPTION))
    assert inquire([], fetch=failing(ErrorCode.TOPIC_AUTHORIZATION_FAILED)) is None
    assert inquire([], leader_start=END, fetch=failing(ErrorCode.OFFSET_OUT_OF_RANGE)) is None
