"""Applies dynamic broker configs to the components that use them.

The replica layer rebuilds each log's config itself, including broker defaults. This file handles the rest,
such as connection limits, TLS, producer expiration and cordoned directories. Every change reapplies all of
them, which is cheap and cannot miss one.
"""

from __future__ import annotations

import logging
import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.config.broker_checks import ALL_LOG_DIRS, usable_configs
from barnabas.config.definitions import BrokerConfigs
from barnabas.config.policy import BrokerPolicy, describe_ignored
from barnabas.config.settings import Settings
from barnabas.config.status import NOT_IMPLEMENTED, Status
from barnabas.controller.config_changes import CONFIG_TABLES
from barnabas.controller.source import MetadataSource
from barnabas.metadata.image import ConfigResource, ConfigResourceType, MetadataDelta
from barnabas.net.listener import Listener
from barnabas.net.reactor import Reactor
from barnabas.net.tls_config import CertificateDateError, ClientAuth, TlsConfig, TlsConfigError
from barnabas.server import component_configs as configs
from barnabas.server.hidden_settings import warn_of_hidden
from barnabas.server.log_moves import LogMoves
from barnabas.server.sync_notice import log_change
from barnabas.server.tls_settings import listener_tls, own_or_shared, require_truststore
from barnabas.storage.log_manager import LogManager

if TYPE_CHECKING:
    from barnabas.net.tls_context import ListenerTls

_log = logging.getLogger(__name__)


class DynamicConfigs:
    """Applies dynamic configs, on top of the static `settings`, to a broker's components.

    Args:
        wall_ms: the time at which a new certificate must be valid. Without it, dates are not checked.
        renew_outbound_tls: called once the listeners have accepted or refused their new key stores.
    """

    __slots__ = (
        "_applied",
        "_controller",
        "_directory_ids",
        "_listeners",
        "_logs",
        "_moves",
        "_policy",
        "_reactor",
        "_renew_outbound_tls",
        "_settings",
        "_stored_tls",
        "_wall_ms",
    )

    def __init__(
        self,
        settings: Settings,
        *,
        reactor: Reactor,
        listeners: Mapping[str, Listener],
        logs: LogManager,
        moves: LogMoves,
        controller: MetadataSource,
        directory_ids: Mapping[str, bytes],
        wall_ms: Callable[[], int | None] = lambda: None,
        renew_outbound_tls: Callable[[Settings], None],
    ) -> None:
        self._renew_outbound_tls = renew_outbound_tls
        self._wall_ms = wall_ms
        self._stored_tls: dict[str, TlsConfig] = {}  # one that is not in use must not block other changes
        self._settings = settings
        self._policy = BrokerPolicy(settings.static_values)
        self._reactor = reactor
        self._listeners = listeners
        self._logs = logs
        self._moves = moves
        self._controller = controller
        self._directory_ids = directory_ids
        self._applied: Settings | None = None

    def changed(self, delta: MetadataDelta, call_soon: Callable[[Callable[[], None]], None]) -> None:
        """Warn of changed configs that have no effect; if a broker config changed, reapply them all.

        Args:
            call_soon: defers metadata writes until all subscribers have seen this change.
        """
        self._warn_ignored(delta.configs_changed)
        if any(kind is ConfigResourceType.BROKER for kind, _ in delta.configs_changed):
            self._renew_tls(self.current())
            self._apply()
            call_soon(self._register_cordoned)

    def start(self) -> None:
        """Apply the stored dynamic configs, and have `check_listeners` validate future changes."""
        self._controller.check_listeners = self.check_listeners
        self._warn_ignored(self._controller.image.configs)
        warn_of_hidden(self._settings, self._controller.broker_configs())
        self.load_tls()
        self._apply()
        self._register_cordoned()

    def load_tls(self) -> None:
        """Give the listeners the stored TLS configs. Raises TlsConfigError if a restriction fails."""
        self._renew_tls(self.current(), at_startup=True)

    def _warn_ignored(self, configs: Mapping[ConfigResource, Iterable[str]]) -> None:
        """Warn, per resource type, of those `configs` that are set but have no effect."""
        statuses: dict[ConfigResourceType, dict[str, Status]] = defaultdict(dict)
        for (kind, resource), names in configs.items():
            values, table = self._controller.image.config(kind, resource), CONFIG_TABLES.get(kind)
            for name in sorted(values.keys() & names):
                if kind is ConfigResourceType.BROKER:
                    statuses[kind][name] = self._policy.dynamic_status(name, values[name])
                elif table is None or name not in table:
                    statuses[kind][name] = NOT_IMPLEMENTED
                elif values[name] != table.definition(name).default_text:
                    statuses[kind][name] = self._policy.for_this_node(table.definition(name).status)
        for kind, found in statuses.items():
            if ignored := describe_ignored(found):
                _log.warning("these dynamic %s configs have no effect: %s", kind.name.lower(), ignored)

    def current(self) -> Settings:
        now = self._controller.broker_configs()
        return self._settings.with_dynamic(now.cluster, now.broker)

    def _apply(self) -> None:
        for name, why in usable_configs(self._controller.broker_configs())[1].items():
            _log.warning(
                "ignoring the dynamic config %s: %s; change or delete it with `barnabas configs alter`",
                name,
                why.rstrip("."),
            )
        now = self.current()
        if self._applied is not None:
            log_change(self._applied, now, self._logs.directories)
        self._applied = now
        self._reactor.limit_connections(configs.connection_limits(now))
        for name, listener in self._listeners.items():
            self._reactor.limit_listener(
                listener,
                configs.listener_connections_max(now, name),
                configs.listener_creation_rate(now, name),
            )
        expiration_ms = now.integer("producer.id.expiration.ms")
        if expiration_ms != self._logs.registry.config.producer_id_expiration_ms:
            self._logs.registry.config = replace(
                self._logs.registry.config, producer_id_expiration_ms=expiration_ms
            )
            for log in self._logs.registry.logs.values():
                log.producers.expiration_ms = expiration_ms
        self._moves.settings_changed(now)
        cordoned = now.strings("cordoned.log.dirs")
        for directory in self._logs.directories:
            directory.cordoned = cordoned == [ALL_LOG_DIRS] or directory.path in map(
                os.path.abspath, cordoned
            )

    def check_listeners(self, after: BrokerConfigs) -> None:
        """Raise ApiError(INVALID_REQUEST) if `after` gives a TLS listener an unusable key or certificate."""
        then = self._settings.with_dynamic(after.cluster, after.broker)
        for address in self._settings.listeners:
            tls = self._listeners[address.name].traffic.tls
            if tls is not None:
                try:
                    config = listener_tls(then, address)
                    assert config is not None
                    require_truststore(then, address, config)
                    is_set_aside = config != tls.config and config == self._stored_tls.get(address.name)
                    tls.check(config, None if is_set_aside else self._wall_ms())
                except TlsConfigError as error:
                    raise ApiError(ErrorCode.INVALID_REQUEST, str(error)) from None

    def _renew_tls(self, now: Settings, *, at_startup: bool = False) -> None:
        """Reload the certificates for new connections, even if only the files' contents have changed."""
        for address in self._settings.listeners:
            tls = self._listeners[address.name].traffic.tls
            if tls is None:
                continue
            try:
                config = listener_tls(now, address)
                assert config is not None
                require_truststore(now, address, config)
                self._stored_tls[address.name] = config
                was_required = tls.config.client_auth is ClientAuth.REQUIRED
                if at_startup:
                    config = self._with_valid_certificate(address.name, tls, config)
                if tls.renew(config, None if at_startup else self._wall_ms()):
                    _log.info("%s: reloaded the key and certificates for new connections", address.name)
                is_open = (
                    config.client_auth is not ClientAuth.REQUIRED and not address.security_protocol.has_sasl
                )
                if was_required and is_open:
                    _log.warning(
                        "a dynamic config replaces a secured listener with an open one: %s admits clients "
                        "without a certificate; if that is not meant, change it with `barnabas configs "
                        "alter`",
                        address.name,
                    )
            except TlsConfigError as error:
                if at_startup and _admission(now, address.name) != _admission(self._settings, address.name):
                    raise TlsConfigError(
                        f"listener {address.name}: its dynamic configs restrict clients but cannot be "
                        f"applied: {error}"
                    ) from None
                if at_startup:
                    require_truststore(self._settings, address, tls.config)
                _log.error("%s; the listener keeps its previous TLS configuration", error)
        self._renew_outbound_tls(now)

    def _with_valid_certificate(self, listener: str, static: ListenerTls, stored: TlsConfig) -> TlsConfig:
        """Return `stored`, but with a valid static key store if its own certificate has expired.

        Otherwise no client could connect to change the dynamic config. Restrictions on clients still apply.
        """
        now_ms = self._wall_ms()
        try:
            static.check(stored, now_ms)
        except CertificateDateError as error:
            if not error.has_expired:
                return stored  # it was valid when it was stored, so the clock may be behind
            problem = f"a dynamic config, listener.name.{listener.lower()}.ssl.keystore.*, selects {error}"
            if now_ms is not None and static.is_valid(now_ms):
                _log.error("%s; the static key store is used until you change or delete that config", problem)
                return replace(
                    stored, keystore=static.config.keystore, key_password=static.config.key_password
                )
            _log.error(
                "%s; put a valid certificate in that key store or the static one, and restart", problem
            )
        return stored

    def _register_cordoned(self) -> None:
        self._controller.cordon(
            [
                self._directory_ids[one.path]
                for one in self._logs.directories
                if one.cordoned and one.path in self._directory_ids
            ]
        )


def _admission(settings: Settings, listener: str) -> list[object]:
    """Return the settings that decide which clients a TLS listener admits."""
    names = ("ssl.client.auth", "ssl.truststore.location", "ssl.truststore.certificates")
    values: list[object] = [own_or_shared(settings, listener, name) for name in names]
    return [] if values[0] == "none" else values
