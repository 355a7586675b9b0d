"""Released names of the schema registry, expressed with today's code. Only the alias table leads here."""

from collections.abc import Iterator
from typing import Any

from barnabas.registry.formats import json_keywords, protobuf_compatibility


class Node:
    def children(self: Any) -> list[json_keywords.Node]:
        return [self.child(one) for one in json_keywords.children(self.schema, *json_keywords.DEFINITIONS)]


def problems(reader_file: Any, reader: Any, writer_file: Any, writer: Any) -> Iterator[str]:
    return protobuf_compatibility.side_problems(_side(reader_file, reader), _side(writer_file, writer))


def _side(file: Any, messages: Any) -> protobuf_compatibility.Side:
    """Build a `Side`. Imported messages come without files, so each gets a stub with the syntax of `file`."""
    side = protobuf_compatibility.Side([file])
    for name in messages.keys() - side.messages.keys():
        side.messages[name] = messages[name]
        side.homes[name] = type(file)(package=name[1:].rpartition(".")[0], syntax=file.syntax)
    return side
