"""The released `FetchReader`, whose `read` took `attempt` and `trace`, and could be replaced by a program.

The broker passes both in `FetchParams`. A replacement is adapted when it is assigned or inherited, so that it
gets them as keywords if it knows those. Otherwise they reach the original `read` through `withheld`.
"""

from abc import ABCMeta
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


def _adapted(replacement: Any) -> Callable[..., Any]:
    def read(self: Any, params: Any, *arguments: Any, **keywords: Any) -> Any:
        carried = self.withheld or (params.attempt, params.trace)
        given = {name: value for name, value in zip(("attempt", "trace"), carried, strict=True) if value}
        bound = replacement.__get__(self, type(self)) if hasattr(replacement, "__get__") else replacement
        return with_current_keywords(self, bound)(params, *arguments, **given | keywords)

    vars(read)["is_adapted"] = True
    return read


class _AdaptsRead(ABCMeta):
    def __init__(cls, name: str, bases: tuple[type, ...], members: dict[str, Any], **options: Any) -> None:
        super().__init__(name, bases, members, **options)
        if "read" in members:
            cls.read = members["read"]

    def __setattr__(cls, name: str, value: Any) -> None:
        if name == "read" and getattr(value, "is_adapted", None) is not True:
            value = _adapted(value)
        super().__setattr__(name, value)


def with_released_members(current: Any) -> type:
    """Return the subclass of today's `FetchReader` that takes its name."""
    plain_read = current.read

    class FetchReader(current, metaclass=_AdaptsRead):  # type: ignore[misc]
        __slots__ = ("withheld",)
        __module__, __qualname__, __doc__ = current.__module__, current.__qualname__, current.__doc__

        def __new__(cls, *_arguments: Any, **_keywords: Any) -> Any:
            reader = super().__new__(cls)
            reader.withheld = None
            return reader

        def read(
            self,
            params: Any,
            requests: Any,
            *,
            is_first: bool,
            attempt: Any = None,
            counted: bool = True,
            records_bytes: int = 0,
            trace: Any = None,
        ) -> Any:
            before = params.attempt, params.trace
            if attempt is None and self.withheld:
                attempt, trace = self.withheld
            if attempt or trace:
                params.attempt, params.trace = attempt or params.attempt, trace or params.trace
            try:
                return plain_read(
                    self, params, requests, is_first=is_first, counted=counted, records_bytes=records_bytes
                )
            finally:
                params.attempt, params.trace = before

        vars(read)["is_adapted"] = True

        @property
        def current_read(self) -> Callable[..., Any]:
            return with_current_keywords(self, self.read)

    return FetchReader
