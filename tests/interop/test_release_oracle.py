"""Checks `kafka_version` against the jars of every Apache Kafka release, and against running brokers."""

import subprocess

import pytest

from barnabas.client import configs
from barnabas.client.cluster import Cluster
from barnabas.handlers.routes import ROUTES
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import messages as m
from barnabas.protocol.releases import RELEASES, find_release
from barnabas.testing import KafkaBroker
from harness import toolchain
from harness.jvm import java
from harness.kafka import EarlierKafka
from harness.waiting import wait_until
from harness.wire import Wire
from tests.support.offered_apis import answer_to, offered, refusal

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.java, pytest.mark.timeout(900)]

PATCHES = "3.0.2 3.1.2 3.2.3 3.3.2 3.4.1 3.5.2 3.6.2 3.7.2 3.8.1 3.9.2 4.0.2 4.1.2 4.2.2 4.3.2 4.4.0"
VERSIONS = {version.rpartition(".")[0]: version for version in PATCHES.split()}


@pytest.mark.parametrize("name", RELEASES)
def test_the_table_has_what_the_jars_of_the_release_declare(name):
    jars = toolchain.release_jars(VERSIONS[name], "kafka-clients", "kafka-server-common")
    classes = toolchain.compiled_java(toolchain.TESTS / "interop" / "release_oracle")
    command = [
        toolchain.java_command(),
        *toolchain.JVM_FLAGS,
        "-cp",
        str(classes),
        "ReleaseOracle",
        str(jars),
    ]
    versions, features = {}, {}
    for line in subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines():
        _, kind, key, *rest = line.split()
        low, high, *default = map(int, rest)
        if kind == "api" and int(key) in ROUTES and high >= low:
            assert low <= ROUTES[int(key)].versions.start, "the table would need oldest versions"
            versions[int(key)] = high
        elif kind == "feature" and high:
            features[key] = (low, high, *default)
    release = find_release(name)
    assert (release.newest_versions, release.features) == (versions, features)


@pytest.fixture(scope="module", params=["3.6", "3.9", "4.1"])
def brokers(request, tmp_path_factory):
    """The ports of Apache Kafka in one release, and of Barnabas limited to it."""
    with (
        EarlierKafka(tmp_path_factory.mktemp("kafka"), VERSIONS[request.param]) as kafka,
        KafkaBroker(kafka_version=request.param) as ours,
    ):
        yield kafka.port, ours.brokers[0].port


def test_a_running_broker_offers_the_same_versions_and_features(brokers):
    (versions, supported, finalized), ours = map(offered, brokers)
    # Barnabas lacks the versions that Kafka 4.0 removed. Only a dynamic quorum has a kraft.version.
    shared = {
        key: range(max(found.start, ROUTES[key].advertised.start), found.stop)
        for key, found in versions.items()
        if key in ROUTES
    }
    ours[2].pop("kraft.version", None)
    assert ours == (shared, supported, finalized)


def test_every_request_beyond_the_limit_fails_as_on_a_running_broker(brokers):
    versions = offered(brokers[1])[0]
    beyond = [
        (route.request(), version)
        for key, route in ROUTES.items()
        for version in route.versions
        if version not in versions.get(key, ())
    ]
    theirs, ours = (
        {(type(request).__name__, version): answer_to(port, request, version) for request, version in beyond}
        for port in brokers
    )
    assert ours == theirs
    assert set(ours.values()) == {"closed", 35}


def test_the_same_kinds_of_groups_are_turned_off(brokers):
    requests = (
        (m.ConsumerGroupHeartbeatRequest(group_id="g"), 0),
        (m.ShareGroupHeartbeatRequest(group_id="g"), 1),
        (m.ShareFetchRequest(group_id="g", member_id="m"), 1),
        (m.StreamsGroupHeartbeatRequest(group_id="g"), 0),
    )
    theirs, ours = ([refusal(port, *one) for one in requests] for port in brokers)
    assert ours == theirs


def test_a_java_consumer_with_the_new_protocol_has_the_same_outcome(brokers):
    outcomes = []
    for port in brokers:
        with Wire(port) as wire:
            wire.make_topic("a")
            wait_until(lambda: wire.produce_values("a", [b"x"]) == 0, "the topic has a leader")
        options = f"--bootstrap-server 127.0.0.1:{port} --topic a --from-beginning --max-messages 1"
        options += " --timeout-ms 120000 --command-property group.protocol=consumer"
        command = java("org.apache.kafka.tools.consumer.ConsoleConsumer", *options.split())
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        outcomes.append(("x" in done.stdout.splitlines(), "UnsupportedVersionException" in done.stderr))
    assert outcomes in ([(True, False)] * 2, [(False, True)] * 2)


def test_the_same_dynamic_defaults_are_stored(brokers):
    stored = []
    for port in brokers:
        with Cluster([("127.0.0.1", port)]) as client:
            found = configs.describe(client, configs.Resource(kind=ConfigResourceType.BROKER, name=""))
        stored.append({one.name: one.value for one in found})
    assert stored[1] == stored[0]
