"""Creates a broker's coordinators on first use, passes metadata changes to them, and stops them in order.

Importing their code takes a third of the startup time, so it is deferred until they are needed.
If their internal topics exist, they are loaded right after startup so that the committed state is ready.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from barnabas.base.entropy import Entropy
from barnabas.base.timeline import Timeline
from barnabas.config.settings import Settings
from barnabas.controller.source import MetadataSource
from barnabas.metadata.image import MetadataDelta
from barnabas.net.reactor import Reactor
from barnabas.replica.produce import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.server.unchecked_transactions import is_noted, note
from barnabas.system.cold_reads import ColdReads
from barnabas.system.disk import Disk
from barnabas.timing.timer_wheel import TimerWheel

if TYPE_CHECKING:
    from barnabas.coordinator.groups.coordinator import GroupCoordinator
    from barnabas.coordinator.share.coordinator import ShareGroups
    from barnabas.coordinator.transactions.coordinator import TransactionCoordinator
    from barnabas.handlers.services import BrokerServices


class Coordinators:
    """The group, transaction and share coordinators of one broker; each is None until first used.

    Args:
        current_settings: returns the settings with dynamic configs applied.
        services: returns the handlers' services, whose properties create the coordinators.
        metadata_dir: holds the marker file of `unchecked_transactions`.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        current_settings: Callable[[], Settings],
        services: Callable[[], BrokerServices],
        controller: MetadataSource,
        replicas: ReplicaManager,
        reactor: Reactor,
        clock: Timeline,
        entropy: Entropy,
        wheel: TimerWheel,
        cold_reads: ColdReads | None,
        was_clean: bool,
        disk: Disk,
        metadata_dir: str,
    ) -> None:
        self._was_clean = was_clean or TRANSACTION_TOPIC not in controller.image.topics  # none can be lost
        self._disk = disk
        self._metadata_dir = metadata_dir
        self._settings = settings
        self._current_settings = current_settings
        self._services = services
        self._controller = controller
        self._replicas = replicas
        self._reactor = reactor
        self._clock = clock
        self._entropy = entropy
        self._wheel = wheel
        self._cold_reads = cold_reads
        self.groups: GroupCoordinator | None = None
        self.transactions: TransactionCoordinator | None = None
        self.shares: ShareGroups | None = None

    def make_groups(self) -> GroupCoordinator:
        from barnabas.server.groups import make_group_coordinator  # noqa: PLC0415

        self.groups = make_group_coordinator(
            self._settings,
            current_settings=self._current_settings,
            controller=self._controller,
            replicas=self._replicas,
            clock=self._clock,
            entropy=self._entropy,
            wheel=self._wheel,
            call_soon=self._reactor.call_soon,
            cold_reads=self._cold_reads,
        )
        return self.groups

    def make_transactions(self) -> TransactionCoordinator:
        from barnabas.server.transactions import make_transaction_coordinator  # noqa: PLC0415

        # In a cluster the local logs are no evidence of lost transactions: they may be lagging followers.
        self._was_clean = self._settings.is_clustered or (
            self._was_clean and not is_noted(self._disk, self._metadata_dir)
        )
        services = self._services()
        self.transactions = make_transaction_coordinator(
            self._settings,
            new_producer_id=services.producer_ids.next_id,
            groups=lambda: services.groups,
            controller=self._controller,
            replicas=self._replicas,
            clock=self._clock,
            wheel=self._wheel,
            call_soon=self._reactor.call_soon,
            cold_reads=self._cold_reads,
            was_clean=self._was_clean,
            send=services.peers.send if services.peers else None,
        )
        return self.transactions

    def make_shares(self) -> ShareGroups:
        from barnabas.server.shares import make_share_groups  # noqa: PLC0415

        self.shares = make_share_groups(
            self._settings,
            self._services(),
            wheel=self._wheel,
            call_soon=self._reactor.call_soon,
            cold_reads=self._cold_reads,
        )
        return self.shares

    def load_soon(self) -> None:
        """Schedule the loading of each coordinator whose internal topic exists."""
        topics = self._controller.image.topics
        if OFFSETS_TOPIC in topics:
            self._reactor.call_soon(self._load_groups)
        if TRANSACTION_TOPIC in topics:
            self._reactor.call_soon(self._load_transactions)
        if SHARE_STATE_TOPIC in topics:
            self._reactor.call_soon(self._load_shares)

    def _load_shares(self) -> None:
        self._services().shares.partitions_changed()

    def _load_groups(self) -> None:
        self._services().groups.load_all()

    def _load_transactions(self) -> None:
        self._services().transactions.load_all()

    def metadata_changed(self, delta: MetadataDelta) -> None:
        if delta.partitions_changed and self._settings.is_clustered:
            self.load_soon()  # after an election, timeouts and markers must not wait for a request (R19)
        if self.groups is not None:
            self.groups.metadata_changed(delta)
        if self.shares is not None:
            self.shares.metadata_changed(delta)
        if self.transactions is not None:
            self.transactions.metadata_changed()

    def partitions_changed(self) -> None:
        """Notify the coordinators that partitions went offline."""
        if self.groups is not None:
            self.groups.partitions_changed()
        if self.shares is not None:
            self.shares.partitions_changed()
        if self.transactions is not None:
            self.transactions.partitions_changed()

    def stop(self) -> None:
        """Complete pending requests and stop. Transactions stop first, because they write to groups."""
        if self.transactions is not None:
            self.transactions.stop()
        if self.groups is not None:
            self.groups.stop()
        if self.shares is not None:
            self.shares.runtime.stop()

    def note_unchecked(self) -> None:
        """Write the marker file if the check for lost transactions is still due, or delete it if done.

        Call it before the clean shutdown marker is written. Raises OSError.
        """
        if self._settings.is_clustered or TRANSACTION_TOPIC not in self._controller.image.topics:
            return
        if self.transactions is not None:
            unchecked = not self.transactions.has_aborted_lost
            note(self._disk, self._metadata_dir, unchecked=unchecked)
        elif not self._was_clean:
            note(self._disk, self._metadata_dir, unchecked=True)
