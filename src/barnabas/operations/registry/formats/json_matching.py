"""Matches the patterns of a JSON Schema against the strings of a record, in bounded time.

Most patterns use only what Java and RE2 both have, and go to the linear engine. The others, such as those
with a lookahead or a backreference, need `re`, which runs in a process that can be stopped.
"""

import re
import time
from contextlib import suppress
from functools import lru_cache
from typing import Final

from barnabas.base.regex import Matcher, full_matcher, pattern_size
from barnabas.config.java_regex import compile_java
from barnabas.operations.registry import backtracking
from barnabas.operations.registry.limits import PATTERN_S_MAX, Budget

_LINEAR_WORK_MAX: Final = 20_000_000
"""A pattern's size times a text's length. The linear engine cannot be stopped, and may hold the GIL."""

_QUICK_S: Final = 0.0001
"""So much of each match is not timed, since a valid record may have any number of strings."""

_LINE_ENDS: Final = "\n\r\x85\u2028\u2029"
_CHARACTER: Final = r"\\x[0-9a-fA-F]{2}|\\u[0-9a-fA-F]{4}|\\[tnrf]|\\[^0-9A-Za-z]|[^\\\[\]]"
_NAMED_CLASS: Final = r"\\[dDwWsS]|\\[pP]\{(?:L[ultmo]?|[MNPSZ][a-z]?)\}"
_CLASS_ITEM: Final = rf"({_NAMED_CLASS})|(?!&&)({_CHARACTER})(?:-({_CHARACTER}))?"
_TOKEN: Final = (
    r"(?P<group>\((?:\?:|\?<\w+>|(?!\?)))"
    r"|(?P<same>[*+?|)^$]|\\b|\{(?!0\d)\d{1,4}(?:,(?!0\d)\d{0,4})?\})"  # RE2 reads {01} as text
    rf"|(?P<named>{_NAMED_CLASS})"
    rf"|\[(?P<negated>(?>\^?))(?P<items>(?>(?:{_CLASS_ITEM})+))\]"
    rf"|(?![({{])(?P<character>{_CHARACTER})"
)
_SPACES: Final = {r"\s": "[:space:]", r"\S": "[:^space:]"}  # RE2's \s lacks the vertical tab


class Matching:
    """Matches the strings of one record, within PATTERN_S_MAX and a second for each million characters."""

    def __init__(self, budget: Budget, record_chars: int) -> None:
        self._budget = budget
        self._limit_s = self._left_s = PATTERN_S_MAX + record_chars // 1_000_000

    def finds(self, pattern: str, text: str) -> bool | None:
        """Return whether Java finds the pattern in the text, or None if `re` cannot express the pattern.

        Raises:
            ValueError: the record's time is used up, or no process for `re` can run.
        """
        self._budget.spend()
        compiled, linear, size, has_inner_end = _engines(pattern)
        if compiled is None:
            return None
        try:
            if linear and size * len(text) <= _LINEAR_WORK_MAX and _suits_re2(text, has_inner_end):
                is_found, spent_s = _timed(linear, text)
            else:
                is_found, spent_s = backtracking.search(compiled, text, self._left_s)
        except TimeoutError:
            is_found, spent_s = False, float("inf")
        except OSError as error:
            raise ValueError(f"cannot match the pattern {pattern[:80]!r}: {error}") from None
        self._left_s -= max(0, spent_s - _QUICK_S)
        if self._left_s <= 0:
            what = f"matching the pattern {pattern[:80]!r} against {text[:80]!r}"
            raise ValueError(f"{what} takes more than {self._limit_s:g} s")
        return is_found


def _timed(matches: Matcher, text: str) -> tuple[bool, float]:
    began_s = time.thread_time()
    is_found = bool(matches(text))
    if not is_found and text.endswith(tuple(_LINE_ENDS)):  # Java's `$` also matches before a final line end
        is_found = bool(matches(text[: -2 if text.endswith("\r\n") else -1]))
    return is_found, time.thread_time() - began_s


@lru_cache(maxsize=1000)
def _engines(pattern: str) -> tuple[re.Pattern[str] | None, Matcher | None, int, bool]:
    """Return the pattern for `re` and for the linear engine, where possible.

    The rest is about the latter: its size, and whether it has a `$` anywhere but at its end.
    """
    compiled = None
    with suppress(ValueError):
        compiled = compile_java(pattern)
        translated = _to_re2(pattern)
        has_inner_end = "$" in translated.removesuffix("$)(?s:.*)")
        return compiled, full_matcher(translated), pattern_size(translated), has_inner_end
    return compiled, None, 0, False


def _suits_re2(text: str, has_inner_end: bool = True) -> bool:
    """`_timed` allows for a final line end only at a pattern's end, and a lone surrogate has no UTF-8."""
    if has_inner_end and text.endswith(tuple(_LINE_ENDS)):
        return False
    return text.isascii() or not re.search("[\ud800-\udfff]", text)


def _to_re2(pattern: str) -> str:
    """Return what fully matches the texts in which a valid Java pattern is found, or raise ValueError."""
    if re.search(r"\\[pP]", pattern) and re.search(r"\{\d", pattern):
        raise ValueError("compiling a counted repetition of a Unicode class can take half a second")
    parts, at, tokens = [], 0, re.compile(_TOKEN, re.ASCII)
    while at < len(pattern):
        token = tokens.match(pattern, at)
        if token is None:
            raise ValueError("RE2 lacks this construct, or reads it differently")
        if token["group"]:
            parts.append("(?:")
        elif token["same"]:
            parts.append(token[0])
        elif token["named"]:
            parts.append(f"[{_class_item(token[0], '', '')}]")
        elif token["items"]:
            items = (_class_item(*item) for item in re.findall(_CLASS_ITEM, token["items"]))
            parts.append(f"[{token['negated']}{''.join(items)}]")
        else:
            parts.append(f"[^{_LINE_ENDS}]" if token[0] == "." else _literal(token[0]))
        at = token.end()
    return f"(?s:.*)(?:{''.join(parts)})(?s:.*)"


def _class_item(named: str, first: str, last: str) -> str:
    if named:
        return _SPACES.get(named, named)
    return f"{_literal(first)}-{_literal(last)}" if last else _literal(first)


def _literal(character: str) -> str:
    if character in (r"\t", r"\n", r"\r", r"\f") or character.isalnum():
        return character
    code = int(character[2:], 16) if len(character) > 2 else ord(character[-1])
    if 0xD800 <= code <= 0xDFFF:
        raise ValueError("a surrogate has no UTF-8")
    return rf"\x{code:02x}" if code < 256 else chr(code)
