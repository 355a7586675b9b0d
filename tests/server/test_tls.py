"""TLS listeners of a whole broker: settings, startup errors, and certificate reloads."""

import shutil
import socket
import ssl
from pathlib import Path

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.config.settings import SettingsError, load_settings
from barnabas.protocol import messages
from barnabas.server.broker import Broker, StartError
from harness.certificates import Certificates
from harness.security import AUTHORIZER
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire

LISTENERS = "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"
BROKER = 4


def overrides(certificates: Certificates, prefix: str = "") -> list[str]:
    return [
        LISTENERS,
        *(f"{prefix}{name}={value}" for name, value in certificates.broker_overrides().items()),
    ]


def shown(running: ThreadedBroker, certificates: Certificates) -> str:
    """Return the common name of the certificate that the broker shows now."""
    port = next(address.port for address in running.broker.addresses if address.name == "SSL")
    context = certificates.client_context()
    with (
        socket.create_connection(("127.0.0.1", port), timeout=20) as plain,
        context.wrap_socket(plain, server_hostname="localhost") as peer,
    ):
        subject = peer.getpeercert()["subject"]
    return next(value for part in subject for name, value in part if name == "commonName")


def alter(running: ThreadedBroker, **configs: str) -> tuple[int, str]:
    """Set configs of the SSL listener; return the error code and message."""
    changes = [
        messages.IncrementalAlterConfigsRequestAlterableConfig(
            name=f"listener.name.ssl.{name.replace('_', '.')}", config_operation=0, value=value
        )
        for name, value in configs.items()
    ]
    resource = messages.IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=BROKER, resource_name="1", configs=changes
    )
    answer = running.ask(messages.IncrementalAlterConfigsRequest(resources=[resource]), 1)
    return answer.responses[0].error_code, answer.responses[0].error_message or ""


@pytest.mark.extended
def test_a_keystore_is_reloaded_by_altering_its_config_and_the_change_survives_a_restart(
    tmp_path: Path,
) -> None:
    old = Certificates(tmp_path / "old", name="old")
    newer = Certificates(tmp_path / "newer", name="newer")
    with ThreadedBroker(tmp_path / "data", *overrides(old, "listener.name.ssl.")) as running:
        assert shown(running, old) == "old"
        assert alter(running, ssl_keystore_location=str(newer.keystore)) == (0, "")
        assert shown(running, newer) == "newer"
        # A new file at the same path: setting the config again reloads it, as in Apache Kafka.
        newest = Certificates(tmp_path / "newest", name="newest")
        shutil.copy(newest.keystore, newer.keystore)
        assert shown(running, newer) == "newer"
        assert alter(running, ssl_keystore_location=str(newer.keystore)) == (0, "")
        assert shown(running, newest) == "newest"
        code, words = alter(running, ssl_keystore_location=str(tmp_path / "missing"))
        assert (code, "cannot read" in words) == (42, True), words
        assert shown(running, newest) == "newest"
    # What was set is kept over a restart.
    with ThreadedBroker(tmp_path / "data", *overrides(old, "listener.name.ssl.")) as running:
        assert shown(running, newest) == "newest"


def test_a_command_without_tls_settings_fails_on_a_tls_listener_and_suggests_command_config(
    tmp_path: Path,
) -> None:
    with ThreadedBroker(tmp_path / "data", *overrides(Certificates(tmp_path))) as running:
        port = next(address.port for address in running.broker.addresses if address.name == "SSL")
        line = ["topics", "list", "-b", f"127.0.0.1:{port}", "--timeout", "0.5"]
        told = CliRunner().invoke(root, line)
    assert told.exit_code == 1
    assert "set security.protocol with --command-config" in told.output


def test_per_listener_settings_override_the_shared_ones(tmp_path: Path) -> None:
    shared = Certificates(tmp_path / "shared", name="shared")
    own = Certificates(tmp_path / "own", name="own")
    given = [*overrides(shared), f"listener.name.ssl.ssl.keystore.location={own.keystore}"]
    with ThreadedBroker(tmp_path / "data", *given) as running:
        assert shown(running, own) == "own"
        with pytest.raises(ssl.SSLCertVerificationError):
            shown(running, shared)


@pytest.mark.parametrize(
    ("given", "words"),
    [
        ([], "SSL: a TLS listener needs a key and a certificate"),
        (["ssl.keystore.location=/nowhere.pem", "ssl.keystore.type=PEM"], "cannot read /nowhere.pem"),
        (["ssl.enabled.protocols=SSLv3", "ssl.keystore.location=x"], "SSLv3 is not one of"),
    ],
)
def test_invalid_tls_settings_prevent_startup_with_a_message(
    tmp_path: Path, given: list[str], words: str
) -> None:
    broker = Broker(load_settings(overrides=[f"log.dirs={tmp_path}", LISTENERS, *given]))
    with pytest.raises(StartError, match=words):
        broker.start()


def test_a_custom_ssl_engine_factory_is_refused(tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match="OpenSSL"):
        load_settings(overrides=["ssl.engine.factory.class=x"])


def test_unknown_or_unsupported_dynamic_listener_configs_are_refused_and_ineffective_ones_logged(
    tmp_path, caplog
):
    with ThreadedBroker(tmp_path / "data", *overrides(Certificates(tmp_path))) as running:
        assert alter(running, ssl_client_auht="required")[0] == 42
        assert alter(running, principal_builder_class="x.Y")[0] == 42
        assert alter(running, ssl_provider="x", fetch_mode="heap") == (0, "")
    assert "fetch.mode (only the static value is used); listener.name.ssl.ssl.provider (" in caplog.text


def test_startup_fails_if_the_truststore_of_dynamic_client_authentication_is_missing(tmp_path):
    certificates = Certificates(tmp_path)
    trusted = shutil.copy(certificates.truststore, tmp_path / "trusted.pem")
    with ThreadedBroker(tmp_path / "data", *overrides(certificates)) as running:
        assert alter(running, ssl_client_auth="required", ssl_truststore_location=str(trusted)) == (0, "")
    trusted.unlink()
    with pytest.raises(StartError, match=r"restrict clients.*trusted\.pem"):
        ThreadedBroker(tmp_path / "data", *overrides(certificates))


def without_truststore(certificates: Certificates) -> list[str]:
    return [one for one in overrides(certificates) if not one.startswith("ssl.truststore.location")]


ACLS = tuple(map("=".join, AUTHORIZER.items()))
SASL_SSL = ("listeners=SASL_SSL://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-256")


@pytest.mark.parametrize(
    "given",
    [
        ("ssl.client.auth=required",),
        ("listener.name.ssl.ssl.client.auth=required", "listener.name.plaintext.ssl.truststore.location=x"),
        ("ssl.client.auth=requested", *ACLS),
        ("listener.name.sasl_ssl.ssl.client.auth=required", *SASL_SSL),
    ],
)
def test_client_certificates_without_a_truststore_stop_startup(tmp_path, given):
    settings = [*without_truststore(Certificates(tmp_path)), *given, f"log.dirs={tmp_path}/data"]
    with pytest.raises(StartError, match=r"SSL: ssl.client.auth=\w+ has no trust store"):
        Broker(load_settings(overrides=settings)).start()


@pytest.mark.parametrize(
    "given",
    [
        ("ssl.client.auth=requested",),
        ("ssl.client.auth=required", "listener.name.ssl.ssl.client.auth=none", *ACLS),
        ("listener.name.sasl_ssl.ssl.client.auth=requested", *SASL_SSL, *ACLS),
    ],
)
def test_no_truststore_is_needed_where_a_certificate_gains_nothing(tmp_path, given):
    with ThreadedBroker(tmp_path / "data", *without_truststore(Certificates(tmp_path)), *given) as running:
        assert running.broker.addresses[-1].security_protocol.has_tls


def test_a_dynamic_change_needs_a_truststore_too_and_a_dynamic_one_counts_at_startup(tmp_path):
    certificates = Certificates(tmp_path)
    with ThreadedBroker(tmp_path / "data", *without_truststore(certificates)) as running:
        assert "has no trust store" in alter(running, ssl_client_auth="required")[1]
        store = str(certificates.truststore)
        assert alter(running, ssl_client_auth="required", ssl_truststore_location=store) == (0, "")
    static = *without_truststore(certificates), "ssl.client.auth=required"
    with ThreadedBroker(tmp_path / "data", *static) as running:
        assert "has no trust store" in alter(running, ssl_truststore_location="")[1]
        tls = certificates.client_context(with_certificate=True)
        with Wire(running.broker.addresses[-1].port, tls=tls) as wire:
            assert wire.ask(messages.ApiVersionsRequest(), 0).error_code == 0
