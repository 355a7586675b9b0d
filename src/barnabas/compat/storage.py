"""Released functions of `storage`, expressed with today's. Only the alias table leads here."""

from collections.abc import Callable
from typing import Any

from barnabas.storage.producer_state.replay import replay_in_steps
from barnabas.storage.producer_state.states import ProducerStates
from barnabas.storage.segments import Segments


def replay_some(producers: ProducerStates, segments: Segments, end_offset: int) -> bool:
    """Run one step of `replay_in_steps` and return whether batches may be left."""
    return any(True for _ in replay_in_steps(producers, segments, end_offset))


class LogCheckpoints:
    """Members lent to the class of this name."""

    def write_some_epochs(self: Any, has_time: Callable[[], bool]) -> bool:
        """Continue `write_epochs` while `has_time`, and return whether all are written."""
        steps = vars(self).pop("_epoch_writes", None) or self.write_epochs()
        if all(has_time() for _ in steps):
            return True
        self._epoch_writes = steps
        return False
