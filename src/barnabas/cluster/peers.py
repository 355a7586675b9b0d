"""Requests to other brokers, on the inter-broker listener.

Most requests between brokers carry no cluster id, and an address can pass to a broker of another cluster. So
each new connection first asks for the cluster id (R31).
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from operator import attrgetter
from typing import Final

from barnabas.client.address import address_text
from barnabas.client.errors import ClientError
from barnabas.cluster.channel import Address, Channel, Confirmation, Connector, OnResponse
from barnabas.metadata.image import MetadataDelta, MetadataImage
from barnabas.protocol import messages as m
from barnabas.protocol.structures import Message

_log = logging.getLogger(__name__)

CHANNELS_PER_API_MAX: Final = 8
"""A broker serves one request of a connection at a time, and these requests wait for replication."""


class Peers:
    """A pool of connections for each broker and API. Requests can overtake each other.

    Args:
        cluster_id: returns this broker's cluster id.
    """

    def __init__(
        self,
        connector: Connector,
        image: MetadataImage,
        *,
        node_id: int,
        timeout_ms: int,
        cluster_id: Callable[[], str | None],
    ) -> None:
        self.connector = replace(connector, confirm=partial(self._confirm_cluster, cluster_id))
        self._foreign_addresses: set[Address] = set()
        self._image = image
        self._client_id = f"broker-{node_id}"
        self._timeout_ms = timeout_ms
        self._pools: dict[tuple[int, int | None], list[Channel]] = defaultdict(list)

    def _confirm_cluster(self, cluster_id: Callable[[], str | None], address: Address) -> Confirmation:
        response = yield m.MetadataRequest(topics=[])
        if response.cluster_id == cluster_id():
            self._foreign_addresses.discard(address)
            return
        why = f"{address_text(*address)} belongs to cluster {response.cluster_id}, not to {cluster_id()}"
        if address not in self._foreign_addresses:
            self._foreign_addresses.add(address)
            _log.warning("%s, so nothing is sent there; check the brokers' advertised.listeners", why)
        raise ClientError(why)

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
