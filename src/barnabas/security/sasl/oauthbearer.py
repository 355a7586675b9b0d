"""OAUTHBEARER (RFC 7628, KIP-255). The server accepts and ignores extensions (KIP-342)."""

import re
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from barnabas.security.errors import AuthenticationError, RetriableLoginError
from barnabas.security.sasl.exchange import (
    GS2_HEADER,
    Cancel,
    ClientExchange,
    ServerExchange,
    check_authorization_id,
    unescape_name,
)

if TYPE_CHECKING:
    from barnabas.base.clock import Clock
    from barnabas.security.tokens import TokenValidator
    from barnabas.security.unsigned_tokens import UnsignedValidator

_EXTENSIONS: Final = r"(?:(?!auth=)[A-Za-z]+=[ -~\t\r\n]+\x01)*"
_MESSAGE: Final = re.compile(
    rf"(?a)(?=n){GS2_HEADER}\x01{_EXTENSIONS}auth=(?i:bearer) +(?P<token>[-\w.~+/=]+)\x01{_EXTENSIONS}\x01\Z"
)
_REJECTION: Final = '{"status":"invalid_token"}'


class OAuthBearerServer(ServerExchange):
    """The server's side of a login. A bad token gets an error challenge, and any reply then fails.

    Args:
        clock: the broker's, which a test may have advanced. Tokens go by the system's time, as clients do.
    """

    def __init__(self, validator: TokenValidator | UnsignedValidator, clock: Clock) -> None:
        self._validator, self._clock = validator, clock

    def prepare(self, message: str, done: Callable[[], None]) -> Cancel | None:
        found = _MESSAGE.match(message)
        return self._validator.prepare(found["token"] if found else "", done)

    def evaluate(self, message: str) -> str:
        if self.failure is not None:
            raise AuthenticationError(_REJECTION)
        found = _MESSAGE.match(message)
        if found is None:
            raise AuthenticationError("Authentication failed: malformed OAUTHBEARER message")
        try:
            user, self.expires_ms = self._validator.validate(found["token"])
        except AuthenticationError as error:
            self.failure = str(error)
            return _REJECTION
        self.expires_ms += self._clock.wall_ms() - int(time.time() * 1000)
        check_authorization_id(unescape_name(found["authzid"]), user)
        self.user = user
        return ""


def oauthbearer_client(
    token: Callable[[], str], extensions: Mapping[str, str], on_rejection: Callable[[str], bool] | None = None
) -> ClientExchange:
    """Yield the client's steps of an OAUTHBEARER login: the call that gets a token, then its messages."""
    bearer = yield token
    pairs = "".join(f"{key}={value}\x01" for key, value in {"auth": f"Bearer {bearer}", **extensions}.items())
    if (yield f"n,,\x01{pairs}\x01".encode()):
        if on_rejection is not None and on_rejection(bearer):
            with suppress(AuthenticationError):
                yield b"\x01"
            raise RetriableLoginError("Authentication failed: the token was rejected, and is being replaced")
        yield b"\x01"
        raise AuthenticationError("Authentication failed: the token was rejected")
