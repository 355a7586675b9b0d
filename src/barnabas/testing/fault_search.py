"""Finds the faults that break a test, for `pytest --kafka-explore` and `barnabas run --explore`."""

from __future__ import annotations

import textwrap
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from barnabas.testing.fault_plan import Fault

if TYPE_CHECKING:
    from barnabas.testing.faults import Rule
    from barnabas.testing.kafka import _Kafka
    from barnabas.testing.node import Node

_SHOWN_LINES_MAX: Final = 40
_LINE_CHARS_MAX: Final = 300

Seen = dict[tuple[str, int | None], dict[str, int]]
"""(fixture, position in a cluster's brokers) -> API -> the number of requests."""


class Trial:
    """Counts the requests that one broker or cluster gets from now on, and injects a fault, if any."""

    def __init__(self, fixture: str, kafka: _Kafka, fault: Fault | None) -> None:
        nodes = list(kafka._nodes)
        self._nodes: list[Node] = [node for node in nodes if node.is_running]
        self.seen: Seen = {
            (fixture, nodes.index(node) if len(nodes) > 1 else None): node._count_requests()
            for node in self._nodes
        }
        self._rule: Rule | None = None
        if fault and fault.fixture in ("", fixture) and (fault.broker or 0) < len(nodes):
            self._rule = fault.install(kafka)

    def keep_fault(self) -> None:
        """Exempt the fault from `faults.clear`, so that it outlasts each test that shares the broker."""
        for _, state in self._rule._installed if self._rule else ():
            state["is_kept"] = True

    def finish(self) -> bool:
        """Update the request counts in `seen`, and return whether the fault hit a request."""
        for node in self._nodes:
            node._sync_rules()
        return self._rule is not None and self._rule.hits > 0


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one run of a test or command.

    Attributes:
        is_hit: the fault hit a request.
        failure: one line, or None if the run passed.
        details: the traceback or output.
    """

    is_hit: bool
    failure: str | None = None
    details: str = ""


@dataclass(slots=True)
class Findings:
    """The result of a search for faults that break a test.

    Attributes:
        tried: how many faults hit a request.
        broken: the faults that broke the test twice, each with its second failure.
        unconfirmed: the faults with which it failed only once, or that hit no request when it failed.
        left: how many faults exceeded the budget.
        is_repeatable: False if the search stopped because the test failed without a fault.
    """

    tried: int = 0
    broken: dict[Fault, Outcome] = field(default_factory=dict)
    unconfirmed: list[Fault] = field(default_factory=list)
    left: int = 0
    is_repeatable: bool = True


def excerpt(text: str) -> str:
    """Return a failure's text, indented, and without its middle if it is long."""
    lines = [line[:_LINE_CHARS_MAX] for line in text.strip("\n").splitlines()]
    if (extra := len(lines) - _SHOWN_LINES_MAX) > 0:
        start = _SHOWN_LINES_MAX // 4
        lines[start : start + extra] = [f"... {extra} line(s) left out ..."]
    return textwrap.indent("\n".join(lines), "    ")


def search(
    faults: Sequence[Fault],
    budget: int,
    *,
    run: Callable[[Fault | None], Outcome],
    name: Callable[[Fault], str],
    replay: Callable[[Fault], str],
    show: Callable[[str], None],
) -> Findings:
    """Run a test with each of the first `budget` faults, and return which of them break it.

    A fault breaks the test if the test fails twice with it and then passes without.

    Args:
        name, replay: return a fault's display name, and the command that replays it.
        show: prints each result.
    """
    chosen = faults[:budget]
    findings = Findings(left=len(faults) - len(chosen))
    for number, fault in enumerate(chosen, 1):
        first = last = run(fault)
        if first.failure is not None:
            last = run(fault) if first.is_hit else first
            if last.failure is not None and (control := run(None)).failure is not None:
                show(f"fails without a fault too, so the exploration stops\n{excerpt(control.details)}")
                findings.is_repeatable = False
                break
        findings.tried += first.is_hit
        if first.failure is None:
            verdict = "survived" if first.is_hit else "not reached"
        elif last.failure is not None and last.is_hit:
            findings.broken[fault] = last
            verdict = f"BROKE IT\n{excerpt(last.details)}\n  Replay: {replay(fault)}"
        else:
            findings.unconfirmed.append(fault)
            verdict = f"failed, but not repeatably because of the fault: {first.failure}"
        show(f"[{number}/{len(chosen)}] {name(fault)}: {verdict}")
    return findings
