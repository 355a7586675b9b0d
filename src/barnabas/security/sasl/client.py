"""A client's login as a generator of requests, for blocking and event-driven connections alike."""

import secrets
from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages
from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.exchange import OAUTHBEARER, PLAIN, ClientExchange
from barnabas.security.sasl.oauthbearer import oauthbearer_client
from barnabas.security.sasl.plain import plain_client
from barnabas.security.sasl.scram import SCRAM, scram_client

_RENEWAL_SHARE: Final = 0.8

Login = Generator[messages.Message | Callable[[], object], Any, int | None]
"""Yields a request and receives its response, or yields a blocking call and receives its result."""


@dataclass(frozen=True, slots=True)
class Credentials:
    """A client's SASL mechanism, with a user and password or a blocking function that returns a token."""

    mechanism: str
    user: str = ""
    password: str = field(default="", repr=False)
    token: Callable[[], str] = field(default=str, repr=False)
    extensions: Mapping[str, str] = field(default_factory=dict)
    on_rejection: Callable[[str], bool] | None = None
    """Called with a token that a broker has rejected. Returns whether another token could succeed."""

    is_delegation_token: bool = False
    """Whether the SCRAM user and password are a delegation token's id and HMAC."""

    kerberos: Callable[[str], ClientExchange] | None = None
    """Starts the exchange of GSSAPI with the service on a host."""

    problem: Callable[[], str] = str
    """Returns why logins will fail until an operator acts, or ""."""

    def exchange(self, host: str = "") -> ClientExchange:
        """Return the generator of the client's SASL messages for this mechanism."""
        if self.kerberos is not None:
            return self.kerberos(host)
        if self.mechanism == PLAIN:
            return plain_client(self.user, self.password)
        if self.mechanism == OAUTHBEARER:
            return oauthbearer_client(self.token, self.extensions, self.on_rejection)
        scram, nonce = SCRAM[self.mechanism], secrets.token_hex(16)
        return scram_client(scram, self.user, self.password, nonce, is_token=self.is_delegation_token)

    def login(self, host: str = "") -> Login:
        """Yield a SASL login's requests and blocking calls; return the ms until re-authentication (KIP-368).

        Returns None if the session never expires. Only Kerberos needs the server's `host`.

        Raises:
            AuthenticationError: the login failed.
        """
        response = yield messages.SaslHandshakeRequest(mechanism=self.mechanism)
        if response.error_code == ErrorCode.UNSUPPORTED_SASL_MECHANISM:
            raise AuthenticationError(
                f"the listener offers {', '.join(response.mechanisms)}, not {self.mechanism}"
            )
        if response.error_code:
            raise AuthenticationError("the listener expects no SASL login; check security.protocol")
        exchange, received = self.exchange(host), None
        while True:
            try:
                step = exchange.send(received)
            except StopIteration:
                return (
                    int(response.session_lifetime_ms * _RENEWAL_SHARE)
                    if response.session_lifetime_ms
                    else None
                )
            if callable(step):
                received = yield step
                continue
            response = yield messages.SaslAuthenticateRequest(auth_bytes=step)
            if response.error_code:
                # Kerberos replaces a refused ticket. Every exchange lets the error pass.
                exchange.throw(AuthenticationError(response.error_message or "Authentication failed"))
            received = bytes(response.auth_bytes)
