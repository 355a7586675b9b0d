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
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from gssapi import raw

from barnabas.security.errors import AuthenticationError, SecurityConfigError
from barnabas.security.keytab import PrincipalKeys, checksum_of
from barnabas.security.krb5_conf import realm_of_host
from barnabas.security.rejected_keys import RejectedKeys, Rejection
from barnabas.security.sasl import gss
from barnabas.system.worker import start_thread

_log = logging.getLogger(__name__)

_WRONG_KEY: Final = (0x96C73A18, 0x96C73A1F)
"""The minor statuses "Preauthentication failed" and "Decrypt integrity check failed"."""
_UNUSABLE_ACCOUNT: Final = (0x96C73A01, 0x96C73A06, 0x96C73A12, 0x96C73A17)
"""The client has expired, is unknown or is locked, or its key has expired. Asking again locks nothing."""
_CLOCK_SKEW: Final = (0x96C73A25, 0x96C73A94)
_NO_KDC: Final = 0x96C73A9C
_WRONG_KEY_PAUSE_S: Final = 3600
"""It doubles after each rejection. That only delays a lockout by a KDC that never forgets failed attempts."""
_RENEWAL_SHARE: Final = 0.5
_BACKOFF_S_MIN: Final = 1
_BACKOFF_S_MAX: Final = 30
_WAIT_S: Final = 10
_WAIT_BEHIND_OTHERS_S: Final = 1
"""Logins share few threads, so only the first that needs the KDC may wait long for a silent one."""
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


def _if_valid(ticket: Ticket | None) -> Ticket | None:
    return ticket if ticket and time.monotonic() < ticket.expires_s else None


def _name_of(target: Any) -> bytes:
    return bytes(raw.display_name(target).name)


@dataclass(slots=True)
class _Service:
    """What the owner knows of the service on one host.

    Attributes:
        tickets: one for each name that the service may have, so that changing the name needs no KDC.
        accepted: the name of the last successful login, until the host refuses it twice in a row.
        refused_s: when the host last refused each name, since that login.
        due_s: when to ask the KDC. After a failure without a valid ticket, only a login makes it due again.
        retry_s: no login makes it due before then.
    """

    tickets: dict[bytes, Ticket] = field(default_factory=dict)
    accepted: bytes | None = None
    refused_s: dict[bytes, float] = field(default_factory=dict)
    problem: str = ""
    due_s: float = math.inf
    retry_s: float = 0
    backoff_s: float = _BACKOFF_S_MIN

    def valid_ticket(self) -> Ticket | None:
        """Return that of the accepted name, or else of the name that has gone longest without a refusal."""
        names = sorted(self.tickets, key=lambda name: (name != self.accepted, self.refused_s.get(name, 0)))
        return next(filter(_if_valid, map(self.tickets.get, names)), None)

    def add(self, tickets: dict[bytes, Ticket]) -> None:
        """Take new tickets, and forget the names whose tickets have expired."""
        kept = {name: one for name, one in self.tickets.items() if name not in tickets and _if_valid(one)}
        self.tickets = tickets | kept
        self.refused_s = {name: at_s for name, at_s in self.refused_s.items() if name in self.tickets}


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
    """Gets and renews the tickets of one user, from its keys or else from a ticket cache. Thread-safe.

    Args:
        log_dir: where the pause after a rejected key is stored for the next process.
    """

    def __init__(
        self,
        principal: str | None,
        keys: PrincipalKeys | None,
        ccache: str | None,
        log_dir: str | None = None,
    ) -> None:
        self._principal, self._keys, self._ccache = principal, keys, ccache
        self._stored = RejectedKeys(log_dir, f"{principal} in {keys.source}") if keys and log_dir else None
        self._changed = threading.Condition()
        self._services: dict[tuple[str, str], _Service] = {}
        self._thread: threading.Thread | None = None
        self._granting: Ticket | None = None
        self._unused_cache = f"MEMORY:{secrets.token_hex(16)}"
        self._clock_offset_s = time.time() - time.monotonic()
        self._progress_s = -math.inf  # when a request to the KDC last ended
        self._failure = ""  # why the last request for a ticket-granting ticket failed
        self._retry_s, self._backoff_s = 0.0, _BACKOFF_S_MIN
        self._tried_keys = b""
        self._paused_until_s, self._rejections = 0.0, 0
        self.problem = ""
        """Why the KDC refuses the user, or "". It lasts until a success, or until the keys change."""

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
                self._wait_for(known, _WAIT_BEHIND_OTHERS_S if is_busy else _WAIT_S)
            if ticket := known.valid_ticket():
                return ticket
            reason = known.problem or "the KDC has not answered in time"
        raise AuthenticationError(f"Kerberos has no ticket for {service}/{host}: {reason}")

    def _wait_for(self, known: _Service, patience_s: float) -> None:
        """Wait until the owner has served `known`, or has finished no request for `patience_s`."""
        began_s = time.monotonic()
        while not (known.problem or known.valid_ticket()):
            until_s = min(max(began_s, self._progress_s) + patience_s, began_s + _WAIT_S)
            if time.monotonic() >= until_s:
                return
            self._changed.wait(until_s - time.monotonic())

    def note_login(self, service: str, host: str, ticket: Ticket) -> None:
        """Prefer the name in a ticket that its host has accepted."""
        with self._changed:
            if known := self._services.get((service, host)):
                known.accepted, known.refused_s = _name_of(ticket.target), {}

    def note_refusal(self, service: str, host: str, ticket: Ticket) -> None:
        """Get new tickets after a host has refused one: the service may have another name, or a new key."""
        name = _name_of(ticket.target)
        with self._changed:
            known = self._services.get((service, host))
            if known and known.tickets.get(name) is ticket:
                if name == known.accepted and name in known.refused_s:
                    known.accepted = None
                known.refused_s[name] = time.monotonic()
                known.due_s = min(known.due_s, max(known.retry_s, time.monotonic()))
                self._changed.notify_all()

    def _work(self) -> None:
        """Get the tickets that are due first, or wait for up to a second."""
        self._check_problem()
        self._check_clock()
        with self._changed:
            first = min(self._services.items(), key=lambda entry: entry[1].due_s)
            (service, host), known = first
            if known.due_s > time.monotonic():
                self._changed.wait(min(1, known.due_s - time.monotonic()))
                return
            accepted, is_refused = known.accepted, bool(known.refused_s)
        tickets: dict[bytes, Ticket] = {}
        problem = ""
        try:
            for ticket in self._service_tickets(service, host):
                tickets.setdefault(_name_of(ticket.target), ticket)
                if not is_refused and (accepted is None or accepted in tickets):
                    break
            if not any(map(_if_valid, tickets.values())):
                raise AuthenticationError(self._expiry())
        except (AuthenticationError, SecurityConfigError) as error:
            tickets, problem = {name: one for name, one in tickets.items() if _if_valid(one)}, str(error)
        with self._changed:
            if problem and known.valid_ticket() and problem not in (known.problem, self.problem):
                _log.warning("cannot renew the Kerberos ticket for %s/%s: %s", service, host, problem)
            if tickets and not is_refused:
                known.backoff_s = _BACKOFF_S_MIN
            known.add(tickets)
            known.problem, known.retry_s = problem, time.monotonic() + known.backoff_s
            known.backoff_s = min(2 * known.backoff_s, _BACKOFF_S_MAX)
            if tickets:
                known.due_s = min(ticket.renew_s for ticket in tickets.values())
                known.retry_s = min(known.retry_s, known.due_s)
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
                    if known.tickets:
                        known.due_s = 0

    def _check_problem(self) -> None:
        """Find out whether the problem has ended, even if no login needs a ticket."""
        if not self.problem or self._keys is None:
            return
        with suppress(OSError):  # the keytab is being replaced
            if checksum_of(self._keys.refresh()) != checksum_of(self._tried_keys):
                self._forget_failures()
        if time.monotonic() >= max(self._retry_s, self._paused_until_s):
            self._renew(self._keys)

    def _forget_failures(self) -> None:
        if self.problem:
            with self._changed:
                for known in self._services.values():
                    known.retry_s, known.backoff_s = 0, _BACKOFF_S_MIN
        self.problem = self._failure = ""
        self._retry_s, self._backoff_s = 0, _BACKOFF_S_MIN
        self._paused_until_s, self._rejections = 0, 0
        if self._stored is not None:
            self._stored.write(None)

    def _expiry(self) -> str:
        if self._keys is None:
            return "the ticket in the ticket cache has expired; run kinit"
        return f"the ticket of {self._principal} has expired"

    def _granting_ticket(self) -> Ticket:
        """Return the ticket-granting ticket, and first renew it if that is due."""
        now_s, current = time.monotonic(), _if_valid(self._granting)
        if self._keys is None:  # someone else renews that cache
            with gss.failing_as(AuthenticationError, "the ticket cache"):
                found = gss.acquire(
                    {"ccache": self._ccache} if self._ccache else {}, self._principal, "initiate"
                )
            if cached := _if_valid(_ticket(found.creds, None, now_s, found.lifetime)):
                return cached
            raise AuthenticationError(self._expiry())
        is_due = current is None or now_s >= max(current.renew_s, self._retry_s)
        if is_due and now_s >= self._paused_until_s:
            self._renew(self._keys)
        if current := _if_valid(self._granting):
            return current
        raise AuthenticationError(self._failure or self._expiry())

    def _renew(self, keys: PrincipalKeys) -> None:
        """Replace the ticket-granting ticket. After a failure, keep the old one and note the reason."""
        try:
            self._granting = self._log_in(keys)
        except (AuthenticationError, SecurityConfigError) as error:
            if _if_valid(self._granting) and str(error) not in (self._failure, self.problem):
                _log.warning("cannot renew the Kerberos ticket-granting ticket: %s", error)
            self._failure, self._retry_s = str(error), time.monotonic() + self._backoff_s
            self._backoff_s = min(2 * self._backoff_s, _BACKOFF_S_MAX)
        else:
            self._forget_failures()
        self._progress_s = time.monotonic()

    def _log_in(self, keys: PrincipalKeys) -> Ticket:
        asked_s = time.monotonic()
        with gss.failing_as(AuthenticationError, f"{self._principal} cannot log in with {keys.source}"):
            self._tried_keys = keys.refresh()
            self._resume_pause(keys.source)
            try:
                # With a cache that has a ticket, the library would hide a failure.
                store = {"client_keytab": keys.name, "ccache": self._unused_cache}
                found = gss.acquire(store, self._principal, "initiate")
            except raw.GSSError as error:
                if error.min_code not in (*_WRONG_KEY, *_UNUSABLE_ACCOUNT):
                    raise
                self._note_problem(error, keys.source)
                raise AuthenticationError(self.problem) from None
        self._unused_cache = f"MEMORY:{secrets.token_hex(16)}"
        return _ticket(found.creds, None, asked_s, found.lifetime)

    def _resume_pause(self, keytab: str) -> None:
        """Take over an earlier process's rejections of these keys. Raise AuthenticationError in its pause."""
        if self._stored is None or self._rejections:
            return
        if earlier := self._stored.read(checksum_of(self._tried_keys)):
            self._rejections = earlier.rejections
            left_s = self._pause_s() - max(0, time.time() - earlier.rejected_s)
            if left_s > 0:
                self._pause(left_s, earlier.reason, keytab)
                raise AuthenticationError(self.problem)

    def _note_problem(self, error: Any, keytab: str) -> None:
        """Report a refusal that an operator must end, and pause if asking again could lock the account."""
        reason = gss.reason_of(error)
        if error.min_code not in _WRONG_KEY:
            self._report(f"the KDC refuses the account {self._principal} ({reason})")
            return
        self._rejections += 1
        if self._stored is not None:
            self._stored.write(
                Rejection(checksum_of(self._tried_keys), int(time.time()), self._rejections, reason)
            )
        self._pause(self._pause_s(), reason, keytab)

    def _pause_s(self) -> int:
        return _WRONG_KEY_PAUSE_S << (self._rejections - 1)

    def _pause(self, pause_s: float, reason: str, keytab: str) -> None:
        self._paused_until_s = time.monotonic() + pause_s
        sooner = f", or after you delete {self._stored.path} and restart" if self._stored else ""
        self._report(
            f"the KDC rejects the key of {self._principal} in {keytab} ({reason}). "
            "Replace the keytab. Each attempt can count towards locking the account, so the next one "
            f"with this key follows after {pause_s / 3600:.3g} h{sooner}"
        )

    def _report(self, problem: str) -> None:
        if problem != self.problem:
            _log.error("%s", problem)
        self.problem = problem

    def _names(self, service: str, host: str) -> Iterator[Any]:
        """Yield the names that the service may have: as MIT's library forms it, and then as Java does."""
        by_library = raw.import_name(f"{service}@{host}".encode(), raw.NameType.hostbased_service)
        yield raw.canonicalize_name(by_library, gss.KERBEROS)  # now, so that no login waits for DNS
        own_realm = (self._principal or "").partition("@")[2]
        for name in _hosts_as_in_java(host):
            for realm in dict.fromkeys(filter(None, [realm_of_host(name) or gss.default_realm(), own_realm])):
                yield gss.principal_name(f"{service}/{name}@{realm}")

    def _ask(self, granting: Ticket, target: Any) -> Ticket:
        """Get a ticket for one name from the KDC. Raises the library's error."""
        asked_s = time.monotonic()
        # A copy of its own ends with the ticket, and has no earlier ticket that the library would reuse.
        credential = raw.import_cred(raw.export_cred(granting.credential))
        try:
            return _ticket(credential, target, asked_s, first_step(credential, target).lifetime)
        except raw.GSSError as error:
            if error.min_code not in _CLOCK_SKEW:
                raise
            credential = granting.credential  # only the original knows how far off the KDC's clock is
            return _ticket(credential, target, asked_s, first_step(credential, target).lifetime)
        finally:
            self._progress_s = time.monotonic()

    def _service_tickets(self, service: str, host: str) -> Iterator[Ticket]:
        """Yield a ticket for each name that the KDC knows, or raise AuthenticationError if there is none."""
        granting, has_ticket = self._granting_ticket(), False
        reasons: list[str] = []
        with gss.failing_as(AuthenticationError, "the ticket request failed"):
            for target in self._names(service, host):
                try:
                    yield self._ask(granting, target)
                    has_ticket = True
                except raw.GSSError as error:
                    reasons.append(gss.reason_of(error))
                    if error.min_code == _NO_KDC:
                        break
        if not has_ticket:
            raise AuthenticationError("; ".join(dict.fromkeys(reasons)))


def _serve(reference: Callable[[], TicketOwner | None]) -> None:
    """Work for an owner as long as a client uses it."""
    while owner := reference():
        owner._work()
        del owner


_OWNERS: Final[weakref.WeakValueDictionary[tuple[str, str], TicketOwner]] = weakref.WeakValueDictionary()


def owner_of(principal: str, keytab: str, log_dir: str | None) -> TicketOwner:
    """Return this process's owner of the tickets from a keytab. Raises SecurityConfigError."""
    owner = TicketOwner(principal, gss.principal_keys(principal, keytab), None, log_dir)
    return _OWNERS.setdefault((principal, keytab), owner)
