"""`barnabas redrive`: what is sent, what is reported, and continuing after an interruption."""

import os
import random
import re
import subprocess
import sys
from collections import Counter

import pytest
from confluent_kafka import Producer

from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import ClientError
from barnabas.client.groups import commit_offsets
from barnabas.operations.redrive import run as engine
from barnabas.operations.redrive.dead_letters import parse_letter
from barnabas.operations.redrive.decision import LETTER_HEADER, RECORD_HEADER
from barnabas.operations.redrive.jobs import Job, Jobs
from barnabas.operations.redrive.progress import PartitionProgress, ProgressStore, Ranges, default_group
from barnabas.operations.redrive.run import Redrive
from barnabas.protocol.compression import Codec
from barnabas.testing import KafkaCluster
from harness.waiting import wait_until
from tests.redrive.letters import client, contents, redrive, run, spring_headers, text_headers, write

SHARE, RETRY, QUARKUS = "__dlq.errors.", "kafka_original-", "dead-letter-"


def numbered(origin, numbers):
    return [(None, b"%d" % number, text_headers(origin, 0, 10**6 + number)) for number in numbers]


def values(kafka, topic):
    return [int(one.value) for one in kafka.records(topic)]


def parsed(headers, key=b"k", value=b"v"):
    return parse_letter(ConsumedRecord("dlq", 0, 0, 0, False, key, value, tuple(headers)))


@pytest.mark.parametrize(
    ("headers", "origin", "left"),
    [
        (spring_headers("a", 0x30303031, 1 << 40), ("a", 0x30303031, 1 << 40), []),
        (spring_headers("a") + spring_headers("b", 1, 2), ("b", 1, 2), spring_headers("a")),
        (spring_headers("a") + text_headers("b", 1, 2), ("b", 1, 2), spring_headers("a")),
        (
            [
                *spring_headers("a", 1, 2, RETRY),
                ("retry_topic-attempts", b""),
                *spring_headers("b", 0, 0, RETRY),
            ],
            ("a", 1, 2),
            [],
        ),
        (text_headers("a", -1, "²"), ("a", None, None), []),
        (text_headers("a>b", 1 << 31, "9" * 5000), ("", None, None), []),
        ([("kafka_dlt-original-topic", None), ("kafka_dlt-original-offset", b"1")], ("", None, None), []),
        ([("other", b"1")], ("", None, None), [("other", b"1")]),
    ],
)
def test_the_newest_headers_name_the_origin_and_are_removed(headers, origin, left):
    letter = parsed(headers)
    assert (letter[:3], list(letter.headers)) == (origin, left)


def test_the_placeholders_of_a_compacted_queue_are_not_sent():
    headers = [*text_headers("a", 1, 2, SHARE), (f"{SHARE}group", b"g")]
    assert [parsed(headers, b"g:a:1:2", value)[3:5] for value in (b"", b"v")] == [(None, None), (None, b"v")]


def test_random_headers_give_a_valid_origin_or_none():
    generator = random.Random(1)
    pool = (
        text_headers("a")
        + text_headers("b", prefix=SHARE)
        + spring_headers("c")
        + spring_headers("d", prefix=RETRY)
    )
    for _ in range(3000):
        headers = [
            (name, generator.choice([value, None, generator.randbytes(generator.choice([0, 1, 4, 8]))]))
            for name, value in generator.choices(pool, k=6)
        ]
        letter = parsed(headers)
        assert re.fullmatch(r"[\w.-]*", letter.topic)
        assert 0 <= (letter.partition or 0) < 2**31
        assert 0 <= (letter.offset or 0) < 2**63


def test_ranges_agree_with_a_set():
    generator, ranges, expected = random.Random(1), Ranges(), set()
    for _ in range(1000):
        start, stop = sorted(generator.sample(range(40), 2))
        is_added = generator.random() < 0.5
        (ranges.add if is_added else ranges.remove)("r", start, stop)
        (expected.update if is_added else expected.difference_update)(range(start, stop))
        assert {one for one in range(40) if ranges.has("r", one)} == expected
        assert len(ranges.routes.get("r", ())) == sum(one - 1 not in expected for one in expected)


@pytest.mark.extended
def test_letters_return_to_their_partitions_once(kafka, topic):
    origin, dlq, own = topic(3), topic(2), [("h", b"\xff"), ("h", None)]
    write(
        kafka, dlq, [(b"k", b"\0\xff", own + spring_headers(origin, 2)), (None, b"", text_headers(origin, 1))]
    )
    write(kafka, dlq, [(b"k", b"no such partition", text_headers(origin, 9))], 1)
    assert run(kafka, f"redrive {dlq}").exit_code == 2
    assert redrive(kafka, f"{dlq} --dry-run")["sent"] == {origin: 3}
    assert kafka.records(origin) == []
    assert redrive(kafka, dlq)["sent"] == {origin: 3}
    found = kafka.records(origin)
    assert contents(found) == [
        (1, None, b"", []),
        (2, b"k", b"\0\xff", own),
        (2, b"k", b"no such partition", []),
    ]
    assert found[0].headers == (
        (LETTER_HEADER, f"{dlq}:0:1".encode()),
        (RECORD_HEADER, f"{origin}:1:0".encode()),
    )
    assert redrive(kafka, dlq)["sent_before"] == len(kafka.records(origin)) == 3


def test_a_range_leaves_the_other_letters_for_later(kafka, topic):
    origin, dlq, other = topic(), topic(), topic()
    for number in range(6):
        kafka.produce(dlq, str(number), headers=text_headers(origin), timestamp_ms=1000 * number)
    for options in (
        "--from-offset 2 --before-offset 4",
        "--from-time 5000",
        "",
        "--again --before-time 1000",
    ):
        redrive(kafka, f"{dlq} {options}")
    assert values(kafka, origin) == [2, 3, 5, 0, 1, 4, 0]
    assert redrive(kafka, f"{dlq} --to {other}")["sent"] == {other: 6}
    assert redrive(kafka, f"{dlq} --origin {other} --again")["sent"] == redrive(kafka, dlq)["sent"] == {}


@pytest.mark.extended
def test_the_letters_of_a_missing_topic_are_reported_and_sent_once_it_exists(kafka, topic):
    origin, dlq = topic(), topic()
    write(kafka, dlq, [numbered([origin, "later"][n % 2], [n])[0] for n in range(2200)])
    write(kafka, dlq, [(None, b"", []), *(numbered(name, [0])[0] for name in ("_schemas", dlq))])
    kafka.schemas.register("any", '"int"')
    done = run(kafka, f"redrive {dlq} --yes")
    assert done.exit_code == 1
    assert len(done.stderr.splitlines()) == 1103
    for text in ("offset 1: topic later does not exist", "2200: no header", "is an internal", "topic itself"):
        assert text in done.stderr
    kafka.create_topic("later")
    assert redrive(kafka, dlq, code=1)["sent"] == {"later": 1100}
    assert (values(kafka, origin), values(kafka, "later")) == ([*range(0, 2200, 2)], [*range(1, 2200, 2)])


def test_a_null_value_is_a_tombstone_only_if_the_origin_has_one(kafka, topic):
    origin, dlq = topic(), topic()
    write(kafka, origin, [(b"a", b"kept", []), (b"b", None, []), (b"c", b"another", [])])
    write(
        kafka,
        dlq,
        [(key, None, text_headers(origin, 0, at, QUARKUS)) for at, key in enumerate([b"a", b"b", b"x"])],
    )
    write(kafka, dlq, [(b"d", None, text_headers(origin, *place)) for place in ((0, 99), (5, 0))])
    kafka.produce(dlq, None, headers=text_headers(origin, prefix=SHARE), timestamp_ms=1)
    assert redrive(kafka, dlq, code=1)["failed"] == {
        "it has no value, and the record at its origin has another key": 1,
        "it has no value, and its origin has no committed record": 2,
        "it has no value, and the record at its origin is newer than the letter": 1,
    }
    assert contents(kafka.records(origin)[3:]) == [(0, b"a", b"kept", []), (0, b"b", None, [])]


def test_large_origins_are_read_in_smaller_chunks(kafka, topic, monkeypatch):
    monkeypatch.setattr(engine, "_CHUNK_BYTES", 2000)
    origin, dlq = topic(), topic()
    write(kafka, origin, [(None, b"%01500d" % n, []) for n in range(5)])
    write(kafka, dlq, [(None, None, text_headers(origin, 0, n, SHARE)) for n in (4, 0, 2, 3, 1)])
    with client(kafka) as cluster:
        sizes = [len(one) for one in Redrive(cluster, dlq, {0: range(5)}).run(is_preview=False)]
    assert (sizes, values(kafka, origin)[5:]) == ([1] * 5, [4, 0, 2, 3, 1])
    assert redrive(kafka, dlq)["sent_before"] == 5


def test_aborted_and_open_transactions_are_not_sent(kafka, topic):
    origin, dlq = topic(), topic()
    producer = Producer(kafka.confluent_config | {"transactional.id": dlq})
    producer.init_transactions()
    for number, end in enumerate([producer.abort_transaction, producer.commit_transaction, None]):
        producer.begin_transaction()
        producer.produce(dlq, b"%d" % number, headers=text_headers(origin))
        assert producer.flush(60) == 0
        if end:
            end()
    assert redrive(kafka, dlq)["sent"] == {origin: 1}
    producer.commit_transaction()
    kafka.wait_for_records(dlq, 2)
    assert redrive(kafka, dlq)["sent"] == {origin: 1}
    assert values(kafka, origin) == [1, 2]


def test_a_refused_letter_does_not_hold_up_the_others_and_is_tried_again(kafka, topic):
    origin, dlq = topic(max_message_bytes=2000, cleanup_policy="compact"), topic()
    letters = [(b"%d" % n, b"x" * 700, text_headers(origin)) for n in range(8)]
    letters[2], letters[4] = (None, b"no key", letters[0][2]), (b"4", os.urandom(3000), letters[0][2])
    letters[6] = (b"6", b"compressible" * 9000, letters[0][2])
    write(kafka, dlq, letters, codec=Codec.GZIP)
    assert redrive(kafka, dlq, code=1)["failed"] == {
        f"{origin} refuses it: {name}": 1 for name in ("INVALID_RECORD", "MESSAGE_TOO_LARGE")
    }
    run(kafka, f"configs alter topics {origin} --set max.message.bytes=9000")
    assert redrive(kafka, dlq, code=1)["sent"] == {origin: 1}
    assert [int(one.key) for one in kafka.records(origin)] == [0, 1, 3, 5, 6, 7, 4]


@pytest.mark.extended
def test_a_failed_letter_never_counts_as_sent_however_many_fail(kafka, topic, monkeypatch):
    monkeypatch.setattr(
        "barnabas.operations.redrive.decision.CLOCK_SKEW_MS", 10**9
    )  # the origin is written last
    origin, source, dlq = topic(), topic(), topic()
    letters = [(None, b"%d" % n if n % 2 else None, text_headers(source, 0, n, QUARKUS)) for n in range(3000)]
    write(kafka, dlq, letters)
    report = redrive(kafka, f"{dlq} --to {origin}", code=1)
    assert (report["sent"], report["unrecorded"]) == ({origin: 1500}, 500)
    write(kafka, source, numbered(source, range(3000)))
    report = redrive(kafka, f"{dlq} --to {origin}")
    assert report["maybe_twice"] == [{"partition": 0, "first_offset": 2000, "last_offset": 2998}]
    assert Counter(values(kafka, origin)) == Counter(range(3000))
    assert redrive(kafka, f"{dlq} --to {origin}")["sent_before"] == 3000


@pytest.mark.extended
def test_the_most_gaps_fit_the_default_metadata_size(kafka, topic):
    dlq, progress = topic(), PartitionProgress()
    assert progress.mark_sent("a", range(10**6), random.Random(1).sample(range(10**6), 1000))
    with client(kafka) as cluster:
        ProgressStore(cluster, dlq, dlq).save(0, 0, progress)
        assert ProgressStore(cluster, dlq, dlq).load(0) == progress


def test_the_progress_of_a_deleted_topic_hides_no_letter_of_its_successor(kafka, topic):
    origin, dlq, progress = topic(), topic(), PartitionProgress()
    progress.mark_sent(origin, range(5), [])
    with client(kafka) as cluster:
        store = ProgressStore(cluster, dlq, default_group(dlq))
        kafka.delete_topic(dlq)
        kafka.create_topic(dlq)
        cluster.forget_topic(dlq)
        store.save(0, 5, progress)
    write(kafka, dlq, numbered(origin, range(3)))
    assert redrive(kafka, dlq)["sent"] == {origin: 3}


def test_a_topic_that_is_recreated_during_the_question_is_not_sent(kafka, topic, monkeypatch):
    origin, dlq = topic(), topic()

    def confirm(*_, **__):
        kafka.delete_topic(dlq)
        kafka.create_topic(dlq)
        write(kafka, dlq, numbered(origin, [1]))
        return True

    write(kafka, dlq, numbered(origin, [0]))
    monkeypatch.setattr("click.testing._NamedTextIOWrapper.isatty", lambda _: True)
    monkeypatch.setattr("click.confirm", confirm)
    assert "recreated since the preview" in run(kafka, f"redrive {dlq}").stderr
    assert values(kafka, origin) == []


@pytest.mark.extended
def test_the_progress_of_many_origins_fits_or_is_refused_before_sending(kafka, topic):
    other, dlq = topic(), topic()
    names = [f"shop.{random.Random(number).randbytes(4).hex()}.events.v1" for number in range(1000)]
    write(kafka, dlq, [numbered(name, [n])[0] for n, name in enumerate(names[:150] * 8 + names)])
    assert redrive(kafka, f"{dlq} --to {other} --before-offset 1200")["sent"] == {other: 1200}
    assert "raise offset.metadata.max.bytes" in run(kafka, f"redrive {dlq} --to {other} --yes").stderr
    report = redrive(kafka, f"{dlq} --to {other} --dry-run")
    assert (report["sent_before"], report["maybe_twice"]) == (len(kafka.records(other)), [])


def test_a_consoles_job_is_its_owners_and_stops_with_the_session(kafka, topic, monkeypatch):
    monkeypatch.setattr(engine, "CHUNK_LETTERS", 2)
    origin, dlq, jobs, job = topic(), topic(), Jobs(), Job("ann", 6)
    write(kafka, dlq, numbered(origin, range(6)))
    jobs.add(dlq, job)
    assert (jobs.find(dlq, "ann"), jobs.find(dlq, "")) == (job, None)
    with pytest.raises(ClientError, match="already running"):
        jobs.add(dlq, Job("", 6))
    job.run(cluster := client(kafka), Redrive(cluster, dlq, {0: range(6)}), lambda: False)
    assert (job.state, job.in_flight, values(kafka, origin)) == ("stopped", None, [0, 1])


def test_letters_that_come_straight_back_wait_for_the_next_redrive(kafka, topic, monkeypatch):
    monkeypatch.setattr(engine, "CHUNK_LETTERS", 2)
    origin, dlq = topic(), topic()
    write(kafka, dlq, numbered(origin, range(4)))
    with client(kafka) as cluster:
        for _ in Redrive(cluster, dlq, {0: range(4)}).run(is_preview=False):
            back = kafka.records(origin)[-2:]
            write(
                kafka,
                dlq,
                [(None, one.value, [*one.headers, *text_headers(origin, 0, one.offset)]) for one in back],
            )
    assert redrive(kafka, dlq)["returned"] == 4
    assert [len(one.headers) for one in kafka.records(origin)] == [2] * 8
    assert [one.headers[1] for one in kafka.records(origin)[4:]] == [
        one.headers[1] for one in kafka.records(origin)[:4]
    ]


def test_a_second_redrive_stops_the_first(kafka, topic, monkeypatch):
    monkeypatch.setattr(engine, "CHUNK_LETTERS", 2)
    origin, dlq = topic(), topic()
    write(kafka, dlq, numbered(origin, range(6)))
    with client(kafka) as cluster:
        first = Redrive(cluster, dlq, {0: range(6)}).run(is_preview=False)
        next(first)
        redrive(kafka, dlq)
        with pytest.raises(ClientError, match="another redrive"):
            next(first)
    assert values(kafka, origin) == [*range(6)]


def test_a_failure_names_what_may_be_sent_twice_and_again_can_be_continued(kafka, topic):
    origin, dlq = topic(), topic()
    write(kafka, dlq, numbered(origin, range(3)))
    redrive(kafka, dlq)
    with kafka.faults.error("Produce", "UNKNOWN_SERVER_ERROR", topic=origin):
        done = run(kafka, f"redrive {dlq} --yes --again")
    assert done.exit_code == 1
    assert "repeat the command without --again" in done.stderr
    assert "offsets 0 to 2 may be sent twice" in done.stderr
    with client(kafka) as cluster:
        assert Redrive(cluster, dlq, {0: range(1, 9)}).unsure_spans() == [(0, range(1, 3))]
    assert redrive(kafka, dlq)["maybe_twice"] == [{"partition": 0, "first_offset": 0, "last_offset": 2}]
    assert redrive(kafka, f"{dlq} --again --dry-run")["maybe_twice"] == []


def test_a_lost_response_causes_no_duplicate(kafka, topic):
    origin, dlq = topic(), topic()
    write(kafka, dlq, numbered(origin, range(3)))
    with kafka.faults.drop_response("Produce", topic=origin, times=1) as rule:
        redrive(kafka, dlq)
        assert rule.hits == 1
    assert values(kafka, origin) == [0, 1, 2]


def test_an_applications_group_is_not_overwritten_and_a_recreated_topic_starts_afresh(kafka, topic):
    origin, dlq = topic(), topic()
    for _ in range(2):
        write(kafka, dlq, numbered(origin, [0]))
        with client(kafka) as cluster:
            commit_offsets(cluster, "application", {(dlq, 0): 0})
        assert "no redrive committed" in run(kafka, f"redrive {dlq} --yes -g application").stderr
        assert redrive(kafka, dlq)["sent"] == {origin: 1}
        kafka.delete_topic(dlq)
        kafka.create_topic(dlq)


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("is_readable", [True, False])
def test_after_kill_9_only_announced_letters_arrive_twice(kafka, topic, is_readable):
    origin, dlq, count = topic(), topic(), 100_000
    write(kafka, dlq, numbered(origin, range(count)))
    redrive(kafka, f"{dlq} --before-offset 1200")
    command = [sys.executable, "-m", "barnabas", "redrive", dlq, "--yes", "-b", kafka.bootstrap_servers]
    with kafka.faults.drop_response("Produce", topic=origin), subprocess.Popen(command) as process:
        try:
            kafka.wait_for_records(origin, 1201, timeout=120)
        finally:
            process.kill()
    if is_readable:
        assert redrive(kafka, dlq)["maybe_twice"] == []
        assert values(kafka, origin) == [*range(count)]
        return
    with kafka.faults.error("Fetch", "TOPIC_AUTHORIZATION_FAILED", topic=origin):
        [twice] = redrive(kafka, f"{dlq} --dry-run")["maybe_twice"]
        assert redrive(kafka, dlq)["maybe_twice"] == [twice]
    announced = range(twice["first_offset"], twice["last_offset"] + 1)
    assert announced == range(1200, 2000)
    assert Counter(values(kafka, origin)) == Counter([*range(count), *announced])


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_redrive_survives_the_death_of_a_leader():
    with KafkaCluster(topics={"origin": 1, "dlq": 1}) as kafka:
        write(kafka, "dlq", numbered("origin", range(5000)))
        with client(kafka) as cluster:
            for number, _ in enumerate(Redrive(cluster, "dlq", {0: range(5000)}).run(is_preview=False)):
                if number == 1:
                    kafka.leader("origin").kill()
        wait_until(lambda: values(kafka, "origin") == [*range(5000)], "each letter once")
        assert run(kafka, "topics purge dlq --confirm dlq").exit_code == 0
        assert kafka.records("dlq") == []
