"""The state that FetchParams carried before a ReadAttempt did.

The broker sets none of it. So the reads are wrapped only once a program does, and cost nothing until then.
"""

from functools import cache
from typing import Any
from weakref import WeakKeyDictionary

from barnabas.fetch.reader import FetchReader
from barnabas.fetch.service import FetchService
from barnabas.replica.partition import Partition

_STATES: WeakKeyDictionary[object, dict[str, object]] = WeakKeyDictionary()


@cache
def _wrap_reads() -> None:
    read_all, read_one, park = vars(FetchReader)["read"], Partition.read, FetchService.park

    def with_tries(self: Any, params: Any, *arguments: Any, **keywords: Any) -> Any:
        if keywords.get("is_first") and not keywords.get("attempt") and not self.withheld:
            attempt = keywords["attempt"] = self.first_attempt()
            attempt.deferrals_left -= params.cold_tries
            attempt.checked = params.checked
        return read_all(self, params, *arguments, **keywords)

    def with_may_wait(self: Partition, request: Any, params: Any, *arguments: Any, **keywords: Any) -> Any:
        return read_one(self, request, params, *arguments, **{"may_wait": params.may_wait, **keywords})

    def with_callback(self: FetchService, params: Any, *arguments: Any, **keywords: Any) -> Any:
        if params.when_parked is not None:
            params.when_parked()
        return park(self, params, *arguments, **keywords)

    FetchReader.read = with_tries  # type: ignore[attr-defined]
    Partition.read = with_may_wait  # type: ignore[method-assign]
    FetchService.park = with_callback  # type: ignore[method-assign]


def _kept(name: str, default: object) -> property:
    def keep(params: object, value: object) -> None:
        _wrap_reads()
        _STATES.setdefault(params, {})[name] = value

    return property(lambda params: _STATES.get(params, {}).get(name, default), keep)


class FetchParams:
    checked = _kept("checked", None)
    cold_tries = _kept("cold_tries", 0)
    may_wait = _kept("may_wait", True)
    when_parked = _kept("when_parked", None)

    def __getstate__(self) -> tuple[None, dict[str, object]]:
        """Let `copy` and `pickle` carry the four attributes, as if they were still slots."""
        state: Any = object.__getstate__(self)
        return state[0], state[1] | _STATES.get(self, {})
