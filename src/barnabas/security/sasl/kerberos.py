"""GSSAPI with Kerberos (RFC 4752), through python-gssapi. Like Apache Kafka, it offers no security layer.

Importing this module needs the `kerberos` extra.
"""

import os
import secrets
from collections.abc import Callable
from functools import cache, partial
from typing import IO, Any, Final

from gssapi import raw

from barnabas.security.errors import AuthenticationError, SecurityConfigError
from barnabas.security.keytab import PrincipalKeys
from barnabas.security.principal_rules import KerberosRules
from barnabas.security.sasl import gss, tickets
from barnabas.security.sasl.exchange import Cancel, ClientExchange, ServerExchange
from barnabas.system.memory_file import path_of, unnamed_file
from barnabas.system.worker import RunBlocking

_NO_LAYER: Final = 1
_OFFER: Final = bytes([_NO_LAYER, 1, 0, 0])
_CHOICE: Final = bytes([_NO_LAYER, 0, 0, 0])
_REJECTION: Final = "Authentication failed: the Kerberos ticket was not accepted; the broker's log says why"


@cache
def _replay_cache() -> IO[bytes]:
    """Return a file without a name, so that nothing can delete or replace it while the broker runs."""
    folder = os.environ.get("KRB5RCACHEDIR") or None
    try:
        return unnamed_file(secrets.token_bytes(16), folder)  # it begins with the seed of its hash function
    except OSError as error:
        raise SecurityConfigError(
            f"Kerberos cannot write its replay cache in {folder or 'a temporary folder'}: {error.strerror}; "
            "set KRB5RCACHEDIR to a folder that the broker can write"
        ) from None


class _ServiceKey(raw.Creds):  # type: ignore[misc]
    """A credential that accepts tickets with any of `keys`."""

    keys: PrincipalKeys


def service_key(principal: str, keytab: str) -> Any:
    """Return the credential that accepts tickets. `KerberosServer` reads the keytab again for each login.

    Raises:
        SecurityConfigError: the keytab lacks the principal, or the replay cache cannot be written.
    """
    keys = gss.principal_keys(principal, keytab)
    store = {"keytab": keys.name, "rcache": f"file2:{path_of(_replay_cache())}"}
    with gss.failing_as(SecurityConfigError, f"cannot use the key of {principal} in {keytab}"):
        key = _ServiceKey(gss.acquire(store, None, "accept").creds)
    key.keys = keys
    return key


class KerberosServer(ServerExchange):
    """The server's side of a login. The user comes from the ticket, and the authorization id is ignored."""

    encoding = "latin-1"
    has_last_frame = False

    def __init__(self, key: Any, rules: KerberosRules, run_blocking: RunBlocking) -> None:
        self._key = key
        self._rules = rules
        self._run_blocking = run_blocking
        self._ticket: bytes | None = None
        self._accepted: Any = None
        self._refusal = ""
        self._short_name = ""
        self._step: Callable[[bytes], bytes] = self._answer_ticket

    def prepare(self, message: str, done: Callable[[], None]) -> Cancel | None:
        """Check the ticket on a thread, because that reads and writes files."""
        if self._step != self._answer_ticket:
            return super().prepare(message, done)
        self._ticket = message.encode(self.encoding)

        def finished(_: OSError | None) -> None:
            if self._ticket is not None:
                self._ticket = None
                done()

        self._run_blocking(self._accept, finished)
        return self._cancel

    def _cancel(self) -> None:
        self._ticket = None

    def _accept(self) -> None:
        try:
            with gss.failing_as(AuthenticationError, "Kerberos refused the ticket"):
                if ticket := self._ticket:
                    if isinstance(self._key, _ServiceKey):
                        self._key.keys.refresh()
                    self._accepted = raw.accept_sec_context(ticket, self._key)
        except AuthenticationError as error:
            self._refusal = str(error)

    def evaluate(self, message: str) -> str:
        try:
            with gss.failing_as(AuthenticationError, "Kerberos refused a message"):
                return self._step(message.encode(self.encoding)).decode(self.encoding)
        except AuthenticationError as error:
            self.failure = ascii(str(error))[1:-1]  # it can quote names from the client
            raise AuthenticationError(_REJECTION) from None

    def _answer_ticket(self, _ticket: bytes) -> bytes:
        accepted = self._accepted
        if accepted is None or accepted.more_steps or accepted.mech != gss.KERBEROS:
            raise AuthenticationError(self._refusal or "the client sent no Kerberos ticket")
        name = raw.display_name(accepted.initiator_name).name.decode(errors="surrogateescape")
        # A backslash escapes a slash or an at sign, which the rules would take for a separator.
        self._short_name = (name.isprintable() and "\\" not in name and self._rules.user(name)) or ""
        if not self._short_name:
            raise AuthenticationError(f"sasl.kerberos.principal.to.local.rules give no short name for {name}")
        if not accepted.token:  # the client does not ask for mutual authentication
            return self._offer(b"")
        self._step, self.expects_empty_message = self._offer, True
        return bytes(accepted.token)

    def _offer(self, message: bytes) -> bytes:
        if message:
            raise AuthenticationError("the client's second Kerberos message is not empty")
        self._step, self.expects_empty_message = self._finish, False
        return bytes(raw.wrap(self._accepted.context, _OFFER, confidential=False).message)

    def _finish(self, message: bytes) -> bytes:
        choice = raw.unwrap(self._accepted.context, message).message
        if len(choice) < len(_CHOICE) or choice[0] != _NO_LAYER:
            raise AuthenticationError("the client chose a security layer; use SASL_SSL for encryption")
        self.user = self._short_name
        return b""


class KerberosClient:
    """Logs in with a keytab, or else with a ticket cache. A `TicketOwner` gets the tickets.

    Raises:
        SecurityConfigError: the keytab cannot be read.
    """

    def __init__(
        self,
        service: str,
        principal: str | None,
        keytab: str | None,
        ccache: str | None,
        log_dir: str | None = None,
    ) -> None:
        self._service = service
        if keytab is None:
            self._owner = tickets.TicketOwner(principal, None, ccache)
        else:
            self._owner = tickets.owner_of(principal or gss.first_principal(keytab), keytab, log_dir)

    def problem(self) -> str:
        """Return why the KDC refuses the user's key or account, or ""."""
        return self._owner.problem

    def _first_token(self, host: str) -> tuple[tickets.Ticket, Any]:
        ticket = self._owner.ticket(self._service, host)
        with gss.failing_as(AuthenticationError, f"Kerberos has no ticket for {self._service}/{host}"):
            return ticket, tickets.first_step(ticket.credential, ticket.target)

    def exchange(self, host: str) -> ClientExchange:
        """Yield the steps of a login at the service on `host`."""
        ticket, begun = yield partial(self._first_token, host)
        try:
            proof = yield bytes(begun.token)
        except AuthenticationError:
            self._owner.note_refusal(self._service, host, ticket)
            raise
        with gss.failing_as(AuthenticationError, f"{host} has not shown that it is {self._service}/{host}"):
            done = raw.init_sec_context(
                ticket.target, context=begun.context, mech=gss.KERBEROS, input_token=proof
            )
            offer = raw.unwrap(done.context, (yield b"")).message
            if len(offer) != len(_OFFER) or not offer[0] & _NO_LAYER:
                raise AuthenticationError(f"{host} requires a Kerberos security layer")
            choice = raw.wrap(done.context, _CHOICE, confidential=False).message
        self._owner.note_login(self._service, host, ticket)
        yield bytes(choice)
