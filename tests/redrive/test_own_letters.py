"""Each letter is sent once and to the right place, also with `--to` and with a service's own headers."""

import json
import struct

import pytest

from barnabas.client.partitioner import partition_of
from barnabas.operations.redrive import run as engine
from barnabas.operations.redrive.dead_letters import partition_number
from tests.redrive.letters import redrive, run, spring_report, text_headers, values, write

OWN = "--topic-header source --partition-header part"


def own(origin, partition=b"0", *more):
    return [("source", origin.encode()), ("part", partition), *more]


def newest(kafka, name):
    return {record.key: record.value for record in kafka.records(name)}


# Compacted destinations


@pytest.mark.parametrize("writer", ["spring", "none"])
def test_a_letter_does_not_overwrite_a_newer_value_in_the_topic_of_to(kafka, topic, writer):
    origin, to, dlq = topic(), topic(cleanup_policy="compact"), topic()
    kafka.produce(to, "new", key="changed", timestamp_ms=9)
    if writer == "spring":  # its timestamp proves that this value is older
        kafka.produce(to, "older", key="kept", timestamp_ms=4)
    for offset, key in enumerate(["changed", "kept"]):
        headers = spring_report(origin, 0, offset, 5, "g") if writer == "spring" else []
        kafka.produce(dlq, "old", key=key, headers=headers)
    assert redrive(kafka, f"{dlq} --to {to}")["superseded"] == 1
    assert newest(kafka, to) == {b"changed": b"new", b"kept": b"old"}
    assert redrive(kafka, f"{dlq} --to {to} --superseded")["overwrites"] == 1
    assert newest(kafka, to)[b"changed"] == b"old"


@pytest.mark.parametrize("chunk_letters", [1, 1000])
def test_the_letters_of_one_key_follow_each_other_but_a_correction_keeps_its_turn(
    kafka, topic, monkeypatch, chunk_letters
):
    monkeypatch.setattr(engine, "CHUNK_LETTERS", chunk_letters)
    to = topic(cleanup_policy="compact")
    kafka.create_topic(dlq := f"{to}-dlq")
    kafka.produce(dlq, "broken", "v2", "v3", key="k")
    assert run(kafka, f"resend {dlq} 0 0 --value v1").exit_code == 0
    assert redrive(kafka, f"{dlq} --to {to}")["superseded"] == 1
    kafka.produce(dlq, "v4", key="k")
    redrive(kafka, f"{dlq} --to {to}")
    assert values(kafka, to) == [b"v2", b"v3", b"v4"]


def test_a_correction_may_overwrite_the_value_that_failed(kafka, topic):
    origin, dlq = topic(cleanup_policy="compact"), topic()
    kafka.produce(origin, "broken", key="k")
    write(kafka, dlq, [(b"k", b"broken", own(origin))])
    assert run(kafka, f"resend {dlq} 0 0 --value good").exit_code == 0
    redrive(kafka, f"{dlq} {OWN}")
    assert newest(kafka, origin) == {b"k": b"good"}


# Partition headers


@pytest.mark.parametrize("number", [0, 2, 12, 48, 256, 1234, 65_535])
def test_a_partition_is_read_as_any_service_writes_it(number):
    forms = [struct.pack(layout, number) for layout in (">i", "<i", ">q", "<q")]
    forms += [text % number for text in (b"%d", b'"%d"', b" %d\n")]
    assert {partition_number(data) for data in forms} == {number}


@pytest.mark.parametrize(
    "data", [b"", b"null", b"two", b"-1", b"2.0", b'"2', b"\xff" * 4, b"\0\2", b"orders-2"]
)
def test_other_bytes_are_no_partition(data):
    assert partition_number(data) is None


@pytest.mark.parametrize("command", ["redrive {} --yes", "resend {} 0 0"])
def test_the_partition_header_also_counts_in_the_topic_of_to(kafka, topic, command):
    to, dlq, wanted = topic(3), topic(), (partition_of(b"k", 3) + 1) % 3
    write(kafka, dlq, [(b"k", b"v", [("part", struct.pack("<i", wanted))])])
    assert run(kafka, f"{command.format(dlq)} --to {to} --partition-header part").exit_code == 0
    assert [record.partition for record in kafka.records(to)] == [wanted]


def test_a_partition_header_that_cannot_be_followed_is_reported(kafka, topic):
    origin, dlq = topic(3), topic()
    write(kafka, dlq, [(b"k", data, own(origin, data)) for data in (b"two", b"3", b"2")])
    done = run(kafka, f"redrive {dlq} --yes --topic-header source --partition-header prat")
    assert (done.exit_code, "did you mean part?" in done.stderr, values(kafka, origin)) == (1, True, [])
    assert (
        "no partition header prat" in run(kafka, f"resend {dlq} 0 0 --partition-header prat --dry-run").stderr
    )
    assert "has no partition number" in run(kafka, f"resend {dlq} 0 0 --to {origin} {OWN}").stderr
    assert redrive(kafka, f"{dlq} {OWN}", code=1)["failed"] == {
        "its header part has no partition number": 1,
        f"its header part names a partition that {origin} does not have": 1,
    }
    for offset in (0, 1):
        assert run(kafka, f"resend {dlq} 0 {offset} -H part=2").exit_code == 0
    write(kafka, dlq, [(b"k", b"of another service", own(origin)[:1])])
    assert redrive(kafka, f"{dlq} {OWN}")["unplaced"] == 1
    assert sorted(values(kafka, origin)) == [b"2", b"3", b"of another service", b"two"]


# Tombstones


@pytest.mark.parametrize(
    "command",
    [
        f"redrive {{dlq}} --yes {OWN}",
        "redrive {dlq} --yes --to {origin}",
        f"resend {{dlq}} 0 0 --to-origin {OWN}",
        "resend {dlq} 0 0 --to {origin}",
    ],
)
def test_an_own_letter_for_a_tombstone_is_sent_once(kafka, topic, command):
    origin, dlq = topic(cleanup_policy="compact"), topic()
    write(kafka, origin, [(b"k", b"v", []), (b"k", None, [])])
    write(kafka, dlq, [(b"k", None, own(origin))])
    assert run(kafka, command.format(dlq=dlq, origin=origin)).exit_code == 0
    assert redrive(kafka, f"{dlq} {OWN}")["sent_before"] == 1
    assert values(kafka, origin) == [b"v", None, None]


def test_a_null_value_does_not_delete_a_key_that_has_a_value(kafka, topic):
    origin, dlq = topic(cleanup_policy="compact"), topic()
    kafka.produce(origin, "v", key="k")
    write(kafka, dlq, [(b"k", None, own(origin))])
    assert (redrive(kafka, f"{dlq} {OWN}")["superseded"], values(kafka, origin)) == (1, [b"v"])


# Twins


@pytest.mark.parametrize("how", ["", "--to-origin"])
@pytest.mark.parametrize("writer", ["own", "spring", "share group"])
def test_the_twin_of_a_corrected_letter_is_not_sent_but_an_equal_record_is(kafka, topic, writer, how):
    origin, dlq = topic(), topic()
    kafka.produce(origin, "broken", "broken", timestamp_ms=5)
    for offset, group in ((0, "a"), (0, "b"), (1, "a")):
        value, headers = {
            "own": ("broken", own(origin, b"0", ("partition", "0"), ("offset", str(offset)), ("by", group))),
            "spring": ("broken", spring_report(origin, 0, offset, 5, group)),
            "share group": (None, text_headers(origin, 0, offset, "__dlq.errors.")),
        }[writer]
        kafka.produce(dlq, value, headers=headers)
    assert run(kafka, f"resend {dlq} 0 0 --value good {OWN} {how}").exit_code == 0
    redrive(kafka, f"{dlq} {OWN} --purge")
    assert (sorted(values(kafka, origin)[2:]), values(kafka, dlq)) == ([b"broken", b"good"], [])


def test_an_equal_letter_that_names_no_record_is_sent_and_reported(kafka, topic):
    origin, dlq = topic(), topic()
    write(kafka, dlq, [(None, b"tick", own(origin, b"0", ("utc-offset", b"60")))] * 2)
    assert run(kafka, f"resend {dlq} 0 0 --value tock").exit_code == 0
    assert "offset 1: used as it is" in run(kafka, f"redrive {dlq} {OWN} --yes").stderr
    assert values(kafka, origin) == [b"tick", b"tock"]


# Purges


@pytest.mark.parametrize(
    ("suffix", "header", "unsent"),
    [("-x", "source", 1), (".DLQ", None, 1), ("-x", "reply-to", None), ("-errors", None, None)],
)
def test_a_purge_counts_own_letters_but_no_ordinary_records(kafka, topic, suffix, header, unsent):
    kafka.create_topic(name := (other := topic()) + suffix)
    kafka.produce(name, "v", headers=[(header, other)] if header else [("source", "web")])
    report = json.loads(run(kafka, f"topics purge {name} --dry-run -o json").stdout)
    assert report.get("unsent_letters") == unsent
