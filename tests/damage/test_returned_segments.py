"""Segments that an operator moves away, or puts back before the log start offset."""

import random
import shutil
import struct
from itertools import count

import pytest

from barnabas.storage.notes.missing_start_note import (
    MISSING_START_FILE,
    read_missing_start,
    write_missing_start,
)
from barnabas.storage.notes.segment_notes import SEGMENTS_FILE, SegmentNote
from barnabas.system.disk import OsDisk
from harness.waiting import poll
from tests.cluster import requests
from tests.damage.files_on_disk import (
    PROMPT,
    TOPIC,
    append,
    create,
    doctor,
    findings,
    move_segments,
    read,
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


@pytest.mark.parametrize(("size_change", "is_missing"), [(-100, False), (0, True)])
def test_a_note_from_before_a_truncation_does_not_make_a_deletion_look_like_a_loss(
    data, size_change, is_missing
):
    """A note of the same size is current, and so shows that a segment at offset 20 is missing."""
    first = segment(data, 0)
    note = SegmentNote(0, first.stat().st_size + size_change, next_base=20, aborts_crc=0)
    (data / "orders-0" / SEGMENTS_FILE).write_bytes(struct.pack(">qqqI", *note))
    first.rename(f"{first}.deleted")
    (data / ".kafka_cleanshutdown").unlink()
    assert served(data) == ALL[30:]
    assert (data / "orders-0" / MISSING_START_FILE).exists() == is_missing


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


NO_CLEANER = "log.cleaner.enable=false"


@pytest.fixture
def compacted(tmp_path):
    """A log whose first two segments have each lost their last record to compaction, and are then away."""
    data = tmp_path / "compacted"
    with serving(data, NO_CLEANER) as (_, wire):
        create(wire, cleanup_policy="compact", min_cleanable_dirty_ratio="0")
        for offset in ALL:
            append(wire, [offset], key=b"any" if offset in (29, 59, 89) else None)
    with serving(data, *PROMPT) as (broker, wire):
        poll(lambda: read(broker, wire), lambda offsets: len(offsets) == 198, "compaction")
    assert served(data, NO_CLEANER) == [offset for offset in ALL if offset not in (29, 59)]
    shutil.copytree(data / "orders-0", tmp_path / "copy" / "orders-0")
    move_segments(data / "orders-0", tmp_path / "away", 0, 30)
    assert served(data, NO_CLEANER) == ALL[60:]
    return data


@pytest.mark.extended
@pytest.mark.parametrize(
    ("how", "start", "kept"), [("both", 0, []), ("copy", 0, []), ("oldest", 60, [0]), ("empty", 60, [0])]
)
def test_compacted_segments_are_served_again_only_as_they_were_noted(compacted, tmp_path, how, start, kept):
    if how == "copy":
        assert (
            doctor(compacted, "--repair", "lossless", "--copy-from", tmp_path / "copy" / "orders-0")[0] == 0
        )
    else:
        move_segments(tmp_path / "away", compacted / "orders-0", *((0, 30) if how == "both" else (0,)))
    if how == "empty":
        segment(compacted, 30).touch()
    assert served(compacted, NO_CLEANER) == [offset for offset in ALL[start:] if offset not in (29, 59)]
    assert quarantined(compacted) == kept


@pytest.mark.extended
def test_records_whose_marker_was_compacted_while_they_were_away_are_quarantined(tmp_path, caplog):
    data = tmp_path / "data"
    with serving(data, NO_CLEANER) as (_, wire):
        topic_id = create(
            wire, cleanup_policy="compact", min_cleanable_dirty_ratio="0", delete_retention_ms="0"
        )
        append(wire, range(20))
        transaction(wire, topic_id, range(20, 30), commit=False)
        append(wire, range(31, 70))
        transaction(wire, topic_id, range(70, 72), commit=True)
        append(wire, range(73, 100))
    move_segments(data / "orders-0", tmp_path / "away", 0)
    with serving(data, *PROMPT) as (_, wire):
        offsets = count(100)  # a marker goes in the second compaction, which needs more records
        poll(
            lambda: append(wire, [next(offsets)]),
            lambda _: "0 to 29 can no longer be served" in caplog.text,
            "compaction",
        )
    move_segments(tmp_path / "away", data / "orders-0", 0)
    assert (served(data, NO_CLEANER)[0], quarantined(data)) == (31, [0])
