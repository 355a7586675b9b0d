"""A schema as text for people, and the difference between two schemas."""

import json
from contextlib import suppress
from typing import Final

from barnabas.client.shown_text import visible
from barnabas.operations.registry.editing import indented
from barnabas.operations.registry.line_diff import unified_lines
from barnabas.operations.registry.model import PROTOBUF, Schema

_CONTEXT_LINES: Final = 3


def shown_text(schema: Schema) -> str:
    """Return a schema's text, indented if it is JSON, with escapes for unprintable characters."""
    text = schema.text.replace("\r\n", "\n").strip()
    if schema.type != PROTOBUF:
        with suppress(ValueError, RecursionError):
            json.loads(text)
            text = indented(text)
    return "".join(map(visible, text))


def extra_lines(schema: Schema) -> list[str]:
    """Return what belongs to a schema besides its text."""
    lines = [f"reference {one.name}: {one.subject}, version {one.version}" for one in schema.references]
    others = (("metadata", schema.metadata), ("rule set", schema.rule_set))
    return lines + [f"{name}: {text}" for name, text in others if text]


def difference(before: Schema, after: Schema) -> list[str]:
    """Return the lines of a unified diff, without its header; none if the schemas read the same."""
    old, new = (shown_text(schema).splitlines() + extra_lines(schema) for schema in (before, after))
    return unified_lines(old, new, _CONTEXT_LINES)
