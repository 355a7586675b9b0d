"""Fault rules: what they match and when they fire. The broker validates them, whoever sent them."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from difflib import get_close_matches
from enum import IntEnum
from random import Random
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.handlers.routes import ROUTES
from barnabas.protocol import schema
from barnabas.protocol.api_keys import ApiKey
from barnabas.testing.exploration.history import matches, pattern_of

_REBALANCE_ERRORS: Final[dict[int, ErrorCode]] = {
    ApiKey.HEARTBEAT: ErrorCode.REBALANCE_IN_PROGRESS,
    ApiKey.CONSUMER_GROUP_HEARTBEAT: ErrorCode.FENCED_MEMBER_EPOCH,
    ApiKey.STREAMS_GROUP_HEARTBEAT: ErrorCode.FENCED_MEMBER_EPOCH,
}
INPUT_ACTIONS: Final = ("add_gaps", "add_aborted", "add_tombstones", "add_poison", "add_partitions")
"""These also apply to the test's helper methods."""

_IMPLIED_ERRORS: Final[dict[str, dict[int, ErrorCode]]] = {
    # A coordinator reports a storage error as NOT_COORDINATOR.
    "disk_full": {
        ApiKey.PRODUCE: ErrorCode.KAFKA_STORAGE_ERROR,
        ApiKey.OFFSET_COMMIT: ErrorCode.NOT_COORDINATOR,
        ApiKey.TXN_OFFSET_COMMIT: ErrorCode.NOT_COORDINATOR,
    },
    "rebalance": _REBALANCE_ERRORS,
    "rebalance_mid_batch": _REBALANCE_ERRORS
    | dict.fromkeys((ApiKey.FETCH, ApiKey.JOIN_GROUP, ApiKey.OFFSET_FETCH), ErrorCode.NONE),
    "refuse_output": {ApiKey.PRODUCE: ErrorCode.INVALID_RECORD},
    "take_partitions": dict.fromkeys(
        (ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT), ErrorCode.ILLEGAL_GENERATION
    ),
    **{action: {ApiKey.PRODUCE: ErrorCode.NONE} for action in ("hold_output", *INPUT_ACTIONS)},
}
_DEFAULTS: Final = {
    "hold_output": ("seconds", 2),
    "take_partitions": ("times", 1),
    "rebalance_mid_batch": ("count", 1),
    "add_partitions": ("count", 2),
}
_UNUSED_FILTERS: Final = {
    "rebalance_mid_batch": ("client_id", "times", "after"),
    "add_partitions": ("group", "client_id", "times", "after"),
    **dict.fromkeys(("hold_output", "refuse_output", *INPUT_ACTIONS[:-1]), ("group",)),
}
_EXTRA_PARTITIONS_MAX: Final = 1000
_ACTIONS: Final = ("delay", "drop_request", "drop_response", "error", "restart", "throttle", *_IMPLIED_ERRORS)
_SECONDS_MAX: Final = 86_400


def check_number(name: str, value: object, low: float, high: float = 2**31, *, whole: bool = False) -> None:
    """Raise ValueError unless the value is a number within the bounds."""
    if not isinstance(value, int | float) or not low <= value <= high or (whole and value % 1):
        kind = "an integer" if whole else "a number"
        raise ValueError(f"{name} must be {kind} from {low} to {high}, not {value!r}")


def _look_up(what: str, given: object, known: Collection[IntEnum]) -> int:
    """Return the API key or error code for a number or a name like `OFFSET_COMMIT` or `OffsetCommit`."""
    by_name = {one.name.replace("_", ""): one for one in known} | {str(one.value): one for one in known}
    name = str(given).replace("_", "").upper()
    if name not in by_name:
        hints = [
            f"; did you mean {by_name[near].name}?" for near in get_close_matches(name[:100], by_name, 1)
        ]
        raise ValueError(f"unknown {what} {given!r}{''.join(hints)}")
    return by_name[name]


def _has_field(struct: schema.StructSpec, pattern: str) -> bool:
    return any(
        re.search(pattern, one.attribute) or (one.struct and _has_field(one.struct, pattern))
        for one in struct.fields
    )


@dataclass(kw_only=True)
class FaultRule:
    """A fault rule with its hit count. Raises ValueError for invalid fields; see `faults.Match`."""

    action: str
    api: str | None = None
    error: str | int | None = None
    seconds: float | None = None
    topic: str | None = None
    client_id: str | None = None
    group: str | None = None
    times: int | None = None
    after: int = 0
    probability: float = 1.0
    seed: int = 0
    count: int | None = None

    def __post_init__(self) -> None:
        if self.action not in _ACTIONS:
            raise ValueError(f"unknown fault {self.action!r}")
        self._check_own_fields()
        if self.action in ("delay", "throttle", "hold_output"):
            check_number("seconds", self.seconds, 0, _SECONDS_MAX)
        elif self.seconds is not None:
            raise ValueError(f"{self.action} takes no seconds")
        if self.times is not None:
            check_number("times", self.times, 1, whole=True)
        check_number("after", self.after, 0, whole=True)
        check_number("seed", self.seed, -(2**64), 2**64, whole=True)
        check_number("probability", self.probability, 0, 1)
        if not all(isinstance(text, str | None) for text in (self.topic, self.client_id, self.group)):
            raise ValueError("topic, client_id and group must be strings")
        self.errors = _IMPLIED_ERRORS.get(self.action) or self._resolve()
        """The APIs that it matches, each with the error to return, if any."""
        self.hits = 0
        self.matched = 0
        self._random = Random(self.seed)
        self._written: list[str] = []

    def _check_own_fields(self) -> None:
        name, default = _DEFAULTS.get(self.action, ("", 0))
        if name and getattr(self, name) is None:
            setattr(self, name, default)
        if self.action == "add_partitions":
            check_number("count", self.count, 1, _EXTRA_PARTITIONS_MAX, whole=True)
        elif self.action == "rebalance_mid_batch":
            check_number("records", self.count, 0, whole=True)
        elif self.count is not None:
            raise ValueError(f"{self.action} takes no count")
        self.count = None if self.count is None else int(self.count)
        if self.action in (*INPUT_ACTIONS, "rebalance_mid_batch") and not self.topic:
            raise ValueError(f"{self.action} needs a topic")
        for name in _UNUSED_FILTERS.get(self.action, ()):
            if getattr(self, name):
                raise ValueError(f"{self.action} takes no {name}")

    def note_write(self, topic: str) -> None:
        """Number the topics that match a filter such as `orders-*#2`, up to the one that it means."""
        pattern, _, number = (self.topic or "").partition("#")
        is_due = number.isdecimal() and len(self._written) < int(number[:4])
        if is_due and topic not in self._written and pattern_of(topic) == pattern:
            self._written.append(topic)

    def covers(self, topic: str) -> bool:
        if (number := (self.topic or "").partition("#")[2]).isdecimal():
            return str(len(self._written)) == number and self._written[-1:] == [topic]
        return matches(self.topic, topic)

    def covers_group(self, group: str) -> bool:
        """A group's id may contain `*`, so only the faults that exploration aims at groups take a pattern."""
        if self.action in ("take_partitions", "rebalance_mid_batch"):
            return matches(self.group, group)
        return self.group in (None, group)

    def _resolve(self) -> dict[int, ErrorCode]:
        key = _look_up("API", self.api, [ApiKey(key) for key in ROUTES])
        name = ROUTES[key].spec.name
        for is_used, message, pattern, what in (
            (self.topic is not None, "Request", "topic", "topic"),
            (self.group is not None, "Request", "^group_id$", "group id"),
            (self.action == "throttle", "Response", "throttle_time", "throttle time"),
        ):
            if is_used and not _has_field(schema.load(name + message).root, pattern):
                raise ValueError(f"{name} {message.lower()}s have no {what}")
        if self.action != "error":
            return {key: ErrorCode.NONE}
        return {key: ErrorCode(_look_up("error", self.error, [code for code in ErrorCode if code]))}

    def resume(self, hits: int, matched: int) -> None:
        """Continue with the counts of an earlier broker process."""
        self.hits, self.matched = hits, matched

    def fires(self, client_id: str, topics: Collection[str], groups: Collection[str]) -> bool:
        """Count a request of one of its APIs, and return whether the fault applies to it."""
        if self.hits == self.times or self.client_id not in (None, client_id):
            return False
        if self.topic is not None and not any(map(self.covers, topics)):
            return False
        if self.group is not None and not any(map(self.covers_group, groups)):
            return False
        self.matched += 1
        if self.matched <= self.after or self._random.random() >= self.probability:
            return False
        self.hits += 1
        return True
