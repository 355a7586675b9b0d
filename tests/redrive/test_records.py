"""A redrive sends the record that failed, once, and says what differs from its letters."""

import json
import time

import pytest

from barnabas.base.uuids import uuid_text
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import ClientError
from barnabas.client.groups import commit_offsets
from barnabas.client.selection import read_record
from barnabas.operations.redrive import newest_values, origins
from barnabas.operations.redrive import run as engine
from barnabas.operations.redrive.dead_letters import parse_letter
from barnabas.testing import KafkaCluster
from harness.console import Visitor
from harness.waiting import wait_until
from tests.redrive.letters import (
    client,
    contents,
    redrive,
    run,
    spring_headers,
    spring_report,
    text_headers,
    write,
)

SHARE, OWN = "__dlq.errors.", [("trace", b"1")]
PROGRESS_OF_0_6_0 = (
    '{"writer":"db357cbd","topic_id":"%s","sent":{"payments":[0,3],"orders":[0,3],"orders>orders":[4,1],'
    '"payments>other":[0,2],"orders>other":[0,2]},"unsure":{"orders":[6,1]}}'
)
"""What release 0.6.0 committed after three partial redrives and a failed one."""


def values(kafka, topic):
    return [one.value for one in kafka.records(topic)]


def quarkus(topic, partition, offset):
    errors = {
        "exception-class-name": b"a.Outer",
        "reason": b"x",
        "cause-class-name": b"a.Root",
        "cause": b"why",
    }
    return [(f"dead-letter-{name}", one) for name, one in errors.items()] + text_headers(
        topic, partition, offset, "dead-letter-"
    )


STREAMS = [("__streams.errors.exception", b"a.Root"), ("__streams.errors.message", b"why")]
URL = [("x-original-url", b"/cart")]
CLOUD = [
    ("x-exception-fqcn", b"a.Outer"),
    ("x-exception-stacktrace", b"a.Outer\nCaused by: a.Root: why\r\n\tat x"),
]


@pytest.mark.parametrize(
    ("headers", "left"),
    [
        (OWN + STREAMS + text_headers("a", 1, 2, "__streams.errors."), OWN),
        (OWN + spring_headers("a", 1, 2, "x-original-") + CLOUD, OWN),
        (URL + spring_headers("a", 1, 2, "x-original-") + CLOUD, URL),
        (quarkus("a", 1, 2) + OWN + [("deserialization-failure-data", b"v")], OWN),
        (quarkus("a", 1, 2) + quarkus("older", 0, 0) + OWN, quarkus("older", 0, 0) + OWN),
        (
            [
                (name.replace("dead-letter", "delayed-retry"), data)
                for name, data in quarkus("a_retry_1", 0, 0)
            ]
            + [*text_headers("a", 1, 2, "delayed-retry-"), *OWN, ("delayed-retry-count", b"1")],
            OWN,
        ),
        (OWN + spring_report("a", 1, 2, 5, "g", "a.Root: why"), OWN),
    ],
)
def test_each_writers_origin_and_root_cause_are_read(headers, left):
    letter = parse_letter(ConsumedRecord("dlq", 0, 0, 0, False, b"k", b"v", tuple(headers)))
    assert (letter[:3], letter.error, list(letter.headers)) == (("a", 1, 2), "a.Root: why", left)


@pytest.mark.extended
def test_either_version_of_a_record_can_be_sent(kafka, topic, monkeypatch):
    origin, dlq = topic(), topic()
    kafka.produce(origin, "whole", key="k", headers=OWN, timestamp_ms=5)
    write(kafka, dlq, [(b'"k"', b"part", [("__TypeId__", b"[B"), *spring_report(origin, 0, 0, 5, "g")])])
    assert "Different from the record" in run(kafka, f"redrive {dlq} --dry-run").stdout
    assert "warning: Different from the record" in run(kafka, f"redrive {dlq} --yes -o json").stderr
    assert redrive(kafka, f"{dlq} --again --prefer origin")["restored"] == 1
    monkeypatch.setattr("click.testing._NamedTextIOWrapper.isatty", lambda _: True)
    assert run(kafka, f"redrive {dlq} --again", text="\ny\n").exit_code == 0
    assert contents(kafka.records(origin)[1:]) == [
        (0, b'"k"', b"part", [("__TypeId__", b"[B")]),
        *[(0, b"k", b"whole", OWN)] * 2,
    ]


@pytest.mark.extended
def test_the_same_bytes_are_sent_once_across_groups_partitions_and_redrives(kafka, topic):
    origin, dlq = topic(), topic(2)

    def report(group, value, partition=0, timestamp_ms=5):
        write(kafka, dlq, [(b"k", value, spring_report(origin, 0, 77, timestamp_ms, group))], partition)

    report("a", b"as a has it")
    report("b", b"as b has it")
    report("like a", b"as a has it")
    assert redrive(kafka, dlq)["same_record"] == 1
    report("late", b"as b has it", 1)
    report("a", b"as a has it", 1)
    assert (redrive(kafka, dlq)["same_record"], redrive(kafka, dlq)["sent_before"]) == (2, 5)
    report("b", b"corrected")
    report("c", b"as a has it", timestamp_ms=6)  # of a recreated origin
    assert redrive(kafka, dlq)["same_record"] == 0
    assert values(kafka, origin) == [b"as a has it", b"as b has it", b"corrected", b"as a has it"]


@pytest.mark.extended
def test_a_second_letter_does_not_count_as_sent_if_the_first_is_refused(kafka, topic):
    origin, dlq = topic(cleanup_policy="compact"), topic()
    write(kafka, dlq, [(None, b"no key", spring_report(origin, 0, 77, 5, group)) for group in "ab"])
    for _ in range(2):
        assert redrive(kafka, dlq, code=1)["failed"] == {f"{origin} refuses it: INVALID_RECORD": 2}


def test_share_groups_report_one_record_until_its_topic_is_recreated(kafka, topic):
    origin, dlq = topic(), topic()
    headers = text_headers(origin, prefix=SHARE)
    kafka.produce(origin, "old", timestamp_ms=1000)
    kafka.produce(dlq, None, "old", headers=headers, timestamp_ms=9000)
    assert redrive(kafka, dlq)["same_record"] == 1
    kafka.delete_topic(origin)
    kafka.create_topic(origin)
    kafka.produce(origin, "new", timestamp_ms=20_000)
    kafka.produce(dlq, None, headers=headers, timestamp_ms=30_000)
    for _ in range(2):
        report = redrive(kafka, f"{dlq} --purge", code=1)
        assert report["failed"] == {"it has no value, and its origin was recreated": 1}
        assert (report["purged"], values(kafka, origin)) == ([], [b"new", b"old", b"new"])


def test_a_producers_clock_may_be_as_far_ahead_as_the_origin_accepts(kafka, topic):
    origin, dlq, now_ms = topic(message_timestamp_after_max_ms=3_600_000), topic(), int(time.time() * 1000)
    kafka.produce(origin, "a", "b", timestamp_ms=now_ms + 600_000)
    for offset, age_ms in enumerate((0, 3_600_000)):
        kafka.produce(dlq, None, headers=text_headers(origin, 0, offset, SHARE), timestamp_ms=now_ms - age_ms)
    report = redrive(kafka, dlq, code=1)
    assert (report["newer_origin"], values(kafka, origin)[2:]) == (1, [b"a"])


def test_choosing_a_topic_does_not_repeat_what_was_sent_there(kafka, topic):
    origin, other, dlq = topic(), topic(), topic()
    write(kafka, dlq, [(None, name.encode(), text_headers(name, 0, 77)) for name in (origin, other)])
    write(kafka, dlq, [(None, b"lost", [])])
    redrive(kafka, dlq, code=1)
    report = redrive(kafka, f"{dlq} --to {origin} --dry-run")
    assert (report["sent"], report["sent_before"], report["sent_elsewhere"]) == ({origin: 2}, 1, 1)
    redrive(kafka, f"{dlq} --to {origin} --origin ?")
    assert values(kafka, origin) == [origin.encode(), b"lost"]


@pytest.mark.extended
def test_an_old_letter_does_not_overwrite_a_compacted_origin_unasked(kafka, topic, monkeypatch):
    origin, dlq = topic(cleanup_policy="compact"), topic()
    failed = [(key, b"old", []) for key in (b"changed", b"deleted", b"current")]
    write(kafka, origin, [*failed, (b"changed", b"new", []), (b"deleted", None, [])])
    write(kafka, dlq, [(key, value, text_headers(origin, 0, n)) for n, (key, value, _) in enumerate(failed)])
    assert "see --superseded" in run(kafka, f"resend {dlq} 0 0 --to-origin").stderr
    assert "Replacing a newer value" in Visitor(kafka.console_url)(f"/resend?topic={dlq}&home=origin")[1]
    done = run(kafka, f"redrive {dlq} --yes")
    assert (done.exit_code, done.stderr.count("its key has changed")) == (0, 2)
    assert [one.key for one in kafka.records(origin)[5:]] == [b"current"]
    assert redrive(kafka, f"{dlq} --superseded")["overwrites"] == 2
    monkeypatch.setattr(origins, "PAUSE_RECORDS", 1)
    with client(kafka) as cluster:
        assert next(engine.Redrive(cluster, dlq, {0: range(1)}, again=True).run(is_preview=True)) == []
        with pytest.raises(ClientError, match="too long"):
            engine.prepare_letter(cluster, read_record(cluster, dlq, 0, 0), -1)


@pytest.mark.slow
def test_a_key_stays_deleted_after_compaction_has_removed_its_tombstone(kafka, topic):
    config = {"delete_retention_ms": 0, "segment_ms": 1, "min_cleanable_dirty_ratio": 0}
    origin, dlq = topic(cleanup_policy="compact", **config), topic()
    write(kafka, origin, [(b"first", b"v", []), (b"k", b"old", []), (b"k", None, [])])
    write(kafka, dlq, [(b"k", b"old", text_headers(origin, 0, 1))])

    def is_removed():
        kafka.produce(origin, "v", key="other")
        return b"k" not in [one.key for one in kafka.records(origin)]

    wait_until(is_removed, "compaction", 100)
    assert redrive(kafka, dlq)["superseded"] == 1


@pytest.mark.extended
def test_selecting_by_exception_leaves_the_others_however_they_alternate(kafka, topic):
    origin, dlq, name = topic(), topic(), "__connect.errors.exception.class.name"
    letters = [
        (None, b"%d" % n, [*text_headers(origin, 0, 9999 + n), (name, b"a.E%d" % (n % 2))])
        for n in range(2400)
    ]
    write(kafka, dlq, letters)
    assert redrive(kafka, f"{dlq} --dry-run")["exceptions"] == {"a.E0": 1200, "a.E1": 1200}
    assert redrive(kafka, f"{dlq} --exception E1")["sent"] == {origin: 1200}
    assert redrive(kafka, f"{dlq} --exception a.E1")["sent_before"] == 1200
    assert "cannot be selected" in run(kafka, f"redrive {dlq} --exception E1 --again --yes").stderr
    redrive(kafka, dlq)
    assert list(map(int, values(kafka, origin))) == [*range(1, 2400, 2), *range(0, 2400, 2)]


@pytest.mark.extended
def test_a_resent_letter_lands_in_its_partition_and_counts_as_sent(kafka, topic):
    origin, dlq, get = topic(5), topic(), Visitor(kafka.console_url)
    reports = [spring_report(origin, 4, offset, 5, group) for offset, group in ((7, "a"), (7, "b"), (8, "a"))]
    write(kafka, dlq, [(b"k", b"bad", OWN + one) for one in reports])
    page = get(f"/record?topic={dlq}")[1]
    assert all(text in page for text in ("Not sent", "<pre>7</pre>", "Caused by: java.io.IOException"))
    assert run(kafka, f"resend {dlq} 0 0 --to-origin --value good").exit_code == 0
    assert run(kafka, f"resend {dlq} 0 2 --to {origin}").exit_code == 0
    assert "sent before" in run(kafka, f"resend {dlq} 0 0 --to-origin --dry-run").stderr
    assert f"Sent to {origin}" in get(f"/record?topic={dlq}")[1]
    assert "by another letter" in get(f"/record?topic={dlq}&offset=1")[1]  # the twin of the corrected one
    assert redrive(kafka, f"{dlq} --dry-run")["sent"] == {}
    assert contents(kafka.records(origin)) == [(4, b"k", b"good", OWN), (4, b"k", b"bad", OWN + reports[2])]
    write(kafka, dlq, [(None, None, text_headers(origin, 0, 99, SHARE))])
    assert run(kafka, f"resend {dlq} 0 3 --to {origin}").exit_code == 0
    assert "Not sent" in get(f"/record?topic={dlq}&offset=3")[1]
    write(kafka, dlq, [(b"k", b"good", OWN + spring_report(origin, 4, 7, 5, "c"))])
    assert "by another letter" in get(f"/record?topic={dlq}&offset=4")[1]
    assert "no header names" in run(kafka, f"resend {origin} 4 0 --to-origin").stderr


def test_the_progress_of_release_0_6_0_counts(kafka):
    for name in ("orders", "payments", "other", "dlt"):
        kafka.create_topic(name)
    order = [*range(8), 0]  # the last letter is a second one about the first record
    write(
        kafka,
        "dlt",
        [(None, b"%d" % n, text_headers(["orders", "payments"][n % 2], 0, 100 + n)) for n in order],
    )
    with client(kafka) as cluster:
        metadata = PROGRESS_OF_0_6_0 % uuid_text(cluster.topic("dlt").topic_id)
        commit_offsets(cluster, "barnabas-redrive-dlt", {("dlt", 0): 6}, metadata=metadata)
    write(kafka, "orders", [(None, b"0", [(engine.LETTER_HEADER, b"dlt:0:0")])])
    assert redrive(kafka, "dlt --to other --dry-run")["sent_before"] == 2
    report = redrive(kafka, "dlt")
    assert json.dumps(report["maybe_twice"]) == '[{"partition": 0, "first_offset": 6, "last_offset": 6}]'
    assert (values(kafka, "orders"), values(kafka, "payments")) == ([b"0", b"6"], [b"3", b"5", b"7"])


def test_the_progress_of_release_0_6_0_covers_the_letters_that_it_took_for_each_origin(kafka, topic):
    origin, other, dlq = topic(), topic(), topic()
    headers = [
        text_headers(origin, 0, 100 + n, f"__{name}.errors.")
        for n, name in enumerate(["streams", "connect"] * 2)
    ]
    write(kafka, dlq, [(None, b"%d" % n, one) for n, one in enumerate(headers)])
    with client(kafka) as cluster:  # it refused letter 0, and sent letter 2 only with --to
        sent = {origin: [0, 4], f">{origin}": [2, 1]}
        progress = {"topic_id": uuid_text(cluster.topic(dlq).topic_id), "sent": sent, "unsure": {}}
        commit_offsets(cluster, f"barnabas-redrive-{dlq}", {(dlq, 0): 4}, metadata=json.dumps(progress))
    assert redrive(kafka, f"{dlq} --to {other} --origin ?")["sent"] == {}
    assert [redrive(kafka, dlq)["sent_before"] for _ in range(2)] == [3, 4]
    assert values(kafka, origin) == [b"0"]


def test_the_reason_for_a_letter_without_an_origin_keeps_its_key_in_json(kafka, topic):
    kafka.produce(dlq := topic(), "v")
    assert redrive(kafka, dlq, code=1)["failed"] == {
        "no header names its origin; choose a topic to send it to": 1
    }
    assert "? as the origin" in run(kafka, f"redrive {dlq} --dry-run").stdout


def test_an_unreadable_origin_stops_only_a_redrive_that_needs_it(kafka, topic, monkeypatch):
    monkeypatch.setattr(engine, "CHUNK_LETTERS", 1)
    origin, other, dlq = topic(), topic(), topic()
    kafka.produce(origin, "a", "b")
    write(
        kafka, dlq, [(None, one, text_headers(origin, 0, n % 2)) for n, one in enumerate([b"a", b"b", None])]
    )
    with kafka.faults.error("Fetch", "UNKNOWN_SERVER_ERROR", topic=origin) as rule:
        done = run(kafka, f"redrive {dlq} --to {other} --before-offset 2 --yes")
        assert (done.exit_code, rule.hits, "origin is unavailable: 2" in done.stderr) == (0, 1, True)
        for options in (f"--to {other}", "--prefer origin"):
            assert "UNKNOWN_SERVER_ERROR" in run(kafka, f"redrive {dlq} {options} --yes").stderr
    assert values(kafka, other) == values(kafka, origin) == [b"a", b"b"]


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_letters_go_to_another_topic_without_waiting_for_their_origins_leader():
    with KafkaCluster(topics={"dlq": 1, "other": 1}) as kafka:
        assert run(kafka, "topics create origin --replication-factor 1").exit_code == 0
        write(kafka, "dlq", [(None, b"v", text_headers("origin"))])
        assert redrive(kafka, "dlq --to other --dry-run")["uncompared"] == 0
        kafka.leader("origin").stop()
        assert redrive(kafka, "dlq --to other --timeout 9999")["uncompared"] == 1
        assert values(kafka, "other") == [b"v"]


@pytest.mark.parametrize("keys_max", [2, 100])
def test_a_compacted_origin_is_scanned_once_if_its_keys_fit(kafka, topic, monkeypatch, keys_max):
    monkeypatch.setattr(engine, "CHUNK_LETTERS", 1)
    monkeypatch.setattr(origins, "PAUSE_RECORDS", 1)
    monkeypatch.setattr(newest_values, "_KEYS_MAX", keys_max)
    origin, dlq = topic(cleanup_policy="compact"), topic()
    write(kafka, origin, [*((b"%d" % n, b"old", []) for n in range(6)), (b"0", None, []), (b"4", b"new", [])])
    write(kafka, dlq, [(b"%d" % n, b"old", text_headers(origin, 0, n)) for n in (3, 4, 0, 1, 5)])
    chunks = []
    with client(kafka) as cluster:
        for items in engine.Redrive(cluster, dlq, {0: range(5)}).run(is_preview=True):
            chunks.append(items)
            if items and items[0].letter.offset == 1:
                kafka.produce(origin, "meanwhile", key="5")
    assert [one.letter.offset for items in chunks for one in items if not one.is_sent] == [4, 0, 5]
    assert (chunks.count([]) == 9) == (keys_max == 100)  # a pause for each record that is read
