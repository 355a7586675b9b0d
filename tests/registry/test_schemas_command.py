"""`barnabas schemas`, BARNABAS_SCHEMA_REGISTRY, and the records and keys that need a format to be read."""

import html
import itertools
import json
import uuid

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, TopicPartition

from barnabas.cli.root import root
from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.errors import Code, RegistryError
from barnabas.testing import KafkaBroker
from harness.console import Visitor
from harness.waiting import wait_until
from tests.redrive.letters import write

_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def kafka():
    with KafkaBroker(schema_registry=True, console=True) as broker:
        yield broker


@pytest.fixture
def name():
    return f"n{next(_NUMBERS)}"


@pytest.fixture
def run(kafka, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    variables = {
        "BARNABAS_BOOTSTRAP_SERVER": kafka.bootstrap_servers,
        "BARNABAS_SCHEMA_REGISTRY": kafka.hooks.variables()["BARNABAS_SCHEMA_REGISTRY"],
    }
    for file, fields in {"v1": {"id": "int"}, "v2": {"id": "long"}, "bad": {"id": "string"}}.items():
        (tmp_path / f"{file}.avsc").write_text(json.dumps(order(**fields)))

    def invoke(line, *more, code=0, text=None):
        done = CliRunner(env=variables).invoke(
            root, [*line.split(), *more], input=text, catch_exceptions=False
        )
        assert done.exit_code == code, done.output
        return done

    return invoke


def order(**fields):
    return {"type": "record", "name": "Order", "fields": [{"name": k, "type": v} for k, v in fields.items()]}


def test_a_subject_is_registered_listed_shown_and_compared(run, name):
    assert run(f"schemas register {name} v1.avsc").stdout.startswith(f"registered version 1 of {name}")
    assert "has only version 1" in run(f"schemas diff {name}", code=1).stderr
    second = json.loads(run(f"schemas register {name} v2.avsc -o json").stdout)
    assert (second["version"], second["is_new"]) == (2, True)
    assert run(f"schemas register {name} v1.avsc").stdout.startswith("already registered as version 1")
    assert name in run("schemas list").stdout.splitlines()
    assert [one["version"] for one in json.loads(run(f"schemas list {name} -o json").stdout)] == [1, 2]
    assert json.loads(run(f"schemas show {name} 1").stdout) == order(id="int")
    assert json.loads(json.loads(run(f"schemas show {name} -o json").stdout)["schema"]) == order(id="long")
    changed = [
        line.split() for line in run(f"schemas diff {name}").stdout.splitlines()[2:] if line[0] in "+-"
    ]
    assert changed == [["-", '"type":', '"int"'], ["+", '"type":', '"long"']]


def test_check_has_an_exit_code_for_each_outcome_and_registers_nothing(run, name, tmp_path):
    assert "there is no subject" in run(f"schemas check {name} v1.avsc").stderr
    run(f"schemas register {name} v1.avsc")
    assert run(f"schemas check {name} v2.avsc").stdout == f"compatible with {name} (BACKWARD)\n"
    assert "cannot be read as string" in run(f"schemas check {name} bad.avsc", code=3).stdout
    (tmp_path / "broken.avsc").write_text("{")
    for subject in (name, "unknown"):
        assert "Invalid schema" in run(f"schemas check {subject} broken.avsc", code=1).stderr
    assert "cannot read missing.avsc" in run(f"schemas check {name} missing.avsc", code=1).stderr
    assert "cannot reach" in run(f"schemas check {name} v1.avsc --schema-registry 127.0.0.1:1", code=1).stderr
    assert len(json.loads(run(f"schemas list {name} -o json").stdout)) == 1


@pytest.mark.parametrize("has_route_for_all_versions", [True, False])
def test_check_follows_a_transitive_level(run, name, monkeypatch, has_route_for_all_versions):
    request = RegistryClient.request

    def of_an_older_registry(client, method, path, body=None):
        if path.endswith("/versions?verbose=true"):
            raise RegistryError(Code.NO_ROUTE, "not found")
        return request(client, method, path, body)

    if not has_route_for_all_versions:
        monkeypatch.setattr(RegistryClient, "request", of_an_older_registry)
    assert run(f"schemas compatibility {name} --set none").stdout == "NONE\n"
    for file in ("bad", "v1"):
        run(f"schemas register {name} {file}.avsc")
    assert run(f"schemas compatibility {name} --unset").stdout == "BACKWARD (the registry's level)\n"
    run(f"schemas check {name} v2.avsc")
    run(f"schemas compatibility {name} --set BACKWARD_TRANSITIVE")
    assert not json.loads(run(f"schemas check {name} v2.avsc -o json", code=3).stdout)["is_compatible"]
    run(f"schemas check {name} bad.avsc")  # it is registered


def test_a_schema_with_a_reference_and_a_subject_with_odd_characters(run, name, tmp_path):
    run("schemas register", f"{name}/é ?#", "v1.avsc")
    (tmp_path / "list.avsc").write_text('{"type": "array", "items": "Order"}')
    run(f"schemas register {name} list.avsc", code=1)
    run(f"schemas register {name} list.avsc --reference", f"Order={name}/é ?#:1")
    assert f"reference Order: {name}/é ?#, version 1" in run(f"schemas show {name}").stderr


def test_delete_needs_the_name_and_keeps_records_readable_unless_it_is_permanent(kafka, run, name, tmp_path):
    subject = f"{name}-value"
    for kind in ("int", "long"):
        (tmp_path / "own.avsc").write_text(json.dumps(order(**{name: kind})))
        run(f"produce {name} --value-schema own.avsc", text=json.dumps({name: 1}))
    run(f"schemas delete {subject}", code=2)
    run(f"schemas delete {subject} --confirm other", code=1)
    assert "has no version 3" in run(f"schemas delete {subject} 3 --confirm {subject}", code=1).stderr
    assert (
        run(f"schemas delete {subject} 1 --confirm {subject}").stdout == f"deleted version 1 of {subject}\n"
    )
    consume = f"consume {name} --from-beginning --exit-at-end --schema-registry {kafka.schema_registry_url}"
    assert run(consume).stdout == f'{{"{name}":1}}\n' * 2
    done = run(f"schemas delete {subject} --permanent --confirm {subject} -o json")
    assert json.loads(done.stdout)["versions"] == [1, 2]
    assert (subject in run("schemas list").stdout, "not found" in run(consume).stderr) == (False, True)


def test_the_variable_encodes_only_topics_that_have_a_schema(kafka, run, name):
    run(f"schemas register {name}-value v1.avsc")
    for topic in (name, f"{name}-plain"):
        run(f"produce {topic}", text='{"id": 1}')
    run(f"produce {name} --schema-registry=", text="as it is")
    assert [record.value[0] for record in kafka.records(name)] == [0, ord("a")]
    assert kafka.records(f"{name}-plain")[0].value == b'{"id": 1}'
    assert "not found" in run(f"produce {name}-plain --value-subject typo", text="{}", code=1).stderr
    run(f"resend {name} 0 0 --raw --value raw")
    assert kafka.records(name)[-1].value == b"raw"


@pytest.mark.parametrize("has_subject", [False, True])
def test_a_copy_under_the_variable_keeps_the_bytes_of_keys_and_values(kafka, run, name, has_subject):
    line = '{"key": {"id": 1}, "value": {"id": 2}}'
    run(f"produce {name} --input json --key-schema v1.avsc --value-schema v2.avsc", text=line)
    if has_subject:
        run(f"schemas register {name}-copy-value v2.avsc")
    lines = run(f"consume {name} --from-beginning --exit-at-end -o json").stdout
    assert "warning" not in run(f"produce {name}-copy --input json", text=lines).stderr
    unknown = '{"value": {"id": 2}, "key": 1, "key_schema_id": 99999}'
    assert "line 1: cannot encode" in run(f"produce {name}-copy --input json", text=unknown, code=1).stderr
    [original], [copy] = kafka.records(name), kafka.records(f"{name}-copy")
    assert (copy.key, copy.value) == (original.key, original.value)


def test_explain_group_decodes_a_long_record_or_names_the_option(kafka, run, name):
    run(f"produce {name} --value-schema bad.avsc", text=json.dumps({"id": "x" * 400}))
    with Consumer(kafka.confluent_config | {"group.id": name}) as consumer:
        consumer.commit(offsets=[TopicPartition(name, 0, 0)], asynchronous=False)
    line = f"explain group {name} --min-duration 0"
    assert """value '{"id":"xxx""" in run(line).stdout
    assert "add --schema-registry URL" in run(f"{line} --schema-registry=").stderr


@pytest.mark.slow  # a finding takes 40 seconds
def test_the_page_of_a_stuck_group_decodes_its_record(kafka, run, name):
    run(f"produce {name} --value-schema bad.avsc", text=json.dumps({"id": "x" * 400}))
    get, path = Visitor(kafka.console_url), f"/group?group={name}"
    config = {"group.id": name, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    with Consumer(kafka.confluent_config | config) as consumer:
        consumer.subscribe([name])
        assert consumer.poll(30) is not None
        wait_until(lambda: "Record 0: " in get(path)[1], "a finding")
        assert """value '{"id":"xxx""" in html.unescape(get(path)[1])


@pytest.mark.parametrize(
    ("text", "key", "key_format"),
    [
        ("1234567890123456789", (1234567890123456789).to_bytes(8), "long"),
        (str(some := uuid.UUID(int=0x9E3779B97F4A7C15F39CC0605CEDC834)), some.bytes, "uuid-bytes"),
        ("7", (7).to_bytes(4), "int"),
    ],
)
def test_a_search_without_a_match_names_the_keys_format(kafka, run, name, text, key, key_format):
    kafka.create_topic(name)
    write(kafka, name, [(None, b"no key", []), (key, b"found", [])])
    line = f"consume {name} --from-beginning --exit-at-end --schema-registry= --key {text}"
    assert f"add --key-format {key_format} " in run(line).stderr
    assert run(f"{line} --key-format {key_format}").stdout == "found\n"


def test_text_keys_of_those_sizes_get_no_hint(kafka, run, name):
    kafka.create_topic(name)
    for key in ("customer", "kundé", "é" * 8):
        kafka.produce(name, "v", key=key)
    assert "--key-format" not in run(f"consume {name} --from-beginning --exit-at-end --key other").stderr
