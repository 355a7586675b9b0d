"""Real clients log in with every mechanism, Kafka's tools work, and Kafka takes over what they stored."""

import asyncio
import json
import re
import subprocess
import time
from contextlib import closing
from functools import partial
from pathlib import Path

import aiokafka
import confluent_kafka
import kafka
import pytest
from kafka.net.sasl.oauth import AbstractTokenProvider

from barnabas.base.errors import ErrorCode
from barnabas.security.sasl.client import Credentials
from harness import toolchain
from harness.batches import current_batch
from harness.kafka_tools import TOPICS, KafkaTools, shared_tools
from harness.security import (
    AUTHORIZER,
    MODULES,
    PASSWORD,
    add_acls,
    client_properties,
    jaas,
    log_in,
    sasl_listener,
    set_quota,
    user_request,
    write_properties,
)
from harness.wire import Wire, produce_request
from tests.security.permission_matrix import secured_kafka
from tests.security.secured import Secured

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]
INTEROP = Path(__file__).parents[1] / "interop"
KAFKAJS = """
const [broker, mechanism, password] = process.argv.slice(1)
const sasl = { mechanism, username: 'alice', password }
sasl.oauthBearerProvider = async () => ({ value: password })
const admin = new (require('kafkajs').Kafka)({ brokers: [broker], sasl, logLevel: 0 }).admin()
admin.connect().then(admin.listTopics).then(topics => console.log(...topics)).then(admin.disconnect)
"""


def librdkafka(bootstrap, mechanism, secret):
    settings = {
        "bootstrap.servers": bootstrap,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
    }
    if mechanism == "OAUTHBEARER":
        settings["oauth_cb"] = lambda _: (secret, time.time() + 600)
    else:
        settings |= {"sasl.username": "alice", "sasl.password": secret}
    producer = confluent_kafka.Producer(settings)
    producer.poll(0)
    return producer.list_topics(timeout=60).topics


def python_options(bootstrap, mechanism, secret):
    return {
        "bootstrap_servers": bootstrap,
        "security_protocol": "SASL_PLAINTEXT",
        "sasl_mechanism": mechanism,
        "sasl_plain_username": "alice",
        "sasl_plain_password": secret,
    }


def kafka_python(*login):
    class Tokens(AbstractTokenProvider):
        def token(self):
            return login[-1]

    with closing(
        kafka.KafkaAdminClient(**python_options(*login), sasl_oauth_token_provider=Tokens())
    ) as admin:
        return admin.list_topics()


def aio_kafka(*login):
    class Tokens(aiokafka.abc.AbstractTokenProvider):
        async def token(self):
            return login[-1]

    async def topics():
        async with aiokafka.AIOKafkaProducer(
            **python_options(*login), sasl_oauth_token_provider=Tokens()
        ) as producer:
            return (await producer.client.fetch_all_metadata()).topics()

    return asyncio.run(topics())


def franz_go(bootstrap, mechanism, secret):
    line = [toolchain.built_go(INTEROP / "go"), "franz-go", "login", bootstrap, mechanism, "alice", secret]
    return subprocess.check_output(line, text=True).split()


def kafkajs(*login):
    folder = toolchain.installed_node(INTEROP / "node", "kafkajs").parent
    return subprocess.check_output(["node", "-e", KAFKAJS, *login], cwd=folder, text=True).split()


@pytest.mark.quick(matching="(librdkafka|kafka_python|aio_kafka)-.*")
@pytest.mark.parametrize("mechanism", MODULES)
@pytest.mark.parametrize("client", [librdkafka, kafka_python, aio_kafka, franz_go, kafkajs])
def test_a_real_client_logs_in_with_each_sasl_mechanism(logins, client, mechanism):
    secret = logins.provider.token("alice") if mechanism == "OAUTHBEARER" else PASSWORD
    assert list(client(f"127.0.0.1:{logins.port}", mechanism, secret)) == ["hers"]


def run_tool(tools, port, name, line):
    said = tools.run(name, "--bootstrap-server", f"127.0.0.1:{port}", *line.split())
    assert said.status == 0, said
    return said.out


@pytest.mark.java
def test_java_logs_in_over_tls(logins, tmp_path, monkeypatch):
    monkeypatch.setenv(
        "JAVA_TOOL_OPTIONS", f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={logins.provider.url}"
    )
    tls = {
        "security.protocol": "SASL_SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": logins.certificates.truststore,
    }
    oauth = {
        "sasl.jaas.config": jaas("OAUTHBEARER", clientId="alice", clientSecret=PASSWORD),
        "sasl.login.callback.handler.class": MODULES["OAUTHBEARER"].replace("Module", "CallbackHandler"),
        "sasl.oauthbearer.token.endpoint.url": logins.provider.url,
    }
    with closing(KafkaTools()) as tools:
        for mechanism in MODULES:
            properties = (
                client_properties("alice", mechanism) | tls | (oauth if mechanism == "OAUTHBEARER" else {})
            )
            option = f"--command-config {write_properties(tmp_path / 'client', properties)}"
            assert run_tool(tools, logins.ports["SASL_SSL"], TOPICS, f"--list {option}").split() == ["hers"]
            assert "hers" in logins.cli(f"topics list {option}", "SASL_SSL")


def assert_enforced(port, user):
    with Wire(port) as wire:
        log_in(wire, Credentials("SCRAM-SHA-512", user, PASSWORD))
        assert wire.produce_values("b", [b"v"]) == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        response = wire.ask(produce_request("a", current_batch(1, 3000)), 9)
        assert response.responses[0].partition_responses[0].error_code != ErrorCode.TOPIC_AUTHORIZATION_FAILED
        assert response.throttle_time_ms > 0


@pytest.mark.java
def test_kafkas_acl_and_config_tools_manage_acls_scram_users_and_quotas(secured):
    acls, configs = (
        partial(run_tool, shared_tools(), secured.running.port, name)
        for name in (".AclCommand", ".ConfigCommand")
    )
    acls("--add --allow-principal User:carol --producer --topic a --resource-pattern-type prefixed")
    configs(f"--alter --user carol --add-config SCRAM-SHA-512=[password={PASSWORD}]")
    configs("--alter --user carol --add-config producer_byte_rate=10")
    assert_enforced(secured.port, "carol")
    assert "principal=User:carol, host=*, operation=WRITE" in acls(
        "--list --topic abc --resource-pattern-type match"
    )
    described = configs("--describe --entity-type users")
    assert "producer_byte_rate=10" in described
    assert "SCRAM-SHA-512=iterations=4096" in described
    acls("--remove --force --topic a --resource-pattern-type prefixed")
    for key in "SCRAM-SHA-512", "producer_byte_rate":
        configs(f"--alter --user carol --delete-config {key}")
    assert [json.loads(secured.cli(f"{what} list -o json")) for what in ("users", "acls", "quotas")] == [
        []
    ] * 3


@pytest.mark.slow
@pytest.mark.java
def test_a_throttled_java_producer_reauthenticates_and_delivers_all_records(tmp_path):
    with Secured(tmp_path, {"connections.max.reauth.ms": "3000"}) as broker:
        broker.admin.make_topic("a")
        set_quota(broker.admin, {"user": "admin"}, producer_byte_rate=200_000)
        config = write_properties(tmp_path / "client", client_properties("admin"))
        line = "--topic a --num-records 2000 --record-size 1000 --throughput -1 --print-metrics"
        line += f" --command-config {config}"
        output = run_tool(shared_tools(), broker.port, ".ProducerPerformance", line)
        metrics = dict(re.findall(r"producer-metrics:([\w-]+):.* (\S+)\n", output))
        assert broker.admin.end_offset("a") == 2000
        assert float(metrics["successful-reauthentication-total"]) >= 2
        assert float(metrics["produce-throttle-time-max"]) > 0


@pytest.mark.slow
@pytest.mark.java
def test_users_acls_and_quotas_survive_handing_the_directory_to_apache_kafka_and_back(tmp_path):
    def add(admin, user):
        admin.ask(user_request(user, "SCRAM-SHA-512"), 0)
        add_acls(admin, f"{user} allow write topic *", f"{user} deny write topic b*")
        set_quota(admin, {"user": user, "client-id": None}, producer_byte_rate=10)

    with Secured(tmp_path) as broker:
        broker.admin.make_topic("a")
        add(broker.admin, "ours")
        add(broker.admin, "gone")
        for line in (
            "users delete gone",
            "acls remove --user gone",
            "quotas delete --user gone --default-client-id",
        ):
            broker.cli(line)
    with (
        secured_kafka(tmp_path, AUTHORIZER | sasl_listener("SASL_PLAINTEXT")) as (plain, port),
        Wire(plain) as admin,
    ):
        assert_enforced(port, "ours")
        add(admin, "theirs")
    with Secured(tmp_path) as broker:
        assert_enforced(broker.port, "ours")
        assert_enforced(broker.port, "theirs")
