"""Each way in which the console copies a record keeps the unedited bytes and the record's own schema."""

import json
import random

import pytest

from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.model import AVRO, JSON, PROTOBUF, Schema
from barnabas.operations.web.console.visit import url
from barnabas.testing import KafkaBroker
from harness.console import Visitor
from tests.redrive.letters import form_of, redrive_in_console, run, text_headers, write

KINDS, PARTS = [AVRO, PROTOBUF, JSON], ("key", "value")
NOTES = ["tea", "é ü", "a\r\nb", " <b>&amp; ", "\\u0041", ""]
OWN = [("trace", b"\xff\r\n"), ("trace", None)]
VIEWS = [{}, {"format": "json"}, {"format": "hex"}, {"raw": 1}]


def schema(kind, name, version):
    """Version 2 has a further field, so its encoding or at least its id differs."""
    is_new = version == 2
    if kind == PROTOBUF:
        fields = "int32 id = 1; string note = 2;" + " int32 more = 3;" * is_new
        return Schema(type=kind, text=f'syntax = "proto3"; message {name} {{ {fields} }}')
    if kind == AVRO:
        fields = [{"name": "id", "type": "int"}, {"name": "note", "type": "string"}]
        fields += [{"name": "more", "type": "int", "default": 1}] * is_new
        return Schema(type=kind, text=json.dumps({"type": "record", "name": name, "fields": fields}))
    types = {"id": "integer", "note": "string"} | ({"more": "integer"} if is_new else {})
    properties = {field: {"type": one} for field, one in types.items()}
    document = {"title": name, "type": "object", "properties": properties, "additionalProperties": False}
    return Schema(type=kind, text=json.dumps(document))


def register(kafka, name, kind):
    registry = RegistryClient(kafka.schema_registry_url)
    return {
        version: registry.register(f"{name}-{part}", schema(kind, name, version))
        for version in (1, 2)
        for part in PARTS
    }


def foreign_bytes(kind, version, rng):
    """Return a valid encoding that our encoders would not produce, so encoding it again would show."""
    number, note = rng.randrange(1, 60), rng.choice(NOTES)
    text = note.encode()
    if kind == AVRO:  # a varint with a redundant byte
        return bytes([2 * number | 0x80, 0, 2 * len(text)]) + text + b"\2" * (version - 1)
    if kind == PROTOBUF:  # the fields in reverse
        return bytes([0, 18, len(text)]) + text + bytes([8, number])
    return json.dumps({"note": note, "id": number}, indent=rng.choice([None, 1, "\t"])).encode()


def fill(kafka, name, kind, rng):
    """Write a record of each version, and return the ids and each record's key and value."""
    ids = register(kafka, name, kind)
    pairs = [
        tuple(ids[version].to_bytes(5) + foreign_bytes(kind, version, rng) for _ in PARTS) for version in ids
    ]
    write(kafka, name, [(*pair, OWN) for pair in pairs])
    return ids, pairs


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("seed", [1, *(pytest.param(n, marks=pytest.mark.slow) for n in range(2, 6))])
def test_a_resend_and_a_correction_change_only_the_edited_part_and_keep_its_schema(kafka, topic, kind, seed):
    rng, get, origin = random.Random(f"{kind}{seed}"), Visitor(kafka.console_url), topic()
    registry, (_, pairs) = RegistryClient(kafka.schema_registry_url), fill(kafka, origin, kind, rng)
    views = rng.sample(VIEWS * 3, 12)
    for way in ("resend", "to origin", "correction"):
        for offset, edited in ((0, "key"), (0, "value"), (0, None), (1, rng.choice([*PARTS, None]))):
            source = {"topic": origin, "offset": offset}
            if way != "resend":
                source = {"topic": topic(), "home": "letter" if way == "to origin" else ""}
                write(kafka, source["topic"], [(*pairs[offset], OWN + text_headers(origin, 0, offset))])
            path, document = (
                url("/resend", **source, **views.pop()),
                {"id": 99, "note": rng.choice(NOTES[:-1])},
            )
            changes = {edited: json.dumps(document), f"{edited}_format": "json"} if edited else {}
            count = len(kafka.records(origin))
            assert get(path, form_of(get, path) | changes | {"again": 1})[0] == 303, path
            if way == "correction":
                redrive_in_console(get, source["topic"])
            copy = kafka.records(origin)[count]
            assert list(copy.headers[:2]) == OWN
            for part, old in zip(PARTS, pairs[offset], strict=True):
                new = getattr(copy, part)
                if part != edited:
                    assert new == old, (path, part)
                    continue
                assert new[:5] == old[:5], path
                decoded = json.loads(registry.by_id(int.from_bytes(old[:5])).decode(new[5:]))
                assert {name: decoded[name] for name in document} == document


@pytest.fixture(scope="module")
def elsewhere():
    """A registry in which the same ids are other schemas."""
    with KafkaBroker(schema_registry=True) as kafka:
        for number in range(50):
            kafka.schemas.register(f"other{number}", schema(AVRO, f"Other{number}", 1).text)
        yield kafka


@pytest.mark.parametrize("kind", KINDS)
def test_a_download_loads_with_its_bytes_and_its_own_schemas(kafka, elsewhere, topic, kind):
    def load(broker, name, *options):
        return run(broker, f"produce {name} --input json", *options, text=lines)

    def stored(broker, name):
        return [(record.key, record.value) for record in broker.records(name)]

    rng, origin = random.Random(kind), topic()
    ids, pairs = fill(kafka, origin, kind, rng)
    write(kafka, origin, [((ids[1] << 24).to_bytes(8), None, [])])  # a long that starts like a schema id
    plain = stored(kafka, origin)[-1]
    lines = Visitor(kafka.console_url)(url("/records", topic=origin, download=1, **rng.choice(VIEWS)))[1]
    for options in ((), ("--schema-registry", kafka.schema_registry_url)):
        assert load(kafka, copy := topic(), *options).exit_code == 0
        assert stored(kafka, copy) == [*pairs, plain]

    elsewhere.create_topic(origin, 1)
    options = "--schema-registry", elsewhere.schema_registry_url
    assert (load(elsewhere, origin, *options).exit_code, stored(elsewhere, origin)) == (1, [])
    new_ids = register(elsewhere, origin, kind)
    assert load(elsewhere, origin, *options).exit_code == 0
    assert stored(elsewhere, origin)[:2] == [
        tuple(new_ids[version].to_bytes(5) + data[5:] for data in pair)
        for version, pair in zip(ids, pairs, strict=True)
    ]


def test_a_download_identifies_the_schema_of_a_windowed_key(kafka, topic):
    origin = topic()
    _, [(key, _), *_] = fill(kafka, origin, KINDS[0], random.Random(0))
    write(kafka, origin, [(key + (1_700_000_000_000).to_bytes(8), None, [])])
    lines = Visitor(kafka.console_url)(url("/records", topic=origin, download=1))[1].splitlines()
    assert json.loads(lines[-1])["key_schema_fingerprint"] == json.loads(lines[0])["key_schema_fingerprint"]
