"""One fault of an exploration: its kind, its text on the command line, and its installation."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import Any, Final
from urllib.parse import quote, unquote

from barnabas.testing.faults import Rule
from barnabas.testing.kinds import ACTIONS, REQUESTS, REQUIRED, Argument, FaultKind, NoFault, OddInput

_METHODS: Final[dict[str, type[FaultKind]]] = {
    **{action: kind for action, kind in ACTIONS.items() if kind.explored_as},
    NoFault.action: NoFault,
}

APPLICATION_KINDS: Final = tuple(
    action for action, kind in ACTIONS.items() if kind.explored_as and kind.failure_counts != "always"
)
"""Faults that no client absorbs, the most revealing first."""

INPUT_KINDS: Final = {one.explored_as: one.unusual for one in ACTIONS.values() if issubclass(one, OddInput)}
"""Input that a topic's contract may rule out, with its description."""

_QUALIFIER: Final = re.compile(r"(after|broker)=[0-9]{1,9}|fixture=\w+|(topic|group|input)=[^=]+|times=all")
_TOGETHER: Final = " + "


def _positional(kind: type[FaultKind]) -> list[Argument]:
    return [one for one in kind.arguments if one.name not in ("topic", "group", "input", "times")]


def _is_valid(kind: type[FaultKind], texts: list[str]) -> bool:
    wanted = _positional(kind)
    return sum(one.default is REQUIRED for one in wanted) <= len(texts) <= len(wanted) and all(
        one.type is str or re.fullmatch(r"[0-9]{1,9}(\.[0-9]+)?", text)
        for one, text in zip(wanted, texts, strict=False)
    )


@dataclass(frozen=True, slots=True)
class Fault:
    """A call of a `Faults` method.

    Attributes:
        fixture: the pytest fixture to inject it into; all if empty.
        broker: an index into a cluster's `brokers`; all if None.
        topic, group: filters, unless empty.
        is_lasting: an error hits every matching request instead of one.
        input: the topic whose records it withholds, if that is not `topic`.
        others: faults in the requests of other APIs, which share its run.
    """

    fixture: str
    broker: int | None
    method: str
    arguments: tuple[str, ...]
    after: int
    topic: str = ""
    group: str = ""
    is_lasting: bool = False
    input: str = ""
    others: tuple[Fault, ...] = ()

    def __str__(self) -> str:
        """The line of Python that installs it."""
        target = self.fixture if self.broker is None else f"{self.fixture}.brokers[{self.broker}]"
        positional, named = self._call
        texts = [f'"{one}"' for one in positional]
        texts += (f'{key}="{one}"' if isinstance(one, str) else f"{key}={one}" for key, one in named.items())
        return f"{target}.faults.{self.method}({', '.join(texts)})"

    @property
    def spec(self) -> type[FaultKind]:
        return _METHODS[self.method]

    @property
    def kind(self) -> str:
        return self.spec.explored_as

    @property
    def is_injected(self) -> bool:
        return self.spec is not NoFault

    @property
    def may_stop_application(self) -> bool:
        """Whether a correct application may fail its test with this fault."""
        return self.spec.failure_counts != "always"

    @property
    def counts_all_requests(self) -> bool:
        """Whether it has no filter and hits one request, as do all faults that 0.5.0 understands."""
        return self.kind == REQUESTS and not (self.topic or self.group or self.is_lasting)

    @property
    def file(self) -> str:
        """The file in which `barnabas run` names it, which only the releases that understand it read."""
        if self.others or "|" in self.topic:
            return FaultKind.file
        return "fault" if self.counts_all_requests else self.spec.file

    @property
    def option(self) -> str:
        """The text that `parse` reads, for `barnabas run --fault` and `pytest --kafka-fault`."""
        qualifiers = {
            "topic": self.topic or None,
            "input": self.input or None,
            "group": quote(self.group, safe="*") or None,
            "times": "all" if self.is_lasting else None,
            "after": self.after or None,
            "broker": self.broker,
            "fixture": self.fixture or None,
        }
        given = (f"{key}={value}" for key, value in qualifiers.items() if value is not None)
        own = ",".join([":".join([self.method, *self.arguments]), *given])
        return _TOGETHER.join([own, *(one.option for one in self.others)])

    @classmethod
    def parse(cls, text: str, *, is_pattern: bool = False) -> Fault:
        """Read METHOD[:ARGUMENT]...[,QUALIFIER=VALUE]..., or raise ValueError.

        Args:
            is_pattern: it is an acceptance, which may leave out a topic that the fault needs.
        """
        from barnabas.testing.rules import FaultRule  # noqa: PLC0415 - it imports the broker's routes

        if _TOGETHER in text and not is_pattern:
            first, *others = map(cls.parse, text.split(_TOGETHER))
            if any(one.kind != REQUESTS for one in (first, *others)):
                raise ValueError(f"{text!r}: only faults in requests can be combined")
            return replace(first, others=tuple(others))
        call, *qualifiers = text.split(",")
        method, *arguments = call.replace("-", "_").split(":")
        kind = _METHODS.get(method)
        if not (kind and _is_valid(kind, arguments) and all(map(_QUALIFIER.fullmatch, qualifiers))):
            forms = (
                ":".join([name, *(one.name.upper() for one in _positional(each) if one.default is REQUIRED)])
                for name, each in _METHODS.items()
            )
            raise ValueError(
                f"{text!r} is not a fault; use {', '.join(forms)}, and optionally "
                ",topic=NAME ,group=NAME ,times=all ,after=N and ,broker=N"
            )
        given = dict(qualifier.split("=") for qualifier in qualifiers)
        for name in given.keys() & {"after", "times"} - set(kind.filters):
            raise ValueError(f"{method} takes no {name}")
        fault = cls(
            given.get("fixture", ""),
            int(given["broker"]) if "broker" in given else None,
            method,
            tuple(arguments),
            int(given.get("after", 0)),
            given.get("topic", ""),
            unquote(given.get("group", "")),
            "times" in given,
            given.get("input", ""),
        )
        positional, named = fault._call
        if fault.is_injected and (fault.kind == REQUESTS or not is_pattern):
            fields = {one.name: one.field for one in kind.arguments}
            named |= zip(fields, positional, strict=False)
            FaultRule(action=method, **{fields.get(key, key): value for key, value in named.items()})
        return fault

    def is_covered_by(self, accepted: str) -> bool:
        """Whether a checked acceptance names this fault, or ends in `*` and agrees in all that it gives."""
        other = Fault.parse(accepted.removesuffix("*"), is_pattern=True)
        if other.method in self.spec.variant_of:
            is_elsewhere = other.topic not in ("", self.topic, self.topic.removesuffix("*"))
            return not is_elsewhere and (other.kind != REQUESTS or other.arguments[0].lower() == "produce")
        if any(one.name == "seconds" for one in self.spec.arguments):  # a plan chooses how long it lasts
            other = replace(other, arguments=self.arguments)
        if accepted.endswith("*"):
            other = replace(
                other,
                after=self.after,
                broker=self.broker,
                arguments=other.arguments or self.arguments,
                # The star may also be the end of a name with a random part.
                topic=self.topic if other.topic in ("", self.topic.removesuffix("*")) else other.topic,
                group=self.group if other.group in ("", self.group.removesuffix("*")) else other.group,
                input=other.input or self.input,
                is_lasting=other.is_lasting or self.is_lasting,
            )
        other = replace(other, fixture=other.fixture or self.fixture)
        is_same = other.option.lower().replace("_", "") == self.option.lower().replace("_", "")
        return is_same and (other.topic, other.group) == (self.topic, self.group)

    @property
    def _call(self) -> tuple[tuple[str, ...], dict[str, Any]]:
        filters = {"topic": self.topic, "input": self.input, "group": self.group, "after": self.after}
        named: dict[str, Any] = {key: value for key, value in filters.items() if value}
        if self.spec.is_once and not self.is_lasting:
            named["times"] = 1
        given = list(zip(_positional(self.spec), self.arguments, strict=False))
        numbers = {
            one.name: float(text) if "." in text else int(text) for one, text in given if one.type is not str
        }
        return tuple(text for one, text in given if one.type is str), numbers | named

    def install(self, kafka: Any) -> Rule:
        installed = []
        for one in (self, *self.others) if self.is_injected else ():
            target = kafka if one.broker is None else kafka.brokers[one.broker]
            positional, named = one._call
            installed += getattr(target.faults, one.method)(*positional, **named)._installed
        return Rule(installed)
