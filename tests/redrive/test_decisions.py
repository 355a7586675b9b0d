"""A letter counts as sent only if its bytes are in the destination, and only then is it purged."""

import json

import pytest
from confluent_kafka import Producer

from barnabas.base.uuids import uuid_text
from barnabas.client.admin import create_partitions
from barnabas.client.groups import commit_offsets
from barnabas.operations.redrive.decision import LETTER_HEADER
from barnabas.operations.redrive.resend import Sender
from harness.console import Visitor
from tests.redrive.letters import (
    client,
    contents,
    form_of,
    redrive,
    redrive_in_console,
    run,
    spring_report,
    store_progress,
    text_headers,
    values,
    write,
)

QUARKUS, OWN = "dead-letter-", [("trace", b"1")]


@pytest.mark.extended
@pytest.mark.parametrize("is_quarkus", [False, True])
@pytest.mark.parametrize(
    ("runs", "sent"),
    [
        (["letter"], [b"a", b"b"]),
        (["origin"], [b"whole"]),
        (["origin --before-offset 1", "origin"], [b"whole"]),
        (["letter --before-offset 1", "origin"], [b"a", b"whole"]),
    ],
)
def test_duplicates_are_judged_by_what_is_sent(kafka, topic, is_quarkus, runs, sent):
    origin, dlq = topic(), topic()
    kafka.produce(origin, "whole", timestamp_ms=5)
    for group in "ab":
        headers = (
            text_headers(origin, prefix=QUARKUS) if is_quarkus else spring_report(origin, 0, 0, 5, group)
        )
        kafka.produce(dlq, group, headers=headers)
    for options in runs:
        preview = redrive(kafka, f"{dlq} --prefer {options} --dry-run")
        assert redrive(kafka, f"{dlq} --prefer {options}") == preview | {"dry_run": False}
    assert values(kafka, origin)[1:] == ([b"a", b"b"] if is_quarkus else sent)  # it has no timestamp


@pytest.mark.extended
@pytest.mark.parametrize("writer", ["spring", QUARKUS, "__connect.errors.", "__dlq.errors."])
def test_the_consoles_defaults_send_a_correction(kafka, topic, writer):
    origin, dlq, get = topic(), topic(), Visitor(kafka.console_url)
    kafka.produce(origin, "broken", key="k", headers=OWN, timestamp_ms=5)
    report = (
        spring_report(origin, 0, 0, 5, "g") if writer == "spring" else text_headers(origin, prefix=writer)
    )
    write(kafka, dlq, [(None, None, report) if "dlq" in writer else (b"k", b"broken", OWN + report)])
    path = f"/resend?topic={dlq}"
    assert get(path, form_of(get, path) | {"value": "good", "value_format": "text"})[0] == 303
    redrive_in_console(get, dlq)
    assert contents(kafka.records(origin)[1:]) == [(0, b"k", b"good", OWN)]


@pytest.mark.extended
def test_a_correction_by_another_producer_and_an_edit_to_a_tombstone_are_sent(kafka, topic):
    origin, dlq = topic(), topic()
    kafka.produce(origin, "broken", timestamp_ms=5)
    kafka.produce(dlq, "broken", "good", headers=spring_report(origin, 0, 0, 5, "g"))
    run(kafka, f"resend {dlq} 0 0 --tombstone")
    assert redrive(kafka, f"{dlq} --prefer origin")["edited"] == 2
    assert values(kafka, origin)[1:] == [b"good", None]


@pytest.mark.parametrize("timestamp_ms", [4, 7])
def test_a_shifted_offset_does_not_send_another_record(kafka, topic, timestamp_ms):
    origin, dlq = topic(), topic()
    kafka.produce(origin, '{"payment":7}', timestamp_ms=7)
    for headers in (
        text_headers(origin),
        text_headers(origin, prefix=QUARKUS),
        spring_report(origin, 0, 0, timestamp_ms, "g"),
    ):
        kafka.produce(dlq, '{"payment":4}', headers=headers, timestamp_ms=timestamp_ms)
    kafka.produce(dlq, None, headers=text_headers(origin), timestamp_ms=4)
    report = redrive(kafka, f"{dlq} --prefer origin", code=1)
    assert report["failed"] == {"it has no value, and the record at its origin has another time": 1}
    assert (report["contradicted"], report["same_record"]) == (1, 2)
    assert values(kafka, origin)[1:] == [b'{"payment":4}']


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(
    "where", ["in a transaction", "after a transaction", "added partition", "lower offset"]
)
def test_a_newer_value_is_found_wherever_it_is(kafka, topic, where):
    origin, dlq = topic(cleanup_policy="compact"), topic()
    for offset, key in enumerate(["k", "current"], 50 if where == "lower offset" else 0):
        kafka.produce(origin, "old", key=key, timestamp_ms=5)
        kafka.produce(dlq, "old", key=key, headers=text_headers(origin, 0, offset), timestamp_ms=5)
    with client(kafka) as cluster:
        create_partitions(cluster, origin, 2)
    kafka.produce(origin, "older", key="current", partition=1, timestamp_ms=4)
    if "transaction" in where:
        producer = Producer(kafka.confluent_config | {"transactional.id": dlq})
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce(origin, "new", "k" if where == "in a transaction" else "other", partition=0)
        assert producer.flush(60) == 0
    if where != "in a transaction":
        kafka.produce(origin, "new", key="k", partition=int(where == "added partition"))
    page = redrive_in_console(Visitor(kafka.console_url), dlq)
    assert ("1 sent" in page, page.count("its key has changed")) == (True, 1)
    assert "offset 0: left out" in run(kafka, f"redrive {dlq} --yes").stderr


@pytest.mark.extended
def test_more_superseded_letters_than_gaps_cause_no_repeats(kafka, topic):
    origin, dlq, keys = topic(cleanup_policy="compact"), topic(), [b"%d" % n for n in range(6000)]
    write(kafka, origin, [(key, b"old", []) for key in keys])
    write(kafka, origin, [(key, b"new", []) for key in keys if int(key) % 5 in (1, 3)])
    write(kafka, dlq, [(key, b"old", text_headers(origin, 0, int(key))) for key in keys])
    assert redrive(kafka, dlq)["sent"] == {origin: 3600}
    report = redrive(kafka, dlq)
    assert (report["sent"], report["sent_before"], report["superseded"]) == ({}, 3600, 2400)
    assert redrive(kafka, f"{dlq} --superseded --purge")["sent"] == {origin: 2400}
    assert kafka.records(dlq) == []


def test_a_purge_keeps_unsent_letters_or_counts_them(kafka, topic, monkeypatch):
    origin, trial, dlq, send = topic(), topic(), topic(), Sender.send

    def fail(cause):
        kafka.produce(dlq, cause, headers=spring_report(origin, 0, ord(cause), 5, "g", cause))

    for cause in "ABC":
        fail(cause)
    assert "No letter has the chosen" in run(kafka, f"redrive {dlq} --yes --purge --exception Typo").stderr
    assert "not sent to their origin: 3." in run(kafka, f"topics purge {dlq} --dry-run").stderr
    redrive(kafka, f"{dlq} --to {trial}")
    assert (
        "keeps its letters from offset 0" in run(kafka, f"redrive {dlq} --yes --purge --exception C").stdout
    )
    for options in ("--dry-run", ""):
        report = redrive(kafka, f"{dlq} --purge --exception A {options}")
        assert report["purged"] == [{"partition": 0, "first_offset": 0, "last_offset": 0}]
    assert "not sent to their origin: 1." in Visitor(kafka.console_url)(f"/purge?topic={dlq}")[1]
    monkeypatch.setattr(Sender, "send", lambda *arguments: fail("D") or send(*arguments))
    redrive(kafka, f"{dlq} --purge")
    assert (values(kafka, origin), values(kafka, dlq)) == ([b"C", b"A", b"B"], [b"D"])
    assert run(kafka, f"topics purge {origin} --dry-run").stderr == ""


def test_the_progress_of_release_0_7_0_covers_only_the_writers_that_it_knew(kafka, topic):
    origin, dlq = topic(), topic()
    for number, prefix in enumerate(
        ["delayed-retry-", QUARKUS, "delayed-retry-", "__connect.errors.", QUARKUS]
    ):
        kafka.produce(dlq, str(number), headers=text_headers(origin, 0, 100 + number, prefix))
    with client(kafka) as cluster:  # it refused letter 0, sent 2 with --to, and 0.6.0 had sent 3
        sent = {origin: [0, 3], f">{origin}": [2, 1], f"~{origin}": [3, 2]}
        progress = {
            "version": 2,
            "topic_id": uuid_text(cluster.topic(dlq).topic_id),
            "sent": sent,
            "unsure": {},
        }
        commit_offsets(cluster, f"barnabas-redrive-{dlq}", {(dlq, 0): 3}, metadata=json.dumps(progress))
    assert [redrive(kafka, dlq)["sent_before"] for _ in range(2)] == [3, 5]
    assert values(kafka, origin) == [b"0", b"4"]


@pytest.mark.parametrize("version", [1, 2, 3])
def test_a_purge_keeps_what_an_earlier_release_may_have_marked_without_sending(kafka, topic, version):
    origin, dlq = topic(), topic()
    for group in "abc":
        kafka.produce(dlq, group, headers=spring_report(origin, 0, 50, 5, group))
    with client(kafka) as cluster:  # 0.6.0 sent a and b, but 0.7.0 only a
        topic_id = uuid_text(cluster.topic(dlq).topic_id)
        progress = {"version": version, "topic_id": topic_id, "sent": {origin: [0, 2]}, "unsure": {}}
        commit_offsets(cluster, f"barnabas-redrive-{dlq}", {(dlq, 0): 2}, metadata=json.dumps(progress))
    output = run(kafka, f"redrive {dlq} --yes --purge").stdout
    assert values(kafka, origin) == [b"c"]
    assert values(kafka, dlq) == [b"a", b"b", b"c"]
    assert "from offset 0 on, as the progress has no topic id" in output
    assert "may not have been sent: 2." in run(kafka, f"topics purge {dlq} --dry-run").stderr
    assert redrive(kafka, f"{dlq} --again --purge")["sent"] == {origin: 3}
    assert values(kafka, dlq) == []


def test_a_purge_keeps_a_letter_without_an_origin_after_a_trial(kafka, topic):
    trial, real, dlq = topic(), topic(), topic()
    kafka.produce(dlq, "a")
    redrive(kafka, f"{dlq} --to {trial}")
    assert redrive(kafka, f"{dlq} --purge", code=1)["purged"] == []
    redrive(kafka, f"{dlq} --origin ? --to {real} --purge")
    assert (values(kafka, real), values(kafka, dlq)) == ([b"a"], [])


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("sender", ["command", "console", "resend"])
def test_an_unconfirmed_record_replaces_no_part_of_a_letter(kafka, topic, sender):
    origin, dlq = topic(), topic()
    kafka.produce(origin, "payment 3", "payment 7", "tick")
    letters = [(b"payment 3", []), (b"payment 4", []), (b"tick", OWN)]
    for offset, (value, headers) in enumerate(letters):
        kafka.produce(dlq, value, headers=text_headers(origin, 0, offset, QUARKUS) + headers)
    preview = run(kafka, f"redrive {dlq} --prefer origin --dry-run -o json")
    if sender == "console":
        redrive_in_console(Visitor(kafka.console_url), dlq)
    elif sender == "resend":
        for offset in range(3):
            run(kafka, f"resend {dlq} 0 {offset} --to-origin")
    for _ in range(2):
        redrive(kafka, f"{dlq} --prefer origin --purge")
    assert contents(kafka.records(origin)[3:]) == [(0, None, *letter) for letter in letters]
    assert values(kafka, dlq) == []
    assert json.loads(preview.stdout)["unverified"] == preview.stderr.count("used as it is") == 2


def test_an_unconfirmed_record_that_release_0_8_0_sent_before_it_died_is_no_copy(kafka, topic):
    origin, dlq = topic(), topic()
    for offset, (value, sent) in enumerate([("payment 3", "payment 3"), ("payment 4", "payment 7")]):
        kafka.produce(dlq, value, headers=text_headers(origin, 0, 50 + offset, QUARKUS))
        kafka.produce(origin, sent, headers=[(LETTER_HEADER, f"{dlq}:0:{offset}")])
    store_progress(kafka, dlq, version=3, unsure={origin: [0, 2]}, since_ms=1)
    redrive(kafka, f"{dlq} --purge")
    assert (values(kafka, origin)[2:], values(kafka, dlq)) == ([b"payment 4"], [])
