"""Builds a broker's components from its settings and runs its event loop.

Listeners are bound before the metadata log is read, because the broker registers their ports. Early
connections wait in the backlog until `run`; a broker that is joining a cluster closes them instead.

Startup has the same phases for every broker (`Broker._load`). What differs in a cluster is in `role.py`.
"""

from __future__ import annotations

import gc
import logging
import os
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cached_property, partial
from typing import TYPE_CHECKING

from barnabas import native
from barnabas.admin_socket.local_commands import LocalCommands, LocalServices
from barnabas.admin_socket.progress import ProgressSampler
from barnabas.base.clock import Clock, SystemClock
from barnabas.base.entropy import Entropy, SystemEntropy
from barnabas.base.errors import ApiError
from barnabas.base.timeline import CHECK_INTERVAL_MS, Timeline
from barnabas.base.uuids import NULL_UUID
from barnabas.config.definitions import ConfigError
from barnabas.config.listeners import ListenerAddress, advertised_address, reach_warning
from barnabas.config.settings import Settings
from barnabas.controller.controller import NodeIdentity
from barnabas.controller.source import MetadataSource
from barnabas.coordinator.transactions.producer_ids import ProducerIds
from barnabas.fetch.client_limits import WATCH_INTERVAL_MS, watch_transfers
from barnabas.fetch.link_limits import LinkLimits
from barnabas.fetch.service import FetchService
from barnabas.fetch.session_cache import FetchSessionCache
from barnabas.handlers.dispatch import Dispatcher, decode_and_serve
from barnabas.handlers.fast_path import FastPath
from barnabas.handlers.request_log import RequestLog
from barnabas.handlers.routes import ROUTES
from barnabas.handlers.services import BrokerServices
from barnabas.metadata.formatting import LogDirs, LogDirsPlan
from barnabas.metadata.image import ConfigResourceType, Endpoint, MetadataDelta, MetadataImage
from barnabas.metadata.records import MetadataError
from barnabas.metadata.topic_configs import LogConfigs, warn_of_invalid
from barnabas.net.listener import Listener, ListenError
from barnabas.net.local_listener import SOCKET_FILE, LocalListener
from barnabas.net.reactor import Reactor
from barnabas.net.tls_config import TlsConfigError
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.replica.replica_selector import is_in_rack
from barnabas.server import component_configs as configs
from barnabas.server.coordinators import Coordinators
from barnabas.server.directory_failures import DirectoryFailures
from barnabas.server.disk_space import DiskSpace
from barnabas.server.dynamic_configs import DynamicConfigs
from barnabas.server.expiry_hold import ExpiryHoldWatch
from barnabas.server.log_cleaning import LogCleaning
from barnabas.server.log_moves import LogMoves
from barnabas.server.periodic import repeat
from barnabas.server.security import NodeSecurity
from barnabas.server.slice_errors import SliceErrors
from barnabas.server.standalone import Standalone
from barnabas.server.start_directories import StartDirectories
from barnabas.server.sync_notice import log_syncing
from barnabas.server.worker_threads import WorkerThreads
from barnabas.storage.hung_syncs import SYNC_CHECK_MS, HungSyncs
from barnabas.storage.loading import last_use
from barnabas.storage.loading.directory_loading import LogManagerError
from barnabas.storage.loading.scans import RecoveryProgress
from barnabas.storage.loading.segment_check import UnsupportedLogError
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LogManager
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system import descriptors
from barnabas.system.cold_reads import ColdReads
from barnabas.system.disk import Disk, OsDisk
from barnabas.system.features import PLATFORM_WARNING
from barnabas.system.imports import retry_lazy_imports
from barnabas.timing.steps import StepRunner
from barnabas.timing.timer_wheel import TimerWheel

if TYPE_CHECKING:
    from barnabas.net.tls_context import ListenerTls
    from barnabas.server.role import Role
    from barnabas.server.tiering import Tiering
    from barnabas.storage.repair.log_repair import LogRepair

_log = logging.getLogger(__name__)

STOP_DEADLINE_MS = 5_000
"""How long shutdown waits for requests in flight. Parked requests are completed immediately."""

_CERTIFICATE_CHECK_MS = 5_000

_REFUSALS = (
    ListenError, TlsConfigError, LogManagerError, MetadataError, ConfigError, ApiError, UnsupportedLogError,
    OSError,
)  # fmt: skip


class StartError(Exception):
    """The broker cannot start; the message is one line for the user."""


class Broker:
    """A broker in this process. Several can run side by side; the caller handles signals."""

    def __init__(
        self,
        settings: Settings,
        *,
        clock: Clock | None = None,
        disk: Disk | None = None,
        entropy: Entropy | None = None,
        dispatcher_type: type[Dispatcher] = Dispatcher,
    ) -> None:
        self._settings = settings
        self._given_clock = clock or SystemClock()
        self._clock = Timeline(self._given_clock)
        self._disk = disk or OsDisk()
        self._entropy = entropy or SystemEntropy()
        self._wheel = TimerWheel(self._clock.monotonic_ms())
        self._reactor = Reactor(
            clock=self._clock,
            timers=self._wheel,
            limits=configs.connection_limits(settings),
            on_slice_error=lambda failed, cause: self._slice_errors.failed(failed, cause),  # noqa: PLW0108
        )
        self._threads = WorkerThreads(
            self._reactor.call_soon_threadsafe,
            read_threads=settings.integer("cold.read.threads"),
            flush_threads=settings.integer("log.flush.threads") * len(settings.log_dirs),
        )
        self._cold_reads = self._make_cold_reads()
        self._reactor.cold_reads = self._cold_reads
        self._slice_errors = SliceErrors(self._threads.run_reads, lambda: self._logs.directories)
        self._request_log = RequestLog(
            self._reactor.call_at_turn_end,
            path=settings.text("request.log.file"),
            max_bytes=settings.integer("request.log.file.max.bytes"),
        )
        self._steps = StepRunner(
            self._clock.monotonic_us, self._reactor.call_at_turn_end, self._threads.run_computation
        )
        self._routes = dict(ROUTES)
        if settings.is_strict:
            from barnabas.handlers.strict import strict_routes  # noqa: PLC0415 - it imports five handlers

            self._routes |= strict_routes()
        self._dispatcher = dispatcher_type(
            routes=self._routes,
            steps=self._steps,
            complete_parked_fetches=settings.text("connections.parked.fetch") == "complete",
        )
        self._security = NodeSecurity(settings, self._reactor, self._clock)
        self._bound: list[ListenerAddress] = []
        self._listeners: dict[str, Listener] = {}
        self._directory_ids: dict[str, bytes] = {}
        self._logs: LogManager
        self._dynamic: DynamicConfigs
        self._made_role: Role | None = None
        self._replicas: ReplicaManager
        self._is_hosting = False
        self._moves: LogMoves
        self._cleaning: LogCleaning
        self._tiering: Tiering | None = None
        self._failures: DirectoryFailures
        self._space: DiskSpace
        self._expiry_hold: ExpiryHoldWatch
        self.coordinators: Coordinators | None = None

    def _make_cold_reads(self) -> ColdReads | None:
        threads = self._settings.integer("cold.read.threads")
        if threads == 0:
            return None
        return ColdReads(
            self._threads.run_reads,
            clock=self._clock,
            threads=threads,
            ahead_bytes_max=self._settings.integer("cold.read.ahead.bytes"),
        )

    @property
    def _role(self) -> Role:
        assert self._made_role is not None, "the broker has not been started"
        return self._made_role

    @property
    def _controller(self) -> MetadataSource:
        return self._role.controller

    @property
    def addresses(self) -> list[ListenerAddress]:
        """The listener addresses with their bound ports, known after `start`."""
        return list(self._bound)

    @property
    def image(self) -> MetadataImage:
        """The broker's metadata. Read it only on the broker's thread, or while the broker is not running."""
        return self._controller.image

    @property
    def services(self) -> BrokerServices:
        """The components that serve requests. Use them only on the broker's thread, after startup."""
        return self._dispatcher.services

    @property
    def directory_ids(self) -> dict[str, bytes]:
        return dict(self._directory_ids)

    # Startup -----------------------------------------------------------------------------------

    def start(self, progress: Callable[[RecoveryProgress], None] | None = None) -> None:
        """Bind the listeners, format or recover the logs and register; in a cluster, wait to be unfenced.

        Args:
            progress: called periodically during log recovery.

        Raises:
            StartError: startup failed; nothing is left open.
        """
        if PLATFORM_WARNING:
            _log.warning("%s", PLATFORM_WARNING)
        if native.fallback_notice:
            _log.info("%s", native.fallback_notice)
        if advice := configs.send_buffer_advice(self._settings):
            _log.warning("%s", advice)
        # Ten thousand logs are millions of long-lived objects. Garbage collection would scan them repeatedly,
        # find nothing, and take a third of the startup time.
        collecting = gc.isenabled()
        gc.disable()
        try:
            descriptors.raise_limit()
            descriptors.TABLE.keep_spares()
            retry_lazy_imports()
            self._bind()
            self._load(progress)
        except _REFUSALS as error:
            self._reactor.close()
            raise StartError(str(error)) from error
        finally:
            if collecting:
                gc.enable()

    def check(self) -> None:
        """Run the steps of `start` that can refuse, up to where the broker would register.

        It is an alternative to `start`, and accepts no connection. On an `OverlayDisk` it changes nothing.

        Raises:
            StartError: as `start` would.
        """
        settings = self._settings
        try:
            self._reactor.admit_connections(False)
            self._listen([replace(address, port=0) for address in settings.listeners])
            self._made_role = role = self._make_role()
            self._make_logs()
            role.lock(self._logs)
            plan, directories = self._inspect()
            role.check(plan, self._identity({}), directories, self._logs)
            self._make_dynamic_configs()
            self._dynamic.load_tls()
            self._check_certificates([])
            if settings.boolean("remote.log.storage.system.enable"):
                from barnabas.server.tiering import open_configured_store  # noqa: PLC0415

                open_configured_store(self._dynamic.current(), self._disk)
        except _REFUSALS as error:
            raise StartError(str(error)) from error
        finally:
            if self._made_role is not None:
                self._made_role.close()
            self._threads.close()
            self._security.close()
            self._reactor.close()

    def _bind(self) -> None:
        if self._settings.is_clustered:
            self._reactor.admit_connections(False)  # until `ClusterMember.serve`
        self._listen(self._settings.listeners)

    def _listen(self, addresses: Sequence[ListenerAddress]) -> None:
        for address in addresses:
            listener = self._reactor.listen(
                configs.listener_config(self._settings, address),
                self._security.handler(address, self._dispatcher),
            )
            self._listeners[address.name] = listener
            self._bound.append(replace(address, port=listener.port))

    def _make_role(self) -> Role:
        settings = self._settings
        if settings.is_clustered:
            from barnabas.server.cluster_member import ClusterMember  # noqa: PLC0415 - only for clusters

            return ClusterMember(
                settings,
                reactor=self._reactor,
                clock=self._clock,
                entropy=self._entropy,
                run_blocking=self._threads.run,
                listener_tls=self._listener_tls(),
            )
        return Standalone(
            settings,
            reactor=self._reactor,
            clock=self._clock,
            entropy=self._entropy,
            disk=self._disk,
            steps=self._steps,
            run_housekeeping=self._threads.run_housekeeping,
            make_room=self._make_room,
            on_metadata_failure=lambda *failure: self._failures.metadata_directory_failed(*failure),  # noqa: PLW0108 - set later
        )

    def _make_logs(self) -> None:
        settings = self._settings
        self._logs = LogManager(
            disk=self._disk,
            clock=self._clock,
            entropy=self._entropy,
            directories=[os.path.abspath(path) for path in settings.log_dirs],
            config_for=self._log_config,
            topic_id_for=self._topic_id,
            topic_name_for=lambda topic_id: self._controller.image.topic_name(topic_id),  # noqa: PLW0108 - set later
            config=configs.log_manager_config(settings),
            on_directory_failure=self._directory_failed,
            run_blocking=self._threads.run,
            run_syncs=self._threads.run_syncs,
            run_housekeeping=self._threads.run_housekeeping,
            call_at_turn_end=self._reactor.call_promptly,
        )
        self._failures = DirectoryFailures(
            metadata_dir=self._role.metadata_dir,
            logs=self._logs,
            controller=lambda: self._controller,
            directory_ids=lambda: self._directory_ids,
            call_soon=self._reactor.call_soon,
            stop=lambda: self.stop(now=True),
        )

    def _load(self, progress: Callable[[RecoveryProgress], None] | None) -> None:
        settings = self._settings
        self._made_role = role = self._make_role()
        self._routes |= role.routes
        self._make_logs()
        log_dirs, metadata_dir = [directory.path for directory in self._logs.directories], role.metadata_dir
        self._space = DiskSpace(
            self._logs,
            metadata_dir=metadata_dir,
            reserved_bytes=settings.integer("log.dir.reserved.bytes"),
            run_blocking=self._threads.run_housekeeping,
            call_later=self._reactor.call_later,
        )
        roots = list(dict.fromkeys(filter(None, [metadata_dir, *log_dirs])))
        self._expiry_hold = ExpiryHoldWatch(roots, self._logs, disk=self._disk, clock=self._clock)
        self._space.before_startup()
        role.lock(self._logs)
        try:
            advertised = self._advertise()
            formatted = self._join(advertised)
            self._recover(formatted, progress)
            self._host(formatted)
            self._serve(formatted, advertised)
            role.serve(self.services)
        except BaseException:
            role.close()
            self._threads.close()
            self._security.close()
            self._logs.release()
            raise

    def _inspect(self) -> tuple[LogDirsPlan, StartDirectories]:
        directories = StartDirectories(
            self._settings, disk=self._disk, clock=self._clock, entropy=self._entropy, logs=self._logs
        )
        plan = directories.inspect(self._role.metadata_dir)
        self._directory_ids = plan.log_dirs.directory_ids
        return plan, directories

    def _join(self, advertised: dict[str, Endpoint]) -> LogDirs:
        """Get the metadata and register; return the log directories, which are now formatted."""
        plan, directories = self._inspect()
        return self._role.join(plan, self._identity(advertised), directories, self._logs)

    def _make_room(self) -> None:
        """Apply retention in the directories that are too full to start."""
        self._expiry_hold.check()
        self._logs.free_full_directories()

    @cached_property
    def _log_configs(self) -> LogConfigs:
        return LogConfigs(self._controller.broker_configs, counts_writes=not self._settings.expires_as_kafka)

    def _recover(self, formatted: LogDirs, progress: Callable[[RecoveryProgress], None] | None) -> None:
        """Open the logs, and recover those that were not closed cleanly."""

        def report(recovered: RecoveryProgress) -> None:
            if progress is not None:
                progress(recovered)
            self._role.keep_alive()

        image = self._controller.image
        log_syncing(self._settings, self._controller.broker_configs(), image, self._logs.directories)
        warn_of_invalid(image, image.configs, self._controller.broker_configs())
        self._logs.start(report)
        self._expiry_hold.check()
        # Only now, so that a clean shutdown marker never belongs to an older run than the lock file.
        last_use.note_use(self._logs.locks, self._controller.broker_epoch, formatted.cluster_id)

    def _make_dynamic_configs(self) -> None:
        settings, role = self._settings, self._role
        self._moves = LogMoves(
            self._logs,
            clock=self._clock,
            entropy=self._entropy,
            reactor=self._reactor,
            controller=self._controller,
            node_id=settings.node_id,
            directory_ids=self._directory_ids,
            config_for=self._log_config,
            is_clustered=settings.is_clustered,
            current_settings=lambda: self._dynamic.current(),  # noqa: PLW0108 - set below
        )
        self._dynamic = DynamicConfigs(
            settings,
            wall_ms=self._clock.wall_ms,
            renew_outbound_tls=role.renew_tls,
            reactor=self._reactor,
            listeners=self._listeners,
            logs=self._logs,
            moves=self._moves,
            controller=self._controller,
            directory_ids=self._directory_ids,
        )

    def _host(self, formatted: LogDirs) -> None:
        """Start the components that need both logs and metadata: moves, replicas, configs, compaction."""
        settings, role = self._settings, self._role
        self._make_dynamic_configs()
        self._moves.settle()
        self._replicas = ReplicaManager(
            local_id=settings.node_id,
            clock=self._given_clock,
            wheel=self._wheel,
            call_soon=self._reactor.call_at_turn_end,
            log_manager=self._logs.registry,
            image=self._controller.image,
            log_config_for=self._log_config,
            cold_reads=self._cold_reads,
            steps=self._steps,
            defer=self._reactor.defer,
            call_promptly=self._reactor.call_promptly,
        )
        role.host(self._replicas, self._logs, formatted)
        self._replicas.partitions.deleted_topic_ids = role.deleted_topic_ids
        self._is_hosting = True
        self._replicas.start()
        commits = self._logs.registry.group_commit
        commits.on_released = self._replicas.log_released
        commits.timing = self._clock, self._wheel
        self._replicas.appends.note_writer = commits.note_writer
        self._logs.registry.retention_high_watermark = self._replicas.partitions.high_watermark
        self._replicas.partitions.on_opened = self._moves.report_directories
        self._dynamic.start()
        self._cleaning = LogCleaning(
            current_settings=self._dynamic.current,
            logs=self._logs,
            controller=self._controller,
            reactor=self._reactor,
            clock=self._clock,
            entropy=self._entropy,
            disk=self._disk,
            run_blocking=self._threads.run,
            isr_source=role.isr_source,
        )
        self._cleaning.start()
        self._controller.subscribe(self._metadata_changed)
        self._logs.registry.damaged.on_damage = lambda log: self._repair.start(
            TopicPartition(log.topic, log.partition)
        )
        role.watch_replicas(self._logs, self._moves, lambda: self._repair)
        if self._logs.registry.damaged.repairable():
            self._repair.start()
        self._moves.report_all_directories()

    @cached_property
    def _repair(self) -> LogRepair:
        from barnabas.storage.repair.log_repair import LogRepair  # noqa: PLC0415 - rarely needed

        repair = LogRepair(self._logs, self._clock, self._reactor.call_later)
        repair.listeners.append(lambda _: self.coordinators.load_soon() if self.coordinators else None)
        return repair

    def _serve(self, formatted: LogDirs, advertised: dict[str, Endpoint]) -> None:
        """Build the handlers' services; start tiering, ACLs, quotas, the admin socket and periodic tasks."""
        settings, role = self._settings, self._role
        coordinators = self.coordinators = Coordinators(
            settings,
            current_settings=self._dynamic.current,
            services=lambda: self._dispatcher.services,
            controller=self._controller,
            replicas=self._replicas,
            reactor=self._reactor,
            clock=self._clock,
            entropy=self._entropy,
            wheel=self._wheel,
            cold_reads=self._cold_reads,
            was_clean=self._logs.was_clean,
            disk=self._disk,
            metadata_dir=formatted.metadata_dir,
        )
        self._dispatcher.services = BrokerServices(
            cluster_id=formatted.cluster_id,
            node_id=settings.node_id,
            rack=settings.text("broker.rack"),
            clock=self._given_clock,
            timeline=self._clock,
            image=self._controller.image,
            controller=self._controller,
            peers=role.peers,
            scram_logins=role.scram_logins,
            replication=role.replication,
            replicas=self._replicas,
            logs=self._logs,
            fetches=FetchService(
                self._replicas,
                clock=self._clock,
                call_soon=self._reactor.call_at_turn_end,
                is_throttled=role.replication.leader_throttle.holds_back if role.replication else None,
                select_replica=role.select_replica,
                verifies_all=settings.boolean("fetch.verify.crc"),
                keeps_client=partial(is_in_rack, self._controller.image, settings.node_id),
            ),
            link_limits=LinkLimits(
                is_enabled=settings.boolean("fetch.link.limit.enable"), entropy=self._entropy
            ),
            producer_ids=ProducerIds(self._controller.allocate_producer_ids, self._unreserved_producer_ids()),
            fetch_sessions=FetchSessionCache(
                slots=settings.integer("max.incremental.fetch.session.cache.slots"), entropy=self._entropy
            ),
            settings=configs.handler_settings(self._dynamic.current()),
            advertised_apis=role.advertised_apis,
            release=settings.kafka_release,
            unlimited_listeners=self._unlimited_listeners(),
            advertised=advertised,
            request_log=self._request_log,
            make_groups=coordinators.make_groups,
            make_shares=coordinators.make_shares,
            make_transactions=coordinators.make_transactions,
            # The fast path would bypass the routes of strict mode.
            extension=None if settings.is_strict else native.extension,
        )
        self._dispatcher.fast_path = FastPath(
            self.services, decode_and_serve, self._threads.run_decompression
        )
        if settings.is_strict:
            from barnabas.handlers.strict import create_later  # noqa: PLC0415

            self.services.create_later = partial(create_later, self.services, self._reactor.call_later)
        writes, commits = self._logs.registry.checkpoints.writes, self._logs.registry.group_commit
        for stop in (coordinators.stop, writes.stop, commits.stop, self._replicas.shutdown):
            self._reactor.add_stopping_hook(stop)
        if settings.boolean("remote.log.storage.system.enable"):
            online = (directory.path for directory in self._logs.directories if directory.online)
            self._start_tiering(formatted.metadata_dir or next(online))
        self._security.protect(self._dispatcher, self._listeners.values())
        self._listen_locally()
        self._schedule_periodic_tasks()
        coordinators.load_soon()

    def _unlimited_listeners(self) -> frozenset[str]:
        """Return the listeners that brokers use, which `compatibility.kafka.version` does not limit."""
        peers = self._role.peers
        return frozenset([peers.connector.listener] if peers else ())

    def _unreserved_producer_ids(self) -> set[int]:
        next_id, logs = self._controller.image.next_producer_id, self._logs.registry.logs.values()
        return {one for known in logs for one in known.producers.producers if one >= next_id}

    def _identity(self, advertised: dict[str, Endpoint]) -> NodeIdentity:
        settings = self._settings
        return NodeIdentity(
            node_id=settings.node_id,
            endpoints=tuple(advertised.values()),
            controller_endpoint=configs.controller_endpoint(settings),
            log_dirs=tuple(self._directory_ids.values()),
            rack=settings.text("broker.rack"),
            static_configs=settings.static_values,
            provided_configs=settings.provided,
        )

    def _start_tiering(self, directory: str) -> None:
        from barnabas.server.tiering import Tiering  # noqa: PLC0415

        services = self._dispatcher.services
        self._tiering = Tiering(
            services,
            self._dynamic.current,
            reactor=self._reactor,
            entropy=self._entropy,
            disk=self._disk,
            directory=directory,
        )
        services.tiered_statistics = self._tiering.statistics

    def _listen_locally(self) -> None:
        """Open the admin socket. Clients do not need it, so a failure is only logged."""
        if not isinstance(self._disk, OsDisk):
            return  # a simulated disk cannot hold a socket
        progress = ProgressSampler(self._dispatcher.services, self._reactor.call_later)
        progress.start()
        commands = LocalCommands(self._steps)
        commands.local = LocalServices(
            services=self._dispatcher.services,
            reactor=self._reactor,
            timers=self._wheel,
            dispatcher=self._dispatcher,
            cold_reads=self._cold_reads,
            tls=self._listener_tls(),
            disk_space=self._space.statistics,
            progress=progress,
            login_problems=self.login_problems,
        )
        try:
            self._reactor.add_listener(LocalListener(self.local_socket_path, commands))
        except ListenError as error:
            _log.warning(
                "%s; the admin socket is unavailable, so commands that need it, such as barnabas backup, "
                "cannot reach this broker",
                error,
            )

    def login_problems(self) -> list[str]:
        """Return why logins to other nodes will fail until an operator acts. Thread-safe, also at startup."""
        return self._made_role.login_problems() if self._made_role else []

    @property
    def local_socket_path(self) -> str:
        return f"{os.path.abspath(self._settings.log_dirs[0])}/{SOCKET_FILE}"

    def _advertise(self) -> dict[str, Endpoint]:
        advertised = {}
        for bound in self._bound:
            address = advertised_address(bound, self._settings.advertised_listeners)
            warning = reach_warning(bound, address, is_loopback_intended=self._settings.is_loopback_intended)
            if warning is not None:
                _log.warning("%s", warning)
            advertised[bound.name] = Endpoint(
                name=bound.name,
                host=address.host,
                port=address.port,
                security_protocol=int(bound.security_protocol),
            )
        return advertised

    # Callbacks between components -----------------------------------------------------------------

    def _log_config(self, topic: str) -> LogConfig:
        return self._log_configs.of(self._controller.image.config(ConfigResourceType.TOPIC, topic))

    def _topic_id(self, topic: str) -> bytes:
        known = self._controller.image.topics.get(topic)
        return NULL_UUID if known is None else known.topic_id

    def _metadata_changed(self, delta: MetadataDelta, image: MetadataImage) -> None:
        self._replicas.apply_delta(delta, image)
        if blocked_or_freed := self._role.metadata_changed(delta):
            self._moves.report_directories(blocked_or_freed)
        self._dynamic.changed(delta, self._reactor.call_soon)
        self._space.metadata_changed(delta)
        if delta.configs_changed:
            warn_of_invalid(image, delta.configs_changed, self._controller.broker_configs())
            self._expiry_hold.survey()
        if self._tiering is not None:
            self._tiering.metadata_changed(delta)
        if delta.partitions_changed:
            self._moves.report_directories(delta.partitions_changed)
        if self.coordinators is not None:
            self.coordinators.metadata_changed(delta)
            if delta.configs_changed:
                self._dispatcher.services.settings = configs.handler_settings(self._dynamic.current())

    def _directory_failed(self, directory: LogDirectory) -> None:
        self._failures.failed(directory)
        if not self._is_hosting:
            return  # a disk may fail during startup
        self._replicas.log_directory_failed(directory)
        if self.coordinators is not None:
            self.coordinators.partitions_changed()
        if self._logs.cleaner is not None:
            self._logs.cleaner.directory_failed(directory)

    # Periodic tasks ------------------------------------------------------------------------------

    def _schedule_periodic_tasks(self) -> None:
        every = partial(repeat, self._reactor.call_later)
        high_watermark_ms = self._settings.integer("replica.high.watermark.checkpoint.interval.ms")
        every(high_watermark_ms, self._replicas.checkpoint_high_watermarks)
        every(CHECK_INTERVAL_MS, self._clock.check)
        every(CHECK_INTERVAL_MS, self._expiry_hold.check)
        self._expiry_hold.survey()
        every(SYNC_CHECK_MS, HungSyncs(self._logs.directories).check)
        every(WATCH_INTERVAL_MS, self._watch_transfers)
        self._space.start(self._replicas.partitions)
        self._logs.steps = self._steps
        self._run_log_tasks()
        if self._listener_tls():
            self._check_certificates([])

    def _watch_transfers(self) -> None:
        links, now_ms = self.services.link_limits, self._clock.monotonic_ms()
        links.forget_old(now_ms)
        if links.unconfirmed:
            connections, is_only_broker = self._reactor.connections(), len(self.image.brokers) <= 1
            self._steps.run(watch_transfers(links, connections, now_ms, is_only_broker=is_only_broker))

    def _listener_tls(self) -> dict[str, ListenerTls]:
        return {name: tls for name, listener in self._listeners.items() if (tls := listener.traffic.tls)}

    def _check_certificates(self, logged: list[str]) -> None:
        """Log each problem once: at startup, after a rotation, or when its time comes."""
        now_ms, listeners = self._clock.wall_ms(), self._listener_tls().items()
        problems = [f"listener {name}: {text}" for name, tls in listeners for text in tls.problems(now_ms)]
        self._reactor.call_later(_CERTIFICATE_CHECK_MS, partial(self._check_certificates, problems))
        for problem in problems:
            if problem not in logged:
                _log.warning("%s", problem)

    def _run_log_tasks(self) -> None:
        now_ms = self._clock.monotonic_ms()
        wait_ms = 1000  # after an error, such as a shortage of memory, which the event loop logs
        try:
            self._logs.handle_timer(now_ms)
            wait_ms = max(1, self._logs.next_deadline_ms() - now_ms)
        finally:
            self._reactor.call_later(wait_ms, self._run_log_tasks)

    # Run and stop ----------------------------------------------------------------------------------

    def run(self) -> bool:
        """Serve on this thread until stopped, then shut down; return whether the shutdown was clean.

        Everything is closed when this returns or raises.
        """
        try:
            self._reactor.run()
        finally:
            clean = self._shut_down()
        return clean and not self._role.failure

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        """Schedule a callback on the broker's thread. Call it from that thread, or before `run`."""
        self._reactor.call_later(delay_ms, callback)

    def stop(self, *, now: bool = False) -> None:
        """Make `run` return; safe from any thread or signal handler.

        Args:
            now: do not wait for requests in flight.
        """
        stop = partial(self._reactor.stop, 0 if now else STOP_DEADLINE_MS)
        if now or self._made_role is None:
            stop()
        else:
            self._made_role.leave(stop)

    def _shut_down(self) -> bool:
        self._role.close()
        self._request_log.close()
        self._moves.close()
        self._security.close()
        if self._tiering is not None:
            self._tiering.close()
        self._threads.close()
        self._cleaning.close()
        if self._cold_reads is not None:
            self._cold_reads.close()
        try:
            # Flush first, because stopping the controller records a clean shutdown.
            self._logs.flush()
            self._controller.stop()
            if self.coordinators is not None:
                self.coordinators.note_unchecked()
        except (ApiError, OSError) as error:
            _log.error("the metadata log could not be closed: %s; the next startup recovers it", error)
            self._logs.release()
            return False
        return self._logs.shutdown(broker_epoch=self._controller.broker_epoch)
