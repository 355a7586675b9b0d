"""The embedded controller without a broker, for test and development clusters.

It is the only voter, so it is a single point of failure. `ControllerNode` has no sockets and runs in the
simulator; `ControllerServer` puts it behind a loopback listener.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from typing import Any, Final

from barnabas.base import broker_files
from barnabas.base.clock import Clock, SystemClock
from barnabas.base.entropy import Entropy, SystemEntropy
from barnabas.base.errors import ApiError
from barnabas.base.timeline import CHECK_INTERVAL_MS, Timeline
from barnabas.config.listeners import ListenerAddress, SecurityProtocol
from barnabas.config.settings import Settings
from barnabas.controller.controller import Controller, NodeIdentity
from barnabas.controller.membership import Membership, leaderless_elections
from barnabas.controller.metadata_feed import MetadataFeed
from barnabas.controller.partition_changes import Election
from barnabas.handlers.controller.dispatch import CONTROLLER_ROUTES, FORWARDED_ROUTES
from barnabas.handlers.controller.memory_connection import MemoryConnection
from barnabas.handlers.controller.services import ControllerServices
from barnabas.handlers.dispatch import Dispatcher
from barnabas.handlers.strict import strict_routes
from barnabas.metadata.formatting import open_log_dirs, read_bootstrap_checkpoint
from barnabas.metadata.image import Endpoint
from barnabas.metadata.metadata_log import MetadataLog
from barnabas.metadata.records import MetadataError
from barnabas.net.listener import ListenError
from barnabas.net.reactor import Reactor
from barnabas.protocol import frames, messages
from barnabas.server import component_configs as configs
from barnabas.server.broker import STOP_DEADLINE_MS, StartError
from barnabas.server.hidden_settings import warn_of_hidden
from barnabas.server.security import restrict
from barnabas.server.standalone import METADATA_TICK_MS
from barnabas.storage.log_directory import LogDirectory
from barnabas.system.disk import Disk, OsDisk
from barnabas.timing.timer_wheel import TimerWheel

_log = logging.getLogger(__name__)

_CHECKS_PER_SESSION: Final = 8


class ControllerNode:
    """A controller that is driven by requests and by a timer wheel."""

    def __init__(
        self, settings: Settings, *, clock: Timeline, disk: Disk, entropy: Entropy, wheel: TimerWheel
    ) -> None:
        self._settings = settings
        self._clock = clock
        self._disk = disk
        self._entropy = entropy
        self._wheel = wheel
        self._is_running = False
        self._opened = ExitStack()
        self.dispatcher: Dispatcher[ControllerServices] = Dispatcher(
            routes=CONTROLLER_ROUTES, complete_parked_fetches=False
        )
        self.controller: Controller
        self.services: ControllerServices

    def start(self, endpoint: Endpoint | None = None, on_failure: Callable[[], None] = lambda: None) -> None:
        """Format or load the metadata directory and become the leader.

        Args:
            endpoint: where brokers reach this node, if not at the configured listener.
            on_failure: called when the directory fails.
        Raises:
            MetadataError, ApiError, OSError: the directory cannot be used.
        """
        settings, disk = self._settings, self._disk
        endpoint = endpoint or configs.controller_endpoint(settings)
        path = os.path.abspath(settings.text("metadata.log.dir") or settings.log_dirs[0])
        disk.make_dirs(path)
        lock = disk.lock(f"{path}/{broker_files.LOCK.name}")
        if lock is None:
            raise MetadataError(f"{path} is in use by another process; stop it, or use another directory")
        with ExitStack() as opened:
            opened.callback(lock.close)
            formatted = open_log_dirs(
                disk=disk,
                log_dirs=[path],
                metadata_dir=path,
                node_id=settings.node_id,
                controller_endpoint=endpoint,
                entropy=self._entropy,
                now_ms=self._clock.wall_ms(),
                cluster_id=settings.cluster_id,
            )
            log = MetadataLog(
                directory=LogDirectory(disk, path, lambda *_: on_failure()),
                node_id=settings.node_id,
                clock=self._clock,
                entropy=self._entropy,
                config=configs.metadata_log_config(settings),
            )
            node = NodeIdentity(
                node_id=settings.node_id,
                endpoints=(),
                controller_endpoint=endpoint,
                log_dirs=(),
                static_configs=settings.static_values,
                provided_configs=settings.provided,
                is_broker=False,
            )
            self.controller = Controller(log=log, node=node, clock=self._clock, entropy=self._entropy)
            opened.callback(self.controller.abandon)
            self.controller.load(read_bootstrap_checkpoint(disk, path))
            self.controller.start()
            warn_of_hidden(settings, self.controller.broker_configs())
            self._serve(formatted.cluster_id, endpoint)
            self._opened = opened.pop_all()

    def _serve(self, cluster_id: str, endpoint: Endpoint) -> None:
        settings, controller = self._settings, self.controller
        session_ms = settings.integer("broker.session.timeout.ms")
        strict = strict_routes() if settings.is_strict else {}
        forwarded = {key: strict.get(key, route) for key, route in FORWARDED_ROUTES.items()}
        self.services = ControllerServices(
            cluster_id=cluster_id,
            node_id=settings.node_id,
            clock=self._clock,
            image=controller.image,
            controller=controller,
            settings=configs.handler_settings(settings),
            advertised_apis={key: route.advertised for key, route in sorted(CONTROLLER_ROUTES.items())},
            advertised={endpoint.name: endpoint},
            members=Membership(controller, self._clock, session_ms),
            feed=MetadataFeed(controller, self._clock, self._wheel),
            forwarded=Dispatcher(routes=forwarded),
        )
        self.dispatcher.services = self.services.forwarded.services = self.services
        restrict(self.services, [self.dispatcher, self.services.forwarded], settings)
        self._is_running = True
        self._every(CHECK_INTERVAL_MS, self._clock.check)
        self._every(METADATA_TICK_MS, controller.tick)
        self._every(
            settings.integer("delegation.token.expiry.check.interval.ms"), controller.remove_expired_tokens
        )
        self._every(max(1, session_ms // _CHECKS_PER_SESSION), self.services.members.expire_sessions)
        self._every(
            settings.integer("unclean.leader.election.interval.ms"),
            lambda: controller.commit(leaderless_elections(controller.partition_rules())),
        )
        if settings.boolean("auto.leader.rebalance.enable"):
            interval_ms = 1000 * settings.integer("leader.imbalance.check.interval.seconds")
            self._every(interval_ms, lambda: controller.elect_leaders(Election.PREFERRED, None))

    def _every(self, interval_ms: int, task: Callable[[], object]) -> None:
        def run() -> None:
            if self._is_running:
                self._every(interval_ms, task)
                task()

        self._wheel.add(self._clock.monotonic_ms() + interval_ms, run)

    def send(
        self, request: messages.Message, on_response: Callable[[Any], None], version: int | None = None
    ) -> None:
        """Serve a request in memory, by default in its newest version.

        `on_response` is called before this returns, or later for a Fetch that waits.
        """
        assert request.api_key is not None
        route = CONTROLLER_ROUTES[request.api_key]
        key, used = route.spec.key, route.versions[-1] if version is None else version

        def decode(frame: bytes | None) -> None:
            if frame is None:
                on_response(None)
            else:
                body = frames.decode_response_header(memoryview(frame), key, used)[1]
                on_response(route.spec.response.decode_from(frame, used, body)[0])

        frame = frames.encode_request_header(key, used, 0, None) + request.encode(used)
        MemoryConnection("simulated", decode).deliver(self.dispatcher, frame)

    def stop(self) -> None:
        """Complete waiting fetches and close the log."""
        self._is_running = False
        with self._opened:
            self.services.feed.wake_all()
            self.controller.stop()


class ControllerServer:
    """A controller on a loopback listener, started, run and stopped like a `Broker`."""

    def __init__(self, settings: Settings, *, clock: Clock | None = None, disk: Disk | None = None) -> None:
        clock = Timeline(clock or SystemClock())
        wheel = TimerWheel(clock.monotonic_ms())
        self._settings = settings
        self._has_failed = False
        self.reactor = Reactor(clock=clock, timers=wheel, limits=configs.connection_limits(settings))
        self.node = ControllerNode(
            settings, clock=clock, disk=disk or OsDisk(), entropy=SystemEntropy(), wheel=wheel
        )
        self.addresses: list[ListenerAddress] = []

    def start(self, _progress: object = None) -> None:
        """Bind the listener and load the metadata, or raise StartError."""
        settings = self._settings
        name = configs.controller_endpoint(settings).name
        address = replace(settings.controller_listener or settings.listeners[0], name=name)
        try:
            if not address.is_loopback or address.security_protocol is not SecurityProtocol.PLAINTEXT:
                raise StartError(f"{address}: the embedded controller serves only plaintext on loopback")
            port = self.reactor.listen(configs.listener_config(settings, address), self.node.dispatcher).port
            self.node.start(Endpoint(name=name, host=address.host, port=port), self._fail)
        except (StartError, ListenError, MetadataError, ApiError, OSError) as error:
            self.reactor.close()
            raise StartError(str(error)) from error
        self.addresses = [replace(address, port=port)]
        self.reactor.add_stopping_hook(self.node.services.feed.wake_all)
        _log.info(
            "controller of cluster %s; for tests and development, not for production",
            self.node.services.cluster_id,
        )

    def _fail(self) -> None:
        self._has_failed = True
        self.stop(now=True)

    def run(self) -> bool:
        """Serve until stopped; return whether the shutdown was clean."""
        try:
            self.reactor.run()
        finally:
            self.node.stop()
        return not self._has_failed

    def stop(self, *, now: bool = False) -> None:
        """Make `run` return; safe from any thread or signal handler."""
        self.reactor.stop(0 if now else STOP_DEADLINE_MS)
