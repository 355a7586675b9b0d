"""Divides a long coordinator operation into several short runs, between which other requests are served.

The operation passes its expensive calculations through `Pacer.once`. When a run has done enough, it is
abandoned, and the operation later runs again from its start. That run reuses each result whose inputs are
unchanged. Only the last run decides, on the state that it finds, so the operation stays atomic without a
lock: it is as if its request had arrived later. An abandoned run must not change what clients see.

A calculation that is too long for any run goes to a worker thread. It may read state that changes meanwhile,
because its result is only used if its inputs, taken before it began, are still the same afterwards.
"""

from collections.abc import Callable, Hashable, Sequence
from contextlib import suppress
from typing import Any, Final, TypeVar

from barnabas.coordinator.runtime.outcome import CoordinatorRecord, EncodedRecord, Outcome
from barnabas.coordinator.runtime.state_size import count_entries
from barnabas.timing.steps import Steps, in_thread_alone

T = TypeVar("T")

RUN_SIZE: Final = 10_000
"""The work of one run, in units of about a microsecond."""

THREAD_SIZE: Final = 60_000

REPEATS_MAX: Final = 8
"""How many long calculations of one request are paced again when their inputs have changed."""

_FAILED: Final = object()


class _AbandonedError(Exception):
    def __init__(self, records: Sequence[CoordinatorRecord] = ()) -> None:
        self.records = records


class Pacer:
    """The results that one request has calculated so far. Outside `run`, it never abandons an operation.

    Attributes:
        size: of the calculations so far, which is in proportion to the memory that their results take.
        skips_assignment: an earlier run found no target assignment ready. One that has become ready since
            could make the request's batch too large.
    """

    __slots__ = (
        "_left",
        "_records_size",
        "_repeats",
        "_results",
        "_runs",
        "_spent",
        "size",
        "skips_assignment",
    )

    def __init__(self) -> None:
        self._results: dict[Hashable, tuple[object, Any]] = {}
        self._left: tuple[Hashable, object, Callable[[], object]] | None = None
        self._runs = self._repeats = self._spent = self._records_size = self.size = 0
        self.skips_assignment = False

    def run(self, operation: Callable[..., Outcome[T]], *arguments: object) -> Outcome[Any]:
        """Return the operation's outcome. If its response is this pacer, call `catch_up` and run it again."""
        self._runs += 1
        self._spent = self._records_size = 0
        try:
            return operation(*arguments)
        except _AbandonedError as abandoned:
            return Outcome(records=abandoned.records, response=self)

    def catch_up(self) -> Steps[None]:
        """Make the calculation that the last run left to a worker thread, if any."""
        if self._left is None:
            return
        (name, inputs, calculate), self._left = self._left, None

        def attempt() -> tuple[object, Any]:
            with suppress(Exception):  # the next run repeats it, and so raises the error if it is real
                return inputs, calculate()
            return _FAILED, None

        self._results[name] = yield from in_thread_alone(attempt)

    def once(self, name: Hashable, size: int, inputs: object, calculate: Callable[[], T]) -> T:
        """Return what `calculate` returns now, or returned earlier for equal `inputs`.

        The first run leaves out what does not fit, because it is not yet among its API's long requests. A
        later one makes at least one calculation. Repeating a calculation for other inputs is free if it is
        short, or after REPEATS_MAX long ones, so that a busy group cannot keep a request from finishing.

        Args:
            inputs: must differ whenever the state that `calculate` reads has changed.
        """
        known = self._results.get(name)
        if known is not None and known[0] == inputs:
            result: T = known[1]
            return result
        if known is None or (size > RUN_SIZE and self._repeats < REPEATS_MAX):
            is_left = self._runs > 0 and size > THREAD_SIZE
            if not is_left:
                self._spend(size)
            self.size += size if known is None else 0
            self._repeats += known is not None
            if is_left:
                self._left = name, inputs, calculate
                raise _AbandonedError
        result = calculate()
        self._results[name] = inputs, result
        return result

    def would_stall(self, size: int) -> bool:
        """Return whether `once` would repeat so long a calculation on the event loop. Skip it if possible."""
        return size > THREAD_SIZE and self._repeats >= REPEATS_MAX

    def record(
        self, name: Hashable, size: int, make: Callable[..., CoordinatorRecord], *inputs: object
    ) -> CoordinatorRecord:
        """Return `make(*inputs)`, a record for this run's batch. A large one is also encoded ahead."""
        self._records_size += size
        if size > RUN_SIZE:
            return self.once(name, size, inputs, lambda: encoded_ahead(make(*inputs)))
        return self.once(name, size, inputs, lambda: make(*inputs))

    def finish(self) -> None:
        """Abandon the run if the append of its records needs a run of its own. If not, it is the last."""
        if self._records_size and "append" not in self._results:
            self._spend(self._records_size)
            self._results["append"] = None, None

    def write_first(self, records: Sequence[CoordinatorRecord]) -> None:
        """End the run by appending `records`, if they are large. They must be valid without the rest."""
        if self._runs and self._records_size > RUN_SIZE and "first" not in self._results:
            self._spend(self._records_size)
            self._results["first"] = None, None
            raise _AbandonedError(records)

    def _spend(self, size: int) -> None:
        must_proceed = self._runs > 1 and not self._spent
        if self._runs and self._spent + size > RUN_SIZE and size and not must_proceed:
            raise _AbandonedError
        self._spent += size


def encoded_ahead(record: CoordinatorRecord) -> EncodedRecord:
    key, value, version = record.key, record.value, record.value_version
    assert value is not None
    return EncodedRecord(key, value, version, encoded=value.encode(version), entries=count_entries(value))
