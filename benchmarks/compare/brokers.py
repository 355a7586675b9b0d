"""The harness's launchers, set up to run each broker as its users run it."""

import shutil
import subprocess
from pathlib import Path

from benchmarks.compare import slow_disk
from benchmarks.compare.host import ROOT
from harness import toolchain
from harness.broker import NO_SYNC, BarnabasBroker
from harness.certificates import Certificates
from harness.jvm import SIMPLE_LOGGER
from harness.kafka import ApacheKafka
from harness.ports import free_ports

PROMPT = {
    "group.initial.rebalance.delay.ms": "0",
    "log.initial.task.delay.ms": "500",
    "log.segment.delete.delay.ms": "100",
}
"""For both brokers: groups form at once, and deleted topics leave the disk before the next run."""
SETTINGS = PROMPT | NO_SYNC
"""Neither broker syncs, except for a topic that sets `flush.messages`."""
KAFKA_DEFAULTS = {
    "num.network.threads": "3",
    "num.io.threads": "8",
    "offsets.topic.num.partitions": "50",
    "log.cleaner.dedupe.buffer.size": "134217728",
}
"""Restores what the harness reduces for tests."""
JVM_FLAGS = (
    "-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15",
    "-XX:-UseDynamicNumberOfCompilerThreads",
    f"{SIMPLE_LOGGER}.defaultLogLevel=warn",
)  # fmt: skip
"""Those of kafka-server-start.sh. Idle compiler threads stay, so that their CPU time can be read."""
ISOLATED = ("env", "-u", "PYTHONPATH", "-u", "PYTHONDONTWRITEBYTECODE")
DESCRIBE = """
import platform, barnabas, barnabas.native as native
print(f"{barnabas.__version__}, installed by pip on Python {platform.python_version()}"
      f" ({platform.python_compiler()}), {native.fallback_notice or 'C extension in use'}", end="")
"""


def install(python: str, environment: Path, extras: str = "") -> str:
    """Install a clean copy of the checkout into a new virtual environment; return its description."""
    subprocess.run([*ISOLATED, python, "-m", "venv", environment], check=True)
    source = environment / "source"
    built = shutil.ignore_patterns("*.so", "*.egg-info", "__pycache__")
    shutil.copytree(ROOT / "src", source / "src", ignore=built)
    for file in filter(Path.is_file, ROOT.glob("[!.]*")):
        shutil.copy(file, source)
    installed = [*ISOLATED, environment / "bin" / "python"]
    options = ["--quiet", "--disable-pip-version-check", "--constraint", ROOT / "constraints.txt"]
    subprocess.run([*installed, "-m", "pip", "install", *options, f"{source}{extras}"], check=True)
    return subprocess.check_output([*installed, "-c", DESCRIBE], text=True)


def describe_kafka() -> str:
    (jar,) = toolchain.kafka_jars().glob("kafka-server-[0-9]*.jar")
    java = toolchain.java_version(toolchain.java_command()).splitlines()[0]
    return f"{jar.stem.removeprefix('kafka-server-')} on {java}, 1 GB heap, G1"


def tls_settings(broker: Broker) -> dict[str, str]:
    listeners = f"PLAINTEXT://{broker.bootstrap},SSL://127.0.0.1:{broker.tls_port}"
    return {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL",
        "ssl.keystore.type": "PEM",
        # Java reads only PKCS #8, and the generator does not verify the host name.
        "ssl.keystore.location": str(Certificates(broker.directory / "certificates").client_pkcs8),
    }


class Barnabas(BarnabasBroker):
    """A `shared` broker serves many workloads, so it also has a TLS listener and syncs that can be slowed."""

    name = "Barnabas"

    def __init__(
        self,
        environment: Path,
        directory: Path,
        settings: dict[str, str],
        *,
        shared: bool,
        common: dict[str, str] = SETTINGS,
    ) -> None:
        prefix = slow_disk.command_prefix(directory) if shared else []
        super().__init__(directory, program=[*prefix, *ISOLATED, str(environment / "bin" / "barnabas")])
        self.environment = environment
        self.port, self.tls_port = free_ports(2)
        plaintext = {"listeners": f"PLAINTEXT://{self.bootstrap}"}
        self._overrides = common | settings | (tls_settings(self) if shared else plaintext)

    def command(self) -> list[str]:
        return [word for word in super().command() if word not in ("--listen", self.bootstrap)]


class Kafka(ApacheKafka):
    name = "Apache Kafka"

    def __init__(
        self, directory: Path, settings: dict[str, str], *, shared: bool, common: dict[str, str] = SETTINGS
    ) -> None:
        super().__init__(directory, overrides=common | KAFKA_DEFAULTS | settings)
        self.port, self.controller_port, self.tls_port = free_ports(3)
        self._prefix = slow_disk.command_prefix(directory) if shared else []
        if shared:
            self._overrides |= tls_settings(self)
            self._overrides["listeners"] += f",CONTROLLER://127.0.0.1:{self.controller_port}"
            self._overrides["listener.security.protocol.map"] += ",CONTROLLER:PLAINTEXT"
        self.format()

    def command(self) -> list[str]:
        java = [toolchain.java_command(), *JVM_FLAGS, "-cp", toolchain.kafka_classpath()]
        return [*self._prefix, *java, "kafka.Kafka", str(self.properties_path)]


Broker = Barnabas | Kafka
