"""Resending and purging, on the command line and through the console's forms."""

import json
import random
import re
import sys
import time

import pytest
from confluent_kafka import Producer

from barnabas.operations.registry.editing import as_plain
from barnabas.operations.web.console.header_lines import headers_text, parse_headers
from harness.console import Visitor
from tests.redrive.letters import contents, editor, form_of, run, write
from tests.registry.memory import record

ODD = [
    (None, b"\xff\0", [("a", b"1"), ("a", None), ("= %", b"\xfe\r\n%41"), ("", None)]),
    (b"", b"\nline\r\nmixed\n", []),
    (b"k", None, []),
    (b"\xef\xbb\xbfk", b"a\r\nb", []),
    (b"k", b"x" * 300_000, []),
]


@pytest.fixture
def get(kafka):
    return Visitor(kafka.console_url)


@pytest.mark.extended
def test_an_unchanged_record_keeps_every_byte_and_its_partition(kafka, topic, get):
    name = topic(4)
    write(kafka, name, ODD, 3)
    for offset in range(len(ODD)):
        assert run(kafka, f"resend {name} 3 {offset}").exit_code == 0
        path = f"/resend?topic={name}&partition=3&offset={offset}"
        assert get(path, form_of(get, path))[0] == 303
    assert contents(kafka.records(name)[len(ODD) :]) == [(3, *one) for one in ODD for _ in range(2)]


def test_the_text_of_random_bytes_and_headers_gives_them_back():
    generator, pieces = (
        random.Random(1),
        [b"a", b"\r", b"\n", b"\r\n", b"%", b"41", b"=", b" ", b"\xff", "é".encode()],
    )
    for _ in range(3000):
        name, data = (b"".join(generator.choices(pieces, k=generator.randint(low, 4))) for low in (1, 0))
        assert as_plain(data).encode(as_plain(data).text) == data
        headers = [(name.decode(errors="surrogateescape"), generator.choice([data, None]))] * 2
        assert parse_headers(headers_text(headers), headers) == headers


@pytest.mark.extended
def test_the_command_edits_the_key_value_and_headers(kafka, topic, tmp_path, monkeypatch):
    name, other = topic(), topic(3)
    write(kafka, name, [(b"k", b"old", [("a", b"1"), ("b", b"2"), ("a", b"3"), ("c", None)])])
    (tmp_path / "editor.py").write_text("import sys; open(sys.argv[1], 'a').write('new\\n')")
    monkeypatch.setenv("VISUAL", f"{sys.executable} {tmp_path}/editor.py")
    line = f"resend {name} 0 0 --to {other} -H a=9 --remove-header b"
    assert json.loads(run(kafka, f"{line} --dry-run").stdout)["headers"] == [["c", None], ["a", "9"]]
    for options in ("--value-file - --null-key", "--edit --to-partition 1", "--tombstone"):
        assert run(kafka, f"{line} {options}", text=b"\xff").exit_code == 0
    headers = [("c", None), ("a", b"9")]
    expected = [(0, None, b"\xff", headers), (1, b"k", b"old\nnew", headers), (1, b"k", None, headers)]
    assert contents(kafka.records(other)) == expected


@pytest.mark.extended
def test_a_record_with_a_schema_id_is_edited_as_json_and_keeps_its_schema(kafka, topic, get):
    name, registry = topic(), f"--schema-registry {kafka.schema_registry_url}"
    first = kafka.schemas.register(f"{name}-value", record(id="int"))
    kafka.schemas.produce(name, {"id": 1})
    kafka.schemas.register(f"{name}-value", record(id="long"))
    assert "give --schema-registry" in run(kafka, f"resend {name} 0 0 --value 2").stderr
    assert run(kafka, f"resend {name} 0 0 {registry} --value", '{"id": "x"}').exit_code == 1
    assert run(kafka, f"resend {name} 0 0 {registry} --value", '{"id": 2}').exit_code == 0
    form = form_of(get, path := f"/resend?topic={name}")
    assert (form["value"], form["value_format"]) == ('{\r\n  "id": 1\r\n}', "json")
    status, text = get(path, form | {"value": '{"id": "kept"}'})
    assert (status, "kept" in text.partition("</form>")[0]) == (400, True)
    assert get(path, form | {"value": '{"id": 3}'})[0] == 303
    assert kafka.schemas.values(name) == [{"id": 1}, {"id": 2}, {"id": 3}]
    assert {one.value[:5] for one in kafka.records(name)} == {first.to_bytes(5)}


@pytest.mark.extended
def test_json_is_not_stored_in_place_of_a_record_that_cannot_be_decoded(kafka, topic, get):
    kafka.schemas.register("any", '"int"')
    kafka.produce(name := topic(), b"\0\0\0\xff\xffunknown schema")
    status, text = get.submit(f"/resend?topic={name}", {"value": "{}", "value_format": "json"})
    assert (status, "Choose Text" in text, len(kafka.records(name))) == (400, True, 1)


@pytest.mark.parametrize("indexes", [b"\4\0\0", b"\4\0\2"])
def test_an_edited_nested_message_keeps_its_writers_numbering(kafka, topic, get, indexes):
    name, text = (
        topic(),
        'syntax = "proto3"; message A { map<int32, int32> m = 1; message B { int32 n = 1; } }',
    )
    prefix = kafka.schemas.register(f"{name}-value", text).to_bytes(5) + indexes
    kafka.produce(name, prefix + b"\x08\1")
    assert get.submit(f"/resend?topic={name}", {"value": '{"n": 2}', "value_format": "json"})[0] == 303
    assert kafka.records(name)[1].value == prefix + b"\x08\2"


@pytest.mark.parametrize(
    ("options", "form", "message"),
    [
        ("1", {"offset": "1"}, "no record at offset 1"),
        ("0 --to missing", {"to": "missing"}, "no such topic"),
        ("0 --to _schemas", {"to": "_schemas"}, "internal topic"),
        ("0 --to-partition 1", {"to_partition": "1"}, "there is no 1"),
        ("0 --value x --tombstone", {"value": "x", "value_format": "null"}, "only one|was edited"),
    ],
)
def test_a_mistake_sends_nothing(kafka, topic, get, options, form, message):
    kafka.schemas.register("any", '"int"')
    kafka.produce(name := topic(), "v")
    assert re.search(message, run(kafka, f"resend {name} 0 {options}").stderr)
    assert re.search(message, get.submit(f"/resend?topic={name}", form)[1])
    assert len(kafka.records(name)) == 1


def test_an_invalid_edit_is_opened_again_and_kept_if_the_user_gives_up(kafka, topic, tmp_path, monkeypatch):
    kafka.produce(name := topic(), '{"price":1.10,"tags":["a b"]}')
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    shown = editor(monkeypatch, tmp_path, ("a b", 'c"'), ('c""', 'c d"'))
    assert run(kafka, f"resend {name} 0 0 --edit").exit_code == 0
    assert shown()[0] == '{\n  "price": 1.10,\n  "tags": [\n    "a b"\n  ]\n}\n'
    editor(monkeypatch, tmp_path, ("1.10", "cheap"))
    done = run(kafka, f"resend {name} 0 0 --edit")
    [kept] = tmp_path.glob("barnabas-edit-*")
    assert (done.exit_code, str(kept) in done.stderr, "cheap" in kept.read_text()) == (1, True, True)
    assert [one.value for one in kafka.records(name)[1:]] == [b'{"price":1.10,"tags":["c d"]}']


@pytest.mark.parametrize("encoding", ["utf-16", "utf-8-sig"])
def test_a_file_that_replaces_text_becomes_utf_8(kafka, topic, encoding):
    kafka.produce(name := topic(), "old")
    for option in ("", "--raw"):
        run(kafka, f"resend {name} 0 0 --value-file - {option}", text="thé".encode(encoding))
    assert [one.value for one in kafka.records(name)[1:]] == ["thé".encode(), "thé".encode(encoding)]


def test_other_bytes_that_replace_text_are_unchanged(kafka, topic):
    kafka.produce(name := topic(), "old")
    run(kafka, f"resend {name} 0 0 --value-file -", text=b"th\xe9\0\r\n")
    assert kafka.records(name)[1].value == b"th\xe9\0\r\n"


@pytest.mark.parametrize("command", ["resend {topic} 0 0 --value-file {path}", "produce {topic} {path}"])
def test_a_utf_32_file_is_refused_by_name(kafka, topic, tmp_path, command):
    kafka.produce(name := topic(), "old")
    (path := tmp_path / "new.txt").write_text("thé", "utf-32")
    done = run(kafka, command.format(topic=name, path=path))
    assert f"{path}: line 1: UTF-32 is not supported; save the input as UTF-8" in done.stderr
    assert (done.exit_code, len(kafka.records(name))) == (1, 1)


def test_keys_can_be_partitioned_as_librdkafka_does(kafka, topic, get):
    source, name, keys = topic(), topic(7), [f"k{number}" for number in range(12)]
    producer = Producer(kafka.confluent_config)
    for key in keys:
        producer.produce(name, b"v", key)
        kafka.produce(source, "v", key=key)
    assert producer.flush(60) == 0
    expected, option = {(one.key, one.partition) for one in kafka.records(name)}, "--partitioner librdkafka"
    run(kafka, f"produce {name} -k : {option}", text="".join(f"{key}:v\n" for key in keys))
    run(kafka, f"redrive {source} --to {name} --yes {option}")
    for offset in range(3):
        kafka.produce(name, "v", key=keys[offset], partitioner="librdkafka")
        run(kafka, f"resend {source} 0 {offset} --to {name} {option}")
        get.submit(f"/resend?topic={source}&offset={offset}", {"to": name, "partitioner": "librdkafka"})
        get.submit(f"/produce?topic={name}", {"key": keys[offset], "partitioner": "librdkafka"})
    found = [(one.key, one.partition) for one in kafka.records(name)]
    assert (len(found), set(found)) == (48, expected)


@pytest.mark.skipif(not hasattr(time, "tzset"), reason="needs tzset")
def test_a_command_says_how_it_reads_a_time_without_a_zone(kafka, topic, monkeypatch):
    kafka.produce(name := topic(), "v")
    said = "2026-01-31T14:00 has no zone, so it is read as UTC, which is 2026-01-31T23:00:00+09:00 here"
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "JST-9")
        time.tzset()
        results = [
            [run(kafka, f"{line} 2026-01-31T14:00{zone}").stderr for zone in ("", "+09:00")]
            for line in (
                f"topics purge {name} --dry-run --before-time",
                f"redrive {name} --dry-run --from-time",
                f"consume {name} --exit-at-end --from-time",
                f"groups reset-offsets g --topic {name} --to-datetime",
            )
        ]
    time.tzset()
    assert [(said in bare, "no zone" in zoned) for bare, zoned in results] == [(True, False)] * 4
    kafka.schemas.register(f"{name}-value", '{"type": "long", "logicalType": "timestamp-millis"}')
    done = run(
        kafka, f"produce {name} --schema-registry {kafka.schema_registry_url}", text='"2026-01-31T14:00"'
    )
    assert "read as UTC" in done.stderr


def test_purge_deletes_up_to_an_offset_a_time_or_the_end(kafka, topic):
    name = topic(2)
    for number in range(8):
        kafka.produce(name, str(number), partition=number // 4, timestamp_ms=1000 * number)
    for options, code, left in [
        ("", 2, "01234567"),
        ("--dry-run", 0, "01234567"),
        ("--confirm other", 1, "01234567"),
        (f"--confirm {name} --before-offset 1", 1, "01234567"),
        (f"--confirm {name} -p 0 --before-offset 5", 1, "01234567"),
        (f"--confirm {name} -p 2", 1, "01234567"),
        (f"--confirm {name} --before-time -1", 0, "01234567"),
        (f"--confirm {name} -p 0 --before-offset 1", 0, "1234567"),
        (f"--confirm {name} --before-time 5000", 0, "567"),
        (f"--confirm {name}", 0, ""),
    ]:
        assert run(kafka, f"topics purge {name} {options}").exit_code == code, options
        assert b"".join(one.value for one in kafka.records(name)).decode() == left


def test_the_console_deletes_only_what_was_previewed_and_confirmed(kafka, topic, get):
    kafka.produce(name := topic(), "old")
    purge, delete = f"/purge?topic={name}", f"/delete?topic={name}"
    form = form_of(get, purge) | {"confirm": name}
    kafka.produce(name, "new")
    for path in (purge, delete):
        assert (get(path, form | {"confirm": "x"})[0], get(path, {"confirm": name})[0]) == (400, 409)
        assert get(path, form, Origin="http://other.test")[0] == 403
    assert get(purge, form)[0] == 303
    assert [one.value for one in kafka.records(name)] == [b"new"]
    assert get(delete, form)[0] == 303
    kafka.create_topic(name)
    kafka.produce(name, "recreated")
    form["submission"] = "another tab"
    assert all("was recreated" in get(path, form)[1] for path in (purge, delete, f"/redrive?topic={name}"))
    assert len(kafka.records(name)) == 1


def test_internal_and_compacted_topics_are_refused(kafka, topic, get):
    kafka.schemas.register("any", '"int"')
    kafka.produce(compacted := topic(cleanup_policy="compact"), "v", key="k")
    run(kafka, f"redrive {compacted} --dry-run")  # creates __consumer_offsets
    assert "cleanup.policy" in run(kafka, f"topics purge {compacted} --confirm {compacted}").stderr
    assert "cleanup.policy" in run(kafka, f"topics purge {compacted} --dry-run").stderr
    assert "cleanup.policy" in get(f"/purge?topic={compacted}")[1]
    for name in ("_schemas", "__consumer_offsets"):
        assert "internal topic" in run(kafka, f"topics purge {name} --confirm {name}").stderr
        for path in (f"/purge?topic={name}", f"/delete?topic={name}"):
            assert all(
                "internal topic" in get(path, one)[1] for one in (None, {"plan": "00", "confirm": name})
            )
