"""The image that the Containerfile builds, and the guide to one durable node on a fresh Debian.

It needs neither a container engine nor a registry: buildah runs in a chroot, and Debian with its own Python,
from debootstrap, stands in for the two python base images.
"""

import json
import os
import re
import shlex
import shutil
import signal
import socket
import ssl
import subprocess

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12

from harness import toolchain
from harness.certificates import Certificates
from harness.console import reserved_port
from harness.namespaces import Namespaces
from tests.support import release

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(os.geteuid() != 0, reason="debootstrap needs root"),
]

SLIM = "python3,python-is-python3,ca-certificates"
BASES = {"slim": SLIM, "full": f"{SLIM},python3-venv,python3-pip,python3-dev,gcc,libc6-dev,curl"}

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

SYSTEMCTL = """
unit() { sed -n "s/^$1=//p" /etc/systemd/system/$name.service; }
run_unit() {
  cd /; umask "$(unit UMask)"
  exec env -i PATH=/usr/local/bin:/usr/bin setpriv --reuid "$(unit User)" --regid "$(unit User)" \\
    --init-groups --no-new-privs $(unit ExecStart)
}
systemctl() {
  name=${!#}
  case $1/$name in
    enable/barnabas|start/barnabas) run_unit & echo $! > /run/broker ;;
    start/barnabas-backup) (run_unit) ;;
    stop/barnabas)
      kill "$(cat /run/broker)"
      while [ -n "$(tr -d '\\0' < "/proc/$(cat /run/broker)/cmdline")" ]; do sleep 0.1; done
      test -e /var/lib/barnabas/.kafka_cleanshutdown ;;
    restart/barnabas) systemctl stop barnabas; systemctl start barnabas ;;
  esac
}
export -f unit run_unit systemctl
trap 'systemctl stop barnabas' EXIT
"""
"""Runs a unit's command as the unit's user, from any shell."""


def debian(variant):
    """Return the folder of a minimal Debian, made once."""
    folder = toolchain.cache_dir() / f"debian-bookworm-{BASES[variant].replace(',', '_')}"
    if not folder.exists():
        partial = f"{folder}.{os.getpid()}"
        options = ["--variant=minbase", f"--include={BASES[variant]}"]
        subprocess.run(["debootstrap", *options, "bookworm", partial], stdout=subprocess.DEVNULL, check=True)
        os.rename(partial, folder)
    return folder


@pytest.fixture(scope="module")
def buildah(tmp_path_factory):
    """The command, with storage of its own."""
    release.need_debian_packages({"/usr/bin/buildah": "buildah", "/usr/sbin/debootstrap": "debootstrap"})
    storage = tmp_path_factory.mktemp("storage")
    options = ["--storage-driver=vfs", f"--root={storage}/root", f"--runroot={storage}/run"]
    yield ["env", "BUILDAH_ISOLATION=chroot", "buildah", *options]
    shutil.rmtree(storage, ignore_errors=True)


@pytest.fixture(scope="module")
def call(buildah):
    """Runs buildah, which has the two base images, and returns its output."""

    def call(*arguments):
        return subprocess.check_output([*buildah, *arguments], cwd=release.ROOT, text=True).strip()

    for variant, tag in (("full", "stand-in"), ("slim", "stand-in-slim")):
        base = call("from", "scratch")
        call("copy", "--quiet", base, debian(variant), "/")
        if variant == "full":  # pip trusts what this machine trusts
            call("copy", "--quiet", base, ssl.get_default_verify_paths().cafile, "/trusted.pem")
            call("config", "--env=PIP_CERT=/trusted.pem", base)
        call("config", "--env=PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", base)
        call("commit", "--quiet", "--rm", base, f"docker.io/library/python:{tag}")
    return call


@pytest.fixture(scope="module")
def image(call):
    arguments = ["--build-arg=PYTHON=stand-in", "--build-arg=EXTRAS=web,registry,pkcs12,testing"]
    call(
        "build", "--pull-never", "--file=Containerfile", "--format=docker", "--tag=barnabas", *arguments, "."
    )
    return "barnabas"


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


def test_the_commands_of_the_single_node_guide_work_on_a_fresh_machine(call):
    machine = call("from", "--pull-never", "docker.io/library/python:stand-in")
    for name in ("pyproject.toml", "setup.py", "constraints.txt", "README.md", "LICENSE", "src", "deploy"):
        call("copy", "--quiet", machine, name, f"/root/clone/{name}")
    page = (release.ROOT / "docs/guides/single-node.md").read_text()
    *blocks, rollback, restore = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    blocks += [
        ". /etc/barnabas/admin.env; echo 'after the backup' | barnabas produce orders",
        rollback + "barnabas consume orders --from-beginning --exit-at-end | grep -c 'after the backup'",
        "backup=$(echo /var/backups/barnabas/*Z)\n" + restore,
    ]
    script = "\n".join(["cd /root/clone", SYSTEMCTL, *(shlex.join(["bash", "-exc", one]) for one in blocks)])
    script = script.replace("kafka.example.com", "localhost").replace("0.0.0.0", "127.0.0.1")
    with reserved_port() as port, reserved_port() as metrics:
        script = script.replace(":9093", f":{port}").replace(":9308", f":{metrics}")
        output = call("run", machine, "--", "bash", "-exc", script)
    assert '"status":"ready"' in output
    assert output.count("listening on") == 5
    assert output.endswith("\nfirst order")
    assert "after the backup" not in output
