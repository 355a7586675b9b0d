"""Builds OpenSSL contexts from TLS settings. Imported only when TLS is used."""

import logging
import os
import re
import ssl
from base64 import b64decode

from barnabas.net.distinguished_name import subject_of
from barnabas.net.tls_config import (
    PROTOCOLS,
    CertificateDateError,
    ClientAuth,
    StoreConfig,
    TlsConfig,
    TlsConfigError,
)
from barnabas.net.tls_stores import KeyPem, read_key, read_trusted
from barnabas.net.tls_usage import is_improper_authority
from barnabas.net.tls_validity import Validity
from barnabas.system.file_calls import private_file

_log = logging.getLogger(__name__)

_VERSIONS = {
    "TLSv1": ssl.TLSVersion.TLSv1,
    "TLSv1.1": ssl.TLSVersion.TLSv1_1,
    "TLSv1.2": ssl.TLSVersion.TLSv1_2,
    "TLSv1.3": ssl.TLSVersion.TLSv1_3,
}
_VERIFY = {
    ClientAuth.NONE: ssl.CERT_NONE,
    ClientAuth.REQUESTED: ssl.CERT_OPTIONAL,
    ClientAuth.REQUIRED: ssl.CERT_REQUIRED,
}
_TLS_1_3 = "TLSv1.3"

_FFDHE2048 = b"""\
-----BEGIN DH PARAMETERS-----
MIIBCAKCAQEA//////////+t+FRYortKmq/cViAnPTzx2LnFg84tNpWp4TZBFGQz
+8yTnc4kmz75fS/jY2MMddj2gbICrsRhetPfHtXV/WVhJDP1H18GbtCFY2VVPe0a
87VXE15/V8k1mE8McODmi3fipona8+/och3xWKE2rec1MKzKT0g6eXq8CrGCsyT7
YdEIqUuyyOP7uWrat2DX9GgdT0Kj3jlN9K5W7edjcrsZCwenyO4KbXCeAvzhzffi
7MA0BM0oNC9hkXL+nOmFg/+OTxIy7vKBg8P+OxtMb61zO7X8vC7CIAXFjvGDfRaD
ssbzSibBsu/6iGtCOGEoXJf//////////wIBAg==
-----END DH PARAMETERS-----
"""
"""The group of RFC 7919. Without one, OpenSSL accepts DHE suites in its list but never negotiates them."""


class ListenerTls:
    """A listener's current TLS settings and the context for its new connections.

    Attributes:
        key: as it was when the listener accepted it. The key store may have changed since.
        chain: the validity of each certificate that the listener presents, its own first.
    """

    __slots__ = ("_stamps", "chain", "config", "context", "key")

    def __init__(self, config: TlsConfig) -> None:
        """Load the stores, or raise TlsConfigError."""
        self.config = config
        self.context, self.key, self.chain = _load(config)
        self._stamps = _stamps(config)

    def check(self, config: TlsConfig, now_ms: int | None = None) -> None:
        """Raise what `renew` would, without using the changed settings or store files."""
        if config != self.config or _stamps(config) != self._stamps:
            self._load_replacement(config, now_ms)

    def renew(self, config: TlsConfig, now_ms: int | None = None) -> bool:
        """Reload if the settings or store files changed, and return whether they did.

        Established connections are unaffected. On TlsConfigError the previous context stays in use.

        Args:
            now_ms: if given, a new certificate that is not valid at that time raises CertificateDateError.
        """
        stamps = _stamps(config)
        if config == self.config and stamps == self._stamps:
            return False
        self.context, self.key, self.chain = self._load_replacement(config, now_ms)
        self.config, self._stamps = config, stamps
        return True

    def _load_replacement(
        self, config: TlsConfig, now_ms: int | None
    ) -> tuple[ssl.SSLContext, KeyPem, list[Validity]]:
        context, key, chain = _load(config)
        if now_ms is not None:
            check_replacement(config, key, self.key, now_ms)
        return context, key, chain

    def problems(self, now_ms: int) -> list[str]:
        """Describe the presented certificates that are not valid now, or expire soon."""
        return [text for certificate in self.chain if (text := certificate.problem(now_ms))]

    def is_valid(self, now_ms: int) -> bool:
        """Whether the listener's own certificate is valid. Clients may not need the rest of its chain."""
        return not self.chain or self.chain[0].includes(now_ms)


def check_replacement(config: TlsConfig, new: KeyPem, old: KeyPem, now_ms: int) -> None:
    """Raise CertificateDateError if the key from `config` has another certificate, which is not valid now."""
    try:
        certificates = _certificates(new.text)
        if not certificates or certificates[:1] == _certificates(old.text)[:1]:
            return
        validity = Validity.of(certificates[0])
    except ValueError:
        return  # OpenSSL judges a certificate whose dates cannot be read
    if not validity.includes(now_ms):
        source = config.keystore.location or "ssl.keystore.certificate.chain"
        has_expired = validity.not_after.timestamp() < now_ms // 1000
        raise CertificateDateError(f"{source}: {validity.problem(now_ms)}", has_expired=has_expired)


def _stamps(config: TlsConfig) -> tuple[tuple[int, int, int] | None, ...]:
    found: list[tuple[int, int, int] | None] = []
    for path in (config.keystore.location, config.truststore.location):
        try:
            status = os.stat(path) if path is not None else None
        except OSError:
            status = None
        found.append(None if status is None else (status.st_mtime_ns, status.st_size, status.st_ino))
    return tuple(found)


def make_context(config: TlsConfig) -> ssl.SSLContext:
    """Read the stores and return a server's context, or raise TlsConfigError."""
    return _load(config)[0]


def _load(config: TlsConfig) -> tuple[ssl.SSLContext, KeyPem, list[Validity]]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION
    _set_versions_and_suites(context, config)
    key = read_key(config.keystore, config.key_password)
    _load_key(context, key)
    if config.client_auth is not ClientAuth.NONE:
        _set_trust(context, config)
    context.verify_mode = _VERIFY[config.client_auth]
    try:
        return context, key, [Validity.of(certificate) for certificate in _certificates(key.text)]
    except ValueError as error:
        _log.warning(
            "the certificate's expiry cannot be read, so it is not monitored: %s; check the key store in "
            "ssl.keystore.*",
            error,
        )
        return context, key, []


def make_client_context(config: TlsConfig, *, check_hostname: bool, key: KeyPem | None) -> ssl.SSLContext:
    """Read the stores and return a client's context, or raise TlsConfigError.

    Args:
        key: used in place of the key store.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = check_hostname
    _set_versions_and_suites(context, config)
    _set_trust(context, config)
    if key is not None:
        _load_key(context, key)
    elif config.keystore.is_set:
        _load_key(context, read_key(config.keystore, config.key_password))
    return context


def trusting_context(trusted: str | None = None) -> ssl.SSLContext:
    """Return a client's context that trusts these PEM certificates, or else the system's authorities.

    Unlike `ssl.create_default_context`, it accepts the same certificates on every Python.
    """
    config = TlsConfig(
        is_client=True,
        keystore=StoreConfig(prefix="ssl.keystore"),
        truststore=StoreConfig(prefix="ssl.truststore", type="PEM", certificates=trusted),
    )
    return make_client_context(config, check_hostname=True, key=None)


def _set_versions_and_suites(context: ssl.SSLContext, config: TlsConfig) -> None:
    enabled = [name for name in PROTOCOLS if name in config.enabled_protocols] or list(PROTOCOLS[-2:])
    if config.cipher_suites:
        modern = {str(suite["name"]) for suite in context.get_ciphers() if suite["protocol"] == _TLS_1_3}
        wanted = [name for name in config.cipher_suites if name in modern]
        older = [openssl_name(name) for name in config.cipher_suites if name not in modern]
        if not wanted:
            enabled = [name for name in enabled if name != _TLS_1_3]
        elif _TLS_1_3 in enabled and set(wanted) != modern:
            raise TlsConfigError(
                "ssl.cipher.suites: Python cannot choose among the suites of TLS 1.3: name all of "
                f"{', '.join(sorted(modern))}, or none to disable TLS 1.3"
            )
        if not older:
            enabled = [name for name in enabled if name == _TLS_1_3]
        if not enabled:
            raise TlsConfigError("ssl.cipher.suites names no suite of a version in ssl.enabled.protocols")
        for name in older:
            _set_ciphers(context, name)  # one by one: OpenSSL ignores unknown names in a list
        if older:
            _set_ciphers(context, ":".join(older))
            if any(suite["kea"] == "kx-dhe" for suite in context.get_ciphers()):
                with private_file(_FFDHE2048) as path:
                    context.load_dh_params(path)
    lowest, highest = PROTOCOLS.index(enabled[0]), PROTOCOLS.index(enabled[-1])
    if highest - lowest >= len(enabled):
        raise TlsConfigError("ssl.enabled.protocols: the versions must be consecutive")
    context.maximum_version = _VERSIONS[enabled[-1]]
    context.minimum_version = _VERSIONS[enabled[0]]


def _set_ciphers(context: ssl.SSLContext, names: str) -> None:
    try:
        context.set_ciphers(names)
    except ssl.SSLError:
        raise TlsConfigError(f"ssl.cipher.suites: OpenSSL has no suite {names}") from None


def openssl_name(suite: str) -> str:
    """Translate the IANA name of a pre-1.3 cipher suite to OpenSSL's. Other names are unchanged."""
    if not suite.startswith("TLS_") or "_WITH_" not in suite:
        return suite
    exchange, _, rest = suite.removeprefix("TLS_").partition("_WITH_")
    cipher = rest.replace("AES_", "AES").replace("CAMELLIA_", "CAMELLIA").replace("_CBC", "")
    cipher = cipher.replace("CHACHA20_POLY1305_SHA256", "CHACHA20_POLY1305").replace("3DES_EDE", "DES_CBC3")
    return "-".join(part.replace("_", "-") for part in (exchange, cipher) if part != "RSA")


def _load_key(context: ssl.SSLContext, key: KeyPem) -> None:
    try:
        with private_file(key.text.encode("utf-8")) as path:  # OpenSSL loads keys only from files
            # Without a password OpenSSL would prompt on the terminal.
            context.load_cert_chain(path, password=key.password or "")
    except (ssl.SSLError, OSError, ValueError) as error:
        reason = getattr(error, "reason", None) or str(error)
        raise TlsConfigError(
            f"the key store cannot be used: {reason}; are key, certificate and ssl.key.password right?"
        ) from None


def _set_trust(context: ssl.SSLContext, config: TlsConfig) -> None:
    # Java trusts every certificate in its store, including intermediate CAs.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if config.trusted_directory is not None:
        context.load_verify_locations(capath=config.trusted_directory)
    if not config.truststore.is_set:
        if not config.is_client:
            context.set_default_verify_paths()
        elif config.trusted_directory is None:
            context.load_default_certs()  # also those in the stores of Windows
        return
    try:
        trusted = read_trusted(config.truststore)
        if not config.is_client:
            context.load_verify_locations(cadata=_proper_certificates(trusted))
        elif "BEGIN TRUSTED CERTIFICATE" in trusted:  # OpenSSL reads these, with their uses, only from files
            with private_file(trusted.encode()) as path:
                context.load_verify_locations(cafile=path)
        else:
            context.load_verify_locations(cadata=trusted)
    except TlsConfigError:
        raise
    except (ssl.SSLError, ValueError) as error:
        reason = getattr(error, "reason", None) or str(error)
        raise TlsConfigError(f"the trust store cannot be used: {reason}") from None


def _certificates(pem: str) -> list[bytes]:
    return [b64decode(text) for text in re.findall("-----BEGIN (?:X509 )?CERTIFICATE-----([^-]+)", pem)]


def _proper_certificates(pem: str) -> bytes:
    """Return the certificates in DER. Like Java, skip CAs without basicConstraints; log a warning."""
    kept = []
    for certificate in _certificates(pem):
        if is_improper_authority(certificate):
            _log.warning(
                "%r is not trusted: an authority needs basicConstraints CA:TRUE", subject_of(certificate)
            )
        else:
            kept.append(certificate)
    return b"".join(kept)
