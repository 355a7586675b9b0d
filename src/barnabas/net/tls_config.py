"""TLS settings, named after Kafka's. Does not import `ssl`, which plaintext listeners do not need.

Keys and certificates come from a PEM file, inline PEM (KIP-651) or a PKCS12 store; see `tls_stores.py`.
"""

from dataclasses import dataclass
from enum import Enum

PROTOCOLS = ("TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3")
"""Oldest first."""

HANDSHAKE_TIMEOUT_MS = 10_000

TLS_READ_BYTES = 64 * 1024
"""Read from a file at a time for encryption: four TLS records. CPU cost is the same from 16 to 128 KiB."""


class TlsConfigError(ValueError):
    """An invalid TLS configuration. The message says how to fix it."""


class CertificateDateError(TlsConfigError):
    """A listener's new certificate has expired, or is not valid yet."""

    def __init__(self, message: str, *, has_expired: bool) -> None:
        super().__init__(message)
        self.has_expired = has_expired


class ClientAuth(Enum):
    """`ssl.client.auth`: whether clients must present a certificate."""

    NONE = "none"
    REQUESTED = "requested"
    """Optional, but an invalid certificate is rejected."""
    REQUIRED = "required"


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreConfig:
    """`ssl.keystore.*` or `ssl.truststore.*`.

    Attributes:
        prefix: ssl.keystore or ssl.truststore, for messages.
        type: PEM, PKCS12 or JKS. As in Java, JKS also accepts a PKCS12 file.
        password: of the store; PEM keys use TlsConfig.key_password.
        key: inline PEM private key; key stores only.
        certificates: inline PEM certificate chain or trusted certificates.
    """

    prefix: str
    type: str = "JKS"
    location: str | None = None
    password: str | None = None
    key: str | None = None
    certificates: str | None = None

    @property
    def is_set(self) -> bool:
        return self.location is not None or self.certificates is not None


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsConfig:
    """The TLS settings of a listener or an outbound connection.

    Attributes:
        cipher_suites: IANA or OpenSSL names; empty for OpenSSL's defaults.
        is_client: for outbound connections, which need no key.
        trusted_directory: more authorities, in files that `openssl rehash` has named.
    """

    keystore: StoreConfig
    truststore: StoreConfig
    key_password: str | None = None
    client_auth: ClientAuth = ClientAuth.NONE
    enabled_protocols: tuple[str, ...] = ("TLSv1.2", "TLSv1.3")
    cipher_suites: tuple[str, ...] = ()
    handshake_timeout_ms: int = HANDSHAKE_TIMEOUT_MS
    is_client: bool = False
    trusted_directory: str | None = None

    def __post_init__(self) -> None:
        if self.handshake_timeout_ms < 1:
            raise TlsConfigError("ssl.handshake.timeout.ms must be at least 1")
        unknown = [name for name in self.enabled_protocols if name not in PROTOCOLS]
        if unknown:
            raise TlsConfigError(
                f"ssl.enabled.protocols: {', '.join(unknown)} is not one of {', '.join(PROTOCOLS)}"
            )
        if not self.keystore.is_set and not self.is_client:
            raise TlsConfigError(
                "a TLS listener needs a key and a certificate:"
                " set ssl.keystore.type=PEM and ssl.keystore.location"
            )
