"""Failures of the active controller in a dynamic quorum of three Apache Kafka controllers.

Each fault takes a context manager that surrounds the instant of the failure, so that a reassignment or a
controlled shutdown is in progress at that instant. Every broker must follow the new active controller while
the old one is still away, and again when all three are back.
"""

import time
from contextlib import contextmanager
from itertools import count

from barnabas.base.uuids import uuid_from_text
from barnabas.metadata.metadata_log import TOPIC as METADATA_TOPIC
from barnabas.protocol import messages as m
from harness.cluster import QUORUM_BOOTSTRAP, eventually
from tests.cluster import requests
from tests.cluster.faults import TOPIC_RESOURCE, describe_quorum
from tests.cluster.history import ASSIGNMENT, TOPIC

KINDS = ("kill", "pause", "replace", "move")
MOMENTS = ("normal_operation", "reassignment", "controlled_shutdown")

STUCK_S = 60
"""A broker that cannot change the metadata for this long is stuck. It includes the election."""

CHANGED_TOPIC = "changed"


class QuorumFaults:
    """Injects faults into a running `Cluster` with `is_dynamic`.

    Attributes:
        follow_times_s: for each fault, from the election until every broker had made a change and seen it.
    """

    def __init__(self, cluster):
        self.cluster, self.follow_times_s = cluster, []
        self._values = count(10**12)  # as retention.ms, none of them expires a record
        self._leaving = None
        cluster.create_topic(CHANGED_TOPIC, [list(cluster.brokers)])

    def inject(self, kind, moment, broker):
        """Inject one of KINDS at one of MOMENTS, and return when the cluster has recovered.

        Args:
            broker: the one that gets a replica in a reassignment, or that shuts down.
        """
        voters = self._wait_for_full_quorum()
        (active,) = (node for node in self.cluster.controllers if node.node_id == voters.leader_id)
        getattr(self, kind)(active, getattr(self, moment)(broker))
        self._finish_shutdown()
        self._wait_for_full_quorum()
        self.assert_brokers_follow()
        eventually(lambda: self._reassigned_topics() == [], "the end of the reassignment", STUCK_S)

    def assert_brokers_follow(self):
        """Assert that every broker runs, gets a change through the controller, and has it in its metadata."""
        for node in self._staying():
            self._change_through(node)

    # Faults

    def kill(self, active, moment):
        with moment:
            active.kill()
        self._follow_election()
        active.start()

    def pause(self, active, moment):
        """Pause the controller until it is deposed. When it resumes, it still believes that it leads."""
        with moment:
            active.pause()
        self._follow_election()
        active.resume()

    def replace(self, active, moment):
        """Give the controller an empty disk, then remove the old voter and add the new one."""
        lost = _voter(active)
        with moment:
            active.wipe()
        self._follow_election()
        active.format_options = ["--no-initial-controllers"]
        active.launch()
        self._change_voters(m.RemoveRaftVoterRequest(**lost), is_added=False)
        active.wait_ready()
        listeners = [m.AddRaftVoterRequestListener(name="CONTROLLER", host=active.host, port=active.port)]
        addition = m.AddRaftVoterRequest(timeout_ms=10_000, listeners=listeners, **_voter(active))
        self._change_voters(addition, is_added=True)

    def move(self, active, moment):
        """Restart the controller at a new address, where it wins before any voter record has that address.

        Of the other two voters, one is paused and the other has a shorter log, so neither can be elected.
        """
        lagging, absent = (node for node in self.cluster.controllers if node is not active)
        lagging.pause()
        for _ in range(2):  # the first change may still be sent in response to a pending fetch
            self._change_through(self._staying()[0])
        with moment:
            absent.pause()
            active.kill()
        lagging.resume()
        self.cluster.move_controller(active)
        active.start()
        assert self._follow_election() is active
        absent.resume()
        for node in (*self.cluster.controllers, *self.cluster.brokers.values()):
            node.properties[QUORUM_BOOTSTRAP] = self.cluster.quorum_bootstrap  # read at its next startup

    # Moments

    @contextmanager
    def normal_operation(self, _broker):
        yield

    @contextmanager
    def reassignment(self, broker):
        """Take a checked partition from the broker and give it back. Paused, it cannot catch up too soon."""
        partition = broker.node_id % len(ASSIGNMENT)
        replicas = list(ASSIGNMENT[partition])
        others = [node_id for node_id in replicas if node_id != broker.node_id]
        self._reassign(partition, others)
        eventually(lambda: not (broker.data_dir / f"{TOPIC}-{partition}").exists(), "the replica's deletion")
        broker.pause()
        self._reassign(partition, replicas)
        assert self._reassigned_topics() == [TOPIC]
        yield
        broker.resume()

    @contextmanager
    def controlled_shutdown(self, broker):
        """Begin the broker's shutdown. It cannot end while another broker, paused, has not seen it."""
        slow, witness = (node for node in self.cluster.brokers.values() if node is not broker)
        self.cluster.wait_in_sync()
        slow.pause()
        self._leaving = broker
        broker.process.terminate()
        eventually(
            lambda: all(
                broker.node_id not in one.isr_nodes for one in self.cluster.partitions(TOPIC, witness)
            ),
            "the controlled shutdown to begin",
        )
        yield
        slow.resume()

    def _finish_shutdown(self):
        if (broker := self._leaving) is None:
            return
        status = broker.process.wait(STUCK_S)
        assert status == 0, f"exit status {status}:\n{broker.log_tail()}"
        assert b"stopping anyway" not in broker.current_log()
        broker.process = self._leaving = None
        broker.start()

    # Requests

    def _staying(self):
        """Return the brokers that must be serving, and assert that none of them has exited."""
        nodes = [node for node in self.cluster.live if node is not self._leaving]
        for node in nodes:
            assert node.process.poll() is None, f"broker {node.node_id} exited:\n{node.log_tail()}"
        return nodes

    def _change_through(self, node):
        value = str(next(self._values))
        change = requests.set_config(TOPIC_RESOURCE, CHANGED_TOPIC, "retention.ms", value)
        resource = m.DescribeConfigsRequestDescribeConfigsResource(
            resource_type=TOPIC_RESOURCE, resource_name=CHANGED_TOPIC, configuration_keys=["retention.ms"]
        )

        def is_accepted():
            self._staying()
            return not requests.result(node.ask(change)).error_code

        def is_visible():
            self._staying()
            return (
                node.ask(m.DescribeConfigsRequest(resources=[resource])).results[0].configs[0].value == value
            )

        eventually(is_accepted, f"a change through broker {node.node_id}", STUCK_S)
        eventually(is_visible, f"the change in the metadata of broker {node.node_id}", STUCK_S)

    def _follow_election(self):
        """Return the new active controller once the brokers follow it, and note how long that took."""
        self.assert_brokers_follow()
        followed_s = time.time()
        leader_id = eventually(self._describe_quorum, "the state of the quorum", STUCK_S).leader_id
        (leader,) = (node for node in self.cluster.controllers if node.node_id == leader_id)
        elected_s = (leader.data_dir / f"{METADATA_TOPIC}-0" / "quorum-state").stat().st_mtime
        self.follow_times_s.append(followed_s - elected_s)
        return leader

    def _describe_quorum(self):
        return describe_quorum(self._staying()[0])

    def _wait_for_full_quorum(self):
        """Wait until all controllers are voters and have the committed log, and return the quorum's state."""

        def find():
            if not (found := self._describe_quorum()):
                return None
            current = [one for one in found.current_voters if one.log_end_offset >= found.high_watermark > 0]
            return found if len(current) == len(self.cluster.controllers) else None

        return eventually(find, "three voters that have caught up")

    def _change_voters(self, request, *, is_added):
        """Send a change of the voters through a broker, as kafka-metadata-quorum does, until it shows."""

        def is_done():
            self._staying()[0].ask(request)  # a retry of a change that was made is refused
            if not (found := self._describe_quorum()):
                return False
            directories = {one.replica_directory_id for one in found.current_voters}
            return (request.voter_directory_id in directories) == is_added

        eventually(is_done, type(request).__name__, STUCK_S)

    def _reassign(self, partition, replicas):
        request = requests.reassign(TOPIC, partition, replicas)
        eventually(lambda: not requests.result(self._staying()[0].ask(request)).error_code, "a reassignment")

    def _reassigned_topics(self):
        response = self._staying()[0].ask(m.ListPartitionReassignmentsRequest())
        return None if response.error_code else [topic.name for topic in response.topics]


def _voter(node):
    """Return the request fields that identify a controller with its present disk."""
    lines = (node.data_dir / "meta.properties").read_text().splitlines()
    (directory_id,) = (line.partition("=")[2] for line in lines if line.startswith("directory.id="))
    return {
        "cluster_id": node.cluster_id,
        "voter_id": node.node_id,
        "voter_directory_id": uuid_from_text(directory_id),
    }
