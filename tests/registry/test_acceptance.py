"""Which schemas register, and which are found again, in the forms that Confluent's clients send."""

import json

import fastavro
import pytest

from barnabas.operations.registry import api as routes
from barnabas.operations.registry.changes import Context, Effort, NeedsEffortError
from barnabas.operations.registry.formats import Parser
from tests.registry.memory import Memory, closed, parse, proto, record, reference, stored, text

ENUM = {"type": "enum", "name": "E", "symbols": ["A"]}
DRAFT_4 = {"$schema": "http://json-schema.org/draft-04/schema#"}
RECENT = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
ENTRY = "message TagsEntry { option map_entry = true; string key = 1; int32 value = 2; }"
JAVA_MAP = proto(f"repeated .M.TagsEntry tags = 1; {ENTRY}")
MAP = "map<string, int32> tags = 1;"
PII = '[(confluent.field_meta) = { tags: ["PII"] }]'


def cases(kind, *rows):
    return [(kind, *row) if isinstance(row, tuple) else (kind, row, None) for row in rows]


@pytest.mark.parametrize(
    ("kind", "schema", "refusal"),
    cases(
        "AVRO",
        '// a note\n{"type": /* "here" */ "string", "doc": "http://a/*b*/"}',
        record(a="E", b=ENUM),
        [record("A", b="B"), record("B", a=["null", "A"])],
        record(a=ENUM, b=ENUM | {"doc": "again"}),
        record("n.R", a=ENUM | {"namespace": ""}, b="E"),
        record(a=record("Failure") | {"type": "error"}),
        record(a=(["null", "int"], 1), b=(ENUM, "Z"), c=("double", "NaN")),
        {"type": "record", "name": "R", "fields": [{"name": "a", "type": "int", "order": "IGNORE"}]},
        ('"int" /* open', "Extra data"),
        (record(a=ENUM, b=ENUM | {"symbols": ["B"]}), "two different definitions"),
        (record(a="Other"), "Other is not defined"),
        (record(**{"order-id": "int"}), "'order-id' must match"),
        (record(é="int"), "'é' must match"),
        (record("1st"), "'1st' must match"),
        (record("db-1.R"), "namespace 'db-1'"),
        (ENUM | {"symbols": ["a b"]}, "'a b' must match"),
        (ENUM | {"aliases": ["a-b"]}, "'a-b' must match"),
        (ENUM | {"default": "Z"}, "none of its symbols"),
        (record(a=("string", None)), "field R.a: the default"),
        (record(a=("int", 2**40)), "field R.a: the default"),
        (record(a=(record("I", x="int"), {})), "field R.a: the default"),
    )
    + cases(
        "JSON",
        DRAFT_4 | {"required": [], "enum": [1, 1], "properties": {"a": True}},
        RECENT | {"properties": {"a": {"$id": "#/properties/a", "$ref": "#/$defs/a"}}, "$defs": {"a": {}}},
        {"$schema": "http://json-schema.org/draft-03/schema#"},
        {"required": ["a", "a"], "type": ["object", "object"], "examples": "one", "$comment": 1, "allOf": []},
        {"definitions": {"a": {"type": "text"}, "b": "x", "c": {"$ref": "#/nowhere"}}},
        {"pattern": r"[\ud800\udc00-\udbff\udfff]"},
        {"dependencies": {"a": {}, "b": ["a"]}},
        {"pattern": r"^(?<a>\p{L}|[\w-.\P{Lu}])(?i)\k<a>(?<=a+)\Q(\E\z"},
        ({"$ref": "#/definitions/a", "definitions": {"a": {"type": "text"}}}, '"type" must be'),
        (RECENT | {"$defs": {"a": {"type": "text"}}}, '"type" must be'),
        ({"properties": {"a": {"required": True}}}, '"required" must be'),
        ({"properties": {"a": "string"}}, '"properties" must be'),
        ({"minimum": 0, "exclusiveMinimum": True}, "must be a number"),
        ({"maxLength": 1.5}, "must be an integer"),
        ({"multipleOf": 0}, "must not be 0"),
        ({"$id": "a b"}, "must be a URI"),
        ({"patternProperties": {"(": {}}}, "no regular expression"),
        *(
            ({"pattern": one}, "no regular expression")
            for one in ("([a-z]", "[z-a]", "*", "{a}", "[[a]", "(?P<a>b)")
        ),
    )
    + cases(
        "PROTOBUF",
        JAVA_MAP,
        proto("repeated Other o = 1; message Other { option map_entry = true; int32 key = 1; }"),
        proto('option (a) = { b: ["}"] }; string s = 1 [(x.y).z = 1, json_name = "S", (w) = -1];'),
        proto(
            "string s = 1 [unheard_of = 1]; google.protobuf.Timestamp at = 2; confluent.type.Decimal d = 3;"
        ),
        proto("") + 'import "checks/absent.proto"; option php_generic_services = true;',
        (proto("Absent a = 1 [(x) = 1];") + 'import "absent.proto";', "import absent.proto was not found"),
        (proto("\nint32 a = 1 [(x)\n= 1];\nint32 b = 1;"), "line 4:"),
    ),
)
def test_a_schema_that_confluent_accepts_registers_once_and_others_are_refused_with_a_reason(
    kind, schema, refusal
):
    api = Memory()
    assert api.add("s", schema, schemaType=kind) == (42201 if refusal else 1)
    if refusal:
        assert refusal in api.message
        return
    served = api("GET", "/schemas/ids/1")["schema"]
    assert [api.add("s", one, schemaType=kind) for one in (schema, served)] == [1, 1]
    assert len(api.log) == 1
    if kind == "AVRO" and "namespace" not in served:  # other libraries take less than Java's
        fastavro.parse_schema(json.loads(served), _ignore_default_error=True)


def test_changing_an_unresolvable_protobuf_option_creates_a_version_and_field_tags_are_kept():
    api = Memory()
    texts = [
        f"{proto(f'string a = 1 {PII}; int32 b = 2 [(low) = {low}];')} package a.confluent;" for low in (1, 2)
    ]
    assert [api.add("s", one, "normalize=true", schemaType="PROTOBUF") for one in texts * 2] == [1, 2, 1, 2]
    assert api("GET", "/schemas/ids/2")["schema"] == texts[1]
    assert b"PII" in parse("PROTOBUF", texts[0]).file.SerializeToString()


def test_a_declared_map_entry_message_is_treated_as_a_map():
    api, java = Memory(), parse("PROTOBUF", JAVA_MAP)
    assert java.decode(java.encode('{"tags": {"a": 1}}')) == '{"tags":{"a":1}}'
    spellings = (JAVA_MAP, proto(MAP), java.formatted())
    assert {
        api.add(f"s{at}", one, "normalize=true", schemaType="PROTOBUF") for at, one in enumerate(spellings)
    } == {1}
    user = proto("") + 'import "m.proto"; package p; message U { .M m = 1; }'
    assert '"tags":{"a":1}' in (nested := parse("PROTOBUF", user, {"m.proto": JAVA_MAP})).decode(
        nested.encode('{"m": {"tags": {"a": 1}}}', "U")
    )


def test_a_declared_map_entry_is_kept_in_the_schema_only_if_it_affects_javas_message_indexes():
    api, implied = Memory(), proto(f"{MAP} message Paid {{}}")
    declared = proto(f"repeated TagsEntry tags = 1; {ENTRY} message Paid {{}}")
    descriptor = parse("PROTOBUF", implied).formatted()
    assert [api.add("s", one, schemaType="PROTOBUF") for one in (declared, descriptor, implied)] == [1, 1, 2]
    assert [api.add("t", one, schemaType="PROTOBUF") for one in (JAVA_MAP, proto(MAP))] == [3, 3]
    assert ["map_entry" in api("GET", f"/schemas/ids/{one}/schema") for one in (1, 2, 3)] == [
        True,
        False,
        False,
    ]


def test_normalizing_orders_map_fields_and_keeps_the_indexes_of_messages():
    fields = ["map<string, int32> b = 2;", "int32 a = 1;", "map<int32, int32> c = 3;"]
    one, other = (
        parse("PROTOBUF", proto(f"{first} message N {{}} {' '.join(rest)}"))
        for first, *rest in (fields, fields[::-1])
    )
    assert one.normalized == other.normalized
    assert parse("PROTOBUF", one.normalized).encode("{}", "M.N") == one.encode("{}", "M.N")


def test_an_avro_schema_with_inlined_types_finds_the_version_registered_with_references():
    api, money = Memory(), record("m.Money", cents="long")
    for name in ("Net", "Tax"):
        api.add(name, record(name, amount=money))
    references = [reference(name, name) for name in ("Net", "Tax")]
    assert api.add("s", record(net="Net", tax="Tax"), references=references) == 3
    inline = record(net=record("Net", amount=money), tax=record("Tax", amount="m.Money"))
    assert api("POST", "/subjects/s", {"schema": text(inline)})["id"] == api.add("s", inline) == 3
    assert api("POST", "/subjects/s", {"schema": text(inline).replace("long", "int")}) == 40403
    again = record("Again", net=record("Net", amount=money))
    assert [api.add("t", again, references=references) for _ in range(2)] == [4, 4]
    assert api("GET", "/subjects/t/versions") == [1]


@pytest.mark.parametrize(
    ("kind", "old", "new", "worse"),
    [
        (
            "AVRO",
            record("db-1.public.V"),
            record("db-1.public.V", a=("int", 0)),
            record("db-1.public.V", a=("int", "")),
        ),
        ("AVRO", record(**{"a-b": "int"}), record(**{"a-b": "long"}), record(**{"c-d": ("int", 0)})),
        (
            "AVRO",
            record(a=("string", None)),
            record(a=("string", None), b=("int", 0)),
            record(b=("int", None)),
        ),
        ("JSON", closed(a={"pattern": "("}), closed(a={"pattern": "("}, b={}), closed(a={"pattern": "["})),
        ("JSON", closed(a={"$ref": "urn:a"}), closed(a={"$ref": "urn:a"}, b={}), closed(a={"$ref": "urn:b"})),
        ("PROTOBUF", JAVA_MAP, proto(f"{MAP} int32 b = 2;"), proto("Absent a = 1;")),
    ],
)
def test_a_stored_schema_that_fails_validation_can_be_looked_up_and_get_new_versions(kind, old, new, worse):
    api = Memory([stored("s", 1, 7, old, schemaType=kind)])
    respelled = f"{old}\n" if kind == "PROTOBUF" else json.dumps(old, indent=1, sort_keys=True)
    assert api("POST", "/subjects/s", {"schema": respelled, "schemaType": kind})["id"] == 7
    assert [api.add("s", one, schemaType=kind) for one in (respelled, new, worse)] == [7, 8, 42201]
    assert api.add("copy", new, schemaType=kind) == 8
    moved = Memory()
    moved("PUT", "/mode", {"mode": "IMPORT"})
    assert moved.add("s", old, schemaType=kind, id=7) == 7


def test_a_stored_schema_that_cannot_be_parsed_is_found_by_its_text():
    clash = proto("int32 a = 1; int32 b = 1;")
    api = Memory([stored("s", 1, 7, clash, schemaType="PROTOBUF")])
    assert [api.add("s", one, schemaType="PROTOBUF") for one in (clash, proto(""))] == [7, 409]
    assert "only the level NONE" in api.message
    api("PUT", "/config/s", {"compatibility": "NONE"})
    assert api.add("s", proto(""), schemaType="PROTOBUF") == 8


def test_disabling_validation_allows_invalid_namespaces_and_defaults_but_not_invalid_field_names():
    api = Memory()
    assert api("PUT", "/config", {"validateNewSchemas": False}) == {"validateNewSchemas": False}
    assert [api.add("s", record("db-1.R", a=("int", None))), api.add("t", record(**{"a-b": "int"}))] == [
        1,
        42201,
    ]


def grown(kind, count):
    names = [f"f{at}" for at in range(count)]
    if kind == "PROTOBUF":
        return proto(" ".join(f"int32 {name} = {at};" for at, name in enumerate(names, 1)))
    return (
        record(**dict.fromkeys(names, ("int", 0)))
        if kind == "AVRO"
        else closed(**{name: {} for name in names})
    )


@pytest.mark.parametrize("kind", ["AVRO", "JSON", "PROTOBUF"])
def test_a_request_parses_only_the_versions_that_it_needs(kind, monkeypatch):
    state = Memory([stored("s", at, at, grown(kind, at), schemaType=kind) for at in range(1, 31)]).state
    parser, parsed, add = Parser(), [], Parser._add
    monkeypatch.setattr(Parser, "_add", lambda self, bundle: parsed.append(bundle) or add(self, bundle))

    def register(schema, effort):
        body = json.dumps({"schema": schema, "schemaType": kind}).encode()
        call = routes.route("POST", "/subjects/s/versions", body=body)
        return call.run(Context(state=state, parser=parser, effort=effort))[0]["id"]

    assert (register(text(grown(kind, 3)), Effort.LOOK_UP), len(parsed)) == (3, 0)
    with pytest.raises(NeedsEffortError):
        register(text(grown(kind, 31)), Effort.PARSE)
    assert not parsed
    assert (register(text(grown(kind, 31)), Effort.CHANGE), len(parsed)) == (31, 2)
    respelled = text(grown(kind, 5)) + " "
    assert (register(respelled, Effort.PARSE), len(parsed)) == (5, 4)
    parser._cache.clear()
    assert (register(respelled, Effort.LOOK_UP), len(parsed)) == (5, 4)
