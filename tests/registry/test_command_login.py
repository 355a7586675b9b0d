"""Commands take a registry's login from --command-config, and send it only where it belongs."""

import json
import ssl
from base64 import b64encode

import pytest
from click.testing import CliRunner

from barnabas.cli import schemas
from barnabas.cli.root import root
from barnabas.testing import KafkaBroker
from harness.certificates import Certificates
from harness.security import client_properties, write_properties
from tests.security.http_server import serving

BASIC = f"Basic {b64encode(b'ann:hush').decode()}"
KAFKA = client_properties("ann", "SCRAM-SHA-256", "hush")
OAUTH = {
    "security.protocol": "SASL_SSL",
    "sasl.mechanism": "OAUTHBEARER",
    "sasl.oauthbearer.token.endpoint.url": "URL/token",
    "sasl.oauthbearer.client.id": "ann",
    "sasl.oauthbearer.client.secret": "hush",
}
PROVIDER = {"issuer.endpoint.url": "URL/token", "client.id": "ann", "client.secret": "hush"}
ENVIRONMENT = {
    "config.providers": "env",
    "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
}


def respond(request):
    if request.path == "/token":
        return 200, '{"access_token": "issued"}'
    if request.headers["Authorization"] or request.path.startswith("/open"):
        return 200, "[]"
    return 401, json.dumps({"error_code": 401, "message": "Unauthorized"})


def run(server, tmp_path, properties, *arguments, path=""):
    """Return the result of `schemas list`, and the logins that the registry received."""
    given = {
        key: text.replace("//URL", "//127.0.0.1:1").replace("URL/", f"{server.url}/")
        for key, text in properties.items()
    }
    line = ["schemas", "list", "--schema-registry", server.url + path, *arguments]
    line += ["--command-config", write_properties(tmp_path / "client.properties", given)]
    result = CliRunner().invoke(root, line, catch_exceptions=False, env={"WORD": "hush"})
    assert "hush" not in result.output
    return result, {one.headers["Authorization"] for one in server.requests if one.path != "/token"} - {None}


@pytest.mark.parametrize(
    ("properties", "arguments", "sent"),
    [
        ({"basic.auth.credentials.source": "USER_INFO", "basic.auth.user.info": "ann:hush"}, "", BASIC),
        ({"schema.registry.basic.auth.user.info": "ann:hush", "schema.registry.url": "URL/"}, "", BASIC),
        (ENVIRONMENT | {"basic.auth.user.info": "ann:${env:WORD}"}, "", BASIC),
        ({"basic.auth.user.info": "ann:hush", "schema.registry.url": "http://URL"}, "", None),
        ({"bearer.auth.credentials.source": "STATIC_TOKEN", "bearer.auth.token": "hush"}, "", "Bearer hush"),
        (
            {
                f"bearer.auth.{key}": text
                for key, text in (PROVIDER | {"credentials.source": "OAUTHBEARER"}).items()
            },
            "",
            "Bearer issued",
        ),
        (KAFKA, "", BASIC),
        (OAUTH, "-b 127.0.0.1:1", "Bearer issued"),
        (KAFKA, "-b broker.invalid:1", None),
        (KAFKA | {"bootstrap.servers": "broker.invalid:1"}, "", None),
        (KAFKA | {"metadata.broker.list": "sasl_ssl://broker.invalid"}, "", None),
        (KAFKA | {"bootstrap.servers": "broker.invalid:1"}, "-b 127.0.0.1:1", BASIC),
        (KAFKA | {"bootstrap.servers": "SASL_SSL://127.0.0.1:1"}, "", BASIC),
        (OAUTH, "-b broker.invalid:1", None),
        (KAFKA | {"basic.auth.credentials.source": "SASL_INHERIT"}, "-b broker.invalid:1", BASIC),
        (
            OAUTH | {"bearer.auth.credentials.source": "SASL_OAUTHBEARER_INHERIT"},
            "-b broker.invalid:1",
            "Bearer issued",
        ),
    ],
)
def test_the_login_goes_only_to_the_registry_that_it_is_for(tmp_path, properties, arguments, sent):
    with serving(respond) as server:
        result, logins = run(server, tmp_path, properties, *arguments.split())
    assert (result.exit_code, logins) == ((0, {sent}) if sent else (1, set()))
    assert "not used" not in result.output
    assert sent or "--command-config" in result.output


def test_a_registry_that_asks_for_no_login_does_not_get_that_of_kafka(tmp_path):
    with serving(respond) as server:
        result, logins = run(server, tmp_path, KAFKA, path="/open")
    assert (result.exit_code, logins) == (0, set())


@pytest.mark.parametrize(("scheme", "is_sent"), [("http", False), ("https", True)])
def test_the_kafka_login_leaves_the_machine_only_over_tls(scheme, is_sent):
    from barnabas.operations.registry.login import registry_login, registry_urls
    from barnabas.security.sasl.client import Credentials

    kafka = Credentials("PLAIN", "ann", "hush")
    login = registry_login(registry_urls(f"{scheme}://Broker.invalid")[0], {}, kafka, ["broker.invalid"])
    assert (login.headers(), login.on_request is not None) == ({}, is_sent)


@pytest.mark.parametrize(
    ("properties", "message"),
    [
        ({"basic.auth.credentials.source": "USER_INFO"}, "needs basic.auth.user.info"),
        ({"basic.auth.credentials.source": "SASL_INHERIT"}, "needs a login with PLAIN or SCRAM"),
        ({"bearer.auth.credentials.source": "CUSTOM"}, "must be STATIC_TOKEN"),
        ({"bearer.auth.token": "hush\\nhush"}, "malformed"),
        ({"schema.registry.url": "http://ann:hush/@127.0.0.1:1"}, "schema.registry.url must"),
    ],
)
def test_an_unusable_login_is_explained_without_its_secret(tmp_path, properties, message):
    with serving(respond) as server:
        assert message in run(server, tmp_path, properties)[0].stderr
    assert not server.requests


def test_a_registry_is_verified_with_its_own_trust_store(tmp_path):
    certificates, context = Certificates(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates.keystore)
    trust = {"schema.registry.ssl.ca.location": str(certificates.truststore)}
    with serving(respond, context) as server:
        assert "CERTIFICATE_VERIFY_FAILED" in run(server, tmp_path, KAFKA)[0].stderr
        assert run(server, tmp_path, KAFKA | trust)[1] == {BASIC}


def test_one_file_logs_in_to_a_broker_and_to_its_registry(tmp_path):
    (tmp_path / "s.avsc").write_text('"int"')
    with KafkaBroker(schema_registry=True, users={"ann": "hush"}, topics=["t"]) as kafka:
        (tmp_path / "client").write_text(kafka.login().java_properties)
        url = "http://" + kafka.schema_registry_url.split("//")[1].rpartition("@")[2]
        environment = {
            "BARNABAS_COMMAND_CONFIG": str(tmp_path / "client"),
            "BARNABAS_BOOTSTRAP_SERVER": kafka.bootstrap_servers,
            "BARNABAS_SCHEMA_REGISTRY": url,
        }
        for line, printed in (
            (f"produce t --value-schema {tmp_path}/s.avsc", ""),
            ("schemas list", "t-value"),
            (f"consume t --from-beginning --max-messages 1 --schema-registry {url}", "42"),
        ):
            result = CliRunner().invoke(root, line, input="42\n", env=environment, catch_exceptions=False)
            assert result.exit_code == 0, result.output
            assert printed in result.stdout


def test_the_login_can_be_in_the_files_url(tmp_path):
    with serving(respond) as server:
        urls = f"http://bob:other@127.0.0.1:1,{server.url.replace('//', '//ann:hus%68@')}"
        result, logins = run(server, tmp_path, {"schema.registry.url": urls})
    assert (result.exit_code, logins) == (0, {BASIC})


def test_a_login_in_the_argument_overrides_one_that_cannot_be_used(tmp_path):
    with serving(respond) as server:
        url = server.url.replace("//", "//ann:hush@")
        properties = {"bearer.auth.credentials.source": "CUSTOM"}
        result, logins = run(server, tmp_path, properties, "--schema-registry", url)
    assert (result.exit_code, logins) == (0, {BASIC})


def test_the_files_registry_is_that_of_every_command(tmp_path):
    (tmp_path / "s.avsc").write_text('"int"')
    with KafkaBroker(schema_registry=True, topics=["t"]) as kafka:
        path = write_properties(tmp_path / "client", {"schema.registry.url": kafka.schema_registry_url})

        def command(line, text=None):
            line += f" --command-config {path} -b {kafka.bootstrap_servers}"
            result = CliRunner().invoke(root, line, input=text, catch_exceptions=False)
            assert result.exit_code == 0, result.output
            return result.stdout

        assert "with id 1" in command(f"schemas register t-value {tmp_path}/s.avsc")
        command("produce t", "21\n")
        command("resend t 0 0 --value 4")
        command("resend t 0 0 --value raw --raw")
        command("produce t --schema-registry ''", "21\n")
        values = [record.value for record in kafka.records("t")]
    assert values == [b"\0\0\0\0\x01\x2a", b"\0\0\0\0\x01\x08", b"raw", b"21"]


def test_the_help_does_not_show_the_password_in_the_files_url(tmp_path):
    path = write_properties(tmp_path / "client", {"schema.registry.url": "http://ann:hush@127.0.0.1:1"})
    result = CliRunner().invoke(root, f"schemas list --command-config {path} --help")
    assert (result.exit_code, "hush" in result.output) == (0, False)


@pytest.fixture
def default_registry(monkeypatch):
    """A server in place of the default address of `schemas list`."""
    option = next(one for one in schemas.list_schemas.params if one.name == "schema_registry")
    with serving(respond) as server:
        monkeypatch.setattr(option, "default", server.url)
        yield server


def list_with(tmp_path, properties, *arguments, **variables):
    path = write_properties(tmp_path / "client", properties)
    line = ["schemas", "list", "--command-config", path, *arguments]
    result = CliRunner().invoke(root, line, catch_exceptions=False, env=variables)
    assert "hush" not in result.output
    return result


@pytest.mark.parametrize(
    ("properties", "message"),
    [
        ({"basic.auth.user.info": "ann:hush"}, "add schema.registry.url"),
        (KAFKA | {"bearer.auth.token": "hush"}, "add schema.registry.url"),
        (KAFKA | {"schema.registry.ssl.ca.location": "probe"}, "add schema.registry.url"),
        (KAFKA | {"bootstrap.servers": "broker.invalid:1"}, "set its login"),
    ],
)
def test_the_default_address_gets_no_login_that_is_meant_for_another(
    tmp_path, default_registry, properties, message
):
    assert message in list_with(tmp_path, properties).stderr
    assert not any(one.headers["Authorization"] for one in default_registry.requests)


def test_the_default_address_gets_the_login_of_a_broker_on_this_machine(tmp_path, default_registry):
    assert list_with(tmp_path, KAFKA).exit_code == 0
    assert default_registry.requests[-1].headers["Authorization"] == BASIC


def test_the_option_and_the_variable_come_before_the_file_and_do_not_get_its_login(
    tmp_path, default_registry
):
    with serving(respond) as named, serving(respond) as other:
        properties = {"schema.registry.url": named.url, "basic.auth.user.info": "ann:hush"}
        assert "overrides" not in list_with(tmp_path, properties, "--schema-registry", other.url).stderr
        assert "overrides" in list_with(tmp_path, properties, BARNABAS_SCHEMA_REGISTRY=other.url).stderr
        assert not named.requests
        assert list_with(tmp_path, KAFKA | properties).output == ""
    assert [one.headers["Authorization"] for one in other.requests] == [None, None]
    assert (len(named.requests), default_registry.requests) == (1, [])


def test_each_url_of_a_list_gets_only_its_own_login(tmp_path):
    with serving(lambda _: (200, "", ("Content-Length", "9"))) as broken, serving(respond) as working:
        urls = f"{broken.url.replace('//', '//bob:a,b@')} , {working.url.replace('//', '//ann:hush@')}"
        assert list_with(tmp_path, {"schema.registry.url": urls}).exit_code == 0
    logins = [{one.headers["Authorization"] for one in server.requests} for server in (broken, working)]
    assert logins == [{f"Basic {b64encode(b'bob:a,b').decode()}"}, {BASIC}]


def test_the_files_brokers_are_the_default_so_its_login_goes_to_them(tmp_path):
    with KafkaBroker(users={"ann": "hush"}, topics=["t"]) as kafka:
        for named, more in (f"SASL_PLAINTEXT://{kafka.bootstrap_servers}", []), ("other.invalid", ["-b"]):
            (tmp_path / "client").write_text(f"{kafka.login().java_properties}\nbootstrap.servers={named}\n")
            line = ["topics", "list", "--command-config", str(tmp_path / "client")]
            line += [*more, kafka.bootstrap_servers] if more else []
            result = CliRunner().invoke(root, line, catch_exceptions=False)
            assert (result.exit_code, result.stderr, "t" in result.stdout.split()) == (0, "", True)
