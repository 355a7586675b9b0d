"""The machines of docs/guides/cluster.md, as folders and loopback ports of this one.

The guide's files and commands run as written, except that each address gets a reserved port, each path moves
into its machine's folder, and nothing changes the user. Kafka's scripts are wrappers around their Java
classes. `systemctl` starts a unit's ExecStart, or sends it SIGTERM.
"""

import os
import re
import shlex
import subprocess
import sys
import textwrap
from contextlib import ExitStack
from pathlib import Path

from harness.cluster import BARNABAS, KAFKA, TIMEOUT_S, Node
from harness.jvm import SIMPLE_LOGGER, java
from harness.kafka_tools import STORAGE
from harness.ports import HOST, reserved_port

PAGE = (Path(__file__).parents[2] / "docs/guides/cluster.md").read_text()
CONTROLLER_FILE, BROKER_FILE = "/etc/kafka/controller.properties", "/etc/kafka/broker.properties"

_TOOLS = {
    "kafka-storage.sh": STORAGE,
    "kafka-metadata-quorum.sh": "org.apache.kafka.tools.MetadataQuorumCommand",
    "kafka-features.sh": "org.apache.kafka.tools.FeatureCommand",
    "kafka-cluster.sh": "org.apache.kafka.tools.ClusterTool",
}


def blocks(heading, language="sh"):
    """Return the code blocks in this language between a heading and the next one."""
    section = re.search(rf"(?ms)^#+ {heading}\n(.*?)(?=^#|\Z)", PAGE)[1]
    return [textwrap.dedent(block) for block in re.findall(rf"(?s)```{language}\n(.*?) *```", section)]


def guide_file(path):
    """Return the content that the guide gives for the file at `path`."""
    return re.search(rf"(?s)`{re.escape(path)}`:\n\n```\w+\n(.*?)```", PAGE)[1]


def settings_of(text):
    return dict(line.split("=", 1) for line in text.splitlines())


class Service(Node):
    """A node that a command line starts. Each run has its own log."""

    def __init__(self, machine, kind, command):
        settings = machine.read(command.split()[-1])
        port = int(re.search(r":(\d+)", machine.localize(settings["listeners"]))[1])
        super().__init__(kind, int(settings["node.id"]), machine.root, HOST, port)
        self.data_dir = Path(machine.localize(settings["log.dirs"]))
        self._command = shlex.split(machine.localize(command))
        self._runs = 0

    def launch(self):
        assert self.process is None, "already running"
        self._runs += 1
        self.log_path = self.directory / f"{self.kind}-{self.node_id}-{self._runs}.log"
        environment = {name: value for name, value in os.environ.items() if name != "CLUSTER_ID"}
        with self.log_path.open("wb") as log:
            self.process = subprocess.Popen(
                self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment
            )


class Machine:
    """The host `kafka<number>`, at first with the guide's two files, adapted as the guide says.

    Attributes:
        units: the services that `systemctl` has started, by name.
    """

    def __init__(self, site, number):
        self.site, self.number = site, number
        self.root = site.root / f"kafka{number}"
        self.units = {}
        (self.root / "etc/kafka").mkdir(parents=True)
        for path in (CONTROLLER_FILE, BROKER_FILE):
            self.write(path, self.adapt(guide_file(path)))

    def adapt(self, text):
        """Return the settings in a text for kafka1, with this machine's host name and node id."""
        settings = settings_of(text)
        if "listeners" in settings:
            settings["listeners"] = settings["listeners"].replace("kafka1", f"kafka{self.number}")
        if "node.id" in settings:
            settings["node.id"] = str(int(settings["node.id"]) + self.number - 1)
        return settings

    def localize(self, text):
        text = re.sub(r"sudo (-u kafka )?| -o kafka", "", text)
        text = re.sub(r"(?<![\w/])/opt/\w+/bin|(?<![\w/])/(?:etc|var)(?=/)", self._moved_path, text)
        return re.sub(r"kafka\d:\d+", lambda address: self.site.address(address[0]), text)

    def _moved_path(self, path):
        return str(self.site.programs) if path[0].startswith("/opt") else f"{self.root}{path[0]}"

    def write(self, path, settings):
        """Write a properties file. Both arguments have the guide's names."""
        self.site.files[self.number, path] = settings
        text = "".join(f"{name}={value}\n" for name, value in settings.items())
        Path(self.localize(path)).write_text(self.localize(text))

    def read(self, path):
        return dict(self.site.files[self.number, path])

    def service(self, kind, command):
        """Return a node for a command line that ends with its properties file, without starting it."""
        node = Service(self, kind, command)
        self.site.services.append(node)
        return node

    def kafka(self, path):
        return self.service(KAFKA, f"/opt/kafka/bin/kafka-server-start.sh {path}")

    def unit(self, name):
        command = re.search(r"(?m)^ExecStart=(.*)", guide_file(f"/etc/systemd/system/{name}.service"))[1]
        return self.service(BARNABAS if name == "barnabas" else KAFKA, command)

    def run(self, block, **variables):
        """Run the commands of a shell block, which must all succeed, and return their output."""
        output = ""
        for command in re.split(r"(?<!\\)\n", block.strip()):
            if control := re.fullmatch(r"sudo systemctl (enable|disable) --now (\S+)", command):
                self._systemctl(*control.groups())
                continue
            done = subprocess.run(
                ["sh", "-uc", self.localize(command)],
                env=os.environ | self.site.variables | variables,
                capture_output=True,
                text=True,
                check=False,
                timeout=TIMEOUT_S,
            )
            assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
            output += done.stdout
        return output

    def _systemctl(self, verb, name):
        if verb == "enable":
            self.units[name] = self.unit(name)
            self.units[name].start()
        else:
            self.units.pop(name).stop()


class Site:
    """The guide's machines; a context manager that kills their services and checks Barnabas's logs.

    Attributes:
        variables: the shell variables that are set on every machine.
    """

    def __init__(self, root, barnabas=(sys.executable, "-m", "barnabas")):
        self.root, self.programs = root, root / "bin"
        self.variables, self.files, self.services = {}, {}, []
        self._addresses, self._ports = {}, ExitStack()
        self.programs.mkdir()
        self._install("barnabas", barnabas)
        # With `classes`, the JVMs write no shared class archive, which nothing here would publish.
        for script, main_class in _TOOLS.items():
            self._install(script, java(main_class, classes=self.programs))
        program, *arguments = java("kafka.Kafka", classes=self.programs)
        logging = f"{SIMPLE_LOGGER}.log.kafka.server.KafkaRaftServer=info"
        self._install("kafka-server-start.sh", [program, logging, *arguments])
        self.machines = [Machine(self, number) for number in (1, 2, 3)]

    def _install(self, name, command):
        (self.programs / name).write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        (self.programs / name).chmod(0o755)

    def address(self, name):
        """Return the loopback address for one of the guide's, such as kafka1:9093."""
        if name not in self._addresses:
            self._addresses[name] = f"{HOST}:{self._ports.enter_context(reserved_port())}"
        return self._addresses[name]

    def __enter__(self):
        return self

    def __exit__(self, _kind, error, _trace):
        for node in self.services:
            node.kill()
        self._ports.close()
        for path in sorted(self.root.glob("kafka*/*.log")):
            log = path.read_text(errors="replace")
            if error is not None:
                error.add_note(f"{path} ends:\n{log[-1500:]}")
            else:
                assert "Traceback (most recent" not in log, f"{path}: {log}"
