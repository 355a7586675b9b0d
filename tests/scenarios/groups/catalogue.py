"""Registers functions as scenarios, played in some or all steps."""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from tests.scenarios.groups.client import LAST_STEP, ScenarioClient

Play = Callable[[ScenarioClient], None]

ALL = tuple(range(LAST_STEP + 1))
STATIC = tuple(range(5, LAST_STEP + 1))
"""Steps whose JoinGroup version has an instance id."""
LAST = (LAST_STEP,)


class Scenario(NamedTuple):
    """A function to play, and the steps to play it in."""

    play: Play
    steps: tuple[int, ...]


class Scenarios:
    """Collects functions as scenarios, named after the function.

    Args:
        topic: what all of them are about.
    """

    def __init__(self, topic: str) -> None:
        self.by_name: dict[str, Scenario] = {}
        self._topic = topic

    def in_steps(self, steps: Iterable[int]) -> Callable[[Play], Play]:
        """Play the function once in each of these steps."""

        def add(play: Play) -> Play:
            name = f"{self._topic}: {play.__name__.strip('_').replace('_', ' ')}"
            assert name not in self.by_name, name
            self.by_name[name] = Scenario(play, tuple(steps))
            return play

        return add

    def add(self, name: str, steps: Iterable[int], play: Play) -> None:
        """Add one that is made of a shorter description."""
        assert name not in self.by_name, name
        self.by_name[f"{self._topic}: {name}"] = Scenario(play, tuple(steps))
