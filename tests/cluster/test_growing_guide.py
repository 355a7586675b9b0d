"""The commands of docs/guides/growing.md and of a cluster's operation, on a secured node under load.

The blocks run as written, except that each machine is a folder and a loopback address of this one, nothing
changes the user, and `systemctl` and `ssh` are imitated.
"""

import json
import os
import random
import re
import shutil
import signal
import subprocess
import threading
import urllib.request
from base64 import b64encode
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer

from barnabas.config.java_properties import parse_properties
from harness.cluster import BARNABAS, KAFKA, TIMEOUT_S, Node, eventually
from harness.waiting import poll
from tests.cluster.guide_machines import Site, blocks
from tests.machine.system import guide_blocks

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.java, pytest.mark.timeout(1500)]

ROOT = Path(__file__).parents[2]
NODE = guide_blocks((ROOT / "docs/guides/single-node.md").read_text())
GROWING = guide_blocks((ROOT / "docs/guides/growing.md").read_text())
UNITS = {"barnabas": BARNABAS, "kafka-controller": KAFKA}
MORE_SETTINGS = """
log.retention.hours=-1
schema.registry.listener=127.0.0.1:8081
offsets.topic.num.partitions=4
"""


class Unit(Node):
    """The ExecStart of a unit in deploy/. Each run has its own log."""

    def __init__(self, machine, name):
        super().__init__(UNITS[name], machine.number, machine.root, machine.host, 0)
        command = re.search(r"(?m)^ExecStart=(.*)", (ROOT / f"deploy/{name}.service").read_text())[1]
        runs = len(list(machine.root.glob("*.log")))
        self.log_path = machine.root / f"{name}-{runs}.log"
        with self.log_path.open("wb") as log:
            self.process = subprocess.Popen(machine.localize(command).split(), stdout=log, stderr=log)


class Machine:
    def __init__(self, site, network, number):
        self.site, self.network, self.number = site, network, number
        self.root, self.host, self.units = site.root / f"kafka-{number}", f"{network}.{number}", {}
        for folder in ("etc/barnabas", "etc/systemd/system", "var/lib/barnabas"):
            (self.root / folder).mkdir(parents=True)
        self.config = self.root / "etc/barnabas/server.properties"

    def localize(self, text):
        text = re.sub(
            r"runuser -u barnabas -- | -[og] barnabas", "", text.replace("kafka.example.com", "kafka1")
        )
        text = re.sub(r"/opt/[\w/]+/bin", str(self.site.programs), text)
        text = re.sub(r"(?<![\w/])/(etc|var)/", rf"{self.root}/\1/", text)
        text = re.sub(r"0\.0\.0\.0|127\.0\.0\.1", self.host, text.replace("DNS:", "IP:"))
        return re.sub(r"\bkafka(\d)\b", rf"{self.network}.\1", text)

    def launch(self, script, **variables):
        path = f"{self.site.programs}:{os.environ['PATH']}"
        environment = {name: text for name, text in os.environ.items() if not name.startswith("BARNABAS")}
        return subprocess.Popen(
            ["sh", "-ec", self.localize(script)], cwd=ROOT, env=environment | {"PATH": path} | variables,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True,
        )  # fmt: skip

    def shell(self, script, status=0, **variables):
        with self.launch(script, **variables) as process:
            try:
                output = process.communicate(timeout=2 * TIMEOUT_S)[0]
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                raise
        assert process.returncode == status, f"{script}\n{output}"
        return output

    def run(self, block, **variables):
        """Run a block of a guide. The shell gets the parts between the imitated commands."""
        for at, part in enumerate(re.split(r"(?m)(?:^| && )(systemctl .*|tar .*)\n", block)):
            if at % 2 == 0:
                self.shell(part, **variables)
            elif part.startswith("tar"):
                self.copy_settings(self.site.hosts[int(re.search(r"ssh kafka(\d)", part)[1])])
            elif (name := part.split()[-1]) in UNITS:
                self.systemctl(part.split()[1], name)

    def admin(self, command, status=0):
        return self.shell(f". /etc/barnabas/admin.env\n{command}", status)

    def systemctl(self, verb, name):
        if verb in ("stop", "restart", "disable"):
            self.units.pop(name).stop()
        if verb in ("start", "restart", "enable"):
            self.units[name] = unit = Unit(self, name)
            self.site.services.append(unit)
            unit.wait_ready()

    def copy_settings(self, other):
        shutil.copytree(self.root / "etc/barnabas", other.root / "etc/barnabas", dirs_exist_ok=True)
        for path in other.root.glob("etc/barnabas/**/*.*"):
            text = path.read_text().replace(str(self.root), str(other.root))
            path.write_text(re.sub(rf"(?<=\.listener=){self.host}", other.host, text))

    def join_as_copy_of(self, other):
        """Start a further broker, whose file has lost the retention."""
        other.copy_settings(self)
        text = self.config.read_text().replace(f"//{other.host}:", f"//{self.host}:")
        text = text.replace("log.retention.hours=-1\n", "")
        self.config.write_text(text.replace(f"node.id={other.number}\n", f"node.id={self.number}\n"))
        self.systemctl("enable", "barnabas")

    def kill_when(self, script, is_under_way):
        """Run a script, and kill it in the middle."""
        with self.launch(script) as process:
            poll(lambda: process.poll() is not None or is_under_way(), bool, script, TIMEOUT_S, pause_s=0.001)
            assert process.poll() is None, process.stdout.read()
            os.killpg(process.pid, signal.SIGKILL)


class Load(ExitStack):
    """The application: a producer and a consumer of `orders`, with default settings but for idempotence."""

    def __init__(self, first):
        super().__init__()
        self.password = (first.root / "etc/barnabas/billing.password").read_text().strip()
        self.config = {
            "bootstrap.servers": first.localize("kafka1:9093"), "security.protocol": "SASL_SSL",
            "ssl.ca.location": first.localize("/etc/barnabas/cert.pem"), "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "billing", "sasl.password": self.password, "log_level": 0,
        }  # fmt: skip
        self.sent, self.errors, self.read, self._ending = 0, [], [], threading.Event()
        self._consumer = self.enter_context(
            closing(Consumer(self.config | {"group.id": "billing", "auto.offset.reset": "earliest"}))
        )
        self._consumer.subscribe(["orders"])
        self._thread = threading.Thread(target=self._run)
        self._thread.start()
        self.callback(self._thread.join)
        self.callback(self._ending.set)

    def _run(self):
        producer = Producer(self.config | {"enable.idempotence": True})
        while not self._ending.wait(0.02):
            value = b"%d %s" % (self.sent, bytes(500))
            producer.produce(
                "orders", value, key=value[:8], on_delivery=lambda e, _: e and self.errors.append(e)
            )
            self.sent += 1
            producer.poll(0)
            self._consume(0)
        self.errors += ["undelivered"] * producer.flush(TIMEOUT_S)

    def _consume(self, timeout_s):
        found = self._consumer.consume(1000, timeout_s)
        self.read += [
            (one.partition(), one.offset(), one.value().split()[0]) for one in found if not one.error()
        ]

    def finish(self):
        """Check that each record was stored once and has arrived. A rebalance may deliver an offset again."""
        self._ending.set()
        self._thread.join()
        assert not self.errors
        eventually(lambda: self._consume(0.2) or len(set(self.read)) > self.sent, "all records")
        expected = [b"first", *(b"%d" % number for number in range(self.sent))]
        assert sorted(value for *_, value in set(self.read)) == sorted(expected)


def registry(machine, path, schema=None):
    login = parse_properties((machine.root / "etc/barnabas/admin.properties").read_text())["sasl.jaas.config"]
    user_and_password = ":".join(re.findall('"(.*?)"', login)).encode()
    headers = {
        "Authorization": f"Basic {b64encode(user_and_password).decode()}",
        "Content-Type": "application/json",
    }
    body = schema and json.dumps({"schema": json.dumps(schema)}).encode()
    request = urllib.request.Request(f"http://{machine.host}:8081{path}", body, headers)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    return poll(lambda: json.load(opener.open(request, timeout=60)), bool, path, retry_on=OSError)


def assert_protected(machine, load):
    """The application's user may change nothing, and the broker keeps records for ever."""
    admin = (machine.root / "etc/barnabas/admin.properties").read_text()
    own = re.sub('username=.*"', f'username="billing" password="{load.password}"', admin)
    (machine.root / "etc/barnabas/billing.properties").write_text(own)
    address = f"-b {machine.host}:9093"
    as_billing = f"{address} --command-config /etc/barnabas/billing.properties"
    for command in (
        "barnabas topics delete orders",
        "echo stolen-password | barnabas users create admin",
    ):
        assert "AUTHORIZATION_FAILED" in machine.shell(f"{command} {as_billing}", 1)
    assert re.search(
        r"\bretention.ms +-1\b", machine.admin(f"barnabas configs describe topics orders --all {address}")
    )


def grow(first, others):
    plan, convert, start = GROWING["Convert the node"]
    before = sorted(first.root.glob("etc/**/*"))
    first.run(plan)
    assert sorted(first.root.glob("etc/**/*")) == before
    stop, command = convert.split("barnabas cluster", 1)
    first.run(stop)
    first.kill_when(f"barnabas cluster{command}", (first.root / "etc/barnabas/cluster").exists)
    first.run(f"barnabas cluster{command}")
    assert {path.stat().st_mode & 0o777 for path in first.root.glob("etc/barnabas/cluster/*")} == {0o600}
    first.run(start)
    for machine in others:
        machine.run(*GROWING["Start the other machines"], id=str(machine.number))
    assert "only one replica" in first.admin("barnabas cluster health", 3)
    slowly = ". /etc/barnabas/admin.env\nbarnabas cluster balance --replicas 3 --execute --at-once 1"
    first.kill_when(slowly, lambda: any(others[0].root.glob("var/lib/barnabas/__consumer_offsets-*")))
    first.run(*GROWING["Replicate the topics"])


def operate(machines):
    first, second, third, fourth, fifth = machines.values()
    environment = ". /etc/barnabas/admin.env\n"
    for machine in (second, third):
        shutil.copy(first.root / "etc/barnabas/admin.env", machine.root / "etc/barnabas/admin.env")
    for machine in (first, second, third):
        machine.run(environment + blocks("Restarting or upgrading")[0], id=str(machine.number))
    first.admin("barnabas cluster health --wait")

    fourth.join_as_copy_of(second)
    first.admin(*blocks("Adding a broker"))
    assert any(fourth.root.glob("var/lib/barnabas/orders-*"))

    for unit in third.units.values():
        unit.kill()
    poll(
        lambda: first.admin("barnabas cluster health || true"),
        lambda text: "3 is fenced" in text,
        "the fence",
    )
    first.admin("barnabas cluster health --without 101", 4)
    fifth.join_as_copy_of(second)
    (replace,) = blocks("Replacing a machine that is gone")
    first.kill_when(
        environment + replace.strip() + " --at-once 1", lambda: any(fifth.root.glob("var/lib/*/*-[0-9]"))
    )
    first.admin(replace)

    with first.launch(environment + blocks("Removing a broker")[0]) as removal:
        assert any("stop it now" in line for line in removal.stdout)
        fourth.systemctl("disable", "barnabas")
        assert removal.wait(TIMEOUT_S) == 0, removal.stdout.read()
    health = json.loads(first.admin("barnabas cluster health --output json", 3))
    assert [one["kind"] for one in health["reasons"]] == ["controller_down", "no_spare_controller"]


def test_a_secured_node_grows_and_is_operated_without_a_lost_record_or_protection(tmp_path):
    network = f"127.{random.randrange(1, 255)}.{random.randrange(255)}"
    with Site(tmp_path) as site:
        site.hosts = machines = {number: Machine(site, network, number) for number in range(1, 6)}
        first, second, third, _, fifth = machines.values()
        settings, administrator = NODE["Configure TLS and SCRAM"]
        first.run(settings)
        first.config.write_text(first.config.read_text() + first.localize(MORE_SETTINGS))
        for block in (administrator, *NODE["Start"]):
            first.run(block)
        old_id = registry(first, "/subjects/old/versions", "string")["id"]

        units, certificate = GROWING["Prepare the machines"]
        for machine in (first, second, third):
            machine.run(units)
        first.run(certificate)
        with Load(first) as load:
            eventually(lambda: load.read, "the first records")
            grow(first, [second, third])
            assert_protected(second, load)
            operate(machines)
            assert_protected(fifth, load)
            assert registry(second, f"/schemas/ids/{old_id}")["schema"] == '"string"'
            assert registry(fifth, "/subjects/new/versions", "long")["id"] > old_id
            load.finish()
