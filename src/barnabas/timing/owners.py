"""The owner of a request that waits.

Any hashable object can be an owner. In the broker it is the client's connection, which implements these
protocols.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Protocol, runtime_checkable


@runtime_checkable
class Disconnecting(Protocol):
    """An owner that can go away during a wait."""

    @property
    def is_open(self) -> bool: ...


@runtime_checkable
class AwaitingResponses(Protocol):
    """An owner that waits until each request has a response or it is closed."""

    requests_in_flight: int

    def close(self, reason: str, /) -> None: ...


@runtime_checkable
class HalfClosing(Protocol):
    """An owner whose peer may stop sending and still wait for its response."""

    def outlive_peer(self) -> None: ...

    def end_with_peer(self) -> None: ...


def is_gone(owner: object) -> bool:
    """Return whether the owner can no longer receive a response."""
    return isinstance(owner, Disconnecting) and not owner.is_open


def outlive_peer(owner: object) -> Callable[[], None] | None:
    """Let the owner's request survive a half-close, and return the function that undoes this."""
    if not isinstance(owner, HalfClosing):
        return None
    owner.outlive_peer()
    return owner.end_with_peer


def close_if_waiting(owner: object) -> None:
    """Close an owner whose request an internal error has left without a response, so that it retries."""
    if isinstance(owner, AwaitingResponses) and owner.requests_in_flight:
        owner.close("an internal error left a request without a response")


@contextmanager
def closing_on_error(owner: object) -> Iterator[None]:
    """Guard work that continues a request after a wait, when the dispatcher can no longer respond for it."""
    try:
        yield
    except Exception:
        close_if_waiting(owner)
        raise
