"""Realms, keytabs and files as a company has them. Each has the same outcome on Apache Kafka."""

import os
import shutil
import subprocess
import textwrap
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from barnabas.protocol import messages as m
from barnabas.security.errors import AuthenticationError
from harness import kerberos
from harness.cluster import BARNABAS, KAFKA, Node
from harness.ports import reserved_port
from harness.security import AUTHORIZER
from harness.wire import Wire

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]
MODULE_KEY = "listener.name.sasl_plaintext.gssapi.sasl.jaas.config"


@pytest.fixture(params=[BARNABAS, pytest.param(KAFKA, marks=[pytest.mark.java, pytest.mark.slow])])
def node(request, realm, tmp_path):
    """A single node that is not started yet. Only `admin` may see topics."""
    with reserved_port() as port, reserved_port() as plain, reserved_port() as quorum:
        node = Node(request.param, 1, tmp_path, "127.0.0.1", port)
        listeners = f"SASL_PLAINTEXT://localhost:{port},PLAINTEXT://127.0.0.1:{plain}"
        node.properties |= AUTHORIZER | kerberos.listener_settings(realm, "SASL_PLAINTEXT")
        node.properties |= {
            "process.roles": "broker,controller",
            "listeners": f"{listeners},CONTROLLER://127.0.0.1:{quorum}",
            "advertised.listeners": listeners,
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@127.0.0.1:{quorum}",
            "listener.security.protocol.map": (
                "SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"
            ),
            "connection.failed.authentication.delay.ms": "1",
        }
        try:
            yield node
        finally:
            node.kill()


def start(node, *options, **variables):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("JAVA_TOOL_OPTIONS", " ".join([os.environ["JAVA_TOOL_OPTIONS"], *options]))
        for name, text in variables.items():
            patch.setenv(name, text)
        node.start()


def first_token(realm, user, service="kafka"):
    import gssapi

    store = {"client_keytab": realm.login(user).keytab, "ccache": f"MEMORY:{os.urandom(8).hex()}"}
    context = gssapi.SecurityContext(
        name=gssapi.Name(f"{service}/localhost@BARNABAS.TEST", gssapi.NameType.kerberos_principal),
        creds=gssapi.Credentials(usage="initiate", store=store),
        flags=[gssapi.RequirementFlag.integrity],
    )
    return context, context.step()


@contextmanager
def session(node, context, token):
    """Yield a connection that has logged in, or raise AuthenticationError."""
    with Wire(node.port) as wire:
        wire.ask(m.SaslHandshakeRequest(mechanism="GSSAPI"), 1)
        offer = wire.ask(m.SaslAuthenticateRequest(auth_bytes=token), 1)
        if offer.error_code:
            raise AuthenticationError(offer.error_message)
        wire.ask(m.SaslAuthenticateRequest(auth_bytes=context.wrap(b"\1\0\0\0", False).message), 1)
        yield wire


def is_super_user(node, realm, user):
    with suppress(AuthenticationError), session(node, *first_token(realm, user)) as wire:
        wire.send(m.ListPartitionReassignmentsRequest(), 0)
        response = wire.receive_or_none()  # Apache Kafka hangs up on a user without a short name
        return response is not None and response.error_code == 0
    return False


def use_keytab(node, realm, path):
    old = realm.login(kerberos.BROKER).keytab
    node.properties[MODULE_KEY] = node.properties[MODULE_KEY].replace(old, str(path))


def test_javas_realm_property_decides_whose_users_get_short_names(node, realm, tmp_path):
    with kerberos.trusted_realm(realm, tmp_path / "other") as other:
        conf = tmp_path / "krb5.conf"
        conf.write_text(
            realm.krb5_conf.read_text().replace(
                f"default_realm = {realm.name}", f"default_realm = {other.name}"
            )
        )
        # Java can ask a KDC of that property only on port 88.
        node.properties[MODULE_KEY] = node.properties[MODULE_KEY].replace(";", " isInitiator=false;")
        properties = {"conf": conf, "realm": realm.name, "kdc": "127.0.0.1"}
        start(node, *(f"-Djava.security.krb5.{name}={value}" for name, value in properties.items()))
        assert [is_super_user(node, one, "admin") for one in (realm, other)] == [True, False]
        assert b"is ignored" not in node.current_log()


@pytest.mark.parametrize("given", ["realm=BARNABAS.TEST", "kdc=127.0.0.1"])
def test_one_of_javas_two_properties_alone_stops_startup(node, given):
    with pytest.raises(AssertionError, match="neither"):
        start(node, f"-Djava.security.krb5.{given}")


def test_a_key_under_another_version_number_serves_only_its_own_service(node, realm, prefix, tmp_path):
    """The keytab is made from passwords, as for Active Directory, whose accounts are at a later version."""
    keytab, lines = tmp_path / "made.keytab", []
    for service in ("web", "kafka"):
        realm.login(f"{service}/localhost")
        for _ in range(2):
            realm.administer("cpw", "-pw", f"of-{service}", f"{service}/localhost")
        for cipher in ("aes256-cts-hmac-sha1-96", "aes128-cts-hmac-sha1-96"):
            lines += [f"addent -password -p {service}/localhost -k 1 -e {cipher}", f"of-{service}"]
    try:
        script = "\n".join([*lines, f"wkt {keytab}", "quit\n"])
        subprocess.run([prefix / "bin/ktutil"], input=script, text=True, capture_output=True, check=True)
        use_keytab(node, realm, keytab)
        start(node)
        assert is_super_user(node, realm, "admin")
        with pytest.raises(AuthenticationError), session(node, *first_token(realm, "admin", "web")):
            pass
    finally:
        realm.administer("ktadd", "-k", realm.login(kerberos.BROKER).keytab, kerberos.BROKER)


def test_a_keytab_whose_host_differs_in_letter_case_serves(node, realm, tmp_path):
    keys = Path(realm.login(kerberos.BROKER).keytab).read_bytes()
    (tmp_path / "upper.keytab").write_bytes(keys.replace(b"localhost", b"LOCALHOST"))
    use_keytab(node, realm, tmp_path / "upper.keytab")
    start(node)
    assert is_super_user(node, realm, "admin")


def test_an_indented_krb5_conf_serves(node, realm, tmp_path):
    (tmp_path / "krb5.conf").write_text(textwrap.indent(realm.krb5_conf.read_text(), "    "))
    start(node, f"-Djava.security.krb5.conf={tmp_path}/krb5.conf")
    assert is_super_user(node, realm, "admin")


ONLY_OURS = pytest.mark.parametrize("node", [BARNABAS], indirect=True)


@ONLY_OURS
def test_a_warning_names_indentation_in_an_included_file(node, realm, tmp_path):
    (tmp_path / "included").write_text(textwrap.indent(realm.krb5_conf.read_text(), "    "))
    (tmp_path / "krb5.conf").write_text(f"include {tmp_path}/included\n")
    start(node, f"-Djava.security.krb5.conf={tmp_path}/krb5.conf")
    assert b"remove that file's indentation" in node.current_log()


@ONLY_OURS
def test_a_broken_krb5_conf_is_not_blamed_on_the_keytab(node, realm, tmp_path):
    (tmp_path / "krb5.conf").write_text(f"{realm.krb5_conf.read_text()}includedir {tmp_path}/absent\n")
    with pytest.raises(AssertionError, match=r"cannot resolve the principal \S+ with krb5\.conf"):
        start(node, f"-Djava.security.krb5.conf={tmp_path}/krb5.conf")


@ONLY_OURS
def test_java_properties_that_change_nothing_let_it_serve(node, realm, tmp_path):
    start(
        node,
        "-Djava.security.krb5.realm= -Djava.security.krb5.kdc=",
        f"-Dsun.security.krb5.principal={realm.login(kerberos.BROKER).principal}",
        f"-Djava.security.properties={tmp_path}/absent",
    )
    assert is_super_user(node, realm, "admin")
    assert node.current_log().count(b"absent does not exist") == 1
    assert b"is ignored: it configures Java" not in node.current_log()


def test_a_full_temporary_folder_stops_no_login_and_a_replay_is_still_refused(node, realm, tmp_path):
    if os.geteuid() or not shutil.which("unshare") or subprocess.call(["unshare", "--mount", "true"]):
        pytest.skip("it needs a mount namespace")
    (folder := tmp_path / "temporary").mkdir()
    script = f'mount -t tmpfs -o size=1m none {folder} && exec "$@"'
    node.prefix = ["unshare", "--mount", "sh", "-c", script, "sh"]
    start(node, f"-Djava.io.tmpdir={folder}", TMPDIR=str(folder))
    with pytest.raises(OSError, match="No space"):
        Path(f"/proc/{node.pid}/root{folder}/filler").write_bytes(bytes(2**21))
    for _ in range(30):  # each is stored at a random place of the cache
        context, token = first_token(realm, "admin")
        with session(node, context, token):
            pass
    with pytest.raises(AuthenticationError), session(node, context, token):
        pass
