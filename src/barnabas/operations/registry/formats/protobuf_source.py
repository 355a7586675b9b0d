"""Edits .proto text that Confluent accepts and protoc does not, without moving any line.

Confluent's Java serializer declares each map as a nested message with `option map_entry = true`, and its
registry needs no definition for an option and no import for a type that it knows.
"""

import re
from array import array
from collections.abc import Container, Iterator, Mapping
from contextlib import suppress
from enum import IntEnum
from itertools import pairwise
from typing import Final

from google.protobuf.text_encoding import CUnescape

from barnabas.operations.registry.limits import NESTING_MAX

_TOKEN: Final = re.compile(
    r"""//[^\n]*+|/\*.*?(?:\*/|\Z)|("(?:[^"\\\n]++|\\.)*+"?|'(?:[^'\\\n]++|\\.)*+'?|[\w.]++|\S)""", re.DOTALL
)
_CONFLUENT_OPTION: Final = re.compile(r"\((confluent\.\w+_meta\))")
"""Without a leading dot, protoc looks for it in any package that has a part named `confluent`."""

_ESSENTIAL: Final = ("default", "json_name", "features", "allow_alias", "message_set_wire_format")
"""The options that change what is valid, or what a record means."""

_REMOVED: Final = ("php_generic_services",)
"""Options that protoc no longer supports."""


class Leniency(IntEnum):
    """Which options are removed so that protoc accepts a file. From CUSTOM on, imports are edited too."""

    NONE = 0
    CUSTOM = 1
    """Custom options, except Confluent's own, whose tags mark the fields to encrypt."""

    ALL = 2


def _words(text: str) -> list[str]:
    return [one for one in _TOKEN.findall(text) if one]


def outline(text: str) -> str:
    """Return the names of the fields and enum values, apart from groups, map entries and negative values."""
    words, found, depth = _words(text), set(), 0
    for at, word in enumerate(words[1:-2], 1):
        depth += (word == "[") - (word == "]")
        if word == "=" and not depth and words[at + 2] in ";[" and words[at + 1][0].isdigit():
            name = words[at - 1]
            if name not in ("key", "value", ")") and name[0] != "." and words[at - 2] != "option":
                found.add(name)
    return " ".join(sorted(found))


def imports_of(text: str) -> list[str]:
    """Return the names of the files that a file imports."""
    words = [word for word in _words(text) if word not in ("public", "weak", "option")]
    return [name[1:-1] for word, name in pairwise(words) if word == "import" and name[0] in "\"'"]


def declared_names(text: str) -> frozenset[str]:
    """Return the full names that a file adds to its package, which include the values of its enums."""
    package, names, kind, depth = "", [], "", 0
    for word, following in pairwise(_words(text)):
        depth += (word in "{[") - (word in "}]")
        if depth == 0 and word == "package":
            package = f"{following}."
        elif depth == 0 and word in ("message", "enum", "service", "extend"):
            kind = word
            names += [following] * (word != "extend")
        elif depth == 1 and kind in ("enum", "extend") and following == "=" and word.isidentifier():
            names += [word] * (word not in ("allow_alias", "deprecated"))
    return frozenset(package + name for name in names)


def with_imports_renamed(text: str, names: Mapping[str, str]) -> str:
    """Return a file's text with the imports that are keys of `names` replaced by their values."""
    before = ["", ""]

    def renamed(token: re.Match[str]) -> str:
        word = token[0]
        if token[1]:
            is_import = before[1] == "import" or (before[0] == "import" and before[1] in ("public", "weak"))
            before[:] = before[1], word
            if is_import and word[0] in "\"'":
                with suppress(KeyError, ValueError):
                    return f'"{names[CUnescape(word[1:-1]).decode()]}"'
        return word

    return _TOKEN.sub(renamed, text) if names else text


class Source:
    """One file's text, edited for protoc.

    Args:
        available: the importable files.
        built_in: built-in file -> a regular expression for the names that it defines.
    Attributes:
        map_entries: the paths, within the file, of the messages that have `option map_entry = true`.
        omitted: the options that were left out, each prefixed with its scope.
        missing: the imports that were left out because there is no such file.
    """

    def __init__(
        self, text: str, leniency: Leniency, available: Container[str], built_in: Mapping[str, str]
    ) -> None:
        self.map_entries: list[tuple[str, ...]] = []
        self.omitted: list[str] = []
        self.missing: list[str] = []
        self.text = text
        if not leniency and "map_entry" not in text:
            return
        self._leniency, self._available = leniency, available
        self._words = _words(text)
        starts = array("I", (one.start() for one in _TOKEN.finditer(text) if one[1]))
        self._imported: set[str] = set()
        pieces, position = [], 0
        for first, last in self._cuts():
            start, end = starts[first], starts[last] + len(self._words[last])
            pieces += [text[position:start], re.sub(r"[^\n]", " ", text[start:end])]
            position = end
        self.text = "".join(pieces) + text[position:]
        if leniency:
            self.text = _CONFLUENT_OPTION.sub(r"(.\1", self.text)
        if leniency and "google.protobuf" not in self._words:  # else it is one of those files
            names = " ".join(word for word in set(self._words) if "." in word and word[0] not in "\"'")
            for file, pattern in built_in.items():
                if file not in self._imported and re.search(rf"(?<!\w)(?:{pattern})\b", names):
                    self.text += f'\nimport "{file}";'

    def _cuts(self) -> Iterator[tuple[int, int]]:
        """Yield the first and last token of each part to remove, in order."""
        words, scope, at, start = self._words, list[str](), 0, 0
        while at < len(words) and len(scope) <= NESTING_MAX:  # protoc refuses what is deeper
            word = words[at]
            if at == start and (word == "option" or (word == "import" and not scope)):
                end = self._end(at, ";")
                if not self._keeps_statement(words[at:end], scope):
                    yield at, end
                at = end
            elif word == "[":
                end = self._end(at + 1, "]")
                yield from self._bracket_cuts(at, end, [*scope, words[at - 1]])
                at = end
            elif word == "{":
                head = words[start:at]
                scope.append(head[head.index("group") + 1] if "group" in head[:-3] else "".join(head[1:2]))
            elif word == "}":
                del scope[-1:]
            at += 1
            start = at if words[at - 1] in "{};" else start

    def _end(self, at: int, stops: str) -> int:
        """Return the index of the next token in `stops` outside brackets, or else of the last token."""
        depth = 0
        while at < len(self._words) - 1 and (depth or self._words[at] not in stops):
            depth += (self._words[at] in "[{") - (self._words[at] in "]}")
            at += 1
        return min(at, len(self._words) - 1)

    def _keeps_statement(self, words: list[str], scope: list[str]) -> bool:
        if words[:1] == ["import"]:
            name = words[-1][1:-1]
            is_new = name not in self._imported
            self._imported.add(name)
            if self._leniency and name not in self._available:
                self.missing.append(name)
                return False
            return is_new or not self._leniency
        if words[1:3] == ["map_entry", "="]:
            self.map_entries += [tuple(scope)] * (words[3:] == ["true"])
            return False
        return self._keeps_option(words[1:], scope)

    def _keeps_option(self, words: list[str], scope: list[str]) -> bool:
        name = "".join(words[:2]) if words[:1] == ["("] else "".join(words[:1]).partition(".")[0]
        is_custom = name.startswith("(") and not name.startswith(("(confluent.", "(.confluent."))
        needed = Leniency.CUSTOM if is_custom or name in _REMOVED else Leniency.ALL
        if name in _ESSENTIAL or self._leniency < needed:
            return True
        self.omitted.append(" ".join((*scope[-3:], *words)))
        return False

    def _bracket_cuts(self, opening: int, closing: int, scope: list[str]) -> Iterator[tuple[int, int]]:
        """Yield the bracketed options to remove, each with its preceding comma, or the next if first."""
        cuts, has_kept, at = [], False, opening
        while at < closing:
            end = self._end(at + 1, ",]")
            if self._keeps_option(self._words[at + 1 : end], scope):
                has_kept = True
            elif end > at + 1:
                cuts.append((at, end - 1) if has_kept else (at + 1, end))
            at = end
        yield from cuts if has_kept else [(opening, closing)]
