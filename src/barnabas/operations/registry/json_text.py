"""Strict parsing of untrusted JSON, and its compact serialization."""

import json
import math
import re
from typing import Any

from barnabas.operations.registry.limits import ITEMS_MAX, NESTING_MAX

_STRING_OR_WORD = re.compile(r'(?:"(?:[^"\\]++|\\.)*+"?|[^\s"]++)++')
_STRING_OR_COMMENT = re.compile(r'("(?:[^"\\]++|\\.)*+"?)|//[^\n\r]*+|/\*(?:.*?\*/|(.*))', re.DOTALL)
_TOO_DEEP = f"JSON is nested more than {NESTING_MAX} levels deep"


def load(text: str | bytes) -> Any:
    """Parse JSON; raise ValueError if it is invalid or exceeds NESTING_MAX or ITEMS_MAX."""
    try:
        document = json.loads(text, parse_float=_finite, parse_constant=_finite)
    except RecursionError:
        raise ValueError(_TOO_DEEP) from None
    level = [document]
    for _ in range(NESTING_MAX + 1):
        level = [one for one in level if isinstance(one, dict | list)]
        if not level:
            return document
        if max(map(len, level)) > ITEMS_MAX:
            raise ValueError(f"a JSON array or object has more than {ITEMS_MAX:,} items")
        level = [item for one in level for item in (one.values() if isinstance(one, dict) else one)]
    raise ValueError(_TOO_DEEP)


def _finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text[:40]} is not a finite number")
    return number


def dump(document: object, *, sort: bool = False) -> str:
    return json.dumps(document, separators=(",", ":"), sort_keys=sort)


def without_comments(text: str) -> str:
    """Remove the `//` and `/* */` comments that Avro's Java parser allows. An unclosed one stays."""
    if "//" not in text and "/*" not in text:
        return text
    return _STRING_OR_COMMENT.sub(lambda found: " " if found.lastindex is None else found[0], text)


def compact(text: str) -> str:
    """Remove the whitespace of valid JSON. Parsing and writing it again would round its numbers."""
    return "".join(_STRING_OR_WORD.findall(text))
