"""PLAIN (RFC 4616)."""

from collections.abc import Mapping
from hashlib import sha256
from hmac import compare_digest

from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.exchange import ClientExchange, ServerExchange, check_authorization_id


def digest(password: str) -> bytes:
    """Return a password's SHA-256 digest. Comparing digests keeps timing from revealing its length."""
    return sha256(password.encode(errors="surrogatepass")).digest()


class PlainServer(ServerExchange):
    """The server's side of a PLAIN login. `digests` maps each user to the digest of its password."""

    def __init__(self, digests: Mapping[str, bytes]) -> None:
        self._digests = digests

    def evaluate(self, message: str) -> str:
        if message.count("\0") != 2:
            raise AuthenticationError("Authentication failed: malformed PLAIN message")
        authorization_id, user, password = message.split("\0")
        if not compare_digest(self._digests.get(user, bytes(32)), digest(password)) or not (
            user and password
        ):
            raise AuthenticationError("Authentication failed: wrong user name or password")
        check_authorization_id(authorization_id, user)
        self.user = user
        return ""


def plain_client(user: str, password: str) -> ClientExchange:
    """Yield the client's only message of a PLAIN login."""
    yield f"\0{user}\0{password}".encode()
