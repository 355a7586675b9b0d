"""Wires a broker into a cluster, and takes it through the startup of rule R1.

Catch up with the metadata, register, load the logs, ask to be unfenced, serve. The steps that wait for the
controller run the event loop themselves, with client connections refused. Nothing is formatted, loaded or
renamed before the registration is accepted.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from barnabas.base.entropy import Entropy
from barnabas.base.timeline import CHECK_INTERVAL_MS, LEAD_MS_MIN, Timeline
from barnabas.client.address import address_text
from barnabas.cluster.admission import Admission
from barnabas.cluster.channel import Connector
from barnabas.cluster.isr_source import ClusterIsrSource
from barnabas.cluster.last_run import ClockLead, LastRunWriter
from barnabas.cluster.metadata_observer import TOO_OLD
from barnabas.cluster.peers import Peers
from barnabas.cluster.quorum import Quorum
from barnabas.cluster.remote_controller import RemoteController
from barnabas.cluster.replication import Replication
from barnabas.config.cluster import controller_addresses, inter_broker_listener, static_voters
from barnabas.config.settings import Settings
from barnabas.controller.node_records import NodeIdentity
from barnabas.fetch.reader import SelectReplica
from barnabas.handlers.forwarding import AdvertisedApis, forwarded_routes
from barnabas.metadata.formatting import LogDirs, LogDirsPlan
from barnabas.metadata.records import MetadataError
from barnabas.metadata.takeover import tiered_topics
from barnabas.net.contracts import Timer
from barnabas.net.outbound import OutboundConnection
from barnabas.net.reactor import Reactor
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.replica.replica_selector import select_in_rack
from barnabas.server.component_configs import socket_buffer_bytes
from barnabas.server.peer_security import PeerSecurity
from barnabas.server.start_directories import StartDirectories
from barnabas.storage.checkpoints.directory_checkpoints import clean_marker_epoch
from barnabas.storage.loading.last_use import new_incarnation_id
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LogManager
from barnabas.system.worker import RunBlocking, run_inline

if TYPE_CHECKING:
    from barnabas.handlers.services import BrokerServices
    from barnabas.metadata.image import MetadataDelta
    from barnabas.net.tls_context import ListenerTls
    from barnabas.server.log_moves import LogMoves
    from barnabas.storage.repair.log_repair import LogRepair

_log = logging.getLogger(__name__)

_LOGIN_CHECK_MS: Final = 1000


class ClusterMember:
    """The `Role` of a broker with `process.roles=broker`. It owns the links to controllers and other brokers.

    The startup steps raise MetadataError.
    """

    metadata_dir = ""

    def __init__(
        self,
        settings: Settings,
        *,
        reactor: Reactor,
        clock: Timeline,
        entropy: Entropy,
        run_blocking: RunBlocking = run_inline,
        listener_tls: Mapping[str, ListenerTls],
    ) -> None:
        self._run_blocking = run_blocking
        self._settings = settings
        self._reactor = reactor
        self._clock = clock
        self._entropy = entropy
        self._is_serving = False
        self._incarnations: list[bytes] = []
        self._last_run: LastRunWriter
        self._lead: ClockLead | None = None
        self._listener_tls = listener_tls
        self._security: list[PeerSecurity] = []
        self.failure: str | None = None
        quorum = Quorum(
            self._connector(
                settings.strings("controller.listener.names")[0].upper(), "sasl.mechanism.controller.protocol"
            ),
            clock,
            controller_addresses(settings),
            node_id=settings.node_id,
            timeout_ms=settings.integer("controller.socket.timeout.ms"),
        )
        quorum.voters, quorum.configured = static_voters(settings), static_voters(settings)
        self.controller = RemoteController(quorum, settings, self._fail)
        self.isr_source = ClusterIsrSource(self.controller.observer)
        self.routes = forwarded_routes(self.controller)
        self.advertised_apis = AdvertisedApis(quorum)
        self.peers = Peers(
            self._connector(inter_broker_listener(settings).name, "sasl.mechanism.inter.broker.protocol"),
            self.controller.image,
            node_id=settings.node_id,
            timeout_ms=settings.integer("request.timeout.ms"),
            cluster_id=lambda: quorum.cluster_id,
        )
        self.controller.subscribe(self.peers.metadata_changed)
        self.replication: Replication | None = None
        self.select_replica: SelectReplica | None = None
        if settings.text("replica.selector.class"):
            self.select_replica = partial(select_in_rack, self.controller.image)

    @property
    def deleted_topic_ids(self) -> set[bytes]:
        return self.controller.deleted_topic_ids

    def renew_tls(self, settings: Settings) -> None:
        for security in self._security:
            security.renew_tls(settings)

    @property
    def scram_logins(self) -> frozenset[str]:
        logins = (security.current.credentials for security in self._security)
        return frozenset(one.user for one in logins if one and one.mechanism.startswith("SCRAM"))

    def login_problems(self) -> list[str]:
        logins = (security.current.credentials for security in self._security)
        return list(dict.fromkeys(problem for one in logins if one and (problem := one.problem())))

    def _connector(self, listener: str, mechanism_key: str) -> Connector:
        settings = self._settings
        security = PeerSecurity(
            settings, listener, mechanism_key, self._listener_tls.get(listener), self._clock
        )
        self._security.append(security)
        credentials = security.current.credentials
        buffer_bytes = socket_buffer_bytes(settings, "replica.socket.receive.buffer.bytes")
        return Connector(
            listener=listener,
            dial=lambda *link: OutboundConnection(
                self._reactor,
                *link,
                tls=security.current.tls,
                receive_buffer_bytes=buffer_bytes,
                silence_ms=settings.integer("socket.connection.setup.timeout.ms"),
            ),
            authenticate=credentials.login if credentials else None,
            is_login_by_host=True,
            run_blocking=self._reactor.logins.run if credentials else run_inline,
            waits_while_moving=True,
            call_later=self._reactor.call_later,
            setup_timeout_ms=settings.integer("socket.connection.setup.timeout.ms"),
        )

    def lock(self, logs: LogManager) -> None:
        """Leave that to `join`, because locking creates the directories."""

    def check(
        self, plan: LogDirsPlan, node: NodeIdentity, directories: StartDirectories, logs: LogManager
    ) -> None:
        self._catch_up(plan, node, directories, logs)

    def join(
        self, plan: LogDirsPlan, node: NodeIdentity, directories: StartDirectories, logs: LogManager
    ) -> LogDirs:
        plan = self._register(plan, node, directories, logs)
        directories.prepare(plan)
        self._write_last_run(logs.directories)
        self.controller.subscribe(lambda *_: self._write_last_run())
        return plan.log_dirs

    def _catch_up(
        self, plan: LogDirsPlan, node: NodeIdentity, directories: StartDirectories, logs: LogManager
    ) -> Admission:
        """Fetch the metadata, and check the directories and the settings against it."""
        observer = self.controller.observer
        is_formatted = len(plan.log_dirs.formatted) < len(plan.log_dirs.directory_ids)
        if is_formatted:
            logs.lock_directories()  # otherwise after registering, because locking creates them
        admission = Admission(observer.image, node.node_id, logs.directories, plan.log_dirs)
        observer.expected = admission.position
        ids = plan.log_dirs.directory_ids
        observer.directory_id = ids.get(plan.log_dirs.metadata_dir) or next(iter(ids.values()))
        observer.start(plan.log_dirs.cluster_id if is_formatted else self._settings.cluster_id)
        self._run_until(lambda: observer.is_caught_up and observer.voters.is_checked)
        directories.check(plan, observer.image)
        self._require_min_isr(admission)
        return admission

    def _register(
        self, plan: LogDirsPlan, node: NodeIdentity, directories: StartDirectories, logs: LogManager
    ) -> LogDirsPlan:
        """Catch up on the metadata, check for data loss and register; return `plan` with the cluster id."""
        observer, membership = self.controller.observer, self.controller.membership
        admission = self._catch_up(plan, node, directories, logs)
        has_all_records = self._admit(admission)
        epochs = {clean_marker_epoch(directory) for directory in logs.directories}
        before = observer.image.brokers.get(node.node_id)
        incarnation_id = new_incarnation_id(self._entropy, follows_own_run=not logs.foreign_roots)
        self._incarnations = [incarnation_id, *([before.incarnation_id] if before else [])]
        may_tier = self._settings.boolean("remote.log.storage.system.enable") or any(
            tiered_topics(observer.image)
        )
        self._last_run = LastRunWriter(logs.directories, self._run_blocking, may_tier=may_tier)
        self._lead = admission.clock_lead
        self._write_last_run(admission.formatted)
        logs.require_online_directory()
        online = [plan.log_dirs.directory_ids[one.path] for one in logs.directories if one.online]
        node = replace(node, log_dirs=tuple(online))
        registering_ms = self._clock.monotonic_ms()
        membership.register(
            node, self._incarnations[0], epochs.pop() if has_all_records and len(epochs) == 1 else -1
        )
        self._run_until(lambda: membership.is_in_image)
        self._compare_clocks(self._clock.monotonic_ms() - registering_ms)
        self.controller.request_producer_ids()
        logs.lock_directories()
        assert observer.cluster_id is not None
        return replace(plan, log_dirs=replace(plan.log_dirs, cluster_id=observer.cluster_id))

    def _compare_clocks(self, registration_took_ms: int) -> None:
        """Hold back expiry if this clock is ahead of the controller's.

        The controller dated the newest metadata record during this broker's registration. Any earlier record
        may simply be old, and one from a snapshot has no date.
        """
        controller_ms = self.controller.observer.position.timestamp
        if controller_ms < 0:
            return
        lead_ms, earlier = self._clock.wall_ms() - controller_ms, self._lead
        if lead_ms - registration_took_ms < LEAD_MS_MIN:
            self._lead = None
        else:
            since_ms = controller_ms
            if earlier is not None and abs(lead_ms - earlier.lead_ms) < LEAD_MS_MIN:
                since_ms = min(since_ms, earlier.since_ms)
            self._lead = ClockLead(lead_ms, since_ms)
            self._clock.note_lead(lead_ms, since_ms + lead_ms)
            self._await_correction(self._clock.stepped_ms() - lead_ms)
        if self._lead != earlier:
            self._write_last_run()

    def _await_correction(self, right_step_ms: int) -> None:
        """Forget the lead once the clock is set back, so that it gets a new hour if a boot brings it back."""
        if self._clock.stepped_ms() - right_step_ms < LEAD_MS_MIN:
            self._lead = None
            self._write_last_run()
        else:
            self._reactor.call_later(CHECK_INTERVAL_MS, partial(self._await_correction, right_step_ms))

    def _require_min_isr(self, admission: Admission) -> None:
        own = self._settings.integer("min.insync.replicas")
        if (stored := admission.lower_min_isr(own)) is not None:
            controller = address_text(*controller_addresses(self._settings)[0])
            raise MetadataError(
                f"this broker has min.insync.replicas={own}, but the controller has stored "
                f"min.insync.replicas={stored} for all brokers, which takes precedence. acks=all would "
                "succeed with fewer copies than this broker asks for. Raise the cluster's value with "
                f"`kafka-configs.sh --bootstrap-controller {controller} --alter --entity-type brokers "
                f"--entity-default --add-config min.insync.replicas={own}`, "
                f"or set min.insync.replicas={stored} on this broker to accept it"
            )

    def _admit(self, admission: Admission) -> bool:
        """Raise if joining may lose data, unless accepted (R22); return whether all replicas are intact."""
        self._require_accepted(
            admission.lost_metadata(
                has_position=self.controller.observer.has_expected,
                deleted_topic_ids=self.controller.deleted_topic_ids,
            ),
            "Put the controllers' data back, or start with --accept-data-loss to go on with what they have; "
            "logs that they do not know are then renamed to -stray",
        )
        self._run_until(self.controller.membership.previous_session_has_ended)
        lost = admission.lost_replicas()
        self._require_accepted(
            admission.refusal(lost),
            "Put the data back, or start the other replicas first; if they elect no leader, run "
            "`barnabas cluster recover`. To give up the records everywhere, start with --accept-data-loss",
        )
        if self._settings.boolean("unsafe.accept.data.loss"):
            _log.warning("--accept-data-loss turns off safety checks; restart without it when all is in sync")
        return not lost

    def _require_accepted(self, loss: str | None, remedy: str) -> None:
        if loss is not None:
            if not self._settings.boolean("unsafe.accept.data.loss"):
                raise MetadataError(f"{loss}. {remedy}")
            _log.warning("accepting data loss: %s", loss)

    def _write_last_run(self, now_in: Iterable[LogDirectory] | None = None) -> None:
        observer = self.controller.observer
        own = observer.image.brokers.get(self._settings.node_id)
        epoch = own.broker_epoch if own else -1
        self._last_run.write(self._incarnations, epoch, observer.position, lead=self._lead, now_in=now_in)

    def keep_alive(self) -> None:
        """Run one event loop iteration, so that heartbeats continue."""
        self._reactor.call_soon(lambda: None)
        self._reactor.run_turn()

    def _set_misfits_aside(self, logs: LogManager) -> None:
        """Rename to `-stray` the logs that end past their recovery point, to replicate them again.

        They may be another partition's, which leader epochs would not reveal. A log stays if the partition
        has no leader or this broker is in its ISR or ELR.
        """
        node_id = self._settings.node_id
        for key in sorted(logs.registry.damaged.misfits - logs.registry.damaged.unopened.keys()):
            _log.warning(
                "%s does not end at its checkpointed offset; is it corrupt or replaced? "
                "Unless it is now renamed to -stray and copied again, check it with barnabas doctor",
                key,
            )
            known = self.controller.image.partition(*key)
            if known and known.leader >= 0 and node_id not in (*known.isr, *known.eligible_leader_replicas):
                logs.registry.set_aside(*key)

    def host(self, replicas: ReplicaManager, logs: LogManager, formatted: LogDirs) -> None:
        """Set up ISR management and follower fetchers for `replicas`."""
        del formatted
        self._set_misfits_aside(logs)
        self.replication = Replication(self.controller, self.peers, replicas, self._settings, self._clock)
        self._reactor.add_stopping_hook(self.replication.fetchers.close)

    def watch_replicas(self, logs: LogManager, moves: LogMoves, repair: Callable[[], LogRepair]) -> None:
        assert self.replication is not None
        self.controller.membership.on_directories_known = moves.report_all_directories
        self.replication.repair_damaged(logs, moves.report_directories, repair())

    def metadata_changed(self, delta: MetadataDelta) -> Iterable[tuple[bytes, int]]:
        assert self.replication is not None
        return self.replication.metadata_changed(delta)

    def serve(self, services: BrokerServices) -> None:
        """Start accepting client connections, and run the event loop until the broker is unfenced."""
        del services
        membership = self.controller.membership
        self._reactor.admit_connections(True)
        # The controller does not elect a replica whose directory appears offline, and would not retry.
        self._reactor.call_soon(partial(self.controller.assignments.when_confirmed, membership.unfence))
        self._run_until(lambda: not membership.is_fenced)
        self._is_serving = True
        _log.info("broker %d joined cluster %s", self._settings.node_id, self.controller.observer.cluster_id)

    def leave(self, stop: Callable[[], None]) -> None:
        """Do a controlled shutdown, if enabled and serving, then call `stop`."""
        self._reactor.call_soon_threadsafe(partial(self._leave, stop))

    def _leave(self, stop: Callable[[], None]) -> None:
        if self._is_serving and self._settings.boolean("controlled.shutdown.enable"):
            self.controller.membership.leave(stop)
        else:
            stop()

    def close(self) -> None:
        self.controller.stop()
        self.peers.close()
        if self.replication is not None:
            self.replication.fetchers.close()

    def _run_until(self, is_done: Callable[[], bool]) -> None:
        """Run the event loop for a step of startup.

        Its timeout does not run while metadata is loading, or while a login needs an operator. A supervisor
        would restart the broker, and each start would try a rejected key until the account is locked.
        """
        timeout_ms = self._settings.integer("initial.broker.registration.timeout.ms")
        timer: Timer

        def check_progress() -> None:
            nonlocal timer
            left_ms = timeout_ms - self.controller.observer.since_progress_ms()
            if left_ms > 0:
                timer = self._reactor.call_later(int(left_ms), check_progress)
            elif problems := self.login_problems():
                _log.warning("still waiting to join the cluster, because %s", "; ".join(problems))
                await_operator()
            else:
                self._timed_out()

        def await_operator() -> None:
            nonlocal timer
            if self.login_problems():
                timer = self._reactor.call_later(_LOGIN_CHECK_MS, await_operator)
            else:
                timer = self._reactor.call_later(timeout_ms, check_progress)

        timer = self._reactor.call_later(timeout_ms, check_progress)
        while self.failure is None and not self._reactor.is_stopping and not is_done():
            self._reactor.run_turn()
        timer.cancel()
        if self.failure is not None or self._reactor.is_stopping:
            raise MetadataError(self.failure or "stopped before joining the cluster")

    def _timed_out(self) -> None:
        failures = self.controller.observer.failures
        what = "cannot be joined" if TOO_OLD in failures.values() else "is unreachable"
        reasons = ", ".join(f"{at}: {why}" for at, why in failures.items())
        self._fail(
            f"the controller quorum {what} ({reasons})" if failures else self.controller.membership.obstacle
        )

    def _fail(self, why: str) -> None:
        self.failure = self.failure or why
        if self._is_serving:
            _log.error("shutting down: %s", why)
            self._reactor.stop(0)
