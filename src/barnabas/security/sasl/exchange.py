"""Code common to the SASL mechanisms: their names, the interface of each side, and GS2 headers (RFC 5801)."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator
from typing import Any, Final

from barnabas.security.errors import AuthenticationError, SecurityConfigError

PLAIN: Final = "PLAIN"
OAUTHBEARER: Final = "OAUTHBEARER"
GSSAPI: Final = "GSSAPI"
MECHANISMS: Final = ("SCRAM-SHA-512", "SCRAM-SHA-256", OAUTHBEARER, PLAIN, GSSAPI)
GS2_HEADER: Final = r"(?P<header>[ny],(?:a=(?P<authzid>[^,]*))?,)"

Cancel = Callable[[], object]

ClientExchange = Generator[bytes | Callable[[], object], Any]
"""Yields a message and receives the server's reply, or yields a blocking call and receives its result."""


class ServerExchange(ABC):
    """The server's side of one login.

    Attributes:
        user: set when the login has succeeded.
        expires_ms: the wall time at which the credential expires, if it does.
        failure: why the login will fail, for the log only.
        holds_token: set by a login with a delegation token; returns whether that is still valid.
        encoding: of its messages. Binary ones are in Latin-1.
        expects_empty_message: the client's next message has no bytes.
        has_last_frame: after SaslHandshake v0, an empty last reply is sent too.
    """

    encoding = "utf-8"
    expects_empty_message = False
    has_last_frame = True
    user: str | None = None
    expires_ms: int | None = None
    failure: str | None = None
    holds_token: Callable[[], object] | None = None

    def prepare(self, message: str, done: Callable[[], None]) -> Cancel | None:  # noqa: ARG002
        """Call `done` once `evaluate` can run without waiting. If that is later, return a cancel function."""
        done()
        return None

    @abstractmethod
    def evaluate(self, message: str) -> str:
        """Return the reply to a client's message, or raise AuthenticationError."""


def check_mechanism(key: str, mechanism: str) -> None:
    """Raise SecurityConfigError, naming the config `key`, if `mechanism` is not implemented."""
    if mechanism not in MECHANISMS:
        raise SecurityConfigError(
            f"{key}: {mechanism!r} is not supported; use one of {', '.join(MECHANISMS)}"
        )


def check_authorization_id(requested: str | None, user: str) -> None:
    """Raise AuthenticationError if an authorization id is given and differs from the user name."""
    if requested and requested != user:
        raise AuthenticationError("Authentication failed: the authorization id must equal the user name")


def unescape_name(name: str | None) -> str:
    """Replace the escapes =2C and =3D in a GS2 or SCRAM name."""
    return (name or "").replace("=2C", ",").replace("=3D", "=")
