"""Reads key stores and trust stores, and returns their content as PEM.

PKCS12 needs `cryptography` (the `pkcs12` extra). JKS is rejected with a conversion command: no maintained
library reads it, and Java has defaulted to PKCS12 since version 9.
"""

import re
from ssl import DER_cert_to_PEM_cert
from typing import TYPE_CHECKING, NamedTuple

from barnabas.base.text import NotTextError, checked_text, decode_escaped
from barnabas.net.tls_config import StoreConfig, TlsConfigError
from barnabas.system.extras import install_hint

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.serialization.pkcs12 import PKCS12KeyAndCertificates

STORE_BYTES_MAX = 16 * 1024 * 1024
"""Larger than a bundle of all public CAs. A wrong path must not exhaust memory."""

_JKS_MAGICS = (b"\xfe\xed\xfe\xed", b"\xce\xce\xce\xce")
_ASN1_SEQUENCE = b"\x30"
_PEM_LINE_CHARS = 64
_PEM_BLOCK = r"-----BEGIN ([A-Z0-9 ]+)-----([^-]*(?:-(?!----)[^-]*)*)(-----END \1-----)?"
_PEM_HEADER = r"(?a)(Proc-Type|DEK-Info): *([\w,-]+)"
_KEY_LABEL = "PRIVATE KEY-----"
_CERTIFICATE_BEGIN = "-----BEGIN (X509 |TRUSTED )?CERTIFICATE-----"
_USED_LABELS = ("PRIVATE KEY", "CERTIFICATE", "CRL")
_ENCRYPTED = ("BEGIN ENCRYPTED PRIVATE KEY", "Proc-Type: 4,ENCRYPTED")


class KeyPem(NamedTuple):
    """A private key with its certificate chain, the server's own certificate first."""

    text: str
    password: str | None


def read_key(store: StoreConfig, key_password: str | None) -> KeyPem:
    """Return a key store's private key and certificate chain, or raise TlsConfigError."""
    if store.type.upper() == "PEM":
        text = _pem_text(store)
        _check_key_pair(store, text, store, text, key_password)
        if (
            "BEGIN TRUSTED CERTIFICATE" in (text := _rewrap_pem(text, store))
            and "BEGIN CERTIFICATE" not in text
        ):
            raise TlsConfigError(
                f"{_describe(store)} holds a TRUSTED CERTIFICATE; convert it with openssl x509"
            )
        return KeyPem(text, key_password)
    _, found = _read_pkcs12(store)
    if found.key is None:
        raise TlsConfigError(f"{_describe(store)} holds no private key")
    from cryptography.hazmat.primitives import serialization  # noqa: PLC0415 - optional

    key = found.key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return KeyPem(key.decode("ascii") + "".join(map(DER_cert_to_PEM_cert, _certificates(found))), None)


def read_key_pair(key: StoreConfig, chain: StoreConfig, key_password: str | None) -> KeyPem:
    """Return the private key of one PEM store with the certificates of another, or raise TlsConfigError."""
    key_text, chain_text = (_rewrap_pem(_pem_text(store), store) for store in (key, chain))
    _check_key_pair(key, key_text, chain, chain_text, key_password)
    keys = [block[0] for block in re.finditer(_PEM_BLOCK, key_text) if _KEY_LABEL in block[0]]
    certificates = [block[0] for block in re.finditer(_PEM_BLOCK, chain_text) if _KEY_LABEL not in block[0]]
    return KeyPem("".join(f"{block}\n" for block in keys + certificates), key_password)


def _check_key_pair(
    key: StoreConfig, key_text: str, chain: StoreConfig, chain_text: str, key_password: str | None
) -> None:
    if _KEY_LABEL not in key_text:
        raise TlsConfigError(f"{_describe(key)} holds no private key in PEM")
    if not re.search(_CERTIFICATE_BEGIN, chain_text):
        raise TlsConfigError(f"{_describe(chain)} holds no certificate in PEM")
    if key_password is None and any(mark in key_text for mark in _ENCRYPTED):
        raise TlsConfigError(f"the private key in {_describe(key)} is encrypted: set ssl.key.password")


def read_trusted(store: StoreConfig) -> str:
    """Return a trust store's certificates. Raise TlsConfigError if it is unreadable or empty."""
    text = _rewrap_pem(_pem_text(store), store) if store.type.upper() == "PEM" else _trusted_pkcs12(store)
    if not re.search(_CERTIFICATE_BEGIN, text):
        raise TlsConfigError(f"{_describe(store)} holds no certificate")
    return text


def _pem_text(store: StoreConfig) -> str:
    if store.location is None:
        return f"{store.key or ''}\n{store.certificates or ''}"
    if store.key is not None or store.certificates is not None:
        raise TlsConfigError(f"{store.prefix}.location and inline PEM are both set: set one of them")
    data = _read(store, store.location)
    if data.startswith((*_JKS_MAGICS, _ASN1_SEQUENCE)) and b"-----BEGIN " not in data:
        raise TlsConfigError(f"{store.location} is not a PEM file: set {store.prefix}.type to what it is")
    try:
        text = decode_escaped(data)
        return text if "-----BEGIN " in text else checked_text(text)  # any bytes may surround PEM blocks
    except NotTextError as error:
        raise TlsConfigError(f"cannot read {store.location}: {error}") from None


def _rewrap_pem(text: str, store: StoreConfig) -> str:
    """Return only the keys, certificates and CRLs, rewrapped for OpenSSL: a properties file may join lines.

    OpenSSL takes a BEGIN marker after other text on its line for a comment, so there it may lead nowhere.
    """
    found, previous_end = [], 0
    for block in re.finditer(_PEM_BLOCK, text):
        label, body, end = block.groups()
        lead = re.split("[\r\n]", text[previous_end : block.start()])[-1].strip()
        previous_end = block.end()
        is_commented_out = lead.endswith("#") or (lead and body.split()[-1:] == [lead])
        if is_commented_out or not label.endswith(_USED_LABELS):
            continue
        # The headers of an old encrypted key need their own lines.
        headers = "".join(f"{name}: {value}\n" for name, value in re.findall(_PEM_HEADER, body))
        packed = "".join(re.sub(f"{_PEM_HEADER}|Comment:.*", "", body).split())
        if not end or not re.fullmatch("[A-Za-z0-9+/=]+", packed):
            if lead:
                continue
            line = len(re.split("\r\n?|\n", text[: block.start()]))
            raise TlsConfigError(f"{_describe(store)}: the PEM block at line {line} is incomplete or corrupt")
        label = "CERTIFICATE" if label == "X509 CERTIFICATE" else label
        lines = [packed[i : i + _PEM_LINE_CHARS] for i in range(0, len(packed), _PEM_LINE_CHARS)]
        found += [f"-----BEGIN {label}-----", *filter(None, [headers]), *lines, f"-----END {label}-----"]
    return "".join(f"{line}\n" for line in found)


def _trusted_pkcs12(store: StoreConfig) -> str:
    data, found = _read_pkcs12(store)
    from barnabas.net.tls_pkcs12 import marks_all, trusted_certificates  # noqa: PLC0415 - needs cryptography

    has_key = found.key is not None
    trusted = trusted_certificates(data, (store.password or "").encode("utf-8"), has_key=has_key)
    if trusted is None:
        trusted = _certificates(found)
        aliases = [
            (entry.friendly_name or b"").decode("utf-8", "replace") for entry in found.additional_certs
        ]
        if has_key or not marks_all(data, list(zip(trusted, aliases, strict=True))):
            raise TlsConfigError(
                f"{store.location} has an old format that hides which certificates are trusted. "
                "Convert it with Java 17 or later: "
                f"keytool -importkeystore -srckeystore {store.location} -destkeystore new.p12"
            )
    if found.cert is not None:
        trusted.append(_certificates(found)[0])
    if not trusted:
        raise TlsConfigError(
            f"{store.location} marks no certificate as trusted, so Java would trust none. "
            f"Create it with keytool -importcert, or use a PEM file and {store.prefix}.type=PEM"
        )
    return "".join(map(DER_cert_to_PEM_cert, trusted))


def _certificates(found: PKCS12KeyAndCertificates) -> list[bytes]:
    """Return every certificate in DER, the private key's certificate first."""
    from cryptography.hazmat.primitives.serialization import Encoding  # noqa: PLC0415 - optional

    entries = [entry for entry in (found.cert, *found.additional_certs) if entry is not None]
    return [entry.certificate.public_bytes(Encoding.DER) for entry in entries]


def _read_pkcs12(store: StoreConfig) -> tuple[bytes, PKCS12KeyAndCertificates]:
    if store.type.upper() not in ("PKCS12", "JKS"):
        raise TlsConfigError(f"{store.prefix}.type={store.type}: only PEM, PKCS12 and JKS are supported")
    if store.location is None:
        raise TlsConfigError(
            f"{store.prefix}.type={store.type} needs {store.prefix}.location; only PEM is inline"
        )
    data = _read(store, store.location)
    if data.startswith(_JKS_MAGICS):
        raise TlsConfigError(
            f"{store.location} is a JKS store, which only Java reads. Convert it: "
            f"keytool -importkeystore -srckeystore {store.location} -destkeystore store.p12"
            " -deststoretype pkcs12 && openssl pkcs12 -in store.p12 -nodes -out store.pem;"
            f" then set {store.prefix}.type=PEM"
        )
    if b"-----BEGIN " in data:
        raise TlsConfigError(f"{store.location} is a PEM file: set {store.prefix}.type=PEM")
    try:
        from cryptography.hazmat.primitives import serialization  # noqa: F401, PLC0415 - optional
        from cryptography.hazmat.primitives.serialization import pkcs12  # noqa: PLC0415
    except ImportError:
        raise TlsConfigError(
            f"{store.location} is a PKCS12 store. Convert it (openssl pkcs12 -in {store.location} -nodes "
            f"-out store.pem) and set {store.prefix}.type=PEM, or install {install_hint('pkcs12')}"
        ) from None
    password = None if store.password is None else store.password.encode("utf-8")
    try:
        return data, pkcs12.load_pkcs12(data, password)
    except ValueError as error:
        raise TlsConfigError(f"{store.location}: {error}; is {store.prefix}.password right?") from None


def _read(store: StoreConfig, path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            data = file.read(STORE_BYTES_MAX + 1)
    except OSError as error:
        raise TlsConfigError(f"{store.prefix}.location: cannot read {path}: {error.strerror}") from None
    if len(data) > STORE_BYTES_MAX:
        raise TlsConfigError(f"{store.prefix}.location: {path} is too large to be a store")
    return data


def _describe(store: StoreConfig) -> str:
    if store.location is not None:
        return store.location
    return f"{store.prefix}.key and {store.prefix}.certificate.chain" if store.key else store.prefix
