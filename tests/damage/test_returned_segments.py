"""Segments that an operator moves away, or puts back before the log start offset."""

import random
import shutil

import pytest

from barnabas.storage.log_notes import MISSING_START_FILE, read_missing_start, write_missing_start
from barnabas.system.disk import OsDisk
from tests.cluster import requests
from tests.damage.files_on_disk import (
    PROMPT,
    TOPIC,
    append,
    create,
    doctor,
    findings,
    move_segments,
    segment,
    served,
    serving,
    transaction,
)

ALL = list(range(200))


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    data = tmp_path_factory.mktemp("original")
    with serving(data) as (_, wire):
        create(wire)
        append(wire, ALL)
    return data


@pytest.fixture
def data(original, tmp_path):
    return shutil.copytree(original, tmp_path / "data")


@pytest.fixture
def away(data, tmp_path):
    """The folder with the two oldest segments, without which the broker has run once."""
    move_segments(data / "orders-0", tmp_path / "away", 0, 30)
    assert served(data) == ALL[60:]
    return tmp_path / "away"


def purge(data, offset):
    with serving(data) as (_, wire):
        assert not requests.result(wire.ask(requests.delete_records(TOPIC, offset), 2)).error_code


def quarantined(data):
    return sorted(int(path.name[:20]) for path in (data / "orders-0").glob("*.quarantine"))


def test_segments_that_were_only_missing_are_served_again(data, away):
    assert [(one["what"], one["loss"]["records"]) for one in findings(data)] == [("log-start", 60)]
    move_segments(away, data / "orders-0", 0, 30)
    assert "offsets 0 to 59 are back" in doctor(data)[1]
    assert [served(data, *PROMPT) for _ in range(3)] == [ALL] * 3
    assert (findings(data), (data / "orders-0" / MISSING_START_FILE).exists()) == ([], False)


@pytest.mark.extended
def test_they_can_come_back_one_at_a_time_and_after_a_second_move(data, away):
    move_segments(data / "orders-0", away, 60)
    assert served(data) == ALL[90:]
    for base_offset in (60, 30, 0):
        move_segments(away, data / "orders-0", base_offset)
        assert [served(data, *PROMPT) for _ in range(2)] == [ALL[base_offset:]] * 2


@pytest.mark.extended
def test_a_copy_brings_them_back_too(data, away, original):
    assert doctor(data, "--repair", "lossless", "--copy-from", original / "orders-0")[0] == 0
    assert served(data) == ALL


@pytest.mark.extended
@pytest.mark.parametrize(
    ("purged_to", "start", "kept"), [(45, 45, [0]), (60, 60, [0, 30]), (70, 70, [0, 30])]
)
def test_records_that_were_purged_meanwhile_stay_purged(data, away, purged_to, start, kept):
    purge(data, purged_to)
    move_segments(away, data / "orders-0", 0, 30)
    assert (served(data, *PROMPT), quarantined(data)) == (ALL[start:], kept)


@pytest.mark.extended
@pytest.mark.parametrize(("fault", "start", "kept"), [("cut", 30, [0]), ("absent", 60, [0])])
def test_a_segment_that_does_not_reach_the_log_is_quarantined(data, away, fault, start, kept, caplog):
    move_segments(away, data / "orders-0", 0, *([30] if fault == "cut" else []))
    if fault == "cut":
        segment(data, 0).write_bytes(segment(data, 0).read_bytes()[:1000])
    assert (served(data, *PROMPT), quarantined(data)) == (ALL[start:], kept)
    assert "1 segments were put before its log start offset" in caplog.text


@pytest.mark.parametrize("has_crashed", [False, True])
def test_purged_segments_that_are_put_back_are_quarantined_with_a_warning(
    data, original, has_crashed, caplog
):
    purge(data, 60)
    if has_crashed:
        served(data)
        (data / ".kafka_cleanshutdown").unlink()
    for base_offset in (0, 30):
        shutil.copy(segment(original, base_offset), data / "orders-0")
    assert "startup quarantines it" in doctor(data)[1]
    assert (served(data, *PROMPT), quarantined(data)) == (ALL[60:], [0, 30])
    assert "2 segments were put before its log start offset 60" in caplog.text


def test_segments_that_the_broker_was_deleting_at_a_crash_are_deleted(data, original, caplog):
    purge(data, 60)
    (data / ".kafka_cleanshutdown").unlink()
    for path in (original / "orders-0").glob(f"{30:020d}.*"):
        shutil.copy(path, data / "orders-0")
    assert (served(data, *PROMPT), quarantined(data), segment(data, 30).exists()) == (ALL[60:], [], False)
    assert "WARNING" not in caplog.text


@pytest.mark.extended
def test_an_aborted_transaction_in_returned_segments_stays_aborted(tmp_path):
    data = tmp_path / "data"
    with serving(data) as (_, wire):
        topic_id = create(wire)
        append(wire, [0])
        transaction(wire, topic_id, range(1, 10), commit=False)
        append(wire, range(11, 100))
    (tmp_path / "away").mkdir()
    shutil.move(segment(data, 0), tmp_path / "away")
    for path in (data / "orders-0").glob(f"{0:020d}.*"):
        path.unlink()
    assert 0 not in served(data)
    move_segments(tmp_path / "away", data / "orders-0", 0)
    assert [served(data, *PROMPT) for _ in range(2)] == [[0, *range(11, 100)]] * 2


def test_a_corrupt_record_of_the_missing_offsets_counts_as_none(tmp_path):
    disk, path, source = OsDisk(), tmp_path / MISSING_START_FILE, random.Random(1)
    write_missing_start(disk, str(tmp_path), range(30, 60))
    content = path.read_bytes()
    assert read_missing_start(disk, str(tmp_path)) == range(30, 60)
    flipped = [content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :] for at in range(len(content))]
    cut = [content[:size] for size in range(len(content))]
    for wrong in (*flipped, *cut, bytes(len(content)), *map(source.randbytes, range(100))):
        path.write_bytes(wrong)
        assert not read_missing_start(disk, str(tmp_path)), wrong
