"""Barnabas replaces the brokers of a cluster that began on Apache Kafka 2.4, by docs/guides/migration.md.

The cluster takes minutes to build, so one test walks through its life. Whenever a broker changes hands,
every fact of `old_cluster/facts.py` must stay the same. Clients work between the moves, so Apache Kafka must
also agree with what Barnabas has written.
"""

import json
import time
from collections import Counter
from contextlib import closing
from functools import partial

import pytest

from barnabas.client.errors import ClientError
from barnabas.protocol import messages as m
from barnabas.security.sasl.client import Credentials
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.kafka_tools import DUMP_LOG, shared_tools
from harness.old_cluster import BRIDGE_RELEASE, OldCluster
from harness.security import PASSWORD, quota_request, user_request
from harness.waiting import poll
from tests.cluster import requests
from tests.cluster.old_cluster import facts, guide, history
from tests.cluster.old_cluster.clients import Clients

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.java, pytest.mark.timeout(1800)]

(CHECK,) = guide.blocks("Check every broker")
(FINDING,) = guide.blocks("Check every broker", "text")
(PURGE,) = guide.blocks("Purge old records")
START_CLEANER, STOP_CLEANER = guide.blocks("Rewrite old records of a compacted topic")
(REPLACE,) = guide.blocks("Replace a broker")
(GO_BACK,) = guide.blocks("Go back to Kafka")
(RAISE_SEGMENT_BYTES,) = guide.blocks("Before you upgrade to Kafka 4")

OLD_ON_BROKER_3 = {"accounts-0": 1, "old-between-0": 1, "old-first-0": 0}
"""Partition -> the format of its old messages."""
MIGRATE_FIRST = "to KRaft with Apache Kafka 3.9 first"
SETTLE_S = 30
NEW_TOPIC_CONFIGS = (
    "errors.deadletterqueue.group.enable",
    "max.decompressed.message.bytes",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
)
"""Apache Kafka 4.4 has them, and 3.9 does not."""


def is_known_difference(key, on_kafka, on_barnabas, release):
    """Whether Kafka of `release` and Barnabas, which follows 4.4, are known to describe a config differently.

    A value is (text, source), or None if the config is not listed. A broker hides the text of an unknown one.
    """
    kind, name = key[:2]
    if (kind, name) == ("broker config", "super.users"):
        return on_barnabas is None
    if release != BRIDGE_RELEASE:
        return False
    if kind in ("topic config", "topic default") and name in history.REMOVED_CONFIGS:
        return on_barnabas is None
    if kind == "topic default" and name in NEW_TOPIC_CONFIGS:
        return on_kafka is None
    if (kind, name) == ("topic default", "message.timestamp.after.max.ms"):
        return (on_kafka[0], on_barnabas[0]) == (str(2**63 - 1), "3600000")
    if (kind, name) == ("broker config", "share.coordinator.state.topic.num.partitions"):
        return (on_kafka[0], on_barnabas[0]) == (None, "3")
    return False


class Life:
    """The cluster, its clients, and the facts that the next move must keep."""

    def __init__(self, cluster, clients):
        self.cluster, self.clients = cluster, clients
        self.logins, self.facts, self.differences = {}, {}, []
        self._began_s = time.monotonic()

    @property
    def _controller_name(self):
        return f"Kafka {self.cluster.controller.release or 4}"

    def note(self, text):
        print(f"{time.monotonic() - self._began_s:4.0f} s  {text}")

    def gather(self):
        return facts.gather(self.cluster, self.clients, self.logins)

    def record_facts(self):
        """Wait until the facts have settled, and check them against what the clients were promised."""
        self.cluster.wait_in_sync()
        eventually(self._elect_preferred, "the preferred leaders")

        def twice():
            self.facts = self.gather()
            return self.facts == self.gather() and not self._broken_promises()

        poll(twice, bool, self._broken_promises, retry_on=ClientError)

    def _broken_promises(self):
        owed = {
            ("login", name, node.node_id): name != "intruder"
            for name in self.logins
            for node in self.cluster.live
        }
        found = {key: self.facts.get(key) for key in owed}
        for (topic, partition), records in self.clients.committed.items():
            key = "records", topic, partition, "read_committed"
            owed[key] = facts.latest_by_key(records) if topic in facts.COMPACTED else records
            found[key] = [record[:3] for record in self.facts[key]]
        for group, offsets in self.clients.offsets.items():
            for partition, offset in offsets.items():
                key = "group offset", group, *partition
                owed[key], found[key] = (0, offset), self.facts.get(key, ())[:2]
        return {key: (owed[key], found[key]) for key in owed if owed[key] != found[key]}

    def replace(self, nodes):
        """Replace these brokers. Clients also work while only the first one is Barnabas."""
        self.record_facts()
        self._move(nodes[0], REPLACE)
        self.clients.work(f"a mixed cluster under {self._controller_name}")
        self.record_facts()
        for node in nodes[1:]:
            self._move(node, REPLACE)

    def hand_back(self, nodes):
        self.record_facts()
        for node in nodes:
            self._move(node, GO_BACK)

    def _move(self, node, block):
        """Give a broker to the other program, let it lead its partitions, and compare the facts."""
        before = self.facts
        guide.run(node, block)
        self.cluster.wait_in_sync()
        eventually(self._elect_preferred, "the preferred leaders")
        describe = block.strip().splitlines()[-1]
        assert json.loads(guide.run(node, f"{describe} --output json"))["partitions"] == []
        different = {}

        def compare():
            self.facts = self.gather()
            different.clear()
            for key in before.keys() | self.facts.keys():
                old, new = before.get(key), self.facts.get(key)
                on_kafka, on_barnabas = (new, old) if node.kind == KAFKA else (old, new)
                is_own = key[-1] == node.node_id
                if old != new and not (
                    is_own and is_known_difference(key, on_kafka, on_barnabas, node.release)
                ):
                    different[key] = f"Kafka {on_kafka}, Barnabas {on_barnabas}"
            return not different

        # A coordinator loads, and a follower learns the high watermark, some time after an election.
        try:
            poll(compare, bool, "the same facts", SETTLE_S, retry_on=ClientError)
        except AssertionError:
            if not different:
                raise
        step = f"broker {node.node_id} to {node.kind}, under {self._controller_name}"
        self.differences += sorted(f"{step}: {key}: {text}" for key, text in different.items())
        known = sum(before.get(key) != self.facts.get(key) for key in before | self.facts) - len(different)
        self.note(
            f"{step}: {len(before | self.facts)} facts, {known} known differences, {len(different)} others"
        )

    def _elect_preferred(self):
        self.cluster.nodes[1].ask(m.ElectLeadersRequest(topic_partitions=None))
        partitions = [one for broker in self.cluster.live for one in self.cluster.partitions(node=broker)]
        return all(one.leader_id == one.replica_nodes[0] for one in partitions)

    def move_pinned_topic(self):
        """Reassign the topic that has the removed configs to the other broker."""
        replicas = [1] if self.cluster.partitions("pinned")[0].replica_nodes == [2] else [2]
        history.reassign_with_throttle(self.cluster, self.cluster.nodes[1], "pinned", replicas)

    def work(self, era):
        """Let clients and operators change every kind of fact through broker 1."""
        node, user = self.cluster.nodes[1], f"user-of-{era}"
        self.clients.work(era)
        assert node.ask(user_request(user, "SCRAM-SHA-512")).results[0].error_code == 0
        assert node.ask(quota_request({"user": user}, producer_byte_rate=7e6)).entries[0].error_code == 0
        history.add_acls(node, f"{user} allow read topic o*")
        history.set_config(
            node, facts.TOPIC_RESOURCE, "pinned", "retention.bytes", str(10**9 + len(self.logins))
        )
        self.move_pinned_topic()
        self.logins[user] = Credentials("SCRAM-SHA-512", user, PASSWORD)
        self.logins[f"token of {era}"] = history.create_token(node, self.logins[user])


def doctor(directory, *options):
    """Return the exit status and the findings that are no notes."""
    done = guide.barnabas("doctor", directory, "--output", "json", *options)
    lines = [json.loads(line) for line in done.out.splitlines()]
    return done.status, [one for one in lines if one["kind"] == "finding" and one["severity"] != "note"]


def assert_lists_old_formats(directory, expected, *options):
    status, findings = doctor(directory, *options)
    assert (status, {one["what"] for one in findings}) == (1, {"old-format"}), findings
    assert sorted(one["file"].split("/")[-2] for one in findings) == sorted(expected)
    for one in findings:
        assert f"message format {expected[one['file'].split('/')[-2]]}" in one["cause"]


def stored_bytes(directory):
    files = (path for path in directory.rglob("*") if path.is_file() and path.name != ".lock")
    return {path.relative_to(directory): path.read_bytes() for path in files}


def refusal(node, properties):
    """Return why Barnabas does not start on a stopped broker's directory, which it must leave as it is."""
    own, before = node.properties, stored_bytes(node.data_dir)
    node.kind, node.properties = BARNABAS, properties
    node.launch()
    reason = node.refusal()
    node.kind, node.properties = KAFKA, own
    assert stored_bytes(node.data_dir) == before
    return reason


def refuse_a_broker_that_was_never_migrated(cluster):
    node = cluster.nodes[1]
    node.stop()
    alone = {"process.roles": "broker,controller", "node.id": "1", "log.dirs": str(node.data_dir)}
    alone["listeners"] = f"PLAINTEXT://{node.bootstrap}"
    assert MIGRATE_FIRST in refusal(node, alone)
    cluster_id = node.meta_properties()["cluster.id"]
    with Cluster(cluster.directory / "unmigrated", [], [KAFKA], cluster_id=cluster_id) as other:
        voters = {"controller.quorum.voters": other.controllers[0].properties["controller.quorum.voters"]}
        joining = alone | cluster.quorum_settings | voters | {"process.roles": "broker"}
        assert MIGRATE_FIRST in refusal(node, joining)


def refuse_a_broker_that_is_being_migrated(cluster):
    node = cluster.nodes[1]
    node.stop()
    assert MIGRATE_FIRST in refusal(node, cluster.kraft_properties(node))


def build_history(life):
    cluster, clients = life.cluster, life.clients
    history.on_protocol_1_1(cluster, clients)
    cluster.raise_protocol()
    life.logins = history.on_protocol_2_4(cluster, clients)
    life.logins["intruder"] = Credentials("SCRAM-SHA-256", "alice", "a wrong password")
    refuse_a_broker_that_was_never_migrated(cluster)
    cluster.begin_migration()
    clients.work("the migration")
    refuse_a_broker_that_is_being_migrated(cluster)
    cluster.finish_migration()
    life.work("kafka-3.9")
    life.note("migrated to KRaft")


def keep_old_messages(life):
    """Broker 3 cannot move yet, and nothing that an operator may try with it loses a record."""
    node = life.cluster.nodes[3]
    node.stop()
    assert_lists_old_formats(node.data_dir, OLD_ON_BROKER_3)
    assert "holds message format" in refusal(node, node.properties)
    for partition, magic in OLD_ON_BROKER_3.items():
        (segment,) = node.data_dir.glob(f"{partition}/*.log")
        dumped = guide.barnabas("dump-log", segment)
        assert f"message format {magic}" in dumped.out + dumped.err
        assert "corrupt" not in dumped.out + dumped.err
    segments = {path: path.read_bytes() for path in node.data_dir.glob("*/*.log")}
    for mode in ("lossless", "drop-batches", "truncate"):
        assert doctor(node.data_dir, "--repair", mode)[0] == 1
        assert {path: path.read_bytes() for path in segments} == segments, mode
    node.start()


def purge_clicks(life):
    first, second = life.cluster.nodes[1], life.cluster.nodes[2]
    printed = guide.run(first, CHECK.splitlines()[-1], status=1)
    assert " ".join(FINDING.replace("/var/lib/kafka", str(first.data_dir)).split()) in " ".join(
        printed.split()
    )
    for node in (first, second):
        assert_lists_old_formats(node.data_dir, {"clicks-0": 1}, "--live")
    guide.run(first, PURGE)
    life.clients.purged("clicks", 0, 10)


def wait_until_checked(node):
    eventually(lambda: doctor(node.data_dir, "--live") == (0, []), f"broker {node.node_id} to pass doctor")
    assert "__cluster_metadata" not in guide.run(node, CHECK)


def registered_directories(cluster, node_id):
    """Return the log directories of a broker's last registration, as Apache Kafka decodes it."""
    files = ",".join(map(str, sorted(cluster.controller.data_dir.glob("__cluster_metadata-0/*.log"))))
    dumped = shared_tools().run(DUMP_LOG, "--cluster-metadata-decoder", "--files", files).out
    lines = [line for line in dumped.splitlines() if '"REGISTER_BROKER_RECORD"' in line]
    records = [json.loads(line.partition("payload: ")[2])["data"] for line in lines]
    return [one for one in records if one["brokerId"] == node_id][-1].get("logDirs", [])


def raise_metadata_version(life, nodes):
    cluster = life.cluster
    assert [registered_directories(cluster, node.node_id) for node in nodes] == [[], []]
    assert b"ASSIGN_REPLICAS_TO_DIRS" not in cluster.controller.current_log(), "a refused request"
    history.tool(".FeatureCommand", nodes[0], "upgrade", "--release-version", "3.9")
    for node in nodes:
        registered = eventually(partial(registered_directories, cluster, node.node_id), "the directories")
        assert registered == [node.meta_properties()["directory.id"]]


def serve_a_small_segment_size(life, nodes):
    history.create_topic(life.cluster, "metrics", [[1, 2]], {"segment.bytes": "100000"})
    life.clients.write("metrics", 0, "small segments")
    nodes[1].stop()
    nodes[1].start()
    for node in nodes:
        assert any(
            b"topic metrics" in line and b"segment.bytes" in line for line in node.current_log().splitlines()
        )


def under_the_3_9_controller(life):
    nodes = [life.cluster.nodes[1], life.cluster.nodes[2]]
    keep_old_messages(life)
    purge_clicks(life)
    for node in nodes:
        assert node.meta_properties()["version"] == "0"
        assert (node.data_dir / "__cluster_metadata-0").is_dir()
        wait_until_checked(node)
    life.replace(nodes)
    life.cluster.nodes[3].stop()  # or Kafka's tools may send their requests through it
    raise_metadata_version(life, nodes)
    serve_a_small_segment_size(life, nodes)
    life.move_pinned_topic()
    life.cluster.nodes[3].start()
    life.work("barnabas-3.9")
    life.hand_back(nodes)


def upgrade(life):
    cluster = life.cluster
    guide.run(cluster.nodes[1], RAISE_SEGMENT_BYTES)
    cluster.upgrade()
    history.tool(".FeatureCommand", cluster.nodes[1], "upgrade", "--release-version", "4.4")
    life.work("kafka-4")
    life.note("upgraded to Kafka 4")


def remove_old_messages_of_broker_3(life):
    node = life.cluster.nodes[3]
    assert_lists_old_formats(node.data_dir, OLD_ON_BROKER_3, "--live")
    for topic, offset in (("old-first", 5), ("old-between", 10)):
        assert requests.result(node.ask(requests.delete_records(topic, offset))).error_code == 0
        life.clients.purged(topic, 0, offset)
    guide.run(node, START_CLEANER)
    eventually(
        lambda: history.topic_configs(node, "accounts")["max.compaction.lag.ms"] == "1000", "the config"
    )
    life.clients.write("accounts", 0, "rolls the segment", count=1)
    wait_until_checked(node)
    guide.run(node, STOP_CLEANER)


def copy_partitions_that_had_old_messages(life):
    """Give each a new replica, which starts empty and will lead."""
    cluster = life.cluster
    assert b"log start offset" not in cluster.nodes[3].current_log()
    for partition in OLD_ON_BROKER_3:
        history.reassign_with_throttle(cluster, cluster.nodes[1], partition.removesuffix("-0"), [1, 3])


def under_the_4_4_controller(life):
    nodes = list(life.cluster.nodes.values())
    remove_old_messages_of_broker_3(life)
    for node in nodes:
        wait_until_checked(node)
    life.replace(nodes)
    copy_partitions_that_had_old_messages(life)
    life.work("barnabas-4")
    life.hand_back(nodes)
    life.work("the-end")
    life.clients.commit_open_transaction()
    life.record_facts()


def test_barnabas_replaces_the_brokers_of_a_cluster_that_began_on_zookeeper_and_hands_them_back(tmp_path):
    with OldCluster(tmp_path) as cluster, closing(Clients(cluster)) as clients:
        life = Life(cluster, clients)
        build_history(life)
        under_the_3_9_controller(life)
        upgrade(life)
        under_the_4_4_controller(life)
        print(dict(Counter(key[0] for key in life.facts)))
        assert not life.differences, "\n".join(life.differences)
        assert [node.meta_properties()["version"] for node in cluster.nodes.values()] == ["0"] * 3
