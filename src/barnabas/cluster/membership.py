"""Registration, heartbeats, fencing and controlled shutdown (KIP-631)."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import asdict
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.client.address import address_text
from barnabas.client.errors import error_name
from barnabas.cluster.metadata_observer import MetadataObserver
from barnabas.cluster.quorum import Quorum
from barnabas.config.settings import Settings
from barnabas.controller.node_records import NodeIdentity
from barnabas.metadata.features import (
    ACCEPTS_DATA_LOSS,
    DURABLE_BATCHES,
    STORES_CONSENT,
    SUPPORTED_FEATURES,
)
from barnabas.metadata.image import MetadataDelta, MetadataImage
from barnabas.metadata.snapshot_records import CORDONED_SINCE, DIRECTORIES_SINCE
from barnabas.net.contracts import Timer
from barnabas.protocol import messages as m

_log = logging.getLogger(__name__)

_URGENT_INTERVAL_MS: Final = 50
"""Between heartbeats while this broker waits for the controller's permission to serve or to stop."""

_LONG_SHUTDOWN_MS: Final = 5000
"""After this time, the log says why a controlled shutdown has not ended."""

_NO_PROGRESS: Final = "the controller did not admit this broker within initial.broker.registration.timeout.ms"
_REFUSALS: Final[dict[int, str]] = {
    ErrorCode.INCONSISTENT_CLUSTER_ID: "wrong cluster id",
    ErrorCode.UNSUPPORTED_VERSION: "unsupported feature level",
    ErrorCode.INVALID_REGISTRATION: "a log directory has the directory.id of another broker; is it a copy?",
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "this broker's principal lacks the ClusterAction permission",
}


class Membership:
    """This broker's session with the controller.

    Args:
        fail: stops the broker, given the reason.

    Attributes:
        broker_epoch: -1 until registered.
        obstacle: why the broker is not registered yet.
        on_directories_known: called once a repeated registration has named the log directories.
    """

    def __init__(
        self, quorum: Quorum, observer: MetadataObserver, settings: Settings, fail: Callable[[str], None]
    ) -> None:
        self.broker_epoch = -1
        self.obstacle = _NO_PROGRESS
        self.on_directories_known: Callable[[], None] = lambda: None
        self._registration: m.BrokerRegistrationRequest | None = None
        self._is_repeating = False
        self._quorum = quorum
        self._observer = observer
        self._settings = settings
        self._node_id = settings.node_id
        self._fail = fail
        self._call_later = quorum.connector.call_later
        self._is_ready = False
        self._on_released: Callable[[], None] | None = None
        self._offline_dirs: list[bytes] = []
        self._cordoned_dirs: list[bytes] | None = None
        self._unreported_failure: Timer | None = None
        self._next: Timer | None = None  # None while a heartbeat is in flight
        self._is_due = False
        self._unfenced_until_ms = 0
        self._confirmed_ms: int | None = None  # when the controller last accepted a heartbeat

    @property
    def is_in_image(self) -> bool:
        """Whether the metadata image has been replayed up to this broker's current registration."""
        own = self._observer.image.brokers.get(self._node_id)
        return own is not None and own.broker_epoch == self.broker_epoch

    @property
    def is_fenced(self) -> bool:
        """Whether this broker is fenced, or its registration is not in the image yet."""
        return not self.is_in_image or self._observer.image.brokers[self._node_id].fenced

    def may_be_fenced(self) -> bool:
        """Return whether this broker is fenced or its session may have expired without its knowledge."""
        return self._quorum.clock.monotonic_ms() >= self._unfenced_until_ms

    def cut_off_notice(self) -> str | None:
        """Return a warning for operators if no heartbeat has been accepted for a whole session."""
        if self._confirmed_ms is None:
            return None
        silent_ms = self._quorum.clock.monotonic_ms() - self._confirmed_ms
        if silent_ms < self._settings.integer("broker.session.timeout.ms"):
            return None
        return (
            f"broker {self._node_id} has been cut off from the controller for {silent_ms // 1000} s, "
            "so it may be fenced, and the leaders and offsets that it reports may be out of date"
        )

    def previous_session_has_ended(self) -> bool:
        """Return whether this node id is unregistered or fenced; if not, note the duplicate in `obstacle`."""
        before = self._observer.image.brokers.get(self._node_id)
        if before is not None and not before.fenced:
            self._note_obstacle(ErrorCode.DUPLICATE_BROKER_REGISTRATION)
        return before is None or before.fenced

    def register(self, node: NodeIdentity, incarnation_id: bytes, clean_epoch: int) -> None:
        """Register with the controller, fenced at first, and keep sending heartbeats.

        Args:
            clean_epoch: the broker epoch of the last run if that flushed every log, else -1 (KIP-966).
        """
        image = self._observer.image
        for name, level in image.features.items():
            low, high = SUPPORTED_FEATURES.get(name, (0, 0))
            if not low <= level <= high:
                self._fail(
                    f"unsupported feature level: the cluster has {name}={level}, supported are {low}-{high}"
                )
                return
        markers = [DURABLE_BATCHES, STORES_CONSENT]
        if self._settings.boolean("unsafe.accept.data.loss"):
            markers.append(ACCEPTS_DATA_LOSS)
        before = image.brokers.get(self._node_id)
        has_all_dirs = before is not None and set(before.log_dirs) <= set(node.log_dirs)
        self._register(
            m.BrokerRegistrationRequest(
                broker_id=self._node_id,
                cluster_id=self._observer.cluster_id or "",
                incarnation_id=incarnation_id,
                listeners=[m.BrokerRegistrationRequestListener(**asdict(one)) for one in node.endpoints],
                features=[
                    m.BrokerRegistrationRequestFeature(
                        name=name, min_supported_version=low, max_supported_version=high
                    )
                    for name, (low, high) in (SUPPORTED_FEATURES | dict.fromkeys(markers, (0, 1))).items()
                ],
                rack=node.rack,
                log_dirs=list(node.log_dirs),
                previous_broker_epoch=clean_epoch if has_all_dirs else -1,
            )
        )

    def _register(self, request: m.BrokerRegistrationRequest) -> None:
        def received(response: Any) -> None:
            code = ErrorCode.REQUEST_TIMED_OUT if response is None else response.error_code
            if code == ErrorCode.NONE:
                is_first, self._registration = self._registration is None, request
                self.broker_epoch, self.obstacle = response.broker_epoch, _NO_PROGRESS
                if is_first:
                    self._heartbeat()
            elif code in _REFUSALS:
                self._fail(f"the controller refused the registration: {_REFUSALS[code]}")
            else:
                self._note_obstacle(code)
                self._quorum.retry(lambda: self._register(request))

        self._quorum.send("heartbeat", request, received)

    def _note_obstacle(self, code: int) -> None:
        obstacle = waiting = f"the registration failed with {error_name(code)}"
        other = self._observer.image.brokers.get(self._node_id)
        if code == ErrorCode.DUPLICATE_BROKER_REGISTRATION and other is not None:
            at = ", ".join(address_text(one.host, one.port) for one in other.endpoints)
            obstacle = f"duplicate node id: broker {self._node_id} is running at {at}; set another node.id"
            waiting = f"waiting for the previous session of broker {self._node_id} ({at}) to expire"
        if obstacle != self.obstacle:
            self.obstacle = obstacle
            _log.info("%s", waiting)

    def unfence(self) -> None:
        """Ask the controller to unfence this broker, now that its logs are loaded."""
        self._is_ready = True
        self._heartbeat_now()

    def leave(self, on_released: Callable[[], None]) -> None:
        """Request a controlled shutdown; call back once it is confirmed, or has timed out."""
        if self._on_released is not None:
            return
        timeout_ms = self._settings.integer("controlled.shutdown.timeout.ms")

        def explain_wait() -> None:
            _log.warning(
                "still serving until the controller confirms the controlled shutdown, for at most "
                "controlled.shutdown.timeout.ms=%d; a second signal stops this broker at once",
                timeout_ms,
            )

        def give_up() -> None:
            _log.warning(
                "the controller did not confirm the controlled shutdown; stopping anyway, so its "
                "partitions wait for broker.session.timeout.ms"
            )
            released()

        timers = self._call_later(_LONG_SHUTDOWN_MS, explain_wait), self._call_later(timeout_ms, give_up)

        def released() -> None:
            for timer in timers:
                timer.cancel()
            on_released()

        self._on_released = released
        self._heartbeat_now()

    def cordon(self, log_dirs: Sequence[bytes]) -> None:
        """Report which log directories get no new replicas (KIP-1066)."""
        self._cordoned_dirs = list(log_dirs)
        self._heartbeat_now()

    def directories_offline(self, log_dirs: Sequence[bytes]) -> None:
        """Report failed log directories (KIP-858); stop the broker if the controller does not confirm it."""
        self._offline_dirs = list(log_dirs)
        self._unreported_failure = self._unreported_failure or self._call_later(
            self._settings.integer("log.dir.failure.timeout.ms"),
            lambda: self._fail("a log directory failure could not be reported to the controller"),
        )
        self._heartbeat_now()

    def metadata_changed(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Send a heartbeat at once if a registration changed or a broker is in controlled shutdown.

        That shutdown waits for every broker to report the new metadata offset.
        """
        if delta.brokers_changed or any(
            b.in_controlled_shutdown and not b.fenced for b in image.brokers.values()
        ):
            self._heartbeat_now()
        if (
            self._registration is not None
            and self.is_in_image
            and image.metadata_version >= DIRECTORIES_SINCE
        ):
            self._register_directories(self._registration, bool(image.brokers[self._node_id].log_dirs))

    def _register_directories(self, request: m.BrokerRegistrationRequest, are_known: bool) -> None:
        """Register again if metadata.version was too old to keep the directories (KAFKA-16757).

        The controller amends the registration of the same incarnation, which keeps its epoch.
        """
        if not are_known and not self._is_repeating:
            self._is_repeating = True
            _log.info("registering again, because metadata.version now has log directories")
            self._register(request)
        elif are_known and self._is_repeating:
            self._is_repeating = False
            self.on_directories_known()

    def _heartbeat_now(self) -> None:
        if self._next is None:
            self._is_due = True
        else:
            self._next.cancel()
            self._next = self._call_later(0, self._heartbeat)

    def _heartbeat(self) -> None:
        self._next, self._is_due = None, False
        can_cordon = self._observer.image.metadata_version >= CORDONED_SINCE
        request = m.BrokerHeartbeatRequest(
            broker_id=self._node_id,
            broker_epoch=self.broker_epoch,
            current_metadata_offset=self._observer.end_offset - 1,
            want_fence=not self._is_ready,
            want_shut_down=self._on_released is not None,
            offline_log_dirs=self._offline_dirs,
            cordoned_log_dirs=self._cordoned_dirs if can_cordon else None,
        )
        session_ms = self._settings.integer("broker.session.timeout.ms")
        session_end_ms = self._quorum.clock.monotonic_ms() + session_ms

        def received(response: Any) -> None:
            if response is not None and not response.error_code:
                self._unfenced_until_ms = 0 if response.is_fenced else session_end_ms
                self._confirmed_ms = self._quorum.clock.monotonic_ms()
            self._received(request, response)

        self._quorum.send("heartbeat", request, received, session_ms // 2)

    def _received(self, request: m.BrokerHeartbeatRequest, response: Any) -> None:
        code = ErrorCode.REQUEST_TIMED_OUT if response is None else response.error_code
        if code in (ErrorCode.STALE_BROKER_EPOCH, ErrorCode.BROKER_ID_NOT_REGISTERED):
            self._fail(
                f"broker {self._node_id} was unregistered, another process has taken its node.id, "
                "or the controllers were reset or restored"
            )
            return
        if not code and self._on_released is not None and response.should_shut_down:
            self._on_released()
            return
        if not code and self._unreported_failure and request.offline_log_dirs == self._offline_dirs:
            self._unreported_failure.cancel()
            self._unreported_failure = None
        is_urgent = code or self._on_released is not None or (self._is_ready and response.is_fenced)
        interval_ms = (
            _URGENT_INTERVAL_MS if is_urgent else self._settings.integer("broker.heartbeat.interval.ms")
        )
        self._next = self._call_later(0 if self._is_due else interval_ms, self._heartbeat)
