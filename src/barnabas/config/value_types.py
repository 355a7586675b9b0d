"""Declares, parses, validates and prints config values: a small version of Kafka's ConfigDef.

Error messages are Apache Kafka's, and tests/golden compares them with its recorded responses. A validator is
a short string in the table (`1..`, `in a,b`, `list of a,b`), so a table is plain data that adds no startup
time.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from math import isnan
from typing import Any, Final

from barnabas.config.status import APPLIED, Status

BOOLEAN: Final = "BOOLEAN"
CLASS: Final = "CLASS"
DOUBLE: Final = "DOUBLE"
INT: Final = "INT"
LIST: Final = "LIST"
LONG: Final = "LONG"
PASSWORD: Final = "PASSWORD"
SHORT: Final = "SHORT"
STRING: Final = "STRING"

HIGH: Final = "HIGH"
MEDIUM: Final = "MEDIUM"
LOW: Final = "LOW"

REQUIRED: Final = "\0"
"""Marks a config that has no default."""

DefinitionRow = tuple[str, str, str | None, str, str, str]
"""name, type, default as text or None for null or REQUIRED, importance, validator, flags.

Flags: `broker` or `cluster` when it can change while the broker runs (for one broker, or for one and for
all), `internal` when it is hidden from clients, `own` when it is not one of Apache Kafka's, `listener` when a
listener can override it, `startup` when it is dynamic in Apache Kafka but only its static value is used."""

KeyRow = tuple[str, str, str | None, str, str, str, Status, str]
"""A DefinitionRow followed by the key's status and description."""

PROTOCOL_TYPE_IDS: Final = {
    BOOLEAN: 1,
    STRING: 2,
    INT: 3,
    SHORT: 4,
    LONG: 5,
    DOUBLE: 6,
    LIST: 7,
    CLASS: 8,
    PASSWORD: 9,
}
"""Type -> its number in a DescribeConfigs response."""

_INTEGER_BITS: Final = {SHORT: 16, INT: 32, LONG: 64}
# Kept as strings, which re compiles and caches on first use. Most startups need none of them.
_DOUBLE_TEXT: Final = r"[+-]?(NaN|Infinity|([0-9]+\.?([0-9]*)|\.[0-9]+)([eE][+-]?[0-9]+)?)[fFdD]?\Z"
_THROTTLED: Final = r"[0-9]+:[0-9]+\Z"
_DURATION: Final = r"(?ai)P(?=[0-9T])([0-9]+D)?(T(?=[0-9])([0-9]+H)?([0-9]+M)?([0-9]+([.,][0-9]{0,9})?S)?)?\Z"

ConfigValue = bool | int | float | str | tuple[str, ...] | None
"""A parsed value: lists are tuples, SHORT, INT and LONG are int, passwords and classes are str."""


class ConfigError(Exception):
    """An invalid config value. The message names the config and the value, as Kafka's does."""


class UnknownConfigError(ConfigError):
    """A name that is not defined."""


@dataclass(frozen=True, slots=True)
class ConfigDefinition:
    name: str
    type: str
    default_text: str | None
    importance: str
    validator: str
    flags: str
    status: Status = APPLIED
    description: str = ""

    @property
    def required(self) -> bool:
        return self.default_text == REQUIRED

    @property
    def default(self) -> ConfigValue:
        """The parsed default; None for null and for a required config."""
        if self.default_text is None or self.default_text == REQUIRED:
            return None
        return parse_type(self.name, self.default_text, self.type)

    @property
    def sensitive(self) -> bool:
        return self.type == PASSWORD

    @property
    def dynamic(self) -> bool:
        """Whether it can be set dynamically. With the `startup` flag, only the static value is used."""
        return "broker" in self.flags or "cluster" in self.flags

    @property
    def per_broker_only(self) -> bool:
        """Whether it is dynamic only per broker, and not as a cluster-wide default."""
        return "broker" in self.flags

    @property
    def internal(self) -> bool:
        """Whether DescribeConfigs omits it unless it is set."""
        return "internal" in self.flags

    def parse(self, text: str) -> ConfigValue:
        """Parse and validate a value, or raise ConfigError."""
        value = parse_type(self.name, text, self.type)
        if not self.validator:
            return value
        if isinstance(value, tuple) and self.validator.startswith("list"):
            value = tuple(dict.fromkeys(value))  # an element given twice counts once
        validate(self.name, value, self.validator)
        return value

    def nearest(self, text: str) -> ConfigValue:
        """Parse a value that another release may have stored, and move a number into its range.

        Raises:
            ConfigError: it is invalid in another way.
        """
        if ".." not in self.validator:
            return self.parse(text)
        value: Any = parse_type(self.name, text, self.type)
        low, high = (type(value)(limit) if limit else value for limit in self.validator.split(".."))
        nearest: ConfigValue = low if value < low else min(value, high)
        return nearest


class ConfigTable:
    """The config definitions of one resource type, by name. Each is built from its row on first use."""

    __slots__ = ("_definitions", "_rows")

    def __init__(self, rows: Sequence[DefinitionRow | KeyRow]) -> None:
        self._rows = {row[0]: row for row in rows}
        self._definitions: dict[str, ConfigDefinition] = {}

    def __contains__(self, name: str) -> bool:
        return name in self._rows

    def __len__(self) -> int:
        return len(self._rows)

    def names(self) -> list[str]:
        return list(self._rows)

    def definition(self, name: str) -> ConfigDefinition:
        """Return a config's definition, or raise UnknownConfigError."""
        found = self._definitions.get(name)
        if found is None:
            row = self._rows.get(name)
            if row is None:
                raise UnknownConfigError(f"Unknown configuration {name}")
            found = self._definitions[name] = ConfigDefinition(*row)
        return found

    def parse(self, name: str, text: str) -> ConfigValue:
        """Parse and validate a config's value, or raise ConfigError."""
        return self.definition(name).parse(text)


def parse_type(name: str, text: str, type_name: str) -> ConfigValue:
    """Parse `text` as a type without running the validator, or raise ConfigError."""
    trimmed = text.strip()
    if type_name in _INTEGER_BITS:
        bits = _INTEGER_BITS[type_name]
        # The length check keeps a huge text from becoming a huge number.
        digits = trimmed[1:] if trimmed.startswith(("+", "-")) else trimmed
        if len(digits) <= 400 and digits.isascii() and digits.isdecimal():
            number = int(trimmed)
            if -(1 << bits - 1) <= number < 1 << bits - 1:
                return number
        raise _invalid(name, trimmed, f"Not a number of type {type_name}")
    if type_name == BOOLEAN:
        lowered = trimmed.lower()
        if lowered in ("true", "false"):
            return lowered == "true"
        raise _invalid(name, text, "Expected value to be either true or false")
    if type_name == LIST:
        return tuple(part.strip() for part in trimmed.split(",")) if trimmed else ()
    if type_name == DOUBLE:
        if trimmed.isascii() and trimmed.replace(".", "", 1).isdecimal():
            return float(trimmed)
        if _matches(_DOUBLE_TEXT, trimmed):
            return float(trimmed.rstrip("fFdD").replace("Infinity", "inf").replace("NaN", "nan"))
        raise _invalid(name, trimmed, "Not a number of type DOUBLE")
    return trimmed


def value_text(value: ConfigValue, type_name: str) -> str | None:
    """Return a value as Kafka prints it; None for null."""
    if value is None:
        return None
    if type_name == BOOLEAN:
        return "true" if value else "false"
    if isinstance(value, tuple):
        return ",".join(value)
    if isinstance(value, float):
        return java_double_text(value)
    return str(value)


def java_double_text(value: float) -> str:
    """Return a double the way Java prints it: `1.0E-4` where Python says `0.0001`."""
    if isnan(value):
        return "NaN"
    if value in (float("inf"), float("-inf")):
        return "Infinity" if value > 0 else "-Infinity"
    if value == 0 or 1e-3 <= abs(value) < 1e7:
        return repr(value)
    shortest = next(text for digits in range(1, 18) if float(text := f"{value:.{digits}e}") == value)
    mantissa, _, exponent = shortest.partition("e")
    return f"{mantissa}E{int(exponent)}"


def validate(name: str, value: ConfigValue, validator: str) -> None:
    """Raise ConfigError if a parsed value fails a validator string such as `1..`."""
    kind, _, rest = validator.partition(" ")
    if ".." in kind:
        _validate_range(name, value, kind)
    else:
        _VALIDATORS[kind](name, value, rest)


def _invalid(name: str, value: object, why: str) -> ConfigError:
    return ConfigError(f"Invalid value {value} for configuration {name}: {why}")


def _validate_range(name: str, value: Any, limits: str) -> None:
    low, high = limits.split("..")
    number = type(value)
    shown = java_double_text(value) if isinstance(value, float) else value
    if low and value < number(low):
        raise _invalid(name, shown, f"Value must be at least {low}")
    if high and value > number(high):
        raise _invalid(name, shown, f"Value must be no more than {high}")


def _validate_gzip_level(name: str, value: Any, rest: str) -> None:  # noqa: ARG001
    if value != -1 and not 1 <= value <= 9:
        raise _invalid(name, value, "Value must be between 1 and 9 or equal to -1")


def _validate_in(name: str, value: Any, rest: str) -> None:
    allowed = rest.split(",")
    if value not in allowed:
        raise _invalid(name, value, f"String must be one of: {', '.join(allowed)}")


def _validate_in_any_case(name: str, value: Any, rest: str) -> None:
    allowed = rest.split(",")
    if value.upper() not in allowed:
        raise _invalid(name, value, f"String must be one of (case insensitive): {', '.join(allowed)}")


def _validate_list(name: str, value: Any, rest: str) -> None:
    empty_allowed = rest.startswith("or empty")
    allowed_text = rest.removeprefix("or empty").strip().removeprefix("of ").strip()
    allowed = allowed_text.split(",") if allowed_text else []
    if not value and not empty_allowed:
        words = f"[{', '.join(allowed)}]" if allowed else "any non-empty value"
        raise ConfigError(f"Configuration '{name}' must not be empty. Valid values include: {words}")
    for item in value:
        if not item:
            raise ConfigError(f"Configuration '{name}' values must not be empty.")
        if allowed:
            _validate_in(name, item, allowed_text)


def _validate_non_empty(name: str, value: Any, rest: str) -> None:  # noqa: ARG001
    if not value:
        raise _invalid(name, value, "String must be non-empty")


def _validate_non_null(name: str, value: Any, rest: str) -> None:
    """Do nothing: a parsed string is never null."""


def _validate_throttled(name: str, value: Any, rest: str) -> None:  # noqa: ARG001
    if value and value != ("*",) and not all(_matches(_THROTTLED, item) for item in value):
        raise _invalid(
            name,
            f"[{', '.join(value)}]",
            f"{name} must be the literal '*' or a list of replicas in the following format: "
            "[partitionId]:[brokerId],[partitionId]:[brokerId],...",
        )


def _validate_share_reset(name: str, value: Any, rest: str) -> None:  # noqa: ARG001
    if value in ("earliest", "latest"):
        return
    if value.startswith("by_duration:") and _matches(_DURATION, value.removeprefix("by_duration:")):
        return
    raise _invalid(
        name,
        value,
        f"Invalid value `{value}` for configuration {name}. The value must be either 'earliest', 'latest' "
        "or of the format 'by_duration:<PnDTnHnMn.nS>'.",
    )


def _validate_bootstrap_servers(name: str, value: Any, rest: str) -> None:  # noqa: ARG001
    for item in value:
        host, colon, port = item.rpartition(":")
        if not colon or not host or not port.isdecimal() or not 0 <= int(port) <= 65535:
            raise ConfigError(
                f"Failed to parse host name from {item} for the configuration {name}. "
                'Each entry should be in the form "{host}:{port}"'
            )


def _validate_quorum_voters(name: str, value: Any, rest: str) -> None:  # noqa: ARG001
    for item in value:
        voter, at, address = item.partition("@")
        host, colon, port = address.rpartition(":")
        if not at or not voter.isdecimal() or not colon or not host or not port.isdecimal():
            raise ConfigError(
                f"Invalid configuration value for {name}. "
                "Each entry should be in the form `{id}@{host}:{port}`."
            )


_VALIDATORS: Final[Mapping[str, Callable[[str, Any, str], None]]] = {
    "bootstrap": _validate_bootstrap_servers,
    "gzip": _validate_gzip_level,
    "in": _validate_in,
    "in-any-case": _validate_in_any_case,
    "list": _validate_list,
    "non-empty": _validate_non_empty,
    "non-null": _validate_non_null,
    "quorum": _validate_quorum_voters,
    "share": _validate_share_reset,
    "throttled": _validate_throttled,
}


def _matches(pattern: str, text: str) -> bool:
    return re.match(pattern, text) is not None
