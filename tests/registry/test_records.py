"""Decoded records in `produce`, `consume`, `run`, the fixtures and the console."""

import json
import os
import re
import subprocess
import sys
from datetime import date
from pathlib import Path

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.testing import KafkaBroker, RegistryError
from harness.console import Visitor
from harness.ports import reserved_port
from tests.registry.memory import proto, record

pytestmark = pytest.mark.timeout(600)
GUIDE = Path(__file__).parents[2] / "docs/guides/schema-registry.md"
FILES = {
    "a.avsc": json.dumps(record(id="int", name="string")),
    "a.json": '{"type": "object", "properties": {"id": {"type": "integer"}}}',
    "a.proto": 'syntax = "proto3";\nmessage R { int32 id = 1; string name = 2; }',
}


@pytest.fixture(scope="module")
def kafka():
    with KafkaBroker(schema_registry=True, console=True) as broker:
        yield broker
        assert "Traceback" not in broker.brokers[0].log


def run(kafka, line, text="", url=None):
    arguments = [
        *line.split(),
        "-q",
        "-b",
        kafka.bootstrap_servers,
        "--schema-registry",
        url or kafka.schema_registry_url,
    ]
    arguments += ["--from-beginning", "--exit-at-end"] if line.startswith("consume") else []
    return CliRunner().invoke(root, arguments, input=text, catch_exceptions=False)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("name", FILES)
def test_produce_encodes_json_and_consume_decodes_it(kafka, tmp_path, name):
    (tmp_path / name).write_text(FILES[name], encoding="utf-16", newline="\r\n")
    assert (
        run(kafka, f"produce {name} --value-schema {tmp_path / name}", '{"id": 1, "name": "é"}\n\n').exit_code
        == 0
    )
    refused = run(kafka, f"produce {name}", '{"id": 2, "name": "b"}\n{"id": "x", "name": "c"}\n')
    assert refused.exit_code == 1
    assert re.search(r"line 2: the value does not fit its schema: .*\bid\b", refused.stderr)
    assert run(kafka, f"consume {name}").stdout == '{"id":1,"name":"é"}\n{"id":2,"name":"b"}\n'


def test_a_search_matches_the_decoded_key_and_value(kafka):
    kafka.schemas.register("found-key", '"string"')
    kafka.schemas.register("found-value", record(id="int"))
    for key, number in ("ann", 1234), ("bob", 5678):
        kafka.schemas.produce("found", {"id": number}, key=kafka.schemas.encode("found-key", key))
    kafka.produce("found", "raw 5678", key="ann")
    assert run(kafka, "consume found --key ann").stdout == '{"id":1234}\nraw 5678\n'
    assert run(kafka, "consume found --contains 5678").stdout == '{"id":5678}\nraw 5678\n'
    assert run(kafka, 'consume found --key bob --contains "id":1').stdout == ""


@pytest.mark.extended
def test_a_key_for_every_record_is_encoded_with_the_keys_schema(kafka):
    for subject in ("fixed-key", "fixed-value"):
        kafka.schemas.register(subject, '"string"')
    assert run(kafka, 'produce fixed --key "ann" --key-subject fixed-key', '"a"\n"b"\n').exit_code == 0
    assert [kafka.schemas.decode(one.key) for one in kafka.records("fixed")] == ["ann", "ann"]


def test_json_lines_copy_a_topic_with_encoded_keys_and_tombstones(kafka):
    key_id = kafka.schemas.register("from-key", '"string"')
    kafka.schemas.register("from-value", record(day={"type": "int", "logicalType": "date"}))
    kafka.schemas.produce("from", {"day": date(2026, 1, 31)}, None, key=kafka.schemas.encode("from-key", "k"))
    lines = run(kafka, "consume from -o json").stdout
    first = json.loads(lines.splitlines()[0])
    assert (first["key"], first["key_schema_id"], first["value"]) == ("k", key_id, {"day": "2026-01-31"})
    assert (
        run(kafka, "produce to --input json --key-subject from-key --value-subject from-value", lines).output
        == ""
    )
    assert [one[5:7] for one in kafka.records("to")] == [one[5:7] for one in kafka.records("from")]
    assert kafka.schemas.values("to") == [{"day": "2026-01-31"}, None]
    assert kafka.schemas.decode(kafka.records("to")[0].key) == "k"
    assert "--value-schema FILE" in run(kafka, "produce unknown", "{}").stderr


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("form", ["", "json"])
@pytest.mark.parametrize(
    ("name", "schema", "payloads"),
    [
        (
            "union",
            json.dumps(["null", record("A", x="int"), record("B", x="int")]),
            [b"\0", b"\2\2", b"\4\2"],
        ),
        ("bytes", '"bytes"', [b"\n\xff", b""]),
        ("price", '{"$schema": "", "multipleOf": 0.01}', [b"19.99", b"1.10", b"null", b'{"base64":""}']),
        ("event", proto("int32 a = 1; message N { int32 a = 1; }"), [b"\0\x08\1", b"\4\0\0\x08\1\x10\1"]),
    ],
)
def test_consume_piped_to_produce_copies_the_bytes(kafka, form, name, schema, payloads):
    header, topic = b"\0" + kafka.schemas.register(name, schema).to_bytes(4), f"{name}-{form}"
    kafka.produce(topic, *(header + one for one in payloads))
    lines = run(kafka, f"consume {topic} {form and '-o json'}").stdout
    assert (
        run(kafka, f"produce {topic}2 --value-subject {name} {form and '--input json'}", lines).output == ""
    )
    assert [one.value for one in kafka.records(f"{topic}2")] == [header + one for one in payloads]


@pytest.mark.parametrize(("name", "schema"), [("plain", '"int"'), ("nullable", '["null", "int"]')])
def test_a_decoded_line_whose_value_is_set_to_null_is_a_tombstone(kafka, name, schema):
    kafka.schemas.register(f"{name}-value", schema)
    kafka.schemas.produce(name, 1, key="k")
    line = json.loads(run(kafka, f"consume {name} -o json").stdout) | {"value": None}
    assert run(kafka, f"produce {name} --input json", json.dumps(line)).output == ""
    assert kafka.records(name)[-1].value is None


def test_a_protobuf_message_nested_after_a_map_is_shown_raw_without_the_map_entries_option(kafka):
    nested = "map<string, string> labels = 1; message Paid { int32 a = 1; } message Refunded { int32 b = 1; }"
    kafka.schemas.register("nested-value", proto(nested))
    assert (
        run(kafka, "produce nested --value-message M.Refunded --map-entries skipped", '{"b": 1}').output == ""
    )
    assert "is shown raw: it is M.Paid with --map-entries counted" in run(kafka, "consume nested").stderr
    line = run(kafka, "consume nested --map-entries skipped -o json").stdout
    assert json.loads(line).items() >= {"value": {"b": 1}, "value_message": "M.Refunded"}.items()
    line = json.dumps(json.loads(line) | {"value_stored": None}) + "\n"  # so that it is encoded again
    assert run(kafka, "produce nested --input json", line * 2).stderr.count("--map-entries skipped") == 1
    with pytest.warns(UserWarning, match="as Python's serializer writes it"):
        assert kafka.schemas.values("nested") == [{"a": 1}, {"b": 1}, {"b": 1}]


@pytest.mark.extended
def test_what_cannot_be_decoded_is_shown_raw_with_the_reason(kafka):
    kafka.schemas.register("mixed-value", record(word="string"))
    good = kafka.schemas.encode("mixed-value", {"word": "needle"})
    kafka.produce("mixed", "plain", b"\0\0\1\0\0x", good[:-1], good)
    done = run(kafka, "consume mixed -o json")
    lines = [json.loads(line) for line in done.stdout.splitlines()]
    assert [one["value"] for one in lines] == ["plain", "\0\0\1\0\0x", good[:-1].decode(), {"word": "needle"}]
    reasons = ["Schema 65536 not found", "it ends too early"]
    assert [reason in one["value_error"] for reason, one in zip(reasons, lines[1:3], strict=True)] == [
        True,
        True,
    ]
    assert (done.exit_code, done.stderr.count("is shown raw")) == (0, 2)
    converting = "produce mixed --input json --value-subject mixed-value"
    assert "was not decoded" in run(kafka, converting, json.dumps(lines[1])).stderr
    with reserved_port() as port:
        done = run(kafka, "consume mixed", url=f"http://user:secret@127.0.0.1:{port}")
    assert (done.exit_code, done.stdout_bytes.endswith(good + b"\n")) == (0, True)
    assert "cannot reach" in done.stderr
    assert "secret" not in done.stderr

    console = Visitor(kafka.console_url)
    page = console("/records?topic=mixed")[1]
    assert all(words in page for words in [*reasons, "{&#34;word&#34;:&#34;needle&#34;}"])
    for search, offsets in (("word", ["3"]), ("plain", ["0"]), ("needl", ["3", "2"]), ("absent", [])):
        assert re.findall(r"offset=(\d+)", console(f"/records?topic=mixed&value={search}")[1]) == offsets
    assert "word" not in console("/record?topic=mixed&offset=3&raw=1")[1]
    assert console("/record?topic=mixed&offset=3&download=value")[1] == good.decode()


def test_reset_clears_the_registry_and_reuses_no_id(kafka):
    old = kafka.schemas.register("old", record("Old"))
    http = Visitor(kafka.schema_registry_url)
    assert http(f"/schemas/ids/{old}")[0] == 200
    kafka.reset()
    assert (http("/subjects?deleted=true")[1], http(f"/schemas/ids/{old}")[0]) == ("[]", 404)
    assert kafka.schemas.register("new", record("New")) > old == kafka.schemas.register("old", record("Old"))
    kafka.schemas.register("user", record(x="Old"), references={"Old": "old"})
    with pytest.raises(RegistryError, match="incompatible"):
        kafka.schemas.register("old", record("Old", x="int"))


@pytest.mark.extended
def test_the_commands_and_python_example_of_the_schema_registry_guide_run_as_documented(tmp_path):
    blocks = re.findall(r"```console\n(.*?)```", GUIDE.read_text(), re.DOTALL)
    lines = "".join(blocks).replace("localhost:8081", "$SCHEMA_REGISTRY_URL").splitlines()
    script = "\n".join(line[2:] for line in lines if line[:2] in ("$ ", "> "))
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    command = [
        sys.executable,
        "-m",
        "barnabas",
        "run",
        "--schema-registry",
        "--",
        "sh",
        "-c",
        f"exec 2>&1; {script}",
    ]
    done = subprocess.run(
        command, cwd=tmp_path, env=os.environ | {"PATH": path}, capture_output=True, text=True, check=False
    )
    assert done.stdout.splitlines() == [line for line in lines if line[:2] not in ("$ ", "> ")]
    (example,) = re.findall(r"```python\n(.*?)```", GUIDE.read_text(), re.DOTALL)[-1:]
    exec(example, names := {})
    with KafkaBroker(schema_registry=True) as kafka:
        names["test_orders"](kafka)


def test_reset_reuses_no_id_if_the_seed_declares_the_schemas_topic():
    topics = {"_schemas": {"config": {"cleanup.policy": "compact"}}}
    with KafkaBroker(schema_registry=True, topics=topics) as kafka:
        old = kafka.schemas.register("s", record("Old"))
        kafka.reset()
        assert kafka.schemas.register("s", record("New")) > old
