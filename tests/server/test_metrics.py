"""The metrics and health endpoints of a broker process, and its local socket."""

import contextlib
import http.client
import json
import os
import signal
import socket
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from prometheus_client.openmetrics.parser import text_string_to_metric_families as open_metrics
from prometheus_client.parser import text_string_to_metric_families

from barnabas import native
from barnabas.net.local_client import CommandError, NoBrokerError, ask, socket_path
from barnabas.protocol import messages
from barnabas.system import local_socket
from barnabas.system.file_calls import reachable
from harness.broker import BarnabasBroker
from harness.ports import free_ports
from harness.waiting import wait_until
from harness.wire import Wire
from tests.support.processes import child_pids, is_running

pytestmark = pytest.mark.xdist_group("metrics")

BROKER_LOGGER = 8
DEADLINE_S = 30


class Served:
    def __init__(self, broker: BarnabasBroker, port: int) -> None:
        self.broker = broker
        self.address = ("127.0.0.1", port)
        self.url = f"http://127.0.0.1:{port}"

    @property
    def child(self) -> int:
        """The process id of the metrics process; 0 while there is none."""
        return next(iter(child_pids(self.broker.pid)), 0)

    def get(self, path: str, accept: str = "") -> tuple[int, str]:
        request = urllib.request.Request(f"{self.url}{path}", headers={"Accept": accept} if accept else {})
        try:
            with urllib.request.urlopen(request, timeout=DEADLINE_S) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def samples(self) -> dict[tuple[str, ...], float]:
        """Return all samples by name and label values, in the order of the labels' names."""
        status, text = self.get("/metrics")
        assert status == 200, text
        return {
            (sample.name, *(sample.labels[name] for name in sorted(sample.labels))): sample.value
            for family in text_string_to_metric_families(text)
            for sample in family.samples
        }


@contextlib.contextmanager
def serving(directory: Path) -> Iterator[Served]:
    (port,) = free_ports(1)
    with BarnabasBroker(directory, overrides={"metrics.listener": f"127.0.0.1:{port}"}) as broker:
        yield Served(broker, port)


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Served]:
    with serving(tmp_path_factory.mktemp("metrics")) as found:
        yield found


@pytest.fixture
def asking(served: Served) -> Iterator[Wire]:
    with Wire(served.broker.port) as made:
        yield made


def set_logger(wire: Wire, name: str, level: str) -> None:
    config = messages.IncrementalAlterConfigsRequestAlterableConfig(name=name, value=level)
    resource = messages.IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=BROKER_LOGGER, resource_name="1", configs=[config]
    )
    response = wire.ask(messages.IncrementalAlterConfigsRequest(resources=[resource]), 1)
    assert response.responses[0].error_code == 0


def fetch(topic: str, max_wait_ms: int) -> messages.FetchRequest:
    asked = messages.FetchRequestFetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1000)
    return messages.FetchRequest(
        max_wait_ms=max_wait_ms,
        min_bytes=1,
        max_bytes=1000,
        topics=[messages.FetchRequestFetchTopic(topic=topic, partitions=[asked])],
    )


@pytest.mark.extended
def test_f32_the_parked_fetch_gauge_is_exact(served, asking):
    asking.make_topic("parked")
    purgatory = "kafka_server_delayedoperationpurgatory"
    waiting, size = (f"{purgatory}_numdelayedoperations", "Fetch"), (f"{purgatory}_purgatorysize", "Fetch")
    assert served.samples()[waiting] == 0
    parked = [Wire(served.broker.port) for _ in range(7)]
    for client in parked:
        client.send(fetch("parked", 600_000), 11)
    wait_until(lambda: served.samples()[waiting] == 7, "seven wait")
    assert served.samples()[size] == 7
    parked[0].close()
    wait_until(lambda: served.samples()[waiting] == 6, "six wait")
    assert served.samples()[size] == 6
    asking.produce_values("parked", [b"x"])
    wait_until(lambda: served.samples()[waiting] == 0, "nobody waits")
    for client in parked[1:]:
        assert client.receive().responses[0].partitions[0].high_watermark == 1
        client.close()
    told = served.samples()
    assert told[size] == 0
    assert told["barnabas_fetch_answers_total", "CASE_G_ENOUGH_BYTES"] == 6
    assert told["barnabas_delayed_operations_cancelled_total", "Fetch"] == 1


@pytest.mark.skipif(native.extension is None, reason="there is no fast path")
def test_requests_are_counted_as_fast_path_or_python_with_the_reason(served, asking):
    def counted(*labels):
        return sum(
            count
            for (name, *found), count in served.samples().items()
            if name == "barnabas_request_paths_total" and set(found) == set(labels)
        )

    asking.make_topic("paths")
    rows = [
        ("Produce", "python", "segment"),
        ("Produce", "fast", ""),
        ("Fetch", "fast", ""),
        ("Fetch", "python", "offset"),
    ]
    before = [counted(*row) for row in rows]
    for _ in range(3):
        asking.produce_values("paths", [b"x"])
    asking.fetch("paths", 0)
    asking.fetch("paths", 99)
    assert [counted(*row) - count for row, count in zip(rows, before, strict=True)] == [1, 2, 1, 1]


def test_produced_and_fetched_data_is_counted_by_topic(served, asking):
    asking.make_topic("counted")
    before = served.samples()
    assert asking.produce_values("counted", [b"one", b"two"]) == 0
    asking.ask(fetch("counted", 0), 11)
    told = served.samples()
    prefix = "kafka_server_brokertopicmetrics"
    assert told[f"{prefix}_messagesin_total", "counted"] == 2
    written = told[f"{prefix}_bytesin_total", "counted"]
    assert written == told["kafka_log_log_size", "0", "counted"] > 60
    assert told[f"{prefix}_bytesout_total", "counted"] == written
    assert told["kafka_log_log_logendoffset", "0", "counted"] == 2
    total = (f"{prefix}_messagesin_total",)
    assert told[total] == before[total] + 2
    asking.delete_topic("counted")
    after = served.samples()
    assert (f"{prefix}_messagesin_total", "counted") not in after
    assert after[total] == told[total]


def test_request_times_are_exported_by_api(served, asking):
    asking.make_topic("timed")
    asking.ask(fetch("timed", 300), 11)
    told = served.samples()
    prefix = "kafka_network_requestmetrics"
    assert told[f"{prefix}_requests_total", "Fetch", "11"] >= 1
    assert (
        told[f"{prefix}_requests_total", "FetchConsumer", "11"]
        == told[f"{prefix}_requests_total", "Fetch", "11"]
    )
    assert told[f"{prefix}_remotetimems_sum", "Fetch"] >= 290
    assert told[f"{prefix}_totaltimems_count", "Fetch"] == told[f"{prefix}_remotetimems_count", "Fetch"]
    assert told[f"{prefix}_totaltimems", "0.999", "Fetch"] >= told[f"{prefix}_localtimems", "0.50", "Fetch"]


def test_broker_state_controller_leader_connection_and_memory_gauges_are_exported(served, asking):
    told = served.samples()
    assert told["kafka_server_kafkaserver_brokerstate",] == 3
    assert told["kafka_controller_kafkacontroller_activecontrollercount",] == 1
    assert (
        told["kafka_server_replicamanager_leadercount",]
        == told["kafka_server_replicamanager_partitioncount",]
    )
    assert told["kafka_server_socket_server_metrics_connection_count", "PLAINTEXT", "0"] >= 1
    assert told["process_resident_memory_bytes",] > 1_000_000


@pytest.mark.parametrize("address", ["127.0.0.1", "0.0.0.0"])
def test_a_rebound_page_gets_no_names_and_prometheus_may_use_any_host(tmp_path, address):
    def status(host, headers, path="/metrics"):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            connection.request("GET", path, headers={"Host": f"{host}:{port}", **headers})
            return connection.getresponse().status

    (port,) = free_ports(1)
    browser = {"Accept-Language": "en"}
    prometheus = {"User-Agent": "Prometheus/3.5.0", "X-Prometheus-Scrape-Timeout-Seconds": "10"}
    overrides = {"metrics.listener": f"{address}:{port}", "console.allowed.hosts": "Ours.test"}
    with BarnabasBroker(tmp_path, overrides=overrides):
        for path in "/metrics", "/health/ready":
            assert status("rebound.test", browser, path) == 421
            assert status("rebound.test", browser | prometheus, path) == 421
        assert status("kafka", {}) == (421 if address == "127.0.0.1" else 200)
        assert status("kafka", {}, "/health") == 200
        for header in prometheus.items():
            assert status("host.docker.internal", dict([header])) == 200
        for host in "localhost", "127.0.0.1", "[::1]", "ours.test":
            assert status(host, browser) == 200


def test_open_metrics_format_is_served_on_request(served):
    status, text = served.get("/metrics", "application/openmetrics-text; version=1.0.0")
    assert status == 200
    assert text.endswith("# EOF\n")
    assert any(family.name == "kafka_log_log_size" for family in open_metrics(text))


def test_the_health_endpoints_report_a_running_broker_as_live_and_ready(served):
    assert served.get("/health") == (200, '{"status":"up"}')
    assert served.get("/health/live")[0] == 200
    status, text = served.get("/health/ready")
    assert (status, json.loads(text)["status"]) == (200, "ready")
    assert served.get("/nothing")[0] == 404


@pytest.mark.parametrize(
    "sent",
    [
        b"\x00" * 100,
        b"GET / HTTP/9\r\n\r\n",
        b"GET /metrics HTTP/1.1\r\nA: " + b"x" * 100_000,
        os.urandom(2_000),
    ],
    ids=["zeros", "version", "header", "random"],
)
def test_malformed_http_does_not_affect_other_clients(served, sent):
    with socket.create_connection(served.address, timeout=DEADLINE_S) as peer:
        with contextlib.suppress(OSError):
            peer.sendall(sent)
        assert served.get("/health")[0] == 200


@pytest.mark.parametrize(
    "sent", [b"\x7f\xff\xff\xff", b"\xff" * 64, b"\x00\x00\x00\x04nope", b"\x00\x01\x00\x01"]
)
def test_malformed_bytes_on_the_local_socket_do_not_affect_the_broker(served, sent):
    path = socket_path(str(served.broker.data_dir))
    with socket.socket(socket.AF_UNIX) as peer:
        local_socket.connect(peer, path, DEADLINE_S)
        peer.sendall(sent)
        assert peer.recv(100) == b"", "the connection is closed"
    assert ask(path, "health")["ready"]


@pytest.mark.extended
def test_the_local_socket_is_owner_only_and_removed_at_shutdown(tmp_path):
    with BarnabasBroker(tmp_path) as broker:
        path = socket_path(str(broker.data_dir))
        assert os.stat(path).st_mode & 0o777 == 0o600
        with pytest.raises(CommandError, match="there is no command"):
            ask(path, "nope")
        broker.kill()
        with pytest.raises(NoBrokerError, match="no broker runs"):
            ask(path, "health")
        broker.start()
        assert ask(path, "health")["ready"]
    assert not os.path.exists(path)
    with pytest.raises(NoBrokerError, match="no broker runs"):
        ask(path, "health")


@pytest.mark.skipif(sys.platform == "darwin", reason="a full backlog refuses the connection there")
def test_a_local_client_waits_while_the_sockets_backlog_is_full(served):
    path = socket_path(str(served.broker.data_dir))
    with contextlib.ExitStack() as crowd:
        with contextlib.suppress(BlockingIOError), reachable(path) as short:
            while True:
                peer = crowd.enter_context(socket.socket(socket.AF_UNIX))
                peer.setblocking(False)
                peer.connect(short)
        with pytest.raises(NoBrokerError, match="no response within"):
            ask(path, "health", timeout_s=0.1)
        with ThreadPoolExecutor(1) as other:
            asked = other.submit(ask, path, "health", timeout_s=DEADLINE_S)
            time.sleep(0.1)
            crowd.close()
            assert asked.result()["ready"]


@pytest.mark.extended
def test_the_local_socket_works_in_a_data_directory_with_a_long_path(tmp_path):
    deep = tmp_path / ("d" * 100) / "data"
    with BarnabasBroker(tmp_path / "broker", data_dir=deep) as broker:
        assert len(socket_path(str(broker.data_dir))) > 107
        assert ask(socket_path(str(broker.data_dir)), "health")["ready"]


@pytest.mark.extended
def test_the_metrics_process_is_restarted_and_exits_with_the_broker(tmp_path):
    with serving(tmp_path) as served:
        assert served.get("/health")[0] == 200
        first = served.child
        os.kill(first, signal.SIGKILL)
        wait_until(lambda: served.child not in (0, first), "another process")
        second = served.child
        assert served.get("/health")[0] == 200
        served.broker.kill()
        wait_until(lambda: not is_running(second), "its process is gone")
        served.broker.start()
        assert served.get("/health")[0] == 200
        third = served.child
        served.broker.stop()
        assert not is_running(third)


def test_the_metrics_process_has_its_own_process_group_so_ctrl_c_reaches_only_the_broker(served):
    assert served.get("/health")[0] == 200
    assert os.getpgid(served.child) != os.getpgid(served.broker.pid)


@pytest.mark.extended
def test_a_metrics_port_in_use_fails_startup_with_a_clear_error(tmp_path):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        with pytest.raises(AssertionError, match=f"cannot bind {address}: another process listens there"):
            BarnabasBroker(tmp_path, overrides={"metrics.listener": address}).start()


@pytest.mark.extended
def test_the_request_log_is_switched_on_and_off_like_any_logger(tmp_path):
    with BarnabasBroker(tmp_path) as broker, Wire(broker.port) as asking:
        for level, expected in (("DEBUG", True), ("INFO", False)):
            set_logger(asking, "kafka.request.logger", level)
            marked = messages.MetadataRequest(
                topics=[messages.MetadataRequestMetadataRequestTopic(name=level)]
            )
            asking.ask(marked, 4)
            asking.ask(marked, 4)
            assert (f'"name":"{level}"' in broker.log_path.read_text()) is expected
