"""The released flags of a `Verdict`, expressed with its basis. Only the alias table leads here."""

from collections.abc import Collection
from typing import Any

from barnabas.exploration.judging.properties import result
from barnabas.exploration.judging.properties.result import Basis
from barnabas.exploration.reporting.findings import accepted_as


class _Calls(str):
    """Stands for the table of a verdict that was made with the hashes of calls."""

    hashes: frozenset[str]


def convert(
    *,
    is_from_test: bool | None = None,
    is_habit: bool | None = None,
    broader: Collection[str] | None = None,
    calls: Collection[str] | None = None,
    **fields: Any,
) -> dict[str, Any]:
    for flag, basis in (is_habit, Basis.HABIT), (is_from_test, Basis.FAILED_TEST):
        if flag:
            fields["basis"] = basis
        elif flag is not None and fields.get("basis") is basis:
            fields["basis"] = Basis.FAULT
    if broader is not None:
        fields["merged"] = tuple(result.Verdict(cause=cause, subject=fields["subject"]) for cause in broader)
    if calls is not None:
        fields["table"] = _Calls(fields["subject"] if calls else "")
        fields["table"].hashes = frozenset(calls)
    return fields


class Verdict:
    @property
    def is_from_test(self: Any) -> bool:
        return self.basis is Basis.FAILED_TEST

    @property
    def is_habit(self: Any) -> bool:
        return self.basis is Basis.HABIT

    @property
    def broader(self: Any) -> tuple[str, ...]:
        is_merged = any(other.cause == self.cause for other in self.merged)
        return tuple(accepted_as(self)[0 if is_merged else 1 :])

    @property
    def calls(self: Any) -> frozenset[str]:
        if isinstance(self.table, _Calls):
            return self.table.hashes
        histories = self.histories if self.table else ()
        calls = (call for history in histories for call in history.of("called"))
        return frozenset(call.digest for call in calls if call.sequence)
