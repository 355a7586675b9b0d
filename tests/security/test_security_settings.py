"""Security options are applied, warned about or refused, and no secret is printed."""

import re
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ssl import PROTOCOL_TLS_SERVER, SSLContext

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.config.definitions import BROKER
from barnabas.config.policy import is_meant_as_key
from barnabas.config.settings import load_settings
from barnabas.config.sources import SettingsError, from_file, read_text_file
from barnabas.net.tls_config import TlsConfigError
from barnabas.security.client_config import ClientSecurity
from barnabas.security.errors import AuthenticationError, SecurityConfigError
from barnabas.security.kerberos_config import LOGIN_MODULE
from barnabas.server.broker import Broker, StartError
from barnabas.server.sasl_settings import MechanismSettings
from barnabas.server.tls_settings import listener_tls
from harness.certificates import Certificates
from harness.security import MODULES, client_properties, jaas, write_properties

FILE = "java.security.auth.login.config"
SASL = "listeners=SASL_PLAINTEXT://127.0.0.1:0"


def login_options(mechanism, *lines, **environ):
    settings = load_settings(overrides=[SASL, *lines], environ=environ)
    return MechanismSettings(settings, "SASL_PLAINTEXT", mechanism).login_options()


@pytest.mark.parametrize(
    ("environ", "password"),
    [
        ({"KAFKA_OPTS": "-Dp=a\n-Dp=b", "JAVA_TOOL_OPTIONS": "-Dp=c"}, "b"),
        ({"KAFKA_OPTS": "-Dp=a", "_JAVA_OPTIONS": "-Dp='b c'"}, "b c"),
        ({"KAFKA_OPTS": '-Dp="a"'}, '"a"'),
        ({"KAFKA_OPTS": '"-Dp=a -Dq=b"'}, "a"),
    ],
)
@pytest.mark.parametrize("location", ["{}/a b", "file:{}/a%20b", "${{dir}}/a b"])
def test_java_options_are_read_as_the_jvm_reads_them(tmp_path, environ, password, location):
    (tmp_path / "a b").write_text(f"KafkaServer {{ {jaas('PLAIN', user_a='${p}')} }};")
    options = f'-Ddir={tmp_path} "-D{FILE}=={location.format(tmp_path)}"'
    assert login_options("PLAIN", JDK_JAVA_OPTIONS=options, **environ) == {"user_a": password}


def test_ineffective_sasl_settings_and_java_options_are_logged_without_their_values(tmp_path, caplog):
    path = tmp_path / "jaas.conf"
    path.write_text(f"KafkaServer {{ {jaas('SCRAM-SHA-256', username='a', user_b='hush')} }};")
    login_options("SCRAM-SHA-256", "sasl.jaas.config=hush", KAFKA_OPTS=f"-D{FILE}={path} -Djdk.tls.x=hush")
    java, setting, option = caplog.messages
    assert java.startswith("-Djdk.tls.x in KAFKA_OPTS is ignored")
    assert "sasl.jaas.config (the JAAS file is used" in setting
    assert option.endswith("no effect: user_b")
    assert "hush" not in caplog.text


@pytest.mark.parametrize(
    ("option", "in_setting", "in_file"),
    [
        ('user_a="1 hush"', False, False),
        ("user_a=hush-1.x", False, False),
        ("user_a='hush'", False, True),
        ("user_a=hush*", True, False),
        ("user_a=1hush", True, True),
        ('user_a@b="hush"', True, True),
    ],
)
def test_a_jaas_option_that_java_needs_in_quotes_gets_a_warning_with_its_position(
    tmp_path, caplog, option, in_setting, in_file
):
    module, path = f"{MODULES['PLAIN']} required {option};", tmp_path / "jaas.conf"
    path.write_text(f"KafkaServer {{ {module} }};")
    for line, is_warned in [
        (f"listener.name.sasl_plaintext.plain.sasl.jaas.config={module}", in_setting),
        (f"{FILE}={path}", in_file),
    ]:
        caplog.clear()
        assert login_options("PLAIN", line)
        assert ("need double quotes at line 1" in caplog.text) == is_warned
        assert "hush" not in caplog.text


def test_a_non_ascii_property_that_java_decodes_the_same_gets_no_warning(tmp_path, caplog):
    (path := tmp_path / "server.properties").write_bytes("# Jörg\nsuper.users=User:J\\u00f6rg".encode())
    load_settings(files=[str(path)])
    assert "misread" not in caplog.text


def test_a_misspelled_trust_option_is_refused():
    module = jaas("OAUTHBEARER", **{"ssl.truststore.locaton": "x"})
    with pytest.raises(SecurityConfigError, match=r"ssl\.truststore\.locaton is not supported"):
        login_options(
            "OAUTHBEARER",
            f"sasl.jaas.config={module}",
            "sasl.oauthbearer.jwks.endpoint.url=https://127.0.0.1",
        )


@pytest.mark.parametrize("option", ["-Djavax.net.ssl.trustStore=x", "-Dcom.sun.net.ssl.checkRevocation=true"])
def test_java_options_that_restrict_certificates_are_refused(option):
    lines = ["listeners=SSL://127.0.0.1:0", "ssl.client.auth=required", "ssl.keystore.location=x"]
    settings = load_settings(overrides=lines, environ={"KAFKA_OPTS": option})
    with pytest.raises(TlsConfigError, match=option.partition("=")[0]):
        listener_tls(settings, settings.listeners[0])


TLS = ["listeners=SSL://127.0.0.1:0", "ssl.client.auth=required", "ssl.keystore.location=x"]
SASL = "listeners=SASL_PLAINTEXT://127.0.0.1:0"
SCRAM = [SASL, "sasl.enabled.mechanisms=SCRAM-SHA-256", f"sasl.jaas.config={jaas('SCRAM-SHA-256')}"]
KERBEROS = [SASL, f"sasl.jaas.config={LOGIN_MODULE} required useKeyTab=true;"]
OAUTH = [
    SASL,
    "sasl.enabled.mechanisms=OAUTHBEARER",
    "sasl.oauthbearer.jwks.endpoint.url=https://127.0.0.1:1/keys",
    "sasl.oauthbearer.expected.audience=a",
    "sasl.oauthbearer.expected.issuer=i",
]
CLUSTERED = [
    "process.roles=broker",
    "listeners=PLAINTEXT://127.0.0.1:0",
    "controller.listener.names=CONTROLLER",
    "listener.security.protocol.map=CONTROLLER:SSL,PLAINTEXT:PLAINTEXT",
    "controller.quorum.voters=9@127.0.0.1:1",
]


def start_with(folder, lines, option, entry):
    (folder / "java.security").write_text(f"networkaddress.cache.ttl=30\n{entry}\n")
    environ = {"KAFKA_OPTS": f"-D{option.format(file=folder / 'java.security')}"}
    broker = Broker(load_settings(overrides=[f"log.dirs={folder}/data", *lines], environ=environ))
    broker.start()
    broker.stop(now=True)
    return broker.run()


@pytest.mark.parametrize(
    ("lines", "option", "entry"),
    [
        (TLS, "jdk.tls.server.SignatureSchemes=ed25519", ""),
        (TLS, "jdk.tls.server.maxInboundCertificateChainLength=1", ""),
        (TLS, "java.security.properties={file}", "jdk.certpath.disabledAlgorithms=RSA keySize < 4096"),
        (TLS, "java.security.properties=={file}", "include more.security"),
        (TLS, "java.security.properties=${{java.home}}/java.security", ""),
        (TLS, "java.security.properties=https://127.0.0.1:1/java.security", ""),
        (TLS, "x={file} -Djava.security.properties=${{x}}", "jdk.certpath.disabledAlgorithms=MD5"),
        (SCRAM, "java.security.properties={file}", "jdk.sasl.disabledMechanisms=PLAIN, SCRAM-SHA-256"),
        (KERBEROS, "java.security.properties={file}", "jdk.security.krb5.name.case.sensitive=true"),
        (KERBEROS, "java.security.krb5.realm=A -Djava.security.krb5.kdc=", ""),
        (CLUSTERED, "javax.net.ssl.trustStore=x", ""),
        (CLUSTERED, "com.sun.net.ssl.checkRevocation=true", ""),
        (OAUTH, "javax.net.ssl.trustStore=x", ""),
        (OAUTH, "com.sun.net.ssl.checkRevocation=TRUE", ""),
        (OAUTH, "org.apache.kafka.sasl.oauthbearer.allowed.urls=https://127.0.0.1:1/other", ""),
        (SCRAM, f"org.apache.kafka.disallowed.login.modules=x,{MODULES['SCRAM-SHA-256']}", ""),
        (SCRAM, "org.apache.kafka.allowed.login.modules=x", ""),
        (SCRAM, "java.security.properties={file}", "login.config.url.1=file:/etc/jaas"),
        (KERBEROS, "sun.security.krb5.principal=other", ""),
        (KERBEROS, "jdk.security.krb5.name.case.sensitive=true", ""),
        (KERBEROS, "java.security.krb5.realm=A", ""),
        (KERBEROS, "java.security.krb5.realm=A -Djava.security.krb5.kdc=a=b", ""),
        (["listeners=PLAINTEXT://127.0.0.1:0"], "java.security.manager", ""),
    ],
)
def test_a_java_property_that_decides_who_is_let_in_stops_startup(tmp_path, lines, option, entry):
    with pytest.raises(StartError, match=option.rpartition(" -D")[2].partition("=")[0]):
        start_with(tmp_path, lines, option, entry)


@pytest.mark.parametrize(
    ("lines", "option", "entry"),
    [
        (SCRAM, "java.security.manager=allow", ""),
        (SCRAM, "java.security.properties={file}.absent", ""),
        (SCRAM, "x={file} -Djava.security.properties=${{x}}", ""),
        (SCRAM, "java.security.properties={file}", "jdk.sasl.disabledMechanisms=PLAIN, SCRAM-SHA-512"),
        (SCRAM, "java.security.properties={file}", "jdk.tls.disabledAlgorithms=SSLv3"),
        (
            SCRAM,
            "javax.net.ssl.trustStore=x -Dsun.security.krb5.principal=x -Djava.security.krb5.realm=A",
            "",
        ),
        (SCRAM, f"org.apache.kafka.allowed.login.modules={MODULES['SCRAM-SHA-256']}", ""),
        (OAUTH, "org.apache.kafka.sasl.oauthbearer.allowed.urls=x,https://127.0.0.1:1/keys", ""),
        (OAUTH, "java.security.properties={file} -Djdk.tls.maxCertificateChainLength=15", ""),
    ],
)
def test_a_java_property_that_changes_nothing_here_lets_it_start(tmp_path, lines, option, entry):
    assert start_with(tmp_path, lines, option, entry)


@pytest.mark.parametrize("option", ['password="secret"', 'type="PEM"', 'location=""'])
def test_a_login_module_without_trusted_certificates_does_not_replace_javas_trust_store(tmp_path, option):
    lines = [*OAUTH, f"sasl.jaas.config={MODULES['OAUTHBEARER']} required ssl.truststore.{option};"]
    with pytest.raises(StartError, match="trustStore is not read"):
        start_with(tmp_path, lines, "javax.net.ssl.trustStore=x", "")


def test_an_option_that_restricts_unsigned_tokens_stops_startup_if_kafka_would_apply_it(tmp_path):
    lines = [*OAUTH, f"sasl.jaas.config={jaas('OAUTHBEARER', unsecuredValidatorRequiredScope='admin')}"]
    with pytest.raises(StartError, match="unsecuredValidatorRequiredScope applies only to unsigned tokens"):
        start_with(tmp_path, lines, "none", "")


def test_a_token_endpoints_certificate_is_verified_with_the_jaas_modules_trust_store(tmp_path):
    class Provider(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response_only(302 if self.path == "/plaintext" else 200)
            self.send_header("Location", f"http://127.0.0.1:{self.server.server_port}/")
            self.end_headers()
            with suppress(OSError):
                self.wfile.write(b'{"access_token": "t"}')

    def token(path, **options):
        properties = client_properties("", "OAUTHBEARER") | {
            "sasl.oauthbearer.token.endpoint.url": f"https://127.0.0.1:{server.server_port}/{path}",
            "sasl.jaas.config": jaas("OAUTHBEARER", clientId="a", clientSecret="b", **options),
        }
        return ClientSecurity.from_lookup(properties.get).credentials.token()

    certificates, context = Certificates(tmp_path), SSLContext(PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates.keystore)
    trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": certificates.truststore}
    with ThreadingHTTPServer(("127.0.0.1", 0), Provider) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            assert token("", **trust) == "t"
            with pytest.raises(AuthenticationError, match="CERTIFICATE_VERIFY_FAILED"):
                token("")
            with pytest.raises(AuthenticationError, match="HTTP status 302"):
                token("plaintext", **trust)
        finally:
            server.shutdown()


@pytest.mark.parametrize(
    "secret", ["hush", "hush.hush", "aHush==", "hush hush", "hush:x", "hush.x=y\nhush.y=z"]
)
@pytest.mark.parametrize("key", ["ssl.key.password=", "ssl.key.password=the-start", "sasl.jaas.config=x"])
def test_a_secret_on_its_own_line_is_reported_only_by_line_number(tmp_path, caplog, key, secret):
    path = tmp_path / "server.properties"
    path.write_text(f"{key}\n{secret}\nnum.partition=3\nplugin.key=1\n")
    result = CliRunner().invoke(root, ["serve", str(path), "--print-config", "--output", "json"])
    printed = result.output + caplog.text
    assert result.exit_code == 0
    assert "hush" not in printed.lower().replace(str(tmp_path).lower(), "")
    assert all(name in printed for name in (f"line 2 of {path}", '"num.partition"', '"plugin.key"'))


@pytest.mark.parametrize(
    "text", ["num.partitions=3\\\nssl.key.password=hush", "log.dirs=/a ssl.key.password=hush", "a.b=\\uhush"]
)
def test_a_malformed_properties_line_is_reported_by_number_without_its_text(text):
    with pytest.raises(SettingsError, match="line 1") as raised:
        load_settings(files=["f"], read_text=lambda _: text)
    assert "hush" not in str(raised.value)


def test_a_password_in_a_url_is_not_printed():
    settings = load_settings(overrides=["sasl.oauthbearer.jwks.endpoint.url=https://a:hush@127.0.0.1/keys"])
    assert "https://[hidden]@127.0.0.1/keys" in [entry.value for entry in settings.entries()]


def test_a_command_warns_about_unused_client_properties(tmp_path, secured):
    module = jaas("PLAIN", username="alice", password="s3cret-pw", serviceName="kafka")
    properties = client_properties("alice") | {
        "sasl.jaas.config": module,
        "hush.hush": "",
        "client.rack": "a",
    }
    path = write_properties(tmp_path / "client.properties", properties)
    line = ["topics", "list", "--command-config", path, "-b", f"127.0.0.1:{secured.port}"]
    assert (
        "not used: client.rack, line 4, serviceName in sasl.jaas.config"
        in CliRunner().invoke(root, line).stderr
    )


def test_every_secret_gets_the_warning_that_java_would_misread_it(tmp_path, caplog):
    names = [name for name in BROKER.names() if BROKER.definition(name).type == "PASSWORD"]
    assert "delegation.token.secret.key" in names
    names += ["listener.name.inside.ssl.keystore.key", "super.users", "sasl.oauthbearer.sub.claim.name"]
    (path := tmp_path / "server.properties").write_text(
        "".join(f"{name}=clé-des-jetons\n" for name in names), "utf-8"
    )
    from_file(str(path), read_text_file, is_meant_as_key)
    assert re.findall(r"misread the non-ASCII text of (\S+);", caplog.text) == names
    assert "jetons" not in caplog.text


def test_a_secret_from_a_providers_file_gets_that_warning_too(tmp_path, caplog):
    (path := tmp_path / "secrets.properties").write_text("token=clé\nunused=clé\n", "utf-8")
    provider = "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider"
    load_settings(
        overrides=["config.providers=file", provider, f"delegation.token.secret.key=${{file:{path}:token}}"]
    )
    assert re.findall(r"misread the non-ASCII text of (\S+);", caplog.text) == ["token"]
