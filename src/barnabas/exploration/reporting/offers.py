"""The acceptances that a summary offers: what each means in production, and how to do without it."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from barnabas.exploration.judging.outcome_entry import NO_OUTCOME
from barnabas.exploration.judging.properties.loss import NOT_COMMITTED
from barnabas.exploration.judging.properties.progress import UNSETTLED
from barnabas.exploration.judging.properties.result import NO_EFFECT
from barnabas.exploration.reporting.acceptances import UNJUDGED, Name, parse_acceptance
from barnabas.exploration.reporting.findings import printable
from barnabas.exploration.reporting.gate import OVER_BUDGET

BY_DESIGN: Final = ("duplicates", "replayed", "early_commit")
"""The causes that a correct service can have. No acceptance is offered for any other."""

_HELD_BACK: Final = ("missing", "uncertain", "early_commit", "replayed")
_MEANINGS: Final = {
    "repeated": "{When}, {place} may get the unfinished work twice, so its readers must allow that.",
    "duplicates": "{When}, unfinished work may take effect twice in {place}, also in its counts and sums.",
    "replayed": "{When}, {place} may get finished work again, however old it is.",
    "extra": "{When}, {place} may get anything extra, and someone must handle what is set aside there.",
    "changed": "{When}, {place} may end with any value, even a wrong one.",
    "missing": "This accepts a LOSS: {when}, data may never reach {place}.",
    "uncertain": "This may accept a LOSS: no finding about {place} counts while its roles are only inferred.",
    "early_commit": "This accepts a LOSS in {place} at a crash, unless an outbox keeps the work first.",
}
_OCCASIONS: Final = {
    "traffic": "when a second instance runs",
    "backlog": "with a backlog",
    "deploy": "at a deploy",
    "crash": "after a crash",
    "aborted": "with aborted input",
    "gaps": "with gaps in the offsets",
    "tombstones": "with a null value in the input",
    **dict.fromkeys(("poison", "poison_progress"), "with malformed input"),
    **dict.fromkeys(("partitions", "partitions_progress"), "with more partitions"),
}
_OBSERVE: Final = "read what it stores with the broker's observe method or `barnabas run --observe`"
_DECLARE: Final = (
    "Start the service with the broker's service method or `barnabas run --service`, which restarts it and "
    "waits for it, or let the test wait longer"
)
_REMEDIES: Final = {
    NO_EFFECT: "Give it its database or HTTP server through the broker's proxy method or "
    f"`barnabas run --proxy`, or {_OBSERVE}",
    NO_OUTCOME: f"Give the proxy a PostgreSQL, MySQL or HTTP URL, or {_OBSERVE}",
    NOT_COMMITTED: _DECLARE,
    UNSETTLED: "Shorten the service's backoffs in the test, and repeat a commit that failed",
    "before all input was committed": _DECLARE,
    "no commit shows": _DECLARE,
    "which committed input": _DECLARE,
    "without a commit": _DECLARE,
    "after a delay": "Let the test wait at least 10 seconds for its result",
    "session timeout": "Set session.timeout.ms below the time that the test waits",
    OVER_BUDGET: "Raise the budget",
    "met no request": "Send two or more records, and let the test wait until they are committed",
    "was delivered again": "Send two or more records, and let the test wait until they are committed",
    "went to a new partition": "Send records with more keys",
    "no key is known": "Send two records with the same key, if their order matters",
    "outcome shows nothing wrong": f"Find what the test checks beyond the listed outcome, and {_OBSERVE}",
    "did not repeat": "Replay the fault a few times, because this may be a race in the service",
    "its rows differ": "If the test writes it, give it the role test_table={table}. Otherwise return its "
    "steady rows from observe",
    "cannot read all its rows": "Grant that user SELECT on all its rows",
    "its values": "If only the last value of each key counts, give it the role table_topic={topic}. "
    "Otherwise return the decoded records from observe, and then accept this gap",
    "can be held": "Reach the store through a proxy, or check that order in the code and accept this gap",
    "this filter": "Correct the filter",
}
"""A part of the reason for a gap -> how to close it."""


def gap_subject(name: Name) -> str:
    """Say in words what a gap leaves unchecked."""
    given = dict(name.qualifiers)
    if "kind" in given:
        subject = f"the fault {given['fault']}" if "fault" in given else f"the kind {given['kind']}"
        return f"{subject} at {given['target']}" if "target" in given else subject
    return " and ".join(f"the {key} {value}" for key, value in given.items())


def with_remedy(reason: str, name: Name | None = None) -> tuple[str, str]:
    """Return the reason for a gap, and how to close it. Some reasons end with their own advice."""
    for part, remedy in _REMEDIES.items():
        if part in reason:
            return reason, remedy.format_map(
                {"table": "NAME", "topic": "NAME"} | dict(name.qualifiers if name else ())
            )
    first, _, advice = reason.partition(". ")
    return first, advice or "Replay the fault, and let the test wait for each effect and commit of that run"


def meaning(name: Name) -> str:
    """Say in one sentence what an acceptance allows in production."""
    if name.label == UNJUDGED:
        return printable(f"A bug that only {gap_subject(name)} would show can reach production.")
    given = dict(name.qualifiers)
    place = given.get("table") or given.get("topic", "any output")
    if "column" in given:
        place = f"the column {given['column']} of {place}"
    if (name.label, given.get("kind")) == ("replayed", "aborted"):  # those records are copies
        return printable(
            f"Aborted input may take effect in {place}; isolation.level=read_committed prevents that."
        )
    is_any_time = name.label in ("extra", "changed", "missing") and "kind" not in given
    when = _OCCASIONS.get(
        given.get("kind", ""), "after a failure or under load" if is_any_time else "after a failure"
    )
    return printable(_MEANINGS.get(name.label, "").format(place=place, when=when, When=when.capitalize()))


def block(offered: Iterable[str], file: Path | None, present: Sequence[str]) -> str:
    """Return the acceptances as TOML, after the file's own. A new loss or replay is commented out."""
    if not (new := [text for text in dict.fromkeys(offered) if text not in present]):
        return ""
    table = "tool.barnabas.explore" if file and file.name == "pyproject.toml" else "explore"
    where = f"set accept in {file} to this" if file else "save this as barnabas.toml"
    lines = [f"If each comment is right for your service, {where}:", f"[{table}]", "accept = ["]
    for text in (*present, *new):
        name, entry = parse_acceptance(text), f"{json.dumps(text, ensure_ascii=False)},"
        if name and (sentence := meaning(name)):
            lines.append(f"    # {sentence}")
        is_held_back = name and name.label in _HELD_BACK and text in new
        lines.append(f"    # {entry}" if is_held_back else f"    {entry}")
    return "\n".join([*lines, "]"])
