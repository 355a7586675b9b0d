"""`mutual_tls` with real clients. tests/clients has those of the other languages."""

import asyncio
import ssl
import sys
from urllib.request import urlopen

import pytest
from aiokafka import AIOKafkaProducer
from confluent_kafka import Producer
from kafka import KafkaProducer

from barnabas.protocol import messages as m
from barnabas.testing import KafkaBroker, KafkaCluster
from harness.certificates import Certificates
from harness.waiting import wait_until
from harness.wire import ClosedError, Wire
from tests.support.user_commands import run


def is_served(port, context):
    try:
        with Wire(port, tls=context) as wire:
            return wire.ask(m.ApiVersionsRequest(), 0).error_code == 0
    except ssl.SSLError, ConnectionError, ClosedError:
        return False


@pytest.mark.extended
@pytest.mark.parametrize(
    ("kind", "options", "protocol"),
    [
        (KafkaBroker, {}, "SSL"),
        (KafkaBroker, {"users": {"ann": "secret"}}, "SASL_SSL"),
        (KafkaCluster, {}, "SSL"),
    ],
)
def test_three_python_clients_connect_and_one_without_a_certificate_is_refused(kind, options, protocol):
    async def with_aiokafka():
        async with AIOKafkaProducer(**kafka.aiokafka_config, acks="all") as producer:
            await producer.send_and_wait("a", b"1")

    with kind(topics="a", mutual_tls=True, **options) as kafka:
        config, errors = kafka.confluent_config, []
        assert config["security.protocol"] == protocol
        asyncio.run(with_aiokafka())
        kafka.restart()
        confluent, python = Producer(config), KafkaProducer(**kafka.kafka_python_config)
        confluent.produce("a", b"2")
        confluent.flush(60)
        python.send("a", b"3").get(60)
        python.close()
        del config["ssl.certificate.location"], config["ssl.key.location"]
        anonymous = Producer(config | {"error_cb": errors.append})
        anonymous.produce("a", b"refused")
        wait_until(lambda: anonymous.poll(0.05) >= 0 and "certificate required" in str(errors), "a refusal")
        assert [record.value for record in kafka.wait_for_records("a", 3)] == [b"1", b"2", b"3"]


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore:the container listener")
@pytest.mark.parametrize("security", ["SSL", "SASL_SSL"])
def test_every_listener_for_clients_needs_a_certificate_of_its_own_authority(security, tmp_path):
    with KafkaBroker(mutual_tls=True, security=security, container_listener="127.0.0.1") as kafka:
        node, authority = kafka.brokers[0], kafka.confluent_config["ssl.ca.location"]
        anonymous, foreign = (ssl.create_default_context(cafile=authority) for _ in range(2))
        Certificates(tmp_path).client.configure_cert(foreign)
        contexts = kafka.aiokafka_config["ssl_context"], anonymous, foreign
        for port in (node.port, node._service_port, node._container[1]):
            assert [is_served(port, context) for context in contexts] == [True, False, False]


@pytest.mark.extended
def test_the_schema_registry_works_beside_mutual_tls():
    with KafkaBroker(mutual_tls=True, schema_registry=True) as kafka:
        kafka.schemas.register("a-value", {"type": "string"})
        with urlopen(f"{kafka.schema_registry_url}/subjects") as response:
            assert b"a-value" in response.read()


@pytest.mark.parametrize(
    "options",
    [
        {"security": "PLAINTEXT"},
        {"security": "SASL_PLAINTEXT"},
        {"console": True},
        {"security": "SASL_SSL", "schema_registry": True},
    ],
)
def test_an_argument_that_cannot_work_with_mutual_tls_is_refused(options):
    with pytest.raises(ValueError, match="mutual_tls"):
        KafkaBroker(mutual_tls=True, **options)


@pytest.mark.extended
def test_run_gives_its_command_the_certificate():
    barnabas = [sys.executable, "-m", "barnabas"]
    script = 'cat "$KAFKA_SSL_CERTIFICATE_LOCATION" "$KAFKA_SSL_KEY_LOCATION" | grep BEGIN; "$@" topics list'
    done = run(*barnabas, "run", "--mutual-tls", "--topic", "orders", "sh", "-c", script, "sh", *barnabas)
    assert done.returncode == 0, done.stdout
    for text in ("BEGIN CERTIFICATE", "BEGIN PRIVATE KEY", "orders"):
        assert text in done.stdout
