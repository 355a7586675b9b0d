"""Signs the tokens of a test broker's identity provider, in the test's process and in the endpoint's."""

import json
import math
import secrets
from dataclasses import dataclass
from pathlib import Path
from typing import Final

ALGORITHM: Final = "ES256"


def new_key() -> dict[str, str]:
    """Return a private JSON Web Key. Raises ImportError without the `oauth` extra."""
    from cryptography.hazmat.primitives.asymmetric import ec  # noqa: PLC0415 - needs an extra
    from jwt.algorithms import ECAlgorithm  # noqa: PLC0415

    key: dict[str, str] = json.loads(ECAlgorithm.to_jwk(ec.generate_private_key(ec.SECP256R1())))
    return key | {"kid": secrets.token_hex(8), "alg": ALGORITHM, "use": "sig"}


@dataclass(frozen=True, slots=True, kw_only=True)
class TokenSigner:
    """The fields are JSON values, so that another process can have a copy.

    Attributes:
        key: a private key from `new_key`.
        key_file: the path of the key set that the broker reads.
    """

    issuer: str
    audience: str
    user_claim: str
    key: dict[str, str]
    key_file: str

    def write_key_set(self) -> None:
        public = {name: self.key[name] for name in ("kty", "crv", "x", "y", "kid", "alg", "use")}
        Path(self.key_file).write_text(json.dumps({"keys": [public]}), "utf-8")

    def sign(self, user: str, lifetime_s: float, scope: str = "") -> str:
        import jwt  # noqa: PLC0415 - needs an extra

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
        return jwt.encode(claims, jwt.PyJWK(self.key), ALGORITHM, {"kid": self.key["kid"]})
