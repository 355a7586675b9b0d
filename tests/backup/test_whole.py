"""A backup lists its files, and no command takes a copy of it that has lost records."""

import json
import shutil

import pytest

from barnabas.server.broker import StartError
from barnabas.storage.backup_marks import MARK_FILES
from tests.backup.support import take
from tests.damage.files_on_disk import append, contents, create, doctor, run, segment, served, serving, zero

ALL = list(range(200))


@pytest.fixture(scope="module", params=["delete", pytest.param("compact", marks=pytest.mark.extended)])
def original(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("original")
    with serving(folder / "data") as (_, wire):
        create(wire, cleanup_policy=request.param)
        append(wire, ALL)
        take([folder / "data"], folder / "backup")
    return folder


@pytest.fixture
def data(original, tmp_path):
    return shutil.copytree(original / "data", tmp_path / "data")


@pytest.fixture
def backup(original, tmp_path):
    return shutil.copytree(original / "backup", tmp_path / "backup")


def remove(backup, base_offset):
    for path in (backup / "orders-0").glob(f"{base_offset:020d}.*"):
        path.unlink()


FAULTS = {
    "zeroed sector": lambda backup: zero(backup, 100, 512),
    "zeroed end": lambda backup: zero(backup, 199),
    "first segment": lambda backup: remove(backup, 0),
    "middle segment": lambda backup: remove(backup, 60),
    "last segment": lambda backup: remove(backup, 180),
    "cut at a batch": lambda backup: segment(backup, 60).write_bytes(b""),
}


def forget_the_list(backup):
    """Give a backup the mark that release 0.12.0 wrote."""
    for name in MARK_FILES:
        fields = json.loads((backup / name).read_text())
        fields.pop("files", None)
        (backup / name).write_text(json.dumps(fields))


def assert_refused(backup, data):
    before = contents(data)
    assert doctor(backup)[0] == 1
    assert run("restore", backup, data, "-q")[0] == 1
    assert doctor(data, "--restore", backup / "orders-0")[0] == 2
    assert contents(data) == before


@pytest.mark.parametrize("fault", FAULTS)
def test_a_backup_that_has_lost_records_is_noticed_and_replaces_nothing(backup, data, fault):
    FAULTS[fault](backup)
    assert_refused(backup, data)


@pytest.mark.extended
@pytest.mark.parametrize("original", ["delete"], indirect=True)
@pytest.mark.parametrize("fault", FAULTS)
def test_an_earlier_backup_of_an_uncompacted_topic_is_checked_too(backup, data, fault):
    forget_the_list(backup)
    FAULTS[fault](backup)
    assert_refused(backup, data)


@pytest.mark.extended
@pytest.mark.parametrize("has_list", [True, False])
def test_a_whole_backup_is_restored_by_both_commands(backup, data, has_list):
    if not has_list:
        forget_the_list(backup)
    assert doctor(backup)[0] == 0
    assert (doctor(data, "--restore", backup / "orders-0")[0], served(data)) == (0, ALL)
    assert (run("restore", backup, data, "-q")[0], served(data)) == (0, ALL)


@pytest.mark.extended
def test_the_second_copy_of_the_mark_counts_if_the_first_is_corrupt(backup, data):
    (backup / MARK_FILES[0]).write_bytes(bytes(512))
    remove(backup, 60)
    assert_refused(backup, data)


@pytest.mark.extended
def test_a_restore_warns_if_it_cannot_use_the_list(backup, data):
    for name in MARK_FILES:
        (backup / name).write_bytes(b"")
    code, output = run("restore", backup, data, "-q")
    assert (code, "lists of partitions and files are unknown" in output) == (0, True)


@pytest.mark.extended
def test_a_backup_whose_index_differs_is_restored_with_a_warning(backup, data):
    segment(backup, 60).with_suffix(".timeindex").unlink()
    code, output = run("restore", backup, data, "-q")
    assert (code, "timeindex is missing, although the backup had it" in output, served(data)) == (
        0,
        True,
        ALL,
    )
    assert [doctor(backup, "--repair", "lossless")[0], doctor(backup)[0]] == [0, 0]


@pytest.mark.extended
@pytest.mark.parametrize("fault", ["middle segment", "cut at a batch"])
def test_a_backup_can_be_repaired_and_then_restored(backup, data, fault):
    FAULTS[fault](backup)
    assert doctor(backup, "--repair", "lossless")[0] == 1
    assert doctor(backup, "--repair", "drop-batches")[0] == 0
    assert (run("restore", backup, data, "-q")[0], served(data)) == (0, ALL[:60] + ALL[90:])


@pytest.mark.extended
def test_the_list_no_longer_counts_once_a_broker_that_keeps_the_mark_has_run_there(backup):
    marks = {name: (backup / name).read_bytes() for name in MARK_FILES}
    with serving(backup) as (_, wire):
        append(wire, [200])
    for name, content in marks.items():
        (backup / name).write_bytes(content)
    assert doctor(backup)[0] == 0


@pytest.mark.extended
def test_a_wrong_metadata_log_dir_is_named(tmp_path):
    data, metadata = tmp_path / "data", f"metadata.log.dir={tmp_path / 'metadata'}"
    with serving(data, metadata) as (_, wire):
        create(wire)
        take([data], tmp_path / "backup")
    with pytest.raises(StartError, match=r"if metadata\.log\.dir was removed from the settings, put it back"):
        served(data)
    assert run("restore", tmp_path / "backup", data, tmp_path / "metadata", "-q")[0] == 0
    with pytest.raises(StartError, match=r"after restoring a merged backup, remove metadata\.log\.dir"):
        served(data, metadata)
