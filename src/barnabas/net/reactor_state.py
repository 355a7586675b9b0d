"""The lifecycle and counters of the event loop."""

from dataclasses import dataclass
from enum import Enum, auto

from barnabas.net.listener import ListenerStatistics


class ReactorState(Enum):
    RUNNING = auto()
    STOPPING = auto()
    """Listeners are closed, and each connection closes after its last response."""
    STOPPED = auto()


TRANSITIONS = {
    ReactorState.RUNNING: frozenset((ReactorState.STOPPING,)),
    ReactorState.STOPPING: frozenset((ReactorState.STOPPED,)),
    ReactorState.STOPPED: frozenset[ReactorState](),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class ReactorStatistics:
    """The counters of a loop.

    Attributes:
        turns: loop iterations.
        frame_memory_bytes: pooled for large requests.
        refused_per_ip: connections refused for max.connections.per.ip.
        closed_idle: connections closed for connections.max.idle.ms.
        accept_failures: accepts that failed for lack of a descriptor or memory.
    """

    state: ReactorState
    turns: int
    events: int
    calls_waiting: int
    connections: int
    frame_memory_bytes: int
    refused_per_ip: int
    closed_idle: int
    accept_failures: int
    listeners: tuple[ListenerStatistics, ...]
