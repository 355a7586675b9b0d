"""Validates JSON Web Tokens against the rotating keys of an identity provider (KIP-768).

PyJWT checks signatures. Kafka's library chooses keys and reads claims differently, so that is done here.
"""

import json
import logging
from base64 import b64decode
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

import jwt
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from jwt.utils import base64url_decode, base64url_encode

from barnabas.base.retries import next_backoff
from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.exchange import Cancel
from barnabas.system.worker import RunBlocking

_log = logging.getLogger(__name__)

_ALGORITHMS: Final = {
    "RSA": ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    "EC": ("ES256", "ES384", "ES512"),
    "OKP": ("EdDSA",),
}
"""By key type. Symmetric keys are left out: whoever can read the key set could sign with them."""
_CURVES: Final = {"ES256": "P-256", "ES384": "P-384", "ES512": "P-521"}
_THUMBPRINTS: Final = {"x5t": hashes.SHA1, "x5t#S256": hashes.SHA256}
_RSA_BITS_MIN: Final = 2048
_SECONDS_MAX: Final = 2**63 // 1000
_BLANKS: Final = "".join(map(chr, range(33)))
"""What Java's `trim` removes."""
_MALFORMED: Final = (jwt.PyJWTError, ValueError, TypeError, LookupError, OverflowError, RecursionError)


class _Key(jwt.PyJWK):
    def __init__(self, entry: dict[str, Any]) -> None:
        # Only the public half can verify, and PyJWT refuses algorithms that are not for signatures.
        self._public = {name: value for name, value in entry.items() if name not in ("d", "alg")}
        super().__init__(self._public)
        self.entry = entry
        if entry.get("x5c", []) != []:
            certificate = x509.load_der_x509_certificate(b64decode(entry["x5c"][0]))
            if certificate.public_key() != self.key:
                raise ValueError("the certificate belongs to another key")
            for name, digest in _THUMBPRINTS.items():
                entry.setdefault(name, base64url_encode(certificate.fingerprint(digest())).decode())

    def bound_to(self, algorithm: str) -> jwt.PyJWK:
        """Return the key as PyJWT takes it: for one algorithm."""
        return jwt.PyJWK(self._public, algorithm)


Keys = dict[str | None, tuple[_Key, Sequence[str]]]
"""Key id (numbered if repeated) -> the key and the algorithms that it may be used with."""


def parse_keys(document: bytes) -> Keys:
    """Return the signature keys in a JSON Web Key Set, or raise OSError if it is not one."""
    keys: Keys = {}
    try:
        for given in json.loads(document)["keys"]:
            with suppress(*_MALFORMED):  # RFC 7517 asks to skip keys that are not understood
                # Some providers write null for an absent member. Kafka accepts that except for x5c.
                entry = {name: given[name] for name in given if given[name] is not None or name == "x5c"}
                if entry.get("alg") == "":
                    del entry["alg"]
                algorithms = _ALGORITHMS[entry["kty"]]
                if entry.get("use", "sig") != "sig" or "verify" not in entry.get("key_ops", ["verify"]):
                    continue
                key, name = _Key(entry), entry.get("kid")
                keys[f"{name}#{len(keys)}" if name in keys else name] = (
                    key,
                    [
                        one
                        for one in algorithms
                        if entry.get("alg", one) == one
                        and (entry["kty"] != "EC" or entry["crv"] == _CURVES[one])
                        and (entry["kty"] != "RSA" or key.key.key_size >= _RSA_BITS_MIN)
                    ],
                )
    except json.JSONDecodeError as error:
        raise OSError(f"the content is not JSON at line {error.lineno}, column {error.colno}") from None
    except _MALFORMED:
        raise OSError("the content is not a JSON Web Key Set") from None
    return keys


def can_verify(keys: Keys) -> bool:
    """Whether at least one of the keys can verify a signature."""
    return any(algorithms for _, algorithms in keys.values())


class KeySet:
    """An identity provider's token signing keys (JWKS). A failed download keeps the previous ones.

    Args:
        read: returns the key set document; runs through `run_blocking`.
        backoff_ms: the shortest and the longest pause after a download. It doubles while the key ids stay
            the same, so that tokens with invented ids cannot flood the provider.
    """

    def __init__(
        self,
        read: Callable[[], bytes],
        run_blocking: RunBlocking,
        call_later: Callable[[int, Callable[[], None]], object],
        backoff_ms: tuple[int, int],
    ) -> None:
        self.keys: Keys = {}
        self._read = read
        self._run_blocking = run_blocking
        self._call_later = call_later
        self._backoff_min_ms, self._backoff_max_ms = backoff_ms
        self._backoff_ms = self._backoff_min_ms
        self._waiting: dict[object, Callable[[], None]] = {}
        self._is_busy = False

    def refresh_every(self, interval_ms: int) -> None:
        """Download the keys now and at each interval, so that revoked keys stop being accepted."""

        def again() -> None:
            self._backoff_ms = self._backoff_min_ms
            self._call_later(interval_ms, start)

        def start() -> None:
            self.refresh(again)

        start()

    def refresh(self, done: Callable[[], None]) -> Cancel:
        """Download the keys once the backoff allows, then call `done`; return a cancel function."""
        waiting, ticket = self._waiting, object()
        waiting[ticket] = done
        if not self._is_busy:
            self._download()
        return partial(waiting.pop, ticket, None)

    def _download(self) -> None:
        waiting, self._waiting = self._waiting, {}
        self._is_busy = bool(waiting)
        found = [self.keys]

        def finished(error: OSError | None) -> None:
            if error is not None:
                _log.warning(
                    "cannot read sasl.oauthbearer.jwks.endpoint.url: %s; the previous keys stay in use", error
                )
            elif not can_verify(found[-1]):
                _log.warning(
                    "the OAUTHBEARER key set has no usable signature key, so no token is accepted; "
                    "check sasl.oauthbearer.jwks.endpoint.url"
                )
            is_same = found[-1].keys() == self.keys.keys()
            self._backoff_ms = next_backoff(
                self._backoff_ms if is_same else 0, self._backoff_min_ms, self._backoff_max_ms
            )
            self.keys = found[-1]
            self._call_later(self._backoff_ms, self._download)
            for ticket in list(waiting):  # one call may cancel others
                if done := waiting.pop(ticket, None):
                    done()

        if waiting:
            self._run_blocking(lambda: found.append(parse_keys(self._read())), finished)


@dataclass(frozen=True, slots=True, kw_only=True)
class TokenValidator:
    """Checks a JSON Web Token's signature and claims; issuer and audience only if they are configured."""

    key_set: KeySet
    issuer: str | None
    audiences: Sequence[str]
    subject_claim: str = "sub"
    scope_claim: str = "scope"
    clock_skew_s: int = 30

    def prepare(self, token: str, done: Callable[[], None]) -> Cancel | None:
        """Call `done` now or, for an unknown key, after a key refresh, which the result can cancel."""
        try:
            is_unknown = self._key(token) is None
        except _MALFORMED:
            is_unknown = False
        if is_unknown:
            return self.key_set.refresh(done)
        done()
        return None

    def validate(self, token: str) -> tuple[str, int]:
        """Return the subject and the expiry in ms since 1970, or raise AuthenticationError."""
        try:
            found = self._key(token)
            if found is None:
                raise AuthenticationError("the token's key is not in the key set")
            key, algorithms = found
            if not algorithms:
                raise AuthenticationError("the token's key is shorter than 2,048 bits or not for signatures")
            unverified = _part(token, 1)
            claims = jwt.decode(
                token,
                key.bound_to(_part(token, 0)["alg"]),
                algorithms,
                options={
                    "require": ["exp", "iat", self.subject_claim],
                    "verify_aud": bool(self.audiences),
                    "verify_iat": False,  # a provider's clock may be ahead
                    # Some providers write null for an absent claim.
                    "verify_nbf": unverified.get("nbf") is not None,
                    "verify_jti": unverified.get("jti") is not None,
                    "verify_sub": unverified.get("sub") is not None,
                },
                audience=self.audiences or None,
                issuer=self.issuer,
                leeway=self.clock_skew_s,
            )
        except jwt.MissingRequiredClaimError as error:
            raise AuthenticationError(f"the token has no {error.claim} claim") from None
        except _MALFORMED as error:  # PyJWT's messages can quote parts of the token
            raise AuthenticationError(f"the token is not valid ({type(error).__name__})") from None
        if name := self._malformed_claim(claims):
            raise AuthenticationError(f"the token's {name} claim is not valid")
        return claims[self.subject_claim].strip(_BLANKS), int(claims["exp"]) * 1000

    def _malformed_claim(self, claims: dict[str, Any]) -> str | None:
        for name in "exp", "iat", "nbf":
            value = 0 if claims.get(name) is None else claims[name]
            if type(value) not in (int, float) or not 0 <= value <= min(claims["exp"], _SECONDS_MAX):
                return name
        if not isinstance(claims.get("iss") or "", str):
            return "iss"
        subject = claims[self.subject_claim]
        if not _is_name(subject) or not subject.strip(_BLANKS).isprintable():
            return self.subject_claim
        scope = claims.get(self.scope_claim)
        scopes = [scope] if isinstance(scope, str) else scope if isinstance(scope, list) else []
        if len({one.strip(_BLANKS) for one in scopes if _is_name(one)}) < len(scopes):
            return self.scope_claim
        return None

    def _key(self, token: str) -> tuple[_Key, Sequence[str]] | None:
        """Return the first key that fits a token's header, with its algorithms, or None.

        As in Kafka, no other key is tried if the signature does not match.
        """
        header = _part(token, 0)
        algorithm = header["alg"]
        if "crit" in header or str(header.get("cty")).lower() in ("jwt", "application/jwt"):
            raise ValueError("extensions and nested tokens are not supported")
        if not all(isinstance(header.get(name), str | None) for name in ("kid", *_THUMBPRINTS)):
            raise ValueError("a key is not named by a string")
        fitting = [
            (key, algorithms)
            for key, algorithms in self.key_set.keys.values()
            if algorithm in _ALGORITHMS[key.entry["kty"]]
            and header.get("kid") in (None, key.entry.get("kid"))
            and all(
                header.get(name) in (None, key.entry.get(name, header.get(name))) for name in _THUMBPRINTS
            )
        ]
        for name, wanted in ("alg", algorithm), ("crv", _CURVES.get(algorithm)):
            if len(fitting) > 1 and wanted:
                fitting = [found for found in fitting if found[0].entry.get(name, wanted) == wanted]
        return next(iter(fitting), None)


def _is_name(value: object) -> bool:
    return isinstance(value, str) and bool(value.strip(_BLANKS))


def _part(token: str, index: int) -> dict[str, Any]:
    """Decode a JWT's header (0) or claims (1). Raise ValueError for a repeated name, which is ambiguous."""

    def unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        if len(found := dict(pairs)) < len(pairs):
            raise ValueError("a name is repeated")
        return found

    part = json.loads(base64url_decode(token.split(".")[index]).decode(), object_pairs_hook=unique)
    if not isinstance(part, dict):
        raise ValueError("not an object")
    return part
