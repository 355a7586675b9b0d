"""An OAuth identity provider for a test broker: a signing key, and a token endpoint for client credentials.

The endpoint runs on threads of the test's process. The broker reads the key set from a file, so it goes on
checking tokens while the endpoint is down, as it would with keys that it has already downloaded.
"""

from __future__ import annotations

import json
import math
import secrets
import threading
import weakref
from base64 import b64decode
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, ExitStack
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import Any, Final
from urllib.parse import parse_qsl, unquote_plus

from barnabas.system.extras import install_hint
from barnabas.system.processes import after_fork
from barnabas.system.sockets import own_address
from barnabas.testing import arguments
from barnabas.testing.node_settings import HOST, USERNAME, check_oauth_user, config_texts

_LIFETIME_S: Final = 3600
_LIFETIME_S_MAX: Final = 10 * 365 * 86_400
_BODY_BYTES_MAX: Final = 65_536
_CONNECTIONS_MAX: Final = 200
"""Each has a thread, until its one request is answered or it has been silent for the handler's timeout."""


def _lifetime(given: object, shortest_s: int) -> float:
    seconds = arguments.seconds("lifetime", given)
    if not shortest_s <= seconds <= _LIFETIME_S_MAX:
        raise ValueError(f"lifetime must be from {shortest_s} to {_LIFETIME_S_MAX} seconds, not {seconds}")
    return seconds


class IdentityProvider:
    """The identity provider of a broker with `oauth=True`. Get it from the broker's `oauth`.

    Its tokens have the issuer, audience and user claim that the broker's `config` expects.
    """

    def __init__(
        self, directory: Path, port: int, secret_of: Callable[[str], str], config: Mapping[str, object]
    ) -> None:
        try:
            from cryptography.hazmat.primitives.asymmetric import ec  # noqa: PLC0415 - needs an extra
            from jwt.algorithms import ECAlgorithm  # noqa: PLC0415
        except ImportError:
            raise ImportError(f"oauth needs {install_hint('oauth')}") from None
        self._port, self._secret_of = port, secret_of
        self._config = {
            key.rpartition("sasl.oauthbearer.")[2]: text for key, text in config_texts(config).items()
        }
        self._key, self._key_id = ec.generate_private_key(ec.SECP256R1()), secrets.token_hex(8)
        public = json.loads(ECAlgorithm.to_jwk(self._key.public_key()))
        self._key_set = {"keys": [public | {"kid": self._key_id, "alg": "ES256", "use": "sig"}]}
        self._key_file = directory / "jwks.json"
        self._key_file.write_text(json.dumps(self._key_set), "utf-8")
        self._lifetime_s: float = _LIFETIME_S
        self._lock = threading.Lock()
        self._server: _Server | None = None
        self._is_closed = False
        _PROVIDERS.add(self)

    @property
    def issuer(self) -> str:
        """The `iss` claim of the tokens."""
        return self._config.get("expected.issuer") or f"http://{HOST}:{self._port}"

    @property
    def audience(self) -> str:
        """The `aud` claim of the tokens."""
        return self._config.get("expected.audience", "").partition(",")[0].strip() or "kafka"

    @property
    def token_url(self) -> str:
        """The token endpoint. A client id is a user's name, and its secret is that user's password."""
        return f"http://{HOST}:{self._port}/token"

    @property
    def jwks_url(self) -> str:
        """The key set, for an application that checks the tokens too."""
        return f"http://{HOST}:{self._port}/jwks"

    def token(self, user: str = USERNAME, lifetime: float | None = None) -> str:
        """Return a token for any user, also while the endpoint is stopped.

        Args:
            lifetime: in seconds; by default as the endpoint's tokens. With 0 the token has already expired.
        """
        check_oauth_user(arguments.text("user", user))
        if not self._key_file.exists():
            raise RuntimeError("the broker of this identity provider is closed")
        return self._sign(user, self._lifetime_s if lifetime is None else _lifetime(lifetime, 0))

    def set_token_lifetime(self, lifetime: float) -> None:
        """Have later tokens last this many seconds, instead of an hour."""
        self._lifetime_s = _lifetime(lifetime, 1)

    def stop(self) -> AbstractContextManager[object]:
        """Have the endpoint refuse connections until `start`, or until the end of a `with` block.

        Tokens that clients already have stay valid.
        """
        stopped = ExitStack()
        with self._lock:
            if self._server is not None:
                self._server.shutdown()
                self._server.server_close()
                self._server = None
                stopped.callback(self.start)
        return stopped

    def start(self) -> None:
        """Have the endpoint serve again, at the same URL."""
        with self._lock:
            if self._server is None and not self._is_closed:
                self._server = _Server(self)
                serve = self._server.serve_forever
                threading.Thread(target=serve, args=[0.05], name="barnabas-oauth", daemon=True).start()

    def _recover(self) -> None:
        self._lifetime_s = _LIFETIME_S
        self.start()

    def _close(self) -> None:
        self._is_closed = True
        self.stop()

    def _broker_settings(self) -> dict[str, object]:
        return {
            "sasl.oauthbearer.jwks.endpoint.url": self._key_file.as_uri(),
            "sasl.oauthbearer.expected.issuer": self.issuer,
            "sasl.oauthbearer.expected.audience": self.audience,
            "sasl.oauthbearer.clock.skew.seconds": 0,  # so that a test need not wait 30 s for an expiry
        }

    def _sign(self, user: str, lifetime_s: float, scope: str = "") -> str:
        import jwt  # noqa: PLC0415 - needs an extra

        # The test may have frozen its own clock, but the broker and librdkafka go by the system's.
        self._key_file.touch()
        now_s = self._key_file.stat().st_mtime
        claims = {
            "iss": self.issuer,
            "aud": self.audience,
            "sub": user,
            self._config.get("sub.claim.name", "sub"): user,
            "iat": int(now_s) - 1,
            "exp": math.ceil(now_s + lifetime_s) if lifetime_s else int(now_s),
        }
        if scope:
            claims["scope"] = scope
        return jwt.encode(claims, self._key, "ES256", {"kid": self._key_id})

    def _grant(self, authorization: str, form: dict[str, str]) -> tuple[HTTPStatus, dict[str, Any]]:
        """Return the response to a token request, as in RFC 6749, section 4.4."""
        scheme, _, encoded = authorization.partition(" ")
        pairs = [(form.get("client_id", ""), form.get("client_secret", ""))]
        if scheme.lower() == "basic":
            name, _, secret = b64decode(encoded).decode().partition(":")
            # The RFC asks for URL encoding, which Java's client and librdkafka omit.
            pairs = [(unquote_plus(name), unquote_plus(secret)), (name, secret)]
        if form.get("grant_type") != "client_credentials":
            return HTTPStatus.BAD_REQUEST, {"error": "unsupported_grant_type"}
        for name, secret in pairs:
            if name and secret == self._secret_of(name):
                check_oauth_user(name)
                lifetime_s = self._lifetime_s
                token = self._sign(name, lifetime_s, form.get("scope", "").strip())
                return HTTPStatus.OK, {
                    "access_token": token,
                    "token_type": "Bearer",
                    "expires_in": int(lifetime_s),
                }
        return HTTPStatus.UNAUTHORIZED, {"error": "invalid_client"}


_PROVIDERS: Final[weakref.WeakSet[IdentityProvider]] = weakref.WeakSet()


def _disown() -> None:
    """In a forked child, close the inherited sockets, which would keep a stopped endpoint listening."""
    for provider in _PROVIDERS:
        if provider._server is not None:
            provider._server.socket.close()
        provider._lock, provider._server, provider._is_closed = threading.Lock(), None, True


after_fork(_disown)


class _Server(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = _CONNECTIONS_MAX

    def __init__(self, provider: IdentityProvider) -> None:
        self.provider = provider
        self._open: set[object] = set()
        super().__init__((HOST, provider._port), _Handler)

    def server_bind(self) -> None:
        own_address(self.socket)
        super().server_bind()

    def verify_request(self, request: Any, _address: Any) -> bool:
        self._open.add(request)
        return len(self._open) <= _CONNECTIONS_MAX

    def close_request(self, request: Any) -> None:
        self._open.discard(request)
        super().close_request(request)


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    timeout = 10

    def handle(self) -> None:
        try:
            super().handle()
        except OSError:  # the client has left, or the broker has closed
            self.close_connection = True

    def do_GET(self) -> None:
        if self.path == "/jwks":
            self._respond(HTTPStatus.OK, self.server.provider._key_set)
        else:
            self._respond(HTTPStatus.NOT_FOUND, {"error": "use POST /token or GET /jwks"})

    def do_POST(self) -> None:
        try:
            size_bytes = int(self.headers.get("Content-Length", ""))
            if not 0 <= size_bytes <= _BODY_BYTES_MAX:
                raise ValueError(f"the body must have at most {_BODY_BYTES_MAX} bytes")
            form = dict(parse_qsl(self.rfile.read(size_bytes).decode()))
            if self.path.partition("?")[0] == "/token":
                self._respond(*self.server.provider._grant(self.headers.get("Authorization", ""), form))
            else:
                self._respond(HTTPStatus.NOT_FOUND, {"error": "use POST /token or GET /jwks"})
        except ValueError as error:
            problem = {"error": "invalid_request", "error_description": str(error)[:200]}
            self._respond(HTTPStatus.BAD_REQUEST, problem)

    def _respond(self, status: HTTPStatus, content: object) -> None:
        body = json.dumps(content).encode()
        self.send_response_only(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", "no-store")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: Any, **__: Any) -> None:
        """Print nothing into the test's output."""
