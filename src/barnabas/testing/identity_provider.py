"""An OAuth identity provider for a test broker: a signing key, and a token endpoint for client credentials.

This is the part in the test's process, which starts and stops `token_endpoint`. The broker reads the key set
from a file, so it goes on checking tokens while the endpoint is down, as it would with keys that it has
already downloaded.
"""

from __future__ import annotations

import os
import threading
from collections import Counter
from collections.abc import Mapping
from contextlib import AbstractContextManager, ExitStack, suppress
from dataclasses import asdict
from pathlib import Path
from typing import Final

from barnabas.system.extras import install_hint
from barnabas.testing import arguments
from barnabas.testing.node_settings import HOST, USERNAME, check_oauth_user, config_texts
from barnabas.testing.processes import NodeProcess, StartupError
from barnabas.testing.token_signer import TokenSigner, new_key

_LIFETIME_S: Final = 3600
_LIFETIME_S_MAX: Final = 10 * 365 * 86_400
_REPORTED_LINES_MAX: Final = 5
"""Leaves room for the broker's own errors in the report."""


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
        self, directory: Path, port: int, passwords: Mapping[str, str], config: Mapping[str, object]
    ) -> None:
        try:
            key = new_key()
        except ImportError:
            raise ImportError(f"oauth needs {install_hint('oauth')}") from None
        self._port, self._passwords = port, passwords
        texts = {name.rpartition("sasl.oauthbearer.")[2]: text for name, text in config_texts(config).items()}
        self._key_file, self._log_path = directory / "jwks.json", directory / "token-endpoint.log"
        self._signer = TokenSigner(
            issuer=texts.get("expected.issuer") or f"http://{HOST}:{port}",
            audience=texts.get("expected.audience", "").partition(",")[0].strip() or "kafka",
            user_claim=texts.get("sub.claim.name", "sub"),
            key=key,
            key_file=str(self._key_file),
        )
        self._signer.write_key_set()
        self._lifetime_s: float = _LIFETIME_S
        self._lock = threading.Lock()
        self._process: NodeProcess | None = None
        self._owner = os.getpid()  # a forked child leaves the endpoint alone
        self._is_closed = False
        self._reported_log_start = 0

    @property
    def issuer(self) -> str:
        """The `iss` claim of the tokens. By default it is a URL with a discovery document."""
        return self._signer.issuer

    @property
    def audience(self) -> str:
        """The `aud` claim of the tokens."""
        return self._signer.audience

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
        return self._signer.sign(user, self._lifetime_s if lifetime is None else _lifetime(lifetime, 0))

    def set_token_lifetime(self, lifetime: float) -> None:
        """Have later tokens last this many seconds, instead of an hour."""
        self._lifetime_s = _lifetime(lifetime, 1)
        if self._owner == os.getpid():
            with self._lock, suppress(ConnectionError, StartupError):  # `start` replaces a dead process
                if self._process is not None:
                    self._process.send(self._lifetime_s)
                    self._process.receive()

    def stop(self) -> AbstractContextManager[object]:
        """Have the endpoint refuse connections until `start`, or until the end of a `with` block.

        Tokens that clients already have stay valid.
        """
        stopped = ExitStack()
        if self._owner == os.getpid():
            with self._lock:
                if self._process is not None:
                    self._process.end(cleanly=False)
                    self._process = None
                    stopped.callback(self.start)
        return stopped

    def start(self) -> None:
        """Have the endpoint serve again, at the same URL."""
        if self._owner != os.getpid():
            return
        with self._lock:
            if self._is_closed or (self._process is not None and self._process.is_alive):
                return
            if self._process is not None:
                self._process.end(cleanly=False)
            endpoint = {
                "port": self._port,
                "signer": asdict(self._signer),
                "passwords": self._passwords,
                "lifetime_s": self._lifetime_s,
            }
            self._process = NodeProcess({"token_endpoint": endpoint, "log": str(self._log_path)})
            self._process.receive()

    def _recover(self) -> None:
        self.set_token_lifetime(_LIFETIME_S)
        self.start()

    def _error_lines(self) -> list[str]:
        log = self._log_path.read_bytes()[self._reported_log_start :].decode(errors="replace")
        counts = Counter(reversed(log.splitlines()))
        return [f"{line} ({count}x)" for line, count in counts.items()][:_REPORTED_LINES_MAX]

    def _clear_report(self) -> None:
        self._reported_log_start = self._log_path.stat().st_size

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
