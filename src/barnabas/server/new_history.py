"""The first startup on a copy of a backup, which must honor nothing that clients remember from after it.

Numbers move past those of the discarded history (`controller/history.py`). Sessions end: a group member would
keep a position that now names other records, and a transactional producer would commit a transaction that has
lost its first records. No connection is accepted until all of that is synced and the backup's marks are
removed, so after a kill the next startup begins again.
"""

import logging
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from barnabas.base.clock import Clock, sleep_ms
from barnabas.controller.controller import Controller
from barnabas.controller.history import ORIGIN_S, highest_epoch, history_records, next_history
from barnabas.coordinator.groups.coordinator import GroupCoordinator
from barnabas.coordinator.groups.shard import GroupShard
from barnabas.coordinator.runtime.outcome import Outcome
from barnabas.coordinator.transactions.coordinator import TransactionCoordinator
from barnabas.handlers.services import BrokerServices
from barnabas.net.reactor import Reactor
from barnabas.replica.produce import OFFSETS_TOPIC, TRANSACTION_TOPIC
from barnabas.storage.backup_marks import BackupMark, mark_paths, moment_text
from barnabas.system.disk import Disk

_log = logging.getLogger(__name__)

_PAUSE_MS_MIN: Final = 10
_PAUSE_MS_MAX: Final = 500
_PATIENCE_MS: Final = 10_000
"""How long to wait while no session ends. A transaction with an offline partition never does."""


class NewHistory:
    """Call `raise_numbers` before the logs are hosted, and `finish` once the services exist.

    Args:
        marks: by directory.
    """

    def __init__(
        self, marks: Mapping[str, BackupMark], *, disk: Disk, clock: Clock, reactor: Reactor
    ) -> None:
        self._marks = marks
        self._disk = disk
        self._clock = clock
        self._reactor = reactor
        self._backup_s = max(mark.time_s for mark in marks.values())
        self._history = 0

    def raise_numbers(self, controller: Controller, node_id: int) -> None:
        """Raises ApiError if the metadata log cannot be written."""
        image = controller.image
        replaced_epoch = max(mark.replaced_epoch or 0 for mark in self._marks.values())
        self._history = next_history(
            now_s=self._clock.wall_ms() // 1000,
            backup_s=self._backup_s,
            known_epoch=max(highest_epoch(image), replaced_epoch),
        )
        controller.commit(list(history_records(image, image.brokers[node_id], self._history)))

    def finish(self, services: BrokerServices) -> None:
        """End all sessions, and remove the marks. Raises OSError."""
        self._reactor.hold_connections(True)
        has_ended_all = True
        if OFFSETS_TOPIC in services.image.topics:
            has_ended_all &= self._remove_members(services.groups)
        if TRANSACTION_TOPIC in services.image.topics:
            has_ended_all &= self._expire_transactional_ids(services.transactions)
        if self._reactor.is_stopping:
            return
        services.logs.flush()
        self._let_the_second_pass()
        if has_ended_all and all(directory.online for directory in services.logs.directories):
            for root in self._marks:
                for path in mark_paths(self._disk, root):
                    self._disk.unlink(path)
                self._disk.sync_dir(root)
        else:
            _log.warning(
                "some groups or transactions of the backup are offline, so the next startup will again "
                "remove all group members and expire all transactional ids; bring the partitions of "
                "__consumer_offsets and __transaction_state online, and restart before clients resume"
            )
        _log.info(
            "restored from the backup of %s: leader epochs continue at %d, group members must rejoin, "
            "and transactional ids have expired",
            moment_text(self._backup_s), self._history,
        )  # fmt: skip
        self._reactor.hold_connections(False)

    def _remove_members(self, groups: GroupCoordinator) -> bool:
        def remove(group_id: str, shard: GroupShard, now_ms: int) -> Outcome[object]:
            return shard.remove_members(group_id, "the broker was restored from a backup", now_ms)

        def work() -> int:
            occupied = [name for shard in groups.active_shards() for name in shard.groups_with_positions()]
            for group_id in occupied:
                groups.write(group_id, partial(remove, group_id), _ignore, _ignore)
            return len(occupied)

        groups.load_all()
        return self._repeat(work, is_loading=lambda: groups.is_loading) and groups.runtime.has_all

    def _expire_transactional_ids(self, transactions: TransactionCoordinator) -> bool:
        def work() -> int:
            names = [metadata.transactional_id for metadata in transactions.transactions()]
            for transactional_id in names:
                transactions.expire(transactional_id)
            return len(names)

        transactions.load_all()
        return self._repeat(work, is_loading=lambda: transactions.is_loading) and transactions.has_all

    def _repeat(self, work: Callable[[], int], *, is_loading: Callable[[], bool]) -> bool:
        """Wait for loading, then call `work` until it has nothing left. Return False if it stalls."""
        last_left, deadline_ms, pause_ms = -1, 0, _PAUSE_MS_MIN
        while not self._reactor.is_stopping:
            self._run_loop(pause_ms)
            pause_ms = min(2 * pause_ms, _PAUSE_MS_MAX)
            if is_loading():
                continue
            left = work()
            if left == 0:
                return True
            if left != last_left:
                last_left, deadline_ms = left, self._clock.monotonic_ms() + _PATIENCE_MS
            elif self._clock.monotonic_ms() >= deadline_ms:
                break
        return False

    def _run_loop(self, duration_ms: int) -> None:
        is_over: list[bool] = []
        self._reactor.call_later(duration_ms, partial(is_over.append, True))
        while not is_over and not self._reactor.is_stopping:
            self._reactor.run_turn()

    def _let_the_second_pass(self) -> None:
        """Wait until the clock is past this history's number, so that no later restore can get it too."""
        left_ms = (ORIGIN_S + self._history + 1) * 1000 - self._clock.wall_ms()
        if 0 < left_ms <= 2000:
            sleep_ms(left_ms)


def _ignore(_result: object) -> None:
    """The next round sees whether the operation took effect."""
