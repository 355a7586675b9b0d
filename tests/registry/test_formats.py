"""Parsing, compatibility, encoding and decoding in the three formats."""

import base64
import contextlib
import copy
import io
import json
import random
import socket
import tracemalloc
from datetime import UTC, date, datetime
from decimal import Decimal

import fastavro
import jsonschema
import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from barnabas.operations.registry import json_text, records
from barnabas.operations.registry.errors import DataError, InvalidSchemaError
from barnabas.operations.registry.formats import json_matching, json_patterns, protobuf_source
from barnabas.operations.registry.limits import Budget
from tests.registry import evolution
from tests.registry.memory import Memory, closed, parse, proto, record, valid
from tests.support.efforts import amounts

ROUNDS = amounts(60, 1000, 5000, pytest.mark.timeout(1200))
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}
ENUM = {"type": "enum", "name": "E", "symbols": ["A", "B"]}
ORDER = record(
    "Order",
    id="long",
    price=MONEY,
    day={"type": "int", "logicalType": "date"},
    at={"type": "long", "logicalType": "timestamp-millis"},
    note=(["null", "string"], None),
    ratio="float",
    tags={"type": "map", "values": {"type": "array", "items": ENUM}},
    raw="bytes",
    next=(["null", "Order"], None),
)
ORDER_JSON = {
    "id": 2**62,
    "price": "-12.50",
    "day": "2026-01-31",
    "at": "2026-01-31T10:00:00.123Z",
    "note": "é",
    "ratio": 0.1,
    "tags": {"k": ["B"]},
    "raw": "\x00\xff",
    "next": None,
}
RICH_PROTO2 = r"""
syntax = "proto2"; package a.b;
import "google/protobuf/descriptor.proto"; import public "google/type/money.proto";
import "confluent/meta.proto";
option java_package = "x\"y"; option optimize_for = CODE_SIZE;
message M {
  option deprecated = true;
  message First { optional bytes b = 1 [default = "\000\"\377"]; }
  map<string, First> by_name = 7;
  message Second {}
  oneof pick { string s = 2 [json_name = "S", default = "é\n"];
    group Inner = 3 { required double d = 1 [default = -inf]; } }
  repeated int32 n = 1 [packed = true, (unit) = "kg",
    (confluent.field_meta) = { tags: ["PII"] params { key: "k" value: "v" } }];
  optional google.type.Money money = 4;
  enum Kind { option allow_alias = true; A = 0; B = 0 [deprecated = true]; C = -1;
    reserved 5 to max; reserved "D"; }
  extensions 100 to 199; reserved 8, 1000 to max; reserved "old";
}
extend google.protobuf.FieldOptions { optional string unit = 50000; }
service S { rpc Call(stream M) returns (M) { option deprecated = true; } }
"""
RICH_PROTO3 = """syntax = "proto3"; package p; import "google/protobuf/timestamp.proto";
message A { optional int32 x = 1; map<int32, string> m = 2;
  message B { google.protobuf.Timestamp at_time = 1; } }
message C { repeated string s = 1; int64 n = 2; }"""
EDITION = 'edition = "2023"; message A { int32 x = 1 [features.field_presence = IMPLICIT]; reserved y; }'


def edition(body):
    return f'edition = "2023"; message M {{ {body} }}'


def sealed(**properties):
    return {"$schema": RECENT, "allOf": [{"properties": properties}], "unevaluatedProperties": False}


def tree(kind):
    return {"$ref": "#/$defs/n", "$defs": {"n": closed(value={"type": kind}, next={"$ref": "#/$defs/n"})}}


RECENT = "https://json-schema.org/draft/2020-12/schema"
LEGACY_REQUIRED = "[features.field_presence = LEGACY_REQUIRED]"
INT, STRING = {"type": "integer"}, {"type": "string"}
PART = {"properties": {"a": INT}, "required": ["a"]}


@pytest.mark.quick(cases=5)
@pytest.mark.parametrize(
    ("kind", "writer", "reader", "words"),
    [
        (
            "AVRO",
            record(x=["null", record("I", y="long")]),
            record(x=["null", record("I", y="int")]),
            "field I.y: long cannot be read as int",
        ),
        (
            "AVRO",
            record(x=ENUM),
            record(x=ENUM | {"symbols": ["A"]}),
            "field R.x: the reader's enum E has no default and lacks B",
        ),
        ("AVRO", record(), record(x=ENUM | {"default": "A"}), "field R.x: the writer lacks it"),
        ("AVRO", record(), record(x=("int", "one")), "default does not fit"),
        ("AVRO", record(x=MONEY), record(x=MONEY | {"scale": 3}), "field R.x: the decimal scale is 3"),
        ("AVRO", record(x=["null", "int"]), record(x="long"), "field R.x: null cannot be read as long"),
        ("AVRO", record("a.R"), record("a.S") | {"aliases": ["R"]}, None),
        ("AVRO", record(x="int", n=["null", "R"]), record(x=["null", "double"], n=["null", "R"]), None),
        ("JSON", {"type": "object"}, {"properties": {"a": INT}}, "$.a: the writer allows any value"),
        ("JSON", closed(a=INT), closed(a={"type": "number"}, b=STRING), None),
        ("JSON", closed(a=INT, b=INT), closed(a=INT), "$.b: the reader does not allow it"),
        ("JSON", closed(a=INT), closed(a=INT) | {"required": ["a"]}, "$.a: the reader requires it"),
        ("JSON", closed(), closed(a=INT | {"default": 1}) | {"required": ["a"]}, None),
        ("JSON", tree("integer"), tree("number"), None),
        ("JSON", tree("number"), tree("integer"), "$.value: the writer allows the type number"),
        ("JSON", {"type": ["string", "null"]}, {"oneOf": [{"type": "null"}, STRING]}, None),
        ("JSON", {"oneOf": [INT, STRING]}, {"oneOf": [INT]}, "oneOf lacks string"),
        ("JSON", {"allOf": [PART, {"required": ["b"]}]}, PART | {"required": ["a", "b"]}, None),
        ("JSON", {"allOf": [PART]}, {"allOf": [PART, {"required": ["b"]}]}, "$.b"),
        ("JSON", closed(x1=INT), closed() | {"patternProperties": {"^x": INT}}, None),
        ("JSON", closed(x1=INT), closed() | {"patternProperties": {"^x": STRING}}, "$.x1"),
        ("JSON", {"items": [INT]}, {"items": [INT, INT]}, "$[1]"),
        ("JSON", {"if": INT, "then": {"minimum": 0}}, {"if": INT, "then": {"minimum": 1}}, "changes if"),
        ("JSON", {"not": {"type": "number"}}, {"not": INT}, None),
        ("JSON", {"allOf": [PART], "unevaluatedProperties": False}, {"properties": {"a": STRING}}, "$.a"),
        ("JSON", {"oneOf": [INT]}, {"oneOf": [INT, {"type": "number"}]}, "several branches"),
        ("JSON", {"oneOf": [PART]}, {"oneOf": [PART, {"type": "object"}]}, None),
        ("JSON", {"const": 1}, {"enum": [True]}, "enum lacks 1"),
        ("JSON", {"oneOf": [INT, STRING]}, {"oneOf": [INT, {}]}, "several branches"),
        ("JSON", {"contains": INT, "minContains": 2}, {"contains": {"type": "number"}}, None),
        ("JSON", {"contains": INT}, {"contains": INT, "minContains": 2}, "minContains is stricter"),
        (
            "JSON",
            {"contains": INT, "maxContains": 1},
            {"contains": {}, "maxContains": 1},
            "maxContains is stricter",
        ),
        ("JSON", {"contains": {}}, {"contains": INT}, "narrows contains"),
        ("JSON", {"if": INT, "then": STRING}, {"if": STRING, "then": STRING}, "changes if"),
        ("JSON", {"if": INT}, {"if": INT, "else": STRING}, "changes if's else"),
        ("JSON", {"additionalItems": True}, {"additionalItems": False}, "does not allow"),
        ("JSON", sealed(a=INT), sealed(a=INT, b=INT), None),
        ("JSON", sealed(a=INT, b=INT), sealed(a=INT), "$.b: the reader leaves it to unevaluatedProperties"),
        ("JSON", sealed(a=INT), sealed(a=STRING), "$.a"),
        ("JSON", sealed(a=INT) | {"unevaluatedProperties": True}, sealed(a=INT), "(unevaluatedProperties)"),
        ("JSON", {"properties": {"title": INT}}, {"properties": {"title": STRING}}, "$.title"),
        ("JSON", {"const": {"title": "a"}}, {"const": {"title": "b"}}, "enum lacks"),
        (
            "PROTOBUF",
            proto("oneof old { int32 a = 1; int32 b = 2; }"),
            proto("oneof new { int32 a = 1; }"),
            "field M.b (2): the reader's oneof new lacks it",
        ),
        (
            "PROTOBUF",
            proto("oneof old { int32 a = 1; int32 b = 2; }"),
            proto("oneof new { int32 a = 1; int32 b = 2; }"),
            None,
        ),
        (
            "PROTOBUF",
            proto("oneof o { int32 a = 1; int32 b = 2; }"),
            proto("int32 a = 1; int32 b = 2;"),
            None,
        ),
        (
            "PROTOBUF",
            proto("oneof o { int32 a = 1; int32 b = 2; }"),
            proto("oneof o { int32 a = 1; } int32 b = 2;"),
            "M.b",
        ),
        ("PROTOBUF", proto("int32 a = 1;"), proto("repeated int32 a = 1;"), None),
        ("PROTOBUF", proto("optional int32 a = 1;"), proto("repeated int32 a = 1;"), "its label"),
        ("PROTOBUF", edition(""), edition(f"int32 a = 1 {LEGACY_REQUIRED};"), "the reader requires it"),
        ("PROTOBUF", edition(f"int32 a = 1 {LEGACY_REQUIRED};"), edition(""), "the writer requires it"),
        (
            "PROTOBUF",
            proto("required int32 a = 1;", "proto2"),
            edition(f"int32 a = 1 {LEGACY_REQUIRED};"),
            None,
        ),
        (
            "PROTOBUF",
            edition("M a = 1;"),
            edition("M a = 1;") + "option features.message_encoding = DELIMITED;",
            "M cannot be read as group M",
        ),
        (
            "PROTOBUF",
            proto("int32 a = 1; string b = 2;"),
            proto("int64 c = 1; repeated bytes b = 2; bool d = 3;"),
            None,
        ),
        (
            "PROTOBUF",
            proto("int32 a = 1;"),
            proto("string a = 1;"),
            "field M.a (1): int32 cannot be read as string",
        ),
        ("PROTOBUF", proto("repeated int32 a = 1;"), proto("int32 a = 1;"), "packed"),
        (
            "PROTOBUF",
            proto("map<string, int32> a = 1;"),
            proto("map<string, double> b = 1;"),
            "int32 cannot be read as double",
        ),
        (
            "PROTOBUF",
            proto("int32 a = 1; int32 b = 2;"),
            proto("oneof o { int32 a = 1; int32 b = 2; }"),
            "keeps only one",
        ),
        (
            "PROTOBUF",
            proto("oneof o { int32 a = 1; int32 b = 2; }"),
            proto("oneof o { int32 a = 1; }"),
            "field M.b (2)",
        ),
        ("PROTOBUF", proto("message N {}"), proto(""), "message M.N: the reader lacks it"),
        ("PROTOBUF", proto(""), proto("required int32 a = 1;", "proto2"), "the reader requires it"),
    ],
)
def test_a_compatible_change_has_no_problems_and_an_incompatible_one_names_its_reason(
    kind, writer, reader, words
):
    problems = parse(kind, reader).problems(parse(kind, writer))
    assert words in " ".join(problems) if words else problems == []


@pytest.mark.parametrize(
    ("kind", "schema", "name", "old", "new"),
    [
        ("AVRO", record(x="I"), "I", record("I", y="int"), record("I", y="string")),
        ("JSON", closed(x={"$ref": "i.json"}), "i.json", closed(y=INT), closed(y=STRING)),
        (
            "PROTOBUF",
            'syntax = "proto3"; import "i.proto"; message R { M x = 1; }',
            "i.proto",
            proto("int32 y = 1;"),
            proto("string y = 1;"),
        ),
    ],
)
def test_an_incompatible_change_inside_a_referenced_schema_is_reported(kind, schema, name, old, new):
    (problem,) = parse(kind, schema, {name: new}).problems(parse(kind, schema, {name: old}))
    assert ".y" in problem


@pytest.mark.extended
@pytest.mark.parametrize("rounds", ROUNDS)
def test_avro_data_written_under_an_accepted_change_is_read_by_another_library(rounds):
    generator, accepted = random.Random(1), 0
    for _ in range(rounds):
        _, old, new = evolution.avro_pair(generator)
        for writer, reader in ((old, new), (new, old)):
            if parse("AVRO", reader).problems(parse("AVRO", writer)):
                continue
            accepted += 1
            writing, reading = (
                fastavro.parse_schema(one, _ignore_default_error=True) for one in (writer, reader)
            )
            for _ in range(5):
                fastavro.schemaless_writer(
                    out := io.BytesIO(), writing, evolution.avro_value(generator, writer)
                )
                value = fastavro.schemaless_reader(io.BytesIO(out.getvalue()), writing, reading)
                assert fastavro.validate(value, reading)
                ours = parse("AVRO", writer)
                assert ours.decode(ours.encode(ours.decode(out.getvalue()))) == ours.decode(out.getvalue())
    assert rounds / 2 < accepted < rounds * 1.5


@pytest.mark.parametrize("rounds", ROUNDS)
def test_json_valid_under_the_writer_schema_is_valid_under_a_reader_schema_judged_compatible(rounds):
    generator, checked = random.Random(1), 0
    for _ in range(rounds):
        _, old, new = evolution.json_pair(generator)
        for writer, reader in ((old, new), (new, old)):
            if not parse("JSON", reader).problems(parse("JSON", writer)):
                values = (evolution.json_value(generator, writer) for _ in range(20))
                for value in filter(jsonschema.Draft7Validator(writer).is_valid, values):
                    jsonschema.Draft7Validator(reader).validate(value)
                    checked += 1
    assert checked > rounds


def nestings(inner, note):
    """Return schemas with `inner` in each possible position, annotated wherever that is allowed."""
    said = {"description": note, "x-owner": note, "examples": [note]}
    event = said | {"properties": {"kind": {"const": "a"}, "body": inner}, "required": ["kind"]}
    other = said | {"properties": {"kind": {"const": "b"}}, "required": ["kind"]}
    base = {"$defs": {"base": said | PART}}
    yield {"type": "object", "oneOf": [event, other]}
    yield {"oneOf": [event, other, STRING]}
    yield base | {"oneOf": [{"allOf": [{"$ref": "#/$defs/base"}, one]} for one in (event, other)]}
    yield base | {"anyOf": [said | {"$ref": "#/$defs/base", "allOf": [one]} for one in (other, event)]}
    yield {"$schema": RECENT, "allOf": [event], "properties": {"n": said}, "unevaluatedProperties": False}
    yield {"$schema": RECENT, "oneOf": [{"prefixItems": [inner]}], "unevaluatedItems": False}
    yield {"if": other, "then": event, "else": event, "not": other}
    yield {"contains": inner, "propertyNames": said, "dependencies": {"a": event, "b": ["c"]}}
    yield {"properties": {"a": inner}, "patternProperties": {"^(?!a)": said}}
    yield {
        "$defs": {"n": {"oneOf": [inner, {"type": "array", "items": {"$ref": "#/$defs/n"}}]}},
        "$ref": "#/$defs/n",
    }


def test_changed_annotations_and_properties_added_to_closed_objects_are_compatible_when_nested():
    variants = ((closed(a=INT), "old"), (closed(a=INT), "new"), (closed(a=INT, b=STRING), "new"))
    for schemas in zip(*(nestings(inner | {"title": note}, note) for inner, note in variants), strict=True):
        old, reworded, wider = (valid("JSON", one) for one in schemas)
        assert reworded.problems(old) == old.problems(reworded) == wider.problems(old) == [], schemas[0]
        assert old.problems(wider), schemas[0]


def nested_json(generator, depth):
    """Return a small schema made of keywords that apply to the same value."""
    if not depth:
        return generator.choice(
            [INT, STRING, PART, closed(a=INT), closed(a=INT, b=STRING), {"required": ["b"]}, {}]
        )
    one, other, third = (nested_json(generator, generator.randrange(depth)) for _ in range(3))
    return generator.choice(
        [
            {"allOf": [one, other]},
            {"anyOf": [one, other], "allOf": [third]},
            {"if": one, "then": other, "else": third},
            {"not": one},
            {"properties": {"a": one, "b": other}},
            {"allOf": [one, other], "unevaluatedProperties": False},
            {"contains": one, "items": other},
            {"dependentSchemas": {"a": one}},
        ]
    )


@pytest.mark.parametrize("rounds", ROUNDS)
def test_a_change_among_combined_json_schemas_is_accepted_only_if_values_still_fit(rounds):
    generator, accepted = random.Random(3), 0
    plain = [
        1,
        "x",
        None,
        {},
        {"a": 1},
        {"a": "x"},
        {"b": "x"},
        {"b": 1},
        {"a": 1, "b": "x"},
        {"a": 1, "c": 1},
    ]
    values = [*plain, *([one] for one in plain), *({name: one} for name in "ab" for one in plain)]
    for _ in range(rounds):
        old = json.loads(json.dumps(nested_json(generator, 2)))
        new = copy.deepcopy(old)
        node = generator.choice([one for one in evolution.walk(new) if not one.keys() & {"a", "b"}])
        node.clear()
        node |= nested_json(generator, generator.randrange(2))
        if not parse("JSON", new | {"$schema": RECENT}).problems(parse("JSON", old | {"$schema": RECENT})):
            accepted += 1
            for value in filter(jsonschema.Draft202012Validator(old).is_valid, values):
                assert jsonschema.Draft202012Validator(new).is_valid(value), (old, new, value)
    assert accepted > rounds / 10


def test_avro_json_conversion_agrees_with_another_library():
    order = parse("AVRO", ORDER)
    data = order.encode(json.dumps(ORDER_JSON))
    theirs = fastavro.schemaless_reader(io.BytesIO(data), ORDER)
    assert (theirs["price"], theirs["day"], theirs["raw"]) == (
        Decimal("-12.50"),
        date(2026, 1, 31),
        b"\x00\xff",
    )
    assert theirs["at"] == datetime(2026, 1, 31, 10, 0, 0, 123000, UTC)
    assert json.loads(order.decode(data)) == ORDER_JSON
    spelled = {"note": {"string": "é"}, "price": -12.5, "at": "2026-01-31T11:00:00.123+01:00", "day": 20484.0}
    assert (
        order.encode(json.dumps({key: one for key, one in (ORDER_JSON | spelled).items() if key != "next"}))
        == data
    )


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"id": "1"}, r'\$.id: expected long, not "1"'),
        ({"id": True}, "expected long"),
        ({"id": 2**63}, "expected long"),
        ({"price": "1.234"}, "scale 2"),
        ({"price": "1e999999999"}, "scale 2"),
        ({"price": "12345.67"}, "precision 6"),
        ({"price": "2"}, "is ambiguous"),
        ({"price": "1."}, "is ambiguous"),
        ({"nope": 1}, "no field nope"),
        ({"next": {"id": 1}}, r"\$.next: the field price is missing"),
        ({"tags": {"k": ["C"]}}, "expected enum E"),
        ({"at": "2026-01-31T10:00:00.1234Z"}, "more precise"),
    ],
)
def test_json_that_does_not_fit_avro_is_rejected_with_its_path(change, words):
    with pytest.raises(DataError, match=words):
        parse("AVRO", ORDER).encode(json.dumps(ORDER_JSON | change))


@pytest.mark.parametrize("other", ["null", "string"])
def test_a_decimal_in_avros_own_json_is_refused_and_a_number_is_taken(other):
    amount = parse("AVRO", [other, {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}])
    for text in ("2", "2.00", "\x00\xc8"):
        with pytest.raises(DataError, match="is ambiguous, because Avro's own JSON"):
            amount.encode(json.dumps({"bytes": text}))
    two = b"\x02\x04\x00\xc8"
    assert [amount.encode(text) for text in ("2", '{"bytes": 2}', '{"@bytes": "2.00"}')] == [two] * 3


@pytest.mark.parametrize("source", [RICH_PROTO2, RICH_PROTO3, EDITION], ids=["proto2", "proto3", "edition"])
def test_a_protobuf_descriptor_round_trips_through_proto_text(source):
    given = parse("PROTOBUF", source)
    stored = parse("PROTOBUF", given.formatted())
    assert stored.text == given.canonical
    assert stored.file == given.file


def test_protobuf_records_carry_message_indexes_and_normalization_ignores_field_order():
    schema = parse("PROTOBUF", RICH_PROTO3)
    assert schema.encode('{"x": 1}') == b"\x00\x08\x01"
    assert schema.encode('{"n": 1}', "p.C") == b"\x02\x02\x10\x01"
    nested = schema.encode('{"atTime": "1970-01-01T00:00:01Z"}', "A.B")
    assert nested[:3] == b"\x04\x00\x02"
    assert (
        schema.decode(nested)
        == schema.decode(b"\x04\x00\x00" + nested[3:])
        == '{"at_time":"1970-01-01T00:00:01Z"}'
    )
    with pytest.raises(DataError, match='no field named "y"'):
        schema.encode('{"y": 1}')
    swapped = [
        parse("PROTOBUF", proto(body)) for body in ("int32 a = 1; int32 b = 2;", "int32 b = 2; int32 a = 1;")
    ]
    assert swapped[0].normalized == swapped[1].normalized != swapped[1].canonical


@pytest.mark.extended
def test_a_schema_opens_no_url_and_no_file(tmp_path):
    (tmp_path / "own.json").write_text("{}")
    (tmp_path / "own.proto").write_text('syntax = "proto3"; message Own {}')
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/own.json"
        for schema in (
            {"$ref": url},
            {"$id": url, "items": {"$ref": "b.json"}},
            {"$ref": (tmp_path / "own.json").as_uri()},
        ):
            with pytest.raises(InvalidSchemaError, match="URLs are not fetched"):
                valid("JSON", schema)
        assert parse("JSON", {"$schema": url}).encode("1") == b"1"
        with pytest.raises(DataError, match="integer"):
            parse("JSON", {"$ref": url}, {url: INT}).encode('"text"')
        with pytest.raises(BlockingIOError):
            listener.accept()
    for name in (
        f"{tmp_path}/own.proto",
        f"../..{tmp_path}/own.proto",
        f"{str(tmp_path)[1:]}/own.proto",
        "0.in",
    ):
        with pytest.raises(InvalidSchemaError, match="not found"):
            parse("PROTOBUF", f'syntax = "proto3"; import "{name}"; message M {{ Own own = 1; }}')
    for name in (f"{tmp_path}/new.proto", "../new.proto", f"x={tmp_path}", f"x:{tmp_path}"):
        parse("PROTOBUF", proto(""), {name: proto("")})
    assert not (tmp_path / "new.proto").exists()
    name = f"{tmp_path}/own.proto"
    with pytest.raises(InvalidSchemaError, match='"Own" is not defined'):
        parse(
            "PROTOBUF", f'syntax = "proto3"; import "{name}"; message M {{ Own own = 1; }}', {name: proto("")}
        )


@pytest.mark.extended
def test_schemas_and_records_that_need_excessive_steps_or_recursion_are_refused(monkeypatch):
    monkeypatch.setattr(Budget.__init__, "__defaults__", (20_000,))
    doubled = record("D0")
    for depth in range(1, 30):
        doubled = record(f"D{depth}", a=doubled, b=f"D{depth - 1}")
    for schema, data in (
        (doubled, b""),
        ({"type": "array", "items": "null"}, b"\xfe" + b"\xff" * 7 + b"\x01"),
    ):
        with pytest.raises(DataError, match="steps"):
            parse("AVRO", schema).decode(data)
    with pytest.raises(DataError, match="recursion"):
        parse("AVRO", record(x="R")).decode(b"")

    def choices(leaf):
        levels = {str(at): {"anyOf": [{"$ref": f"#/$defs/{at + 1}"}] * 2} for at in range(30)}
        return parse("JSON", {"$ref": "#/$defs/0", "$defs": levels | {"30": leaf}})

    with pytest.raises(InvalidSchemaError, match="steps"):
        choices(INT).problems(parse("JSON", STRING))
    with pytest.raises(DataError, match="steps"):
        choices(INT).encode('"x"')


def test_schemas_and_records_that_repeat_a_very_long_name_are_refused():
    long = "n" * 200_000
    for kind, schema in (
        ("AVRO", record(f"{long}.R", **{f"f{at}": "R" for at in range(5000)})),
        ("JSON", {"$id": f"http://a.test/{long}/", "anyOf": [{"$id": str(at)} for at in range(5000)]}),
    ):
        with pytest.raises(InvalidSchemaError, match="steps"):
            parse(kind, schema)
    fields = "".join(f"N f{at} = {at};" for at in range(1, 200))
    with pytest.raises(InvalidSchemaError):
        parse("PROTOBUF", proto(f"message {long} {{ message N {{}} {fields} }}"))
    wide = parse("PROTOBUF", proto(f"repeated M {long[:5000]} = 1;"))
    with pytest.raises(DataError, match="too large as JSON"):
        wide.decode(b"\0" + b"\x0a\x02\x0a\x00" * 1000)


JUNK = [
    None,
    True,
    -1,
    1.5,
    "",
    "R",
    "int",
    "#",
    "#/x",
    "[",
    [],
    [[]],
    [1],
    {},
    {"type": {}},
    {"$ref": "#"},
    "\ud800",
]
KEYWORDS = [
    "type", "name", "namespace", "aliases", "default", "logicalType", "scale", "size", "symbols", "items",
    "fields",
    "$ref", "$id", "id", "$schema", "$defs", "prefixItems", "dependentRequired", "allOf", "not", "enum",
    "patternProperties", "unevaluatedProperties", "exclusiveMinimum", "$anchor", "$dynamicRef",
]  # fmt: skip


def mutated(generator, data):
    at = generator.randrange(len(data))
    return data[:at] + generator.randbytes(generator.randrange(3)) + data[at + generator.randrange(3) :]


@pytest.mark.extended
@pytest.mark.parametrize("rounds", ROUNDS)
def test_mutated_schemas_and_records_raise_only_the_declared_error_types(rounds):
    generator, api = random.Random(2), Memory()
    drafts = ["http://json-schema.org/draft-04/schema#", "https://json-schema.org/draft/2020-12/schema", ""]
    order, message = parse("AVRO", ORDER), parse("PROTOBUF", RICH_PROTO3)
    samples = [(order, order.encode(json.dumps(ORDER_JSON))), (message, message.encode('{"m": {"1": "x"}}'))]
    api.add("s", ORDER)
    outcomes = set()
    for turn in range(rounds):
        other = evolution.json_pair(generator)[1] | {"$schema": generator.choice(drafts)}
        for kind, original, value in (("AVRO", ORDER, ORDER_JSON), ("JSON", other, {"a": [1], "b": {}})):
            schema = copy.deepcopy(original)
            generator.choice(list(evolution.walk(schema)))[generator.choice(KEYWORDS)] = generator.choice(
                JUNK
            )
            with contextlib.suppress(InvalidSchemaError, DataError):
                parsed = parse(kind, schema)
                outcomes.add(
                    (
                        kind,
                        bool(parsed.problems(parse(kind, original)) + parse(kind, original).problems(parsed)),
                    )
                )
                parsed.formatted()
                parsed.decode(parsed.encode(json.dumps(value)))
        for parsed, data in samples:
            with contextlib.suppress(DataError):
                json.loads(parsed.decode(mutated(generator, data)))
        with contextlib.suppress(ValueError):
            records.decode(
                *(mutated(generator, part) if generator.random() < 0.5 else part for part in api.log[0])
            )
        if turn % 25 == 0:
            descriptor = mutated(
                generator, FileDescriptorProto.SerializeToString(parse("PROTOBUF", RICH_PROTO2).file)
            )
            with contextlib.suppress(InvalidSchemaError):
                parse("PROTOBUF", base64.b64encode(descriptor).decode())
    assert len(outcomes) == 4


@pytest.mark.extended
@pytest.mark.parametrize("rounds", ROUNDS)
def test_protobuf_comment_and_regex_preprocessors_do_not_raise_on_random_text(rounds):
    generator, verdicts = random.Random(4), set()
    words = [
        "option",
        "import",
        "map_entry",
        "group",
        "true",
        "a",
        "1",
        "//",
        "/*",
        "*/",
        "\n",
        *"=;{}[](),'\"\\ ",
    ]
    pieces = [r"\p{L}", r"\k<a>", r"\x{", r"\Q", r"\c", "(?<", "(?i", "{1,2}", "&&", *"a1\\[]()^$*-|{}>?P"]
    for _ in range(rounds * 4):
        text = " ".join(generator.choices(words, k=generator.randrange(12)))
        protobuf_source.outline(text)
        json_text.without_comments(text)
        for leniency in protobuf_source.Leniency:
            edited = protobuf_source.Source(text, leniency, (), {}).text
            assert (len(edited), edited.count("\n")) == (len(text), text.count("\n"))
        pattern = "".join(generator.choices(pieces, k=generator.randrange(7)))
        verdicts.add((json_patterns.defect(pattern) is None, json_matching._engines(pattern)[0] is not None))
    assert verdicts >= {(True, True), (False, False)}


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(
    "name", ["./common.proto", "../a//b.proto", "/abs/my types.proto", "dir\\é:x=y.proto"]
)
def test_a_protobuf_reference_can_have_any_name(name):
    written = name.replace("\\", "\\\\")
    imports = {name: 'syntax = "proto3"; message Common { int32 n = 1; }'}
    text = f'syntax = "proto3"; import /* it */ public "{written}"; message M {{ Common c = 1; }}'
    parsed = parse("PROTOBUF", text, imports)
    assert parsed.file.dependency == [name]
    assert json.loads(parsed.decode(parsed.encode('{"c": {"n": 1}}'))) == {"c": {"n": 1}}
    for again in parsed.canonical, parsed.formatted():
        assert parse("PROTOBUF", again, imports).canonical == parsed.canonical
    with pytest.raises(InvalidSchemaError) as raised:
        parse("PROTOBUF", text, {name: "message {"})
    assert name in str(raised.value)


@pytest.mark.parametrize(
    ("pattern", "text", "matches"),
    [
        ("^a.b$", "a\rb", False),
        ("^a$", "a\r\n", True),
        (r"^\v$", "\n", True),
        (r"^\0101$", "A", True),
        ("^[a-c&&[^b]]", "b", False),
    ],
)
def test_patterns_have_their_java_meaning_in_records_and_in_comparisons(pattern, text, matches):
    with contextlib.nullcontext() if matches else pytest.raises(DataError):
        parse("JSON", {"pattern": pattern}).encode(json.dumps(text))
    reader = parse("JSON", closed() | {"patternProperties": {pattern: INT}})
    assert bool(reader.problems(parse("JSON", closed(**{text: INT})))) != matches


@pytest.mark.parametrize(
    "pattern", ["^(?!x-)y", "(?<!x+)y$", "^y++", r"^(y)\1?$", r"^y|\p{IsGreek}", "^(?:a*)*y", "(?x) y"]
)
def test_a_property_can_be_added_beside_any_java_pattern_unless_it_narrows_it(pattern):
    def schema(**properties):
        return parse("JSON", closed(a=STRING, **properties) | {"patternProperties": {pattern: STRING}})

    assert not schema(**{"a" * 50: STRING}).problems(schema())
    assert schema(y=INT).problems(schema())
    is_decided = not any(part in pattern for part in (r"\1", "Greek", "(?x)"))
    assert not (is_decided and schema(b=INT).problems(schema()))


def test_the_patterns_of_a_new_schema_are_limited_together_and_a_stored_one_still_opens():
    def defects(*patterns):
        return parse("JSON", {"allOf": [{"pattern": one} for one in patterns]}).defects

    assert not defects(*["a" * 150_000] * 2)
    for patterns in ["a" * 150_000, "b" * 150_000], ["." * 1_000_000]:
        assert "more than 200,000 characters" in str(defects(*patterns))


@pytest.mark.extended
def test_nested_groups_do_not_multiply_the_memory_for_a_pattern():
    def nested(count):
        return "(" * 150 + "$" * count + ")" * 150

    tracemalloc.start()
    try:
        assert json_patterns.defect(nested(3000)) is None
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()
    assert json_patterns.Search(Budget("it")).finds(nested(3000), "") is None
    with pytest.raises(InvalidSchemaError, match="steps"):
        json_patterns.Search(Budget("it", 20_000)).finds("a" + nested(500), "")
