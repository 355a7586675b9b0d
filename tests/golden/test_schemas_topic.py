"""The `_schemas` topic is a stored format: these records must be written and read the same for ever."""

from pathlib import Path

import pytest

from tests.registry.memory import Memory, compacted, reference

LINES = Path(__file__).with_name("schemas_topic.txt").read_bytes().splitlines()
LOG = [(line.partition(b"\t")[0], line.partition(b"\t")[2] or None) for line in LINES if line[:1] != b"#"]
PROTO = 'syntax = "proto3"; message M {}'
EXTRAS = {
    "references": [reference("E", "é")],
    "metadata": {"properties": {"owner": "a"}},
    "ruleSet": {"domainRules": [{"name": "r"}]},
}


def test_registry_operations_write_the_recorded_schemas_topic_bytes():
    api = Memory()
    api.add("é", {"type": "enum", "name": "E", "symbols": ["A"]})
    api.add("list", {"type": "array", "items": "E"}, **EXTRAS)
    api.add("json", {"type": "string"}, schemaType="JSON")
    api("DELETE", "/subjects/json/versions/1")
    api.add("proto", PROTO, schemaType="PROTOBUF")
    api("PUT", "/config", {"compatibility": "FULL"})
    api("PUT", "/config/proto", {"normalize": True})
    api("PUT", "/mode/proto", {"mode": "READWRITE"})
    api.purge("proto")
    assert api.log == LOG[:14]


@pytest.mark.parametrize("log", [LOG, compacted(LOG)], ids=["whole", "compacted"])
def test_the_stored_records_load_with_the_same_meaning(log):
    api = Memory(log)
    found = [
        (one["subject"], one["version"], one["id"], "deleted" in one)
        for one in api("GET", "/schemas?deleted=true")
    ]
    assert found == [
        ("json", 1, 3, True),
        ("list", 1, 2, False),
        ("new", 7, 21, False),
        ("old", 1, 20, False),
        ("é", 1, 1, False),
    ]
    assert (
        api("GET", "/schemas/ids/2").items()
        >= (EXTRAS | {"guid": "2bfc22e9-341d-7096-b553-4030531b0825"}).items()
    )
    assert [api("GET", f"/config{path}")["compatibilityLevel"] for path in ("", "/old")] == ["FULL", "NONE"]
    assert api("GET", "/mode/old") == {"mode": "READONLY"}
    assert api("POST", "/subjects/old", {"schema": '"string"'})["id"] == 20
    assert api.add("new", 'syntax="proto3"; message N { int32 n=1; }', schemaType="PROTOBUF") == 21
    assert [api.add("again", PROTO, schemaType="PROTOBUF"), api.add("next", '"int"')] == [4, 22]
