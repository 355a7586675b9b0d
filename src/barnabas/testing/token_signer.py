"""Signs the tokens of a test broker's identity provider, in the test's process and in the endpoint's."""

import json
import math
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

ALGORITHM: Final = "ES256"


@dataclass(frozen=True, slots=True, kw_only=True)
class TokenSigner:
    """The fields are JSON values, so that another process can have a copy. Signing needs the `oauth` extra.

    Attributes:
        private_number: the P-256 key.
        key_file: the path of the key set that the broker reads.
    """

    issuer: str
    audience: str
    user_claim: str
    key_id: str
    private_number: int
    key_file: str

    def write_key_set(self) -> None:
        algorithm, key = self._key()
        public = json.loads(algorithm.to_jwk(key.public_key()))
        key_set = {"keys": [public | {"kid": self.key_id, "alg": ALGORITHM, "use": "sig"}]}
        Path(self.key_file).write_text(json.dumps(key_set), "utf-8")

    def sign(self, user: str, lifetime_s: float, scope: str = "") -> str:
        from jwt.utils import base64url_encode  # noqa: PLC0415 - needs an extra

        # The test may have frozen its own clock, but the broker and librdkafka go by the system's.
        clock = Path(self.key_file)
        clock.touch()
        now_s = clock.stat().st_mtime
        claims = {
            "iss": self.issuer,
            "aud": self.audience,
            "sub": user,
            self.user_claim: user,
            "iat": int(now_s) - 1,
            "exp": math.ceil(now_s + lifetime_s) if lifetime_s else int(now_s),
        }
        if scope:
            claims["scope"] = scope
        header = {"alg": ALGORITHM, "kid": self.key_id, "typ": "JWT"}
        # No type of key suits `jwt.encode` both in the oldest PyJWT that we allow and in the newest.
        texts = (json.dumps(part, separators=(",", ":")) for part in (header, claims))
        signed = b".".join(base64url_encode(text.encode()) for text in texts)
        algorithm, key = self._key()
        return (signed + b"." + base64url_encode(algorithm.sign(signed, key))).decode()

    def _key(self) -> tuple[Any, Any]:
        from cryptography.hazmat.primitives.asymmetric import ec  # noqa: PLC0415 - needs an extra
        from jwt.algorithms import ECAlgorithm  # noqa: PLC0415

        return ECAlgorithm(ECAlgorithm.SHA256), ec.derive_private_key(self.private_number, ec.SECP256R1())
