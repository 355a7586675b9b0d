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

_IMPLIED_ERRORS: Final[dict[str, dict[int, ErrorCode]]] = {
    # A coordinator reports a storage error as NOT_COORDINATOR.
    "disk_full": {
        ApiKey.PRODUCE: ErrorCode.KAFKA_STORAGE_ERROR,
        ApiKey.OFFSET_COMMIT: ErrorCode.NOT_COORDINATOR,
        ApiKey.TXN_OFFSET_COMMIT: ErrorCode.NOT_COORDINATOR,
    },
    "rebalance": {
        ApiKey.HEARTBEAT: ErrorCode.REBALANCE_IN_PROGRESS,
        ApiKey.CONSUMER_GROUP_HEARTBEAT: ErrorCode.FENCED_MEMBER_EPOCH,
        ApiKey.STREAMS_GROUP_HEARTBEAT: ErrorCode.FENCED_MEMBER_EPOCH,
    },
}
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

    def __post_init__(self) -> None:
        if self.action not in _ACTIONS:
            raise ValueError(f"unknown fault {self.action!r}")
        if self.action in ("delay", "throttle"):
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
        self._matched = 0
        self._random = Random(self.seed)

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
        self.hits, self._matched = hits, matched

    def fires(self, client_id: str, topics: Collection[str], groups: Collection[str]) -> bool:
        """Count a request of one of its APIs, and return whether the fault applies to it."""
        filters = ((self.client_id, [client_id]), (self.topic, topics), (self.group, groups))
        if self.hits == self.times or any(wanted not in (None, *found) for wanted, found in filters):
            return False
        self._matched += 1
        if self._matched <= self.after or self._random.random() >= self.probability:
            return False
        self.hits += 1
        return True
