"""The REST API's responses and error codes, and what it keeps."""

import json
import random

import pytest

from barnabas.operations.registry import limits, records
from barnabas.operations.registry.model import LEVELS
from tests.registry.memory import Memory, compacted, record, reference, text

V1, V2, BREAKING = record(a="int"), record(a="int", b=("string", "")), record(a="int", c="long")
USER = record("User", r="R")


@pytest.fixture
def api():
    registry = Memory()
    assert [registry.add("s", V1), registry.add("s", V2)] == [1, 2]
    return registry


def test_subjects_versions_and_schemas_are_listed_and_found_by_id_guid_and_text(api):
    assert api.add("a%2Fb", V1) == 1
    assert api("GET", "/subjects") == ["a/b", "s"]
    assert api("GET", "/subjects?subjectPrefix=a") == api("GET", "/subjects?limit=1") == ["a/b"]
    assert api("GET", "/subjects/s/versions") == [1, 2]
    latest = api("GET", "/subjects/s/versions/latest")
    assert (latest["subject"], latest["version"], latest["id"], json.loads(latest["schema"])) == (
        "s",
        2,
        2,
        V2,
    )
    assert api("POST", "/subjects/s", {"schema": json.dumps(V2, indent=2, sort_keys=True)}) == latest
    assert api("GET", f"/schemas/guids/{latest['guid']}")["schema"] == latest["schema"]
    assert (
        api("GET", "/schemas/ids/2/schema") == api("GET", "/subjects/s/versions/2/schema") == latest["schema"]
    )
    assert api("GET", "/schemas/ids/1/subjects") == ["a/b", "s"]
    assert api("GET", "/schemas/ids/2/versions") == [{"subject": "s", "version": 2}]
    assert [one["id"] for one in api("GET", "/schemas?latestOnly=true")] == [1, 2]
    assert (api.add("s", V1), len(api.log)) == (1, 3)


@pytest.mark.parametrize(
    ("method", "url", "body", "code", "words"),
    [
        ("GET", "/subjects/x/versions", None, 40401, "'x' not found"),
        ("GET", "/subjects/s/versions/3", None, 40402, "Version 3"),
        ("GET", "/subjects/s/versions/0", None, 42202, "not a valid version"),
        ("GET", "/schemas/ids/9", None, 40403, "Schema 9"),
        ("GET", "/schemas/ids/" + "9" * 5000, None, 40403, "Schema 9"),
        ("POST", "/subjects/s", {"schema": '"int"'}, 40403, "not found"),
        ("POST", "/subjects/s/versions", {"schema": text(BREAKING)}, 409, "field R.c: the writer lacks it"),
        ("POST", "/subjects/s/versions", {"schema": "{}", "schemaType": "JSON"}, 409, "version 2 is AVRO"),
        ("POST", "/subjects/s/versions", {"schema": "{"}, 42201, "Invalid schema"),
        ("POST", "/subjects/s/versions", {"schema": 1}, 42201, '"schema" must be a string'),
        ("POST", "/subjects/s/versions", {"schema": "x", "schemaType": "XSD"}, 42201, "XSD"),
        ("POST", "/subjects/s/versions", {"schema": text(V1), "id": 7}, 42205, "IMPORT"),
        ("POST", "/subjects/x/versions", {"schema": text(V1), "version": 7}, 42201, "next version is 1"),
        (
            "POST",
            "/subjects/s/versions",
            {"schema": text(V1), "schemaTagsToAdd": [1]},
            422,
            "schemaTagsToAdd",
        ),
        ("POST", "/subjects/s/versions", b"[", 400, "not valid JSON"),
        ("POST", "/subjects/:.ctx:s/versions", {"schema": text(V1)}, 42208, "contexts"),
        ("POST", "/subjects/a%00/versions", {"schema": text(V1)}, 42208, "printable"),
        ("DELETE", "/subjects/s?permanent=true", None, 40405, "soft-deleted first"),
        ("DELETE", "/subjects/s/versions/1?permanent=true", None, 40407, "soft-deleted first"),
        ("DELETE", "/subjects/s?permanent=yes", None, 400, "permanent"),
        ("GET", "/config/s", None, 40408, "no config"),
        ("GET", "/mode/s", None, 40409, "no mode"),
        ("PUT", "/config", {"compatibility": "SIDEWAYS"}, 42203, "Invalid compatibility level"),
        ("PUT", "/config/s", {"alias": "t"}, 422, "alias"),
        ("PUT", "/mode", {"mode": "x"}, 42204, "Invalid mode"),
        ("PUT", "/mode", {"mode": "IMPORT"}, 42205, "force=true"),
        ("GET", "/schemas?ruleType=X", None, 422, "ruleType"),
        ("GET", "/schemas/ids/1?subject=:.ctx:s", None, 42208, "contexts"),
        ("GET", "/exporters", None, 404, "/exporters is not supported"),
        ("PUT", "/subjects", {}, 405, "PUT /subjects"),
    ],
)
def test_a_rejected_request_returns_its_error_code_and_changes_nothing(api, method, url, body, code, words):
    assert api(method, url, body) == code
    assert words in api.message
    assert len(api.log) == 2


@pytest.mark.parametrize("level", LEVELS)
def test_each_compatibility_level_checks_its_directions_and_versions(level):
    history = [record(a="int", old="int"), record(a="int", old=("int", 0), new=("int", 0))]
    refused_by = [
        (record(a="string", old="int"), set(LEVELS) - {"NONE"}),
        (record(a="long", old="int"), {one for one in LEVELS if one.startswith("F")}),
        (record(a="int", old="int", more="int"), {one for one in LEVELS if one.startswith(("B", "FULL"))}),
        (record(a="int", old="int", new="int"), {"BACKWARD_TRANSITIVE", "FULL_TRANSITIVE"}),
        (record(a="int"), {"FORWARD_TRANSITIVE", "FULL_TRANSITIVE"}),
    ]
    for schema, levels in refused_by:
        api = Memory()
        assert api("PUT", "/config/s", {"compatibility": level.lower()}) == {"compatibility": level}
        assert [api.add("s", one) for one in history] == [1, 2]
        verdict = api("POST", "/compatibility/subjects/s/versions?verbose=true", {"schema": text(schema)})
        assert verdict["is_compatible"] == (not verdict["messages"]) == (level not in levels)
        assert api.add("s", schema) == (409 if level in levels else 3)


def test_a_soft_deletion_hides_versions_but_keeps_their_ids_readable_until_a_permanent_one(api):
    assert api("DELETE", "/subjects/s/versions/latest") == 2
    assert api("DELETE", "/subjects/s/versions/2") == 40406
    assert api("GET", "/subjects/s/versions") == [1]
    assert api("GET", "/subjects/s/versions?deletedOnly=true") == [2]
    api("PUT", "/config/s", {"compatibility": "NONE"})
    assert [api("DELETE", "/subjects/s") for _ in range(2)] == [[1], 40404]
    assert (api("GET", "/subjects"), api("GET", "/subjects?deleted=true"), api("GET", "/config/s")) == (
        [],
        ["s"],
        40408,
    )
    assert json.loads(api("GET", "/schemas/ids/2")["schema"]) == V2
    assert api("DELETE", "/subjects/s?permanent=true") == [1, 2]
    assert api("GET", "/schemas/ids/2") == 40403


def test_an_id_stays_with_its_schema_after_deletion_and_compaction(api):
    assert api.add("user", USER, references=[reference("R", "s")]) == 3
    api.purge("user")
    api.purge("s")
    later = Memory(compacted(api.log))
    assert later.add("s", BREAKING) == 4
    assert later.add("user", USER, references=[reference("R", "s")]) == 5  # the same text, another meaning
    assert later.add("t", V2) == 2
    later("PUT", "/mode/u", {"mode": "IMPORT"})
    assert [later.add("u", V2, id=1), later.add("u", V1, id=4), later.add("u", V1, id=1)] == [42205, 42205, 1]


def test_a_referenced_version_cannot_be_deleted(api):
    assert api.add("user", USER) == api.add("user", USER, references=[reference("R", "s", 9)]) == 42201
    assert api.add("user", USER, references=[reference("R", "s", -1)]) == 3
    assert api("GET", "/schemas/ids/3")["references"] == [reference("R", "s", 2)]
    assert api("GET", "/subjects/s/versions/2/referencedby") == [3]
    assert json.loads(api("GET", "/schemas/ids/3?format=resolved")["schema"]) == record("User", r=V2)
    assert api("DELETE", "/subjects/s/versions/2") == api("DELETE", "/subjects/s") == 42206
    api("DELETE", "/subjects/user")
    assert api.purge("s") == 42206
    assert api.add("other", USER, references=[reference("R", "s")]) == 42201


def test_readonly_mode_refuses_changes_and_import_mode_accepts_explicit_ids_and_versions(api):
    api("PUT", "/mode", {"mode": "READONLY"})
    assert api.add("s", record()) == api("DELETE", "/subjects/s") == 42205
    api("PUT", "/mode/t", {"mode": "IMPORT"})
    assert [api.add("t", V1, id=100, version=5), api.add("t", BREAKING, id=50, version=3)] == [100, 50]
    assert api.add("t", V2) == api.add("t", V2, id=101, version=5) == 42205
    assert api("GET", "/subjects/t/versions") == [3, 5]
    assert api("DELETE", "/mode/t") == {"mode": "IMPORT"}
    api("PUT", "/mode", {"mode": "READWRITE"})
    assert api.add("u", record()) == 101


def test_normalization_gives_equivalent_schemas_one_id():
    api = Memory()
    spellings = [
        {"type": "record", "name": "a.R", "fields": [{"name": "x", "type": "int"}]},
        {"fields": [{"type": {"type": "int"}, "name": "x"}], "namespace": "a", "name": "R", "type": "record"},
    ]
    assert [api.add(f"n{at}", one, "normalize=true") for at, one in enumerate(spellings)] == [1, 1]
    assert [api.add(f"s{at}", one) for at, one in enumerate(spellings)] == [2, 3]
    assert api.add("s0", spellings[1]) == 2


def test_metadata_and_rules_are_inherited_by_new_versions_and_metadata_is_searchable():
    api, rules = Memory(), {"domainRules": [{"name": "r", "kind": "CONDITION", "expr": "true"}]}
    api("PUT", "/config/s", {"compatibilityGroup": "major"})
    assert api.add("s", V1, metadata={"properties": {"major": "1"}}, ruleSet=rules) == api.add("s", V1) == 1
    assert [api.add("s", BREAKING), api.add("s", BREAKING, metadata={"properties": {"major": "2"}})] == [
        409,
        2,
    ]
    assert api("GET", "/schemas/ids/2")["ruleSet"] == rules
    assert api("GET", "/subjects/s/metadata?key=major&value=1")["version"] == 1


def test_responses_have_the_fields_that_confluents_clients_read(api):
    assert api("GET", "/subjects/s/versions/1?name=R&format=other") == api("GET", "/subjects/s/versions/1")
    assert api("GET", "/schemas/ids/2?subject=s").items() >= {"subject": "s", "version": 2, "ts": 1}.items()
    owned = api("POST", "/subjects/s/versions", {"metadata": {"properties": {"owner": "a"}}})
    assert (owned["id"], owned["version"], json.loads(api("GET", "/schemas/ids/3/schema"))) == (3, 3, V2)
    assert api.add("s", V2, ruleSet={"migrationRules": [{"name": "r", "mode": "READ"}]}) == 42210
    assert api("PUT", "/config", {"validateFields": False}) == {"validateFields": False}
    api.add("user", USER, references=[reference("R", "s")])
    api("DELETE", "/subjects/user")
    assert [api("GET", f"/subjects/s/versions/1/referencedby?deleted={one}") for one in (True, False)] == [
        [4],
        [],
    ]
    api("PUT", "/mode", {"mode": "READONLY"})
    assert api.add("s", V1) == 1
    assert [api("PUT", "/mode", {"mode": None}), api("GET", "/mode")] == [{}, {"mode": "READWRITE"}]


def test_schemas_above_the_limits_on_size_nesting_items_and_references_are_refused():
    api = Memory()
    for schema, words in (
        (json.dumps({"type": "int", "doc": "x" * limits.SCHEMA_BYTES_MAX}), "larger than 1 MiB"),
        ("[" * 101 + "]" * 101, "100 levels"),
        ("[" * 500_000, "100 levels"),
        (json.dumps({"type": "enum", "name": "E", "symbols": ["a"] * 10_001}), "10,000 items"),
    ):
        assert (api.add("s", schema), words in api.message) == (42201, True)
    assert api.add("r0", record("R0")) == 1
    for depth in range(1, 34):
        below = [reference(f"R{depth - 1}", f"r{depth - 1}")]
        assert api.add(f"r{depth}", record(f"R{depth}", x=f"R{depth - 1}"), references=below) == (
            depth + 1 if depth < 33 else 42201
        )
    assert "32 levels" in api.message
    assert api.add("wide", V1, references=[reference(f"n{at}", "r0") for at in range(201)]) == 42201


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", range(3))
def test_random_operations_never_reuse_an_id_and_survive_compaction(seed):
    generator, api, meanings = random.Random(seed), Memory(), {}
    api("PUT", "/config", {"compatibility": "NONE"})
    for _ in range(300):
        subject, version = generator.choice("abc"), generator.randint(1, 4)
        schema = generator.choice([V1, V2, BREAKING, USER])
        fields = {"references": [reference("R", generator.choice("abc"), version)]} if schema is USER else {}
        match generator.randrange(9):
            case 0:
                api("DELETE", f"/subjects/{subject}?permanent={generator.random() < 0.5}")
            case 1 | 2:
                api("DELETE", f"/subjects/{subject}/versions/{version}?permanent={generator.random() < 0.5}")
            case 3:
                api("PUT", f"/mode/{subject}?force=true", {"mode": generator.choice(["IMPORT", "READWRITE"])})
            case 4:
                api.add(subject, schema, id=generator.randint(1, 8), **fields)
            case 5:
                before, api = api, Memory(compacted(api.log))
                assert api("GET", "/schemas?deleted=true") == before("GET", "/schemas?deleted=true")
                assert (api.state.size_bytes, api.state.id_max) == (
                    before.state.size_bytes,
                    before.state.id_max,
                )
            case _:
                api.add(subject, schema, **fields)
        for schema_id in api.state.schemas:
            meaning = api("GET", f"/schemas/ids/{schema_id}/schema?format=resolved")
            assert meanings.setdefault(schema_id, meaning) == meaning != 42201
    assert len(meanings) > 2


def test_a_record_cannot_reassign_an_id_to_another_schema(api):
    key, value = api.log[0]
    with pytest.raises(ValueError, match="id 2 belongs"):
        api.state.apply(records.decode(key, value.replace(b'"id":1', b'"id":2')))


def test_schema_types_are_listed_in_the_order_of_other_registries(api):
    assert api("GET", "/schemas/types") == ["JSON", "PROTOBUF", "AVRO"]
