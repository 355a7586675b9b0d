"""Gets access tokens from an OAuth provider with client credentials, and keeps them through its outages.

Logins use the kept token and never wait for the provider while it is valid. A thread renews it.
"""

import json
import logging
import math
import ssl
import threading
import time
import weakref
from base64 import urlsafe_b64decode
from collections.abc import Callable, Hashable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import urlencode

from barnabas.security.documents import StatusError, read_document
from barnabas.security.errors import AuthenticationError, RetriableLoginError
from barnabas.security.http_client import TRANSIENT_STATUSES, UntrustedServerError, basic_login
from barnabas.security.proxies import proxy_for, proxy_note
from barnabas.system.worker import start_thread

_log = logging.getLogger(__name__)

_RENEWAL_SHARE: Final = 0.5
_FRESH_S: Final = 5
"""A broker that rejects so new a token would reject the next one too."""
_CHECK_S: Final = 1
_CLOCK_STEP_S: Final = 1
_BACKOFF_S_MIN: Final = 1
_BACKOFF_S_MAX: Final = 30
_MALFORMED: Final = (ValueError, LookupError, TypeError, OverflowError, RecursionError)


@dataclass(frozen=True, slots=True, kw_only=True)
class TokenRequest:
    """What to ask a provider for.

    Attributes:
        setting: the key that holds `url`. Messages name it, because the URL may contain a password.
        client: ID:SECRET.
    """

    setting: str
    url: str = field(repr=False)
    client: str = field(repr=False)
    scope: str | None

    def send(self, tls: ssl.SSLContext | None) -> tuple[str, float]:
        """Return a new token and its seconds, which are 0 if unknown. Raises AuthenticationError."""
        form = {"grant_type": "client_credentials"} | ({"scope": self.scope} if self.scope else {})
        headers = basic_login(self.client) | {"Accept": "application/json"}
        try:
            response = json.loads(read_document(self.url, urlencode(form).encode(), headers, tls))
            return str(response["access_token"]), _lifetime_s(response)
        except OSError as error:
            kind = AuthenticationError if _is_refusal(error) else RetriableLoginError
            raise kind(f"cannot read {self.setting}: {error}") from None
        except _MALFORMED:  # such as a maintenance page
            note = proxy_note(proxy_for(self.url))
            raise RetriableLoginError(f"{self.setting} returned no access token{note}") from None


def _is_refusal(error: OSError) -> bool:
    if isinstance(error, StatusError):
        return error.status not in TRANSIENT_STATUSES
    return isinstance(error, UntrustedServerError)


def _lifetime_s(response: dict[str, Any]) -> float:
    """Return the shorter of what the response and the token's `exp` claim say, or 0 if neither says."""
    lifetimes_s = []
    with suppress(*_MALFORMED):
        lifetimes_s.append(float(response["expires_in"]))
    with suppress(*_MALFORMED):
        claims = json.loads(urlsafe_b64decode(str(response["access_token"]).split(".")[1] + "=="))
        if (left_s := float(claims["exp"]) - time.time()) > 0:  # or else our clock is ahead
            lifetimes_s.append(left_s)
    return min(filter(math.isfinite, lifetimes_s), default=0)


class _ForwardClock:
    """The system's clock without its steps back. The monotonic clock alone would miss a suspend."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._offset_s, self._skipped_s = time.time() - time.monotonic(), 0.0

    def __call__(self) -> float:
        with self._lock:
            offset_s = time.time() - time.monotonic()
            if abs(step_s := offset_s - self._offset_s) > _CLOCK_STEP_S:
                self._offset_s, self._skipped_s = offset_s, self._skipped_s + max(0, step_s)
            return time.monotonic() + self._skipped_s


@dataclass(slots=True)
class _Kept:
    """A token and its times on the keeper's clock."""

    token: str = field(default="", repr=False)
    received_s: float = 0
    renew_s: float = 0
    expires_s: float = 0


class TokenKeeper:
    """Keeps one client's token, and renews it halfway through its life. Thread-safe.

    Args:
        request: blocks, and returns a new token with its lifetime in seconds.
    """

    def __init__(
        self, request: Callable[[], tuple[str, float]], now_s: Callable[[], float] | None = None
    ) -> None:
        self._request, self._now_s = request, now_s or _ForwardClock()
        self._requesting = threading.Lock()
        self._kept = _Kept()
        self._thread: threading.Thread | None = None
        self._retry_s, self._backoff_s = 0.0, _BACKOFF_S_MIN

    def token(self) -> str:
        """Return the kept token, or request one if it has expired. Raises AuthenticationError."""
        if self._now_s() >= self._kept.expires_s:
            with self._requesting:
                if self._now_s() >= self._kept.expires_s:
                    self._replace()
                if self._thread is None or not self._thread.is_alive():
                    keeper = weakref.ref(self)
                    self._thread = start_thread(lambda: _serve(keeper), "barnabas-token")
        return self._kept.token

    def note_rejection(self, token: str) -> bool:
        """Replace a token that a broker has rejected; return whether another one could succeed.

        It stays in use until then: that broker may only lack the provider's keys, while others accept it.
        """
        kept = self._kept
        if token != kept.token:
            return self._now_s() < kept.expires_s
        kept.renew_s = min(kept.renew_s, kept.received_s + _FRESH_S)
        return self._now_s() >= kept.received_s + _FRESH_S

    def renew_if_due(self) -> None:
        """Request the next token while the kept one is valid. Failures are retried with a backoff."""
        with self._requesting:
            if not max(self._kept.renew_s, self._retry_s) <= self._now_s() < self._kept.expires_s:
                return
            try:
                self._replace()
            except AuthenticationError as error:
                if self._backoff_s == _BACKOFF_S_MIN:
                    _log.warning("cannot renew the OAuth token: %s; it stays in use until it expires", error)
                self._retry_s = self._now_s() + self._backoff_s
                self._backoff_s = min(2 * self._backoff_s, _BACKOFF_S_MAX)

    def _replace(self) -> None:
        token, lifetime_s = self._request()
        now_s = self._now_s()
        self._kept = _Kept(token, now_s, now_s + _RENEWAL_SHARE * lifetime_s, now_s + lifetime_s)
        self._retry_s, self._backoff_s = 0, _BACKOFF_S_MIN


def _serve(reference: Callable[[], TokenKeeper | None]) -> None:
    """Work for a keeper as long as a client uses it."""
    while keeper := reference():
        keeper.renew_if_due()
        del keeper
        time.sleep(_CHECK_S)


_KEEPERS: Final[weakref.WeakValueDictionary[Hashable, TokenKeeper]] = weakref.WeakValueDictionary()


def keeper_of(request: TokenRequest, tls: ssl.SSLContext | None, tls_settings: Hashable) -> TokenKeeper:
    """Return this process's keeper for a request, so that one token serves the controllers and the brokers.

    Args:
        tls_settings: what `tls` was made from.
    """
    return _KEEPERS.setdefault((request, tls_settings), TokenKeeper(lambda: request.send(tls)))
