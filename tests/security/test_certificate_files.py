"""The PEM files that librdkafka, and so kcat, loads also work in --command-config."""

import base64
import ssl

import pytest
import trustme
from confluent_kafka import Producer

from barnabas.security import http_client
from barnabas.security.client_tls import client_tls
from tests.security.http_server import serving

REJECTED_FOR_SERVERS = bytes.fromhex("300ca00a06082b06010505070301")
"""What `openssl x509 -addreject serverAuth` appends to a certificate."""


def commented_out(mark):
    return lambda pem: "".join(f"{mark} {line}\n" for line in pem.splitlines()) + pem


FORMS = {
    "trusted": lambda pem: pem.replace(" CERTIFICATE", " TRUSTED CERTIFICATE"),
    "old label": lambda pem: pem.replace(" CERTIFICATE", " X509 CERTIFICATE"),
    "marker in a note": lambda pem: f"from -----BEGIN CERTIFICATE----- on\n{pem}the -----BEGIN X----- line\n",
    "semicolons": commented_out(";"),
    "slashes": commented_out("//"),
    "hashes": commented_out("#"),
}


@pytest.fixture(scope="module")
def authority():
    return trustme.CA()


@pytest.fixture(scope="module")
def server(authority):
    """A server that requires a client certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.configure_trust(context)
    context.verify_mode = ssl.CERT_REQUIRED
    with serving(lambda _: (200, "ok"), context) as running:
        yield running


def properties_with(folder, authority, change):
    client = authority.issue_cert("client.invalid")
    blobs = {
        "ca": authority.cert_pem,
        "certificate": client.cert_chain_pems[0],
        "key": client.private_key_pem,
    }
    for name, blob in blobs.items():
        (folder / name).write_text(change(blob.bytes().decode()))
    return {f"ssl.{name}.location": str(folder / name) for name in blobs}


def get(server, properties):
    return http_client.send(server.url, timeout_s=10, bytes_max=10, tls=client_tls(properties.get)).content


@pytest.mark.parametrize("form", FORMS)
def test_files_that_librdkafka_loads_make_a_connection(tmp_path, authority, server, form):
    properties = properties_with(tmp_path, authority, FORMS[form])
    Producer(properties | {"security.protocol": "SSL", "log_level": 0})  # it has no broker to connect to
    assert get(server, properties) == b"ok"


def test_an_authority_that_its_file_rejects_for_servers_is_not_trusted(tmp_path, authority, server):
    properties = properties_with(tmp_path, authority, str)
    der = ssl.PEM_cert_to_DER_cert(authority.cert_pem.bytes().decode()) + REJECTED_FOR_SERVERS
    body = base64.encodebytes(der).decode()
    (tmp_path / "ca").write_text(
        f"-----BEGIN TRUSTED CERTIFICATE-----\n{body}-----END TRUSTED CERTIFICATE-----\n"
    )
    with pytest.raises(http_client.UntrustedServerError, match="rejected"):
        get(server, properties)
