"""Seeded pairs of a schema and a changed copy, and values for them.

`python -m tests.registry.evolution URL [PAIRS]` compares our compatibility verdicts with those of the
registry at that URL, where it registers subjects named `evolution-*`.
"""

import copy
import random
import sys
import uuid
from collections import Counter

from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.errors import RegistryError
from tests.registry.memory import parse, text

AVRO_VALUES = {
    "null": None, "boolean": True, "int": -7, "long": 2**40, "float": 0.5, "double": 1e100, "string": "é",
    "bytes": b"ab",
}  # fmt: skip
PROTO_TYPES = [
    "int32",
    "int64",
    "uint32",
    "sint32",
    "sint64",
    "bool",
    "fixed32",
    "sfixed32",
    "double",
    "string",
    "bytes",
    "Inner",
    "Other",
    "Color",
]


def walk(node):
    if isinstance(node, dict):
        yield node
    for child in node.values() if isinstance(node, dict) else node if isinstance(node, list) else ():
        yield from walk(child)


def _avro_type(generator, depth):
    name = f"T{generator.getrandbits(40)}"
    match generator.randrange(9 if depth else 3):
        case 3:
            return {"type": "enum", "name": name, "symbols": ["A", "B"]}
        case 4:
            return {"type": "fixed", "name": name, "size": 2}
        case 5:
            kind, child = generator.choice([("array", "items"), ("map", "values")])
            return {"type": kind, child: _avro_type(generator, depth - 1)}
        case 6:
            inner = _avro_type(generator, depth - 1)
            return inner if isinstance(inner, list) or inner == "null" else ["null", inner]
        case 7 | 8:
            return _avro_record(generator, name, depth - 1)
    return generator.choice(list(AVRO_VALUES))


def _avro_record(generator, name, depth):
    return {
        "type": "record",
        "name": name,
        "fields": [{"name": key, "type": _avro_type(generator, depth)} for key in "abc"],
    }


def avro_pair(generator):
    """Return the kind of change, the schema and the changed schema."""
    old = _avro_record(generator, "Top", 2)
    new = copy.deepcopy(old)
    owner = generator.choice([one for one in walk(new) if one.get("type") in ("record", "enum", "fixed")])
    field = generator.choice(owner.get("fields", [{}]))
    kind = field.get("type")
    changes = {
        "rename type": lambda: owner.update(name="Renamed"),
        "rename type with alias": lambda: owner.update(name="Renamed", aliases=[owner["name"]]),
    } | {
        "enum": {
            "add symbol": lambda: owner["symbols"].append("C"),
            "remove symbol with default": lambda: owner.update(symbols=["A"], default="A"),
        },
        "fixed": {"resize": lambda: owner.update(size=3)},
        "record": {
            "add field": lambda: owner["fields"].append({"name": "n", "type": _avro_type(generator, 1)}),
            "add field with default": lambda: owner["fields"].append(
                {"name": "n", "type": "long", "default": 1}
            ),
            "add field with wrong default": lambda: owner["fields"].append(
                {"name": "n", "type": "long", "default": "x"}
            ),
            "remove field": lambda: owner["fields"].remove(field),
            "rename field": lambda: field.update(name="n"),
            "rename field with alias": lambda: field.update(name="n", aliases=[field["name"]]),
            "change type": lambda: field.update(type=_avro_type(generator, 1)),
            "promote": lambda: field.update(type={"int": "long", "string": "bytes"}.get(str(kind), "double")),
            "widen to union": lambda: field.update(
                type=[*kind, {"type": "fixed", "name": "F", "size": 1}]
                if isinstance(kind, list)
                else [kind, "int" if kind == "null" else "null"]
            ),
            "reorder": lambda: owner.update(fields=owner["fields"][::-1]),
        },
    }[owner["type"]]
    name = generator.choice(sorted(changes))
    changes[name]()
    return name, old, new


def avro_value(generator, schema):
    if isinstance(schema, str):
        return AVRO_VALUES[schema]
    if isinstance(schema, list):
        return avro_value(generator, generator.choice(schema))
    match schema["type"]:
        case "enum":
            return generator.choice(schema["symbols"])
        case "fixed":
            return b"x" * schema["size"]
        case "array":
            return [avro_value(generator, schema["items"]) for _ in range(2)]
        case "map":
            return {"k": avro_value(generator, schema["values"])}
    return {one["name"]: avro_value(generator, one["type"]) for one in schema["fields"]}


def _json_type(generator, depth):
    match generator.randrange(8 if depth else 4):
        case 0:
            return {"type": "string"} | generator.choice([{}, {"maxLength": 2}, {"enum": ["a", "abc"]}])
        case 1 | 2:
            return {"type": generator.choice(["integer", "number"])} | generator.choice([{}, {"minimum": 0}])
        case 3:
            return {"type": generator.choice(["boolean", ["string", "null"]])}
        case 4:
            return {"type": "array", "items": _json_type(generator, depth - 1)}
        case 5:
            return {
                generator.choice(["anyOf", "oneOf"]): [{"type": "null"}, _json_object(generator, depth - 1)]
            }
    return _json_object(generator, depth - 1)


def _json_object(generator, depth):
    return {
        "type": "object",
        "properties": {key: _json_type(generator, depth) for key in "ab"},
        "required": generator.choice([["a"], []]),
        "additionalProperties": generator.random() < 0.5,
    }


def json_pair(generator):
    old = _json_object(generator, 2)
    new = copy.deepcopy(old)
    node = generator.choice([one for one in walk(new) if "type" in one])
    keywords = {
        "string": {"maxLength": 1, "minLength": 1, "pattern": "^a", "enum": ["a", "abc", ""]},
        "integer": {"minimum": -1, "exclusiveMinimum": 0, "maximum": 2, "multipleOf": 2},
        "number": {"minimum": 1, "exclusiveMaximum": 3, "multipleOf": 0.5},
        "array": {"minItems": 1, "maxItems": 1, "uniqueItems": True},
        "object": {
            "required": ["a", "b"],
            "additionalProperties": not node.get("additionalProperties"),
            "maxProperties": 1,
            "dependencies": {"a": ["b"]},
        },
    }.get(str(node["type"]), {}) | {
        "type": generator.choice(["number", "string", ["string", "null", "boolean"]])
    }
    changes = {f"set {key}": lambda key=key: node.update({key: keywords[key]}) for key in keywords}
    changes["wrap in anyOf"] = lambda: (
        inner := dict(node),
        node.clear(),
        node.update(anyOf=[inner, {"type": "null"}]),
    )
    if "properties" in node:
        model = "open" if node["additionalProperties"] else "closed"
        changes[f"add property to {model}"] = lambda: node["properties"].update(c=_json_type(generator, 0))
        changes[f"remove property from {model}"] = lambda: node["properties"].pop("b")
    name = generator.choice(sorted(changes))
    changes[name]()
    return name, old, new


def json_value(generator, schema):
    """Return a value that is often valid, and often at a boundary."""
    if branches := schema.get("anyOf") or schema.get("oneOf"):
        return json_value(generator, generator.choice(branches))
    kind = schema.get("type", ["string", "number", "null"])
    kind = generator.choice(kind) if isinstance(kind, list) else kind
    if kind == "object":
        names = [key for key in "abc" if generator.random() < (0.9 if key in schema["properties"] else 0.3)]
        return {key: json_value(generator, schema["properties"].get(key, {})) for key in names}
    if kind == "array":
        return [json_value(generator, schema["items"])] * generator.randrange(3)
    values = {"string": ["", "a", "abc", "b"], "integer": [-2, 0, 1, 3], "number": [-1, 0.25, 3]}
    return generator.choice(values.get(kind, [True if kind == "boolean" else None]))


def protobuf_pair(generator):
    fields = {number: f"{generator.choice(PROTO_TYPES)} f{number} = {number};" for number in range(1, 6)}
    first = fields[1].split()[0]
    old = {
        "package": "p",
        "plain": [fields[1], fields[2], fields[3]],
        "oneof": [fields[4], fields[5]],
        "more": "message Spare {}",
        "colors": "",
    }
    rest = old["plain"][1:]
    changes = {
        "add field": {"plain": [*old["plain"], "string n = 9;"]},
        "remove field": {"plain": rest},
        "rename field": {"plain": [f"{first} n = 1;", *rest]},
        "renumber field": {"plain": [f"{first} f1 = 9;", *rest]},
        "change type": {"plain": [f"{generator.choice(PROTO_TYPES)} f1 = 1;", *rest]},
        "change type again": {"plain": [f"{generator.choice(PROTO_TYPES[:6])} f1 = 1;", *rest]},
        "make repeated": {"plain": [f"repeated {fields[1]}", *rest]},
        "make optional": {"plain": [f"optional {fields[1]}", *rest]},
        "add to oneof": {"oneof": [*old["oneof"], "string n = 9;"]},
        "move into oneof": {"plain": rest, "oneof": [fields[1], *old["oneof"]]},
        "move one into new oneof": {"plain": [f"oneof n {{ {fields[1]} }}", *rest]},
        "move two into new oneof": {"plain": [f"oneof n {{ {fields[1]} {fields[2]} }}", fields[3]]},
        "remove message": {"more": ""},
        "add enum value": {"colors": "BLUE = 1;"},
        "change package": {"package": "q"},
    }
    name = generator.choice(sorted(changes))
    return name.removesuffix(" again"), *(
        f'syntax = "proto3"; package {one["package"]}; message M {{ {" ".join(one["plain"])} '
        f"oneof choice {{ {' '.join(one['oneof'])} }} }} message Inner {{ int32 x = 1; }} "
        f"message Other {{ int32 x = 1; }} {one['more']} enum Color {{ RED = 0; {one['colors']} }}"
        for one in (old, old | changes[name])
    )


def compare(url, pairs):
    client, generator, counts = RegistryClient(url), random.Random(1), Counter()
    for kind, make in (("AVRO", avro_pair), ("JSON", json_pair), ("PROTOBUF", protobuf_pair)):
        for _ in range(pairs):
            change, old, new = make(generator)
            subject = f"evolution-{uuid.uuid4()}"
            client.request("POST", f"/subjects/{subject}/versions", {"schemaType": kind, "schema": text(old)})
            for level, reader, writer in (("BACKWARD", new, old), ("FORWARD", old, new)):
                client.request("PUT", f"/config/{subject}", {"compatibility": level})
                path = f"/compatibility/subjects/{subject}/versions/latest"
                try:
                    theirs = client.request("POST", path, {"schemaType": kind, "schema": text(new)})[
                        "is_compatible"
                    ]
                except RegistryError as error:
                    theirs = f"error {error.code}"
                ours = not parse(kind, reader).problems(parse(kind, writer))
                counts[
                    (kind, "same")
                    if ours == theirs
                    else (kind, f"{change}, {level}: ours {ours}, theirs {theirs}")
                ] += 1
    for (kind, outcome), count in sorted(counts.items()):
        print(f"{count:5} {kind} {outcome}")


if __name__ == "__main__":
    compare(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 200)
