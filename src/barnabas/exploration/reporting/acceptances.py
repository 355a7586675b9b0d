"""Parses and matches acceptances: the entries of `accept`, with which a user allows a result of exploration.

The result may be a bug (a *finding*), a difference in output, or something that could not be checked (a
*gap*). In `changed,table=payments,column=attempts`, the first word is the label and the rest are qualifiers.
An acceptance covers every result that has its label and matches all its qualifiers.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from fnmatch import fnmatchcase
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from barnabas.exploration.judging.properties.result import Difference, How, Verdict
from barnabas.exploration.judging.verdicts import EARLY
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import KINDS
from barnabas.exploration.reporting.advice import CAUSES
from barnabas.testing.kinds import REQUESTS, Backlog

UNJUDGED: Final = "unjudged"
_ANY_DIFFERENCE: Final = "differs"
_REPEATS: Final = (How.REPEATED, How.REPLAYED)
_VALID_INPUT: Final = ("aborted", "gaps", "partitions")
"""The kinds of fault that give the service valid input: aborted transactions, offset gaps, extra partitions.

An `accept` entry such as `repeated,topic=invoices` means that the user tolerates duplicates after a failure.
These faults make no request fail, so that entry does not apply to them. An entry with qualifiers allows a
difference under these faults only if it has a `kind` qualifier, such as `kind=gaps`, or the label `differs`.
"""

_DELAYS: Final = ("hold_output", "late_response")
"""The kinds of fault that only delay the service's output.

Duplicates under them come from the service's own timeout, and not from input that it gets again after a
failure. So an `accept` entry with qualifiers allows those duplicates only if it names the kind.
"""

_QUALIFIERS: Final = {
    **dict.fromkeys(CAUSES, ("topic", "table", "kind")),
    **dict.fromkeys((*How, _ANY_DIFFERENCE), ("topic", "table", "column", "kind", "fault")),
    UNJUDGED: ("kind", "target", "fault", "table", "topic"),
}


class Name(NamedTuple):
    """The name of one result of an exploration: a finding, a difference, or something that was not checked.

    Its text, such as `repeated,topic=invoices`, is what a user adds to `accept` to allow that result.
    """

    label: str
    qualifiers: tuple[tuple[str, str], ...]

    @classmethod
    def of(cls, label: str, **qualifiers: str) -> Name:
        return cls(label, tuple((key, value) for key, value in qualifiers.items() if value))

    def __str__(self) -> str:
        given = (f"{key}={quote(value, safe='*#/@: ()')}" for key, value in self.qualifiers)
        return ",".join([self.label, *given])


def parse_acceptance(text: str) -> Name | None:
    """Parse an `accept` entry that has qualifiers, such as `repeated,topic=invoices`, or raise ValueError.

    Return None if the entry is a bare bug label such as `lost`, or a fault such as `drop_response:Produce`.
    """
    label, *qualifiers = text.split(",")
    if label not in _QUALIFIERS or text in CAUSES:
        return None
    allowed = _QUALIFIERS[label]
    pairs = [re.fullmatch(rf"({'|'.join(allowed)})=([^=]+)", qualifier) for qualifier in qualifiers]
    if not (pairs and all(pairs)):
        raise ValueError(
            f"{text!r}: {label} needs one or more of {' '.join(f',{key}=NAME' for key in allowed)}"
        )
    name = Name(label, tuple((pair[1], unquote(pair[2])) for pair in pairs if pair))
    for key, value in name.qualifiers:
        if key == "kind" and not any(fnmatchcase(kind, value) for kind in KINDS):
            raise ValueError(f"{text!r}: {value!r} is not a kind of fault; use {', '.join(KINDS)}")
    return name


def _agrees(acceptance: Name, own: Mapping[str, str]) -> bool:
    return all(
        key in own and (own[key] == value or fnmatchcase(own[key], value))
        for key, value in acceptance.qualifiers
    )


def may_be_a_limit(fault: Fault, difference: Difference) -> bool:
    """Whether a difference may be correct behaviour of a service that has reached a limit of its own.

    A fault that adds a backlog of input records can push the service to such a limit. For example, the extra
    orders can sell out a shop's stock, so that the service rightly declines later orders.
    """
    return issubclass(fault.spec, Backlog) and difference.how not in _REPEATS


def _needs_kind(fault: Fault, difference: Difference) -> bool:
    return fault.kind in _VALID_INPUT or (fault.kind in _DELAYS and difference.how in _REPEATS)


def difference_name(fault: Fault, difference: Difference) -> Name:
    """Return the `accept` entry that allows a difference in output, such as `repeated,topic=invoices`.

    In three cases the entry also has a `kind` qualifier, which limits it to the kind of `fault`:

    - The fault added or changed input, which may have caused the difference.
    - The service repeated output for input that it had already finished before the fault.
    - The service repeated output although the fault only delayed it.

    If the service may have told its caller, the entry names the fault. Each error needs its own answer.
    """
    has_other_input = fault.spec.changes_input or may_be_a_limit(fault, difference)
    has_own_cause = difference.how is How.REPLAYED or _needs_kind(fault, difference)
    return Name.of(
        difference.how,
        topic="" if difference.table else difference.subject,
        table=difference.table,
        column=difference.column,
        kind=fault.kind if has_other_input or has_own_cause else "",
        fault=":".join([fault.method, *fault.arguments]) if difference.may_be_reported else "",
    )


def covers_difference(text: str, fault: Fault, difference: Difference) -> bool:
    """Whether the `accept` entry `text` allows a difference in output that a fault caused."""
    if acceptance := parse_acceptance(text):
        own = {**dict(difference_name(fault, difference).qualifiers), "kind": fault.kind}
        is_for_kind = "kind" in dict(acceptance.qualifiers) or acceptance.label == _ANY_DIFFERENCE
        if _needs_kind(fault, difference) and not is_for_kind:
            return False
        wider = {"duplicates": How.REPEATED, "lost": How.MISSING if difference.may_be_reported else "lost"}
        label = wider.get(acceptance.label, acceptance.label)
        return label in (difference.how, _ANY_DIFFERENCE) and _agrees(acceptance, own)
    if text in CAUSES:
        is_repeat = difference.how in _REPEATS and text in ("duplicates", difference.how)
        return is_repeat or (difference.may_be_reported and text in ("lost", "missing"))
    return fault.is_covered_by(text)


def finding_name(fault: Fault, verdict: Verdict) -> Name:
    """Return the `accept` entry that allows a bug, such as `lost,topic=invoices`.

    A bug in a consumer group is named by the group's input topic.
    """
    topic = ""
    if not verdict.table and verdict.cause != "failure":  # the subject of that is an API
        is_of_group = verdict.cause in ("never_returns", "stuck", "last_offset", "uncommitted")
        inputs = verdict.roles.topics_of([verdict.subject]) if is_of_group and verdict.roles else []
        topic = inputs[0] if inputs else verdict.subject
    # With a qualifier, `missing` is the difference, which a failed test has not confirmed.
    label = "lost" if verdict.cause == How.MISSING else verdict.cause
    return Name.of(label, topic=topic, table=verdict.table, kind=fault.kind if label == How.REPLAYED else "")


def covers_finding(acceptance: Name, fault: Fault, finding: Name) -> bool:
    """Whether an `accept` entry such as `lost,topic=invoices` allows a bug that was found.

    The labels `early_commit` and `commit_ahead` are interchangeable here. Both mean that an offset was
    committed too early, and timing decides which one is reported.
    """
    labels = EARLY if finding.label in EARLY else (finding.label,)
    return acceptance.label in labels and _agrees(
        acceptance, {**dict(finding.qualifiers), "kind": fault.kind}
    )


def is_wider(text: str, covered: Name) -> bool:
    """Whether the `accept` entry `text` allows more than the one result `covered`.

    It does if it also allows other topics or tables, or every kind of difference.
    """
    places = {pair for pair in covered.qualifiers if pair[0] in ("topic", "table", "column", "target")}
    if acceptance := parse_acceptance(text):
        return acceptance.label == _ANY_DIFFERENCE or not places.issubset(acceptance.qualifiers)
    return bool(places) and (text in CAUSES or text.endswith("*"))


def gap_name(fault: Fault) -> Name:
    """Return the `accept` entry that lets an exploration pass although it could not check one kind of fault.

    For example, suppose that every run that crashed the service of the group `billing` was inconclusive. The
    entry for that is `unjudged,kind=crash,target=billing`. The `target` is the topic, group or server that
    the fault applies to.

    Faults that clients retry have the kind `requests`. Their entry has no `target`.
    """
    target = "" if fault.kind == REQUESTS else fault.target or fault.group or fault.topic
    return Name.of(UNJUDGED, kind=fault.kind, target=target)


def run_name(fault: Fault) -> Name:
    """Return the `accept` entry that lets an exploration pass although the run with `fault` was inconclusive.

    An example is `unjudged,kind=requests,fault=drop_response:Produce`. The entry does not say which Produce
    request the fault hit, because that varies between runs.
    """
    api = fault.arguments[:1] if fault.kind == REQUESTS else ()
    return Name(UNJUDGED, (*gap_name(fault).qualifiers, ("fault", ":".join([fault.method, *api]))))


def covers_gap(text: str, gap: Name) -> bool:
    """Whether the `accept` entry `text` allows `gap`, which is something that exploration could not check.

    The entry must normally have the label `unjudged`, as in `unjudged,kind=crash`. If the gap is a table or
    topic whose content cannot be compared between runs, the label may also be `differs`, as in
    `differs,table=polls`.
    """
    acceptance, own = parse_acceptance(text), dict(gap.qualifiers)
    labels = (UNJUDGED,) if "kind" in own else (UNJUDGED, _ANY_DIFFERENCE)
    return acceptance is not None and acceptance.label in labels and _agrees(acceptance, own)
