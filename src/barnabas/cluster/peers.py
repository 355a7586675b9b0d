"""Requests to other brokers, on the inter-broker listener."""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from operator import attrgetter
from typing import Final

from barnabas.cluster.channel import Address, Channel, Connector, OnResponse
from barnabas.metadata.image import MetadataDelta, MetadataImage
from barnabas.protocol.structures import Message

CHANNELS_PER_API_MAX: Final = 8
"""A broker serves one request of a connection at a time, and these requests wait for replication."""


class Peers:
    """A pool of connections for each broker and API. Requests can overtake each other."""

    def __init__(self, connector: Connector, image: MetadataImage, *, node_id: int, timeout_ms: int) -> None:
        self.connector = connector
        self._image = image
        self._client_id = f"broker-{node_id}"
        self._timeout_ms = timeout_ms
        self._pools: dict[tuple[int, int | None], list[Channel]] = defaultdict(list)

    def address(self, broker_id: int) -> Address | None:
        """Return where a broker is reached; None if it is unknown or lacks the inter-broker listener."""
        broker = self._image.brokers.get(broker_id)
        for endpoint in broker.endpoints if broker else ():
            if endpoint.name == self.connector.listener:
                return endpoint.host, endpoint.port
        return None

    def send(self, broker_id: int, request: Message, on_response: OnResponse) -> None:
        """Send a request once. `on_response` is called after this returns, with None on failure."""
        address = self.address(broker_id)
        if address is None:
            self.connector.call_later(0, partial(on_response, None))
            return
        pool = self._pools[broker_id, request.api_key]
        if len(pool) < CHANNELS_PER_API_MAX and all(channel.in_flight for channel in pool):
            pool.append(Channel(self.connector, self._client_id))
        min(pool, key=attrgetter("in_flight")).send(address, request, on_response, self._timeout_ms)

    def metadata_changed(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Fail the requests in flight to fenced or removed brokers: their partitions have new leaders."""
        gone = {one for one in delta.brokers_changed if one not in image.brokers or image.brokers[one].fenced}
        for key in [key for key in self._pools if key[0] in gone]:
            for channel in self._pools.pop(key):
                channel.reset("the broker was fenced")

    def close(self) -> None:
        while self._pools:
            for channel in self._pools.popitem()[1]:
                channel.close()
