"""Settings of secured brokers and clients, an identity provider, and requests for users, ACLs and quotas."""

import json
import threading
import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import rsa

from barnabas.protocol import messages as m
from barnabas.security.acls import Pattern, Permission
from barnabas.security.resources import CLUSTER_NAME, Operation, Resource
from barnabas.security.sasl.client import Credentials
from barnabas.security.sasl.scram import SCRAM
from harness.wire import Wire

PASSWORD = "s3cret-pw"
MODULES = {
    "PLAIN": "org.apache.kafka.common.security.plain.PlainLoginModule",
    "SCRAM-SHA-256": "org.apache.kafka.common.security.scram.ScramLoginModule",
    "SCRAM-SHA-512": "org.apache.kafka.common.security.scram.ScramLoginModule",
    "OAUTHBEARER": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
}
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin",
}
"""Enables ACLs. Anonymous clients are super users, for test setup."""


def jaas(mechanism: str, **options: str) -> str:
    return (
        " ".join([MODULES[mechanism], "required", *(f'{key}="{text}"' for key, text in options.items())])
        + ";"
    )


def sasl_listener(listener: str, *users: str, provider: IdentityProvider | None = None) -> dict[str, str]:
    """Return settings for PLAIN with these users, SCRAM and, with a provider, OAUTHBEARER."""
    prefix, mechanisms = f"listener.name.{listener.lower()}", list(MODULES)[: None if provider else -1]
    settings = {
        f"{prefix}.sasl.enabled.mechanisms": ",".join(mechanisms),
        **(provider.settings if provider else {}),
    }
    for mechanism in mechanisms:
        known = {f"user_{user}": PASSWORD for user in ("admin", *users) if mechanism == "PLAIN"}
        own = jaas(mechanism, username="admin", password=PASSWORD, **known)
        settings[f"{prefix}.{mechanism.lower()}.sasl.jaas.config"] = own
    return settings


def client_properties(user: str, mechanism: str = "PLAIN", password: str = PASSWORD) -> dict[str, str]:
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
        "sasl.jaas.config": jaas(mechanism, username=user, password=password),
    }


def write_properties(path: Path, properties: dict[str, str]) -> str:
    path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    return str(path)


def log_in(wire: Wire, who: Credentials | str) -> Wire:
    """Authenticate a connection with SASL and return it. A user name alone means PLAIN with PASSWORD."""
    login, result = (Credentials("PLAIN", who, PASSWORD) if isinstance(who, str) else who).login(), None
    with suppress(StopIteration):
        while True:
            step = login.send(result)
            result = step() if callable(step) else wire.ask(step, 1)
    return wire


def user_request(user: str, mechanism: str, password: str = PASSWORD) -> m.AlterUserScramCredentialsRequest:
    scram = SCRAM[mechanism]
    change = m.AlterUserScramCredentialsRequestScramCredentialUpsertion(
        name=user,
        mechanism=scram.number,
        iterations=4096,
        salt=b"salt",
        salted_password=scram.salted(password, b"salt", 4096),
    )
    return m.AlterUserScramCredentialsRequest(upsertions=[change])


def acl_request(*rules: str) -> m.CreateAclsRequest:
    """Return a CreateAcls request for rules like `USER allow|deny OPERATION TYPE [NAME|PREFIX*] [HOST]`."""
    request = m.CreateAclsRequest()
    for words in map(str.split, rules):
        user, permission, operation, resource, name, host = words + [CLUSTER_NAME, "*"][len(words) - 4 :]
        is_prefix = len(name) > 1 and name.endswith("*")
        request.creations.append(
            m.CreateAclsRequestAclCreation(
                resource_type=Resource[resource.upper()],
                resource_name=name[:-1] if is_prefix else name,
                resource_pattern_type=Pattern.PREFIXED if is_prefix else Pattern.LITERAL,
                principal=f"User:{user}",
                host=host,
                operation=Operation[operation.upper()],
                permission_type=Permission[permission.upper()],
            )
        )
    return request


def add_acls(wire: Wire, *rules: str) -> None:
    assert {one.error_code for one in wire.ask(acl_request(*rules), 3).results} == {0}


def quota_request(entity: dict[str, str | None], **values: float | None) -> m.AlterClientQuotasRequest:
    """Return an AlterClientQuotas request. A None name is the default entity; a None value deletes."""
    entry = m.AlterClientQuotasRequestEntryData(
        entity=[
            m.AlterClientQuotasRequestEntityData(entity_type=kind, entity_name=name)
            for kind, name in entity.items()
        ],
        ops=[
            m.AlterClientQuotasRequestOpData(key=key, value=float(value or 0), remove=value is None)
            for key, value in values.items()
        ],
    )
    return m.AlterClientQuotasRequest(entries=[entry])


def set_quota(wire: Wire, entity: dict[str, str | None], **values: float | None) -> None:
    assert wire.ask(quota_request(entity, **values), 1).entries[0].error_code == 0


class IdentityProvider:
    """Signs OAuth tokens, and publishes its key in a file or, while `serving`, over HTTP.

    Attributes:
        responsive: HTTP requests hang while it is cleared.
    """

    def __init__(self, directory: Path) -> None:
        self.path = directory / "jwks.json"
        self.url = self.path.as_uri()
        self.responsive = threading.Event()
        self.responsive.set()
        self.key_id = ""
        self.rotate()

    @property
    def settings(self) -> dict[str, str]:
        return {
            "sasl.oauthbearer.jwks.endpoint.url": self.url,
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": "100",
            "sasl.oauthbearer.expected.issuer": "https://issuer.example",
            "sasl.oauthbearer.expected.audience": "other,kafka",
        }

    def rotate(self) -> None:
        """Replace the signing key."""
        self.key, self.key_id = rsa.generate_private_key(65537, 2048), f"{self.key_id}k"
        self._signing_key = jwt.PyJWK(jwt.algorithms.RSAAlgorithm.to_jwk(self.key, as_dict=True), "RS256")
        public = jwt.algorithms.RSAAlgorithm.to_jwk(self.key.public_key(), as_dict=True)
        self.path.write_text(json.dumps({"keys": [public | {"kid": self.key_id}]}))

    def token(self, user: object, **changes: Any) -> str:
        """Return a valid token, unless `changes` replace claims or, with None, remove them."""
        now = int(time.time())
        claims = {
            "sub": user,
            "iss": "https://issuer.example",
            "aud": "kafka",
            "iat": now,
            "exp": now + 3600,
        } | changes
        present = {name: value for name, value in claims.items() if value is not None}
        return jwt.encode(present, self._signing_key, "RS256", headers={"kid": self.key_id})

    @contextmanager
    def serving(self) -> Iterator[IdentityProvider]:
        """Serve HTTP: GET returns the keys, and POST a token for the client `alice` with secret PASSWORD."""
        provider = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.reply(200, provider.path.read_text())

            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["Content-Length"]))
                if (
                    self.headers["Authorization"]
                    == "Basic " + b64encode(f"alice:{PASSWORD}".encode()).decode()
                ):
                    self.reply(200, json.dumps({"access_token": provider.token("alice")}))
                else:
                    self.reply(401, "{}")

            def reply(self, status: int, text: str) -> None:
                provider.responsive.wait()
                self.send_response_only(status)
                self.end_headers()
                self.wfile.write(text.encode())

        with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
            threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
            self.url = f"http://127.0.0.1:{server.server_port}/"
            try:
                yield self
            finally:
                self.responsive.set()
                server.shutdown()
