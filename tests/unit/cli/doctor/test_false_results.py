"""What `doctor` and startup say about the synced end of a live log, and about a log start within a gap."""

import pytest

from barnabas.operations.offline.doctor.findings import Severity
from barnabas.operations.offline.doctor.partition import examine_partition
from barnabas.storage.log_config import LogConfig
from barnabas.system.disk import write_file_durably
from tests.support.storage_setup import TOPIC_ID, LogHarness, batch
from tests.unit.cli.doctor.targets import target_at


def replica(epochs_by_offset, log_start=0):
    harness = LogHarness(config=LogConfig(cleanup_policy=frozenset({"compact", "delete"})))
    log = harness.open(topic_id=TOPIC_ID)
    for offset, epoch in epochs_by_offset.items():
        content = bytes(batch(base_offset=offset, value_bytes=200))
        log.append_fetched(content[:12] + epoch.to_bytes(4) + content[16:], epoch)
    log.advance_log_start(log_start)
    log.close()
    return harness


def findings(harness, **known):
    target = target_at(harness.path, **known)
    return examine_partition(harness.disk, target).findings


def write_epochs(harness, entry):
    write_file_durably(harness.disk, f"{harness.path}/leader-epoch-checkpoint", b"0\n1\n%b\n" % entry)


@pytest.mark.parametrize(
    ("position", "recovery_point", "severity"),
    [(512, 10, Severity.DAMAGE), (2560, 10, Severity.DAMAGE), (2560, 9, Severity.NOTE)],
)
def test_a_zeroed_sector_of_a_live_log_is_damage_below_the_recovery_point(position, recovery_point, severity):
    harness = replica(dict.fromkeys(range(10), 0))
    assert not findings(harness, live=True, recovery_point=recovery_point)
    harness.disk.open(f"{harness.path}/{0:020d}.log").write_at(position, [bytes(512)])
    found = findings(harness, live=True, recovery_point=recovery_point)[0]
    assert (found.severity, "never synced" in found.cause) == (severity, False)


@pytest.mark.parametrize(("last_of_epoch", "is_missing"), [(4, False), (5, True)])
def test_an_epoch_is_missing_only_if_it_has_a_batch_from_the_log_start_on(last_of_epoch, is_missing):
    harness = replica({0: 0, last_of_epoch: 0, 8: 1}, log_start=5)
    write_epochs(harness, b"1 5")
    found = findings(harness, clean=True, compacted=True, recovery_point=9, log_start_offset=5)
    assert bool(found) is is_missing, found


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("log_start", [0, 3])
def test_a_follower_whose_first_batch_follows_a_gap_starts_without_a_warning(log_start, clean, caplog):
    harness = replica({5: 0, 8: 1}, log_start)
    assert harness.open(clean=clean, log_start_offset=log_start).log_start_offset == log_start
    assert not caplog.text


def test_startup_warns_if_records_before_the_first_epoch_can_be_read_again(caplog):
    harness = replica({4: 0, 8: 0})
    write_epochs(harness, b"0 5")
    harness.open(clean=True)
    assert "repeat any DeleteRecords" in caplog.text


def test_checkpoints_that_a_kill_has_outdated_are_no_reason_to_repeat_a_request(caplog):
    harness = replica(dict.fromkeys(range(10), 0), log_start=6)
    write_epochs(harness, b"0 3")
    harness.open()
    assert "DeleteRecords" not in caplog.text
