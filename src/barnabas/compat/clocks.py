"""Plain clocks, for the parts that now take a Timeline."""

from functools import partial
from typing import Any

from barnabas.base.clock import Clock
from barnabas.base.timeline import Timeline


def timeline_of(clock: Clock) -> Timeline:
    return clock if isinstance(clock, Timeline) else Timeline(clock)


class WithoutSteps:
    """A clock with the methods of a Timeline that remembers no step."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock

    def __getattr__(self, name: str) -> Any:
        if hasattr(self._clock, name):
            return getattr(self._clock, name)
        found = getattr(Timeline(self._clock), name)
        return partial(self._call, name) if callable(found) else found

    def _call(self, name: str, *arguments: Any, **keywords: Any) -> Any:
        return getattr(Timeline(self._clock), name)(*arguments, **keywords)
