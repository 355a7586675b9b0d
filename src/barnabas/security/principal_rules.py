"""`ssl.principal.mapping.rules`: from a certificate's distinguished name to a user name (KIP-371)."""

import re
from typing import Final

from barnabas.config.java_regex import compile_java
from barnabas.security.errors import SecurityConfigError

_RULE: Final = re.compile(r"(?a)(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|\Z)")
_REPLACEMENT_PART: Final = re.compile(r"(?s)\\(.)|\$([0-9]+)|\$\{(\w+)\}|(\$)|.")
_SEPARATORS: Final = ", \t\r\n"

_Replacement = list[str | int]
"""Literal texts and group numbers."""


class PrincipalRules:
    """`ssl.principal.mapping.rules`: maps a certificate's name to a user by the first rule that matches.

    Raises:
        SecurityConfigError: a rule is malformed.
    """

    def __init__(self, text: str) -> None:
        self._rules: list[tuple[re.Pattern[str], _Replacement, str]] = []
        while text := text.lstrip(_SEPARATORS):
            rule = _RULE.match(text)
            if rule is None:
                raise SecurityConfigError(
                    f"ssl.principal.mapping.rules: {text!r} is not DEFAULT or RULE:pattern/replacement/[LU]"
                )
            pattern, replacement, case = ("(?s).*", "$0", "") if rule[1] is None else rule.groups()
            try:
                compiled = compile_java(pattern)
                self._rules.append((compiled, _parse_replacement(replacement, compiled), case))
            except ValueError as error:
                raise SecurityConfigError(f"ssl.principal.mapping.rules: {rule[0]!r}: {error}") from None
            text = text[rule.end() :]

    def user(self, distinguished_name: str) -> str | None:
        """Return the result of the first rule that matches the whole name; None if none does."""
        for pattern, replacement, case in self._rules:
            if pattern.fullmatch(distinguished_name):
                user = _replace_all(pattern, replacement, distinguished_name)
                return {"L": user.lower(), "U": user.upper(), "": user}[case]
        return None


def _parse_replacement(text: str, pattern: re.Pattern[str]) -> _Replacement:
    """Split a rule's Java replacement string into literal texts and group numbers.

    Raises ValueError for one with which Kafka would reject every certificate that matches.
    """
    parts: _Replacement = []
    # Kafka takes one reference to a missing group literally, provided that the pattern has groups.
    may_be_literal = pattern.groups > 0
    for found in _REPLACEMENT_PART.finditer(text):
        escaped, digits, name, stray = found.groups()
        if digits and int(digits[0]) <= pattern.groups:
            length = 1  # $12 is $1 followed by 2 unless there are 12 groups
            while length < len(digits) and int(digits[: length + 1]) <= pattern.groups:
                length += 1
            parts += [int(digits[:length]), digits[length:]]
        elif name in pattern.groupindex:
            parts.append(pattern.groupindex[name])
        elif digits and may_be_literal:
            parts.append(found[0])
            may_be_literal = False
        elif digits or name or stray:
            raise ValueError(f"{found[0]} names no group")
        elif (
            escaped == "$"
            and (digit := re.match("[0-9]", text[found.end() :]))
            and (0 < pattern.groups < int(digit[0]))
        ):
            raise ValueError(f"write ${digit[0]} without a backslash")
        else:
            parts.append(escaped or found[0])
    return parts


def _replace_all(pattern: re.Pattern[str], replacement: _Replacement, text: str) -> str:
    """Replace every match. Unlike `re.sub`, Java never tries a position again after an empty match."""
    pieces, copied, position = [], 0, 0
    while position <= len(text) and (found := pattern.search(text, position)):
        pieces.append(text[copied : found.start()])
        pieces += [part if isinstance(part, str) else found[part] or "" for part in replacement]
        copied = found.end()
        position = copied + (not found[0])
    return "".join(pieces) + text[copied:]
