"""The `attempt` and `trace` keywords of `FetchReader.read`, and the members that served its replacements.

The broker now passes both in `FetchParams`, so a replacement of any age gets arguments that it knows.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import update_wrapper
from inspect import Parameter, signature
from types import FrameType
from typing import Any

from barnabas.replica.fetch import FetchParams

_ASSIGNED: dict[int, Any] = {}
"""What a program has assigned to `withheld`, by the id of its reader."""


@contextmanager
def _carrying(params: FetchParams, attempt: Any, trace: Any) -> Iterator[None]:
    before = params.attempt, params.trace
    params.attempt, params.trace = attempt or params.attempt, trace or params.trace
    try:
        yield
    finally:
        params.attempt, params.trace = before


def with_released_keywords(read: Callable[..., Any]) -> Callable[..., Any]:
    def call(
        self: Any,
        params: FetchParams,
        requests: Any,
        *,
        is_first: bool,
        attempt: Any = None,
        counted: bool = True,
        records_bytes: int = 0,
        trace: Any = None,
    ) -> Any:
        if params.attempt is None and attempt is None:  # a replacement may have made its own parameters
            attempt, trace = self.withheld or (None, trace)
        if attempt is None and trace is None:
            return read(
                self, params, requests, is_first=is_first, counted=counted, records_bytes=records_bytes
            )
        with _carrying(params, attempt, trace):
            return read(
                self, params, requests, is_first=is_first, counted=counted, records_bytes=records_bytes
            )

    update_wrapper(call, read)
    del vars(call)["__wrapped__"]  # so that it shows the released signature
    return call


def with_current_keywords(reader: Any, read: Callable[..., Any]) -> Callable[..., Any]:  # noqa: ARG001
    """Return `read` if it takes those keywords. Otherwise they reach the original through the parameters."""
    parameters = signature(read).parameters
    if "attempt" in parameters or any(one.kind is Parameter.VAR_KEYWORD for one in parameters.values()):
        return read

    def call(params: Any, *arguments: Any, attempt: Any = None, trace: Any = None, **keywords: Any) -> Any:
        with _carrying(params, attempt, trace):
            return read(params, *arguments, **keywords)

    return call


class FetchReader:
    @property
    def current_read(self: Any) -> Callable[..., Any]:
        return with_current_keywords(self, self.read)

    @property
    def withheld(self) -> Any:
        """The attempt and trace of the read in progress. The broker's callers of `read` hold its `params`."""
        frame: FrameType | None = sys._getframe()
        while frame and id(self) not in _ASSIGNED:
            if frame.f_globals.get("__name__", "").startswith("barnabas."):
                params = frame.f_locals.get("params")
                if isinstance(params, FetchParams) and params.attempt:
                    return params.attempt, params.trace
            frame = frame.f_back
        return _ASSIGNED.get(id(self))

    @withheld.setter
    def withheld(self, value: Any) -> None:
        _ASSIGNED.pop(id(self), None)
        if value is not None:
            _ASSIGNED[id(self)] = value
