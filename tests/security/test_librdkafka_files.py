"""A properties file that works in kcat works as --command-config."""

import json
import random
import shutil
import ssl
import subprocess
from datetime import UTC, datetime, timedelta

import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from hypothesis import given
from hypothesis import strategies as st

from barnabas.cli.root import root
from barnabas.config.java_properties import parse_properties
from barnabas.security.client_config import ClientSecurity
from barnabas.security.librdkafka_config import in_java_syntax
from barnabas.testing import KafkaBroker
from harness import toolchain
from harness.security import jaas, user_request
from tests.security.http_server import serving

PEM = serialization.Encoding.PEM
PASSWORD = "a\\b\\\\c\\u é#\\"
TRUST = "ssl.ca.location={ca}"
KEY = "ssl.key.location={key} ssl.certificate.location={certificate}"
SCRAM = f"{TRUST} sasl.mechanisms=SCRAM-SHA-256 sasl.username=slash"
FILES = {
    "certificate": ("SSL", f"{TRUST} {KEY}", None),
    "one file": ("SSL", TRUST + " ssl.key.location={both} ssl.certificate.location={both}", None),
    "encrypted key": (
        "SSL", f"{TRUST} {KEY.replace('{key}', '{encrypted}')} ssl.key.password={{password}}", None,
    ),
    "folder of authorities": ("SSL", KEY + " ssl.ca.location={folder}", None),
    "folder of other authorities": ("SSL", KEY + " ssl.ca.location={empty}", "certificate not accepted"),
    "system's authorities": ("SSL", KEY + " ssl.ca.location=probe", "certificate not accepted"),
    "no verification": ("SSL", f"{KEY} enable.ssl.certificate.verification=false", None),
    "not revoked": ("SSL", f"{TRUST} {KEY} ssl.crl.location={{other_revoked}}", None),
    "revoked": ("SSL", f"{TRUST} {KEY} ssl.crl.location={{revoked}}", "certificate revoked"),
    "ciphers": ("SSL", f"{TRUST} {KEY} ssl.cipher.suites=HIGH:!aNULL", None),
    "backslashes": ("SASL_SSL", SCRAM + " sasl.password={password}", None),
    "no key in the file": ("SSL", f"{TRUST} {KEY.replace('{key}', '{ca}')}", "holds no private key"),
    "no boolean": ("SSL", f"{KEY} enable.ssl.certificate.verification=no", "must be true or false"),
}  # fmt: skip
"""The listener, the lines and our error."""


@pytest.fixture(scope="module")
def values(logins, tmp_path_factory):
    """What the lines of FILES refer to."""
    folder, certificates = tmp_path_factory.mktemp("kcat"), logins.certificates
    authority = x509.load_pem_x509_certificate(certificates.authority.cert_pem.bytes())
    signer = serialization.load_pem_private_key(certificates.authority.private_key_pem.bytes(), None)

    def revocation(leaf):
        now, serial = (
            datetime.now(UTC),
            x509.load_pem_x509_certificate(leaf.cert_chain_pems[0].bytes()).serial_number,
        )
        entry = x509.RevokedCertificateBuilder(serial, now - timedelta(1)).build()
        builder = x509.CertificateRevocationListBuilder(
            authority.subject, now - timedelta(1), now + timedelta(1)
        )
        return builder.add_revoked_certificate(entry).sign(signer, hashes.SHA256()).public_bytes(PEM)

    key = certificates.client.private_key_pem.bytes()
    contents = {
        "key": key,
        "certificate": certificates.client.cert_chain_pems[0].bytes(),
        "encrypted": serialization.load_pem_private_key(key, None).private_bytes(
            PEM, serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(PASSWORD.encode())
        ),
        "revoked": revocation(certificates.server),
        "other_revoked": revocation(certificates.client),
    }
    for name, content in contents.items():
        (folder / name).write_bytes(content)
    for name in "folder", "empty":
        (folder / name).mkdir()
    shutil.copy(certificates.truststore, folder / "folder")
    if shutil.which("openssl"):
        subprocess.run(["openssl", "rehash", folder / "folder"], check=True)
    logins.admin.ask(user_request("slash", "SCRAM-SHA-256", PASSWORD), 0)
    paths = {name: folder / name for name in (*contents, "folder", "empty")}
    return paths | {"ca": certificates.truststore, "both": certificates.client_store, "password": PASSWORD}


def written(name, values, tmp_path):
    listener, lines, _ = FILES[name]
    if "{folder}" in lines and not shutil.which("openssl"):
        pytest.skip("needs openssl")
    text = "\n".join(["# for kcat", f"security.protocol={listener.lower()}", *lines.split()]).format(**values)
    (tmp_path / "kcat.conf").write_text(text + "\n", "utf-8")
    return str(tmp_path / "kcat.conf")


def list_topics(port, path):
    return CliRunner().invoke(
        root, ["topics", "list", "-b", f"127.0.0.1:{port}", "--command-config", path, "--timeout", "2"]
    )


@pytest.mark.parametrize("name", FILES)
def test_a_file_for_kcat_logs_in_or_says_why_not(logins, values, tmp_path, name, caplog):
    listener, _, error = FILES[name]
    result = list_topics(logins.ports[listener], written(name, values, tmp_path))
    assert error in result.stderr if error else (result.exit_code, result.stderr) == (0, "")
    assert "misread" not in caplog.text


@pytest.mark.slow
@pytest.mark.interop
@pytest.mark.parametrize("name", FILES)
def test_kcat_logs_in_with_the_same_files(logins, values, tmp_path, name):
    listener, _, error = FILES[name]
    line = [
        kcat(),
        "-L",
        "-m2",
        "-b",
        f"localhost:{logins.ports[listener]}",
        "-F",
        written(name, values, tmp_path),
    ]
    assert (subprocess.run(line, capture_output=True, check=False).returncode == 0) == (error is None)


def kcat():
    return shutil.which("kcat") or toolchain.unavailable("needs kcat")


@pytest.mark.slow
@pytest.mark.interop
def test_random_values_are_read_as_kcat_reads_them(tmp_path):
    generator = random.Random(1)
    for _ in range(200):
        text = (
            " sasl.username=a\r\nclient.id=x" + "".join(generator.choices('\\\\\\:=#! \tnu0é😀"', k=8)) + "\n"
        )
        (tmp_path / "kcat.conf").write_text(text, "utf-8")
        dump = subprocess.check_output([kcat(), "-q", "-F", tmp_path / "kcat.conf", "-X", "dump"]).decode()
        assert f"\nclient.id = {parse_properties(in_java_syntax(text))['client.id']}\n" in dump


@given(
    st.text(st.sampled_from("\\:=#! \tu0é😀\x85") | st.characters(codec="utf-8", exclude_characters="\r\n"))
)
def test_no_value_is_changed_except_by_the_escapes_of_kcat(value):
    expected = value.strip(" \t\f\v")
    while "\\:" in expected or "\\=" in expected:
        expected = expected.replace("\\:", ":").replace("\\=", "=")
    found = parse_properties(in_java_syntax(f"sasl.password={value}\nclient.id=a"))
    assert (found["sasl.password"].lstrip(" \t\f\v"), found["client.id"]) == (expected, "a")


@pytest.mark.parametrize(
    "text",
    [
        "ssl.key.password=a\\\\b",
        "ssl.ca.location=ca.pem\nsasl.jaas.config=a\\\\b",
        "ssl.ca.location=ca.pem\nssl.enabled.protocols=TLSv1.3\nssl.key.password=a\\\\b",
        "sasl.password = a\\\\b",
        "sasl.password=a\\\n  b",
    ],
)
def test_a_file_for_java_keeps_its_escapes(text):
    assert in_java_syntax(text) == text


@pytest.mark.parametrize("newline", ["\\\n", "\\n"])
def test_keys_and_authorities_can_be_inline(logins, values, tmp_path, newline):
    inline = {name: values[name].read_text().replace("\n", newline) for name in ("ca", "key", "certificate")}
    lines = ["security.protocol=ssl", *(f"ssl.{name}.pem={text}" for name, text in inline.items())]
    (tmp_path / "client").write_text("\n".join(lines))
    result = list_topics(logins.ports["SSL"], str(tmp_path / "client"))
    assert (result.stderr, "hers" in result.stdout) == ("", True)


def test_a_provider_is_verified_with_its_own_authority_and_extensions_are_sent(logins):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(logins.certificates.keystore)
    with serving(lambda _: (200, json.dumps({"access_token": "t"})), context) as server:
        oauth = {
            "method": "OIDC",
            "token.endpoint.url": server.url,
            "client.id": "a",
            "client.secret": "b",
            "extensions": "x=1,y=2",
        }
        properties = {f"sasl.oauthbearer.{key}": text for key, text in oauth.items()} | {
            "security.protocol": "sasl_plaintext",
            "sasl.mechanisms": "OAUTHBEARER",
            "https.ca.location": str(logins.certificates.truststore),
        }
        exchange = ClientSecurity.from_lookup(properties.get).credentials.exchange()
        assert exchange.send(next(exchange)()) == b"n,,\1auth=Bearer t\1x=1\1y=2\1\1"


def test_an_unsigned_token_is_made_as_librdkafka_makes_it(tmp_path):
    lines = "security.protocol=sasl_plaintext\nsasl.mechanisms=OAUTHBEARER"
    lines += "\nenable.sasl.oauthbearer.unsecure.jwt=true"
    (tmp_path / "client").write_text(
        f"{lines}\nsasl.oauthbearer.config=principal=ann scope=a,b lifeSeconds=60\n"
    )
    settings = {
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": jaas(
            "OAUTHBEARER", unsecuredLoginStringClaim_sub="admin"
        ),
    }
    with KafkaBroker(security="SASL_PLAINTEXT", config=settings, topics=["orders"]) as kafka:
        result = list_topics(kafka.bootstrap_servers.rpartition(":")[2], str(tmp_path / "client"))
    assert (result.stderr, "orders" in result.stdout) == ("", True)
