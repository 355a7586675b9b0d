"""The one owner of a Kerberos user's tickets. Its thread alone talks to the KDC, and logins use the result.

MIT's library would ask the KDC inside each login, so a silent KDC would stop logins that have a ticket, and
each reconnection would try an outdated key again until the account is locked. It needs the `kerberos` extra.
"""

import ipaddress
import logging
import math
import secrets
import socket
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from gssapi import raw

from barnabas.security.errors import AuthenticationError, SecurityConfigError
from barnabas.security.keytab import PrincipalKeys
from barnabas.security.krb5_conf import realm_of_host
from barnabas.security.sasl import gss
from barnabas.system.worker import start_thread

_log = logging.getLogger(__name__)

_WRONG_KEY: Final = (0x96C73A18, 0x96C73A1F)
"""The minor statuses "Preauthentication failed" and "Decrypt integrity check failed"."""
_NO_KDC: Final = 0x96C73A9C
_WRONG_KEY_PAUSE_S: Final = 3600
"""Longer than the usual time after which a KDC forgets failed attempts, which is 30 minutes or less."""
_RENEWAL_SHARE: Final = 0.5
_BACKOFF_S_MIN: Final = 1
_BACKOFF_S_MAX: Final = 30
_WAIT_S: Final = 10
_WAIT_BEHIND_OTHERS_S: Final = 1
"""Logins share few threads, so only the first that needs the KDC may wait for long."""
_CLOCK_STEP_S: Final = 60
_SERVICES_MAX: Final = 1000


class Ticket(NamedTuple):
    """A credential whose cache has a ticket for `target`, and the ticket's monotonic times."""

    credential: Any
    target: Any
    renew_s: float
    expires_s: float


def _ticket(credential: Any, target: Any, asked_s: float, lifetime_s: int) -> Ticket:
    renew_s = asked_s + max(_BACKOFF_S_MIN, _RENEWAL_SHARE * lifetime_s)
    return Ticket(credential, target, renew_s, asked_s + lifetime_s - 1)  # the library counts whole seconds


@dataclass(slots=True)
class _Service:
    """What the owner knows of the service on one host.

    Attributes:
        due_s: when to ask the KDC. After a failure without a valid ticket, only a login makes it due again.
        retry_s: no login makes it due before then.
        refusals: how often the host has refused a ticket. Each refusal moves on to the service's next name.
    """

    ticket: Ticket | None = None
    problem: str = ""
    due_s: float = math.inf
    retry_s: float = 0
    backoff_s: float = _BACKOFF_S_MIN
    refusals: int = 0

    def valid_ticket(self) -> Ticket | None:
        return self.ticket if self.ticket and time.monotonic() < self.ticket.expires_s else None


def first_step(credential: Any, target: Any) -> Any:
    """Begin a login. The library asks the KDC only if the credential has no ticket for `target`."""
    flags = [raw.RequirementFlag.mutual_authentication, raw.RequirementFlag.integrity]
    return raw.init_sec_context(target, credential, mech=gss.KERBEROS, flags=flags)


def _hosts_as_in_java(host: str) -> Iterator[str]:
    """Yield the names that Java can give a host. A name from DNS counts only if it extends the given one."""
    given, canonical = host.lower().removesuffix("."), ""
    with suppress(OSError, UnicodeError):
        addresses = [found[4][0] for found in socket.getaddrinfo(host, None)]
        address = str(min(addresses, key=lambda one: ":" in str(one)))  # Java prefers IPv4
        canonical = socket.gethostbyaddr(address)[0].lower()
    with suppress(ValueError):
        ipaddress.ip_address(host)
        given = canonical or given
    if canonical.startswith(f"{given}."):
        yield canonical
    yield given


class TicketOwner:
    """Gets and renews the tickets of one user, from its keys or else from a ticket cache. Thread-safe."""

    def __init__(self, principal: str | None, keys: PrincipalKeys | None, ccache: str | None) -> None:
        self._principal, self._keys, self._ccache = principal, keys, ccache
        self._changed = threading.Condition()
        self._services: dict[tuple[str, str], _Service] = {}
        self._thread: threading.Thread | None = None
        self._granting: Ticket | None = None
        self._unused_cache = f"MEMORY:{secrets.token_hex(16)}"
        self._wrong_keys, self._wrong_keys_until_s = b"", 0.0
        self._clock_offset_s = time.time() - time.monotonic()
        self.problem = ""
        """Why the KDC is not asked with the keytab's present keys, or ""."""

    def ticket(self, service: str, host: str) -> Ticket:
        """Return a valid ticket, after a limited wait if there is none. Raises AuthenticationError."""
        with self._changed:
            known = self._services[service, host] = self._services.pop((service, host), _Service())
            if len(self._services) > _SERVICES_MAX:
                del self._services[next(iter(self._services))]
            if self._thread is None or not self._thread.is_alive():
                owner = weakref.ref(self)
                self._thread = start_thread(lambda: _serve(owner), "barnabas-tickets")
            now_s = time.monotonic()
            if known.valid_ticket() is None and now_s >= known.retry_s:
                is_busy = any(one.due_s <= now_s for one in self._services.values())
                known.due_s, known.problem = min(known.due_s, now_s), ""
                self._changed.notify_all()
                wait_s = _WAIT_BEHIND_OTHERS_S if is_busy else _WAIT_S
                self._changed.wait_for(lambda: known.problem or known.valid_ticket(), wait_s)
            if ticket := known.valid_ticket():
                return ticket
            reason = known.problem or "the KDC has not answered in time"
        raise AuthenticationError(f"Kerberos has no ticket for {service}/{host}: {reason}")

    def note_refusal(self, service: str, host: str, ticket: Ticket) -> None:
        """Replace a ticket that its host has refused: the service may have another name, or a new key."""
        with self._changed:
            known = self._services.get((service, host))
            if known and known.ticket is ticket and known.due_s > max(known.retry_s, time.monotonic()):
                known.refusals += 1
                known.due_s = max(known.retry_s, time.monotonic())
                self._changed.notify_all()

    def _work(self) -> None:
        """Get the ticket that is due first, or wait for up to a second."""
        self._check_wrong_keys()
        self._check_clock()
        with self._changed:
            first = min(self._services.items(), key=lambda entry: entry[1].due_s)
            (service, host), known = first
            if known.due_s > time.monotonic():
                self._changed.wait(min(1, known.due_s - time.monotonic()))
                return
        ticket, problem = None, ""
        try:
            ticket = self._service_ticket(service, host, known.refusals)
        except (AuthenticationError, SecurityConfigError) as error:
            problem = str(error)
        with self._changed:
            now_s = time.monotonic()
            if problem and known.valid_ticket() and problem not in (known.problem, self.problem):
                _log.warning("cannot renew the Kerberos ticket for %s/%s: %s", service, host, problem)
            if known.ticket and now_s >= known.ticket.renew_s and ticket:
                known.backoff_s = _BACKOFF_S_MIN  # an ordinary renewal, and none after a refusal
            known.ticket, known.problem = ticket or known.ticket, problem
            known.retry_s = now_s + known.backoff_s
            known.backoff_s = min(2 * known.backoff_s, _BACKOFF_S_MAX)
            if ticket:
                known.due_s, known.retry_s = ticket.renew_s, min(known.retry_s, ticket.renew_s)
            else:
                known.due_s = known.retry_s if known.valid_ticket() else math.inf
            self._changed.notify_all()

    def _check_clock(self) -> None:
        """Renew all tickets after the system's clock has jumped, as at the end of a suspend."""
        offset_s = time.time() - time.monotonic()
        if abs(offset_s - self._clock_offset_s) > _CLOCK_STEP_S:
            self._clock_offset_s, self._granting = offset_s, None
            with self._changed:
                for known in self._services.values():
                    if known.ticket:
                        known.due_s = 0

    def _check_wrong_keys(self) -> None:
        """End the pause after a rejected key once it is over, or the keytab has other keys."""
        if not self.problem or self._keys is None:
            return
        with suppress(OSError):  # the keytab is being replaced
            if self._keys.refresh() != self._wrong_keys or time.monotonic() >= self._wrong_keys_until_s:
                with self._changed:
                    self.problem = ""
                    for known in self._services.values():
                        known.retry_s, known.backoff_s = 0, _BACKOFF_S_MIN

    def _granting_ticket(self) -> Ticket:
        """Return the ticket-granting ticket, and first renew it if that is due."""
        now_s, current = time.monotonic(), self._granting
        if self._keys is None:  # someone else renews that cache
            with gss.failing_as(AuthenticationError, "the ticket cache"):
                found = gss.acquire(
                    {"ccache": self._ccache} if self._ccache else {}, self._principal, "initiate"
                )
            return _ticket(found.creds, None, now_s, found.lifetime)
        if current is None or now_s >= current.renew_s:
            try:
                current = self._granting = self._log_in(self._keys)
            except AuthenticationError:
                if not self.problem or current is None or time.monotonic() >= current.expires_s:
                    raise
        return current

    def _log_in(self, keys: PrincipalKeys) -> Ticket:
        if self.problem:
            raise AuthenticationError(self.problem)
        asked_s = time.monotonic()
        with gss.failing_as(AuthenticationError, f"{self._principal} cannot log in"):
            tried = keys.refresh()
            try:
                # With a cache that has a ticket, the library would hide a failure.
                store = {"client_keytab": keys.name, "ccache": self._unused_cache}
                found = gss.acquire(store, self._principal, "initiate")
            except raw.GSSError as error:
                if error.min_code not in _WRONG_KEY:
                    raise
                self._wrong_keys, self._wrong_keys_until_s = tried, asked_s + _WRONG_KEY_PAUSE_S
                self.problem = (
                    f"the KDC rejects the key of {self._principal} in {keys.source} "
                    f"({gss.reason_of(error)}). Replace the keytab. So that the account is not locked, this "
                    "key is tried only once an hour"
                )
                _log.error("%s", self.problem)
                raise AuthenticationError(self.problem) from None
        self._unused_cache = f"MEMORY:{secrets.token_hex(16)}"
        return _ticket(found.creds, None, asked_s, found.lifetime)

    def _names(self, service: str, host: str) -> Iterator[Any]:
        """Yield the names that the service may have: as MIT's library forms it, and then as Java does."""
        by_library = raw.import_name(f"{service}@{host}".encode(), raw.NameType.hostbased_service)
        yield raw.canonicalize_name(by_library, gss.KERBEROS)  # now, so that no login waits for DNS
        own_realm = (self._principal or "").partition("@")[2]
        for name in _hosts_as_in_java(host):
            for realm in dict.fromkeys(filter(None, [realm_of_host(name) or gss.default_realm(), own_realm])):
                yield gss.principal_name(f"{service}/{name}@{realm}")

    def _service_ticket(self, service: str, host: str, skipped: int) -> Ticket:
        """Return a ticket for the first name that the KDC knows, after `skipped` such names in a circle."""
        granting, asked_s = self._granting_ticket(), time.monotonic()
        tickets: list[Ticket] = []
        reasons: list[str] = []
        with gss.failing_as(AuthenticationError, "the ticket request failed"):
            # A copy of its own ends with the ticket, and has no earlier ticket that the library would reuse.
            credential = raw.import_cred(raw.export_cred(granting.credential))
            for target in self._names(service, host):
                try:
                    lifetime_s = first_step(credential, target).lifetime
                except raw.GSSError as error:
                    reasons.append(gss.reason_of(error))
                    if error.min_code == _NO_KDC:
                        break
                else:
                    tickets.append(_ticket(credential, target, asked_s, lifetime_s))
                    if len(tickets) > skipped:
                        break
        if not tickets:
            raise AuthenticationError("; ".join(dict.fromkeys(reasons)))
        return tickets[skipped % len(tickets)]


def _serve(reference: Callable[[], TicketOwner | None]) -> None:
    """Work for an owner as long as a client uses it."""
    while owner := reference():
        owner._work()
        del owner


_OWNERS: Final[weakref.WeakValueDictionary[tuple[str, str], TicketOwner]] = weakref.WeakValueDictionary()


def owner_of(principal: str, keytab: str) -> TicketOwner:
    """Return this process's owner of the tickets from a keytab. Raises SecurityConfigError."""
    owner = TicketOwner(principal, gss.principal_keys(principal, keytab), None)
    return _OWNERS.setdefault((principal, keytab), owner)
