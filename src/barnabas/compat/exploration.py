"""Released names of exploration's rules, roles and plans, expressed with the ledger.

Only the alias table leads here. A class with the name of one of today's has the members that it lost.
"""

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from importlib import import_module
from typing import Any, Final, Literal, NamedTuple

from barnabas.exploration.judging import verdicts
from barnabas.exploration.judging.differences import differences_of
from barnabas.exploration.judging.ledger import Ledger
from barnabas.exploration.judging.properties import order
from barnabas.exploration.judging.properties.result import Verdict, Violated
from barnabas.exploration.judging.roles import roles_of
from barnabas.exploration.observing import history
from barnabas.exploration.observing.history import NO_GROUP
from barnabas.exploration.planning.placement import PLACEMENTS
from barnabas.exploration.planning.plan import Scope
from barnabas.exploration.planning.request_plan import Counts, by_api
from barnabas.exploration.reporting.summary import Summary
from barnabas.exploration.running.search import assess_outcome

comparison, consumer_rules, links, logins, output_rules, safety = (
    import_module(f"barnabas.testing.exploration.{name}")
    for name in ("comparison", "consumer_rules", "links", "logins", "output_rules", "safety")
)


def plan(seen: Counts) -> list[Any]:
    return sorted(by_api(seen), key=lambda fault: fault.after)


def judge(fault: Any, runs: Any, baselines: Any, *, has_failed: bool) -> list[Verdict]:
    return list(verdicts.assess(fault, runs, baselines, has_failed=has_failed).verdicts)


def clear(fault: Any, runs: Any, baselines: Any, *, has_failed: bool) -> verdicts.Clearance:
    return verdicts.assess(fault, runs, baselines, has_failed=has_failed).clearance


def verdicts_of(fault: Any, outcome: Any, baselines: Any) -> list[Verdict]:
    return list(assess_outcome(fault, outcome, baselines).verdicts)


def clearance_of(fault: Any, outcome: Any, baselines: Any) -> verdicts.Clearance:
    return assess_outcome(fault, outcome, baselines).clearance


def keyed_output(run: Any, base: Any, topic: str) -> dict[str, list[history.Record]]:
    expected = verdicts.base_ledger(base)
    return order.keyed_output(Ledger(run, expected.roles, expected.fault, expected), topic)


def _rule(*causes: str) -> Callable[[Any], Iterator[Verdict]]:
    def rule(case: Any) -> Iterator[Verdict]:
        base = verdicts.base_ledger(case.base)
        run = Ledger(case.run, base.roles, case.fault, base, has_failed=case.has_failed)
        for result in verdicts.check_all(run).values():
            if isinstance(result, Violated):
                yield from (verdict for verdict in result.verdicts if verdict.cause in causes)

    return rule


aborted = _rule("read_uncommitted")
ahead = _rule(*verdicts.EARLY)
commits = _rule(*verdicts.EARLY, "lost", "dropped_on_retry")
dropped = unnoticed = _rule("lost")
last_offset = _rule("last_offset")
never_returns = quits = _rule("never_returns")
reordered = _rule("reordered")
resent = _rule("resent")
skipped = _rule("skipped")
split_key = _rule("split_key")
transactions = _rule("bypassed_transaction", "visible_twice")
uncommitted = _rule("uncommitted")


def other_difference(run: Ledger) -> str:
    return next((found.text for found in differences_of(run, "") if found.table and not found.is_lacking), "")


def weight(attempt: Any) -> int:
    return 1 if attempt.target else int(attempt.count)


def reaches_zero_lag(baselines: Any) -> bool:
    return not any(base.of("stalled", "still working") for base in baselines)


LIFTED: Final = "the service went on only after the permanent refusal was lifted; waiting may be its design"


class Catalog:
    def add_sequences(self: Any, names: Iterable[str], integer_keys: Iterable[tuple[str, str]]) -> None:
        own = {"sequence_name", "next_val", "sequence_next_hi_value"}
        emulated = [table for table, columns in self.columns.items() if own.issuperset(columns)]
        for table in emulated:
            del self.sources[table]
        fed = {re.sub(r"(_id)?_seq(uence)?s?$", "", name.lower()) for name in (*names, *emulated)}
        for table, column in integer_keys:
            if "hibernate" in fed or table.rpartition(".")[2].strip('"').lower() in fed:
                self.generated.add((table, column))


class Account:
    @property
    def is_linked(self: Any) -> bool:
        return bool(self.rows) and all(row.due is not None for row in self.rows)

    @property
    def shapes(self: Any) -> Counter[int]:
        return Counter(call.count for call in self.effects)


class Findings:
    @property
    def unrelated(self: Any) -> set[str]:
        starved = (base for base in self.baselines if base.starved)
        return {norm.name for base in starved for norm in base.norms if not norm.is_steady}

    def summary(self: Any, plan: Any, budget_option: str) -> list[str]:
        return Summary(self, plan, {}, Scope(), budget_option, "").notes(())


class History:
    @property
    def readers(self: Any) -> dict[str, set[str]]:
        roles = roles_of(self)
        return {
            topic: groups - roles.test_readers.get(topic, frozenset()).intersection(roles.groups)
            or {NO_GROUP}
            for topic, groups in self.groups_by_topic.items()
        }

    def inputs(self: Any, groups: Collection[str]) -> list[str]:
        return [topic for topic, readers in self.readers.items() if not readers.isdisjoint(groups)]

    def input_count(self: Any, groups: Collection[str]) -> int:
        return sum(self.end.received[topic] for topic in self.inputs(groups))

    @property
    def outputs(self: Any) -> dict[str, set[str]]:
        return {topic: set(groups) for topic, groups in roles_of(self).outputs.items() if groups}

    @property
    def committed_outputs(self: Any) -> dict[str, set[str]]:
        return {topic: groups for topic, groups in self.outputs.items() if groups.issubset(self.committers)}

    def is_input(self: Any, topic: str) -> bool:
        return topic in self.sources and topic in roles_of(self).inputs

    @property
    def sources(self: Any) -> list[str]:
        written = {*roles_of(self).inputs, *roles_of(self).outputs} - self.outputs.keys()
        return [topic for topic in self.groups_by_topic if topic in written]

    @property
    def seeds(self: Any) -> set[str]:
        return set(self.sources).intersection(self.inputs(set().union(*self.outputs.values())))

    @property
    def verifiers(self: Any) -> list[str]:
        return [group for group in self.committers if group in roles_of(self).test_groups]


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """A place for faults, as the run without a fault shows it.

    Attributes:
        role: `output` of groups that commit, or any other topic that is `written`, unless that may be the
            test's `supply` of a service; `input` that the test wrote; or the `group` that reads `topic`,
            which may be the test's own `verifier`.
        requests: the numbers of the topic's Produce requests, or of the group's commits of records.
        records: how many the group was sent; of output, the position of the input to deliver alone, or 0.
        input: of output, the topic whose keys it has.
        commits_promptly: the groups commit as they go, not on a timer of seconds.
        joins_first: the group had its partitions before their first record was written.
    """

    role: Literal["output", "written", "supply", "input", "group", "verifier"]
    topic: str
    group: str = ""
    requests: range = range(1)
    records: int = 0
    input: str = ""
    commits_promptly: bool = False
    joins_first: bool = False

    @property
    def last(self) -> int:
        return max(self.requests, default=0)


class Placement(NamedTuple):
    """One planned fault at a site: its number, if it takes one, and its filters. None is the site's topic."""

    number: int | None = None
    after: int = 0
    is_lasting: bool = False
    topic: str | None = None
    input: str = ""


_OF_ANY_STOP: Final = "reordered transactions last_offset"
_ROLES_AND_CHECKS: Final = {
    "hold_output": ("output", f"commits {_OF_ANY_STOP}"),
    "refuse_output": ("output written", f"commits unnoticed skipped {_OF_ANY_STOP}"),
    "take_partitions": ("group", f"skipped quits dropped {_OF_ANY_STOP}"),
    "rebalance_mid_batch": ("group verifier", f"skipped never_returns dropped {_OF_ANY_STOP}"),
    "refuse_alone": ("output", "commits reordered"),
    "late_response": ("output written supply", "resent dropped reordered"),
    "add_aborted": ("input", "aborted"),
    "add_partitions": ("input output written", "uncommitted split_key"),
    "none": ("", "ahead"),
}


class _OfKind:
    """A class attribute that follows from the subclass."""

    def __init__(self, value: Callable[[Any], Any]) -> None:
        self._value = value

    def __get__(self, _instance: object, kind: type) -> Any:
        return self._value(kind)


def _roles_and_checks(kind: Any) -> Sequence[tuple[str, ...]]:
    default = (
        "input" if kind.changes_input else "",
        "skipped never_returns dropped" if kind.is_retried else "",
    )
    return [tuple(text.split()) for text in _ROLES_AND_CHECKS.get(getattr(kind, "action", ""), default)]


def _of_placement(name: str, default: object) -> _OfKind:
    return _OfKind(lambda kind: getattr(PLACEMENTS.get(getattr(kind, "action", "")), name, default))


def _failure_counts(kind: Any) -> str:
    if kind.is_retried or kind.changes_input:
        return "always"
    return "never" if kind.only_delays else "finished"


class FaultKind:
    roles = _OfKind(lambda kind: _roles_and_checks(kind)[0])
    checks = _OfKind(lambda kind: _roles_and_checks(kind)[1])
    failure_counts = _OfKind(_failure_counts)
    planned = _of_placement("description", "")
    aims_at = _of_placement("aims_at", ())
    redelivers = _of_placement("redelivers", False)

    @classmethod
    def plan(cls, site: Site) -> list[Placement]:
        match getattr(cls, "action", ""):
            case "hold_output":
                seconds = 2 if site.commits_promptly else 6
                return [Placement(2), Placement(seconds), Placement(seconds, site.last)]
            case "refuse_output":
                return [Placement(), Placement(is_lasting=site.role == "output"), Placement(after=site.last)]
            case "take_partitions":
                topic = site.topic if "*" in site.group else ""
                return [
                    Placement(after=one, topic=topic) for one in (*site.requests[:2], *site.requests[-1:])
                ]
            case "rebalance_mid_batch":
                return [Placement(site.records // 2), *([Placement(0)] if site.joins_first else [])]
            case "refuse_alone":
                return [Placement(site.records, input=site.input)] if site.input else []
            case "add_partitions" if "#" in site.topic or site.topic.endswith(("-repartition", "-changelog")):
                return []
        return [Placement()]
