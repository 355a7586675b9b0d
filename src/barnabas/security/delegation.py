"""Delegation tokens (KIP-48): a token's secret, and its SCRAM credential.

The metadata holds no secret. It is the HMAC of the token's id under `delegation.token.secret.key`, so every
node that has the key can compute it, and a new key invalidates all tokens.
"""

import hmac
from base64 import b64encode
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final

from barnabas.base.clock import Clock
from barnabas.metadata.security_records import SecurityRecords, has_expired
from barnabas.security.sasl.scram import ITERATIONS_MIN, Scram

_CREDENTIALS_MAX: Final = 4096
"""Cached per listener and mechanism, because deriving one takes milliseconds."""


def token_hmac(key: str, token_id: str) -> bytes:
    """Return a token's secret. Its Base64 form is the SCRAM password."""
    return hmac.new(key.encode(errors="surrogateescape"), token_id.encode(), "sha512").digest()


class TokenLogins:
    """The delegation tokens that may log in with one SCRAM mechanism.

    Args:
        records: returns the metadata's current tokens.
    """

    def __init__(self, scram: Scram, key: str, records: Callable[[], SecurityRecords], clock: Clock) -> None:
        self._scram = scram
        self._key = key
        self._records = records
        self._clock = clock
        self._derived = lru_cache(_CREDENTIALS_MAX)(self._derive)

    def valid(self, token_id: str) -> Any:
        """Return a token's record; None if it is unknown, has expired, or is not owned by a user."""
        records = self._records()
        token = None if token_id in records.orphaned_tokens else records.delegation_tokens.get(token_id)
        if token is None or has_expired(token, self._clock.wall_ms()) or not token.owner.startswith("User:"):
            return None
        return token

    def credential(self, token_id: str, salt: bytes) -> Any:
        """Return a valid token's UserScramCredentialRecord, or None."""
        return self.valid(token_id) and self._derived(token_id, salt)

    def _derive(self, token_id: str, salt: bytes) -> Any:
        password = b64encode(token_hmac(self._key, token_id)).decode()
        salted = self._scram.salted(password, salt, ITERATIONS_MIN)
        return self._scram.record(token_id, salted, salt, ITERATIONS_MIN)
