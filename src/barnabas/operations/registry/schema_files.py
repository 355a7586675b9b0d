"""Reads a schema from a file, for the command line and the test fixtures."""

import json
from pathlib import Path
from typing import Any, Final

from barnabas.base.text import decode_text
from barnabas.operations.registry.json_text import without_comments
from barnabas.operations.registry.limits import RESPONSE_BYTES_MAX
from barnabas.operations.registry.model import AVRO, JSON, PROTOBUF, Schema
from barnabas.system.whole_file import read_whole

_SUFFIXES: Final = {".avsc": AVRO, ".json": JSON, ".proto": PROTOBUF}
_AVRO_ONLY_TYPES: Final = (
    "record",
    "error",
    "enum",
    "fixed",
    "map",
    "int",
    "long",
    "float",
    "double",
    "bytes",
)
_AVRO_ONLY_KEYS: Final = ("logicalType", "avro.java.string")


def read_schema(path: Path) -> Schema:
    """Return the schema in a file, or raise OSError or ValueError.

    The suffix gives the format, except that many projects keep Avro schemas in .json files.
    """
    if path.suffix.lower() not in _SUFFIXES:
        raise ValueError("the name of a schema file must end in .avsc, .proto or .json")
    with path.open("rb") as file:
        # Another registry may take larger schemas than ours does.
        text = decode_text(read_whole(file, RESPONSE_BYTES_MAX))
    kind = _SUFFIXES[path.suffix.lower()]
    if kind != PROTOBUF:
        kind = _json_format(text, kind)
    return Schema(type=kind, text=text.replace("\r\n", "\n").replace("\r", "\n"))


def _json_format(text: str, by_suffix: str) -> str:
    """Return the format of a schema in JSON, or raise ValueError if the file is something else."""
    try:
        document = json.loads(without_comments(text))
        is_avro = _is_only_avro(document)
    except ValueError, RecursionError:  # the registry says what is wrong
        return by_suffix
    fields = document if isinstance(document, dict) else {}
    if isinstance(fields.get("schema"), str) and fields.get("type") in (None, *_SUFFIXES.values()):
        raise ValueError(
            'it is a registry\'s request or response; save the text of its "schema" field instead'
        )
    if by_suffix == AVRO and fields.get("type") == "object":
        raise ValueError("it is a JSON Schema, whose file name must end in .json")
    return AVRO if is_avro else by_suffix


def _is_only_avro(node: Any) -> bool:
    """Whether a document cannot be meant as a JSON Schema. One such as {"type": "string"} can be either."""
    if not isinstance(node, dict):
        return isinstance(node, str | list)
    kind = node.get("type")
    if kind in _AVRO_ONLY_TYPES:
        return True
    if "$schema" in node or kind == "object":
        return False
    if kind == "array":
        items = node.get("items")
        return any(map(_is_only_avro, items if isinstance(items, list) else [items]))
    return kind == "string" and any(key in node for key in _AVRO_ONLY_KEYS)
