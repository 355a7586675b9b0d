"""A quicker `dataclasses.replace` for the immutable members and transactions that most requests copy.

It fills the copy's slots directly, so the class must have slots and no `__post_init__`.
"""

from collections.abc import Callable
from dataclasses import fields
from functools import cache
from typing import TYPE_CHECKING, Any

__all__ = ["replace"]


@cache
def _setters(kind: Any) -> tuple[tuple[str, Callable[[Any, Any], None]], ...]:
    assert not hasattr(kind, "__post_init__")
    return tuple((field.name, getattr(kind, field.name).__set__) for field in fields(kind))


if TYPE_CHECKING:
    from dataclasses import replace  # for which mypy checks the names and types of the changes
else:

    def replace(original: Any, /, **changes: Any) -> Any:
        """Return a copy with some fields changed; raise TypeError for an unknown field."""
        kind = type(original)
        copy = object.__new__(kind)
        for name, set_field in _setters(kind):
            set_field(copy, changes.pop(name) if name in changes else getattr(original, name))
        if changes:
            raise TypeError(f"{kind.__name__} has no field {next(iter(changes))}")
        return copy
