"""Defines `Fault`, which describes one fault that exploration plans to inject.

A `Fault` can be formatted as a command-line option, parsed from such an option, and installed on a broker.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import Any, Final
from urllib.parse import quote, unquote

from barnabas.testing.faults import Rule
from barnabas.testing.hooks import add_rule, combined
from barnabas.testing.kinds import (
    ACTIONS,
    ALL_KINDS,
    REQUESTS,
    REQUIRED,
    AddPartitions,
    Argument,
    CallFault,
    FaultKind,
    NoFault,
    OddInput,
)
from barnabas.testing.name_patterns import pattern_of

_METHODS: Final = {action: kind for action, kind in ALL_KINDS.items() if kind.explored_as}

APPLICATION_KINDS: Final = tuple(action for action, kind in ACTIONS.items() if kind.explored_as == action)
"""The kinds of broker fault that reach the application, because a client's retries do not hide them.

An example is `refuse_output`. They are listed in the order in which exploration tries them.
"""

SERVICE_KINDS: Final = tuple(
    dict.fromkeys(
        kind.explored_as
        for kind in _METHODS.values()
        if not (kind.explored_as in APPLICATION_KINDS or kind.is_retried or kind.changes_input)
    )
)
"""The kinds of fault that a broker cannot inject alone, such as `crash` and `calls`.

They need a proxy, or control over the service under test. Some of them can be injected only by exploration,
and not by a test's own code.
"""

INPUT_KINDS: Final = {one.explored_as: one.unusual for one in ACTIONS.values() if issubclass(one, OddInput)}
"""The kinds of fault that add unusual input, such as tombstones, each with a description of that input."""

PROGRESS_KINDS: Final = {
    kind.explored_as: ACTIONS[kind.variant_of[0]].explored_as
    for kind in _METHODS.values()
    if kind.changes_input and kind.variant_of
}
"""Maps the weaker variant of an unusual-input fault to the full fault.

For example, it maps `poison_progress` to `poison`. After the weaker variant, exploration checks only that the
service keeps consuming. After the full fault, it also checks the service's output.
"""

_QUALIFIER: Final = re.compile(
    r"(after|broker|from_record)=[0-9]{1,9}|fixture=\w+|(topic|group|input|target|only)=[^=]+"
    r"|times=all|compare=yes"
)
_TOGETHER: Final = " + "


def _positional(kind: type[FaultKind]) -> list[Argument]:
    return [one for one in kind.arguments if one.name not in ("topic", "group", "input", "times")]


def _is_valid(kind: type[FaultKind], texts: list[str]) -> bool:
    wanted = _positional(kind)
    return sum(one.default is REQUIRED for one in wanted) <= len(texts) <= len(wanted) and all(
        one.type is str or re.fullmatch(r"[0-9]{1,9}(\.[0-9]+)?", text)
        for one, text in zip(wanted, texts, strict=False)
    )


def _names(given: str, own: str, is_pattern: bool) -> bool:
    """Whether a name in the user's `accept` list matches a fault's topic, group or server.

    Args:
        given: the name in the `accept` entry.
        own: the name of the fault's topic, group or server.
        is_pattern: the `accept` entry ended in `*`, which the caller has removed. Two more cases then match.
            An empty `given` matches any name. And `orders-` matches `orders-*`, because the removed `*` may
            have been the end of that name.
    """
    return own in (given, pattern_of(given)) or (is_pattern and given in ("", own.removesuffix("*")))


@dataclass(frozen=True, slots=True)
class Fault:
    """One planned fault: a method of `Faults` with its arguments and filters.

    Attributes:
        fixture: the pytest fixture whose broker or cluster gets the fault; every fixture if empty.
        broker: the broker that gets the fault, as an index into a cluster's `brokers`; every broker if None.
        topic, group: if set, the fault hits only requests for this topic or group.
        is_lasting: the fault hits every matching request instead of only one.
        input: for a fault that also withholds input records, the topic of those records. For example,
            `refuse_alone` fails a write to `topic` while it withholds records of `input`. Empty if the
            withheld records are those of `topic`.
        others: further faults, in other Kafka APIs, to inject in the same run as this one.
        from_record, target, only: further filters. `from_record` selects the record at which the fault begins
            (see `faults.Match`). `target` selects the database or other server (see `faults.CallMatch`).
            `only` selects the topics or groups (see `FaultRule`).
        is_compared: when the fault is replayed, also run the test without it and compare the output. This
            matters only for faults that clients retry, because the others are always compared.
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
    from_record: int = 0
    target: str = ""
    only: str = ""
    is_compared: bool = False

    def __str__(self) -> str:
        """Return the line of Python that installs this fault."""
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
        """Whether a test may fail under this fault even though the application is correct.

        For example, a correct application may stop when the broker refuses its output. The result is False
        for errors that clients retry and for unusual input, because the application must cope with those.
        """
        return not (self.spec.is_retried or self.spec.changes_input)

    @property
    def needs_comparison(self) -> bool:
        """Whether a replay of this fault must be compared with a fault-free run of the same test."""
        return self.is_compared or not self.spec.is_retried

    @property
    def counts_all_requests(self) -> bool:
        """Whether the fault hits just the Nth request of its API, whatever that request's topic or group.

        This is so if clients retry after the fault, it hits a single request, and it has no topic or group
        filter.
        """
        return self.kind == REQUESTS and not (self.topic or self.group or self.is_lasting)

    @property
    def option(self) -> str:
        """The fault as a value for `barnabas run --fault` or `pytest --kafka-fault`. `parse` reads it.

        An example is `drop_response:Produce,topic=orders,after=2`.
        """
        qualifiers = {
            "topic": self.topic or None,
            "input": self.input or None,
            "group": quote(self.group, safe="*") or None,
            "target": quote(self.target) or None,
            "from_record": self.from_record or None,
            "times": "all" if self.is_lasting else None,
            "after": self.after or None,
            "only": quote(self.only, safe="*#|@") or None,
            "compare": "yes" if self.is_compared else None,
            "broker": self.broker,
            "fixture": self.fixture or None,
        }
        given = (f"{key}={value}" for key, value in qualifiers.items() if value is not None)
        own = ",".join([":".join([self.method, *self.arguments]), *given])
        return _TOGETHER.join([own, *(one.option for one in self.others)])

    @classmethod
    def parse(cls, text: str, *, is_pattern: bool = False) -> Fault:
        """Parse a fault such as `drop_response:Produce,topic=orders`, or raise ValueError.

        The syntax is METHOD[:ARGUMENT]...[,QUALIFIER=VALUE]...

        Args:
            is_pattern: the text comes from the user's `accept` list, so it is only matched against faults and
                never injected. It may then leave out a topic that would otherwise be required.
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
            from_record=int(given.get("from_record", 0)),
            target=unquote(given.get("target", "")),
            only=unquote(given.get("only", "")),
            is_compared="compare" in given,
        )
        if fault.is_injected and (fault.kind == REQUESTS or not is_pattern):
            FaultRule(action=method, **fault._fields)
        return fault

    def is_covered_by(self, accepted: str) -> bool:
        """Whether `accepted`, an entry of the user's `accept` list, matches this fault.

        If the entry ends in `*`, the arguments and filters that it leaves out may have any value.
        """
        other = Fault.parse(accepted.removesuffix("*"), is_pattern=True)
        if other.method in self.spec.variant_of:
            is_here = all(
                _names(given, own, True)
                for given, own in [(other.topic, self.topic), (other.group, self.group)]
            )
            return is_here and (other.kind != REQUESTS or other.arguments[0].lower() == "produce")
        is_pattern = accepted.endswith("*")
        names = [(other.topic, self.topic), (other.group, self.group), (other.input, self.input)]
        if other.method != self.method or other.fixture not in ("", self.fixture):
            return False
        if not all(_names(given, own, is_pattern) for given, own in [*names, (other.target, self.target)]):
            return False
        has_duration = any(one.name == "seconds" for one in self.spec.arguments)  # which a plan chooses
        given, own = (":".join(fault.arguments).lower().replace("_", "") for fault in (other, self))
        if given != own and not has_duration and (given or not is_pattern):
            return False
        if is_pattern:
            return self.is_lasting or not other.is_lasting
        if (other.broker, other.is_lasting) != (self.broker, self.is_lasting):
            return False
        is_variant = bool(self.from_record and not other.from_record)
        return is_variant or (other.after, other.from_record) == (self.after, self.from_record)

    @property
    def _fields(self) -> dict[str, Any]:
        """The keyword arguments for the `FaultRule` that injects this fault."""
        positional, named = self._call
        fields = {argument.name: argument.field for argument in self.spec.arguments}
        named |= zip(fields, positional, strict=False)
        return {fields.get(name, name): value for name, value in named.items()}

    @property
    def _call(self) -> tuple[tuple[str, ...], dict[str, Any]]:
        filters = {"topic": self.topic, "input": self.input, "group": self.group, "after": self.after}
        filters |= {"from_record": self.from_record, "target": self.target, "only": self.only}
        named: dict[str, Any] = {key: value for key, value in filters.items() if value}
        if self.spec.is_once and not self.is_lasting:
            named["times"] = 1
        given = list(zip(_positional(self.spec), self.arguments, strict=False))
        numbers = {
            one.name: float(text) if "." in text else int(text) for one, text in given if one.type is not str
        }
        return tuple(text for one, text in given if one.type is str), numbers | named

    def install(self, kafka: Any) -> Rule:
        if not (self.spec.errors or self.spec.is_retried or issubclass(self.spec, CallFault)):
            return Rule([])  # it meets no request, and its script does all
        installed = []
        for fault in (self, *self.others):
            faults = (kafka if fault.broker is None else kafka.brokers[fault.broker]).faults
            if issubclass(fault.spec, AddPartitions):  # its method also changes the topics that exist
                rule = faults.add_partitions(**fault._fields)
            else:
                rule = add_rule(faults, fault.method, **fault._fields)
            installed.append(rule)
        return combined(installed)


NO_FAULT: Final = Fault("", None, NoFault.action, (), 0)
