"""Reads a schema from a file, for the command line and the test fixtures."""

from pathlib import Path
from typing import Final

from barnabas.base.text import decode_text
from barnabas.operations.registry.limits import RESPONSE_BYTES_MAX
from barnabas.operations.registry.model import AVRO, JSON, PROTOBUF, Schema
from barnabas.system.whole_file import read_whole

_SUFFIXES: Final = {".avsc": AVRO, ".json": JSON, ".proto": PROTOBUF}


def read_schema(path: Path) -> Schema:
    """Return the schema in a file, whose suffix gives the format. Raises OSError or ValueError."""
    if path.suffix.lower() not in _SUFFIXES:
        raise ValueError("the name of a schema file must end in .avsc, .proto or .json")
    with path.open("rb") as file:
        # Another registry may take larger schemas than ours does.
        text = decode_text(read_whole(file, RESPONSE_BYTES_MAX))
    return Schema(type=_SUFFIXES[path.suffix.lower()], text=text.replace("\r\n", "\n").replace("\r", "\n"))
