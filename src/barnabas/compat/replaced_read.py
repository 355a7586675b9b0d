"""The released `FetchReader.read`, which a program may call or replace.

The broker calls `read_partitions`. If a program has replaced `read`, that call goes through the replacement.
One that was written before `read` took `attempt` and `trace` does not get them, so `withheld` carries them.
"""

from collections.abc import Callable
from functools import wraps
from inspect import Parameter, signature
from typing import Any

_WITHHELD: dict[int, Any] = {}
"""The value of `withheld` by the id of its reader, unless it is None."""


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


def _withhold(reader: object, value: object) -> None:
    _WITHHELD.pop(id(reader), None)
    if value is not None:
        _WITHHELD[id(reader)] = value


def with_released_members(reader_type: Any) -> type:
    """Give `FetchReader` its released `read`, `current_read` and `withheld`."""
    plain = reader_type.read_partitions

    @wraps(plain)
    def read(self: Any, params: Any, requests: Any, **keywords: Any) -> Any:
        if keywords.get("attempt") is None and self.withheld:
            keywords["attempt"], keywords["trace"] = self.withheld
        return plain(self, params, requests, **keywords)

    @wraps(plain)
    def read_partitions(self: Any, params: Any, requests: Any, **keywords: Any) -> Any:
        if getattr(self.read, "__func__", None) is read and type(self).current_read is current_read:
            return plain(self, params, requests, **keywords)
        return self.current_read(params, requests, **keywords)

    current_read = property(lambda self: with_current_keywords(self, self.read))
    read.__name__, read.__qualname__ = "read", f"{reader_type.__qualname__}.read"
    reader_type.read, reader_type.read_partitions = read, read_partitions
    reader_type.current_read = current_read
    reader_type.withheld = property(lambda self: _WITHHELD.get(id(self)), _withhold)
    return reader_type  # type: ignore[no-any-return]
