"""The HTTP server of a test broker's identity provider: tokens, the key set and the discovery document.

It has a process of its own, forked like a broker. As a thread of the test it could not respond under gevent,
while librdkafka waits for a token. Each refused request is a line on standard error, for the failure report.
"""

import json
import os
import socket
import threading
from base64 import b64decode
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import Any, Final
from urllib.parse import parse_qsl, unquote_plus, urlsplit

import h11

from barnabas.system.sockets import own_address
from barnabas.testing.node_settings import HOST, PASSWORD, check_oauth_user
from barnabas.testing.token_signer import ALGORITHM, TokenSigner

_BODY_BYTES_MAX: Final = 65_536
_SILENCE_S_MAX: Final = 10
_CONNECTIONS_MAX: Final = 200
"""Each has a thread, until its one request has a response or it has been silent for _SILENCE_S_MAX."""

_DISCOVERY_PATHS: Final = ("/.well-known/openid-configuration", "/.well-known/oauth-authorization-server")


class _RefusedError(Exception):
    """An error response, as in RFC 6749, section 5.2. The description must hold no secret."""

    def __init__(self, status: HTTPStatus, code: str, description: str) -> None:
        super().__init__(description[:300])
        self.status, self.code = status, code


def serve(order: Mapping[str, Any], lines: Iterable[str], send: Callable[..., None]) -> None:
    """Serve until the test process closes the channel. Each of its `lines` is a new token lifetime."""
    try:
        server = _Server(order)
    except OSError as error:
        send(error=f"the token endpoint cannot listen on port {order['port']}: {error.strerror}")
        return
    threading.Thread(target=server.serve_forever, daemon=True).start()
    with suppress(OSError):
        send()
        for line in lines:
            server.lifetime_s = json.loads(line)
            send()


class _Server(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = _CONNECTIONS_MAX

    def __init__(self, order: Mapping[str, Any]) -> None:
        self.lifetime_s: float = order["lifetime_s"]
        self._signer = TokenSigner(**order["signer"])
        self._passwords: Mapping[str, str] = order["passwords"]
        self._url = f"http://{HOST}:{order['port']}"
        self._open: set[object] = set()
        super().__init__((HOST, order["port"]), lambda peer, *_: self._exchange(peer))

    def server_bind(self) -> None:
        own_address(self.socket)
        super().server_bind()

    def verify_request(self, request: Any, _address: Any) -> bool:
        self._open.add(request)
        return len(self._open) <= _CONNECTIONS_MAX

    def close_request(self, request: Any) -> None:
        self._open.discard(request)
        super().close_request(request)

    def _exchange(self, peer: socket.socket) -> Any:
        peer.settimeout(_SILENCE_S_MAX)
        http = h11.Connection(h11.SERVER)
        with suppress(OSError, h11.LocalProtocolError):  # the client has left, or HEAD allows no body
            try:
                status, content = HTTPStatus.OK, self._content(peer, http)
            except _RefusedError as error:
                os.write(2, f"the token endpoint refused a request: {error}\n".encode())
                status, content = error.status, {"error": error.code, "error_description": str(error)}
            body = json.dumps(content).encode()
            headers = [
                ("Content-Type", "application/json"),
                ("Content-Length", str(len(body))),
                ("Cache-Control", "no-store"),
                ("Connection", "close"),
            ]
            head = h11.Response(status_code=status, reason=status.phrase, headers=headers)
            peer.sendall(http.send(head) + http.send(h11.Data(body)))

    def _content(self, peer: socket.socket, http: h11.Connection) -> object:
        try:
            request, body = _read_request(peer, http)
            method, path = request.method.decode(), urlsplit(request.target.decode()).path
            if (method, path) == ("POST", "/token"):
                authorization = dict(request.headers).get(b"authorization", b"").decode()
                return self._grant(authorization, dict(parse_qsl(body.decode())))
        except h11.RemoteProtocolError:  # its text may quote the secret
            raise _RefusedError(HTTPStatus.BAD_REQUEST, "invalid_request", "it is not valid HTTP/1") from None
        except ValueError as error:
            raise _RefusedError(HTTPStatus.BAD_REQUEST, "invalid_request", str(error)) from None
        if (method, path) == ("GET", "/jwks"):
            return json.loads(Path(self._signer.key_file).read_bytes())
        if method == "GET" and path in _DISCOVERY_PATHS:
            return self._discovery_document()
        advice = f"use POST /token or GET /jwks, not {method} {path}"
        raise _RefusedError(HTTPStatus.NOT_FOUND, "invalid_request", advice)

    def _discovery_document(self) -> dict[str, object]:
        return {
            "issuer": self._signer.issuer,
            "token_endpoint": f"{self._url}/token",
            "jwks_uri": f"{self._url}/jwks",
            "grant_types_supported": ["client_credentials"],
            "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"],
            # OpenID Connect Discovery requires these too, although no person can log in here.
            "authorization_endpoint": f"{self._url}/authorize",
            "response_types_supported": ["code"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": [ALGORITHM],
        }

    def _grant(self, authorization: str, form: Mapping[str, str]) -> dict[str, object]:
        """Return the response to a token request, as in RFC 6749, section 4.4."""
        scheme, _, encoded = authorization.partition(" ")
        pairs = [(form.get("client_id", ""), form.get("client_secret", ""))]
        if scheme.lower() == "basic":
            name, _, secret = b64decode(encoded).decode().partition(":")
            # The RFC asks for URL encoding, which Java's client and librdkafka omit.
            pairs = [(unquote_plus(name), unquote_plus(secret)), (name, secret)]
        if form.get("grant_type") != "client_credentials":
            advice = "grant_type must be client_credentials"
            raise _RefusedError(HTTPStatus.BAD_REQUEST, "unsupported_grant_type", advice)
        for name, secret in pairs:
            if name and secret == self._passwords.get(name, PASSWORD):
                check_oauth_user(name)
                lifetime_s = self.lifetime_s
                token = self._signer.sign(name, lifetime_s, form.get("scope", "").strip())
                return {"access_token": token, "token_type": "Bearer", "expires_in": int(lifetime_s)}
        problem = f"wrong secret for {name!r}" if name else "it has no client id"
        raise _RefusedError(HTTPStatus.UNAUTHORIZED, "invalid_client", problem)


def _read_request(peer: socket.socket, http: h11.Connection) -> tuple[h11.Request, bytes]:
    """Raises ValueError for a large body, h11.RemoteProtocolError, and OSError if no request comes."""
    request, body, announced_bytes = None, bytearray(), 0
    while True:
        event = http.next_event()
        if isinstance(event, h11.Request):
            request, announced_bytes = event, int(dict(event.headers).get(b"content-length", 0))
        elif isinstance(event, h11.Data):
            body += event.data
        elif event is h11.NEED_DATA:
            if http.they_are_waiting_for_100_continue:
                peer.sendall(http.send(h11.InformationalResponse(status_code=100, headers=[])))
            http.receive_data(peer.recv(_BODY_BYTES_MAX))
        elif request is None:
            raise ConnectionResetError
        else:
            return request, bytes(body)
        if max(len(body), announced_bytes) > _BODY_BYTES_MAX:
            raise ValueError(f"the body must have at most {_BODY_BYTES_MAX} bytes")
