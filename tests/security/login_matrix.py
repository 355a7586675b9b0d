"""Runs the setups of `login_cases.py` on Apache Kafka or Barnabas, and records who logs in as whom.

Both brokers get the same properties, JAAS file and KAFKA_OPTS. The principal is taken from the request log.
`python -m tests.security.login_matrix` records Kafka's results.
"""

import json
import logging
import re
import ssl
import tempfile
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from barnabas.config.settings import load_settings
from barnabas.config.sources import SettingsError
from barnabas.handlers.request_log import LOGGER_NAME
from barnabas.protocol import messages as m
from barnabas.server.broker import Broker, StartError
from harness.jvm import SIMPLE_LOGGER
from harness.kafka import ApacheKafka
from harness.ports import free_ports
from harness.security import write_properties
from harness.waiting import wait_until
from harness.wire import ClosedError, Wire
from tests.security.login_cases import Cases

RECORDING = Path(__file__).with_suffix(".json")
REJECTED, NO_STARTUP = "rejected", "does not start"


@contextmanager
def prepared(directory):
    """Yield the cases and their setups, while an identity provider serves its keys over TLS."""
    cases = Cases(directory)

    class Provider(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response_only(200)
            self.send_header("Content-Length", str(len(cases.published_keys)))
            self.end_headers()
            self.wfile.write(cases.published_keys.encode())

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cases.server_store)
    with ThreadingHTTPServer(("127.0.0.1", 0), Provider) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield cases, cases.setups(f"https://localhost:{server.server_port}/keys")
        finally:
            server.shutdown()


def configure(cases, listeners):
    """Return the properties and Java options for setups, given by listener name."""
    properties, sections = {}, ""
    for name, setup in listeners.items():
        properties |= setup.shared | {
            f"listener.name.{name}.{key}": text for key, text in setup.settings.items()
        }
        sections += f"{name}.KafkaServer {{\n{setup.section}\n}};\n" * bool(setup.section)
    urls = [text for key, text in properties.items() if key.endswith("endpoint.url")]
    files = ["KafkaServer {};", sections] if sections else []  # the last option wins
    options = [
        *(f"-Djava.security.auth.login.config={cases.write(text)}" for text in files),
        f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={','.join(urls)}",
        *cases.java_options.split(),
    ]
    return {key: text.replace("\\", "\\\\") for key, text in properties.items()}, options


def try_logins(setup, port, read_log):
    """Return the principal of each login, or REJECTED."""
    found = {}
    for number, (name, credential) in enumerate(setup.logins.items()):
        client_id = f"login-{port}-{number}"
        try:
            is_served = log_in(setup, port, credential, client_id)
        except ClosedError, ConnectionError, ssl.SSLError:
            is_served = False
        found[name] = principal(client_id, read_log) if is_served else REJECTED
    return found


def log_in(setup, port, credential, client_id):
    context = None
    if setup.protocol == "SSL":
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if credential:
            context.load_cert_chain(credential)
    with Wire(port, tls=context) as wire:
        if context is None:
            wire.ask(m.SaslHandshakeRequest(mechanism=setup.settings["sasl.enabled.mechanisms"]), 1)
            response = wire.ask(m.SaslAuthenticateRequest(auth_bytes=credential.encode()), 1)
            if response.error_code or response.auth_bytes:
                return False
        wire.client_id = client_id
        wire.ask(m.ApiVersionsRequest(), 0)
        return True


def principal(client_id, read_log):
    def logged():
        return re.search(rf'"clientId":"{client_id}".*"principal":("(?:[^"\\]|\\.)*")', read_log())

    wait_until(logged, "the request log")
    return json.loads(logged()[1])


def run_barnabas(directory, cases, setup, caplog):
    """Return the results of one setup, or NO_STARTUP with the cause."""
    caplog.set_level(logging.DEBUG, LOGGER_NAME)
    properties, options = configure(cases, {"case": setup})
    properties |= {
        "log.dirs": str(directory / "data"),
        "listeners": "CASE://127.0.0.1:0",
        "listener.security.protocol.map": f"CASE:{setup.protocol},CONTROLLER:PLAINTEXT",
        "connection.failed.authentication.delay.ms": "1",
    }
    path = write_properties(directory / "server.properties", properties)
    try:
        broker = Broker(load_settings(files=[path], environ={"KAFKA_OPTS": " ".join(options)}))
        broker.start()
    except (SettingsError, StartError) as error:
        return f"{NO_STARTUP}: {error}"
    thread = threading.Thread(target=broker.run)
    thread.start()
    try:
        return try_logins(setup, broker.addresses[0].port, lambda: caplog.text)
    finally:
        broker.stop()
        thread.join()


class Kafka(ApacheKafka):
    """One process with a listener for each setup."""

    def __init__(self, directory, cases, setups):
        super().__init__(directory)
        self.port, self.controller_port, *self.ports = free_ports(2 + len(setups))
        listeners = {f"case{number or ''}": setup for number, setup in enumerate(setups)}
        self._overrides, self._options = configure(cases, listeners)
        ports = {"plaintext": self.port, "controller": self.controller_port}
        ports |= dict(zip(listeners, self.ports, strict=True))
        self._overrides |= {
            "listeners": ",".join(f"{name.upper()}://127.0.0.1:{port}" for name, port in ports.items()),
            "listener.security.protocol.map": ",".join(
                f"{name.upper()}:{listeners[name].protocol if name in listeners else 'PLAINTEXT'}"
                for name in ports
            ),
        }

    def command(self):
        java, *rest = super().command()
        logging = [
            f"{SIMPLE_LOGGER}.log.{LOGGER_NAME}=debug",
            "-Dfile.encoding=UTF-8",
            "-Dstderr.encoding=UTF-8",
        ]
        return [java, *logging, *self._options, *rest]


def run_kafka(directory, cases, setups):
    kafka = Kafka(directory, cases, setups.values())
    try:
        kafka.start()
    except AssertionError as error:
        if len(setups) > 1 or "exited with" not in str(error):
            raise
        return dict.fromkeys(setups, NO_STARTUP)
    try:
        wait_until(lambda: "Kafka Server started" in kafka.log_path.read_text(), "every listener")
        return {
            name: try_logins(setup, port, lambda: kafka.log_path.read_text(errors="replace"))
            for (name, setup), port in zip(setups.items(), kafka.ports, strict=True)
        }
    finally:
        kafka.kill()


def record(directory):
    with prepared(directory) as (cases, setups):
        apart = [{name: setup} for name, setup in setups.items() if setup.alone or setup.shared]
        together = {name: setup for name, setup in setups.items() if not (setup.alone or setup.shared)}
        found = {}
        for number, group in enumerate([together, *apart]):
            found |= run_kafka(directory / f"kafka-{number}", cases, group)
        return {name: found[name] for name in setups}


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        RECORDING.write_text(json.dumps(record(Path(scratch)), indent=1) + "\n")
