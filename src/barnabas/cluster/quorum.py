"""Tracks the active controller, and retries requests through a failover.

The metadata observer always has a fetch in flight, so it alone searches for the active controller. During
that search, `Quorum.address` can belong to a standby controller, to a deposed one or to another cluster. Most
requests carry neither a cluster id nor an epoch, so they are sent only on a connection that has shown that it
leads this cluster's quorum in the newest known epoch (R30).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import METADATA_TOPIC_ID
from barnabas.client.address import address_text
from barnabas.client.errors import ClientError
from barnabas.cluster.channel import Address, Channel, Confirmation, Connector, OnResponse
from barnabas.metadata.metadata_log import TOPIC
from barnabas.protocol import messages as m
from barnabas.protocol.structures import Message

RETRY_MS: Final = 100
METADATA: Final = "metadata"
"""The purpose of the observer's connection, which is the only one that need not reach the leader."""

_PATIENCE_MS: Final = 5000
"""For how long a search waits for an election among the controllers that respond, before it tries others."""

_BEYOND_ANY_LOG: Final = 2**62
"""A leader responds to a Fetch at this offset at once, without records."""


class Quorum:
    """The connections to a cluster's controllers.

    Args:
        timeout_ms: the default for `send`, including its retries.

    Attributes:
        address: of the controller that is believed to be active.
        voters: the advertised addresses by node id. They can include former voters.
        configured: those of `controller.quorum.voters`. Behind NAT, only they may be reachable.
        cluster_id: None until a broker with empty directories has learnt it.
        epoch: the newest quorum epoch that a controller of this cluster has reported.
        refusals: how many connections in a row have reached a node at `address` that is not the leader.
        offered_versions: the last known leader's oldest and newest version, by API key.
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
        self.configured: dict[int, Address] = {}
        self.cluster_id: str | None = None
        self.epoch = self.refusals = 0
        self.offered_versions: dict[int, tuple[int, int]] = {}
        self.clock = clock
        self._bootstrap = bootstrap
        self._node_id = node_id
        self._timeout_ms = timeout_ms
        self._responded: set[Address] = set()  # as a controller of this cluster
        self._silent: set[Address] = set()  # in this search
        self._visited: set[Address] = set()  # in this round of the search
        self._named: tuple[int, Address] | None = None  # the last epoch and leader that the search heard of
        self._searching_since_ms: int | None = None
        self._reached_epoch = -1  # of the last leader that was found
        self._channels: dict[str, Channel] = {}

    def channel(self, purpose: str) -> Channel:
        """Return the controller connection for `purpose`. Each has its own, so none waits behind another."""
        if purpose not in self._channels:
            connector = self.connector
            if purpose != METADATA:
                connector = replace(connector, confirm=self._confirm_leader)
            self._channels[purpose] = Channel(connector, f"broker-{self._node_id}-{purpose}")
        return self._channels[purpose]

    def _confirm_leader(self, address: Address) -> Confirmation:
        """Send a metadata fetch, which succeeds only at the leader of this cluster id and epoch."""
        partition = m.FetchRequestFetchPartition(
            current_leader_epoch=self.epoch, fetch_offset=_BEYOND_ANY_LOG, last_fetched_epoch=self.epoch
        )
        topic = m.FetchRequestFetchTopic(topic=TOPIC, topic_id=METADATA_TOPIC_ID, partitions=[partition])
        response = yield m.FetchRequest(cluster_id=self.cluster_id, topics=[topic])
        errors = [one.error_code for topic in response.responses for one in topic.partitions]
        if response.error_code or errors != [ErrorCode.NONE]:
            self.refusals += 1
            raise ClientError(f"{address_text(*address)} is not the active controller")
        self.refusals = 0

    def note_epoch(self, epoch: int) -> None:
        """If this epoch is newer, drop the connections that were confirmed before it. `send` retries."""
        if epoch > self.epoch:
            self.epoch, self.refusals = epoch, 0
            for purpose, channel in self._channels.items():
                if purpose != METADATA:
                    channel.reset("the quorum has a newer epoch")

    def known_addresses(self) -> list[Address]:
        return list(dict.fromkeys([*self._bootstrap, *self.voters.values()]))

    def switch_to(self, address: Address) -> None:
        """Send to this controller from now on. Requests in flight to another one fail, and `send` retries."""
        if address != self.address:
            self.address, self.refusals = address, 0
            for channel in self._channels.values():
                channel.reset("the active controller changed")

    def address_of(self, node_id: int) -> Address | None:
        """Return a voter's configured address, or the advertised one if that has a better chance."""
        configured, advertised = self.configured.get(node_id), self.voters.get(node_id)
        has_moved = advertised in self._responded and configured not in self._responded
        return advertised if configured is None or configured in self._silent or has_moved else configured

    def is_majority(self, addresses: set[Address]) -> bool:
        """Whether these are the addresses of most voters. If none is known, each address counts."""
        if not self.voters:
            return 2 * len(addresses.intersection(self._bootstrap)) > len(self.known_addresses())
        found = [
            one for one, address in self.voters.items() if {address, self.configured.get(one)} & addresses
        ]
        return 2 * len(found) > len(self.voters)

    def note_response(self, *, is_leader: bool) -> None:
        """Note that `address` has responded as a controller of this cluster."""
        self._responded.add(self.address)
        self._silent.discard(self.address)
        if is_leader:
            self._reached_epoch = self.epoch
            self.offered_versions = self.channel(METADATA).offered_versions
        if is_leader and self._searching_since_ms is not None:
            self._searching_since_ms = None
            self._visited, self._silent = set(), set()
            self._responded.intersection_update(self.known_addresses())

    def note_silence(self) -> None:
        self._silent.add(self.address)

    def rotate(self, leader: Address | None = None) -> None:
        """Try the next controller, given the address that the last one has named as the leader's."""
        if self._searching_since_ms is None:
            self._searching_since_ms = self.clock.monotonic_ms()
        if leader is not None and self._named != (self.epoch, leader):
            self._named = self.epoch, leader
            self._visited.clear()  # any of them may have won meanwhile
        self._visited.add(self.address)
        is_patient = self.clock.monotonic_ms() - self._searching_since_ms < _PATIENCE_MS
        candidates = self._candidates(leader, is_patient)
        if self._visited.issuperset(candidates):
            self._visited = {self.address}
        self.switch_to(next((one for one in candidates if one not in self._visited), candidates[0]))

    def _candidates(self, leader: Address | None, is_patient: bool) -> list[Address]:
        """Return the addresses for one round of the search, the most promising first.

        An unreachable address costs seconds of the broker's session, and behind NAT every advertised one is
        unreachable. So those that have responded or are configured come first.
        """
        known = self.known_addresses()
        trusted = [one for one in known if one in self._responded or one in self._bootstrap]
        trusted.sort(key=lambda one: (one != leader, one not in self._responded))
        awake = [one for one in trusted if one not in self._silent]
        found = [*awake]
        if leader is not None and self.epoch != self._reached_epoch:
            can_reach_advertised = not self.configured and self._responded.intersection(self.voters.values())
            found.insert(0 if can_reach_advertised else len(found), leader)
        if leader is not None or not awake or not is_patient:
            found += trusted
        if not awake:
            found += (address for node_id, address in self.voters.items() if node_id not in self.configured)
        if not is_patient:
            found += known
        return found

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
