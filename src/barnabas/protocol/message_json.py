"""Converts a message to JSON for display, with the field names and order of Apache Kafka's converters.

It walks the catalogue's field specifications instead of compiling code, since it is not on the hot path.
Fields that the version lacks and tagged fields at their default are omitted, and records are shown only by
size.
"""

from __future__ import annotations

import base64
import binascii
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.uuids import uuid_text
from barnabas.protocol import schema

if TYPE_CHECKING:
    from barnabas.protocol.schema import FieldSpec, StructSpec
    from barnabas.protocol.structures import Message, Struct

VALUES_MAX: Final = 5_000
"""The most values shown per message: about 100 KB of text and 3 ms on the event loop."""


class _Budget:
    __slots__ = ("left",)

    def __init__(self, left: int) -> None:
        self.left = left


def message_json(message: Message, version: int, *, values_max: int = VALUES_MAX) -> dict[str, Any]:
    """Return a message as a JSON-serializable dict, in the format of Kafka's request log.

    Once `values_max` values are shown in all, each remaining list ends with "... N more".
    """
    return _struct(message, _root(type(message).__name__), version, _Budget(values_max))


@cache
def _root(name: str) -> StructSpec:
    return schema.load(name).root


@cache
def json_name(name: str) -> str:
    """Return a field's name in JSON: `MaxWaitMs` is maxWaitMs."""
    return name[:1].lower() + name[1:]


def _struct(value: Struct, spec: StructSpec, version: int, budget: _Budget) -> dict[str, Any]:
    shown: dict[str, Any] = {}
    for field in spec.fields:
        if version not in field.versions:
            continue
        content = getattr(value, field.attribute)
        if version in field.tagged and _is_default(content, field):
            continue
        if field.type == "records" and content is not None:
            shown[f"{json_name(field.name)}SizeInBytes"] = len(content)
            budget.left -= 1
        else:
            shown[json_name(field.name)] = _content(content, field, version, budget)
    return shown


def _is_default(content: Any, field: FieldSpec) -> bool:
    if field.is_array:
        return content is None if field.default is None else content == []
    if field.struct is not None:
        if content is None or field.default is None:
            return content is None and field.default is None
        return bool(content == type(content)())
    return bool(content == field.default)


def _content(content: Any, field: FieldSpec, version: int, budget: _Budget) -> Any:
    if content is None:
        budget.left -= 1
        return None
    if not field.is_array:
        return _element(content, field, version, budget)
    shown: list[Any] = []
    for element in content:
        if budget.left <= 0:
            shown.append(f"... {len(content) - len(shown)} more")
            break
        shown.append(_element(element, field, version, budget))
    return shown


def _element(element: Any, field: FieldSpec, version: int, budget: _Budget) -> Any:
    if field.struct is not None:
        return _struct(element, field.struct, version, budget)
    budget.left -= 1
    if field.type == "uuid":
        return uuid_text(element)
    if field.type == "bytes":
        return binascii.b2a_base64(element, newline=False).decode("ascii")
    return element


def bytes_to_json(content: bytes | None) -> Any:
    """Return a string when the bytes are UTF-8, else {"base64": ...}; None stays None."""
    if content is None:
        return None
    try:
        return content.decode("utf-8")
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(content).decode("ascii")}
