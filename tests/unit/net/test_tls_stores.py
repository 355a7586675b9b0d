"""Kafka's keystore and truststore formats: what loads, and the error messages for what does not."""

import random
import ssl
from contextlib import suppress
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12
from cryptography.x509 import load_pem_x509_certificate

from barnabas.net.distinguished_name import subject_of
from barnabas.net.tls_config import ClientAuth, StoreConfig, TlsConfig, TlsConfigError
from barnabas.net.tls_context import ListenerTls, make_context, openssl_name
from barnabas.net.tls_pkcs12 import trusted_certificates
from barnabas.net.tls_stores import STORE_BYTES_MAX
from barnabas.net.tls_usage import is_improper_authority, may_authenticate
from harness.certificates import Certificates


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    return Certificates(tmp_path_factory.mktemp("certificates"))


def key_of(certificates: Certificates) -> str:
    return certificates.server.private_key_pem.bytes().decode()


def chain_of(certificates: Certificates) -> str:
    return "".join(pem.bytes().decode() for pem in certificates.server.cert_chain_pems)


def encrypted(certificates: Certificates, password: bytes) -> str:
    key = serialization.load_pem_private_key(key_of(certificates).encode(), None)
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(password),
    ).decode()


def tls(trust: StoreConfig | None = None, **keystore: object) -> TlsConfig:
    key_password = keystore.pop("key_password", None)
    client_auth = ClientAuth.NONE if trust is None else ClientAuth.REQUIRED
    return TlsConfig(
        keystore=StoreConfig(prefix="ssl.keystore", **keystore),  # type: ignore[arg-type]
        truststore=trust or StoreConfig(prefix="ssl.truststore"),
        key_password=key_password,  # type: ignore[arg-type]
        client_auth=client_auth,
    )


def write_pkcs12(certificates: Certificates, path: Path, password: bytes) -> None:
    key = serialization.load_pem_private_key(key_of(certificates).encode(), None)
    own = load_pem_x509_certificate(certificates.server.cert_chain_pems[0].bytes())
    authority = load_pem_x509_certificate(certificates.authority.cert_pem.bytes())
    encryption = serialization.BestAvailableEncryption(password)
    path.write_bytes(pkcs12.serialize_key_and_certificates(b"key", key, own, [authority], encryption))  # type: ignore[arg-type]


def test_inline_pem_loads_with_and_without_line_breaks(certificates: Certificates) -> None:
    key, chain = key_of(certificates), chain_of(certificates)
    make_context(tls(type="PEM", key=key, certificates=chain))
    make_context(tls(type="PEM", key=key.replace("\n", " "), certificates=chain.replace("\n", " ")))


def test_an_encrypted_key_needs_its_password(certificates: Certificates, tmp_path: Path) -> None:
    path = tmp_path / "store.pem"
    path.write_text(chain_of(certificates) + encrypted(certificates, b"secret"))
    make_context(tls(type="PEM", location=str(path), key_password="secret"))
    with pytest.raises(TlsConfigError, match=r"encrypted: set ssl\.key\.password"):
        make_context(tls(type="PEM", location=str(path)))
    with pytest.raises(TlsConfigError, match=r"ssl\.key\.password right"):
        make_context(tls(type="PEM", location=str(path), key_password="wrong"))


@pytest.mark.parametrize("type_name", ["PKCS12", "JKS"])
def test_a_pkcs12_file_loads_as_type_pkcs12_or_jks(
    certificates: Certificates, tmp_path: Path, type_name: str
) -> None:
    path = tmp_path / "store.p12"
    write_pkcs12(certificates, path, b"secret")
    trust = StoreConfig(prefix="ssl.truststore", type=type_name, location=str(path), password="secret")
    context = make_context(tls(trust, type=type_name, location=str(path), password="secret"))
    trusted = context.cert_store_stats()
    assert (trusted["x509"], trusted["x509_ca"]) == (1, 0), "the key's certificate, and not its authority"
    with pytest.raises(TlsConfigError, match=r"is ssl\.keystore\.password right"):
        make_context(tls(type=type_name, location=str(path), password="wrong"))


def test_pkcs12_without_its_library_explains_how_to_convert(
    certificates: Certificates, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "store.p12"
    write_pkcs12(certificates, path, b"secret")
    monkeypatch.setitem(__import__("sys").modules, "cryptography.hazmat.primitives", None)
    with pytest.raises(TlsConfigError, match=r"openssl pkcs12 -in.*the pkcs12 extra: .*cryptography"):
        make_context(tls(type="PKCS12", location=str(path), password="secret"))


@pytest.mark.parametrize(
    ("content", "type_name", "words"),
    [
        (b"\xfe\xed\xfe\xed\0\0\0\2", "JKS", "keytool -importkeystore"),
        (b"\xfe\xed\xfe\xed\0\0\0\2", "PEM", r"not a PEM file: set ssl\.keystore\.type"),
        (b"-----BEGIN CERTIFICATE-----", "JKS", r"is a PEM file: set ssl\.keystore\.type=PEM"),
        (b"\x30\x82", "PKCS12", "password right"),
        (b"", "PEM", "no private key"),
        (b"-----BEGIN PRIVATE KEY-----", "PEM", "no certificate"),
        (b"x", "BKS", "only PEM, PKCS12 and JKS"),
        (bytes(STORE_BYTES_MAX + 1), "PEM", "too large to be a store"),
        (None, "PEM", "cannot read .*store: No such file"),
    ],
)
def test_a_store_that_cannot_be_used_says_why(
    tmp_path: Path, content: bytes | None, type_name: str, words: str
) -> None:
    path = tmp_path / "store"
    if content is not None:
        path.write_bytes(content)
    with pytest.raises(TlsConfigError, match=words):
        make_context(tls(type=type_name, location=str(path)))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "latin-1"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r", " \n\n\t"])
def test_pem_files_load_in_common_encodings_and_line_endings(certificates, tmp_path, encoding, line_end):
    path = tmp_path / "store.pem"
    text = "# Autorité\n" + certificates.keystore.read_text() + certificates.truststore.read_text()
    path.write_bytes(text.replace("\n", line_end).encode(encoding))
    trust = StoreConfig(prefix="ssl.truststore", type="PEM", location=str(path))
    context = make_context(tls(trust, type="PEM", location=str(path)))
    assert context.get_ca_certs(True) == [ssl.PEM_cert_to_DER_cert(certificates.truststore.read_text())]


@pytest.mark.parametrize("cut", [slice(-30), slice(30)])
def test_a_truncated_certificate_is_reported_with_its_line(certificates, cut):
    whole = certificates.truststore.read_text()
    trust = StoreConfig(prefix="ssl.truststore", type="PEM", certificates=whole + whole[cut])
    with pytest.raises(TlsConfigError, match=r"block at line \d+ is incomplete"):
        make_context(tls(trust, type="PEM", location=str(certificates.keystore)))


def test_a_key_with_the_old_encryption_headers_loads(certificates):
    key = serialization.load_pem_private_key(key_of(certificates).encode(), None).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.BestAvailableEncryption(b"secret"),
    )
    for text in key.decode(), key.decode().replace("\n", " "):
        make_context(tls(type="PEM", key=text, certificates=chain_of(certificates), key_password="secret"))


def test_mutated_der_is_parsed_or_raises_only_value_error(certificates):
    certificate = load_pem_x509_certificate(certificates.truststore.read_bytes())
    der, rng = certificate.public_bytes(serialization.Encoding.DER), random.Random(1)
    named = [pkcs12.PKCS12Certificate(certificate, b"authority")]
    store = pkcs12.serialize_java_truststore(named, serialization.NoEncryption())
    assert trusted_certificates(store, b"", has_key=False) == [der]

    def changed(data):
        at = rng.randrange(len(data))
        return data[:at] + rng.randbytes(rng.randrange(2)) + data[at + 1 :]

    for _ in range(1000):
        trusted_certificates(changed(store), b"", has_key=False)
        for read in subject_of, may_authenticate, is_improper_authority:
            with suppress(ValueError):
                read(changed(der))


def test_a_key_of_another_certificate_is_refused(certificates: Certificates, tmp_path: Path) -> None:
    other = Certificates(tmp_path)
    with pytest.raises(TlsConfigError, match="KEY_VALUES_MISMATCH"):
        make_context(tls(type="PEM", key=key_of(other), certificates=chain_of(certificates)))


def test_a_keystore_needs_exactly_one_of_file_and_inline_pem(certificates: Certificates) -> None:
    with pytest.raises(TlsConfigError, match="set one of them"):
        make_context(tls(type="PEM", location="x", key="y"))
    with pytest.raises(TlsConfigError, match="needs a key and a certificate"):
        tls(type="PEM")


@pytest.mark.parametrize(
    ("java", "openssl"),
    [
        ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ECDHE-RSA-AES128-GCM-SHA256"),
        ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"),
        ("TLS_RSA_WITH_AES_256_CBC_SHA", "AES256-SHA"),
        ("TLS_DHE_RSA_WITH_AES_256_CBC_SHA256", "DHE-RSA-AES256-SHA256"),
        ("ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-RSA-AES128-GCM-SHA256"),
    ],
)
def test_java_cipher_suite_names_are_translated(certificates: Certificates, java: str, openssl: str) -> None:
    assert openssl_name(java) == openssl
    everything = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    everything.set_ciphers("ALL")
    if openssl not in [suite["name"] for suite in everything.get_ciphers()]:  # some builds leave out DHE
        with pytest.raises(TlsConfigError, match=f"has no suite {openssl}"):
            make_context(certificates.config(cipher_suites=(java,)))
        return
    context = make_context(certificates.config(cipher_suites=(java,)))
    assert openssl in [suite["name"] for suite in context.get_ciphers()]
    assert context.maximum_version == ssl.TLSVersion.TLSv1_2, "suites of TLS 1.3 were not asked for"


def test_unsupported_suites_and_protocol_versions_are_refused(certificates: Certificates) -> None:
    modern = ("TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256", "TLS_AES_128_GCM_SHA256")
    only = make_context(certificates.config(cipher_suites=modern)).minimum_version
    assert only == ssl.TLSVersion.TLSv1_3
    for options, words in (
        ({"cipher_suites": modern[:1]}, "cannot choose among the suites"),
        ({"cipher_suites": ("TLS_NO_SUCH_SUITE",)}, "has no suite"),
        ({"cipher_suites": modern, "enabled_protocols": ("TLSv1.2",)}, "names no suite"),
        ({"enabled_protocols": ("TLSv1.1", "TLSv1.3")}, "consecutive"),
        ({"enabled_protocols": ("SSLv3",)}, "SSLv3 is not one of"),
        ({"handshake_timeout_ms": 0}, "at least 1"),
    ):
        with pytest.raises(TlsConfigError, match=words):
            make_context(certificates.config(**options))


def test_a_failed_reload_keeps_the_old_context(certificates: Certificates, tmp_path: Path) -> None:
    kept = Certificates(tmp_path)
    listener = ListenerTls(kept.config())
    context = listener.context
    kept.keystore.write_text("no key")
    with pytest.raises(TlsConfigError):
        listener.check(kept.config())
    with pytest.raises(TlsConfigError):
        listener.renew(kept.config())
    assert listener.context is context
