"""Calls a replacement for `FetchReader.read` that was written before that took `attempt` and `trace`."""

from collections.abc import Callable
from inspect import Parameter, signature
from typing import Any


def with_current_keywords(reader: Any, read: Callable[..., Any]) -> Callable[..., Any]:
    """Return `read` if it takes those keywords. Otherwise they reach the original through the reader."""
    parameters = signature(read).parameters
    if "attempt" in parameters or any(one.kind is Parameter.VAR_KEYWORD for one in parameters.values()):
        return read

    def call(*arguments: Any, attempt: Any = None, trace: Any = None, **keywords: Any) -> Any:
        before, reader.withheld = reader.withheld, (attempt, trace)
        try:
            return read(*arguments, **keywords)
        finally:
            reader.withheld = before

    return call
