"""Windowed keys whose inner key has a schema id: the hints, the search and a copy."""

import re
import struct
import uuid
from types import SimpleNamespace

import pytest

from barnabas.testing import KafkaBroker
from tests.console.searching import consume, page, run

NOON_MS = 1_767_268_800_000
NOON = "2026-01-01T12:00:00.000Z"
WINDOWS = {
    "time-window": (struct.pack(">q", NOON_MS), f"@{NOON}"),
    "session-window": (struct.pack(">qq", NOON_MS, NOON_MS), f"@{NOON}/{NOON}"),
}


@pytest.fixture(scope="module")
def kafka():
    with KafkaBroker(schema_registry=True, console=True) as broker:
        broker.schemas.register("names", '"string"')
        yield broker
        assert "Traceback" not in broker.brokers[0].log


@pytest.fixture(scope="module")
def broker(kafka):
    return SimpleNamespace(bootstrap=kafka.bootstrap_servers, url=kafka.console_url)


def topic_with(kafka, name, window):
    encoded = kafka.schemas.encode("names", name)
    kafka.produce(topic := f"t-{uuid.uuid4().hex[:8]}", encoded, key=encoded + window)
    return topic


def advice(done):
    return re.findall(r"(?<!if so, )add (--key-format \S+|--schema-registry)", done.stderr)


def links(text):
    return re.findall("choose the key format (.*?)<", text)


@pytest.mark.parametrize("name", ["al", "ann"])  # with its schema id, "al" has the size of a long
@pytest.mark.parametrize("window", WINDOWS)
def test_the_hints_lead_to_a_match_and_then_stop(kafka, broker, window, name):
    topic = topic_with(kafka, name, WINDOWS[window][0])
    chosen, registry = ("--key-format", window), ("--schema-registry", kafka.schema_registry_url)
    for use in (("--key", name), ("-f", "{key}")):
        assert advice(consume(broker, topic, *use)) == [" ".join(chosen), registry[0]]
        assert advice(consume(broker, topic, *use, *chosen)) == [registry[0]]
        done = consume(broker, topic, *use, *registry, code=int("--key" in use))  # the key is not decoded
        assert (advice(done), ":long" in done.stderr) == ([" ".join(chosen)], False)
    done = consume(broker, topic, "--key", name, "-f", "{key}", *chosen, *registry)
    assert (done.stdout, "add --" in done.stderr) == (f'"{name}"{WINDOWS[window][1]}', False)
    assert "add --" not in consume(broker, topic, "--key", "nobody", *chosen, *registry).stderr
    for path in ("/records", "/record"):
        assert links(page(broker, path, topic=topic)) == [window]
        assert links(page(broker, path, topic=topic, key_format=window)) == []
    assert "of which 1 matched" in page(broker, topic=topic, key_format=window, whole_key=name)


@pytest.mark.parametrize("name", ["ann", "anna"])
def test_a_schema_id_is_not_taken_for_the_start_of_a_window(kafka, broker, name):
    topic = topic_with(kafka, name, b"")
    done = consume(broker, topic, "--key", name)
    assert (advice(done), "window" in done.stderr) == (["--schema-registry"], False)
    assert links(page(broker, topic=topic)) == []


@pytest.mark.parametrize("window", WINDOWS)
def test_json_lines_copy_the_schema_id_and_the_window(kafka, broker, window):
    topic = topic_with(kafka, "al", WINDOWS[window][0])
    registry = "--schema-registry", kafka.schema_registry_url
    subjects = "--key-subject", "names", "--value-subject", "names"
    lines = consume(broker, topic, "-o", "json", "--key-format", window, *registry).stdout
    kafka.create_topic(copy := f"{topic}-copy")
    run(broker, "produce", copy, "--input", "json", *subjects, *registry, given=lines)
    assert [one.key for one in kafka.records(copy)] == [one.key for one in kafka.records(topic)]


def test_the_last_line_break_of_a_schema_is_not_shown_as_an_escape(kafka, broker):
    kafka.schemas.register("lines", 'syntax = "proto3";\nmessage R { int32 id = 1; }\n')
    assert "}\\n" not in page(broker, "/subject", subject="lines")
