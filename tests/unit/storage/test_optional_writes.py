"""A failed sync of a file on which no record depends leaves the broker working, but is never silent."""

import errno
import os
from unittest import mock

import pytest

from barnabas.base.timeline import Timeline
from barnabas.server.expiry_hold import ExpiryHoldWatch
from barnabas.storage.expiry_hold_file import HOLD_FILE, request_hold
from barnabas.storage.loading.directory_loading import OnlyCopy
from barnabas.storage.loading.last_use import note_use
from barnabas.storage.notes import damage_marks, missing_start_note
from barnabas.storage.repair.unopened import UnopenedRepair
from tests.support.log_manager_setup import LogManagerHarness
from tests.support.storage_setup import TOPIC_ID


@pytest.fixture
def machine():
    return LogManagerHarness()


def fail_syncs(machine, ending, number=errno.EIO):
    def fail(what, path):
        if what.startswith("sync") and path.endswith(ending):
            raise OSError(number, os.strerror(number))

    machine.disk.on_operation = fail


def start_alone(machine):
    manager = machine.new(topic_id_for=lambda _: TOPIC_ID)
    manager.only_copy = OnlyCopy(last_run=1, run=2, had_log=lambda _: True, deleted_topic_ids=())
    manager.start()


def warnings_about(caplog, name):
    return [text for text in caplog.messages if text.startswith("cannot ") and name in text]


def test_a_lock_file_that_cannot_be_synced_is_reported_and_the_others_are_written(caplog):
    machine = LogManagerHarness("/a", "/b")
    manager = machine.start()
    fail_syncs(machine, "/a/.lock")
    note_use(manager.locks, 7, "id")
    assert caplog.messages == ["cannot write /a/.lock: [Errno 5] Input/output error; check that disk"]
    assert machine.text("/b/.lock") == "barnabas, broker epoch 7\ncluster id\n"


def test_a_finding_that_cannot_be_stored_is_reported(machine, caplog):
    log = machine.log(machine.start(), batches=1)
    fail_syncs(machine, damage_marks.DAMAGED_FILE)
    log.report_damage("a flipped bit", at=(0, 0))
    assert warnings_about(caplog, damage_marks.DAMAGED_FILE)


def test_a_suspect_marker_that_startup_cannot_sync_is_reported(machine, caplog):
    manager = machine.start()
    middle = list(machine.log(manager, batches=9).segments)[1].path(".log")
    assert manager.shutdown()
    machine.disk.unlink(middle)
    fail_syncs(machine, damage_marks.SUSPECT_FILE)
    machine.start()
    assert warnings_about(caplog, damage_marks.SUSPECT_FILE)


def test_a_missing_start_that_cannot_be_synced_is_reported(machine, caplog):
    manager = machine.start()
    machine.log(manager, batches=9)
    assert manager.shutdown()
    empty = machine.disk.open(f"/a/t-0/{missing_start_note.MISSING_START_FILE}", create=True)
    empty.close()  # startup removes it, and syncs the directory
    fail_syncs(machine, "/a/t-0")
    start_alone(machine)
    assert warnings_about(caplog, missing_start_note.MISSING_START_FILE)


def test_a_missing_start_that_a_full_disk_cannot_shorten_is_reported(machine, caplog):
    log = machine.log(machine.start(), batches=9)
    log.damage_record().missing_start = range(3)
    fail_syncs(machine, missing_start_note.MISSING_START_FILE, errno.ENOSPC)
    log.give_up_missing(1)
    assert warnings_about(caplog, missing_start_note.MISSING_START_FILE)


def test_a_repair_at_startup_that_meets_a_disk_error_is_reported(machine, caplog):
    manager = machine.start()
    middle = list(machine.log(manager, batches=9).segments)[1].path(".log")
    assert manager.shutdown()
    machine.disk.unlink(middle)
    with mock.patch.object(UnopenedRepair, "run", side_effect=OSError(errno.EIO, "the sync failed")):
        start_alone(machine)
    assert warnings_about(caplog, "repair /a/t-0")


def test_segments_are_deleted_with_a_warning_if_a_full_disk_fails_their_directorys_sync(machine, caplog):
    manager = machine.start()
    machine.log(manager, batches=9).delete_records(6, 9)
    fail_syncs(machine, "/a/t-0", errno.ENOSPC)
    manager.registry.deletions.run(10**9)
    assert warnings_about(caplog, "/a/t-0")
    assert not [name for name in machine.disk.list_dir("/a/t-0") if name.endswith(".deleted")]


def test_a_hold_on_expiry_that_cannot_be_synced_is_reported_once(machine, caplog):
    watch = ExpiryHoldWatch(["/a"], machine.start(), disk=machine.disk, clock=Timeline(machine.clock))
    request_hold(machine.disk, "/a")
    fail_syncs(machine, f"{HOLD_FILE}.tmp")
    watch.check()
    watch.check()
    assert len(warnings_about(caplog, HOLD_FILE)) == 1
