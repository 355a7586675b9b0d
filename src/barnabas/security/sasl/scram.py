"""SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, KIP-84). As in Kafka, passwords are not normalized.

Only the client derives a key; the server computes a few HMACs, except for a delegation token (KIP-48).
"""

import hashlib
import hmac
import re
from base64 import b64decode, b64encode
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from barnabas.protocol import messages
from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.exchange import (
    GS2_HEADER,
    ClientExchange,
    ServerExchange,
    check_authorization_id,
    unescape_name,
)

if TYPE_CHECKING:
    from barnabas.security.delegation import TokenLogins

ITERATIONS_MIN: Final = 4096
ITERATIONS_MAX: Final = 16384
SALT_BYTES: Final = 26
_CLIENT_ITERATIONS_MAX: Final = 1_000_000

_NONCE: Final = r"r=(?P<nonce>[!-+\--~]+)"
_CLIENT_FIRST: Final = re.compile(rf"{GS2_HEADER}(?P<bare>n=(?P<user>[^,\0]+),{_NONCE}(?P<extensions>,.*)?)")
_SERVER_FIRST: Final = re.compile(rf"{_NONCE},s=(?P<salt>[^,]*),i=(?P<iterations>[0-9]{{1,9}})(,.*)?")
_CLIENT_FINAL: Final = re.compile(rf"(?P<bare>c=(?P<binding>[^,]*),{_NONCE}(,.*)?),p=(?P<proof>[^,]*)")


class Scram(NamedTuple):
    """SCRAM-SHA-256 or SCRAM-SHA-512; `number` identifies it in requests and metadata records."""

    name: str
    number: int
    hash_name: str

    def salted(self, password: str, salt: bytes, iterations: int) -> bytes:
        """Derive the salted password, which takes milliseconds."""
        return hashlib.pbkdf2_hmac(self.hash_name, password.encode(), salt, iterations)

    def accepts(self, credential: Any, password: str) -> bool:
        """Whether a stored UserScramCredentialRecord was derived from this password."""
        salt, iterations = bytes(credential.salt), credential.iterations
        derived = self.record(credential.name, self.salted(password, salt, iterations), salt, iterations)
        return bool(derived.stored_key == credential.stored_key)

    def record(
        self, user: str, salted: bytes, salt: bytes, iterations: int
    ) -> messages.UserScramCredentialRecord:
        """Return the credential record that the server stores."""
        return messages.UserScramCredentialRecord(
            name=user,
            mechanism=self.number,
            salt=salt,
            stored_key=self.hash(self.sign(salted, "Client Key")),
            server_key=self.sign(salted, "Server Key"),
            iterations=iterations,
        )

    def sign(self, key: bytes, text: str) -> bytes:
        # `hmac.digest` releases the GIL, and a worker thread would then hold up each of a request's users.
        return hmac.new(bytes(key), text.encode(), self.hash_name).digest()

    def hash(self, data: bytes) -> bytes:
        return hashlib.new(self.hash_name, data).digest()


SCRAM: Final = {
    one.name: one for one in (Scram("SCRAM-SHA-256", 1, "sha256"), Scram("SCRAM-SHA-512", 2, "sha512"))
}
SCRAM_BY_NUMBER: Final = {one.number: one for one in SCRAM.values()}


class ScramServer(ServerExchange):
    """The server's side of a SCRAM login.

    Args:
        find: returns a user's UserScramCredentialRecord, or None.
        secret: the seed of fake credentials for unknown users, who then fail like a wrong password.
        tokens: None if delegation tokens are disabled.
    """

    def __init__(
        self,
        scram: Scram,
        find: Callable[[str], Any],
        nonce: str,
        secret: bytes,
        tokens: TokenLogins | None,
    ) -> None:
        self._tokens = tokens
        self._is_token = False
        self._scram = scram
        self._find = find
        self._nonce = nonce
        self._secret = secret
        self._first: re.Match[str] | None = None
        self._challenge = ""

    def evaluate(self, message: str) -> str:
        return self._begin(message) if self._first is None else self._finish(self._first, message)

    def _credential(self, user: str) -> Any:
        salt = self._scram.sign(self._secret, f"salt {user}")[:SALT_BYTES]
        invented = self._scram.record(user, self._secret, salt, ITERATIONS_MIN)
        if self._is_token:
            return (self._tokens and self._tokens.credential(user, salt)) or invented
        return self._find(user) or invented

    def _begin(self, message: str) -> str:
        first = self._first = _parse(_CLIENT_FIRST, message)
        self._is_token = "tokenauth=true" in (first["extensions"] or "").lower().split(",")
        if self._is_token and self._tokens is None:
            raise AuthenticationError("Authentication failed: delegation.token.secret.key is not set")
        user = unescape_name(first["user"])
        check_authorization_id(unescape_name(first["authzid"]), user)
        credential = self._credential(user)
        self._nonce = first["nonce"] + self._nonce
        self._challenge = f"r={self._nonce},s={_encode(credential.salt)},i={credential.iterations}"
        return self._challenge

    def _finish(self, first: re.Match[str], message: str) -> str:
        scram, final, user = self._scram, _parse(_CLIENT_FINAL, message), unescape_name(first["user"])
        credential = self._credential(user)
        signed = f"{first['bare']},{self._challenge},{final['bare']}"
        proof, signature = _decode(final["proof"]), scram.sign(credential.stored_key, signed)
        if not (
            final["nonce"].endswith(self._nonce)  # older librdkafka repeats its own nonce in front
            and _decode(final["binding"]) == first["header"].encode()
            and len(proof) == len(signature)
            and hmac.compare_digest(scram.hash(_xor(proof, signature)), credential.stored_key)
        ):
            wrong = (
                "unknown or expired token, or wrong HMAC" if self._is_token else "wrong user name or password"
            )
            raise AuthenticationError(f"Authentication failed: {wrong} for {scram.name}")
        if self._is_token and self._tokens is not None:
            self.holds_token = partial(self._tokens.valid, user)
            if (token := self._tokens.valid(user)) is None:
                raise AuthenticationError("Authentication failed: the token has expired")
            user, self.expires_ms = token.owner.removeprefix("User:"), token.expiration_timestamp
        self.user = user
        return f"v={_encode(scram.sign(credential.server_key, signed))}"


def scram_client(
    scram: Scram, user: str, password: str, nonce: str, *, is_token: bool = False
) -> ClientExchange:
    """Yield the client's steps of a SCRAM login, and verify the server's signature."""
    bare = f"n={user.replace('=', '=3D').replace(',', '=2C')},r={nonce}" + ",tokenauth=true" * is_token
    challenge = _parse(_SERVER_FIRST, (yield f"n,,{bare}".encode()).decode(errors="replace"))
    iterations = int(challenge["iterations"])
    if not challenge["nonce"].startswith(nonce) or not ITERATIONS_MIN <= iterations <= _CLIENT_ITERATIONS_MAX:
        raise AuthenticationError(
            "Authentication failed: the server's nonce or iteration count is not acceptable"
        )
    salted = yield partial(scram.salted, password, _decode(challenge["salt"]), iterations)
    final = f"c={_encode(b'n,,')},r={challenge['nonce']}"
    signed, key = f"{bare},{challenge[0]},{final}", scram.sign(salted, "Client Key")
    reply = yield f"{final},p={_encode(_xor(key, scram.sign(scram.hash(key), signed)))}".encode()
    expected = b"v=" + b64encode(scram.sign(scram.sign(salted, "Server Key"), signed))
    if not hmac.compare_digest(reply.partition(b",")[0], expected):
        raise AuthenticationError("Authentication failed: the server's signature is wrong")


def _parse(pattern: re.Pattern[str], message: str) -> re.Match[str]:
    found = pattern.fullmatch(message)
    if found is None:
        raise AuthenticationError("Authentication failed: malformed SCRAM message")
    return found


def _encode(data: bytes) -> str:
    return b64encode(data).decode()


def _decode(text: str) -> bytes:
    try:
        return b64decode(text, validate=True)
    except ValueError:
        raise AuthenticationError("Authentication failed: malformed base64 in a SCRAM message") from None


def _xor(one: bytes, other: bytes) -> bytes:
    return bytes(a ^ b for a, b in zip(one, other, strict=True))
