"""A copy keeps its bytes: every format and schema version, through every pipe and dump."""

import itertools
import json
import random
import shlex

import pytest
from click import testing

from barnabas.cli.root import root
from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.errors import Code, RegistryError
from barnabas.operations.registry.formats import Parser
from barnabas.operations.registry.model import AVRO, JSON, PROTOBUF, Bundle, Schema
from barnabas.testing import KafkaBroker

_NUMBERS = itertools.count()
FORMATS = [AVRO, PROTOBUF, JSON]
REGISTRY = {
    "option": "--schema-registry {url}",
    "variable": "",
    "file": "--command-config {file}",
    "none": "",
}


def schema(kind, name, version):
    if kind == AVRO:
        fields = [{"name": "id", "type": "int"}, {"name": "note", "type": "string"}]
        fields += [{"name": "extra", "type": "int", "default": 7}] * (version - 1)
        return Schema(type=kind, text=json.dumps({"type": "record", "name": name, "fields": fields}))
    if kind == PROTOBUF:
        extra = "int32 extra = 3;" * (version - 1)
        return Schema(
            type=kind, text=f'syntax = "proto3"; message {name} {{ int32 id = 1; string note = 2; {extra} }}'
        )
    properties = {"id": {"type": "integer"}, "note": {"type": "string"}}
    properties |= {"extra": {"type": "integer"}} if version > 1 else {}
    document = {"title": name, "type": "object", "properties": properties, "additionalProperties": False}
    return Schema(type=kind, text=json.dumps(document))


def payload(kind, version, number, note, rng):
    """Return valid bytes in one of the forms that serializers write, which need not be ours."""
    text = note.encode()
    if kind == AVRO:
        return bytes([number * 2, len(text) * 2]) + text + b"\2" * (version - 1)
    if kind == PROTOBUF:
        fields = [bytes([8, number]), bytes([18, len(text)]) + text]
        return b"\0" + b"".join(rng.sample(fields, 2))
    separators = rng.choice([(", ", ": "), (",", ":"), (" , ", " : ")])
    return json.dumps(
        {"note": note, "id": number}, separators=separators, ensure_ascii=rng.random() < 0.5
    ).encode()


class Site:
    """A broker with its registry."""

    def __init__(self, kafka, folder):
        self.kafka, self.url, self.folder = kafka, kafka.schema_registry_url, folder
        self.client = RegistryClient(self.url)
        (folder / "client.properties").write_text(f"schema.registry.url={self.url}\n")

    def run(self, line, registry, text=None, code=0):
        variables = {
            "BARNABAS_BOOTSTRAP_SERVER": self.kafka.bootstrap_servers,
            "BARNABAS_SCHEMA_REGISTRY": self.url if registry == "variable" else None,
        }
        more = REGISTRY[registry].format(url=self.url, file=self.folder / "client.properties")
        done = testing.CliRunner(env=variables).invoke(
            root, shlex.split(f"{line} {more}"), input=text, catch_exceptions=False
        )
        assert done.exit_code == code, done.output
        return done

    def register(self, topic, kind, name, versions=(1, 2)):
        return {
            version: self.client.register(f"{topic}-{part}", schema(kind, name, version))
            for version, part in itertools.product(versions, PARTS)
        }

    def fill(self, kind, seed=0, notes=("tea", "é ü", "a\nb", "12345", "")):
        """Return a new topic with records of two schema versions, and the ids of those."""
        topic, rng = f"t{next(_NUMBERS)}", random.Random(seed)
        ids = self.register(topic, kind, topic)
        self.kafka.create_topic(topic, partitions=1)
        for version, note in itertools.product(ids, notes):
            key, value = (
                b"\0" + ids[version].to_bytes(4) + payload(kind, version, rng.randrange(11, 60), note, rng)
                for _ in PARTS
            )
            self.kafka.produce(topic, value, key=key)
        return topic, ids

    def dump(self, topic, registry):
        return self.run(f"consume {topic} --from-beginning --exit-at-end -o json", registry).stdout

    def pairs(self, topic):
        return [(record.key, record.value) for record in self.kafka.records(topic)]


PARTS = ("key", "value")


@pytest.fixture(scope="module")
def here(tmp_path_factory):
    with KafkaBroker(schema_registry=True) as kafka:
        yield Site(kafka, tmp_path_factory.mktemp("here"))


@pytest.fixture(scope="module")
def there(tmp_path_factory):
    """Another registry, in which the same ids stand for schemas that would also fit the records."""
    with KafkaBroker(schema_registry=True) as kafka:
        site = Site(kafka, tmp_path_factory.mktemp("there"))
        for number in range(100):
            site.client.register(f"other{number}", schema(AVRO, f"Other{number}", 1))
        yield site


def edited(dump, change):
    lines = [json.loads(line) for line in dump.splitlines()]
    for line in lines:
        change(line)
    return "".join(f"{json.dumps(line, sort_keys=True)}\n" for line in lines)


def as_released(line):
    for part, note in itertools.product(PARTS, ("stored", "schema_fingerprint")):
        del line[f"{part}_{note}"]


@pytest.mark.parametrize("kind", FORMATS)
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 6))])
def test_a_dump_gives_back_its_bytes_however_each_side_names_the_registry(here, kind, seed):
    topic, _ = here.fill(kind, seed)
    here.kafka.produce(topic, None, key=b"a tombstone")
    here.kafka.produce(topic, b'{"id": 1, "note": "plain"}', key=(2**24 + 5).to_bytes(8))
    here.kafka.produce(topic, b"\0\0\0\0\1\xff\xff", key=b"")
    rng = random.Random(seed)
    for reading, writing in itertools.product(REGISTRY, repeat=2):
        copy, dump = f"{topic}-{reading}-{writing}", here.dump(topic, reading)
        here.kafka.create_topic(copy, partitions=1)
        if rng.random() < 0.5:
            here.register(copy, kind, topic, [2])
        if rng.random() < 0.5:
            dump = edited(dump, lambda _: None)  # other spacing, escapes and order
        expected = here.pairs(topic)
        if writing == "option":  # which asks to encode the record that has no schema
            dump = "".join(line for line in dump.splitlines(keepends=True) if "plain" not in line)
            del expected[-2]
        here.run(f"produce {copy} --input json --repartition", writing, dump)
        assert here.pairs(copy) == expected, copy


@pytest.mark.parametrize("kind", FORMATS)
@pytest.mark.parametrize("registry", ["variable", "file"])
def test_a_plain_pipe_keeps_the_values(here, kind, registry):
    topic, _ = here.fill(kind, notes=("tea", "é ü"))
    consume = f"consume {topic} --from-beginning --exit-at-end"
    piped = here.run(consume, registry)
    assert piped.stdout_bytes == here.run(consume, "none").stdout_bytes
    assert "add --schema-registry URL to decode" in piped.stderr
    assert json.loads(here.run(consume, "option").stdout.splitlines()[0])["note"] == "tea"
    values = [value for _, value in here.pairs(topic) if b"\n" not in value]
    for copy in (f"{topic}-plain", f"{topic}-typed"):
        here.kafka.create_topic(copy, partitions=1)
        here.register(f"{topic}-typed", kind, topic, [2])
        here.run(f"produce {copy}", registry, b"\n".join(values))
        assert [value for _, value in here.pairs(copy)] == values


@pytest.mark.parametrize("registry", ["variable", "file"])
def test_a_terminal_gets_decoded_records_without_the_option(here, monkeypatch, registry):
    topic, _ = here.fill(AVRO, notes=("tea",))
    monkeypatch.setattr(testing._NamedTextIOWrapper, "isatty", lambda _: True)
    shown = here.run(f"consume {topic} --from-beginning -n 1 -q", registry).stdout
    assert json.loads(shown)["note"] == "tea"


def test_without_the_extra_a_files_registry_stops_only_what_depends_on_it(here, monkeypatch):
    topic, _ = here.fill(AVRO, notes=("tea",))
    monkeypatch.setattr("barnabas.operations.registry.formats.missing_packages", lambda: "the extra")
    consume = f"consume {topic} --from-beginning --exit-at-end -o json"
    done = here.run(consume, "file")
    assert (done.stdout, "not decoded" in done.stderr) == (here.dump(topic, "none"), True)
    for line in (f"{consume} --contains tea", f"produce {topic}"):
        assert "add --schema-registry ''" in here.run(line, "file", "{}", code=1).stderr
    assert "--schema-registry needs the extra" in here.run(consume, "option", code=1).stderr


def test_a_value_that_a_line_break_would_cut_is_named_and_refused(here):
    topic, _ = here.fill(AVRO, notes=("12345",))
    piped = here.run(f"consume {topic} --from-beginning --exit-at-end", "variable")
    assert "offset 0 contains a line feed" in piped.stderr
    refused = here.run(f"produce {topic}", "variable", piped.stdout_bytes, code=1)
    assert ("A line break may have cut it" in refused.stderr, len(here.pairs(topic))) == (True, 2)


@pytest.mark.parametrize("kind", FORMATS)
def test_an_edited_value_gets_its_own_schema_and_the_key_keeps_its_bytes(here, kind):
    topic, _ = here.fill(kind)
    before = here.pairs(topic)
    dump = edited(here.dump(topic, "option"), lambda line: line["value"].update(note="edited"))
    assert "needs --schema-registry" in here.run(f"produce {topic} --input json", "none", dump, code=1).stderr
    here.run(f"produce {topic} --input json", "variable", dump)
    after = here.pairs(topic)[len(before) :]
    assert [(key, value[:5]) for key, value in after] == [(key, value[:5]) for key, value in before]
    assert all(b"edited" in value for _, value in after)


@pytest.mark.parametrize("kind", FORMATS)
def test_an_undecoded_line_is_never_encoded_again_whichever_fields_it_has_lost(here, there, kind):
    topic, _ = here.fill(kind, notes=("tea",))
    dump, load, before = here.dump(topic, "variable"), f"produce {topic} --input json", here.pairs(topic)
    bare = edited(dump, lambda line: [line.pop(name) for name in line.keys() - PARTS])
    for text in (dump, bare):
        refused = here.run(f"{load} --value-subject {topic}-value", "variable", text, code=1)
        assert "its value is not decoded" in refused.stderr
    here.run(load, "variable", bare)
    assert here.pairs(topic) == before * 2
    refused = there.run(load, "variable", edited(dump, lambda line: line.pop("offset")), code=1)
    assert f"register it under {topic}-key" in refused.stderr


def test_a_number_may_be_respelled_or_edited_but_not_rounded(here):
    schema_id = here.client.register("numbers-value", Schema(type=JSON, text='{"type": "object"}'))
    stored = schema_id.to_bytes(5) + b'{"id": 1234567890123456789, "a": 1.50, "b": 0.00001, "c": 100}'
    here.kafka.produce("numbers", stored)
    dump, load = here.dump("numbers", "option"), "produce numbers --input json"
    here.run(load, "none", dump.replace("1.50", "1.5").replace("0.00001", "1e-05").replace("100}", "1E+2}"))
    rounded = dump.replace("1234567890123456789", "1234567890123456800", 1)
    for text in (rounded, rounded.replace("1.50", "2")):
        assert "rounded to 1234567890123456800" in here.run(load, "variable", text, code=1).stderr
    here.run(load, "variable", dump.replace("1234567890123456789", "1234567890123456790", 1))
    values = [value for _, value in here.pairs("numbers")]
    assert (values[:2], [json.loads(one[5:])["id"] for one in values[2:]]) == (
        [stored] * 2,
        [1234567890123456790],
    )


@pytest.mark.parametrize("kind", FORMATS)
def test_a_named_subject_converts_only_the_records_of_other_versions(here, kind):
    topic, ids = here.fill(kind)
    dump = edited(here.dump(topic, "option"), lambda _: None)
    here.run(f"produce {topic} --input json --value-subject {topic}-value", "option", dump)
    pairs = here.pairs(topic)
    assert {value[1:5] for _, value in pairs[10:]} == {ids[2].to_bytes(4)}
    assert (pairs[15:], [key for key, _ in pairs[10:]]) == (pairs[5:10], [key for key, _ in pairs[:10]])


@pytest.mark.parametrize("kind", FORMATS)
@pytest.mark.parametrize("reading", ["option", "variable"])
def test_beside_another_registry_a_record_gets_its_own_schema_or_an_error(here, there, kind, reading):
    topic, ids = here.fill(kind)
    (file := here.folder / "dump").write_text(here.dump(topic, reading))
    there.kafka.create_topic(topic, partitions=1)
    load = f"produce {topic} {file} --input json"
    there.register(topic, kind, topic, [1])
    assert f"register it under {topic}-key" in there.run(load, "variable", code=1).stderr
    assert there.pairs(topic) == []
    new_ids = there.register(topic, kind, topic)
    assert "--repartition" in there.run(load, "variable").stderr
    prefixes = {ids[version].to_bytes(5): new_ids[version].to_bytes(5) for version in ids}
    assert there.pairs(topic) == [
        tuple(prefixes[data[:5]] + data[5:] for data in pair) for pair in here.pairs(topic)
    ]


def test_a_topic_with_a_subject_for_each_record_type_is_copied(here, there):
    def values(site):
        ids = [
            site.client.register(f"mixed-shop.{name}", schema(AVRO, name, 1)) for name in ("Sale", "Refund")
        ]
        return [(None, one.to_bytes(5) + b"\2\2a") for one in ids]

    for _, value in (old := values(here)):
        here.kafka.produce("mixed", value)
    new, dump = values(there), here.dump("mixed", "option")
    there.run("produce mixed --input json", "variable", dump)
    released = edited(
        dump, lambda line: [line.pop(f"value_{one}") for one in ("stored", "schema_fingerprint")]
    )
    here.run("produce mixed --input json", "variable", released)
    assert (there.pairs("mixed"), here.pairs("mixed")) == (new, old * 2)


@pytest.mark.parametrize("reading", ["option", "variable"])
@pytest.mark.parametrize("times", [1, 2], ids=["time", "session"])
def test_a_windowed_key_gets_its_own_schema_although_no_option_names_the_window(here, there, reading, times):
    topic = f"t{next(_NUMBERS)}"
    old_id, new_id = (site.register(topic, AVRO, topic, [1])[1] for site in (here, there))
    rest = b"\2\2a" + (1_700_000_000_000).to_bytes(8) * times
    here.kafka.produce(topic, None, key=old_id.to_bytes(5) + rest)
    there.run(f"produce {topic} --input json --repartition", "variable", here.dump(topic, reading))
    assert there.pairs(topic) == [(new_id.to_bytes(5) + rest, None)]


@pytest.mark.parametrize("kind", FORMATS)
def test_a_dump_without_bytes_and_fingerprints_loads_only_where_its_ids_belong(here, there, kind):
    topic, _ = here.fill(kind)
    dump = edited(here.dump(topic, "option"), as_released)
    here.kafka.create_topic(copy := f"{topic}-copy", partitions=1)
    here.run(f"produce {copy} --input json", "variable", dump)
    shown = [
        [[json.loads(line)[name] for name in ("key", "value", "key_schema_id", "value_schema_id")]
         for line in here.dump(one, "option").splitlines()]
        for one in (topic, copy)
    ]  # fmt: skip
    assert shown[0] == shown[1]
    there.register(topic, kind, topic)
    assert "--key-subject" in there.run(f"produce {topic} --input json", "variable", dump, code=1).stderr
    there.run(
        f"produce {topic} --input json --key-subject {topic}-key --value-subject {topic}-value",
        "variable",
        dump,
    )
    assert len(there.pairs(topic)) == 10


def test_a_dump_without_fingerprints_loads_with_trusted_ids_if_subjects_are_named_after_records(here):
    ids = [here.client.register(name, schema(AVRO, name, 1)) for name in ("Paid", "Refunded")]
    dump = "".join(f'{{"value": {{"id": 1, "note": ""}}, "value_schema_id": {number}}}\n' for number in ids)
    assert "--trust-schema-ids" in here.run("produce events --input json", "variable", dump, code=1).stderr
    here.run("produce events --input json --trust-schema-ids", "variable", dump)
    assert here.pairs("events") == [(None, number.to_bytes(5) + b"\2\0") for number in ids]


def test_a_record_that_a_proto_file_decoded_keeps_its_bytes_and_its_schema_id(here):
    topic, _ = here.fill(PROTOBUF)
    (proto := here.folder / "own.proto").write_text(schema(PROTOBUF, topic, 2).text)
    before = here.pairs(topic)
    dump = here.run(f"consume {topic} --from-beginning --exit-at-end -o json --proto {proto}", "none").stdout
    for options in ("", f"--proto {proto}"):
        here.run(f"produce {topic} --input json {options}", "none", dump)
    changed = edited(dump, lambda line: line["value"].update(note="edited"))
    assert "needs --proto" in here.run(f"produce {topic} --input json", "none", changed, code=1).stderr
    here.run(f"produce {topic} --input json --proto {proto}", "none", changed)
    after = here.pairs(topic)
    assert after[:30] == before * 3
    assert [(value[:6], b"edited" in value) for _, value in after[30:]] == [(v[:6], True) for _, v in before]


def test_a_search_that_could_not_decode_a_record_fails_and_still_decodes_the_others(here, monkeypatch):
    topic, _ = here.fill(AVRO, notes=("tea", "tea"))
    failures, by_id = [RegistryError(Code.BUSY, "not now")], RegistryClient.by_id

    def failing_once(client, number):
        if failures:
            raise failures.pop()
        return by_id(client, number)

    search = f"""consume {topic} --from-beginning --exit-at-end --contains '"note":"tea"' -f '{{offset}}'"""
    assert here.run(search, "variable").stdout == "0123"
    monkeypatch.setattr(RegistryClient, "by_id", failing_once)
    done = here.run(search, "variable", code=1)
    assert (done.stdout, "1 of the records could not be decoded" in done.stderr) == ("123", True)


def test_a_search_is_complete_although_binary_data_starts_with_a_zero_byte(here):
    here.kafka.produce("binary", b"\0\x51\x17\x03\x09 random")
    here.run("consume binary --from-beginning --exit-at-end --contains tea", "variable")
    here.kafka.produce("binary", b"\0\0\1\0\0 of another registry")
    here.run("consume binary --from-beginning --exit-at-end --contains tea", "variable", code=1)


def test_the_fingerprints_that_dumps_hold_do_not_change():
    assert [Parser().fingerprint(Bundle(schema(kind, "Order", 1), {})) for kind in FORMATS] == [
        "8d986dd194ade359aa22ec02fcd7fee5",
        "cc0edbc6fb9e5c56080ea8135b8a1a42",
        "bbe2f5061865fbb9b765fbce766109bb",
    ]
