"""dump-log reports corruption with its position, and reports none in valid files."""

import json
import os
import struct
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from barnabas.cli.root import root
from barnabas.protocol import messages
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import parse_header
from barnabas.protocol.record_batch_builder import BatchBuilder

BASE = 100
NAME = f"{BASE:020d}"


def batch(base_offset: int, count: int, timestamp: int) -> bytes:
    builder = BatchBuilder(base_offset=base_offset, partition_leader_epoch=0)
    for number in range(count):
        builder.append(timestamp=timestamp + number, key=b"key", value=b"value %d" % number)
    return builder.build()


@pytest.fixture
def partition(tmp_path: Path) -> Path:
    """A valid partition directory: three batches, and an entry in each index for the third."""
    directory = tmp_path / "orders-0"
    directory.mkdir()
    batches = [batch(100, 3, 1000), batch(103, 2, 2000), batch(105, 5, 3000)]
    (directory / f"{NAME}.log").write_bytes(b"".join(batches))
    third = len(batches[0]) + len(batches[1])
    (directory / f"{NAME}.index").write_bytes(struct.pack(">ii", 9, third) + bytes(80))
    (directory / f"{NAME}.timeindex").write_bytes(struct.pack(">qi", 3004, 9) + bytes(120))
    body = struct.pack(">i", 1) + struct.pack(">qhiqiqiq", 7, 0, 9, 109, 4, 3004, -1, -1)
    (directory / f"{110:020d}.snapshot").write_bytes(struct.pack(">hI", 1, crc32c(body, 0)) + body)
    (directory / "leader-epoch-checkpoint").write_text("0\n1\n0 100\n")
    (directory / "partition.metadata").write_text("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ")
    return directory


def dump(*arguments: object) -> Result:
    return CliRunner().invoke(root, ["dump-log", *map(str, arguments)])


def damage(directory: Path) -> list[str]:
    result = dump(directory, "--check-only", "--deep-iteration", "-o", "json")
    found = [json.loads(line)["text"] for line in result.output.splitlines()]
    assert result.exit_code == (1 if found else 0)
    return found


def patch(path: Path, position: int, content: bytes) -> None:
    data = bytearray(path.read_bytes())
    data[position : position + len(content)] = content
    path.write_bytes(data)


def test_a_valid_directory_has_no_problems(partition: Path) -> None:
    assert damage(partition) == []


def test_batches_records_index_entries_and_producers_are_printed(partition: Path) -> None:
    result = dump(partition, "--print-data", "-o", "json")
    rows = [json.loads(line) for line in result.output.splitlines()]
    kinds = [row["kind"] for row in rows if row["kind"] != "problem"]
    assert kinds.count("batch") == 3
    assert kinds.count("record") == 10
    assert kinds.count("entry") == 3
    assert kinds.count("producer") == 1
    record = next(row for row in rows if row["kind"] == "record" and row["offset"] == 104)
    assert (record["timestamp"], record["key"], record["value"]) == (2001, "key", "value 1")
    assert {row["text"] for row in rows if row["kind"] == "problem"} == {
        "80 bytes of preallocated space",
        "120 bytes of preallocated space",
    }


def test_a_bit_flip_in_any_byte_of_a_batch_except_base_offset_and_epoch_is_reported(partition: Path) -> None:
    path = partition / f"{NAME}.log"
    sound = path.read_bytes()
    uncovered = set(range(12, 16)) | set(range(8))  # the CRC covers neither epoch nor base offset
    for position in range(parse_header(sound).size_bytes):
        if position not in uncovered:
            patch(path, position, bytes([sound[position] ^ 0x10]))
            assert damage(partition), f"byte {position}"
            path.write_bytes(sound)


@pytest.mark.parametrize(
    ("name", "position", "content", "words"),
    [
        (f"{NAME}.log", 7, b"\x00", "where at least 100 was expected"),
        (f"{NAME}.index", 7, b"\x01", "no batch of the log begins at byte"),
        (f"{NAME}.index", 3, b"\x08", "ends with offset 109, not 108"),
        (f"{NAME}.index", 40, b"\x01", "where only padding is left"),
        (f"{NAME}.timeindex", 7, b"\x01", "reaches 3004, not"),
        (f"{NAME}.timeindex", 11, b"\x20", "the log has no offset 132"),
        (f"{110:020d}.snapshot", 20, b"\xff", "CRC of the snapshot"),
        ("leader-epoch-checkpoint", 2, b"2", "1 lines where 2 are announced"),
    ],
)
def test_corrupt_segments_indexes_snapshots_and_epoch_checkpoints_are_reported(
    partition: Path, name: str, position: int, content: bytes, words: str
) -> None:
    patch(partition / name, position, content)
    assert any(words in text for text in damage(partition)), damage(partition)


def test_a_truncated_segment_is_corrupt_but_an_offset_gap_is_not(partition: Path) -> None:
    path = partition / f"{NAME}.log"
    whole = path.read_bytes()
    for name in (f"{NAME}.index", f"{NAME}.timeindex"):
        (partition / name).unlink()
    path.write_bytes(whole[:-1])
    assert any("is truncated" in text for text in damage(partition))
    path.write_bytes(whole[: parse_header(whole).size_bytes] + batch(200, 1, 5000))
    assert damage(partition) == []
    assert "offsets 103 to 199 are missing" in dump(partition).output


def test_metadata_records_are_decoded(tmp_path: Path) -> None:
    directory = tmp_path / "__cluster_metadata-0"
    directory.mkdir()
    builder = BatchBuilder(partition_leader_epoch=1)
    topic = messages.TopicRecord(name="orders", topic_id=bytes(15) + b"\x01")
    builder.append(timestamp=1, key=None, value=b"\x01\x02\x00" + topic.encode(0))
    (directory / f"{0:020d}.log").write_bytes(builder.build())
    result = dump(directory, "--deep-iteration", "-o", "json")
    record = json.loads(result.output.splitlines()[-1])
    assert (record["type"], record["version"]) == ("TopicRecord", 0)
    assert record["data"] == {"name": "orders", "topicId": "AAAAAAAAAAAAAAAAAAAAAQ"}
    assert "type" not in json.loads(
        dump(directory, "--deep-iteration", "--raw", "-o", "json").output.splitlines()[-1]
    )


@pytest.mark.parametrize("ending", [".deleted", ".cleaned", ".swap"])
def test_files_ending_in_deleted_cleaned_or_swap_are_checked_too(partition: Path, ending: str) -> None:
    for path in list(partition.iterdir()):
        if path.suffix in (".log", ".index", ".timeindex"):
            path.rename(path.with_name(path.name + ending))
    assert damage(partition) == []
    patch(partition / f"{NAME}.index{ending}", 7, b"\x01")
    assert any("no batch of the log begins" in text for text in damage(partition))


def test_future_directories_and_kafkas_files_option_are_supported(partition: Path) -> None:
    moving = partition.rename(partition.with_name(f"orders-0.{'0' * 32}-future"))
    assert damage(moving.parent) == []
    logs = f"{moving / NAME}.log,{moving / NAME}.index"
    rows = [json.loads(line) for line in dump("--files", logs, "-o", "json").output.splitlines()]
    assert [row["kind"] for row in rows if row["kind"] != "problem"] == ["batch"] * 3 + ["entry"]
    assert dump().exit_code == 2
    assert dump("--files", "no/such/file").exit_code == 2


def test_the_topic_option_decodes_metadata_records_in_a_copied_segment(tmp_path: Path) -> None:
    builder = BatchBuilder(partition_leader_epoch=1)
    topic = messages.TopicRecord(name="orders", topic_id=bytes(15) + b"\x01")
    builder.append(timestamp=1, key=None, value=b"\x01\x02\x00" + topic.encode(0))
    copied = tmp_path / f"{0:020d}.log"
    copied.write_bytes(builder.build())
    row = json.loads(
        dump(copied, "--deep-iteration", "--topic", "__cluster_metadata", "-o", "json").output.splitlines()[
            -1
        ]
    )
    assert row["type"] == "TopicRecord"


def test_a_file_of_an_unknown_type_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "notes.txt"
    path.write_text("hello")
    result = dump(path)
    assert result.exit_code == 1
    assert "not a file of a log directory" in result.output


def test_a_directory_without_log_files_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "somewhere-else").mkdir()
    (tmp_path / "letter.txt").write_text("dear")
    result = dump(tmp_path)
    assert result.exit_code == 2
    assert "contains no log files" in result.output


def test_a_pipe_in_place_of_a_file_is_reported_without_blocking(partition: Path) -> None:
    index = partition / f"{NAME}.index"
    index.unlink()
    os.mkfifo(index)
    assert damage(partition) == ["is not a regular file"]
