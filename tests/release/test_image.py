"""The image that the Containerfile builds, run by buildah in a chroot. tests/machine runs it under Docker."""

import json
import os
import shlex
import shutil
import signal
import socket
import subprocess

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12

from harness import container_image
from harness.certificates import Certificates
from harness.namespaces import Namespaces
from tests.support import release

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(os.geteuid() != 0, reason="debootstrap needs root"),
]

FORWARDING_SIGTERM = """
exec 3<&0
INSIDE sh -c 'echo $$ >"$0" && exec barnabas "$@"' "$0/pid-$$" "$@" <&3 &
trap 'kill "$(cat "$0/pid-$$")"' TERM
wait $! || wait $!
"""
"""Passes SIGTERM on as a container engine does; buildah would send SIGKILL. $0 is a shared folder."""

OWN_PROCESSES = ["unshare", "--pid", "--fork", "--mount-proc"]
"""Hides the brokers of other tests from the health check."""

SERVICES = yaml.safe_load((release.ROOT / "tests/release/compose.yml").read_text())["services"]
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


@pytest.fixture(scope="module")
def builder(tmp_path_factory):
    release.need_debian_packages({"/usr/bin/buildah": "buildah", "/usr/sbin/debootstrap": "debootstrap"})
    storage = tmp_path_factory.mktemp("storage")
    yield container_image.Buildah(storage)
    shutil.rmtree(storage, ignore_errors=True)


@pytest.fixture(scope="module")
def buildah(builder):
    return builder.command


@pytest.fixture(scope="module")
def call(builder):
    return builder.call


@pytest.fixture(scope="module")
def image(builder):
    builder.build("EXTRAS=web,registry,pkcs12,kerberos,testing")
    return container_image.NAME


@pytest.fixture
def container(call, image):
    name = call("from", "--pull-never", image)
    yield name
    call("rm", name)


def test_the_smoke_suite_passes_in_the_image(buildah, call, container):
    assert call("run", container, "--", "id", "-u") == "10001"

    with release.public_folder() as shared:  # where the test brokers put the certificate that clients need
        shared.chmod(0o1777)
        options = [f"--volume={shared}:{shared}", f"--env=TMPDIR={shared}"]
        inside = shlex.join([*buildah, "run", *options, container, "--"])
        release.smoke("sh", "-c", FORWARDING_SIGTERM.replace("INSIDE", inside), shared)


def test_the_image_can_load_kerberos(call, container):
    program = "from barnabas.security.sasl import kerberos; print(kerberos.KerberosServer.__name__)"
    assert call("run", "--isolation=chroot", container, "--", "python", "-c", program) == "KerberosServer"


def test_the_entrypoint_runs_an_init_step_with_the_scripts_of_each_vendor(buildah, call, container, image):
    config = json.loads(call("inspect", "--type=image", image))["Docker"]["config"]
    entrypoint, check = shlex.join(config["Entrypoint"]), shlex.join(config["Healthcheck"]["Test"][1:])
    script = f"""
        server="--bootstrap-server 127.0.0.1:9092"
        nc -z 127.0.0.1 9092 || echo closed
        {check} || echo starting
        KAFKA_ADVERTISED_HOST_NAME=127.0.0.1 {entrypoint} {shlex.join(config["Cmd"])} >&2 &
        cub kafka-ready -b 127.0.0.1:9092 1 60
        nc -z 127.0.0.1 9092
        {check}
        /opt/kafka/bin/kafka-topics.sh $server --create --topic t
        echo sent | /opt/bitnami/kafka/bin/kafka-console-producer.sh $server --topic t
        /bin/kafka-console-consumer $server --topic t --from-beginning --max-messages 1
        {entrypoint} topics list -b 127.0.0.1
        kill $!; wait $!
    """
    with Namespaces() as network:
        network.add(1)
        run = [*network.prefix(1), *OWN_PROCESSES, *buildah, "run", container, "--", *config["Entrypoint"]]
        subprocess.run([*run, "bash", "-c", check], check=True)  # as in an init container
        output = subprocess.check_output([*run, "bash", "-ec", script], text=True)
    assert output.splitlines() == ["closed", "starting", "Created topic t.", "sent", "t"]


def write_mounts(folder, protocol):
    """Write what the services mount, and the settings of a client with and without credentials."""
    secrets = folder / "secrets"
    issued = Certificates(secrets)
    key = serialization.load_pem_private_key(issued.server.private_key_pem.bytes(), None)
    own = x509.load_pem_x509_certificate(issued.server.cert_chain_pems[0].bytes())
    authority = pkcs12.PKCS12Certificate(
        x509.load_pem_x509_certificate(issued.truststore.read_bytes()), b"ca"
    )
    encryption = serialization.BestAvailableEncryption(b"store-secret")
    (secrets / "kafka.keystore.jks").write_bytes(
        pkcs12.serialize_key_and_certificates(b"own", key, own, None, encryption)
    )
    (secrets / "kafka.truststore.jks").write_bytes(pkcs12.serialize_java_truststore([authority], encryption))
    (secrets / "password").write_text("store-secret\n")
    (secrets / "jaas.conf").write_text(f'KafkaServer {{ {PLAIN} user_app="app-secret"; }};')
    (secrets / "server.properties").write_text(
        "listeners=SASL_PLAINTEXT://:9092\nsasl.enabled.mechanisms=PLAIN\n"
        f'listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_app="app-secret";\n'
    )
    trust = "ssl.truststore.type=PEM\nssl.truststore.location=/test/secrets/authority.pem\n"
    login = f'sasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} username="app" password="app-secret";\n'
    if protocol == "SSL":
        login = "ssl.keystore.type=PEM\nssl.keystore.location=/test/secrets/client.pem\n"
    (folder / "known").write_text(
        "" if protocol == "PLAINTEXT" else f"security.protocol={protocol}\n{trust}{login}"
    )
    (folder / "anonymous").write_text(f"security.protocol=SSL\n{trust}" if "SSL" in protocol else "")
    (folder / "data").mkdir()
    (folder / "data/.gitkeep").touch()
    for path in (folder, folder / "data"):
        os.chown(path, 10001, 0)


@pytest.mark.parametrize("name", SERVICES)
def test_a_compose_service_for_another_image_works_unchanged(buildah, container, name, tmp_path):
    service = SERVICES[name]
    address, protocol = service["x-client"]["address"], service["x-client"].get("protocol", "PLAINTEXT")
    write_mounts(tmp_path, protocol)
    volumes = service.get("volumes", [])
    options = [f"--volume={tmp_path}/{volume}" for volume in volumes]
    options += [f"--env={key}={value}" for key, value in service.get("environment", {}).items()]
    with Namespaces() as network:
        host = network.add(1)
        (tmp_path / "hosts").write_text(f"127.0.0.1 localhost\n{host} kafka\n")
        run = [*network.prefix(1), *buildah, "run", "--hostname=kafka", f"--volume={tmp_path}:/test"]
        run += ["--no-hosts", f"--volume={tmp_path}/hosts:/etc/hosts"]

        def client(settings, script):
            variables = [
                f"--env=BARNABAS_BOOTSTRAP_SERVER={address}",
                f"--env=BARNABAS_COMMAND_CONFIG=/test/{settings}",
            ]
            command = [*run, *variables, container, "--", "sh", "-ec", script]
            return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)

        serve = [*run, *options, container, "--", "sh", "-c", "echo $$; exec barnabas serve"]
        with subprocess.Popen(serve, stdout=subprocess.PIPE, text=True) as broker:
            pid = int(broker.stdout.readline())
            assert any(line.startswith("ready in") for line in broker.stdout)
            try:
                socket.create_connection(
                    (host, int(address.partition(":")[2])), 30
                ).close()  # as a published port
                script = "barnabas topics create t; echo sent | barnabas produce t; "
                script += "barnabas consume t --from-beginning --exit-at-end"
                assert client("known", script).stdout == "created t\nsent\n"
                script = f"kafka-topics --bootstrap-server {address} --command-config /test/known --list; "
                script += f"echo again | kafka-console-producer --bootstrap-server {address} --topic t "
                script += "--producer.config /test/known; echo done"
                assert client("anonymous", script).stdout.split()[-2:] == ["t", "done"]
                subprocess.run(
                    [*run, *options, container, "--", "/opt/barnabas/libexec/healthcheck"], check=True
                )
                if protocol != "PLAINTEXT":
                    assert client("anonymous", "barnabas topics create u --timeout 3").returncode == 1
            finally:
                os.kill(pid, signal.SIGTERM)
    assert broker.returncode == 0
    if any(volume.startswith("./data") for volume in volumes):
        assert len(list(tmp_path.glob("data/**/t-0/*.log"))) == 1


@pytest.mark.parametrize(
    ("user", "mount"), [("10001", "/kafka"), ("4242:0", "/tmp/kafka-logs"), ("4242:4242", None)]
)
def test_any_user_gets_closed_data_in_a_volume_or_in_tmp(buildah, container, tmp_path, user, mount):
    os.chown(tmp_path, int(user.partition(":")[0]), 0)
    where = f"--volume={tmp_path}:{mount}" if mount else "--env=KAFKA_LOG_DIRS=/tmp/kraft-combined-logs"
    script = f"""
        umask 022
        barnabas serve --listen 127.0.0.1:9092 --topic t >&2 &
        barnabas wait -b 127.0.0.1:9092 --topic t >&2
        kill $!; wait $!
        find {mount or "/tmp/kraft-combined-logs"} -path '*/t-0/*.log' -printf %m
    """
    with Namespaces() as network:
        network.add(1)
        run = [*network.prefix(1), *buildah, "run", f"--user={user}", where, container, "--"]
        assert subprocess.check_output([*run, "sh", "-ec", script], text=True) == "640"
