"""A broker presents to other nodes only a certificate that it has accepted."""

from datetime import UTC, datetime

import pytest
from cryptography.hazmat.primitives import serialization

from barnabas.protocol import messages as m
from harness.batches import current_batch
from harness.certificates import NAMES, Certificates
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.wire import Wire

pytestmark = [pytest.mark.extended, pytest.mark.timeout(300)]
KEY_STORE = "listener.name.internal.ssl.keystore.location"
EXPIRED = {"not_before": datetime(2020, 1, 1, tzinfo=UTC), "not_after": datetime(2021, 1, 1, tzinfo=UTC)}


class Pair:
    """Two brokers that require each other's certificates. Broker 2 follows, and has its own key store."""

    def __init__(self, directory, controller=BARNABAS):
        self.directory, self.certificates = directory, Certificates(directory)
        protocol = "SSL" if controller == KAFKA else "PLAINTEXT"  # the embedded controller has no TLS
        settings = self.certificates.broker_overrides() | {
            "ssl.keystore.location": self.issue("shared.pem"),
            "ssl.client.auth": "required",
            "inter.broker.listener.name": "INTERNAL",
            "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,INTERNAL:SSL,CONTROLLER:{protocol}",
        }
        self.cluster = Cluster(directory, [BARNABAS] * 2, [controller], overrides=settings)
        self.leader, self.follower = self.cluster.brokers.values()
        for node in self.leader, self.follower:
            node.properties["listeners"] += f",INTERNAL://127.0.0.1:{self.cluster.reserve_port()}"
        self.follower.properties["ssl.keystore.location"] = self.issue("static.pem")

    def issue(self, name, **dates):
        issued = self.certificates.authority.issue_cert(*NAMES, **dates)
        key = serialization.load_pem_private_key(issued.private_key_pem.bytes(), None).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        (self.directory / name).write_bytes(key + issued.cert_chain_pems[0].bytes())
        return str(self.directory / name)

    def expire_static_key_store(self):
        """Put an expired certificate in the follower's key store, and change a config of the leader."""
        assert alter(self.follower, KEY_STORE, self.issue("static.pem", **EXPIRED))
        assert not alter(self.leader, "max.connections", "1000")
        eventually(lambda: "keeps its previous TLS" in self.follower.log_path.read_text(), "the refusal")

    def check_replication(self):
        """The follower opens its first connection to the leader for this topic."""
        self.cluster.create_topic("t", [(1, 2)])
        with Wire(self.leader.port) as wire:
            eventually(lambda: not wire.produce("t", current_batch(1, 10)).error_code, "an append", 30)
        eventually(lambda: self.follower.log_bytes("t", 0), "replication", 20)


def alter(node, name, value):
    config = m.IncrementalAlterConfigsRequestAlterableConfig(name=name, value=value)
    resource = m.IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=4, resource_name=str(node.node_id), configs=[config]
    )
    return node.ask(m.IncrementalAlterConfigsRequest(resources=[resource])).responses[0].error_code


def test_a_refused_certificate_is_not_presented_after_another_config_change(tmp_path):
    pair = Pair(tmp_path)
    with pair.cluster:
        pair.expire_static_key_store()
        pair.check_replication()


def test_peers_get_the_static_certificate_if_the_stored_one_has_expired(tmp_path):
    pair = Pair(tmp_path)
    with pair.cluster:
        assert not alter(pair.follower, KEY_STORE, pair.issue("stored.pem"))
        pair.follower.stop()
        pair.issue("stored.pem", **EXPIRED)
        pair.follower.start()
        assert "the static key store is used" in pair.follower.log_path.read_text()
        pair.check_replication()


def test_peers_get_an_accepted_certificate_without_a_restart(tmp_path):
    pair = Pair(tmp_path)
    pair.issue("static.pem", **EXPIRED)
    with pair.cluster:
        assert not alter(pair.follower, KEY_STORE, pair.issue("stored.pem"))
        eventually(lambda: "reloaded the key" in pair.follower.log_path.read_text(), "the rotation")
        pair.check_replication()


@pytest.mark.slow
@pytest.mark.java
def test_a_refused_certificate_is_not_presented_to_the_controller(tmp_path):
    pair = Pair(tmp_path, KAFKA)
    with pair.cluster:
        pair.expire_static_key_store()
        assert not alter(pair.follower, "max.connections", "1000"), "its first forwarded request"
