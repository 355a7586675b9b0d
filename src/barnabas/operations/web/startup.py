"""Starts the web process, and chooses the broker listener that it connects to."""

import logging
import os
import re
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any

from barnabas.config.listeners import SecurityProtocol
from barnabas.config.settings import Settings
from barnabas.controller.history import history_of
from barnabas.net.tls_config import ClientAuth
from barnabas.operations.web.metrics_process import MetricsError, MetricsProcess
from barnabas.server.tls_settings import listener_tls, own_or_shared

if TYPE_CHECKING:
    from barnabas.server.broker import Broker

_START_DELAY_MS = 200
"""Lets the broker serve its first clients before the web process starts, unless they need its registry."""

_log = logging.getLogger("barnabas.operations.web.metrics_process")


def start_web(
    settings: Settings,
    broker: Broker,
    *,
    metrics: tuple[str, int] | None,
    console: tuple[str, int] | None,
    registry: tuple[str, int] | None,
    registry_listener: str = "",
) -> MetricsProcess:
    """Bind the web addresses, schedule the start of the web process and return it. Raises MetricsError.

    Args:
        registry_listener: the broker's listener that the registry prefers, if security allows it.
    """
    host = metrics[0] if metrics else ""
    metrics_options = {
        "allowed_hosts": _allowed_hosts(settings, host, "console"),
        "is_on_loopback": _is_loopback(host),
    }
    process = MetricsProcess(metrics, broker.local_socket_path, broker.call_later, metrics_options)
    try:
        if console is not None:
            host = console[0] or "localhost"
            console_target = _target(settings, broker, host, "console")
            is_read_only = settings.boolean("console.read.only")
            _check_exposure(broker, host, "console", "read" if is_read_only else "read, write and delete")
            console_target |= {"is_read_only": is_read_only, **_protobuf_options(settings)}
        if registry is not None:
            host = registry[0] or "localhost"
            target = _target(settings, broker, host, "schema.registry", registry_listener)
            _check_exposure(broker, host, "schema.registry", "read and write")
            replicas = settings.integer("offsets.topic.replication.factor") if settings.is_clustered else 1
            options = {"target": target, "replicas": replicas, "is_on_loopback": _is_loopback(host)}
            options["history"] = history_of(broker.image)
            process.add_registry((host, registry[1]), options)
        if console is not None:  # last, because it shows the port that the registry has bound
            console_target["registry_address"] = process.registry
            process.add_console((console[0] or "localhost", console[1]), console_target)
    except MetricsError:
        process.stop()
        raise
    broker.call_later(_START_DELAY_MS if registry is None else 0, process.start)
    return process


def _protobuf_options(settings: Settings) -> dict[str, Any]:
    paths, entries = (
        [one.strip() for one in (settings.text(f"console.protobuf.{name}") or "").split(",") if one.strip()]
        for name in ("paths", "messages")
    )
    for path in paths:
        if not os.path.exists(path):
            raise MetricsError(f"console.protobuf.paths: there is no file or folder {path}")
    messages = {}
    for entry in entries:
        if not (found := re.fullmatch(r"([\w.-]+(?::key)?)\s*=\s*([\w.]+)", entry)):
            raise MetricsError(
                f"console.protobuf.messages: {entry} is not TOPIC=MESSAGE or TOPIC:key=MESSAGE"
            )
        messages[found[1]] = found[2]
    if messages and not paths:
        raise MetricsError("console.protobuf.messages needs console.protobuf.paths")
    return {"protobuf_paths": list(map(os.path.abspath, paths)), "protobuf_messages": messages}


def _is_loopback(host: str) -> bool:
    try:
        return host == "localhost" or ip_address(host).is_loopback
    except ValueError:
        return False


def _check_exposure(broker: Broker, host: str, prefix: str, access: str) -> None:
    if _is_loopback(host):
        return
    name = prefix.replace(".", " ")
    if any(one.security_protocol is not SecurityProtocol.PLAINTEXT for one in broker.addresses):
        raise MetricsError(
            f"{prefix}.listener must be a loopback address on a broker with SASL or TLS, because "
            f"the {name} uses plain HTTP: reach it through an SSH tunnel or an HTTPS proxy"
        )
    _log.warning("the %s has no login: anyone who can reach it on %s can %s", name, host, access)


def _target(
    settings: Settings, broker: Broker, own_host: str, prefix: str, preferred: str = ""
) -> dict[str, Any]:
    """Choose the broker listener that the console or registry connects to; return it as `Target` fields.

    If the broker restricts access, only a SASL listener qualifies. Where only client certificates
    restrict it, a test broker's `preferred` listener qualifies too.
    """
    tls = {one: listener_tls(settings, one) for one in broker.addresses}
    client_auth = {one: config.client_auth if config else ClientAuth.NONE for one, config in tls.items()}
    has_users = bool(settings.text("authorizer.class.name")) or any(
        one.security_protocol.has_sasl for one in tls
    )
    has_certificates = any(auth is not ClientAuth.NONE for auth in client_auth.values())
    is_secured = has_users or (has_certificates and not preferred)
    mechanisms = {one: _typed_logins(settings, one.name) for one in tls if one.security_protocol.has_sasl}
    usable = [
        one
        for one in tls
        if (mechanisms.get(one) or not is_secured) and client_auth[one] is not ClientAuth.REQUIRED
    ]
    if not usable:
        raise MetricsError(
            f"{prefix}.listener needs a SASL listener that does not require client certificates or "
            f"Kerberos: this broker restricts access, so {prefix.replace('.', ' ')} users must log in"
        )
    listener = min(
        usable,
        key=lambda one: (one.name != preferred, one.name == settings.text("inter.broker.listener.name")),
    )
    config, trusted = tls[listener], None
    if config is not None and config.truststore.is_set and settings.is_clustered:
        from barnabas.net.tls_stores import read_trusted  # noqa: PLC0415 - slow to import

        trusted = read_trusted(config.truststore)
    loopback = "::1" if ":" in listener.host else "127.0.0.1"
    return {
        "node_id": settings.integer("node.id"),
        "host": loopback if listener.is_wildcard else listener.host,
        "port": listener.port,
        "has_tls": config is not None,
        "trusted": trusted,
        "mechanisms": mechanisms.get(listener, []),
        "allowed_hosts": _allowed_hosts(settings, own_host, prefix),
    }


def _allowed_hosts(settings: Settings, own_host: str, prefix: str) -> list[str]:
    return [own_host, *(settings.text(f"{prefix}.allowed.hosts") or "").replace(",", " ").split()]


def _typed_logins(settings: Settings, listener: str) -> list[str]:
    """Return a listener's SASL mechanisms without Kerberos, because the web process has no user's keytab."""
    enabled: Any = own_or_shared(settings, listener, "sasl.enabled.mechanisms")
    return [name for name in enabled if name != "GSSAPI"]
