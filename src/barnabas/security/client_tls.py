"""TLS for outgoing connections, from the `ssl.*` properties that Java or librdkafka clients use."""

import os
import ssl
from collections.abc import Callable, Mapping
from dataclasses import replace

from barnabas.net.tls_config import StoreConfig, TlsConfig, TlsConfigError
from barnabas.net.tls_context import make_client_context
from barnabas.net.tls_stores import KeyPem, read_key_pair, read_trusted
from barnabas.security.errors import SecurityConfigError
from barnabas.security.librdkafka_config import flag

Lookup = Callable[[str], str | None]
ChooseKey = Callable[[TlsConfig], KeyPem | None]


def provider_tls(url: str, options: Mapping[str, str]) -> ssl.SSLContext | None:
    """Return a TLS context for an identity provider's URL, built from a login module's `ssl.*` options.

    None without HTTPS or such options. Raises SecurityConfigError.
    """
    if not url.startswith("https:") or not any(name.startswith("ssl.") for name in options):
        return None
    # Java's HTTPS client checks the host name whatever the options say.
    checked = {
        "ssl.endpoint.identification.algorithm": "https",
        "enable.ssl.certificate.verification": "true",
    }
    return client_tls({**options, **checked}.get)


def client_tls(get: Lookup, choose_key: ChooseKey | None = None) -> ssl.SSLContext:
    """Return a client's context, or raise SecurityConfigError.

    Args:
        choose_key: returns the key to present, in place of the key store's.
    """
    try:
        return _context(get, choose_key)
    except TlsConfigError as error:
        raise SecurityConfigError(str(error)) from None


def _context(get: Lookup, choose_key: ChooseKey | None) -> ssl.SSLContext:
    suites = _names(get, "ssl.cipher.suites")
    # librdkafka takes an expression of OpenSSL, which has no bearing on TLS 1.3.
    is_expression = any(mark in suite for suite in suites for mark in ":!+@")
    config = _with_trust(
        get,
        TlsConfig(
            is_client=True,
            keystore=_java_store(get, "ssl.keystore", "certificate.chain"),
            truststore=StoreConfig(prefix="ssl.truststore"),
            key_password=get("ssl.key.password") or None,
            enabled_protocols=_names(get, "ssl.enabled.protocols"),
            cipher_suites=() if is_expression else suites,
        ),
    )
    is_verified = flag(get, "enable.ssl.certificate.verification", default=True)
    algorithm = get("ssl.endpoint.identification.algorithm")
    context = make_client_context(
        config,
        check_hostname=is_verified and (algorithm is None or algorithm.lower() not in ("", "none")),
        key=choose_key(config) if choose_key else _librdkafka_key(get, config),
    )
    if not is_verified:
        context.verify_mode = ssl.CERT_NONE
    if is_expression:
        try:
            context.set_ciphers(":".join(suites))
        except ssl.SSLError:
            raise TlsConfigError("ssl.cipher.suites selects no suite of OpenSSL") from None
    if revoked := get("ssl.crl.location"):
        try:
            context.load_verify_locations(cafile=revoked)
        except OSError as error:
            raise TlsConfigError(f"ssl.crl.location: cannot use {revoked}: {error.strerror}") from None
        context.verify_flags |= ssl.VERIFY_CRL_CHECK_LEAF
    return context


def _names(get: Lookup, key: str) -> tuple[str, ...]:
    return tuple((get(key) or "").replace(",", " ").split())


def _java_store(get: Lookup, prefix: str, certificates: str) -> StoreConfig:
    return StoreConfig(
        prefix=prefix,
        type=get(f"{prefix}.type") or "JKS",
        location=get(f"{prefix}.location") or None,
        password=get(f"{prefix}.password") or None,
        key=get(f"{prefix}.key") or None,
        certificates=get(f"{prefix}.{certificates}") or None,
    )


def _librdkafka_store(get: Lookup, prefix: str) -> StoreConfig:
    """Return PREFIX.pem, or else PREFIX.location."""
    if inline := get(f"{prefix}.pem"):
        return StoreConfig(prefix=prefix, type="PEM", certificates=inline)
    return StoreConfig(prefix=prefix, type="PEM", location=get(f"{prefix}.location") or None)


def _librdkafka_key(get: Lookup, config: TlsConfig) -> KeyPem | None:
    """Return the key of `ssl.key.*` with `ssl.certificate.*`. As in librdkafka, a key store comes first."""
    if config.keystore.is_set or not (key := _librdkafka_store(get, "ssl.key")).is_set:
        return None
    chain = _librdkafka_store(get, "ssl.certificate")
    if not chain.is_set:
        raise TlsConfigError("a private key needs ssl.certificate.location or ssl.certificate.pem")
    return read_key_pair(key, chain, config.key_password)


def _with_trust(get: Lookup, config: TlsConfig) -> TlsConfig:
    """Add the authorities of `ssl.ca.location` and `ssl.ca.pem`, or else those of `ssl.truststore.*`."""
    location, inline = get("ssl.ca.location") or None, get("ssl.ca.pem") or None
    if location is None and inline is None:
        return replace(config, truststore=_java_store(get, "ssl.truststore", "certificates"))
    if location == "probe":  # librdkafka's word for the system's authorities
        location = None
    elif location is not None and os.path.isdir(location):
        config, location = replace(config, trusted_directory=location), None
    store = StoreConfig(prefix="ssl.ca", type="PEM", location=location)
    if inline is not None:
        store = replace(store, location=None, certificates=(read_trusted(store) if location else "") + inline)
    return replace(config, truststore=store)
