"""The settings of test brokers, and the matching settings of their clients."""

from __future__ import annotations

import json
import os
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from barnabas.security.client_config import JAVA_TOKEN_CLASSES
from barnabas.system.extras import install_hint
from barnabas.testing import arguments

if TYPE_CHECKING:
    import trustme

    from barnabas.testing.identity_provider import IdentityProvider
    from barnabas.testing.realm import KerberosLogin, Realm

HOST: Final = "127.0.0.1"
INTERNAL_LISTENER: Final = "BARNABAS_TESTING"
"""The listener for replication and the test's helper methods. It is plaintext and exempt from faults."""

INTERNAL_USER: Final = "User:barnabas-testing"
"""The principal of each connection to that listener or to a cluster's controller. It is a super user."""

SERVICE_LISTENER: Final = "BARNABAS_SERVICE"
"""A second client listener, which only the service under test connects to.

The broker thus knows that a request on this listener comes from the service, and not from the test.
"""

USERNAME: Final = "test"
PASSWORD: Final = "test-secret"
PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
ALLOWED_URLS: Final = "org.apache.kafka.sasl.oauthbearer.allowed.urls"
"""The Java system property that must list a token endpoint before Kafka's client asks it."""
_OAUTH_CLASSES: Final = "org.apache.kafka.common.security.oauthbearer.OAuthBearer"

DEFAULTS: Final = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "group.min.session.timeout.ms": 100,
    "group.consumer.min.heartbeat.interval.ms": 100,
    "group.consumer.heartbeat.interval.ms": 100,
    "group.consumer.assignment.interval.ms": 0,
    "group.streams.min.heartbeat.interval.ms": 100,
    "group.streams.heartbeat.interval.ms": 100,
    "group.streams.assignment.interval.ms": 0,
    "group.streams.initial.rebalance.delay.ms": 0,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 1,
    # An application under a frozen clock writes timestamps far in the past or the future.
    "log.retention.hours": -1,
    "log.message.timestamp.after.max.ms": 2**63 - 1,
}
_ADVICE: Final = {
    **dict.fromkeys(
        ("listeners", "advertised.listeners", "listener.security.protocol.map", "inter.broker.listener.name"),
        "remove it, and use the argument port for a fixed port, security for TLS or SASL, "
        "or container_listener for containers",
    ),
    **dict.fromkeys(
        ("log.dir", "log.dirs", "metadata.log.dir"),
        "remove it, since the data is temporary; for several directories, use the log_dirs argument",
    ),
    **dict.fromkeys(
        (
            "process.roles",
            "controller.listener.names",
            "controller.quorum.voters",
            "controller.quorum.bootstrap.servers",
        ),
        "remove it; a cluster gets its own controller",
    ),
    "metrics.listener": "remove it, and read metrics with the metric method",
    "console.listener": "use the console argument",
    "schema.registry.listener": "use the schema_registry argument",
}
"""The settings that a test broker chooses itself, each with advice for a user who sets it."""
RESERVED: Final = frozenset(_ADVICE)
RESERVED_PER_NODE: Final = RESERVED | {"node.id", "broker.id"}
_ACCESS_KEYS: Final = ("authorizer.class.name", "super.users")
"""The access control settings, which a test can give only at startup and not in a restart.

Replication and the test's helper methods connect without logging in. So if an authorizer is set at startup,
`INTERNAL_USER` is added to `super.users`. Changing these settings in a restart could take that access away.
"""


def broker_settings(name: str, given: object, reserved: Collection[str]) -> dict[str, Any]:
    config = arguments.configs(name, given)
    keys = {key.partition("=")[0].strip() for key in config}  # as the broker reads its overrides
    if refused := keys.intersection(reserved):
        advice = _ADVICE.get(min(refused), "set the first id in config")
        raise ValueError(f"{name}: {min(refused)} cannot be set on a test broker; {advice}")
    return config


def changed_settings(given: object) -> dict[str, Any]:
    """Validate and return the settings given to `Node.restart`. Some, such as `listeners`, are refused."""
    config = broker_settings("config", given, RESERVED_PER_NODE)
    if refused := config.keys() & _ACCESS_KEYS:
        raise ValueError(f"config: {min(refused)} cannot be changed by a restart; give it at startup")
    return config


def of_service_listener(config: Mapping[str, object]) -> dict[str, object]:
    """Return a copy of the client listener's `listener.name.*` settings, renamed for SERVICE_LISTENER.

    The service under test connects through that second listener, which must be secured in the same way. The
    result is empty if the broker has no such listener.
    """
    listeners = str(config.get("listeners"))
    if SERVICE_LISTENER not in listeners:
        return {}
    prefix, own = (
        f"listener.name.{name.lower()}." for name in (listeners.partition(":")[0], SERVICE_LISTENER)
    )
    return {own + key.removeprefix(prefix): value for key, value in config.items() if key.startswith(prefix)}


def check_oauth_user(name: str) -> None:
    if not (0 < len(name) <= 255 and name.isprintable() and name == name.strip()):
        raise ValueError(f"{name[:255]!r} cannot be an OAuth user; use up to 255 printable characters")


def _login_module(mechanism: str) -> str:
    name = "plain.Plain" if mechanism == "PLAIN" else "scram.Scram"
    return f"org.apache.kafka.common.security.{name}LoginModule required"


def _kerberos_module(login: KerberosLogin) -> str:
    return (
        "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true "
        f"refreshKrb5Config=true keyTab={_quoted(login.keytab)} principal={_quoted(login.principal)};"
    )


def _quoted(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)  # JAAS has the same escapes


def config_texts(config: Mapping[str, object]) -> dict[str, str]:
    """Convert config values to strings: lowercase booleans and comma-separated lists."""

    def text(value: object) -> str:
        if isinstance(value, list | tuple):
            return ",".join(map(text, value))
        return str(value).lower() if isinstance(value, bool) else str(value)

    return {key: text(value) for key, value in config.items()}


@dataclass(frozen=True, slots=True)
class ClientFiles:
    """The paths of a client's certificate and key as PEM files. `keystore` holds both, for Java."""

    certificate: str
    key: str
    keystore: str

    @classmethod
    def issue(cls, authority: trustme.CA, directory: Path) -> ClientFiles:
        from cryptography.hazmat.primitives import serialization  # noqa: PLC0415 - needs an extra

        issued = authority.issue_cert(USERNAME, common_name=USERNAME)
        certificate = issued.cert_chain_pems[0].bytes()
        # Java reads only PKCS #8, which trustme does not write.
        key = serialization.load_pem_private_key(issued.private_key_pem.bytes(), None).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        contents = {"client.pem": certificate, "client.key": key, "client-keystore.pem": key + certificate}
        for name, content in contents.items():
            (directory / name).write_bytes(content)
        return cls(*(str(directory / name) for name in contents))


@dataclass(slots=True)
class Security:
    """How the client listener is secured."""

    protocol: str
    mechanism: str | None
    ca_file: str | None = None
    mutual_tls: bool = False
    client_files: ClientFiles | None = None
    kerberos: bool = False
    realm: Realm | None = None
    oauth: bool = False
    provider: IdentityProvider | None = None

    def __post_init__(self) -> None:
        if self.protocol not in PROTOCOLS:
            raise ValueError(f"security must be one of {', '.join(PROTOCOLS)}, not {self.protocol!r}")
        if self.mechanism not in (None, *MECHANISMS):
            raise ValueError(
                f"sasl_mechanism must be one of {', '.join(MECHANISMS)}, not {self.mechanism!r}; "
                "the arguments oauth and kerberos turn on OAUTHBEARER and GSSAPI"
            )
        if self.mutual_tls and not self.protocol.endswith("SSL"):
            raise ValueError(f"mutual_tls needs security='SSL' or 'SASL_SSL', not {self.protocol!r}")
        if self.kerberos and self.oauth:
            raise ValueError("kerberos cannot be combined with oauth")
        if self.kerberos or self.oauth:
            if self.mechanism or not self.protocol.startswith("SASL"):
                raise ValueError(
                    f"{'kerberos' if self.kerberos else 'oauth'} needs security='SASL_PLAINTEXT' or "
                    "'SASL_SSL', and no sasl_mechanism"
                )
            self.mechanism = "GSSAPI" if self.kerberos else "OAUTHBEARER"
        elif self.protocol.startswith("SASL"):
            self.mechanism = self.mechanism or "PLAIN"
        elif self.mechanism:
            raise ValueError("sasl_mechanism needs security='SASL_PLAINTEXT' or 'SASL_SSL'")

    @property
    def host(self) -> str:
        """The name by which clients reach the broker. With Kerberos, it is part of the broker's principal."""
        return "localhost" if self.kerberos else HOST

    def prepare(
        self, directory: Path, passwords: Mapping[str, str] | None = None, *hosts: str
    ) -> dict[str, object]:
        """Return the broker settings for the client listener's TLS and SASL.

        With TLS, this also creates certificates in `directory`. The broker's certificate is valid for
        localhost and for each name in `hosts`.
        """
        config: dict[str, object] = {}
        if self.protocol.endswith("SSL"):
            try:
                import trustme  # noqa: PLC0415
            except ImportError:
                raise ImportError(f"TLS needs {install_hint('testing')}") from None
            authority, keystore = trustme.CA(), str(directory / "broker.pem")
            self.ca_file = str(directory / "ca.pem")
            authority.cert_pem.write_to_path(self.ca_file)
            certificate = authority.issue_cert(HOST, "localhost", *hosts)
            certificate.private_key_and_cert_chain_pem.write_to_path(keystore)
            config |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": keystore}
            config |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.ca_file}
            if self.mutual_tls:
                self.client_files = ClientFiles.issue(authority, directory)
                # With SASL, only the listener's own setting counts (KIP-684).
                prefix = "listener.name.sasl_ssl." if self.mechanism else ""
                config[f"{prefix}ssl.client.auth"] = "required"
        if self.mechanism:
            config["sasl.enabled.mechanisms"] = self.mechanism
        if self.mechanism == "PLAIN":
            passwords = passwords or {USERNAME: PASSWORD}
            users = (f"user_{name}={_quoted(password)}" for name, password in passwords.items())
            key = f"listener.name.{self.protocol.lower()}.plain.sasl.jaas.config"
            config[key] = f"{_login_module('PLAIN')} {' '.join(users)};"
        if self.realm is not None:
            service = self.realm.login(f"kafka/{self.host}")
            config[f"listener.name.{self.protocol.lower()}.gssapi.sasl.jaas.config"] = _kerberos_module(
                service
            )
            config["java.security.krb5.conf"] = service.krb5_conf
        if self.provider is not None:
            key = f"listener.name.{self.protocol.lower()}.oauthbearer.sasl.server.callback.handler.class"
            config |= self.provider._broker_settings() | {key: f"{_OAUTH_CLASSES}ValidatorCallbackHandler"}
        return config

    def client_config(
        self, servers: str, *, librdkafka: bool, username: str = USERNAME, password: str = PASSWORD
    ) -> dict[str, Any]:
        """Return a client's connection settings, under librdkafka's or kafka-python's names for them."""
        files, has_password = self.client_files, self.mechanism in MECHANISMS
        rows: tuple[tuple[str, str, object], ...] = (
            ("bootstrap.servers", "bootstrap_servers", servers),
            ("security.protocol", "security_protocol", self.protocol),
            ("ssl.ca.location", "ssl_cafile", self.ca_file),
            ("ssl.certificate.location", "ssl_certfile", files and files.certificate),
            ("ssl.key.location", "ssl_keyfile", files and files.key),
            ("sasl.mechanism", "sasl_mechanism", self.mechanism),
            ("sasl.username", "sasl_plain_username", has_password and username),
            ("sasl.password", "sasl_plain_password", has_password and password),
        )
        if self.realm is not None:
            user = self.realm.login(username)
            rows += (("sasl.kerberos.service.name", "sasl_kerberos_service_name", user.service_name),)
            if librdkafka:
                rows += (
                    ("sasl.kerberos.principal", "", user.principal),
                    ("sasl.kerberos.keytab", "", user.keytab),
                    ("sasl.kerberos.min.time.before.relogin", "", "0"),  # it need not run kinit
                )
        if self.provider is not None and librdkafka:
            rows += (
                ("sasl.oauthbearer.method", "", "oidc"),
                ("sasl.oauthbearer.token.endpoint.url", "", self.provider.token_url),
                ("sasl.oauthbearer.client.id", "", username),
                ("sasl.oauthbearer.client.secret", "", password),
            )
        return {dotted if librdkafka else keyword: value for dotted, keyword, value in rows if value}


@dataclass(frozen=True, slots=True)
class Login:
    """One user's address and credentials, as settings for each client library."""

    bootstrap_servers: str
    security: Security
    username: str
    password: str
    is_for_this_process: bool = True

    @property
    def kerberos(self) -> KerberosLogin | None:
        """The user's principal, keytab, krb5.conf and environment variables; None without Kerberos."""
        return self.security.realm.login(self.username) if self.security.realm else None

    def _config(self, *, librdkafka: bool) -> dict[str, Any]:
        variables = self.kerberos.environment if self.kerberos and self.is_for_this_process else {}
        if any(os.environ.get(name) != text for name, text in variables.items()):
            raise RuntimeError(
                f"this client would not log in as {self.username}, because it takes its Kerberos user "
                f"from the environment; first apply login({self.username!r}).kerberos.environment"
            )
        return self.security.client_config(
            self.bootstrap_servers, librdkafka=librdkafka, username=self.username, password=self.password
        )

    @property
    def confluent_config(self) -> dict[str, Any]:
        """Settings for confluent-kafka and other librdkafka clients."""
        return self._config(librdkafka=True)

    @property
    def kafka_python_config(self) -> dict[str, Any]:
        """Keyword arguments for kafka-python."""
        return self._config(librdkafka=False) | self._token_provider(is_async=False)

    def _token_provider(self, *, is_async: bool) -> dict[str, Any]:
        if self.security.provider is None or not self.is_for_this_process:
            return {}
        from barnabas.testing import token_providers  # noqa: PLC0415 - slow to import

        make = token_providers.for_aiokafka if is_async else token_providers.for_kafka_python
        tokens = make(self.security.provider.token_url, self.username, self.password)
        return {"sasl_oauth_token_provider": tokens}

    @property
    def aiokafka_config(self) -> dict[str, Any]:
        """Keyword arguments for aiokafka."""
        import ssl  # noqa: PLC0415 - slow to import

        config = self._config(librdkafka=False) | self._token_provider(is_async=True)
        if "ssl_cafile" in config:
            config["ssl_context"] = ssl.create_default_context(cafile=config.pop("ssl_cafile"))
        if "ssl_certfile" in config:
            config["ssl_context"].load_cert_chain(config.pop("ssl_certfile"), config.pop("ssl_keyfile"))
        return config

    @property
    def java_config(self) -> dict[str, str]:
        """Settings for Apache Kafka's Java clients."""
        config = {"bootstrap.servers": self.bootstrap_servers, "security.protocol": self.security.protocol}
        if self.security.ca_file:
            config |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.security.ca_file}
        if files := self.security.client_files:
            config |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": files.keystore}
        if user := self.kerberos:
            config |= {"sasl.mechanism": "GSSAPI", "sasl.kerberos.service.name": user.service_name}
            config["sasl.jaas.config"] = _kerberos_module(user)
        elif provider := self.security.provider:
            credentials = f"clientId={_quoted(self.username)} clientSecret={_quoted(self.password)}"
            config["sasl.mechanism"] = "OAUTHBEARER"
            config["sasl.jaas.config"] = f"{_OAUTH_CLASSES}LoginModule required {credentials};"
            config |= JAVA_TOKEN_CLASSES
            config["sasl.oauthbearer.token.endpoint.url"] = provider.token_url
        elif mechanism := self.security.mechanism:
            credentials = f"username={_quoted(self.username)} password={_quoted(self.password)}"
            config["sasl.mechanism"] = mechanism
            config["sasl.jaas.config"] = f"{_login_module(mechanism)} {credentials};"
        return config

    @property
    def java_properties(self) -> str:
        """The security settings as the text of a properties file, for --command-config."""
        config = self.java_config
        del config["bootstrap.servers"]
        return "".join(f"{key}={json.dumps(text)[1:-1]}\n" for key, text in config.items())
