"""Reads that do not fit the segment cache: pages of indexes, and more files than may be open."""

import random
from unittest.mock import Mock, call

import pytest

from barnabas.base.errors import ApiError
from barnabas.storage.indexes import index_pages
from barnabas.storage.log_config import LogConfig
from barnabas.storage.offset_lookup import SearchPausedError
from barnabas.storage.segment_cache import SegmentCache
from barnabas.system.disk import write_file_durably
from tests.support.cold_broker import ColdBroker
from tests.support.replica_setup import ask
from tests.support.storage_setup import FIRST_TIMESTAMP, LogHarness, batch

BATCHES = 61


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(index_pages, "PAGE_ENTRIES", 4)


def sealed_segment(batches=BATCHES):
    """Return the second segment of a restarted log. Batch n has the offsets 3n to 3n + 2."""
    harness = LogHarness(config=LogConfig(index_interval_bytes=1))
    log = harness.open()
    for number in range(1 + batches):
        log.append([batch(3, timestamp=FIRST_TIMESTAMP + number)], leader_epoch=0)
        if number in (0, batches):
            log.roll()
    log.close()
    return harness, harness.open(clean=True).segments.before_active


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("batches", [6, 9, 10, BATCHES])
def test_lookups_in_index_pages_match_those_in_the_whole_index(batches):
    _, segment = sealed_segment(batches)
    whole, rng = segment.offset_index, random.Random(1)
    segment.drop_indexes()
    for offset in rng.sample(range(3 * batches + 6), 3 * batches + 6):
        assert segment.index_at_offset(offset).lookup(offset) == whole.lookup(offset)
    for position in rng.sample(range(segment.size + 2), segment.size + 2):
        page = segment.index_at_position(position)
        assert page.entry_at_or_after(position) == whole.entry_at_or_after(position)
        assert page.position_before(position) == whole.position_before(position)
    assert segment.held_index_bytes <= index_pages.PAGES_MAX * 5 * 8
    assert not segment.is_loaded


def test_a_sequential_reader_opens_the_index_once_per_page(monkeypatch):
    harness, segment = sealed_segment()
    opened = Mock(wraps=harness.disk.open_readonly)
    monkeypatch.setattr(type(harness.disk), "open_readonly", opened)
    for number in range(BATCHES):
        assert segment.find(3 * number + 3) == (number * len(batch(3)), len(batch(3)))
    assert opened.call_args_list == [call(segment.path(".index"))] * 15


@pytest.mark.parametrize(
    "corrupt",
    [
        pytest.param(None, id="missing"),
        pytest.param(lambda index: index + bytes(80), id="padded"),
        pytest.param(lambda index: index[:-3], id="torn"),
        pytest.param(lambda index: index[:-1] + b"\1", id="of another segment"),
        pytest.param(lambda index: index[:64] + bytes(128) + index[192:], id="zeros inside"),
        pytest.param(lambda index: index[:71] + b"\1" + index[72:], id="wrong position"),
        pytest.param(lambda index: index[:68] + b"\1" + index[69:], id="position beyond the end"),
        pytest.param(lambda index: index[:76] + index[92:96] + index[80:], id="position of a later batch"),
    ],
)
def test_a_corrupt_index_does_not_change_what_is_found(corrupt):
    harness, segment = sealed_segment()
    path = segment.path(".index")
    if corrupt is None:
        harness.disk.unlink(path)
    else:
        write_file_durably(harness.disk, path, corrupt(harness.content(path.rpartition("/")[2])))
    for number in range(BATCHES):
        assert segment.find(3 * number + 5) == (number * len(batch(3)), len(batch(3)))


@pytest.mark.parametrize("is_paged", [True, False])
def test_a_corrupt_batch_hides_neither_later_batches_nor_their_timestamps(is_paged):
    _, segment = sealed_segment()
    size = len(batch(3))
    segment.leased.file.write_at(10 * size, [bytes(size)])
    if not is_paged:
        assert segment.offset_index
    with pytest.raises(ApiError, match="no batch header"):
        segment.find(3 * 10 + 5)
    assert segment.max_timestamp == FIRST_TIMESTAMP + BATCHES + 2  # retention goes by it
    assert segment.find(3 * 50 + 5) == (50 * size, size)


@pytest.mark.parametrize("padding", [0, 24])
def test_the_max_timestamp_is_read_without_loading_the_index_unless_it_is_padded(padding):
    harness, segment = sealed_segment()
    path = segment.path(".timeindex")
    write_file_durably(harness.disk, path, harness.content(path.rpartition("/")[2]) + bytes(padding))
    assert (segment.max_timestamp, segment.max_timestamp_offset) == (
        FIRST_TIMESTAMP + BATCHES + 2,
        3 * BATCHES + 2,
    )
    assert segment.is_loaded == bool(padding)


@pytest.mark.parametrize("offset", [0, 17, 49, 120])
def test_f44_a_cold_page_does_not_block_the_event_loop(offset):
    broker = ColdBroker()
    answers = broker.fetch(ask(offset))
    assert broker.run_workers() > 0
    assert broker.stalls == []
    assert answers[0].results[0].records.read()[:8] == offset.to_bytes(8)
    assert not broker.partition(0).log.segments.floor(offset).is_loaded
    answers[0].release()


def test_the_first_timestamp_search_over_many_segments_pauses_and_resumes_until_done():
    harness = LogHarness()
    log = harness.open()
    for number in range(100):
        log.append([batch(timestamp=FIRST_TIMESTAMP + number)], leader_epoch=0)
        log.roll()
    log.close()
    log = harness.open(clean=True)
    for _ in range(3):
        with pytest.raises(SearchPausedError):
            log.offset_for_timestamp(FIRST_TIMESTAMP + 99, progress={})
    assert log.offset_for_timestamp(FIRST_TIMESTAMP + 99, progress={}).offset == 99


class File:
    is_open = False

    def needs_write_back(self):
        return False

    def close_file(self):
        self.is_open = False


def misses(cache, files):
    count = 0
    for file in files:
        if file.is_open:
            cache.used(file)
        else:
            count, file.is_open = count + 1, True
            cache.opened(file)
    return count


def test_cycling_through_600_files_in_a_cache_of_500_misses_less_than_a_third():
    cache, files = SegmentCache(files_max=500), [File() for _ in range(600)]
    misses(cache, files * 3)
    assert misses(cache, files) < 200
    assert sum(file.is_open for file in files) == 500


def test_files_in_use_eventually_displace_unused_ones_from_a_full_cache():
    cache, files = SegmentCache(files_max=500), [File() for _ in range(200)]
    misses(cache, [File() for _ in range(500)])
    misses(cache, files * 40)
    assert misses(cache, files) == 0
