"""A producer's last five batches are stored beside the snapshot, which keeps Apache Kafka's format."""

import random

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.storage.log_config import LogConfig
from barnabas.storage.producer_state import snapshots
from barnabas.system.disk import write_file_durably
from harness.batches import build_batch
from tests.support.storage_setup import LogHarness, batch

STEM = f"{7:020d}"


def append(log, sequence, epoch=0):
    return log.append([batch(producer_id=1, producer_epoch=epoch, base_sequence=sequence)], leader_epoch=0)


def written(config=None):
    harness = LogHarness(config=config)
    harness.disk.sync_dir("/")
    log = harness.open()
    for sequence in range(7):
        append(log, sequence)
    return harness, log


def recognized(log):
    found = []
    for sequence in range(7):
        try:
            info = append(log, sequence)
        except ApiError as error:
            assert error.code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER  # noqa: PT017
        else:
            assert info.duplicate
            found.append(info.first_offset)
    return found


def test_after_a_restart_the_last_five_batches_are_duplicates_although_the_snapshot_has_one():
    harness, log = written()
    log.close()
    assert [entry.last_sequence for entry in snapshots.decode(harness.content(f"{STEM}.snapshot"))] == [6]
    assert recognized(harness.open(clean=True)) == [2, 3, 4, 5, 6]


@pytest.mark.quick(cases=8)
@pytest.mark.parametrize("seed", range(20))
@pytest.mark.parametrize("is_checkpointed", [False, True])
def test_synced_batches_are_recognized_after_a_roll_and_a_power_loss(seed, is_checkpointed):
    harness, log = written(LogConfig(flush_messages=1))
    log.durability.checkpointed_point = 7 * is_checkpointed
    log.roll()
    if not is_checkpointed:
        log.flush()
    harness.disk.crash(random.Random(seed))
    assert recognized(harness.open(recovery_point=7)) == [2, 3, 4, 5, 6]


def test_a_corrupt_batches_file_loses_only_the_earlier_batches(caplog):
    harness, log = written()
    log.close()
    write_file_durably(harness.disk, f"{harness.path}/{STEM}.batches", b"not a snapshot")
    assert recognized(harness.open(clean=True)) == [6]
    assert f"{STEM}.batches is ignored" in caplog.text


def test_the_batches_file_is_unused_if_its_snapshot_was_replaced_or_deleted():
    harness, log = written()
    log.close()
    (entry,) = snapshots.decode(harness.content(f"{STEM}.snapshot"))
    replaced = snapshots.encode([entry._replace(producer_epoch=1)])
    write_file_durably(harness.disk, f"{harness.path}/{STEM}.snapshot", replaced)
    assert len(harness.open(clean=True).producers.producers[1].recent) == 1
    harness.disk.unlink(f"{harness.path}/{STEM}.snapshot")
    forged = snapshots.encode([entry._replace(last_sequence=99)])
    write_file_durably(harness.disk, f"{harness.path}/{STEM}.batches", forged)
    rebuilt = harness.open(clean=True).producers.producers[1]
    assert (rebuilt.epoch, rebuilt.last_sequence) == (entry.producer_epoch, entry.last_sequence)
    assert harness.content(f"{STEM}.batches") != forged


def test_the_entry_for_a_run_that_release_0_4_wrote_never_passes_for_a_batch():
    harness, log = written()
    log.close()
    five = snapshots.decode(harness.content(f"{STEM}.batches"))
    assert [entry.last_sequence for entry in five] == [2, 3, 4, 5, 6]
    run = five[0]._replace(last_sequence=1, last_offset=1, offset_delta=1)
    write_file_durably(harness.disk, f"{harness.path}/{STEM}.batches", snapshots.encode([run, *five]))
    log = harness.open(clean=True)
    like_the_run = build_batch([b"new"] * 2, producer_id=1, producer_epoch=0, base_sequence=0)
    with pytest.raises(ApiError, match="OUT_OF_ORDER_SEQUENCE_NUMBER"):
        log.append([like_the_run], leader_epoch=0)
    assert recognized(log) == [2, 3, 4, 5, 6]


def test_batches_of_an_earlier_epoch_are_not_duplicates_in_a_later_one():
    _, log = written()
    for sequence in range(5):
        append(log, sequence, epoch=1)
    assert log.producers.producers[1].batch_entries()[0].last_sequence == 0
    with pytest.raises(ApiError, match="INVALID_PRODUCER_EPOCH"):
        append(log, 0)
