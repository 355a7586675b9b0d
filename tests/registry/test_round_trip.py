"""What `consume` prints, `produce` writes back as the same value."""

import io
import json
import math
import random

import fastavro
import pytest
from google.protobuf import message_factory

from barnabas.operations.registry.errors import AmbiguousMessageError, DataError
from barnabas.operations.registry.formats import Style
from tests.registry.memory import parse, proto, record
from tests.support.efforts import amounts

ROUNDS = amounts(150, 3000, 20_000, pytest.mark.timeout(1200))
TEXTS = ["", "A", "NaN", "1.50", "1970-01-02", "ab", "\0\n\xff", "long", "@long", "null"]
NUMBERS = {
    "int": [0, 1, -(2**31)],
    "long": [0, 1, 2**53 + 1, -(2**63), 2**63 - 1],
    "float": [0.0, -0.0, 1.0, 0.1, 1e-45, 3.4028234e38, math.inf, math.nan],
    "double": [0.0, -0.0, 1.0, 0.1, 2.0**53, 5e-324, 1.7e308, -math.inf, math.nan],
}
LOGICAL = {
    "int": ["date", "time-millis"],
    "long": ["timestamp-millis", "timestamp-micros", "local-timestamp-micros", "time-micros"],
}


def primitive(kind, value):
    fastavro.schemaless_writer(out := io.BytesIO(), kind, value)
    return out.getvalue()


def avro_type(generator, kind, depth):
    """Return a schema, and a function that returns the bytes of a random value."""
    name = f"T{generator.getrandbits(40)}"
    if kind in NUMBERS:
        logical = generator.choice([None, None, *LOGICAL.get(kind, ())])
        return {"type": kind, "logicalType": logical}, lambda: primitive(
            kind, generator.choice(NUMBERS[kind])
        )
    if kind in ("string", "bytes"):
        encoding = "utf-8" if kind == "string" else "latin-1"
        return kind, lambda: primitive("bytes", generator.choice(TEXTS).encode(encoding))
    if kind in ("record", "array", "map"):
        inner, value = avro_union(generator, depth - 1)
        if kind == "record":
            field = generator.choice(["a", "long"])
            return record(name, **{field: inner}), value
        key = (lambda: primitive("string", generator.choice(TEXTS))) if kind == "map" else bytes
        return {
            "type": kind,
            "items": inner,
            "values": inner,
        }, lambda: generator.choice([b"", b"\2" + key() + value()]) + b"\0"
    schema, values = {
        "null": ("null", [b""]),
        "boolean": ("boolean", [b"\0", b"\1"]),
        "enum": ({"type": "enum", "name": name, "symbols": ["A", "NaN"]}, [b"\0", b"\2"]),
        "fixed": ({"type": "fixed", "name": name, "size": 2}, [b"ab", b"\0\xff"]),
        "decimal": (
            {"type": "fixed", "name": name, "size": 2, "logicalType": "decimal", "precision": 5, "scale": 2},
            [b"\0\x96", b"\x80\0"],
        ),
    }[kind]
    return schema, lambda: generator.choice(values)


def avro_union(generator, depth):
    kinds = [*NUMBERS, "string", "bytes", "null", "boolean", "enum", "enum", "fixed", "decimal"]
    kinds += ["record", "record", "record", "array", "map"] if depth else []
    branches = [
        avro_type(generator, kind, depth) for kind in generator.sample(kinds, generator.randint(1, 5))
    ]

    def value():
        index = generator.randrange(len(branches))
        return primitive("long", index) + branches[index][1]()

    return [schema for schema, _ in branches], value


@pytest.mark.parametrize("rounds", ROUNDS)
def test_random_avro_records_round_trip_through_json_with_the_same_bytes(rounds):
    generator = random.Random(1)
    for _ in range(rounds):
        schema, value = avro_union(generator, 2)
        parsed = parse("AVRO", schema)
        for data in (value() for _ in range(10)):
            assert parsed.encode(parsed.decode(data)) == data, (schema, parsed.decode(data))


@pytest.mark.parametrize(
    ("schema", "data", "printed"),
    [
        ([record("A", x="int"), record("B", x="int")], b"\0\2", '{"x":1}'),
        ([record("A", x="int"), record("n.B", x="int")], b"\2\2", '{"n.B":{"x":1}}'),
        ([record("A", x="int"), record("B", y="int")], b"\2\2", '{"y":1}'),
        (["double", "long"], b"\2" + primitive("long", 2**53 + 1), "9007199254740993"),
        (["long", "double"], b"\2" + primitive("double", 5), "5.0"),
        (["int", "long"], b"\2\2", '{"long":1}'),
        (["int", "long", {"type": "map", "values": "int"}], b"\2\2", '{"@long":1}'),
        (["null", "string"], b"\2\2x", '"x"'),
        ('"bytes"', b"\2ab", '"\\u0002ab"'),
        ({"type": "bytes"}, b"", '""'),
        (record(x="bytes"), b"\4ab", '{"x":"ab"}'),
    ],
)
def test_avro_names_a_union_branch_only_if_it_is_ambiguous(schema, data, printed):
    parsed = parse("AVRO", schema)
    assert (parsed.decode(data), parsed.encode(printed)) == (printed, data)


@pytest.mark.extended
def test_a_deeply_nested_recursive_avro_union_is_decoded_completely():
    branches = ["null", "Add", "Not"]
    tree = record("Add", left=["null", "Add", record("Not", left=branches, tag="string")], tag="int")
    parsed, data = parse("AVRO", tree), b"\4" * 30 + b"\0" + b"\2x" * 30 + b"\2"
    assert parsed.decode(data).count('"tag":"x"') == 30


def test_an_avro_decimal_above_its_precision_is_printed_with_its_branch_and_cannot_be_encoded():
    parsed = parse("AVRO", [{"type": "bytes", "logicalType": "decimal", "precision": 2}, "string"])
    printed = parsed.decode(b"\0\4\x10\0")
    assert printed == '{"@bytes":"4096"}'
    with pytest.raises(DataError, match="does not fit precision"):
        parsed.encode(printed)


EVENTS = """syntax = "proto3"; package p; import "google/protobuf/timestamp.proto";
message Order { int64 id = 1; map<string, string> labels = 2; float share = 3; optional bytes raw = 4;
  oneof pick { Kind kind = 5; Order next = 6; } repeated double rates = 7; google.protobuf.Timestamp at = 8;
  message Paid { int64 id = 1; } message Refunded { int64 id = 1; string why = 2; } }
message Audit { int64 id = 1; } enum Kind { NONE = 0; }"""
INDEXES = {"p.Order": b"\0", "p.Audit": b"\2\2", "p.Order.Paid": b"\4\0\2", "p.Order.Refunded": b"\4\0\4"}


def order_fields(generator, depth):
    fields = {
        "id": generator.choice(NUMBERS["long"]),
        "labels": {generator.choice(TEXTS): generator.choice(TEXTS)},
        "share": generator.choice(NUMBERS["float"]),
        "raw": generator.choice([b"", b"\xff"]),
        "rates": generator.sample(NUMBERS["double"], 2),
        "at": {"seconds": generator.choice([0, 2**31]), "nanos": generator.choice([0, 1])},
    } | ({"next": order_fields(generator, depth - 1)} if depth else {"kind": generator.choice([0, 7])})
    return {name: one for name, one in fields.items() if generator.random() < 0.5}


@pytest.mark.parametrize("rounds", ROUNDS)
def test_random_protobuf_records_round_trip_through_json_with_the_same_bytes(rounds):
    generator, parsed, style = random.Random(1), parse("PROTOBUF", EVENTS), Style(map_entries="counted")
    for _ in range(rounds):
        name = generator.choice(sorted(INDEXES))
        kind = message_factory.GetMessageClass(parsed._pool.FindMessageTypeByName(name))
        fields = (
            order_fields(generator, 2) if name == "p.Order" else {"id": generator.choice(NUMBERS["long"])}
        )
        unknown = generator.choice([b"", b"", b"", b"\x78\x01"])
        data = INDEXES[name] + kind(**fields).SerializeToString() + unknown
        printed = parsed.decode(data, style)
        assert parsed.encode(printed, style=style) == data, printed
        assert ("@wire" in printed) == bool(
            unknown or "3.4028235e+38" in printed
        )  # the largest float does not round-trip through JSON


def test_protobuf_json_has_type_and_wire_keys_only_where_information_would_be_lost():
    parsed = parse("PROTOBUF", EVENTS)
    assert parsed.decode(b"\0\x08\x01") == '{"id":"1"}'
    assert parsed.decode(b"\2\2\x08\x01") == '{"@type":"p.Audit","id":"1"}'
    assert parsed.decode(b"\2\2\x08\x01", Style(is_exact=False)) == '{"id":"1"}'
    assert parsed.decode(b"\4\0\4\x12\x01x") == '{"why":"x"}'
    with pytest.raises(DataError, match="differ from @wire"):
        parsed.encode(parsed.decode(b"\0\x08\x01\x78\x01").replace('"1"', '"2"'))


def test_an_ambiguous_message_index_is_never_guessed():
    parsed, warnings = parse("PROTOBUF", EVENTS), []
    counted, skipped = Style(map_entries="counted"), Style(map_entries="skipped")
    either = b"\4\0\2\x08\x01"
    with pytest.raises(
        AmbiguousMessageError, match=r"Paid with --map-entries counted, and p\.Order\.Refunded"
    ):
        parsed.decode(either)
    assert [parsed.message_name(either, one) for one in (counted, skipped)] == [
        "p.Order.Paid",
        "p.Order.Refunded",
    ]
    assert parsed.decode(either + b"\x12\x01x") == '{"id":"1","why":"x"}'  # Paid has no such field
    assert parsed.message_name(b"\4\0\0") == "p.Order.Paid"
    assert parsed.encode('{"id": 1}', "Order.Refunded", skipped) == either
    assert parsed.encode('{"id": 1}', "Order.Paid", Style(warn=warnings.append)) == either
    assert "--map-entries skipped" in warnings[0]


def test_protobuf_records_without_message_indexes_or_with_a_publicly_imported_type_are_decoded():
    assert parse("PROTOBUF", EVENTS).decode(b"\x08\x01") == '{"id":"1"}'
    wrapper = parse(
        "PROTOBUF", 'syntax = "proto3"; import public "m.proto";', {"m.proto": proto("int32 a = 1;")}
    )
    assert wrapper.decode(b"\0\x08\x01") == '{"a":1}'


def test_a_second_field_of_a_proto2_groups_type_keeps_the_order_of_nested_messages():
    body = """optional group G = 1 {} optional G again = 2; map<int32, int32> m = 3;
        message Z {} optional group H = 4 {}"""
    parsed = parse("PROTOBUF", proto(body, "proto2"))
    for stored in (parsed.canonical, parsed.normalized):
        nested = parse("PROTOBUF", stored).file.message_type[0].nested_type
        assert [one.name for one in nested] == ["G", "MEntry", "Z", "H"]


def json_value(generator, depth):
    """Return JSON text, with numbers that a float would change."""
    if depth and generator.random() < 0.6:
        items = [json_value(generator, depth - 1) for _ in range(generator.randrange(3))]
        named = (f"{json.dumps(generator.choice(TEXTS))}:{one}" for one in items)
        return generator.choice([f"[{','.join(items)}]", f"{{{','.join(named)}}}"])
    numbers = ["1.10", "-0.0", "1e400", "12345678901234567890.123", "9007199254740993"]
    return generator.choice([*numbers, "null", '"a \\" b\\u00e9 é"', '"\\ud800"'])


@pytest.mark.parametrize("rounds", ROUNDS)
def test_random_json_records_round_trip_with_the_same_bytes(rounds):
    generator, parsed = random.Random(1), parse("JSON", {"items": {"$ref": "#"}, "exclusiveMinimum": -1})
    for data in (json_value(generator, 3).encode() for _ in range(rounds)):
        assert parsed.encode(parsed.decode(data)) == data


UNEVALUATED = {"$schema": "https://json-schema.org/draft/2020-12/schema", "unevaluatedProperties": False}
OLD_DRAFT = {"$schema": "http://json-schema.org/draft-04/schema#", "minimum": 0, "exclusiveMinimum": True}


@pytest.mark.parametrize(
    ("schema", "fits", "does_not"),
    [
        ({"multipleOf": 0.01}, "19.99", "19.995"),
        ({"multipleOf": 0.1}, "123456789012345678901.3", "0.30000000000000000001"),
        ({"pattern": r"^(?<a>\p{Lu})[\p{L}\d]\k<a>$"}, '"ÉßÉ"', '"éßé"'),
        ({"pattern": r"^[\w-.]\W$"}, '"-é"', '"+é"'),
        ({"patternProperties": {r"^\p{L}$": {}}, "additionalProperties": False}, '{"é":1}', '{"1":1}'),
        ({"$ref": "old.json"}, "0.5", "0"),
        (UNEVALUATED | {"patternProperties": {r"^\p{L}$": {}}}, '{"é":1}', '{"1":1}'),
        (
            UNEVALUATED | {"$ref": "#/$defs/a", "$defs": {"a": {"properties": {"a": {}}}}},
            '{"a":1}',
            '{"b":1}',
        ),
        (UNEVALUATED | {"anyOf": [{"properties": {"a": {"const": 1}}}, {}]}, '{"a":1}', '{"a":2}'),
        (
            UNEVALUATED | {"if": {"properties": {"a": {"const": 1}}}, "then": {"properties": {"b": {}}}},
            '{"a":1,"b":1}',
            '{"a":2,"b":1}',
        ),
    ],
)
def test_json_is_encoded_only_if_it_fits_its_schema(schema, fits, does_not):
    parsed = parse("JSON", schema, {"old.json": OLD_DRAFT})
    assert parsed.encode(fits) == fits.encode()
    with pytest.raises(DataError):
        parsed.encode(does_not)
