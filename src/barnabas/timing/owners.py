"""Protocols for the owner of a waiting request.

Any hashable object can be an owner. In the broker it is the client's connection, which implements these
protocols.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Protocol, runtime_checkable


@runtime_checkable
class Disconnecting(Protocol):
    """A request's owner, such as a connection, that may close while the request waits."""

    @property
    def is_open(self) -> bool: ...


@runtime_checkable
class AwaitingResponses(Protocol):
    """A client connection, which is closed if an internal error leaves its request without a response."""

    requests_in_flight: int

    def close(self, reason: str, /) -> None: ...


@runtime_checkable
class HalfClosing(Protocol):
    """A request's owner whose peer may stop sending and still read."""

    def outlive_peer(self) -> None: ...

    def end_with_peer(self) -> None: ...


def is_gone(owner: object) -> bool:
    """Return whether a request's owner, usually its connection, has closed."""
    return isinstance(owner, Disconnecting) and not owner.is_open


def outlive_peer(owner: object) -> Callable[[], None] | None:
    """Keep a request alive if the peer half-closes; return the undo function, or None if unsupported."""
    if not isinstance(owner, HalfClosing):
        return None
    owner.outlive_peer()
    return owner.end_with_peer


def close_if_waiting(owner: object) -> None:
    """Close a connection that an internal error left waiting for a response, so that the client retries."""
    if isinstance(owner, AwaitingResponses) and owner.requests_in_flight:
        owner.close("an internal error left a request without a response")


@contextmanager
def closing_on_error(owner: object) -> Iterator[None]:
    """If the block raises, close the owner's connection if it awaits a response, and re-raise.

    For work that continues a request after a wait, when the dispatcher can no longer respond for it.
    """
    try:
        yield
    except Exception:
        close_if_waiting(owner)
        raise
