"""Progress counts only for the topic id that the letters were sent to, and a purge needs that proof."""

import json
import random

import pytest

from barnabas.client import cluster as metadata
from barnabas.client.connection import Conversation
from barnabas.client.errors import ClientError
from barnabas.client.groups import committed_with_metadata
from barnabas.client.selection import read_record
from barnabas.operations.redrive import run as engine
from barnabas.operations.redrive import unsent_letters
from barnabas.operations.redrive.resend import Copy, Sender, resend
from barnabas.protocol.api_keys import ApiKey
from barnabas.testing import KafkaBroker
from harness.console import Visitor
from tests.redrive.letters import (
    client,
    redrive,
    redrive_in_console,
    run,
    store_progress,
    text_headers,
    values,
    write,
)


def fail(kafka, dlq, origin, *texts):
    write(kafka, dlq, [(None, text.encode(), text_headers(origin, 0, 99)) for text in texts])


def recreate(kafka, name):
    kafka.delete_topic(name)
    kafka.create_topic(name)


@pytest.mark.extended
@pytest.mark.parametrize("sender", ["command", "console", "resend", "--to"])
def test_only_the_letters_of_a_recreated_destination_are_sent_again(kafka, topic, sender):
    healthy, lost, dlq, get = topic(), topic(), topic(), Visitor(kafka.console_url)
    fail(kafka, dlq, healthy, "a")
    redrive(kafka, dlq)
    fail(kafka, dlq, "gone" if sender == "--to" else lost, "b")
    options = f"--origin gone --to {lost}" if sender == "--to" else ""
    if sender == "console":
        redrive_in_console(get, dlq)
    elif sender == "resend":
        run(kafka, f"resend {dlq} 0 1 --to-origin")
    else:
        redrive(kafka, f"{dlq} {options}")
    assert f"Sent to {lost}" in get(f"/record?topic={dlq}&offset=1")[1]
    recreate(kafka, lost)
    assert "Not sent" in get(f"/record?topic={dlq}&offset=1")[1]
    assert "not sent to their origin: 1." in get(f"/purge?topic={dlq}")[1]
    assert redrive(kafka, f"{dlq} {options} --purge")["recreated"] == 1
    assert [values(kafka, name) for name in (healthy, lost, dlq)] == [[b"a"], [b"b"], []]


@pytest.mark.extended
def test_a_missing_destination_keeps_its_letters_until_it_has_them_again(kafka, topic):
    healthy, lost, dlq = topic(), topic(), topic()
    fail(kafka, dlq, lost, "a")
    redrive(kafka, dlq)
    kafka.delete_topic(lost)
    fail(kafka, dlq, healthy, "b")
    assert f"{lost}, which is missing" in run(kafka, f"redrive {dlq} --yes --purge").stdout
    assert "may not have been sent: 1." in run(kafka, f"topics purge {dlq} --dry-run").stderr
    kafka.create_topic(lost)
    assert redrive(kafka, f"{dlq} --purge")["sent"] == {lost: 1}
    assert values(kafka, dlq) == []


def test_a_user_who_cannot_see_a_destination_leaves_its_progress_intact(kafka, topic):
    visible, hidden, dlq = topic(), topic(), topic()
    fail(kafka, dlq, hidden, "a")
    redrive(kafka, dlq)
    fail(kafka, dlq, visible, "b")
    refresh = metadata.Cluster.refresh

    def refuse(cluster, names, **options):
        if hidden in (names or ()):
            raise metadata.BrokerError(metadata.ErrorCode.TOPIC_AUTHORIZATION_FAILED, hidden)
        refresh(cluster, names, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(metadata.Cluster, "refresh", refuse)
        assert redrive(kafka, f"{dlq} --purge")["purged"] == []
    assert (redrive(kafka, f"{dlq} --purge")["sent"], values(kafka, dlq)) == ({}, [])


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("moment", ["sending", "sent", "planning", "planning a later purge"])
def test_a_destination_that_is_recreated_during_a_run_stops_the_purge(kafka, topic, moment):
    origin, dlq = topic(), topic()
    fail(kafka, dlq, origin, "a", "b")
    if "later" in moment:
        redrive(kafka, dlq)
    hooks = {"sending": (Sender, "send"), "sent": (engine.Redrive, "_count")}
    owner, name = hooks.get(moment, (unsent_letters, "read_offsets"))
    function = getattr(owner, name)

    def recreate_first(*arguments, **options):
        recreate(kafka, origin)
        return function(*arguments, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, name, recreate_first)
        done = run(kafka, f"redrive {dlq} --yes --purge")
    assert (done.exit_code, values(kafka, dlq)) == (1, [b"a", b"b"])
    redrive(kafka, f"{dlq} --purge")
    assert (values(kafka, origin), values(kafka, dlq)) == ([b"a", b"b"], [])


def test_a_destination_that_is_recreated_between_chunks_gets_its_letters_in_order(kafka, topic, monkeypatch):
    monkeypatch.setattr(engine, "CHUNK_LETTERS", 1)
    origin, dlq = topic(), topic()
    fail(kafka, dlq, origin, "a", "b")
    with client(kafka) as cluster:
        chunks = engine.Redrive(cluster, dlq, {0: range(2)}).run(is_preview=False)
        next(chunks)
        recreate(kafka, origin)
        with pytest.raises(ClientError, match="recreated"):
            next(chunks)
    redrive(kafka, dlq)
    assert values(kafka, origin) == [b"a", b"b"]


def test_a_resent_letter_is_not_marked_for_the_successor_of_its_destination(kafka, topic):
    origin, dlq, copy = topic(), topic(), Copy(None, b"a", [])
    fail(kafka, dlq, origin, "a")
    with client(kafka) as cluster:
        record = read_record(cluster, dlq, 0, 0)
        resend(cluster, record, copy, origin)
        recreate(kafka, origin)
        assert "not marked" in engine.mark_resent(cluster, record, copy, origin)
    assert redrive(kafka, dlq)["sent"] == {origin: 1}


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("version", [1, 2, 3])
@pytest.mark.parametrize("way_out", ["again", "topics purge", "another topic", "recreation"])
def test_progress_without_ids_prevents_repeats_but_allows_no_purge(kafka, topic, version, way_out):
    origin, dlq, options = topic(), topic(), ""
    fail(kafka, dlq, origin, "a", "b", "c")
    store_progress(kafka, dlq, version=version, sent={origin: [0, 2]})
    for _ in range(2):
        assert "-p 0 --before-offset 2" in run(kafka, f"redrive {dlq} --yes --purge").stdout
        assert (values(kafka, origin), len(values(kafka, dlq))) == ([b"c"], 3)
    if way_out == "again":
        assert redrive(kafka, f"{dlq} --again -p 0 --before-offset 2")["sent"] == {origin: 2}
    elif way_out == "topics purge":
        run(kafka, f"topics purge {dlq} -p 0 --before-offset 2 --confirm {dlq}")
    elif way_out == "another topic":
        options = f"--to {topic()}"
        redrive(kafka, f"{dlq} {options}")
    else:
        recreate(kafka, origin)
        assert redrive(kafka, dlq)["sent"] == {origin: 3}
    assert (redrive(kafka, f"{dlq} {options} --purge")["sent"], values(kafka, dlq)) == ({}, [])


def test_the_progress_keeps_the_fields_that_release_0_8_0_reads(kafka, topic):
    origin, dlq = topic(), topic()
    fail(kafka, dlq, origin, "a")
    redrive(kafka, dlq)
    with client(kafka) as cluster:
        document = json.loads(committed_with_metadata(cluster, f"barnabas-redrive-{dlq}")[dlq, 0][1])
    assert (document["version"], document["sent"], document["unsure"]) == (3, {origin: [0, 1]}, {})


def check_that_only_the_sending_run_purges(kafka, origin, dlq):
    fail(kafka, dlq, origin, "a")
    redrive(kafka, f"{dlq} --purge")
    fail(kafka, dlq, origin, "b")
    redrive(kafka, dlq)
    redrive(kafka, f"{dlq} --purge")
    assert (values(kafka, origin), values(kafka, dlq)) == ([b"a", b"b"], [b"b"])
    redrive(kafka, f"{dlq} --again --purge")
    assert values(kafka, dlq) == []


def test_without_topic_ids_a_purge_deletes_what_its_own_run_sent(kafka, topic, monkeypatch):
    version_of, origin, dlq = Conversation.version_of, topic(), topic()
    kafka_2_7 = {
        ApiKey.METADATA: 9,
        ApiKey.PRODUCE: 8,
        ApiKey.FETCH: 12,
        ApiKey.OFFSET_COMMIT: 8,
        ApiKey.OFFSET_FETCH: 7,
    }
    monkeypatch.setattr(
        Conversation, "version_of", lambda self, key: kafka_2_7.get(key) or version_of(self, key)
    )
    check_that_only_the_sending_run_purges(kafka, origin, dlq)


def test_progress_that_fits_only_without_ids_is_saved_without_them():
    with KafkaBroker(topics=["o", "dlq"], config={"offset.metadata.max.bytes": 140}) as kafka:
        check_that_only_the_sending_run_purges(kafka, "o", "dlq")


@pytest.mark.slow
def test_the_ids_of_150_destinations_fit_the_default_metadata_size(kafka, topic):
    dlq = topic()
    names = [f"shop.{random.Random(number).randbytes(4).hex()}.events.v1" for number in range(150)]
    for name in names:
        kafka.create_topic(name)
    write(kafka, dlq, [(None, b"%d" % n, text_headers(name, 0, 99)) for n, name in enumerate(names * 8)])
    redrive(kafka, dlq)
    assert (redrive(kafka, f"{dlq} --purge")["sent"], values(kafka, dlq)) == ({}, [])
