"""Idempotence, fencing and transactions of producers (P4), and their snapshots."""

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.storage.log import Log
from barnabas.storage.producer_state import snapshots
from barnabas.storage.producer_state.entry import ProducerState
from barnabas.storage.producer_state.states import AppendOrigin, ProducerStates
from harness.sim.disk import MemoryDisk
from tests.support.storage_setup import FIRST_TIMESTAMP, LogHarness, batch, marker

DAY_MS = 86_400_000


@pytest.fixture
def log() -> Log:
    return LogHarness().open()


def produce(
    log: Log, sequence: int, *, count: int = 1, epoch: int = 0, transactional: bool = False, **options: object
) -> tuple[int, int, bool]:
    made = batch(
        count, producer_id=7, producer_epoch=epoch, base_sequence=sequence, is_transactional=transactional
    )
    info = log.append([made], leader_epoch=0, **options)  # type: ignore[arg-type]
    return info.first_offset, info.last_offset, info.duplicate


def refused(log: Log, code: ErrorCode, sequence: int, **options: object) -> None:
    end = log.log_end_offset
    with pytest.raises(ApiError) as raised:
        produce(log, sequence, **options)  # type: ignore[arg-type]
    assert raised.value.code is code
    assert log.log_end_offset == end


def test_p4_each_of_the_last_five_batches_is_recognised_and_no_older_one(log: Log) -> None:
    for number in range(7):
        assert produce(log, 2 * number, count=2) == (2 * number, 2 * number + 1, False)
    for number in range(2, 7):
        assert produce(log, 2 * number, count=2) == (2 * number, 2 * number + 1, True)
    refused(log, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 2, count=2)
    assert log.log_end_offset == 14


def test_p4_a_batch_that_only_overlaps_a_stored_one_is_out_of_order_and_not_a_duplicate(log: Log) -> None:
    produce(log, 0, count=3)
    refused(log, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 0, count=2)
    refused(log, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 1, count=2)


def test_p4_a_duplicate_returns_the_original_timestamp(log: Log) -> None:
    made = batch(2, producer_id=7, producer_epoch=0, base_sequence=0)
    log.append([made], leader_epoch=0)
    assert log.append([made], leader_epoch=0).log_append_time_ms == FIRST_TIMESTAMP + 1


@pytest.mark.parametrize("sequence", [0, 1, 1000, 2**31 - 1])
def test_p4_an_unknown_producer_may_begin_at_any_sequence(log: Log, sequence: int) -> None:
    assert produce(log, sequence) == (0, 0, False)


def test_p4_a_sequence_gap_is_refused(log: Log) -> None:
    produce(log, 0)
    refused(log, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 2)


def test_p4_an_older_epoch_is_fenced(log: Log) -> None:
    produce(log, 0, epoch=3)
    refused(log, ErrorCode.INVALID_PRODUCER_EPOCH, 1, epoch=2)


def test_p4_a_newer_epoch_must_begin_at_sequence_zero(log: Log) -> None:
    produce(log, 0, epoch=3)
    refused(log, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 1, epoch=4)
    assert produce(log, 0, epoch=4) == (1, 1, False)
    refused(log, ErrorCode.INVALID_PRODUCER_EPOCH, 1, epoch=3)


def test_p4_sequences_wrap_to_zero_after_the_maximum(log: Log) -> None:
    produce(log, 2**31 - 1)
    assert produce(log, 0) == (1, 1, False)
    assert produce(log, 1, count=2) == (2, 3, False)


def test_p4_sequence_numbers_may_wrap_inside_a_batch(log: Log) -> None:
    produce(log, 2**31 - 2, count=4)
    refused(log, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 0)
    assert produce(log, 2, count=1) == (4, 4, False)
    assert produce(log, 2**31 - 2, count=4) == (0, 3, True)


def test_p4_a_transaction_cannot_begin_above_the_lowest_sequence_sent_for_verification(log: Log) -> None:
    guard = log.producers.start_verification(7, 5, 0)
    assert log.producers.start_verification(7, 3, 0) is guard
    refused(log, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 5, transactional=True, verification=guard)
    refused(log, ErrorCode.INVALID_TXN_STATE, 3, transactional=True)
    assert produce(log, 3, transactional=True, verification=guard)[2] is False
    assert produce(log, 4, transactional=True)[2] is False


def test_a_marker_invalidates_an_earlier_verification(log: Log) -> None:
    guard = log.producers.start_verification(7, 0, 0)
    log.append([marker(7, commit=False)], leader_epoch=0, origin=AppendOrigin.COORDINATOR)
    refused(log, ErrorCode.INVALID_TXN_STATE, 0, transactional=True, verification=guard)
    again = log.producers.start_verification(7, 0, 0)
    assert again is not guard
    assert produce(log, 0, transactional=True, verification=again)[2] is False
    assert produce(log, 1, transactional=True, verification=again)[2] is False


def test_the_previous_transactions_marker_keeps_the_verification_of_the_next_epoch(log: Log) -> None:
    produce(log, 0, transactional=True)
    guard = log.producers.start_verification(7, 0, 1, starts_at_zero=True)
    log.append([marker(7, commit=True, epoch=1)], leader_epoch=0, origin=AppendOrigin.COORDINATOR)
    refused(log, ErrorCode.INVALID_PRODUCER_EPOCH, 1, transactional=True, verification=guard)
    assert produce(log, 0, epoch=1, transactional=True, verification=guard) == (2, 2, False)


def test_a_transactions_own_marker_invalidates_its_verification_despite_the_epoch_bump(log: Log) -> None:
    guard = log.producers.start_verification(7, 0, 0, starts_at_zero=True)
    log.append([marker(7, commit=False, epoch=1)], leader_epoch=0, origin=AppendOrigin.COORDINATOR)
    assert not log.producers.end_verification(7, guard)


def test_with_an_epoch_bump_per_transaction_the_first_sequence_must_be_0(log: Log) -> None:
    guard = log.producers.start_verification(7, 5, 0, starts_at_zero=True)
    refused(log, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 5, transactional=True, verification=guard)
    assert produce(log, 0, transactional=True, verification=guard)[2] is False


def test_coordinator_appends_skip_the_sequence_check(log: Log) -> None:
    produce(log, 0)
    assert produce(log, 9, origin=AppendOrigin.COORDINATOR) == (1, 1, False)


def test_a_non_transactional_batch_in_an_open_transaction_is_refused(log: Log) -> None:
    produce(log, 0, transactional=True)
    refused(log, ErrorCode.INVALID_TXN_STATE, 1)


def test_markers_of_fenced_producers_and_coordinators_are_refused(log: Log) -> None:
    produce(log, 0, epoch=2, transactional=True)

    def end(**options: int) -> None:
        made = marker(7, commit=True, **options)  # type: ignore[arg-type]
        log.append([made], leader_epoch=0, origin=AppendOrigin.COORDINATOR)

    with pytest.raises(ApiError) as raised:
        end(epoch=1, coordinator_epoch=5)
    assert raised.value.code is ErrorCode.INVALID_PRODUCER_EPOCH
    end(epoch=2, coordinator_epoch=5)
    with pytest.raises(ApiError) as raised:
        end(epoch=2, coordinator_epoch=4)
    assert raised.value.code is ErrorCode.TRANSACTION_COORDINATOR_FENCED
    assert log.producers.producers[7].txn_first_offset is None


def test_a_marker_with_a_newer_epoch_fences_and_resets_the_sequence(log: Log) -> None:
    produce(log, 0, transactional=True)
    log.append([marker(7, commit=True, epoch=1)], leader_epoch=0, origin=AppendOrigin.COORDINATOR)
    refused(log, ErrorCode.INVALID_PRODUCER_EPOCH, 1)
    assert produce(log, 0, epoch=1)[2] is False


def test_idle_producers_expire_unless_they_have_an_open_transaction(log: Log) -> None:
    produce(log, 0, transactional=True)
    log.append([batch(producer_id=8, producer_epoch=0, base_sequence=0)], leader_epoch=0)
    list(log.producers.remove_expired_in_steps(FIRST_TIMESTAMP + DAY_MS - 1))
    assert set(log.producers.producers) == {7, 8}
    list(log.producers.remove_expired_in_steps(FIRST_TIMESTAMP + DAY_MS))
    assert set(log.producers.producers) == {7}


def test_oldest_open_timestamp_is_the_last_write_of_the_oldest_open_transaction(log: Log) -> None:
    assert log.producers.oldest_open_timestamp() is None
    produce(log, 0, transactional=True)
    later = batch(3, producer_id=8, producer_epoch=0, base_sequence=0, is_transactional=True)
    log.append([later], leader_epoch=0)
    assert log.producers.oldest_open_timestamp() == FIRST_TIMESTAMP
    log.append([marker(7, commit=True, epoch=0)], leader_epoch=0, origin=AppendOrigin.COORDINATOR)
    assert log.producers.oldest_open_timestamp() == FIRST_TIMESTAMP + 2
    log.append([marker(8, commit=False, epoch=0)], leader_epoch=0, origin=AppendOrigin.COORDINATOR)
    assert log.producers.oldest_open_timestamp() is None


def test_a_restart_keeps_the_last_batches_the_epoch_and_the_open_transaction() -> None:
    harness = LogHarness()
    log = harness.open()
    for number in range(3):
        produce(log, number, epoch=4, transactional=number == 2)
    log.close()
    log = harness.open(clean=True)
    assert log.first_unstable_offset == log.offset_metadata(2)
    assert produce(log, 2, epoch=4, transactional=True) == (2, 2, True)
    assert produce(log, 1, epoch=4) == (1, 1, True)
    refused(log, ErrorCode.INVALID_PRODUCER_EPOCH, 3, epoch=3, transactional=True)
    assert produce(log, 3, epoch=4, transactional=True) == (3, 3, False)


@pytest.mark.parametrize("damage", [b"", b"\0", bytes(6), b"\0\1" + bytes(8)])
def test_a_corrupt_snapshot_is_dropped_and_the_state_is_rebuilt_from_the_log(damage: bytes) -> None:
    harness = LogHarness()
    log = harness.open()
    for number in range(4):
        produce(log, number)
        if number == 1:
            log.roll()
    log.close()
    file = harness.disk.open(f"{harness.path}/{4:020d}.snapshot")
    file.truncate(0)
    file.write_at(0, [damage])
    log = harness.open(clean=True)
    assert produce(log, 3) == (3, 3, True)
    assert produce(log, 4) == (4, 4, False)


def test_snapshots_round_trip_and_corrupt_ones_are_refused() -> None:
    entries = [
        snapshots.SnapshotEntry(2**62, 3, 9, 10**12, 4, FIRST_TIMESTAMP, 5, -1),
        snapshots.SnapshotEntry(0, -1, -1, -1, 0, -1, -1, 77),
    ]
    content = snapshots.encode(entries)
    assert snapshots.decode(content) == entries
    assert len(content) == 10 + 2 * 46
    for at in range(len(content)):
        broken = bytearray(content)
        broken[at] ^= 1
        with pytest.raises(snapshots.SnapshotError):
            snapshots.decode(bytes(broken))
        with pytest.raises(snapshots.SnapshotError):
            snapshots.decode(content[:at])


def test_stray_snapshots_are_deleted_except_the_newest_one_past_the_last_segments_base() -> None:
    disk = MemoryDisk()
    disk.make_dirs("/p")
    states = ProducerStates(disk, "/p", DAY_MS)
    for offset in (3, 5, 8, 11, 14):
        disk.open(states.path(offset), create=True)
    states.found_snapshots([3, 5, 8, 11, 14])
    states.drop_stray_snapshots([0, 5, 10])
    assert states.snapshot_offsets == {5, 14}
    assert len(disk.list_dir("/p")) == 2


def test_a_producer_that_returns_while_others_expire_is_kept() -> None:
    log = LogHarness().open()
    log.producers.producers.update({one: ProducerState(one) for one in range(3000)})
    steps = log.producers.remove_expired_in_steps(FIRST_TIMESTAMP)
    for _ in range(1001):
        next(steps)
    assert len(log.producers.producers) == 2000
    log.append([batch(producer_id=2500, producer_epoch=0, base_sequence=0)], leader_epoch=0)
    list(steps)
    assert list(log.producers.producers) == [2500]


def test_a_verification_that_no_batch_or_marker_follows_expires(log: Log) -> None:
    producers = log.producers
    abandoned = producers.start_verification(7, 0, 0)
    used_again = producers.start_verification(8, 0, 0)
    list(producers.remove_expired_in_steps(FIRST_TIMESTAMP))
    recent = producers.start_verification(9, 0, 0)
    assert producers.start_verification(8, 0, 0) is used_again
    list(producers.remove_expired_in_steps(FIRST_TIMESTAMP + DAY_MS))
    assert not producers.end_verification(7, abandoned)
    assert producers.end_verification(8, used_again)
    assert producers.end_verification(9, recent)
