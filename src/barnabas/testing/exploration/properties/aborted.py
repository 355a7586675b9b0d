"""Aborted input has no effect."""

from __future__ import annotations

from barnabas.testing.events import Event
from barnabas.testing.exploration.ledger import Account, Ledger
from barnabas.testing.exploration.properties.result import (
    Holds,
    Observation,
    Result,
    Unknown,
    combine,
    violation,
)
from barnabas.testing.kinds import AddAborted


def check(run: Ledger, _base: Ledger) -> Result:
    if run.fault.spec is not AddAborted:
        return Unknown("no input was aborted")
    deliveries = run.history.on_topic(run.fault.topic, "delivered")
    readers = run.roles.readers.get(run.fault.topic, frozenset())
    return combine(
        _check_account(run, account, expected, deliveries)
        for account, expected in run.beside_base()
        if account.groups and account.groups <= readers
    )


def _check_account(run: Ledger, account: Account, expected: Account, deliveries: list[Event]) -> Observation:
    asks_for_committed = all(sent.detail == "read_committed" for sent in deliveries)
    if account.count <= expected.count:
        return Holds() if asks_for_committed else Unknown("it reads aborted records, but has no more effects")
    if asks_for_committed:
        is_shown = run.has_fixed_ratio(account) and not run.redelivery
    else:
        is_shown = run.has_fixed_ratio(account) or run.has_failed
    name = run.name(account.sink)
    if not is_shown:
        return Unknown(f"{name} got more than without the fault, which timing can cause too")
    advice = "It asks for read_committed, but its client does not drop aborted records. Use one that does."
    return violation(
        run,
        "read_uncommitted",
        run.fault.topic,
        run.history.first("inserted"),
        *deliveries[:1],
        harm=f"Aborted records of {run.name(run.fault.topic)} take effect.",
        sentence=f"{run.group_text(min(account.groups))} processed them: {name} has {account.count} "
        f"{'calls' if account.is_calls else 'records'} instead of {expected.count}.",
        advice=advice if asks_for_committed else "",
        broader=("aborted",) if asks_for_committed else (),
    )
