"""Validates the unsigned tokens of Kafka's default OAUTHBEARER handler (KIP-255), for test brokers only.

Anyone can write such a token for any user. Only its times and its scope are checked.
"""

import math
import time
from collections.abc import Callable, Mapping
from typing import Any

import jwt

from barnabas.security.errors import AuthenticationError, SecurityConfigError


def _is_time(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool) and abs(value) < 2**63 / 1000


class UnsignedValidator:
    """Applies the `unsecuredValidator*` options of a login module. Raises SecurityConfigError."""

    def __init__(self, options: Mapping[str, str]) -> None:
        def option(name: str) -> str:
            return options.get(f"unsecuredValidator{name}", "").strip()

        self._subject_claim = option("PrincipalClaimName") or "sub"
        self._scope_claim = option("ScopeClaimName") or "scope"
        self._required_scope = set(option("RequiredScope").split())
        skew_ms = option("AllowableClockSkewMs") or "0"
        if not (skew_ms.isascii() and skew_ms.isdecimal() and len(skew_ms) <= 10):
            raise SecurityConfigError("unsecuredValidatorAllowableClockSkewMs must be a number from 0")
        self._skew_s = int(skew_ms) / 1000

    def prepare(self, _token: str, done: Callable[[], None]) -> None:
        done()

    def validate(self, token: str) -> tuple[str, int]:
        """Return the subject and the expiry in ms since 1970, or raise AuthenticationError."""
        try:
            algorithm = jwt.get_unverified_header(token).get("alg")
            claims: dict[str, Any] = jwt.decode(token, options={"verify_signature": False})
        except (jwt.PyJWTError, ValueError, RecursionError) as error:
            raise AuthenticationError(f"the token is not valid ({type(error).__name__})") from None
        if algorithm != "none" or not token.endswith("."):
            raise AuthenticationError("the token is signed, but the listener takes only unsigned tokens")
        subject, now_s = claims.get(self._subject_claim), time.time()
        if not (isinstance(subject, str) and subject.strip() and subject.isprintable()):
            raise AuthenticationError(f"the token's {self._subject_claim} claim is not valid")
        if not _is_time(claims.get("exp")) or not _is_time(claims.get("iat", 0)):
            raise AuthenticationError("the token's exp or iat claim is not a time")
        if claims["exp"] <= now_s - self._skew_s:
            raise AuthenticationError("the token has expired")
        issued_s = claims.get("iat", -math.inf)
        if issued_s > now_s + self._skew_s or issued_s >= claims["exp"]:
            raise AuthenticationError("the token's iat claim is in the future")
        scope = claims.get(self._scope_claim)
        granted = {str(one).strip() for one in (scope if isinstance(scope, list) else [scope or ""])}
        if missing := self._required_scope - granted:
            raise AuthenticationError(f"the token lacks the scope {min(missing)}")
        return subject, round(claims["exp"] * 1000)
