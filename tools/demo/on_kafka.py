"""The fetch experiments on Apache Kafka, as far as a client and the kernel can observe them."""

from collections.abc import Iterator
from pathlib import Path

from harness import toolchain
from harness.certificates import Certificates
from harness.kafka import ApacheKafka
from harness.ports import free_ports
from harness.process_counters import Strace, read_counters
from tools.demo import experiments
from tools.demo.experiments import MIB, Pace, Step
from tools.demo.timed_fetch import FetchClient, fetch_request


def run(directory: Path, pace: Pace) -> Iterator[Step]:
    toolchain.kafka_classpath()  # raises ToolchainMissingError before anything is started
    certificates = Certificates(directory / "certificates")
    port, tls_port, controller_port = free_ports(3)
    listeners = f"PLAINTEXT://127.0.0.1:{port},SSL://127.0.0.1:{tls_port}"
    overrides = certificates.broker_overrides() | {
        "listeners": f"{listeners},CONTROLLER://127.0.0.1:{controller_port}",
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
        "ssl.keystore.location": str(certificates.client_pkcs8),  # Kafka reads only PKCS #8 keys
    }
    broker = ApacheKafka(directory, overrides=overrides)
    broker.port, broker.controller_port = port, controller_port
    with broker, FetchClient(port, "plaintext") as plaintext:
        yield from experiments.long_poll(port, "e1", pace, lambda _: None)
        yield experiments.pipelined_request(port, "e1-behind", pace, mute=True)
        yield _parked(plaintext, broker.pid, pace)
        topic_id = experiments.fill(port, "e3")
        yield _large_read(plaintext, broker, topic_id)
        tls = certificates.client_context()
        tls.check_hostname = False  # that key's certificate is from our CA but names no host
        with FetchClient(tls_port, "TLS", tls) as encrypted:
            yield _large_read(encrypted, broker, topic_id)


def _parked(client: FetchClient, pid: int, pace: Pace) -> Step:
    request = fetch_request(client.create_topic("e2"), max_wait_ms=pace.parked_ms)
    before = read_counters(pid)
    client.send_fetch(request)
    experiments.expect(not client.is_readable(pace.parked_ms / 2000), "E2: Kafka did not wait")
    during = read_counters(pid).since(before)
    observed = f"{during.threads - before.threads} more threads, {during.cpu_s * 1000:.0f} ms of CPU"
    what = f"a fetch parked for {pace.parked_ms / 1000:g} s"
    return Step(experiment="E2", what=what, observed=observed, took_ms=client.receive_fetch().took_ms)


def _large_read(client: FetchClient, broker: ApacheKafka, topic_id: bytes) -> Step:
    request = fetch_request(topic_id, max_wait_ms=0, max_bytes=54 * MIB, partition_max_bytes=54 * MIB)
    response = client.timed_fetch(request)
    with Strace(broker.pid, broker.directory / "strace.txt") as strace:
        client.timed_fetch(request)
    observed = f"{response.record_count} records{experiments.trace_summary(strace)}"
    what = f"{len(response.records) / 1e6:.1f} MB over {client.client_id}"
    return Step(experiment="E3", what=what, observed=observed, took_ms=response.took_ms)
