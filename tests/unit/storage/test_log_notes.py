"""`.barnabas-segments` follows the segments that exist, not the number of rolls."""

from itertools import pairwise

import pytest

from barnabas.storage.log_damage import WHOLE_LOG
from barnabas.storage.notes import damage_marks, segment_notes
from barnabas.system.disk import write_file_durably
from tests.support.cleaner_setup import BACKOFF_MS, CleanerHarness
from tests.support.log_manager_setup import LogManagerHarness
from tests.support.repair_setup import repair


@pytest.mark.parametrize("is_compacted", [False, True])
def test_the_notes_level_off_and_cover_every_sealed_segment(is_compacted):
    machine = CleanerHarness()
    log = machine.log("t", file_delete_delay_ms=0, min_cleanable_dirty_ratio=0)
    if is_compacted:
        machine.start()
    for _ in range(70):
        machine.append(log, 1)
        log.roll()
        machine.sleep(BACKOFF_MS)
        machine.work()
        log.deleter.delete_oldest_segments(list(log.segments)[:-5])
        machine.manager.registry.deletions.run(machine.clock.monotonic_ms())
        notes = [note[:3] for note in segment_notes.read_segments(machine.disk, log.path)]
        assert len(notes) < 64
        for segment, following in pairwise(log.segments):
            assert (segment.base_offset, segment.size, following.base_offset) in notes


def test_a_note_stays_while_recovery_could_find_the_deleted_file():
    machine = CleanerHarness()
    log = machine.log("t")
    for offset in range(64):
        machine.append(log, 1)
        log.deleter.delete_oldest_segments(list(log.segments))
        if offset == 49:
            machine.manager.registry.deletions.run(machine.clock.monotonic_ms() + 60_000)
    notes = segment_notes.read_segments(machine.disk, log.path)
    assert [note.base_offset for note in notes] == list(range(49, 64))


@pytest.mark.parametrize("content", [b"", b"\0" * 8, b"0;61", b"0:61 \xb0:99"])
def test_a_log_with_a_corrupt_list_of_findings_is_damaged_until_it_is_read_again(content):
    machine = LogManagerHarness()
    manager = machine.start()
    path = machine.log(manager, batches=3).path
    manager.shutdown()
    write_file_durably(machine.disk, f"{path}/{damage_marks.DAMAGED_FILE}", content)
    manager = machine.start()
    log = manager.registry.get("t", 0)
    assert WHOLE_LOG in log.damage_record().findings
    assert log.damage_record().may_refuse_reads
    repair(machine, manager)
    assert not manager.registry.damaged.reasons()
    assert not machine.disk.exists(f"{path}/{damage_marks.DAMAGED_FILE}")
