"""A Kafka Connect worker in distributed mode keeps its state in Barnabas and runs MirrorMaker 2."""

import json
import subprocess
from contextlib import contextmanager
from urllib.request import ProxyHandler, Request, build_opener

import pytest

from barnabas.testing import KafkaBroker
from harness import toolchain
from harness.ports import reserved_port
from harness.waiting import poll

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.java, pytest.mark.timeout(900)]

CONNECT_VERSION = "4.4.0"
BYTES = "org.apache.kafka.connect.converters.ByteArrayConverter"
WAIT_S = 240


def rest(port, path, body=None):
    """Call the worker's REST API, until it accepts the request."""
    data, method = (json.dumps(body).encode(), "PUT") if body else (None, "GET")
    request = Request(
        f"http://127.0.0.1:{port}{path}", data, {"Content-Type": "application/json"}, method=method
    )

    def call():
        with build_opener(ProxyHandler({})).open(request, timeout=WAIT_S) as response:
            return json.load(response)

    return poll(call, bool, f"{method} {path}", WAIT_S, retry_on=OSError, pause_s=0.2)


@contextmanager
def worker(directory, kafka, port):
    """Run a worker, and kill it at the end."""
    settings = {
        "bootstrap.servers": kafka.bootstrap_servers,
        "group.id": "connect",
        "listeners": f"http://127.0.0.1:{port}",
        "key.converter": BYTES,
        "value.converter": BYTES,
        "exactly.once.source.support": "enabled",
        "plugin.discovery": "service_load",
        "scheduled.rebalance.max.delay.ms": 0,
    }
    for kind in ("config", "offset", "status"):
        settings |= {f"{kind}.storage.topic": f"connect-{kind}", f"{kind}.storage.replication.factor": 1}
    properties = directory / "worker.properties"
    properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    jars = toolchain.release_jars(CONNECT_VERSION, "connect-runtime", "connect-mirror")
    command = [toolchain.java_command(), "-Xmx512m", *toolchain.JVM_FLAGS, "-cp", f"{jars}/*"]
    command += ["org.apache.kafka.connect.cli.ConnectDistributed", str(properties)]
    with (
        (directory / "worker.log").open("ab") as log,
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process,
    ):
        try:
            yield
        finally:
            process.kill()


def test_a_worker_mirrors_each_record_once_across_its_own_crash_and_a_broker_restart(tmp_path):
    values = [str(number).encode() for number in range(200)]
    with reserved_port() as port, KafkaBroker(topics=["orders"]) as source, KafkaBroker() as target:
        connector = {
            "connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector",
            "source.cluster.alias": "east",
            "source.cluster.bootstrap.servers": source.bootstrap_servers,
            "target.cluster.bootstrap.servers": target.bootstrap_servers,
            "topics": "orders",
            "replication.factor": 1,
            "offset-syncs.topic.replication.factor": 1,
        }
        source.produce("orders", *values[:100])
        with worker(tmp_path, target, port):
            rest(port, "/connectors/mirror/config", connector)
            target.wait_for_records("east.orders", 100, timeout=WAIT_S)
        source.produce("orders", *values[100:])
        target.restart()
        with worker(tmp_path, target, port):  # it finds the connector and its offsets in the broker
            copied = target.wait_for_records("east.orders", 200, timeout=WAIT_S)
            assert [one.value for one in copied] == values
            assert [task["state"] for task in rest(port, "/connectors/mirror/status")["tasks"]] == ["RUNNING"]
