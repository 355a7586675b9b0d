"""Tells the user of `consume` when an open transaction keeps records from being shown."""

import time
from collections.abc import Mapping
from typing import Final

from barnabas.cli.output import print_warning
from barnabas.cli.progress import Progress
from barnabas.client.selection import held_back_text

_USUAL_S: Final = 3.0
"""A healthy producer's transactions end sooner."""


class HeldBack:
    """Warns once of each transaction."""

    def __init__(self, topic: str, progress: Progress) -> None:
        self._topic, self._progress = topic, progress
        self._since_s: dict[tuple[int, int], float] = {}  # by partition and last stable offset
        self._reported: dict[int, int] = {}

    def watch(self, held: Mapping[int, range]) -> None:
        """Report the partitions whose last stable offset has not moved for a while."""
        now_s = time.monotonic()
        places = ((partition, offsets.start) for partition, offsets in held.items())
        self._since_s = {place: self._since_s.get(place, now_s) for place in places}
        stuck = (place[0] for place, since_s in self._since_s.items() if now_s - since_s >= _USUAL_S)
        self.report({partition: held[partition] for partition in stuck})

    def report(self, held: Mapping[int, range]) -> None:
        for partition, offsets in sorted(held.items()):
            if self._reported.get(partition) != offsets.start:
                self._reported[partition] = offsets.start
                self._progress.clear()
                text = held_back_text(self._topic, partition, offsets)
                print_warning(f"{text}; see `barnabas transactions list --state ongoing`")
