"""Polls sockets with epoll, or else with `selectors` (kqueue on macOS) behind the same interface."""

import os
import select
import selectors
import socket
from contextlib import suppress
from typing import Final, Protocol

from barnabas.system import features

# Linux's values, so that epoll's events need no translation.
EPOLLIN: Final = 0x1
EPOLLOUT: Final = 0x4
EPOLLERR: Final = 0x8
EPOLLHUP: Final = 0x10
EPOLLRDHUP: Final = 0x2000
EPOLLONESHOT: Final = 0x4000_0000


class Poller(Protocol):
    """The level-triggered part of `select.epoll`."""

    def register(self, fd: int, interest: int, /) -> None: ...

    def modify(self, fd: int, interest: int, /) -> None: ...

    def unregister(self, fd: int, /) -> None: ...

    def poll(self, timeout_s: float, events_max: int, /) -> list[tuple[int, int]]:
        """Return descriptors with their events. A negative timeout waits indefinitely."""

    def close(self) -> None: ...


def make_poller() -> Poller:
    return select.epoll() if features.HAS_EPOLL else SelectorPoller()


class SelectorPoller:
    """A Poller built on `selectors`, for systems without epoll.

    Selectors have no event for a closed peer, so EPOLLRDHUP is found by peeking. A close that follows unread
    bytes is noticed only when reading resumes.
    """

    def __init__(self) -> None:
        self._selector = selectors.DefaultSelector()
        self._last_fd = -1

    def register(self, fd: int, interest: int, /) -> None:
        read = selectors.EVENT_READ if interest & (EPOLLIN | EPOLLRDHUP) else 0
        write = selectors.EVENT_WRITE if interest & EPOLLOUT else 0
        if read or write:
            self._selector.register(fd, read | write, interest)

    def modify(self, fd: int, interest: int, /) -> None:
        self.unregister(fd)
        self.register(fd, interest)

    def unregister(self, fd: int, /) -> None:
        with suppress(KeyError):  # an empty interest is not registered
            self._selector.unregister(fd)

    def poll(self, timeout_s: float, events_max: int, /) -> list[tuple[int, int]]:
        masks: dict[int, int] = {}  # kqueue reports reading and writing separately
        for key, ready in self._selector.select(None if timeout_s < 0 else timeout_s):
            mask = EPOLLOUT if ready & selectors.EVENT_WRITE else 0
            if ready & selectors.EVENT_READ:
                mask |= EPOLLIN if key.data & EPOLLIN else self._peek(key.fd, key.data)
            if mask:
                masks[key.fd] = masks.get(key.fd, 0) | mask
        events = list(masks.items())
        if len(events) > events_max:  # round robin, so that no descriptor starves
            events.sort(key=lambda event: (event[0] <= self._last_fd, event[0]))
            del events[events_max:]
            self._last_fd = events[-1][0]
        return events

    def close(self) -> None:
        self._selector.close()

    def _peek(self, fd: int, interest: int) -> int:
        try:
            borrowed = socket.socket(fileno=fd)
            try:
                borrowed.setblocking(False)
                if not borrowed.recv(1, socket.MSG_PEEK):
                    return EPOLLRDHUP
            finally:
                borrowed.detach()
        except BlockingIOError:
            return 0
        except OSError:
            return EPOLLERR
        self.modify(fd, interest & ~EPOLLRDHUP)  # or the unread bytes would make the loop spin
        return 0


class Wakeup:
    """A descriptor that another thread makes readable: an eventfd, or else a pipe."""

    _ONE = (1).to_bytes(8, "little")

    def __init__(self) -> None:
        if features.HAS_EVENTFD:
            self.fd = self._write_fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        else:
            self.fd, self._write_fd = os.pipe()
            os.set_blocking(self.fd, False)
            os.set_blocking(self._write_fd, False)

    def set(self) -> None:
        """Make it readable, unless it is closed."""
        if self.fd >= 0:
            with suppress(BlockingIOError):
                os.write(self._write_fd, self._ONE)

    def clear(self) -> None:
        """Consume pending wakeups; call only when it is readable."""
        os.read(self.fd, 4096)

    def close(self) -> None:
        fd, self.fd = self.fd, -1
        os.close(fd)
        if self._write_fd != fd:
            os.close(self._write_fd)
