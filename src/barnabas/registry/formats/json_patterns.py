r"""The regular expressions of JSON Schemas, which Confluent's serializers compile with Java's `Pattern`.

They are translated for Python's `re`, which lacks `\p{L}` and `(?<name>...)` among others.
"""

import functools
import re
import sys
import unicodedata
from collections import defaultdict
from collections.abc import Callable
from itertools import groupby
from typing import Final

_ESCAPE: Final = r"\\(?:Q.*?(?:\\E|\Z)|[pPx]\{[^{}]*\}|u[0-9a-fA-F]{4}|[pPc].|k<\w+>|.?)"
_TOKEN: Final = re.compile(
    rf"{_ESCAPE}|\[\^?\]?|\(\?<(?=[A-Za-z])|\(\?[a-zA-Z-]+[):]|\(\?<[=!]|\{{\d+(?:,\d*)?\}}|&&|.", re.DOTALL
)
_WIDE: Final = re.compile(r"[^\0-\xff]|\\[^\0-\xff]|\\u(?!00)\w{4}|\\x\{\w{3,}\}|\\c[^\0-\xff]")
_CLASSES: Final = {
    "Alpha": "a-zA-Z", "Digit": "0-9", "Alnum": "a-zA-Z0-9", "Lower": "a-z", "Upper": "A-Z", "Space": r"\s",
    "XDigit": "0-9a-fA-F", "ASCII": r"\x00-\x7f", "Print": " -~", "Graph": "!-~", "Punct": r"!-/:-@\[-`{-~",
}  # fmt: skip
_ESCAPES: Final = {r"\e": r"\x1b", r"\z": r"\Z", r"\Z": "$"}
_CACHED_CHARS_MAX: Final = 2000
"""A longer pattern purges the cache of `re`, which keeps 512 patterns whatever their size."""

_UNTRANSLATED: Final = (r"\h", r"\H", r"\R", r"\X", r"\V", r"\G")


class _UntranslatableError(Exception):
    """The pattern is valid, but `re` cannot express it."""


def defect(pattern: str) -> str | None:
    """Return a pattern's syntax error, if any. It is never run, so untrusted patterns are safe."""
    try:
        re.compile(_translated(pattern, None), re.ASCII)
        if len(pattern) > _CACHED_CHARS_MAX:
            re.purge()
    except (re.error, OverflowError, RecursionError) as error:
        return f"the pattern {pattern[:80]!r} is no regular expression: {getattr(error, 'msg', error)}"
    return None


@functools.lru_cache(maxsize=1000)
def searcher(pattern: str) -> Callable[[str], object] | None:
    """Return the pattern's `search` function, or None if `re` cannot express the pattern."""
    try:
        return re.compile(_translated(pattern, _members), re.ASCII).search
    except (re.error, OverflowError, _UntranslatableError):
        return None


def _translated(pattern: str, members: Callable[[str, bool], str] | None) -> str:
    """Return a JSON Schema pattern in the syntax of `re`.

    `members` expands Unicode and POSIX classes. Without it, unsupported parts get placeholders, and the
    result serves only to check the syntax.
    """

    def stand_in(text: str) -> str:
        if members is not None:
            raise _UntranslatableError
        return text

    parts: list[str] = []
    depth, previous = 0, ""
    for text in _TOKEN.findall(pattern):
        part = text
        if text[:2] in (r"\p", r"\P") and len(text) > 2:
            part = members(text[2:].strip("{}"), text[1] == "P") if members else r"\w"
            part = part if depth else f"[{part}]"
        elif depth and members is None and _WIDE.fullmatch(text):
            part = "\xff"  # `re` takes milliseconds to compile each range beyond Latin-1
        elif text[0] == "\\":
            part = stand_in(r"\w") if text in _UNTRANSLATED else _escape(text)
        elif text[0] == "[":
            part = stand_in("a") if depth else text
            depth += 1
        elif depth:
            depth -= text == "]"
            is_nested = text == "&&" or (text == "]" and depth)
            follows_class = previous[:2].lower() in (r"\w", r"\d", r"\s", r"\p")
            is_literal = text in "&|~" or (text == "-" and (follows_class or previous == "-"))
            part = stand_in("a") if is_nested else f"\\{text}" if is_literal else text
        elif text == "P" and parts[-2:] == ["(", "?"]:
            raise re.error("a named group is written (?<name>...)")
        elif text == "{":
            raise re.error("a { that starts no repetition needs a backslash")
        elif text == "(?<":
            part = "(?P<"
        elif members is None:
            part = _plain_syntax(text)
        parts.append(part)
        previous = text
    if depth:
        raise re.error("a [ is not closed")
    return "".join(parts)


def _plain_syntax(text: str) -> str:
    """Simplify what only Java allows: variable-length lookbehind, flags anywhere, repeated anchors."""
    if text in ("(?<=", "(?<!"):
        return "(?:"
    if text[:2] == "(?":
        return "(?:" if text[-1] == ":" else ""
    return "a" if text in "^$" else text


def _escape(text: str) -> str:
    if text in (r"\U", r"\N"):
        raise re.error(f"bad escape {text}")
    if text[:2] == r"\Q":
        return re.escape(text[2:].removesuffix(r"\E"))
    if text[:3] == r"\k<":
        return f"(?P={text[3:-1]})"
    if text[:3] == r"\x{":
        return rf"\U{text[3:-1]:0>8}"
    if text[:2] == r"\c" and len(text) == 3:
        return rf"\U{ord(text[2]) ^ 64:08x}"
    return _ESCAPES.get(text, text)


def _members(name: str, is_negated: bool) -> str:
    """Return the inside of a character class for a POSIX class or a Unicode category."""
    if name in _CLASSES and not is_negated:
        return _CLASSES[name]
    name = name.removeprefix("Is").replace("Letter", "L").replace("Number", "N")
    if not any(one.startswith(name) for one in _categories()):
        raise _UntranslatableError
    return "".join(ranges for one, ranges in _categories().items() if one.startswith(name) != is_negated)


@functools.cache
def _categories() -> dict[str, str]:
    found: dict[str, str] = defaultdict(str)
    for name, run in groupby(range(sys.maxunicode + 1), lambda code: unicodedata.category(chr(code))):
        codes = list(run)
        found[name] += rf"\U{codes[0]:08x}-\U{codes[-1]:08x}"
    return found
