"""Tracks the active controller, and retries requests through a failover.

The metadata observer always has a fetch in flight, so it alone searches for the active controller.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ErrorCode
from barnabas.cluster.channel import Address, Channel, Connector, OnResponse
from barnabas.protocol.structures import Message

RETRY_MS: Final = 100


class Quorum:
    """The connections to a cluster's controllers.

    Args:
        timeout_ms: the default for `send`, including its retries.

    Attributes:
        address: of the controller that is believed to be active.
        voters: the addresses known by node id.
    """

    def __init__(
        self,
        connector: Connector,
        clock: Clock,
        bootstrap: Sequence[Address],
        *,
        node_id: int,
        timeout_ms: int,
    ) -> None:
        self.connector = connector
        self.address = bootstrap[0]
        self.voters: dict[int, Address] = {}
        self.clock = clock
        self._bootstrap = bootstrap
        self._node_id = node_id
        self._timeout_ms = timeout_ms
        self._rotations = 0
        self._channels: dict[str, Channel] = {}

    def channel(self, purpose: str) -> Channel:
        """Return the controller connection for `purpose`. Each has its own, so none waits behind another."""
        if purpose not in self._channels:
            self._channels[purpose] = Channel(self.connector, f"broker-{self._node_id}-{purpose}")
        return self._channels[purpose]

    def switch_to(self, address: Address) -> None:
        """Send to this controller from now on. Requests in flight to another one fail, and `send` retries."""
        if address != self.address:
            self.address = address
            for channel in self._channels.values():
                channel.reset("the active controller changed")

    def rotate(self) -> None:
        """Try the next known controller."""
        known = list(dict.fromkeys([*self._bootstrap, *self.voters.values()]))
        self._rotations += 1
        self.switch_to(known[self._rotations % len(known)])

    def send(
        self, purpose: str, request: Message, on_response: OnResponse, timeout_ms: int | None = None
    ) -> None:
        """Send to the active controller, with retries; `on_response` gets None if the timeout passes."""
        deadline_ms = self.clock.monotonic_ms() + (timeout_ms or self._timeout_ms)

        def attempt() -> None:
            left_ms = deadline_ms - self.clock.monotonic_ms()
            if left_ms > 0:
                self.channel(purpose).send(self.address, request, received, left_ms)
            else:
                on_response(None)

        def received(response: Any) -> None:
            if response is None or getattr(response, "error_code", 0) == ErrorCode.NOT_CONTROLLER:
                self.retry(attempt)
            else:
                on_response(response)

        attempt()

    def retry(self, attempt: Callable[[], None]) -> None:
        self.connector.call_later(RETRY_MS, attempt)

    def close(self) -> None:
        for channel in self._channels.values():
            channel.close()
