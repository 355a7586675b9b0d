"""What a power failure explains, what is damage, and what the notes in a partition's directory can do."""

import errno
from itertools import product
from random import Random

import pytest

from barnabas.storage.batch_repair import has_flipped_bit
from barnabas.storage.loading.recovery import CorruptLogError
from barnabas.storage.loading.segment_check import UnsupportedLogError
from barnabas.storage.loading.verdict import (
    CASES,
    START_CASES,
    Evidence,
    Facts,
    Flaw,
    LogFiles,
    SegmentEnd,
    State,
    judge,
)
from barnabas.storage.notes import damage_marks, segment_notes, synced_note
from barnabas.storage.producer_state.states import AppendOrigin
from barnabas.storage.repair.replacement import FileSource, quarantined_segments
from tests.support.recovery_setup import CONFIG, SIZE, damage, filled, name
from tests.support.storage_setup import LogHarness, batch, marker

SOUND, TORN, DAMAGED = State
EVERY_FACTS = list(product([False, True], repeat=len(Facts._fields)))
WHOLE, GAP = SegmentEnd("a", 9, 10, None), SegmentEnd("a", 9, 4, 8)
CUT = SegmentEnd("a", 9, 4, None, flaw=Flaw("zeros", 4))


@pytest.mark.parametrize(
    ("ends", "evidence", "state"),
    [
        ([WHOLE], {"known_end": 10}, SOUND),
        ([WHOLE], {"known_end": 11}, DAMAGED),
        ([WHOLE], {"known_end": 11, "log_start": 11}, SOUND),
        ([WHOLE], {"high_watermark": 11}, SOUND),
        ([GAP, WHOLE], {"known_end": 10, "closed": {("a", 9, 8)}}, SOUND),
        ([GAP, WHOLE], {"known_end": 10, "closed": {("b", 9, 8), ("a", 9, 4)}}, DAMAGED),
        ([CUT], {}, TORN),
        ([CUT], {"known_end": 4}, TORN),
        ([CUT], {"known_end": 5}, DAMAGED),
        ([CUT], {"clean": True}, DAMAGED),
        ([CUT._replace(flaw=Flaw("a bit", 4, is_flipped=True))], {}, DAMAGED),
        ([GAP, WHOLE], {"known_end": 4, "gapless_from": 4}, TORN),
        ([GAP, WHOLE], {"known_end": 10, "gapless_from": 10}, DAMAGED),
        ([GAP, WHOLE], {"known_end": 10, "gapless_from": 10, "compacted": True}, SOUND),
        ([GAP, WHOLE], {"known_end": 6, "gapless_from": 6, "compacted": True}, DAMAGED),
        ([GAP._replace(contiguous=False), WHOLE], {"known_end": 10}, SOUND),
        ([GAP._replace(indexed_to=7), WHOLE], {"known_end": 10, "compacted": True}, DAMAGED),
        ([GAP, WHOLE], {}, SOUND),
        ([GAP, WHOLE], {"known_end": 10, "gapless": {"a"}}, DAMAGED),
        ([GAP, WHOLE], {"known_end": 10, "gapless": {"b"}}, SOUND),
        ([GAP, WHOLE], {"known_end": 10, "log_start": 8}, SOUND),
        ([CUT], {"clean": True, "known_end": 0, "closed_at": 10}, DAMAGED),
        ([CUT], {"known_end": 0, "restored": True}, DAMAGED),
    ],
)
def test_the_verdict_on_a_logs_segments(ends, evidence, state):
    assert judge(LogFiles(0, ends), Evidence(**evidence)).state is state


@pytest.mark.parametrize(
    ("files", "evidence", "state", "start"),
    [
        ({"lost_segments": [0]}, {}, DAMAGED, 4),
        ({"lost_segments": [0]}, {"log_start": 4}, SOUND, 4),
        ({"lost_segments": [0]}, {"kept_start": 4}, SOUND, 4),
        ({"epochs_start": 0}, {"clean": True}, SOUND, 4),
        ({"epochs_start": 5}, {"clean": True, "log_start": 7, "kept_start": 7}, SOUND, 7),
        ({"epochs_start": 7}, {"clean": True, "log_start": 5, "kept_start": 7}, SOUND, 7),
        ({"epochs_start": 7}, {"clean": True, "log_start": 7, "kept_start": 5}, SOUND, 7),
        ({"epochs_start": 5}, {"clean": True, "log_start": 5, "kept_start": 9}, SOUND, 5),
        ({"epochs_start": 0}, {}, SOUND, 4),
        ({"epochs_start": 0}, {"clean": True, "tiered": True}, SOUND, 0),
        ({"epochs_start": 0}, {"clean": True, "was_tiered": True}, SOUND, 4),
        ({"epochs_start": 5}, {"clean": True, "log_start": 95}, SOUND, 5),
        ({"epochs_start": 5}, {"log_start": 7}, SOUND, 7),
        ({"epochs_start": 5}, {"noted_start": 7}, SOUND, 7),
    ],
)
def test_the_verdict_on_a_logs_start(files, evidence, state, start):
    verdict = judge(LogFiles(4, [WHOLE], **files), Evidence(**evidence))
    assert (verdict.state, verdict.start) == (state, start)


@pytest.mark.parametrize("table", [CASES, START_CASES])
def test_every_combination_of_facts_matches_exactly_one_case(table):
    matches = [[case.name for case in table if case.matches(Facts(*facts))] for facts in EVERY_FACTS]
    assert {len(names) for names in matches} == {1}
    assert {names[0] for names in matches} == {case.name for case in table}


@pytest.mark.repeats(cases=41)
@pytest.mark.quick(cases=33)
@pytest.mark.parametrize("seed", range(200))
def test_lost_writes_never_pass_for_a_flipped_bit(seed):
    chance, harness = Random(seed), LogHarness()
    whole = batch(chance.randrange(1, 4), value_bytes=chance.randrange(600))
    start = chance.randrange(len(whole))
    end = chance.choice([start + 1, chance.randrange(start, len(whole)), len(whole)])
    file = harness.disk.open("/data/torn", create=True)
    file.write_at(0, [whole[:start], bytes(end - start), whole[end:], whole])
    assert not has_flipped_bit(file, 0)


@pytest.mark.parametrize("position", [7, 11, 16, 18, SIZE - 3])
@pytest.mark.parametrize("number", [0, 1], ids=["with a successor", "the last"])
def test_a_flipped_bit_after_the_recovery_point_is_damage(position, number):
    harness, log = filled()
    log.abandon()
    at = number * SIZE + position
    damage(harness, name(8), at, bytes([harness.content(name(8))[at] ^ 16]))
    before = harness.content(name(8))
    with pytest.raises(CorruptLogError, match="one bit has flipped"):
        harness.open()
    assert harness.content(name(8)) == before


def test_a_torn_end_stays_in_place_if_there_is_no_space_to_quarantine_it():
    harness, log = filled()
    log.abandon()
    damage(harness, name(4), SIZE, bytes(30))
    before = [harness.content(name(offset)) for offset in (4, 8)]

    def full(what, path):
        if what == "write" and path.endswith(".quarantine"):
            raise OSError(errno.ENOSPC, "No space left on device")

    harness.disk.on_operation = full
    with pytest.raises(UnsupportedLogError, match="free space"):
        harness.open()
    assert ([harness.content(name(offset)) for offset in (4, 8)], harness.failures) == (before, [])
    harness.disk.on_operation = None
    assert harness.open().log_end_offset == 5
    kept = FileSource(harness.disk, quarantined_segments(harness.disk, harness.path))
    assert (kept.read(6, 1 << 20), kept.read(5, 1 << 20)) == (before[0][2 * SIZE :], b"")


@pytest.mark.parametrize("lost", ["index", "txnindex"])
def test_aborted_transactions_are_known_again_after_their_indexes_are_deleted(lost):
    harness = LogHarness(config=CONFIG)
    log = harness.open()
    for number in range(5):
        log.append(
            [batch(producer_id=7, producer_epoch=0, base_sequence=number, is_transactional=True)],
            leader_epoch=0,
        )
        log.append([marker(7, commit=False)], leader_epoch=0, origin=AppendOrigin.COORDINATOR)
    expected = [segment.transaction_index.entries for segment in log.segments]
    log.close()
    for file_name in (one for one in harness.names() if one.endswith(lost)):
        harness.disk.unlink(f"{harness.path}/{file_name}")
    log = harness.open(clean=True, recovery_point=10, known_end=10)
    assert [segment.transaction_index.entries for segment in log.segments] == expected
    assert log.recovery_point == 10
    assert damage_marks.SUSPECT_FILE not in harness.names()


def test_a_rebuild_keeps_a_producer_that_only_a_later_snapshot_knows():
    harness = LogHarness(config=CONFIG)
    log = harness.open()
    log.append([batch(producer_id=7, producer_epoch=0, base_sequence=0)], leader_epoch=0)
    for _ in range(10):
        log.append([batch()], leader_epoch=0)
    log.delete_records(4, 11)
    log.close()
    for suffix in ("snapshot", "index"):
        harness.disk.unlink(f"{harness.path}/{name(4, suffix)}")
    assert list(harness.open(clean=True, log_start_offset=4).producers.producers) == [7]


@pytest.mark.quick(cases=6)
@pytest.mark.parametrize("seed", range(30))
def test_no_content_of_the_notes_keeps_a_sound_log_from_opening(seed):
    chance, (harness, log) = Random(seed), filled()
    log.close()
    for note in (segment_notes.SEGMENTS_FILE, synced_note.SYNCED_FILE, damage_marks.SUSPECT_FILE)[
        : 2 + seed % 2
    ]:
        file = harness.disk.open(f"{harness.path}/{note}", create=True)
        file.write_at(chance.randrange(file.size() + 1), [chance.randbytes(chance.randrange(60))])
    assert harness.open(clean=True, recovery_point=10, known_end=10, last_run=0).log_end_offset == 10


def test_a_synced_offset_counts_only_for_the_run_that_wrote_it():
    harness, log = filled(0)
    log.abandon()
    log = harness.open(run=5)
    for _ in range(3):
        log.append([batch()], leader_epoch=0)
    log.flush()
    log.abandon()
    harness.disk.open(f"{harness.path}/{name(0)}").truncate(SIZE)
    for run in (6, 7):  # each startup that finds the loss hands the evidence on
        with pytest.raises(CorruptLogError, match="synced up to offset 3"):
            harness.open(last_run=run - 1, run=run)
    assert harness.open(last_run=8, run=9).log_end_offset == 1
