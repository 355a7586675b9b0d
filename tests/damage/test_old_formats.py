"""Intact messages of formats 0 and 1 are named, and never repaired away."""

import errno
import struct
import zlib
from random import Random
from unittest import mock

import pytest

from barnabas.base.errors import ApiError
from barnabas.storage import old_formats
from barnabas.storage.incoming_batches import take_batches
from barnabas.storage.old_formats import old_messages_up_to, old_run_at
from tests.cluster import requests
from tests.damage.files_on_disk import (
    BATCH_BYTES,
    TOPIC,
    append,
    batch,
    contents,
    create,
    doctor,
    findings,
    run,
    segment,
    served,
    serving,
)


def old_message(offset, magic=1):
    value = b"old %03d" % offset
    body = bytes([magic, 0]) + bytes(8 * magic) + struct.pack(">ii", -1, len(value)) + value
    return struct.pack(">qiI", offset, 4 + len(body), zlib.crc32(body)) + body


def store_old(data, offsets, magic=1):
    """Give records of one segment an old format, as a change of message.format.version did."""
    path = segment(data, base := offsets.start // 30 * 30)
    content = path.read_bytes()
    before, after = ((one - base) * BATCH_BYTES for one in (offsets.start, offsets.stop))
    path.write_bytes(
        content[:before] + b"".join(old_message(one, magic) for one in offsets) + content[after:]
    )
    (data / ".lock").unlink(missing_ok=True)


@pytest.fixture
def data(tmp_path):
    with serving(tmp_path / "data") as (_, wire):
        create(wire)
        append(wire, range(100))
    return tmp_path / "data"


@pytest.mark.quick(cases=2)
@pytest.mark.parametrize("magic", [1, 0])
@pytest.mark.parametrize("offsets", [range(35, 45), range(30, 60), range(95, 100), range(5)])
def test_old_messages_are_named_and_no_repair_drops_them(data, offsets, magic):
    store_old(data, offsets, magic)
    (found,) = (one for one in findings(data) if one["severity"] != "note")
    assert (found["what"], found["offset"], found["repair"]) == ("old-format", offsets.start, "none")
    assert f"offset {offsets[-1]}, the records have message format {magic}" in found["cause"]
    dumped = run("dump-log", segment(data, offsets.start // 30 * 30))[1]
    assert (f"message format {magic}" in dumped, "corrupt" in dumped) == (True, False)
    before = contents(data / f"{TOPIC}-0")
    for mode in "lossless", "drop-batches", "truncate":
        assert doctor(data, "--repair", mode)[0] == 1
        assert contents(data / f"{TOPIC}-0") == before


def test_corruption_just_before_old_messages_does_not_take_them_along(data):
    store_old(data, range(35, 45))
    content = bytearray(segment(data, 30).read_bytes())
    content[5 * BATCH_BYTES - 8 : 5 * BATCH_BYTES] = b"corrupt!"
    segment(data, 30).write_bytes(content)
    assert [(one["what"], one["offset"]) for one in findings(data)] == [("batch-crc", 34), ("old-format", 35)]
    doctor(data, "--repair", "drop-batches")
    assert segment(data, 30).read_bytes() == content


@pytest.mark.parametrize("start", [10, 20])
def test_old_messages_below_the_log_start_offset_stop_nothing(data, start):
    purge(data, start)
    store_old(data, range(10))
    (data / ".kafka_cleanshutdown").unlink()
    assert doctor(data)[0] == 0
    assert served(data) == list(range(start, 100))
    assert doctor(data)[0] == 0


def purge(data, start):
    with serving(data) as (_, wire):
        assert not requests.result(wire.ask(requests.delete_records(TOPIC, start), 2)).error_code


def test_deleted_old_messages_after_newer_ones_do_not_fail_a_recovery(data):
    purge(data, 98)
    store_old(data, range(93, 96))
    (data / ".kafka_cleanshutdown").unlink()
    assert served(data) == [98, 99]


@pytest.mark.parametrize("offsets", [range(25), range(20, 25)])
def test_a_wrong_log_start_offset_removes_no_live_record(data, offsets):
    purge(data, 10)
    store_old(data, offsets)
    checkpoint = data / "log-start-offset-checkpoint"
    checkpoint.write_text(checkpoint.read_text().replace("0 10", "0 50"))
    assert "old-format" in [one["what"] for one in findings(data) if one["severity"] == "start"]
    with serving(data):
        pass
    content = segment(data, 0).read_bytes()
    assert all(b"old %03d" % one in content or b"value %03d" % one in content for one in range(10, 30))


def test_a_full_disk_keeps_only_that_partition_offline_until_there_is_room(data, caplog):
    purge(data, 10)
    store_old(data, range(10))
    with mock.patch.object(old_formats, "quarantine", side_effect=OSError(errno.ENOSPC, "full")):
        assert served(data) is None
    assert not [*data.glob("orders-0/*.deleted"), *data.glob("orders-0/*.quarantine")]
    assert served(data) == list(range(10, 100))
    assert "lacks an index" not in caplog.text


def test_a_follower_takes_what_precedes_an_old_message_and_then_names_its_format():
    records = batch(0) + old_message(1)
    assert take_batches(records, 0, 0, 10**6).size == BATCH_BYTES
    with pytest.raises(ApiError, match="offset 1 has message format 1"):
        take_batches(records[BATCH_BYTES:], 1, 0, 10**6)


def test_changed_bytes_are_never_taken_for_more_old_messages():
    whole, chance = b"".join(map(old_message, range(5))), Random(0)
    for _ in range(2000):
        content = bytearray(whole[: chance.randint(0, len(whole))] + chance.randbytes(chance.randrange(70)))
        for at in chance.sample(range(len(content)), min(len(content), 2)):
            content[at] ^= 1 << chance.randrange(8)

        def read(position, length, content=content):
            return bytes(content[position : position + length])

        found = old_run_at(read, 0, len(content))
        assert found is None or found.end <= min(len(whole), len(content))
        assert len(list(old_messages_up_to(read, len(content), 2**62))) <= 5
