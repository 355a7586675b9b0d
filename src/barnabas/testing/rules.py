"""Fault rules: which requests a fault matches, and when it is injected.

A rule is validated in the broker, so the same checks apply to every client that can install one.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass, fields
from difflib import get_close_matches
from enum import IntEnum
from random import Random
from typing import TYPE_CHECKING

from barnabas.base.errors import ErrorCode
from barnabas.handlers.routes import ROUTES
from barnabas.protocol import schema
from barnabas.protocol.api_keys import ApiKey
from barnabas.testing.kinds import ALL_KINDS, FILTERS, REQUIRED, RefuseOutput, Throttle
from barnabas.testing.name_patterns import DECLARED_SERVICE, matches, pattern_of

if TYPE_CHECKING:
    from barnabas.testing.in_broker.injection import Incoming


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
    """A fault rule with its hit count. Raises ValueError for invalid fields; see `faults.Match`.

    Attributes:
        only: an extra filter. It is normally a list of topics or groups, separated by `|`, and the fault hits
            only requests for those. With the value DECLARED_SERVICE, the fault hits only requests from the
            service under test. A request that `only` excludes still counts towards `after`, but a request
            that `topic` or `group` excludes does not. For a fault in a proxied database or HTTP call, `only`
            is instead the hash of the request to hit.
    """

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
    input: str | None = None
    from_record: int | None = None
    target: str | None = None
    only: str | None = None

    def __post_init__(self) -> None:
        if not isinstance(self.action, str) or self.action not in ALL_KINDS:
            raise ValueError(f"unknown fault {self.action!r}")
        self.kind = ALL_KINDS[self.action](self)
        self._check_own_fields()
        if self.times is not None:
            check_number("times", self.times, 1, whole=True)
        check_number("after", self.after, 0, whole=True)
        if self.from_record is not None:
            check_number("from_record", self.from_record, 0, 2**63, whole=True)
        check_number("seed", self.seed, -(2**64), 2**64, whole=True)
        check_number("probability", self.probability, 0, 1)
        if not all(
            isinstance(one, str | None) for one in (self.topic, self.client_id, self.group, self.input)
        ):
            raise ValueError("topic, client_id, group and input must be strings")
        if not (isinstance(self.target, str | None) and isinstance(self.only, str | None)):
            raise ValueError("target and only must be strings")
        has_api = any(argument.name == "api" for argument in self.kind.arguments)
        self.errors = self._resolve() if has_api else self.kind.errors
        """The API keys that the rule matches, each with the error to return, if any."""
        if self.error is not None and isinstance(self.kind, RefuseOutput):
            self.errors = dict.fromkeys(self.errors, self._error_code())
        self.hits = 0
        self.matched = 0
        self._random = Random(self.seed)
        self._positions: dict[tuple[str, int], int] = {}
        self._written: dict[str, list[str]] = {}

    def _check_own_fields(self) -> None:
        own = {one.field: one for one in self.kind.arguments}
        self.times = self.kind.times if self.times is None else self.times
        for field in fields(self):
            name, argument = field.name, own.get(field.name)
            value = getattr(self, name)
            if argument is None:
                is_known = name in ("seconds", "count", "input", "from_record", "target", *FILTERS)
                if is_known and name not in self.kind.filters and value not in (field.default, ""):
                    raise ValueError(f"{self.action} takes no {name}")
            elif name in ("seconds", "count"):
                value = argument.default if value is None and argument.default is not REQUIRED else value
                check_number(argument.name, value, *argument.bounds, whole=argument.type is int)
                setattr(self, name, int(value) if argument.type is int else value)
            elif name in ("topic", "input") and not value:
                raise ValueError(f"{self.action} needs {'a topic' if name == 'topic' else 'an input'}")

    def note_write(self, topic: str) -> None:
        """Note a write to `topic`, so that the rule knows the order in which topics were first written to.

        A filter such as `orders-*#2` needs that order. Among the topics that match `orders-*`, it selects the
        second one to be written to.
        """
        for text in f"{self.topic or ''}|{self.input or ''}|{self.only or ''}".split("|"):
            pattern, _, number = text.partition("#")
            if number.isdecimal() and pattern_of(topic) == pattern_of(pattern):
                written = self._written.setdefault(text, [])
                if len(written) < int(number[:4]) and topic not in written:
                    written.append(topic)

    def passes(self, topics: str | None, topic: str) -> bool:
        """Whether `topic` matches the filter `topics`, which is names or patterns separated by `|`.

        A filter of None matches every topic.
        """
        for text in [None] if topics is None else topics.split("|"):
            written, number = self._written.get(text or "", []), (text or "").partition("#")[2]
            if (str(len(written)), written[-1:]) == (number, [topic]) or matches(text, topic):
                return True
        return False

    def covers(self, topic: str) -> bool:
        return self.passes(self.topic, topic)

    def covers_group(self, group: str) -> bool:
        """Return whether a group id matches this rule's `group` filter.

        The filter is normally compared literally, because a real group id may contain `*`. It is treated as a
        pattern, such as `billing-*`, only if the fault's class sets `has_group_pattern`.
        """
        return matches(self.group, group) if self.kind.has_group_pattern else self.group in (None, group)

    def _resolve(self) -> dict[int, ErrorCode]:
        key = _look_up("API", self.api, [ApiKey(key) for key in ROUTES])
        name = ROUTES[key].spec.name
        for is_used, message, pattern, what in (
            (self.topic is not None, "Request", "topic", "topic"),
            (self.group is not None, "Request", "^group_id$", "group id"),
            (isinstance(self.kind, Throttle), "Response", "throttle_time", "throttle time"),
        ):
            if is_used and not _has_field(schema.load(name + message).root, pattern):
                raise ValueError(f"{name} {message.lower()}s have no {what}")
        if all(one.name != "error" for one in self.kind.arguments):
            return {key: ErrorCode.NONE}
        return {key: self._error_code()}

    def _error_code(self) -> ErrorCode:
        return ErrorCode(_look_up("error", self.error, [code for code in ErrorCode if code]))

    def resume(self, hits: int, matched: int) -> None:
        """After a broker restart, restore how many requests this rule had hit and matched before."""
        self.hits, self.matched = hits, matched

    def has_reached_record(self, incoming: Incoming) -> bool:
        """Return whether a Produce request or an offset commit gets as far as record number `from_record`.

        The rule remembers one offset for each matching partition, and this call updates those offsets. A
        Produce request sets the log end offset that it would result in. A commit sets the offset that it
        would commit. The record number is the sum of the offsets. For example, offsets 3 and 2 in two
        partitions reach record 5.

        Return True if the rule has no `from_record`.
        """
        if not self.from_record:
            return True
        if self.client_id in (None, incoming.header.client_id) and all(
            map(self.covers_group, incoming.groups)
        ):
            for (topic, partition), offset in incoming.end_offsets.items():
                if self.covers(topic):
                    self._positions[topic, partition] = offset
        return sum(self._positions.values()) >= self.from_record

    def is_aimed_at(self, incoming: Incoming) -> bool:
        if self.only is None:
            return True
        if self.only == DECLARED_SERVICE:
            return incoming.is_from_service
        names = incoming.groups or incoming.topics
        if incoming.key == ApiKey.FIND_COORDINATOR:
            names = {incoming.request.key, *incoming.request.coordinator_keys}
        return any(self.passes(self.only, name) for name in names)

    def fires(
        self, client_id: str, topics: Collection[str], groups: Collection[str], *, is_due: bool = True
    ) -> bool:
        """Return whether to inject the fault into a request, and update the `matched` and `hits` counts.

        Args:
            is_due: False to spare this request. If it matches the filters, it still counts towards `after`.
        """
        if self.hits == self.times or self.client_id not in (None, client_id):
            return False
        if self.topic is not None and not any(map(self.covers, topics)):
            return False
        if self.group is not None and not any(map(self.covers_group, groups)):
            return False
        self.matched += 1
        if self.matched <= self.after or not is_due or self._random.random() >= self.probability:
            return False
        self.hits += 1
        return True
