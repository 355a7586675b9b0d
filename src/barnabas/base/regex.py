"""Regular expressions from clients: RE2 syntax, as in Apache Kafka, matched in linear time.

Python's `re` backtracks, so one request with `(a+)+b` would stall the broker. `google-re2` is used when
it is installed, but cannot be required: it has no wheels for musl or older macOS releases, and no
dependency marker tells musl from glibc. The default engine is Rust's `regex` crate, a descendant of RE2
that `pydantic-core` ships for every platform. `_to_rust` rewrites the places where their syntax differs.
"""

import re
from collections.abc import Callable
from typing import Final

Matcher = Callable[[str], object]

SIZE_MAX: Final = 40_000
"""The limit on `pattern_size`. Matching time is proportional to that size times the length of the text."""

_UNICODE_CLASS_SIZE: Final = 2000
"""Compiling a case-insensitive Unicode class or range takes milliseconds."""

_REPEAT_MAX: Final = 1000
"""RE2's limit for a counted repetition, and for the product of nested ones."""

_ESCAPE: Final = r"\\(?:[pPx]\{\^?\w*\}|[pP]\w|x\w\w|0[0-7]{0,2}|[1-7][0-7]{1,2}|.?)"
_CLASS_ITEM: Final = rf"(\[:\^?\w+:\]|(?=\\[dDsSwWpP]){_ESCAPE})|({_ESCAPE}|.)(?:-(?!\])({_ESCAPE}|.))?"
_TOKEN: Final = (
    r"(?s)\\Q(?P<quoted>.*?)(?:\\E|\Z)"
    rf"|\[(?P<negated>(?>\^?))(?P<items>(?>{_CLASS_ITEM})(?>(?:(?!\])(?:{_CLASS_ITEM}))*))\]"
    r"|(?P<repeat>[*+?]|\{(?P<least>0|[1-9][0-9]{0,8})(?:,(?P<most>0|[1-9][0-9]{0,8})?)?\})\??"
    r"|(?P<flags>\(\?[imsU-]+\))|(?P<group>\((?:\?P?<\w+>|\?[imsU-]*:)?)"
    rf"|{_ESCAPE}|."
)
_ASCII_CLASSES: Final = {"d": "0-9", "s": r"\t\n\f\r ", "w": "0-9A-Za-z_"}
_OPERATORS: Final = {r"\b": r"(?-u:\b)", r"\B": r"(?-u:\B)"} | {
    same: same for same in (*".^$|", r"\A", r"\z")
}


def full_matcher(pattern: str) -> Matcher:
    """Return a function whose result is true for a text that matches the pattern from start to end.

    Raises:
        ValueError: the pattern is invalid or too large; the message says why.
    """
    if pattern_size(pattern) > SIZE_MAX:
        raise ValueError("pattern too large")
    try:
        return _re2_matcher(pattern)
    except ImportError:
        return _rust_matcher(pattern)


def pattern_size(pattern: str) -> int:
    """Estimate the size of the compiled pattern: its length with counted repetitions written out."""
    size = operand_start = 0
    group_starts: list[int] = []
    for token in re.finditer(_TOKEN, pattern[: SIZE_MAX + 1]):
        if token[0] == "[" or size > SIZE_MAX:  # each unclosed class would be scanned to the end
            break
        if token["repeat"]:
            size += (size - operand_start) * (_repetitions(token) - 1)
        elif token["group"]:
            group_starts.append(size)
        elif not token["flags"] and token["quoted"] != "":
            operand_start = group_starts.pop() if token[0] == ")" and group_starts else size
        size += len(token[0])
    unicode_classes = re.findall(r"\\[pP]|-(?:\\x\{|[^\0-\xff])", pattern)
    return max(size, len(pattern)) + _UNICODE_CLASS_SIZE * len(unicode_classes)


def _repetitions(token: re.Match[str]) -> int:
    return max(1, int(token["most"] or token["least"] or 1))


def _re2_matcher(pattern: str) -> Matcher:
    from re2 import Options, Set, compile, error  # noqa: PLC0415

    options = Options()
    options.log_errors = False
    try:
        compile(pattern, options)  # gives the reason for an error, which a set does not
        single = Set.FullMatchSet(options)  # four times as fast as fullmatch()
        single.Add(pattern)
        single.Compile()
    except error as failure:
        reason = failure.args[0]
        text = reason.decode("utf-8", "replace") if isinstance(reason, bytes) else str(reason)
        raise ValueError(text.partition(": ")[0]) from None
    matcher: Matcher = single.Match
    return matcher


def _rust_matcher(pattern: str) -> Matcher:
    from pydantic_core import SchemaError, SchemaValidator, core_schema  # noqa: PLC0415

    schema = core_schema.str_schema(pattern=rf"\A(?:{_to_rust(pattern)})\z", regex_engine="rust-regex")
    try:
        return SchemaValidator(schema).isinstance_python
    except SchemaError as error:
        raise ValueError(str(error).rpartition(": ")[2].rstrip(".")) from None


def _to_rust(pattern: str) -> str:
    parts: list[str] = []
    repeats = [[1]]  # for each open group, the repetition count of each operand in it
    after_repeat = False
    for token in re.finditer(_TOKEN, pattern):
        text, count = token[0], 1
        if token["repeat"]:
            count = repeats[-1][-1] * _repetitions(token)
            if after_repeat or count > _REPEAT_MAX:
                raise ValueError("bad repetition operator")
        elif token["group"]:
            text = text if text.endswith(":") else "(?:"
            repeats.append([])
        elif text == ")":
            count = max(repeats.pop())
            if not repeats:
                raise ValueError("unexpected )")
        elif text == "[":
            raise ValueError("missing ]")
        elif token["items"]:
            items = re.findall(_CLASS_ITEM, token["items"], re.DOTALL)
            if any(_operand(last).startswith("[") for _, _, last in items):
                raise ValueError("invalid character class range")
            ranges = ("-".join(_operand(part) for part in item if part) for item in items)
            text = f"[{token['negated']}{''.join(ranges)}]"
        elif token["quoted"] is not None:
            text = "".join(_literal(ord(char)) for char in token["quoted"])
        elif not token["flags"]:
            text = _OPERATORS.get(text) or _operand(text)
        after_repeat = bool(token["repeat"])
        repeats[-1].append(count)
        parts.append(text)
    return "".join(parts)


def _operand(text: str) -> str:
    """Translate one RE2 character, escape sequence or named class to the syntax of Rust's regex."""
    if not text.startswith("\\"):
        return _literal(ord(text)) if len(text) == 1 else text
    letter = text[1:2]
    if letter.lower() in _ASCII_CLASSES:
        return f"[{'^' * letter.isupper()}{_ASCII_CLASSES[letter.lower()]}]"
    if text.startswith((r"\p{^", r"\P{^")):
        return f"\\{letter.swapcase()}{{{text[4:]}"
    if letter in tuple("afnrtv") or (letter in "pPx" and len(text) > 2):
        return text
    if letter == "0" or len(text) > 2:
        return _literal(int(text[1:], 8))
    if letter and letter.isascii() and not letter.isalnum():
        return _literal(ord(letter))
    raise ValueError("invalid escape sequence")


def _literal(code_point: int) -> str:
    return rf"\x{{{code_point:x}}}"
