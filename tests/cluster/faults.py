"""Failures and operating mistakes for a cluster of real processes under a `Workload`.

Each fault returns when it is over and every node runs again. After a mistake a broker may continue, or exit
with a reason. Either way the operator then undoes the mistake, and the workload's checker decides.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from barnabas.replica.produce import OFFSETS_TOPIC
from barnabas.storage.checkpoints.checkpoint_file import (
    HIGH_WATERMARK_FILE,
    RECOVERY_POINT_FILE,
    read_offsets,
)
from barnabas.system.disk import OsDisk
from harness.batches import build_batch
from harness.cluster import BARNABAS, TIMEOUT_S, eventually, start_together
from tests.cluster import requests
from tests.cluster.history import PARTITIONS, TOPIC

RECREATED = "recreated"
STORE_URL = "remote.log.storage.url"
TOPIC_RESOURCE = 2


class Faults:
    """Injects faults. Each is a method that takes a victim broker and a duration.

    Attributes:
        refusals: the last log line of each broker that exited after a mistake.
        recoveries: the partitions that needed `barnabas cluster recover`.
    """

    def __init__(self, cluster, workload):
        self.cluster, self.workload, self.refusals = cluster, workload, []
        self.recoveries = []
        self._brokers = list(cluster.brokers.values())

    def inject(self, kind, victim, duration_s):
        getattr(self, kind)(self.cluster.brokers[victim], duration_s)

    # Failures

    def kill(self, victim, duration_s):
        victim.kill()
        if not _backup(victim).exists():
            _copy(victim.data_dir, _backup(victim))
        time.sleep(duration_s / 2)
        victim.start()

    def pause(self, victim, duration_s):
        victim.pause()
        time.sleep(duration_s)
        victim.resume()

    def wipe(self, victim, duration_s):
        self.cluster.wait_in_sync()  # two replicas that lose data are more than min.insync.replicas=2 covers
        victim.wipe()
        time.sleep(duration_s / 2)
        victim.start()

    def kill_controller(self, _victim, duration_s):
        active = eventually(self._active_controller, "an active controller")
        active.kill()
        time.sleep(duration_s / 2)
        active.start()

    def kill_all(self, _victim, _duration_s):
        _kill(*self._brokers, *self.cluster.controllers)
        start_together(self.cluster.controllers)
        start_together(self._brokers)

    def frozen_leader(self, victim, duration_s):
        """Pause the victim with unacknowledged batches until other brokers lead, then kill and restart it."""
        self.cluster.wait_in_sync()
        slow = self._brokers[victim.node_id % len(self._brokers)]
        slow.pause()
        time.sleep(0.7)
        victim.pause()
        slow.resume()
        self.cluster.wait_in_sync()
        time.sleep(2 + duration_s / 2)  # for a metadata refresh, and many more batches
        victim.kill()
        victim.start()

    def cut_brokers(self, victim, duration_s):
        self._cut(victim, self._brokers, duration_s)

    def cut_controllers(self, victim, duration_s):
        self._cut(victim, self.cluster.controllers, duration_s)

    def cut_all(self, victim, duration_s):
        self._cut(victim, self._brokers + self.cluster.controllers, duration_s)

    def _cut(self, victim, nodes, duration_s):
        with self.cluster.namespaces.cut(victim.node_id, [n.node_id for n in nodes if n is not victim]):
            time.sleep(duration_s)

    def _active_controller(self):
        found = describe_quorum(self.cluster.live[0])
        return found and next(
            (one for one in self.cluster.controllers if one.node_id == found.leader_id), None
        )

    # Lost records

    def power_loss(self, victim, _duration_s):
        """All nodes stop at once. Of each partition, one replica loses committed records that are not synced,
        one loses only uncommitted ones and one nothing, so that recovery can keep all that were acknowledged.
        """
        self.cluster.wait_in_sync()
        names = [(topic, number) for topic in (TOPIC, OFFSETS_TOPIC) for number in range(PARTITIONS)]
        eventually(
            lambda: all(_can_lose(self._brokers, (TOPIC, number)) for number in range(PARTITIONS)),
            "high watermark checkpoints above the recovery points",
        )
        self.cluster.wait_in_sync()
        for node in self._brokers:
            node.pause()
        _kill(*self._brokers, *self.cluster.controllers)
        for turn, name in enumerate(names, victim.node_id):
            if offsets := _can_lose(self._brokers, name):
                _cut_log(
                    self._brokers[(turn + 1) % 3], name, min(_log_end(one, name) for one in self._brokers)
                )
                _cut_log(self._brokers[turn % 3], name, offsets[len(offsets) // 2])
        start_together(self.cluster.controllers)
        start_together(self._brokers)
        self.recoveries += self._recover()

    def unclean_election(self, victim, _duration_s):
        """The victim is elected for a topic of its own although it lacks records, and crashes once."""
        self.cluster.wait_in_sync()
        others = [node for node in self._brokers if node is not victim]
        everybody = [node.node_id for node in (*others, victim)]
        topic_id = self._create(everybody)
        self._append(topic_id, b"kept", 100)
        self._wait_for_isr(everybody)
        victim.stop()
        self._append(topic_id, b"lost", 200, first_sequence=100)
        eventually(
            lambda: all(_checkpoint(node, HIGH_WATERMARK_FILE, (RECREATED, 0)) == 200 for node in others),
            "high watermark checkpoints",
        )
        _kill(*others)
        victim.start()
        partitions = [m.ElectLeadersRequestTopicPartitions(topic=RECREATED, partitions=[0])]

        def is_elected():
            victim.ask(m.ElectLeadersRequest(election_type=1, topic_partitions=partitions))
            return self.cluster.partitions(RECREATED)[0].leader_id == victim.node_id

        eventually(is_elected, "an unclean election")
        victim.kill()
        victim.start()
        start_together(others)
        self._wait_for_isr(everybody)
        assert [_log_end(node, (RECREATED, 0)) for node in self._brokers] == [100] * 3
        self._delete()

    def _recover(self):
        """Run `barnabas cluster recover --execute`, and return the partitions that it recovered."""
        command = [sys.executable, "-m", "barnabas", "cluster", "recover", "-b", self.cluster.bootstrap]
        command += ["--execute", "--wait", str(TIMEOUT_S)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return re.findall(r"(\S+): keeping the log", done.stderr)

    # Mistakes with a broker's directory

    def empty_mount(self, victim, _duration_s):
        victim.kill()
        self._start_on(victim, None)

    def empty_mount_after_kill_all(self, victim, _duration_s):
        _kill(*self._brokers)
        self._start_on(victim, None)

    def empty_mount_on_last_leader(self, victim, _duration_s):
        self._kill_last(victim)
        self._start_on(victim, None)

    def wrong_mount(self, victim, _duration_s):
        victim.kill()
        identity = f"version=1\ncluster.id=anothercluster0000000w\nnode.id={victim.node_id}\n"
        with _mounted(victim, None):
            (victim.data_dir / "meta.properties").write_text(identity)
            assert not self._starts(victim), "it joined with the directory of another cluster"
            assert (victim.data_dir / "meta.properties").read_text() == identity
        victim.start()

    def old_backup(self, victim, _duration_s):
        self._ensure_backup(victim)
        victim.kill()
        self._start_on(victim, _backup(victim))

    def old_backup_on_last_leader(self, victim, _duration_s):
        self._ensure_backup(victim)
        self._kill_last(victim)
        self._start_on(victim, _backup(victim))

    def old_snapshot(self, victim, _duration_s):
        """As `old_backup`, with a copy that was taken while the broker ran."""
        snapshot = victim.directory / "snapshot"
        copy_running([victim], "snapshot")
        self.workload.wait_for_progress()
        victim.kill()
        self._start_on(victim, snapshot)

    def swapped_directories(self, victim, _duration_s):
        other = next(node for node in self._brokers if node is not victim and node.kind == BARNABAS)
        _kill(victim, other)
        _swap(victim.data_dir, other.data_dir)
        for node in (victim, other):
            assert not self._starts(node), "it joined with the directory of another broker"
        _swap(victim.data_dir, other.data_dir)
        start_together([victim, other])

    def _ensure_backup(self, victim):
        if not _backup(victim).exists():
            self.kill(victim, 0)
            self.workload.wait_for_progress()

    def _kill_last(self, victim):
        """Kill all brokers, the victim once it is the only replica in sync."""
        self.cluster.wait_in_sync()
        _kill(*(node for node in self._brokers if node is not victim))
        self.cluster.wait_in_sync()
        victim.kill()

    def _start_on(self, victim, directory):
        """Start the victim on `directory` (None: an empty one), then on its own. Start stopped brokers."""
        others = [node for node in self._brokers if node is not victim and node.process is None]
        with _mounted(victim, directory):
            has_joined = self._starts(victim)
            start_together(others)
            if has_joined:
                self.cluster.wait_in_sync()
                victim.stop()
        victim.start()

    def _starts(self, node):
        node.launch()
        if node.wait_ready_or_exit():
            return True
        self.refusals.append(node.refusal())
        return False

    # Mistakes with the controllers

    def reset_controllers(self, _victim, _duration_s):
        """Run the controllers on empty disks with the same cluster id; every broker must refuse them."""
        self._run_controllers_on(None)

    def restored_controllers(self, _victim, duration_s):
        copy_running(self.cluster.controllers, "snapshot")
        change = requests.set_config(TOPIC_RESOURCE, TOPIC, "flush.ms", str(time.time_ns()))
        eventually(lambda: not requests.result(self.cluster.live[0].ask(change)).error_code, "a change")
        self.kill(self._brokers[0], duration_s)  # so leaders and epochs are newer than the backup as well
        self.cluster.wait_in_sync()
        self._run_controllers_on("snapshot")

    def _run_controllers_on(self, name):
        controllers = self.cluster.controllers
        _kill(*controllers)
        with ExitStack() as mounts:
            for node in controllers:
                mounts.enter_context(_mounted(node, name and node.directory / name))
            start_together(controllers)
            self.refusals += [node.refusal() for node in self._brokers]
            for node in self._brokers:
                assert not self._starts(node), "it joined controllers that have lost metadata"
            _kill(*controllers)
        start_together(controllers)
        start_together(self._brokers)

    # Other mistakes

    def wrong_bucket(self, victim, duration_s):
        self.workload.wait_until_tiered()
        right, wrong = victim.properties[STORE_URL], victim.directory / "wrong-store"
        wrong.mkdir(exist_ok=True)
        victim.stop()
        victim.properties[STORE_URL] = wrong.as_uri()
        if self._starts(victim):
            self.cluster.wait_in_sync(TOPIC)  # a tiered partition may need the store to catch up
            self.cluster.live[0].ask(m.ElectLeadersRequest(topic_partitions=None))
            self.workload.wait_for_progress()
            time.sleep(duration_s)
            victim.stop()
        assert not list(wrong.rglob("*.log")), "it uploaded to the wrong store"
        victim.properties[STORE_URL] = right
        victim.start()

    def recreated_topic(self, victim, _duration_s):
        """Recreate a topic while the victim is down with an empty log at offset 100; it must catch up."""
        cluster = self.cluster
        cluster.wait_in_sync()
        others = [node.node_id for node in self._brokers if node is not victim]
        everybody = [*others, victim.node_id]
        self._append(self._create(others), b"old", 100)
        self._insist(lambda: cluster.leader(RECREATED), requests.delete_records(RECREATED, 100))
        self._insist(lambda: cluster.live[0], requests.reassign(RECREATED, 0, everybody))
        self._wait_for_isr(everybody)
        victim.kill()
        self._delete()
        self._append(self._create(everybody), b"new", 200)
        expected = cluster.leader(RECREATED).log_bytes(RECREATED, 0)
        assert [(h.base_offset, h.next_offset) for _, h in iter_batches(expected)] == [(0, 100), (100, 200)]
        victim.start()
        self._wait_for_isr(everybody)
        assert {node.log_bytes(RECREATED, 0) for node in self._brokers} == {expected}
        self._delete()

    def _create(self, replicas):
        return self.cluster.create_topic(RECREATED, [replicas], min_insync_replicas="2")

    def _delete(self):
        topics = [m.DeleteTopicsRequestDeleteTopicState(name=RECREATED)]
        self.cluster.live[0].ask(m.DeleteTopicsRequest(topics=topics, timeout_ms=60_000))
        eventually(
            lambda: not any(self.cluster.partitions(RECREATED, node) for node in self.cluster.live),
            "the topic's deletion",
        )

    def _append(self, topic_id, value, end_sequence, first_sequence=0):
        """Append as one idempotent producer, so that retries are safe.

        A later call must continue the sequence, because a broker refuses other records under a used one.
        """
        for sequence in range(first_sequence, end_sequence, 100):
            batch = build_batch([value] * 100, producer_id=1 << 40, producer_epoch=0, base_sequence=sequence)
            self._insist(lambda: self.cluster.leader(RECREATED), requests.produce(topic_id, 0, batch))

    def _wait_for_isr(self, replicas):
        def is_complete(node):
            return [{*one.isr_nodes} for one in self.cluster.partitions(RECREATED, node)] == [{*replicas}]

        eventually(lambda: all(map(is_complete, self._brokers)), f"an ISR of {replicas}")

    @staticmethod
    def _insist(find_node, request):
        eventually(lambda: not requests.result(find_node().ask(request)).error_code, type(request).__name__)


def describe_quorum(broker):
    """Return the leader and the voters of the metadata log as a broker reports them, or None on an error."""
    topic = m.DescribeQuorumRequestTopicData(
        topic_name="__cluster_metadata", partitions=[m.DescribeQuorumRequestPartitionData()]
    )
    found = requests.result(broker.ask(m.DescribeQuorumRequest(topics=[topic])))
    return None if found.error_code else found


def _kill(*nodes):
    for node in nodes:
        node.kill()


def _checkpoint(node, file_name, name):
    return read_offsets(OsDisk(), str(node.data_dir / file_name)).get(name, 0)


def _last_segment(node, name):
    return max(node.data_dir.glob("{}-{}/*.log".format(*name)))


def _log_end(node, name):
    segment = _last_segment(node, name)
    ends = (header.next_offset for _, header in iter_batches(segment.read_bytes(), allow_partial_tail=True))
    return max(ends, default=int(segment.stem))


def _can_lose(nodes, name):
    """Return the offsets that no replica has synced, and that all know to be committed."""
    synced = max(
        max(_checkpoint(node, RECOVERY_POINT_FILE, name), int(_last_segment(node, name).stem))
        for node in nodes
    )
    return range(synced, min(_checkpoint(node, HIGH_WATERMARK_FILE, name) for node in nodes))


def _cut_log(node, name, offset):
    """Truncate the last segment in the middle of the batch that holds `offset`, like a torn write."""
    segment = _last_segment(node, name)
    for position, header in iter_batches(segment.read_bytes(), allow_partial_tail=True):
        if header.next_offset > offset:
            os.truncate(segment, position + header.size_bytes // 2)
            return


def _backup(node):
    """Return the path of the copy from a broker's earlier run."""
    return node.directory / "backup"


def _copy(source, target):
    shutil.copytree(source, target, ignore=lambda at, names: [n for n in names if Path(at, n).is_socket()])


def copy_running(nodes, name):
    """Copy the directories of running nodes as they are at one instant."""
    for node in nodes:
        node.pause()
    for node in nodes:
        os.waitpid(node.pid, os.WUNTRACED)
        _copy(node.data_dir, node.directory / name)
    for node in nodes:
        node.resume()


def _swap(one, other):
    spare = one.rename(one.with_name("swapping"))
    other.rename(one)
    spare.rename(other)


@contextmanager
def _mounted(node, directory):
    """Temporarily replace a stopped node's data with `directory` (None: an empty one), then delete that."""
    right = node.data_dir.rename(node.directory / "unmounted")
    if directory is None:
        node.data_dir.mkdir()
    else:
        directory.rename(node.data_dir)
    yield
    shutil.rmtree(node.data_dir)
    right.rename(node.data_dir)
