"""Turns the hosts of max.connections.per.ip.overrides into addresses, written as `accept` reports them."""

import logging
import socket
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from barnabas.net.address_cache import look_up
from barnabas.net.contracts import Timer
from barnabas.net.listener import plain_address
from barnabas.net.listener_config import ConnectionLimits
from barnabas.system.worker import RunBlocking, run_inline

log = logging.getLogger(__name__)

REFRESH_MS: Final = 30_000
"""Between lookups, so that a limit follows its name to a new address."""


class HostLimits:
    """Passes connection limits to `apply`, and again after each lookup of their host names.

    The first lookup blocks, since the first client may depend on its override.
    """

    def __init__(
        self,
        limits: ConnectionLimits,
        apply: Callable[[ConnectionLimits], None],
        run_blocking: RunBlocking,
        call_later: Callable[[int, Callable[[], None]], Timer],
    ) -> None:
        self._limits = limits
        self._apply = apply
        self._run_blocking = run_blocking
        self._call_later = call_later
        self._addresses: dict[str, list[str]] = {}
        self._timer: Timer | None = None
        self._is_looking_up = False
        self._refresh(run_inline)

    def change(self, limits: ConnectionLimits) -> None:
        self._limits = limits
        self._publish()

    def _names(self) -> list[str]:
        return [host for host in self._limits.max_connections_per_ip_overrides if _literal(host) is None]

    def _publish(self) -> None:
        by_name, by_address = {}, {}
        for host, count in self._limits.max_connections_per_ip_overrides.items():
            if address := _literal(host):
                by_address[address] = count
            else:
                by_name.update(dict.fromkeys(self._addresses.get(host, ()), count))
        self._apply(replace(self._limits, max_connections_per_ip_overrides=by_name | by_address))
        if not self._is_looking_up and set(self._names()) - self._addresses.keys():
            self._refresh(self._run_blocking)

    def _refresh(self, run: RunBlocking) -> None:
        names, before = self._names(), self._addresses
        found: dict[str, list[str]] = {}

        def work() -> None:
            for name in names:
                try:
                    found[name] = [plain_address(entry[4])[0] for entry in look_up((name, 0))]
                except OSError as error:
                    found[name] = before.get(name, [])
                    if name not in before:
                        message = "max.connections.per.ip.overrides: %r has no effect until it resolves: %s"
                        log.warning(message, name, error.strerror or error)

        def done(_: OSError | None) -> None:
            self._is_looking_up = False
            self._addresses = {name: found.get(name, []) for name in names}
            if names:
                self._timer = self._call_later(REFRESH_MS, lambda: self._refresh(self._run_blocking))
            self._publish()

        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._is_looking_up = None, True
        run(work, done)


def _literal(host: str) -> str | None:
    """Return the usual form of an IP address; None for a name."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with suppress(OSError, ValueError):
        return plain_address((socket.inet_ntop(family, socket.inet_pton(family, host)), 0))[0]
    return None
