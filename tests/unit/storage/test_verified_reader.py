"""What the verified reader does beside corruption, moves and wrong indexes (F48)."""

import pytest

from barnabas.base.errors import ApiError
from barnabas.storage.log_directory import LogDirectory
from barnabas.system.file_load import ColdReadError
from barnabas.system.verified_bytes import VERIFIED_FOR_MS
from tests.support.cold_broker import BATCHES, ColdBroker
from tests.support.replica_setup import BATCH_BYTES, ask
from tests.support.storage_setup import FIRST_TIMESTAMP, LogHarness, batch, marker


def aged(batches):
    harness = LogHarness()
    log = harness.open()
    for content in batches:
        log.append_as_follower(log.log_end_offset.to_bytes(8) + content[8:])
    log.close()
    return harness


@pytest.mark.parametrize("bit", range(7))
@pytest.mark.parametrize("byte", [3, 5, 6], ids=["offset", "far position", "near position"])
def test_f17_no_flip_in_the_offset_index_shortens_the_list_of_aborted_transactions(byte, bit):
    def transaction(producer_id):
        options = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0}
        return batch(value_bytes=5000, is_transactional=True, **options), marker(producer_id, commit=False)

    harness = aged(content for producer_id in range(60) for content in transaction(producer_id))
    index = harness.disk.open(f"{harness.path}/{0:020d}.index")
    for entry in range(36, 41):
        sound = index.read_at(8 * entry + byte, 1)
        index.write_at(8 * entry + byte, [bytes([sound[0] ^ 1 << bit])])
        log = harness.open(clean=True)
        data = log.read(0, log.log_end_offset_metadata, 200_000, include_aborted=True)
        assert {one.producer_id for one in data.aborted_transactions} >= set(range(39))
        log.abandon()
        index.write_at(8 * entry + byte, [sound])


@pytest.mark.parametrize(("offset", "end"), [(20, 20), (22, 20), (24, 20), (25, 25)])
def test_a_truncation_needs_no_repair_of_a_batch_that_it_removes(offset, end):
    content = batch(5)
    harness = aged([content] * 8)
    log = harness.open(clean=True)
    log.segments.active.leased.file.write_at(5 * len(content) - 2, [b"!"])
    log.truncation.truncate_to(offset)
    assert (log.log_end_offset, log.size) == (end, end // 5 * len(content))


def test_f44_a_search_that_meets_a_corrupt_batch_reads_it_only_on_workers():
    harness = aged(batch(value_bytes=50_000, timestamp=FIRST_TIMESTAMP + number) for number in range(20))
    log, reads = harness.open(clean=True), []
    log.segments.active.leased.file.write_at(9, [b"\x08"])  # the first batch claims half of the segment
    harness.disk.on_operation = lambda what, _: reads.append(what)

    def search():
        for _ in range(5):
            try:
                return log.offset_for_timestamp(FIRST_TIMESTAMP, 65536)
            except ColdReadError as cold:
                assert len(reads) < 8, "only indexes and a few headers are read on the event loop"
                cold.loads[0].run()
                cold.loads[0].finish(on_worker=True)
                cold.release()
                reads.clear()
        return None

    with pytest.raises(ApiError, match="wrong checksum"):
        search()
    assert reads == []


def test_f22_a_slice_from_before_a_move_is_verified_in_its_own_file():
    harness = LogHarness()
    log = harness.open()
    log.append([batch()], leader_epoch=0)
    records = log.read(0, log.log_end_offset_metadata, 1000).records
    harness.disk.make_dirs("/other/t-0")
    for name in harness.names():
        harness.disk.open(f"/other/t-0/{name}", create=True).write_at(0, [harness.content(name)])
    log.continue_in(
        LogDirectory(harness.disk, "/other", lambda *_: None), "/other/t-0", log.log_end_offset_metadata
    )
    harness.clock.advance_ms(VERIFIED_FOR_MS)
    log.append([batch()], leader_epoch=0)
    assert records.read() == harness.content(f"{0:020d}.log")
    assert log.corruption is None
    assert not log.segments.active.verified.covers(0, 1)


def test_f44_a_parked_fetch_leaves_the_check_of_old_records_to_a_worker():
    broker = ColdBroker()
    answers = broker.fetch(ask(BATCHES - 5), min_bytes=100 * BATCH_BYTES, max_wait_ms=2 * VERIFIED_FOR_MS)
    broker.run_workers()
    assert broker.parked == 1
    broker.evict()
    broker.pass_ms(2 * VERIFIED_FOR_MS + 1)
    assert (broker.run_workers(), broker.stalls) == (1, [])
    assert answers[0].records_bytes == 5 * BATCH_BYTES
    answers[0].release()
