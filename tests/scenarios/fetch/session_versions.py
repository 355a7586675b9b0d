"""The Fetch versions in which session scenarios are played.

They are four: the first with sessions, the last with names, the first with ids and the last.
"""

from collections.abc import Callable

from tests.scenarios.fetch.client import ScenarioClient
from tests.scenarios.fetch.reading import Scenario

VERSIONS = (7, 12, 13, 18)

InVersion = Callable[[ScenarioClient, int], None]


class SessionScenarios:
    """Collects functions as scenarios, named after the function."""

    def __init__(self) -> None:
        self.by_name: dict[str, Scenario] = {}

    def in_all(self, play: InVersion) -> InVersion:
        """Play it in all four versions."""
        return self.in_versions(*VERSIONS)(play)

    def in_versions(self, *versions: int) -> Callable[[InVersion], InVersion]:
        """Play it in these versions, one after the other."""

        def add(play: InVersion) -> InVersion:
            def ask(client: ScenarioClient) -> None:
                for version in versions:
                    play(client, version)

            self.by_name["session: " + play.__name__.replace("_", " ")] = ask
            return play

        return add
