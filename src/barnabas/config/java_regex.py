"""Translates the regular expressions of `java.util.regex` in an administrator's settings for Python's `re`.

The two engines search in the same order, but read classes, flags, anchors and many escapes differently, often
without an error. So every construct is rewritten, and one that has no exact translation is refused.
"""

import re
import sys
import unicodedata
from functools import cache
from itertools import groupby
from typing import Final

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


def compile_java(pattern: str) -> re.Pattern[str]:
    """Compile a Java regular expression; raise ValueError if it is invalid or cannot be translated."""
    # Java, too, replaces quotations first, so they also work inside classes.
    unquoted = re.sub(
        r"(?s)\\Q(.*?)(?:\\E|\Z)|\\.",
        lambda found: found[0] if found[1] is None else "".join(rf"\x{{{ord(one):x}}}" for one in found[1]),
        pattern,
    )
    try:
        return re.compile(_Translator(unquoted).whole(), re.ASCII)
    except re.error as error:
        raise ValueError(error.msg) from None
    except (OverflowError, RecursionError):
        raise ValueError("the pattern is too large") from None


class _Translator:
    def __init__(self, pattern: str) -> None:
        self._rest = pattern
        self._flags: set[str] = set()
        self._groups = 0

    def whole(self) -> str:
        translated = self._sequence()
        if self._rest:
            raise ValueError("unmatched )")
        return translated

    def _take(self, syntax: str) -> re.Match[str] | None:
        found = re.match(syntax, self._rest, re.DOTALL | re.ASCII)
        if found:
            self._rest = self._rest[found.end() :]
        return found

    def _sequence(self) -> str:
        parts = []
        while self._rest and self._rest[0] != ")":
            if self._take(r"\|"):
                parts.append("|")
            elif flags := self._take(r"\(\?([a-zA-Z]*)(?:-([a-zA-Z]*))?\)"):
                self._set_flags(flags)
            else:
                atom = self._atom()
                if repeat := self._take(r"([*+?]|\{\d+(?:,\d*)?\})(?:(\+)|\??)"):
                    # Possessive quantifiers around capturing groups fail on Python 3.11.
                    atom = f"(?>(?:{atom}){repeat[1]})" if repeat[2] else f"(?:{atom}){repeat[0]}"
                parts.append(atom)
        return "".join(parts)

    def _set_flags(self, found: re.Match[str]) -> None:
        if unknown := set(found[1]) - set("imsu"):
            raise ValueError(f"the flag {min(unknown)} is not supported")
        self._flags = (self._flags | set(found[1])) - set(found[2] or "")

    def _atom(self) -> str:
        if self._take(r"\("):
            return self._group()
        if self._take(r"\["):
            return self._class()
        if self._take(r"\."):
            return _ANY if "s" in self._flags else f"[^{_LINE_END[1:]}"
        if self._take(r"\^"):
            return rf"(?:\A|(?<={_LINE_END}){_OUTSIDE_CRLF})(?!\Z)" if "m" in self._flags else r"\A"
        if self._take(r"\$"):
            return rf"(?={_LINE_END}|\Z){_OUTSIDE_CRLF}" if "m" in self._flags else _LAST_LINE_END
        if anchor := self._take(r"\\([AzZbB])"):
            return _ANCHORS[anchor[1]]
        if named := self._take(r"\\k<(\w+)>"):
            return self._cased(f"(?P={named[1]})")
        if numbered := self._take(r"\\([1-9])"):
            number = numbered[1]
            while re.match("[0-9]", self._rest) and int(number + self._rest[0]) <= min(self._groups, 99):
                number, self._rest = number + self._rest[0], self._rest[1:]
            return self._cased(f"(?:\\{number})")
        if self._rest[0] in "*+?{":
            raise ValueError(f"misplaced {self._rest[0]}")
        return self._named_class() or self._cased(re.escape(self._character()))

    def _group(self) -> str:
        outer = self._flags
        if flags := self._take(r"\?([a-zA-Z]*)(?:-([a-zA-Z]*))?:"):
            self._set_flags(flags)
            opening = "(?:"
        elif special := self._take(r"\?(?:<?[=!]|>)"):
            opening = f"({special[0]}"
        else:
            name = self._take(r"\?<(\w+)>")
            opening = f"(?P<{name[1]}>" if name else "("
            self._groups += 1
        inner = self._sequence()
        if not self._take(r"\)"):
            raise ValueError("unclosed group")
        self._flags = outer
        return f"{opening}{inner})"

    def _class(self) -> str:
        """Translate a character class, after its `[`. Lookaheads stand in for intersection and negation."""
        is_negated = self._take(r"\^")
        operands: list[list[str]] = [[]]
        while not (operands[-1] and self._take(r"\]")):
            if self._take("&&"):
                if not operands[-1] or self._rest.startswith(("]", "&")):
                    raise ValueError("&& needs a class on each side")
                operands.append([])
            elif self._take(r"\\v-"):  # Java reads it as the start of a range
                raise ValueError("write \\x0B or put the hyphen first, instead of \\v-")
            else:
                operands[-1].append(
                    self._class() if self._take(r"\[") else self._named_class() or self._range()
                )
        member = "".join(f"(?={'|'.join(union)})" for union in operands)
        return f"(?!{member}){_ANY}" if is_negated else member + _ANY

    def _range(self) -> str:
        first = self._character()
        last = self._character() if self._take(r"-(?![\[\]])") else first
        return self._cased(f"[{re.escape(first)}-{re.escape(last)}]")

    def _named_class(self) -> str | None:
        if found := self._take(r"\\([dswhvDSWHV])"):
            ranges = _SHORTHANDS[found[1].lower()]
        elif found := self._take(r"\\([pP])(?:\{([^}]*)\}|(.))"):
            name, ignores_case = found[2] or found[3] or "", "i" in self._flags
            if name in _POSIX:
                ranges = _POSIX["Alpha" if ignores_case and name in ("Lower", "Upper") else name]
            elif category := re.fullmatch(_CATEGORY, name):
                cased = ("Lu", "Ll", "Lt")
                ranges = _category(cased if ignores_case and category[1] in cased else (category[1],))
            else:
                raise ValueError(f"{found[0]} is not supported; use a POSIX class or a general category")
        else:
            return None
        return f"[^{ranges}]" if found[1].isupper() else f"[{ranges}]"

    def _character(self) -> str:
        if pair := self._take(r"(?i)\\(?-i:u)(d[89ab][0-9a-f]{2})\\(?-i:u)(d[c-f][0-9a-f]{2})"):
            return bytes.fromhex(pair[1] + pair[2]).decode("utf-16-be")
        if code := self._take(r"\\(?:x\{([0-9a-fA-F]+)\}|x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4}))"):
            return chr(int(code[1] or code[2] or code[3], 16))
        if octal := self._take(r"\\0([0-3][0-7]{2}|[0-7]{1,2})"):
            return chr(int(octal[1], 8))
        if control := self._take(r"\\(?:c(.)|([tnrfae]))"):
            return chr(ord(control[1]) ^ 64) if control[1] else _CONTROLS[control[2]]
        if plain := self._take(r"\\([^0-9A-Za-z])|([^\\])"):
            return plain[1] or plain[2]
        raise ValueError(f"{self._rest[:2]} is not supported here" if self._rest else "unclosed class")

    def _cased(self, atom: str) -> str:
        if "i" not in self._flags:
            return atom
        return f"(?iu:{atom})" if "u" in self._flags else f"(?i:{atom})"


@cache
def _category(prefixes: tuple[str, ...]) -> str:
    """Return the code point ranges of Unicode general categories, as text for a character class."""
    runs = groupby(
        range(sys.maxunicode + 1), lambda code: unicodedata.category(chr(code)).startswith(prefixes)
    )
    members = (list(codes) for is_member, codes in runs if is_member)
    return "".join(rf"\U{codes[0]:08x}-\U{codes[-1]:08x}" for codes in members)
