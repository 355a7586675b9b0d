"""Certificates from a temporary CA, in the formats that brokers and clients accept."""

import ssl
from pathlib import Path

import trustme
from cryptography.hazmat.primitives import serialization

from barnabas.net.tls_config import ClientAuth, StoreConfig, TlsConfig

NAMES = ("localhost", "127.0.0.1")


class Certificates:
    """A CA, a server certificate and a client certificate, as PEM files in a directory.

    Attributes:
        keystore, client_store: the server's and the client's key and chain.
        truststore: the CA's certificate.
        client_pkcs8: `client_store` with a PKCS #8 key, the only kind that Java reads.
    """

    def __init__(self, directory: Path, *, name: str = "broker") -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.authority = trustme.CA(organization_name="Barnabas tests")
        self.server = self.authority.issue_cert(*NAMES, common_name=name)
        self.client = self.authority.issue_cert("client.example", common_name="a client, of sorts")
        self.keystore = directory / "server.pem"
        self.truststore = directory / "authority.pem"
        self.client_store = directory / "client.pem"
        self.client_pkcs8 = directory / "client-pkcs8.pem"
        self.server.private_key_and_cert_chain_pem.write_to_path(self.keystore)
        self.authority.cert_pem.write_to_path(self.truststore)
        self.client.private_key_and_cert_chain_pem.write_to_path(self.client_store)
        key = serialization.load_pem_private_key(self.client.private_key_pem.bytes(), None).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        self.client_pkcs8.write_bytes(key + b"".join(pem.bytes() for pem in self.client.cert_chain_pems))

    def config(self, client_auth: ClientAuth = ClientAuth.NONE, **more: object) -> TlsConfig:
        return TlsConfig(
            keystore=StoreConfig(prefix="ssl.keystore", type="PEM", location=str(self.keystore)),
            truststore=StoreConfig(prefix="ssl.truststore", type="PEM", location=str(self.truststore)),
            client_auth=client_auth,
            **more,  # type: ignore[arg-type]
        )

    def client_context(self, *, with_certificate: bool = False) -> ssl.SSLContext:
        context = ssl.create_default_context()
        self.authority.configure_trust(context)
        if with_certificate:
            self.client.configure_cert(context)
        return context

    def broker_overrides(self) -> dict[str, str]:
        return {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(self.keystore),
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": str(self.truststore),
        }
