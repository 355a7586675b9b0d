"""Translates the regular expressions of `java.util.regex`, in settings and JSON Schemas, for Python's `re`.

The two engines search in the same order, but read classes, flags, anchors and many escapes differently, often
without an error. So every construct is rewritten, and one that has no exact translation is refused.
"""

import re
import sys
import unicodedata
from collections import defaultdict
from functools import cache
from itertools import groupby
from typing import Final, NamedTuple

_ANY: Final = r"[\s\S]"
_CONTROLS: Final = dict(zip("tnrfae", "\t\n\r\f\a\x1b", strict=True))
_SHORTHANDS: Final = {
    "d": "0-9",
    "s": r" \t-\r",
    "w": "0-9A-Za-z_",
    "h": r" \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000",
    "v": r"\n-\r\x85\u2028\u2029",
}
_POSIX: Final = {
    "Lower": "a-z", "Upper": "A-Z", "Alpha": "A-Za-z", "Digit": "0-9", "Alnum": "0-9A-Za-z",
    "Punct": r"!-/:-@\[-`{-~", "Graph": "!-~", "Print": " -~", "Blank": r" \t", "Cntrl": r"\x00-\x1f\x7f",
    "XDigit": "0-9A-Fa-f", "Space": r" \t-\r", "ASCII": r"\x00-\x7f",
}  # fmt: skip
_CATEGORY: Final = (
    r"(?:Is|gc=|general_category=)?(L[ultmo]?|M[nce]?|N[dlo]?|P[cdseifo]?|S[mcko]?|Z[slp]?|C[cf])"
)
_LINE_END: Final = r"[\n\r\x85\u2028\u2029]"
_OUTSIDE_CRLF: Final = r"(?!(?<=\r)\n)"
_LAST_LINE_END: Final = rf"(?=(?:\r\n|{_LINE_END})?\Z){_OUTSIDE_CRLF}"
_ANCHORS: Final = {"A": r"\A", "z": r"\Z", "Z": _LAST_LINE_END, "b": r"\b", "B": r"\B"}
_CATEGORY_NAMES: Final = {"IsLetter": "L", "IsPunctuation": "P", "IsControl": "Cc", "IsDigit": "Nd"}
_CATEGORIES_MAX: Final = 100
"""In one pattern. Each becomes up to 15 KB of ranges."""

_CHARS_MAX: Final = 8_000_000
"""In the translations of all groups of one pattern. Each repeats those of the groups inside it."""

_REPEAT_MAX: Final = 2**31 - 1


class Part(NamedTuple):
    """A translated pattern or a piece of one, for `re` and as a tree.

    Attributes:
        operator: how `parts` combine: "sequence", "|", "greedy", "lazy", or the opening of a lookaround or an
            atomic group. "reference" for a backreference. Empty if `text` can match in only one way.
        least, most: of a repetition.
    """

    text: str
    operator: str = ""
    parts: tuple[Part, ...] = ()
    least: int = 0
    most: int | None = None


def compile_java(pattern: str) -> re.Pattern[str]:
    """Compile a Java regular expression; raise ValueError if it is invalid or cannot be translated."""
    try:
        return re.compile(translate(pattern).text, re.ASCII)
    except re.error as error:
        raise ValueError(error.msg) from None
    except OverflowError, RecursionError:
        raise ValueError("the pattern is too large") from None


def translate(pattern: str) -> Part:
    """Translate a Java regular expression for `re.ASCII`; raises as `compile_java`, but compiles nothing."""
    translator = _Translator(pattern, _CATEGORIES_MAX)
    whole = translator.whole()
    if translator.unsupported:
        raise ValueError(translator.unsupported)
    return whole


def syntax_error(pattern: str) -> str | None:
    """Return why Java would reject a pattern, or None. It takes up to 10 microseconds a character.

    The names of Unicode properties, the length of lookbehinds and whatever follows `(?x)` are not checked.
    """
    try:
        _Translator(pattern, 0).whole()
    except ValueError as error:
        return str(error)
    return None


class _CommentsError(Exception):
    """The flag x changes the syntax of what follows."""


@cache
def _syntax(text: str) -> re.Pattern[str]:
    return re.compile(text, re.DOTALL | re.ASCII)


class _Translator:
    """Raises ValueError for what Java rejects. What has no translation is noted in `unsupported`."""

    def __init__(self, pattern: str, categories_max: int) -> None:
        # Java, too, replaces quotations first, so they also work inside classes.
        self._pattern = re.sub(
            r"(?s)\\Q(.*?)(?:\\E|\Z)|\\.",
            lambda found: (
                found[0] if found[1] is None else "".join(rf"\x{{{ord(one):x}}}" for one in found[1])
            ),
            pattern,
        )
        self._at = 0
        self._flags: set[str] = set()
        self._groups = 0
        self._names: set[str] = set()
        self._categories_left = categories_max
        self._chars_left = _CHARS_MAX if categories_max else 0
        self.unsupported = ""

    def whole(self) -> Part:
        try:
            translated = self._choice()
        except _CommentsError:
            return Part("")
        except RecursionError:
            raise ValueError("the pattern is too large") from None
        if self._next():
            raise ValueError("unmatched )")
        return translated

    def _next(self) -> str:
        return self._pattern[self._at : self._at + 1]

    def _take(self, syntax: str) -> re.Match[str] | None:
        found = _syntax(syntax).match(self._pattern, self._at)
        if found:
            self._at = found.end()
        return found

    def _skip(self, why: str) -> str:
        self.unsupported = self.unsupported or why
        return _ANY

    def _choice(self) -> Part:
        branches: list[list[Part]] = [[]]
        while self._next() not in ("", ")"):
            if plain := self._take(r"[\w /:@,=-]{1,200}(?![*+?{])"):
                branches[-1].append(Part(self._cased(re.escape(plain[0]))))
            elif self._take(r"\|"):
                branches.append([])
            elif flags := self._take(r"\(\?([a-zA-Z]*)(?:-([a-zA-Z]*))?\)"):
                self._set_flags(flags)
            else:
                branches[-1].append(self._repeated(self._atom()))
        self._chars_left -= sum([len(one.text) for some in branches for one in some])
        if self._chars_left < 0:
            return Part(self._skip("the pattern is too large"))
        parts = tuple(Part("".join([one.text for one in some]), "sequence", tuple(some)) for some in branches)
        return parts[0] if len(parts) == 1 else Part("|".join([one.text for one in parts]), "|", parts)

    def _repeated(self, atom: Part) -> Part:
        repeat = self._take(r"([*+?]|\{(\d{1,20})(,?)(\d{0,20})\})([+?]?)")
        if repeat is None:
            if self._next() == "{":
                raise ValueError("a { that starts no repetition needs a backslash")
            return atom
        least, most = int(repeat[2] or repeat[1] == "+"), 1 if repeat[1] == "?" else None
        if repeat[2] and (repeat[4] or not repeat[3]):
            most = int(repeat[4] or least)
        if not least <= (_REPEAT_MAX if most is None else most) <= _REPEAT_MAX:
            raise ValueError(f"bad repetition {repeat[1]}")
        text = f"(?:{atom.text}){repeat[1]}"
        if repeat[5] == "?":
            return Part(f"{text}?", "lazy", (atom,), least, most)
        greedy = Part(text, "greedy", (atom,), least, most)
        return Part(f"(?>{text})", "(?>", (greedy,)) if repeat[5] else greedy

    def _set_flags(self, found: re.Match[str]) -> None:
        if unknown := set(found[1] + (found[2] or "")) - set("imsuxdcU"):
            raise ValueError(f"unknown flag {min(unknown)}")
        if others := set(found[1]) - set("imsu"):
            self._skip(f"the flag {min(others)} is not supported")
            if "x" in others:
                raise _CommentsError
        self._flags = (self._flags | set(found[1])) - set(found[2] or "")

    def _atom(self) -> Part:
        if self._take(r"\("):
            return self._group()
        if named := self._take(r"\\k<(\w+)>"):
            if named[1] not in self._names:
                raise ValueError(f"unknown group name {named[1]}")
            return Part(self._cased(f"(?P={named[1]})"), "reference")
        if numbered := self._take(r"\\([1-9])"):
            number = numbered[1]
            while "0" <= self._next() <= "9" and int(number + self._next()) <= min(self._groups, 99):
                number += self._next()
                self._at += 1
            return Part(self._cased(f"(?:\\{number})"), "reference")
        return Part(self._leaf())

    def _leaf(self) -> str:
        if self._take(r"\["):
            return self._class()
        if self._take(r"\."):
            return _ANY if "s" in self._flags else f"[^{_LINE_END[1:]}"
        if self._take(r"\^"):
            return rf"(?:\A|(?<={_LINE_END}){_OUTSIDE_CRLF})(?!\Z)" if "m" in self._flags else r"\A"
        if self._take(r"\$"):
            return rf"(?={_LINE_END}|\Z){_OUTSIDE_CRLF}" if "m" in self._flags else _LAST_LINE_END
        if other := self._take(r"\\(?:[GRX]|b\{g\})"):
            return self._skip(f"{other[0]} is not supported")
        if anchor := self._take(r"\\([AzZbB])"):
            return _ANCHORS[anchor[1]]
        if self._next() in "*+?":
            raise ValueError(f"misplaced {self._next()}")
        if self._next() == "{":  # Java repeats nothing
            return ""
        return self._named_class() or self._cased(re.escape(self._character()))

    def _group(self) -> Part:
        outer, operator = self._flags, "sequence"
        if flags := self._take(r"\?([a-zA-Z]*)(?:-([a-zA-Z]*))?:"):
            self._set_flags(flags)
            opening = "(?:"
        elif special := self._take(r"\?(?:<?[=!]|>)"):
            operator = opening = f"({special[0]}"
        elif name := self._take(r"\?<(?!\d)(\w+)>"):
            if name[1] in self._names:
                raise ValueError(f"two groups are named {name[1]}")
            self._names.add(name[1])
            opening = f"(?P<{name[1]}>"
            self._groups += 1
        elif self._take(r"\?P"):
            raise ValueError("a named group is written (?<name>...)")
        else:
            opening = "("
            self._groups += 1
        inner = self._choice()
        if not self._take(r"\)"):
            raise ValueError("unclosed group")
        self._flags = outer
        return Part(f"{opening}{inner.text})", operator, (inner,))

    def _class(self) -> str:
        """Translate a character class, after its `[`. Lookaheads stand in for intersection and negation."""
        is_negated = self._take(r"\^")
        operands: list[list[str]] = [[]]
        while not (operands[-1] and self._take(r"\]")):
            if self._take("&&"):
                if not operands[-1] or self._next() in ("]", "&"):
                    operands[-1].append(self._skip("&& needs a class on each side"))
                else:
                    operands.append([])
            elif self._take(r"\\v(?=-)"):  # Java reads it as the start of a range
                operands[-1].append(self._skip("write \\x0B or put the hyphen first, instead of \\v-"))
            else:
                operands[-1].append(
                    self._class() if self._take(r"\[") else self._named_class() or self._range()
                )
        member = "".join(f"(?={'|'.join(union)})" for union in operands)
        return f"(?!{member}){_ANY}" if is_negated else member + _ANY

    def _range(self) -> str:
        start = self._at
        first = last = self._character()
        if self._take(r"-(?![\[\]])"):
            last = "\v" if self._take(r"\\v") else self._character()
        if last < first and "\\N" not in self._pattern[start : self._at]:
            raise ValueError(f"bad character range {first}-{last}")
        return self._cased(f"[{re.escape(first)}-{re.escape(last)}]")

    def _named_class(self) -> str | None:
        if found := self._take(r"\\([dswhvDSWHV])"):
            ranges = _SHORTHANDS[found[1].lower()]
        elif found := self._take(r"\\([pP])(?:\{([^{}]+)\}|([^{]))"):
            name, ignores_case = found[2] or found[3], "i" in self._flags
            if name in _POSIX:
                ranges = _POSIX["Alpha" if ignores_case and name in ("Lower", "Upper") else name]
            elif not (category := _syntax(_CATEGORY).fullmatch(_CATEGORY_NAMES.get(name, name))):
                return self._skip(f"{found[0]} is not supported; use a POSIX class or a general category")
            elif not self._categories_left:
                return self._skip("the pattern is too large")
            else:
                self._categories_left -= 1
                cased = ("Lu", "Ll", "Lt")
                prefixes = cased if ignores_case and category[1] in cased else category[1]
                ranges = "".join(text for one, text in _categories().items() if one.startswith(prefixes))
        else:
            return None
        return f"[^{ranges}]" if found[1].isupper() else f"[{ranges}]"

    def _character(self) -> str:
        if plain := self._take(r"\\([^0-9A-Za-z])|([^\\])"):
            return plain[1] or plain[2]
        if pair := self._take(r"(?i)\\(?-i:u)(d[89ab][0-9a-f]{2})\\(?-i:u)(d[c-f][0-9a-f]{2})"):
            return bytes.fromhex(pair[1] + pair[2]).decode("utf-16-be")
        if code := self._take(r"\\(?:x\{([0-9a-fA-F]+)\}|x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4}))"):
            if (number := int(code[1] or code[2] or code[3], 16)) > sys.maxunicode:
                raise ValueError("a code point is too large")
            return chr(number)
        if octal := self._take(r"\\0([0-3][0-7]{2}|[0-7]{1,2})"):
            return chr(int(octal[1], 8))
        if control := self._take(r"\\(?:c(.)|([tnrfae]))"):
            return chr(ord(control[1]) ^ 64) if control[1] else _CONTROLS[control[2]]
        if self._take(r"\\N\{[^{}]+\}"):
            self._skip("\\N is not supported")
            return "?"
        rest = self._pattern[self._at : self._at + 2]
        raise ValueError(f"bad escape {rest}" if rest else "a [ is not closed")

    def _cased(self, atom: str) -> str:
        if "i" not in self._flags:
            return atom
        return f"(?iu:{atom})" if "u" in self._flags else f"(?i:{atom})"


@cache
def _categories() -> dict[str, str]:
    """Return the code point ranges of each Unicode general category, as text for a character class."""
    found: dict[str, str] = defaultdict(str)
    for name, run in groupby(range(sys.maxunicode + 1), lambda code: unicodedata.category(chr(code))):
        codes = list(run)
        found[name] += rf"\U{codes[0]:08x}-\U{codes[-1]:08x}"
    return found
