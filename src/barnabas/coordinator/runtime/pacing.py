"""Divides a long coordinator operation into several short runs, between which other requests are served.

The operation passes its expensive calculations through `Pacer.once`. When a run has done enough, it is
abandoned, and the handler later runs the operation again from its start. That run reuses each result whose
inputs are unchanged. Only the last run decides, on the state that it finds, so the operation stays atomic
without a lock: it is as if its request had arrived later. An abandoned run must not change what clients see.
"""

from collections.abc import Callable, Hashable, Sequence
from typing import Any, Final, TypeVar

from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome

T = TypeVar("T")

RUN_SIZE: Final = 10_000
"""The work of one run, in units of about a microsecond: placing one partition or task in a set or record."""


class _AbandonedError(Exception):
    def __init__(self, records: Sequence[CoordinatorRecord] = ()) -> None:
        self.records = records


class Pacer:
    """The results that one request has calculated so far. Outside `run`, it never abandons an operation.

    Attributes:
        size: of the calculations so far, which is in proportion to the memory that their results take.
    """

    __slots__ = ("_limit", "_results", "_runs", "_size_before", "size")

    def __init__(self) -> None:
        self._results: dict[Hashable, tuple[object, Any]] = {}
        self._limit: int | None = None
        self._runs = self._size_before = self.size = 0

    def run(self, operation: Callable[[], Outcome[T]]) -> Outcome[Any]:
        """Return the operation's outcome, or one whose response is this pacer if it must run again."""
        self._runs += 1
        self._size_before, self._limit = self.size, self.size + RUN_SIZE
        try:
            return operation()
        except _AbandonedError as abandoned:
            return Outcome(records=abandoned.records, response=self)

    def once(self, name: Hashable, size: int, inputs: object, calculate: Callable[[], T]) -> T:
        """Return what `calculate` returns now, or returned in an earlier run with equal `inputs`.

        The first run leaves out what does not fit, because it is not yet among its API's long requests. A
        later one makes at least one calculation. Repeating a calculation for other inputs is free, so that a
        busy group cannot keep a request from finishing.
        """
        known = self._results.get(name)
        if known is None:
            must_proceed = self._runs > 1 and self.size == self._size_before
            if self._limit is not None and self.size + size > self._limit and size and not must_proceed:
                raise _AbandonedError
            self.size += size
        elif known[0] == inputs:
            result: T = known[1]
            return result
        result = calculate()
        self._results[name] = inputs, result
        return result

    def write_first(self, name: Hashable, size: int, records: Sequence[CoordinatorRecord]) -> None:
        """End the run by appending `records`, if they are large. They must be valid without the rest."""
        if self._limit is not None and size > RUN_SIZE and name not in self._results:
            self.once(name, size, None, tuple)
            raise _AbandonedError(records)
