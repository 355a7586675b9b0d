"""One fault of an exploration: its kind, its text on the command line, and its installation."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import Any, Final
from urllib.parse import quote, unquote

from barnabas.testing.faults import Rule

APPLICATION_KINDS: Final = ("hold_output", "refuse_output", "take_partitions", "rebalance_mid_batch")
"""Faults that no client absorbs, the most revealing first."""

INPUT_KINDS: Final = {
    "aborted": "aborted transactions",
    "tombstones": "a tombstone",
    "poison": "a value that cannot be decoded",
    "gaps": "gaps in its offsets",
    "partitions": "more partitions",
}
"""Input that a topic's contract may rule out, with its description."""

_ARGUMENT_COUNTS: Final = {"drop_request": 1, "drop_response": 1, "restart": 1, "error": 2, "rebalance": 0}
_NUMBERS: Final = {"hold_output": "seconds", "rebalance_mid_batch": "records", "add_partitions": "count"}
"""The methods that take a number, with its name."""

_METHODS: Final = (*APPLICATION_KINDS, *(f"add_{kind}" for kind in INPUT_KINDS))
_QUALIFIER: Final = re.compile(r"(after|broker)=[0-9]{1,9}|fixture=\w+|(topic|group)=[^=]+|times=all")


@dataclass(frozen=True, slots=True)
class Fault:
    """A call of a `Faults` method.

    Attributes:
        fixture: the pytest fixture to inject it into; all if empty.
        broker: an index into a cluster's `brokers`; all if None.
        topic, group: filters, unless empty.
        is_lasting: an error hits every matching request instead of one.
    """

    fixture: str
    broker: int | None
    method: str
    arguments: tuple[str, ...]
    after: int
    topic: str = ""
    group: str = ""
    is_lasting: bool = False

    def __str__(self) -> str:
        """The line of Python that installs it."""
        target = self.fixture if self.broker is None else f"{self.fixture}.brokers[{self.broker}]"
        positional, named = self._call
        texts = [f'"{one}"' for one in positional]
        texts += (f'{key}="{one}"' if isinstance(one, str) else f"{key}={one}" for key, one in named.items())
        return f"{target}.faults.{self.method}({', '.join(texts)})"

    @property
    def kind(self) -> str:
        return "requests" if self.method in _ARGUMENT_COUNTS else self.method.removeprefix("add_")

    @property
    def may_stop_application(self) -> bool:
        """Whether a correct application may fail its test with this fault."""
        return self.method in APPLICATION_KINDS

    @property
    def counts_all_requests(self) -> bool:
        """Whether it has no filter and hits one request, as do all faults that 0.5.0 understands."""
        return self.kind == "requests" and not (self.topic or self.group or self.is_lasting)

    @property
    def option(self) -> str:
        """The text that `parse` reads, for `barnabas run --fault` and `pytest --kafka-fault`."""
        qualifiers = {
            "topic": self.topic or None,
            "group": quote(self.group, safe="*") or None,
            "times": "all" if self.is_lasting else None,
            "after": self.after or None,
            "broker": self.broker,
            "fixture": self.fixture or None,
        }
        given = (f"{key}={value}" for key, value in qualifiers.items() if value is not None)
        return ",".join([":".join([self.method, *self.arguments]), *given])

    @classmethod
    def parse(cls, text: str, *, is_pattern: bool = False) -> Fault:
        """Read METHOD[:ARGUMENT]...[,QUALIFIER=VALUE]..., or raise ValueError.

        Args:
            is_pattern: it is an acceptance, which may leave out a topic that the fault needs.
        """
        from barnabas.testing.rules import FaultRule  # noqa: PLC0415 - it imports the broker's routes

        call, *qualifiers = text.split(",")
        method, *arguments = call.replace("-", "_").split(":")
        if method in _METHODS:
            number = r"([0-9]{1,9}(\.[0-9]+)?)?" if method in _NUMBERS else ""
            is_valid = bool(re.fullmatch(number, ":".join(arguments))) and all(arguments)
        else:
            is_valid = len(arguments) == _ARGUMENT_COUNTS.get(method)
        if not is_valid or not all(map(_QUALIFIER.fullmatch, qualifiers)):
            raise ValueError(
                f"{text!r} is not a fault; use drop_request:API, drop_response:API, restart:API, "
                f"error:API:ERROR, rebalance, {', '.join(_METHODS)}, and optionally "
                ",topic=NAME ,group=NAME ,times=all ,after=N and ,broker=N"
            )
        given = dict(qualifier.split("=") for qualifier in qualifiers)
        for name in ("after", "topic", "times") if method == "rebalance" else ():
            if name in given:
                raise ValueError(f"rebalance takes no {name}")
        if method == "rebalance_mid_batch" and "after" in given:
            raise ValueError("rebalance_mid_batch takes no after")
        fault = cls(
            given.get("fixture", ""),
            int(given["broker"]) if "broker" in given else None,
            method,
            tuple(arguments),
            int(given.get("after", 0)),
            given.get("topic", ""),
            unquote(given.get("group", "")),
            "times" in given,
        )
        positional, named = fault._call
        if not (is_pattern and method in _METHODS):
            named = {"count" if key == "records" else key: value for key, value in named.items()}
            FaultRule(action=method, **dict(zip(("api", "error"), positional, strict=False)), **named)  # type: ignore[arg-type]
        return fault

    def is_covered_by(self, accepted: str) -> bool:
        """Whether a checked acceptance names this fault, or ends in `*` and agrees in all that it gives."""
        other = Fault.parse(accepted.removesuffix("*"), is_pattern=True)
        if accepted.endswith("*"):
            other = replace(
                other,
                after=self.after,
                broker=self.broker,
                arguments=other.arguments or self.arguments,
                # The star may also be the end of a name with a random part.
                topic=self.topic if other.topic in ("", self.topic.removesuffix("*")) else other.topic,
                group=self.group if other.group in ("", self.group.removesuffix("*")) else other.group,
                is_lasting=other.is_lasting or self.is_lasting,
            )
        other = replace(other, fixture=other.fixture or self.fixture)
        is_same = other.option.lower().replace("_", "") == self.option.lower().replace("_", "")
        return is_same and (other.topic, other.group) == (self.topic, self.group)

    @property
    def _call(self) -> tuple[tuple[str, ...], dict[str, Any]]:
        filters = {"topic": self.topic, "group": self.group, "after": self.after}
        named: dict[str, Any] = {key: value for key, value in filters.items() if value}
        if (self.kind == "requests" or self.method == "refuse_output") and not self.is_lasting:
            named["times"] = 1
        if self.method not in _NUMBERS or not self.arguments:
            return self.arguments, named
        (number,) = self.arguments
        return (), {_NUMBERS[self.method]: float(number) if "." in number else int(number)} | named

    def install(self, kafka: Any) -> Rule:
        target = kafka if self.broker is None else kafka.brokers[self.broker]
        positional, named = self._call
        rule: Rule = getattr(target.faults, self.method)(*positional, **named)
        return rule
