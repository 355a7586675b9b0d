"""Wires authentication, ACLs and quotas into a node. Each is imported only when it is in use."""
# ruff: noqa: PLC0415

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from barnabas.base.clock import Clock
from barnabas.config.listeners import ListenerAddress
from barnabas.config.settings import Settings
from barnabas.config.value_types import ConfigError
from barnabas.handlers.dispatch import Dispatcher
from barnabas.handlers.services import BrokerServices, NodeServices
from barnabas.metadata.image import MetadataDelta, MetadataImage
from barnabas.net.contracts import ConnectionHandler
from barnabas.net.listener import Listener
from barnabas.net.reactor import Reactor
from barnabas.security.errors import SecurityConfigError
from barnabas.server.tls_settings import own_or_shared
from barnabas.system.worker import WorkerPool

if TYPE_CHECKING:
    from barnabas.handlers.request import NodeContext
    from barnabas.handlers.routes import Handle
    from barnabas.protocol.structures import Message
    from barnabas.quotas.clients import ClientQuotas
    from barnabas.security.authorizer import Authorizer

_log = logging.getLogger(__name__)


class NodeSecurity:
    """Sets up authentication, authorization and quotas for one node."""

    def __init__(self, settings: Settings, reactor: Reactor, clock: Clock) -> None:
        self._settings = settings
        self._reactor = reactor
        self._clock = clock
        self._workers = WorkerPool(reactor.call_soon_threadsafe, name="barnabas-login")
        self._ticket_workers = WorkerPool(reactor.call_soon_threadsafe, name="barnabas-kerberos")
        self._services: BrokerServices | None = None

    def handler(self, address: ListenerAddress, inner: ConnectionHandler) -> ConnectionHandler:
        """Return `inner` wrapped in the listener's SASL or TLS authentication, if any. Raises ConfigError."""
        try:
            if self._settings.system_properties:
                from barnabas.security.java_properties import check_security_manager

                check_security_manager(self._settings.system_properties)
            if address.security_protocol.has_sasl:
                from barnabas.server.sasl_settings import SaslListeners

                listeners = SaslListeners(
                    self._settings,
                    self._reactor,
                    self._clock,
                    self._image,
                    self._workers.run,
                    self._ticket_workers.run,
                )
                return listeners.gate(address.name, inner)
            if address.security_protocol.has_tls:
                from barnabas.handlers.authentication import CertificateGate
                from barnabas.security.principal_rules import PrincipalRules

                rules = own_or_shared(self._settings, address.name, "ssl.principal.mapping.rules")
                if not str(rules).strip(", \t"):
                    _log.warning(
                        "listener %s: ssl.principal.mapping.rules is empty, so every client certificate is "
                        "rejected; remove it or set it to DEFAULT",
                        address.name,
                    )
                return CertificateGate(
                    inner=inner,
                    rules=PrincipalRules(str(rules)),
                    throttle=self._reactor.throttle,
                )
        except SecurityConfigError as error:
            raise ConfigError(f"listener {address.name}: {error}") from None
        return inner

    def _image(self) -> MetadataImage:
        assert self._services is not None
        return self._services.image

    def protect(self, dispatcher: Dispatcher, listeners: Iterable[Listener]) -> None:
        """Apply ACLs, quotas and the deletion of users to a broker's requests and listeners."""
        self._services = services = dispatcher.services
        services.controller.subscribe(self._end_deleted_users)

        def quotas_changed(quotas: ClientQuotas) -> None:
            from barnabas.handlers.metering import Metering

            if dispatcher.metering is None:
                dispatcher.metering = Metering(quotas, self._reactor.call_later)
                self._reactor.add_stopping_hook(dispatcher.metering.unmute_all)
                for listener in listeners:
                    listener.admits = quotas.admits
            dispatcher.metering.unmute_all()  # a raised quota applies immediately

        restrict(services, [dispatcher], self._settings, quotas_changed)

    def _end_deleted_users(self, delta: MetadataDelta, _image: MetadataImage) -> None:
        if not delta.users_deleted:
            return
        for connection in self._reactor.connections():
            if connection.sasl is not None and connection.sasl.end_if_deleted(delta.users_deleted):
                # Not now, because other subscribers may not have seen this change yet.
                self._reactor.call_soon(partial(connection.close, "its user was deleted"))

    def close(self) -> None:
        """Stop the login threads without waiting for downloads from identity providers."""
        self._workers.close()
        self._ticket_workers.close()


def make_authorizer(settings: Settings, image: MetadataImage, clock: Clock) -> Authorizer | None:
    """Return the authorizer, or None if `authorizer.class.name` is not set."""
    if not settings.text("authorizer.class.name"):
        return None
    from barnabas.security.authorizer import Authorizer

    return Authorizer(
        image,
        clock,
        super_users=[name.strip() for name in (settings.text("super.users") or "").split(";")],
        allow_without_acls=(settings.text("allow.everyone.if.no.acl.found") or "").lower() == "true",
    )


def make_quotas(settings: Settings, image: MetadataImage, clock: Clock) -> ClientQuotas | None:
    """Return the client quota tracker, or None if the image has no quotas."""
    if not image.security.quotas:
        return None
    from barnabas.quotas.clients import ClientQuotas, Window

    return ClientQuotas(
        image, clock, Window.of(settings, "quota.window"), Window.of(settings, "controller.quota.window")
    )


def restrict(
    services: NodeServices,
    dispatchers: Sequence[Dispatcher[Any]],
    settings: Settings,
    quotas_changed: Callable[[ClientQuotas], None] = lambda _: None,
) -> None:
    """Install the ACL and controller mutation quota checks, and update them when quotas change."""
    services.authorizer = make_authorizer(settings, services.image, services.clock)
    revision = None

    def follow(*_: object) -> None:
        nonlocal revision
        if revision is services.image.security.quotas_revision:
            return
        revision = services.image.security.quotas_revision
        services.quotas = services.quotas or make_quotas(settings, services.image, services.clock)
        if services.quotas or services.authorizer:
            handle = _guarded_handle(services)
            for dispatcher in dispatchers:
                dispatcher.guard(handle)
        if services.quotas:
            quotas_changed(services.quotas)

    follow()
    services.controller.subscribe(follow)


def _guarded_handle(services: NodeServices) -> Handle:
    from barnabas.handlers.authorization.rules import CONTROLLER_RULES, RULES
    from barnabas.handlers.guards import serve_guarded
    from barnabas.handlers.mutation_quota import MUTATION_GUARDS

    rules = RULES if isinstance(services, BrokerServices) else CONTROLLER_RULES
    table = {int(key): rule if services.authorizer else () for key, rule in rules.items()}
    forwarded: Sequence[int] = ()
    if isinstance(services, BrokerServices) and services.peers is not None:
        from barnabas.handlers.forwarding import FORWARDED

        forwarded = FORWARDED  # the controller applies the quota; their ACLs are checked here too
    if services.quotas is not None:
        table |= {key: table[key] + guards for key, guards in MUTATION_GUARDS.items() if key not in forwarded}

    def handle(context: NodeContext, request: Message) -> Message | None:
        route = context.served.route
        guards = table[route.spec.key]
        return serve_guarded(context, request, guards) if guards else route.handle(context, request)

    return handle
