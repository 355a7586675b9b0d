"""Takes a single broker through startup. Its controller is in the same process, with its own metadata log.

Lock the directories, replay the metadata, check the directories against it, format the new ones, and start
the controller. Nothing is formatted or renamed before that check has passed.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from barnabas.base.entropy import Entropy
from barnabas.base.timeline import CHECK_INTERVAL_MS, Timeline
from barnabas.config.settings import Settings
from barnabas.controller.controller import Controller, NodeIdentity
from barnabas.handlers.routes import ROUTES, Route
from barnabas.metadata.formatting import LogDirs, LogDirsPlan, read_bootstrap_checkpoint
from barnabas.metadata.metadata_log import MetadataLog
from barnabas.metadata.records import MetadataError
from barnabas.net.reactor import Reactor
from barnabas.server import component_configs as configs
from barnabas.server.downtime import DowntimeWatch
from barnabas.server.periodic import repeat
from barnabas.storage.backup_marks import read_mark
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from barnabas.storage.loading.directory_loading import OnlyCopy
from barnabas.storage.loading.recovery import CorruptLogError
from barnabas.storage.log_directory import FailureListener, LogDirectory
from barnabas.system.disk import Disk
from barnabas.system.worker import RunBlocking
from barnabas.timing.steps import StepRunner

if TYPE_CHECKING:
    from barnabas.handlers.services import BrokerServices
    from barnabas.metadata.image import MetadataDelta
    from barnabas.replica.replica_manager import ReplicaManager
    from barnabas.server.log_moves import LogMoves
    from barnabas.server.new_history import NewHistory
    from barnabas.server.start_directories import StartDirectories
    from barnabas.storage.log_manager import LogManager
    from barnabas.storage.repair.log_repair import LogRepair

METADATA_TICK_MS: Final = 5_000


class Standalone:
    """The `Role` of a broker that is its own controller.

    Args:
        make_room: called once the stored metadata is known, and before anything is written.
        on_metadata_failure: called if the metadata directory fails and is no log directory.
    """

    peers = replication = isr_source = select_replica = failure = None
    scram_logins: frozenset[str] = frozenset()

    def __init__(
        self,
        settings: Settings,
        *,
        reactor: Reactor,
        clock: Timeline,
        entropy: Entropy,
        disk: Disk,
        steps: StepRunner,
        run_housekeeping: RunBlocking,
        make_room: Callable[[], None],
        on_metadata_failure: FailureListener,
    ) -> None:
        self._settings = settings
        self._reactor = reactor
        self._clock = clock
        self._entropy = entropy
        self._disk = disk
        self._steps = steps
        self._run_housekeeping = run_housekeeping
        self._make_room = make_room
        self._on_metadata_failure = on_metadata_failure
        self._new_history: NewHistory | None = None
        self.metadata_dir = os.path.abspath(settings.text("metadata.log.dir") or settings.log_dirs[0])
        self.routes: Mapping[int, Route] = {}
        self.advertised_apis = {key: route.advertised for key, route in ROUTES.items()}
        self.controller: Controller
        self.deleted_topic_ids: set[bytes]

    def lock(self, logs: LogManager) -> None:
        logs.lock_directories()

    def check(
        self, plan: LogDirsPlan, node: NodeIdentity, directories: StartDirectories, logs: LogManager
    ) -> None:
        self.controller = self._make_controller(node, logs)
        if not plan.is_new:
            self._load_controller(node, logs)
            directories.check(plan, self.controller.image)

    def join(
        self, plan: LogDirsPlan, node: NodeIdentity, directories: StartDirectories, logs: LogManager
    ) -> LogDirs:
        settings, call_later = self._settings, self._reactor.call_later
        self.check(plan, node, directories, logs)
        if not plan.is_new:
            self._watch_downtime()  # first, because a clock that is ahead would expire everything
            self._make_room()
        directories.prepare(plan)
        if plan.is_new:
            self._watch_downtime()
        self._start_controller(logs)
        self._begin_new_history(plan.log_dirs)
        repeat(call_later, METADATA_TICK_MS, self.controller.tick)
        check_ms = settings.integer("delegation.token.expiry.check.interval.ms")
        repeat(call_later, check_ms, self.controller.remove_expired_tokens)
        return plan.log_dirs

    def _make_controller(self, node: NodeIdentity, logs: LogManager) -> Controller:
        shared = (directory for directory in logs.directories if directory.path == self.metadata_dir)
        directory = next(shared, None) or LogDirectory(
            self._disk, self.metadata_dir, self._on_metadata_failure
        )
        return Controller(
            steps=self._steps,
            ignores_case=any(one.ignores_case for one in logs.directories),
            log=MetadataLog(
                directory=directory,
                node_id=node.node_id,
                clock=self._clock,
                entropy=self._entropy,
                config=configs.metadata_log_config(self._settings),
            ),
            node=node,
            clock=self._clock,
            entropy=self._entropy,
        )

    def _load_controller(self, node: NodeIdentity, logs: LogManager) -> None:
        """Replay the metadata log. After a repair, a new controller replays it again."""
        bootstrap = read_bootstrap_checkpoint(self._disk, self.metadata_dir)
        try:
            self.controller.load(bootstrap)
        except MetadataError as error:
            may_repair = isinstance(error.__cause__, CorruptLogError) and logs.registry.config.repairs
            if not (may_repair and self.controller.log.repair()):
                raise
            self.controller = self._make_controller(node, logs)
            self.controller.load(bootstrap)

    def _watch_downtime(self) -> None:
        if self._settings.is_temporary:
            return
        downtime = DowntimeWatch(
            self.metadata_dir, disk=self._disk, clock=self._clock, run_blocking=self._run_housekeeping
        )
        downtime.begin(self.controller.log.last_timestamp)
        repeat(self._reactor.call_later, CHECK_INTERVAL_MS, downtime.check)

    def _start_controller(self, logs: LogManager) -> None:
        controller = self.controller
        before = controller.image.brokers.get(self._settings.node_id)
        online = (one.path for one in logs.directories if one.online)
        replayed = controller.start(
            logs_are_clean=all(self._disk.exists(f"{path}/{CLEAN_SHUTDOWN_FILE}") for path in online),
            follows_own_run=not logs.foreign_roots,
        )
        self.deleted_topic_ids = replayed.topic_ids_deleted
        logs.only_copy = OnlyCopy(
            last_run=before.broker_epoch if before else None,
            run=controller.broker_epoch,
            had_log=lambda key: controller.image.partition(*key) is not None,
            deleted_topic_ids=replayed.topic_ids_deleted,
        )

    def _begin_new_history(self, formatted: LogDirs) -> None:
        """If a directory is a copy of a backup, move past the numbers that were used after that backup."""
        marks = {root: mark for root in formatted.directory_ids if (mark := read_mark(self._disk, root))}
        if marks:
            from barnabas.server.new_history import NewHistory  # noqa: PLC0415 - it imports the coordinators

            self._new_history = NewHistory(marks, disk=self._disk, clock=self._clock, reactor=self._reactor)
            self._new_history.raise_numbers(self.controller, self._settings.node_id)

    def host(self, replicas: ReplicaManager, logs: LogManager, formatted: LogDirs) -> None:
        del logs
        self.controller.before_new_partitions = replicas.partitions.release_names
        replicas.partitions.directory_ids = frozenset(formatted.directory_ids.values())

    def serve(self, services: BrokerServices) -> None:
        if self._new_history is not None:
            self._new_history.finish(services)

    def leave(self, stop: Callable[[], None]) -> None:
        stop()

    # The steps that concern only other nodes

    def keep_alive(self) -> None:
        pass

    def watch_replicas(self, logs: LogManager, moves: LogMoves, repair: Callable[[], LogRepair]) -> None:
        pass

    def metadata_changed(self, delta: MetadataDelta) -> Iterable[tuple[bytes, int]]:
        del delta
        return ()

    def renew_tls(self, settings: Settings) -> None:
        pass

    def login_problems(self) -> list[str]:
        return []

    def close(self) -> None:
        pass
