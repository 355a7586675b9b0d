"""Suggests entries for the user's `accept` list, which names the results that should not fail a test.

Each suggestion says what it would allow to happen in production, and how to avoid needing it.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from barnabas.exploration.judging.outcome_entry import NO_OUTCOME
from barnabas.exploration.judging.properties.loss import NOT_COMMITTED
from barnabas.exploration.judging.properties.progress import UNSETTLED
from barnabas.exploration.judging.properties.result import NO_EFFECT, capitalised
from barnabas.exploration.planning.moments import ONE_RECORD
from barnabas.exploration.reporting.acceptances import UNJUDGED, Name, parse_acceptance
from barnabas.exploration.reporting.fault_texts import text_of
from barnabas.exploration.reporting.findings import printable
from barnabas.exploration.reporting.gate import OVER_BUDGET

BY_DESIGN: Final = ("duplicates", "replayed", "early_commit")
"""The labels of the bugs that may be intended behaviour, such as duplicates under at-least-once delivery.

The summary suggests an `accept` entry only for these bugs.
"""

_HELD_BACK: Final = ("missing", "uncertain", "early_commit", "replayed")
_MEANINGS: Final = {
    "repeated": "{When}, the service may repeat work that it had not committed. Whoever reads {place} must "
    "tolerate those duplicates.",
    "duplicates": "{When}, work that was not committed may take effect twice in {place}, also in its counts "
    "and sums.",
    "replayed": "{When}, the service may repeat finished work in {place}, however old that work is.",
    "extra": "{When}, the service may write anything extra to {place}. If those are failed records, someone "
    "must handle them.",
    "changed": "{When}, {place} may end with any value, even a wrong one.",
    "missing": "This accepts a LOSS: {when}, data may never reach {place}.",
    "uncertain": "This may accept a LOSS: Barnabas ignores each finding about {place} while it has to guess "
    "which clients are your service's.",
    "early_commit": "This accepts a LOSS in {place} at a crash, unless the service saves the work elsewhere "
    "before it commits.",
}
_OBSERVE: Final = "return that data from the test broker's observe method or `barnabas run --observe`"
_DECLARE: Final = (
    "Start the service with the test broker's service method or `barnabas run --service`, so that Barnabas "
    "restarts it and waits for it. Or let the test wait longer"
)
_TOO_SHORT: Final = (
    "Replay the fault to see what the service did. If the test ends before the service has committed, let it "
    "wait longer"
)
_REMEDIES: Final = {
    ONE_RECORD: "Send at least two records",
    NO_EFFECT: "Connect the service to its database or HTTP server through the test broker's proxy method "
    f"or `barnabas run --proxy`, or {_OBSERVE}",
    NO_OUTCOME: f"Give the proxy a PostgreSQL, MySQL or HTTP URL, or {_OBSERVE}",
    NOT_COMMITTED: _DECLARE,
    "nothing restarts it": "Start it with the test broker's service method or `barnabas run --service`",
    "to stop it at": "Reach its store through a proxy, or kill it in your own test and accept this gap",
    UNSETTLED: "Replay the fault to see what the service waits for. If that is a backoff before a retry, "
    "shorten it in the test",
    "before all input was committed": _DECLARE,
    "no commit shows": _DECLARE,
    "which committed input": _DECLARE,
    "without a commit": _DECLARE,
    "after a delay": "Let the test wait at least 10 seconds for its result",
    "session timeout": "Set session.timeout.ms below the time that the test waits",
    OVER_BUDGET: "Raise the budget, which is the number of runs that an exploration may plan",
    "met no request": _TOO_SHORT,
    "was delivered again": _TOO_SHORT,
    "had rejoined": _DECLARE,
    "when the rebalance reached it": "On a single broker, set heartbeat.interval.ms to at most 3000 in the "
    "test. On a cluster, explore the test on a single broker too, and accept this gap",
    "went to a new partition": "Send records with more different keys",
    "no key is known": "If the order of one key's records matters, send two records with the same key",
    "that Barnabas read are right": f"Replay the fault. If the test checks other data, {_OBSERVE}",
    "did not repeat": "Replay the fault a few times, because this may be a race in the service",
    "its rows differ": "If only the test writes it, give it the role test_table={table}. Otherwise return "
    "the rows that should be equal in each run from the test broker's observe method",
    "cannot read all its rows": "Grant that user SELECT on all its rows",
    "its values": "If only the last value of each key counts, give it the role table_topic={topic}. "
    "Otherwise return the decoded records from the test broker's observe method, and then accept this gap",
    "can be held": "Connect the service to the store through a proxy. If that is impossible, as with SQLite, "
    "check in your code that each commit follows its write, and accept this gap",
    "this filter": "Correct the filter",
}
"""The advice to print when exploration could not check something, so that the user can make it checkable.

Each key is a phrase to look for in the reason that the report gives, such as "session timeout".
"""


def gap_subject(name: Name) -> str:
    """Describe what exploration could not check, as in "the table polls", given the `accept` entry for it."""
    given = dict(name.qualifiers)
    if "kind" in given:
        fault = given.get("fault", given["kind"])
        site = f"{fault} at {given['target']}" if "target" in given else fault
        return f"what the service does {text_of(given['kind']).occasion} ({site})"
    return " and ".join(f"the {key} {value}" for key, value in given.items())


def with_remedy(reason: str, name: Name | None = None) -> tuple[str, str]:
    """Return a pair: why something could not be checked, and advice on how to make it checkable.

    If `reason` contains a key of `_REMEDIES`, return `reason` and the advice for that key. Otherwise split
    `reason` after its first sentence, and use the later sentences as the advice. If `reason` has only one
    sentence, the advice is to replay the fault.
    """
    for part, remedy in _REMEDIES.items():
        if part in reason:
            return reason, remedy.format_map(
                {"table": "NAME", "topic": "NAME"} | dict(name.qualifiers if name else ())
            )
    first, _, advice = reason.partition(". ")
    return first, advice or "Replay the fault to see what the service did"


def meaning(name: Name) -> str:
    """Return a sentence that says what an `accept` entry allows to happen in production."""
    if name.label == UNJUDGED:
        return printable(f"Nothing checks {gap_subject(name)}, so a bug there can reach production.")
    given = dict(name.qualifiers)
    place = given.get("table") or given.get("topic", "any output")
    if "column" in given:
        place = f"the column {given['column']} of {place}"
    if (name.label, given.get("kind")) == ("replayed", "aborted"):  # those records are copies
        return printable(
            f"Aborted input may take effect in {place}; isolation.level=read_committed prevents that."
        )
    if name.label == "missing" and "fault" in given:
        return printable(
            f"This accepts a LOSS in {place}, unless the service tells its caller of the failure."
        )
    when = text_of(given.get("kind", "")).occasion
    if name.label in ("extra", "changed", "missing") and "kind" not in given:
        when = "after a failure or under load"
    return printable(_MEANINGS.get(name.label, "").format(place=place, when=when, When=capitalised(when)))


def block(offered: Iterable[str], file: Path | None, present: Sequence[str]) -> str:
    """Return a TOML `accept` list for the user to paste, with the existing entries and the suggested ones.

    A suggested entry is commented out if it would allow data loss. So is one that would allow the service to
    repeat output for input that it had already finished.
    """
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
