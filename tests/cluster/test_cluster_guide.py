"""The files and commands of docs/guides/cluster.md, with Apache Kafka's controllers, brokers and tools."""

import re
from contextlib import closing
from typing import NamedTuple

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from barnabas.protocol import messages as m
from harness.broker import BarnabasBroker
from harness.cluster import TIMEOUT_S, eventually, start_together
from tests.cluster.guide_machines import BROKER_FILE, CONTROLLER_FILE, Machine, Site, blocks

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.java, pytest.mark.timeout(900)]

FIRST_CONTROLLER, START_BROKER, FORMAT_KAFKA_BROKER = blocks("First startup")
(LIST,) = blocks("Listing the controllers")
START_CONTROLLER, ADD_VOTER = blocks("Adding a controller")
REMOVE_VOTER, RETIRE_CONTROLLER = blocks("Removing a controller")
(MAKE_DYNAMIC,) = blocks("From a static quorum")
REMOVE_COMBINED_VOTER, START_ON_COMBINED_DIRECTORY = blocks("Combined nodes")
NEW_CONTROLLER_LINES, NEW_BROKER_LINES = blocks("Combined nodes", "properties")

BOOTSTRAP, VOTERS = "controller.quorum.bootstrap.servers", "controller.quorum.voters"
COMBINED_FILE = "/etc/kafka/server.properties"
PARTITIONS = 3


class Row(NamedTuple):
    directory_id: str
    lag: int
    status: str


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path) as site:
        site.variables["CLUSTER_ID"] = (
            site.machines[0].run("/opt/kafka/bin/kafka-storage.sh random-uuid").strip()
        )
        yield site


def listed(site, address="kafka1:9093"):
    """Return the rows that the guide's command lists, by node id. A voter's row hides an observer's."""
    rows = {}
    for line in site.machines[0].run(LIST.replace("kafka1:9093", address)).splitlines()[1:]:
        node_id, directory_id, _, lag, *_, status = line.split()
        rows.setdefault(int(node_id), Row(directory_id, int(lag), status))
    return rows


def voters(site, address="kafka1:9093"):
    return {node_id for node_id, row in listed(site, address).items() if row.status != "Observer"}


def row_variables(site, node_id, address="kafka1:9093"):
    return {"NODE_ID": str(node_id), "DIRECTORY_ID": listed(site, address)[node_id].directory_id}


def registered_controllers(machine):
    response = machine.units["kafka-controller"].ask(m.DescribeClusterRequest(endpoint_type=2))
    return {node.broker_id for node in response.brokers}


def wait_for_observer(site, node_id, address="kafka1:9093"):
    def has_caught_up():
        row = listed(site, address).get(node_id)
        return row is not None and (row.status, row.lag) == ("Observer", 0)

    eventually(has_caught_up, f"observer {node_id} without lag")


def add_controller(machine):
    machine.run(START_CONTROLLER)
    wait_for_observer(machine.site, machine.units["kafka-controller"].node_id)
    machine.run(ADD_VOTER)


def remove_controller(machine):
    variables = row_variables(machine.site, machine.units["kafka-controller"].node_id)
    machine.run(REMOVE_VOTER, **variables)
    machine.run(RETIRE_CONTROLLER, **variables)


def start_static_quorum(site, path, first_id):
    """Start a node on each machine from the file at `path`, but with controller.quorum.voters."""
    for machine in site.machines:
        settings = machine.read(path)
        addresses = enumerate(settings.pop(BOOTSTRAP).split(","), first_id)
        machine.write(path, settings | {VOTERS: ",".join(f"{n}@{address}" for n, address in addresses)})
        machine.run(f'/opt/kafka/bin/kafka-storage.sh format -t "$CLUSTER_ID" -c {path}')
    nodes = [machine.kafka(path) for machine in site.machines]
    start_together(nodes)
    return nodes


def make_dynamic(site, path, nodes):
    site.machines[0].run(MAKE_DYNAMIC)
    for machine, node in zip(site.machines, nodes, strict=True):
        settings = machine.read(path)
        addresses = re.sub(r"\d+@", "", settings.pop(VOTERS))
        machine.write(path, settings | {BOOTSTRAP: addresses})
        node.stop()
        node.start()


def start_kafka_broker(machine):
    machine.run(FORMAT_KAFKA_BROKER)
    broker = machine.kafka(BROKER_FILE)
    broker.start()
    return broker


def refusal(machine, settings):
    """Return why Barnabas does not start with these settings."""
    before = machine.read(BROKER_FILE)
    machine.write(BROKER_FILE, settings)
    broker = machine.unit("barnabas")
    broker.launch()
    reason = broker.refusal()
    machine.write(BROKER_FILE, before)
    return reason


def assert_voter_ids_are_refused(machine):
    for node_id in (101, 102, 103):
        settings = machine.read(BROKER_FILE) | {"node.id": str(node_id), "log.dirs": f"/var/lib/{node_id}"}
        assert f"duplicate node id: {node_id} is a controller" in refusal(machine, settings)


class Records:
    """Writes numbered records with acks=all, and checks that the cluster returns exactly those."""

    def __init__(self, site):
        servers = ",".join(site.address(f"kafka{number}:9092") for number in (1, 2, 3))
        self.config = {"bootstrap.servers": servers, "log_level": 0, "reconnect.backoff.max.ms": 500}
        self._written = {}

    def create_topic(self, broker, name):
        """Create a topic with the controllers' default replication factor, which must be 3."""
        topic = m.CreateTopicsRequestCreatableTopic(
            name=name, num_partitions=PARTITIONS, replication_factor=-1
        )
        (created,) = broker.ask(m.CreateTopicsRequest(topics=[topic], timeout_ms=30_000)).topics
        assert (created.error_code, created.replication_factor) == (0, 3), created
        self._written |= {(name, partition): [] for partition in range(PARTITIONS)}
        self.write()

    def write(self):
        producer, errors = Producer(self.config | {"enable.idempotence": True}), []
        for (topic, partition), values in self._written.items():
            for _ in range(100):
                values.append(b"%d" % len(values))
                producer.produce(
                    topic, values[-1], partition=partition, on_delivery=lambda error, _: errors.append(error)
                )
        assert producer.flush(TIMEOUT_S) == 0
        assert not any(errors), errors

    def check(self):
        read, ended = {key: [] for key in self._written}, set()
        with closing(Consumer(self.config | {"group.id": "check", "enable.partition.eof": True})) as consumer:
            consumer.assign([TopicPartition(*key, 0) for key in read])
            while ended != set(read):
                message = consumer.poll(TIMEOUT_S)
                assert message is not None, f"only {ended} were read to their end"
                key = message.topic(), message.partition()
                if message.error():
                    ended.add(key)
                else:
                    read[key].append(message.value())
        assert read == self._written


def wait_in_sync(brokers):
    def is_in_sync(broker):
        topics = broker.ask(m.MetadataRequest(topics=None)).topics
        return topics and all(len(one.isr_nodes) == 3 for topic in topics for one in topic.partitions)

    eventually(lambda: all(map(is_in_sync, brokers)), "three replicas in every ISR")


def test_both_kinds_of_broker_join_and_follow_while_controllers_are_added_and_removed(site):
    first, second, third = site.machines
    first.run(FIRST_CONTROLLER)
    add_controller(second)
    add_controller(third)
    assert voters(site) == {101, 102, 103}
    assert_voter_ids_are_refused(first)

    first.run(START_BROKER)
    second.run(START_BROKER)
    brokers = [first.units["barnabas"], second.units["barnabas"], start_kafka_broker(third)]
    for broker in brokers:
        wait_for_observer(site, broker.node_id)
    records = Records(site)
    records.create_topic(brokers[0], "before")

    fourth = Machine(site, 4)
    add_controller(fourth)
    assert voters(site) == {101, 102, 103, 104}
    remove_controller(third)
    assert voters(site) == {101, 102, 104}
    eventually(lambda: registered_controllers(first) == {101, 102, 104}, "the registration of 103 to go")

    # The controller that was formatted with --standalone loses its disk, and returns like any new one.
    variables = row_variables(site, 101)
    first.units.pop("kafka-controller").wipe()
    records.create_topic(brokers[1], "without-101")
    second.run(REMOVE_VOTER.replace("kafka1:9093", "kafka2:9093"), **variables)
    first.run(START_CONTROLLER)
    wait_for_observer(site, 101, "kafka2:9093")
    first.run(ADD_VOTER.replace("kafka1:9093", "kafka2:9093"))
    assert voters(site) == {101, 102, 104}

    for broker in brokers:
        records.create_topic(broker, f"through-{broker.node_id}")
    wait_in_sync(brokers)
    records.check()


def test_a_static_quorum_serves_barnabas_and_becomes_dynamic_under_it(site):
    first, second, third = site.machines
    controllers = start_static_quorum(site, CONTROLLER_FILE, 101)
    assert_voter_ids_are_refused(first)
    first.run(START_BROKER)
    second.run(START_BROKER)
    wait_for_observer(site, 1)
    wait_for_observer(site, 2)

    make_dynamic(site, CONTROLLER_FILE, controllers)
    brokers = [first.units["barnabas"], second.units["barnabas"], start_kafka_broker(third)]
    third.units["kafka-controller"] = controllers[2]
    remove_controller(third)
    assert voters(site) == {101, 102}

    records = Records(site)
    records.create_topic(brokers[0], "orders")
    wait_in_sync(brokers)
    records.check()


def as_broker(machine):
    """Return a combined node's settings, changed for Barnabas as the guide says."""
    settings = machine.read(COMBINED_FILE)
    settings["listeners"] = re.sub(r",CONTROLLER://[^,]*", "", settings["listeners"])
    return settings | machine.adapt(NEW_BROKER_LINES)


def test_a_cluster_of_combined_nodes_moves_with_its_records_and_offsets(site):
    for machine in site.machines:
        settings = machine.read(CONTROLLER_FILE) | machine.read(BROKER_FILE)
        settings["listeners"] += f",CONTROLLER://kafka{machine.number}:9093"
        own = {"process.roles": "broker,controller", "offsets.topic.num.partitions": "3"}
        machine.write(COMBINED_FILE, settings | own | {"log.dirs": "/var/lib/kafka"})
    brokers = start_static_quorum(site, COMBINED_FILE, 1)
    records = Records(site)
    records.create_topic(brokers[0], "orders")
    with closing(Consumer(records.config | {"group.id": "billing"})) as consumer:
        consumer.commit(offsets=[TopicPartition("orders", 0, 42)], asynchronous=False)

    make_dynamic(site, COMBINED_FILE, brokers)
    for machine in site.machines:
        machine.write(CONTROLLER_FILE, machine.read(CONTROLLER_FILE) | machine.adapt(NEW_CONTROLLER_LINES))
        add_controller(machine)
    assert voters(site) == {1, 2, 3, 101, 102, 103}

    wait_in_sync(brokers)
    for index, machine in enumerate(site.machines):
        brokers[index].stop()
        records.write()
        machine.write(BROKER_FILE, as_broker(machine))
        assert f"duplicate node id: {machine.number} is a controller" in refusal(machine, as_broker(machine))
        # A former voter's id is free even if its registration as a controller remains, as node 1's does.
        remove = REMOVE_COMBINED_VOTER if index else REMOVE_COMBINED_VOTER.replace(" --unregister", "")
        machine.run(remove, **row_variables(site, machine.number, "kafka1:9094"))
        machine.run(START_ON_COMBINED_DIRECTORY)
        brokers[index] = machine.units["barnabas"]
        wait_in_sync(brokers)
        wait_for_observer(site, machine.number, "kafka1:9094")

    assert voters(site, "kafka1:9094") == {101, 102, 103}
    assert registered_controllers(site.machines[0]) == {1, 101, 102, 103}
    records.create_topic(brokers[0], "after")
    records.check()
    with closing(Consumer(records.config | {"group.id": "billing"})) as consumer:
        assert consumer.committed([TopicPartition("orders", 0)], TIMEOUT_S)[0].offset == 42


def test_the_controller_of_a_converted_standalone_broker_accepts_another(site):
    first, second, _ = site.machines
    with BarnabasBroker(first.root) as alone:
        pass
    (first.root / "var/lib").mkdir(parents=True)
    alone.data_dir.rename(first.localize("/var/lib/barnabas"))
    options = "--controller-dir /var/lib/kafka-controller --controller-address kafka1:9093"
    printed = first.run(f"/opt/barnabas/bin/barnabas cluster convert /var/lib/barnabas {options}")
    first.run("sudo systemctl enable --now kafka-controller")
    first.run(START_BROKER)
    site.variables["CLUSTER_ID"] = first.units["barnabas"].ask(m.DescribeClusterRequest()).cluster_id
    assert site.variables["CLUSTER_ID"] in printed
    add_controller(second)
    assert voters(site) == {101, 102}
