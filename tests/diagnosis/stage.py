"""Puts real clients into many situations at once, each with a group and a topic of its own name."""

import json
import shutil
import subprocess
import sys
import threading
import time
from contextlib import ExitStack
from pathlib import Path

from click.testing import CliRunner
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from barnabas.cli.root import root
from barnabas.client import admin, groups, share_groups
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from harness import toolchain
from harness.waiting import poll

HERE = Path(__file__).parent
SETTINGS = {"auto.create.topics.enable": "false"}

CLIENTS = [
    ("librdkafka", "classic"), ("librdkafka", "consumer"), ("java", "classic"), ("java", "consumer"),
    ("kafkajs", "classic"),
]  # fmt: skip
ALSO_TRUE = {"overrunning": {"rereading"}, "awaited": {"stalled"}}
AT_OFFSET_20 = ("blocked", "seeking", "abandoned", "transaction", "paused", "purged")


SITUATIONS = {
    "blocked": ("block", {"stalled"}),
    "seeking": ("seek", {"rereading"}),
    "crashing": ("crash", {"rebalancing", "rereading"}),
    "overrunning": ("overrun", {"rebalancing"}),
    "awaited": ("block", {"rebalancing"}),
    "abandoned": ("commit", {"no_members"}),
    "late": ("latest", {"started_at_end"}),
    "transaction": ("committed", {"open_transaction"}),
    "spare": ("auto", {"unassigned"}),
    "misspelt": ("auto", {"unknown_topic"}),
    "paused": ("pause", {"not_fetching"}),
    "oversize": ("oversize", {"refused"}),
    "throttled": ("commit", {"refused"}),
    "purged": ("pause", {"expired"}),
    "slow": ("slow", {"falling_behind"}),
    "idle": ("auto", set()),
    "busy": ("auto", set()),
    "tailing": ("latest", set()),
    "marker": ("committed", set()),
}
"""Situation -> the consumer's behaviour, and the causes that must be found."""

STATUSES = {
    **dict.fromkeys(("late", "spare", "idle", "busy", "tailing", "marker"), "healthy"),
    **dict.fromkeys(("slow", "purged", "throttled"), "behind"),
    "abandoned": "unknown",
}
"""The others are stuck. After one short run, an abandoned group looks like a scheduled job."""


def run(*arguments):
    result = CliRunner().invoke(root, arguments, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


def explain(bootstrap, group, *options):
    return json.loads(run("explain", "group", group, "-b", bootstrap, "-o", "json", *options))


def causes(result):
    return {finding["cause"] for finding in result["findings"]}


def _command(client):
    if client == "librdkafka":
        return [sys.executable, str(HERE / "consumers.py")]
    try:
        if client == "kafkajs":
            return [shutil.which("node"), str(toolchain.installed_node(HERE / "node", "kafkajs"))]
        classes = toolchain.compiled_java(HERE / "java", toolchain.streams_classpath)
    except toolchain.ToolchainMissingError as error:
        toolchain.unavailable(str(error))
    flags = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
    return ["java", *flags, "-cp", f"{classes}:{toolchain.streams_classpath()}", "Consumers"]


class Stage(ExitStack):
    """The consumers of one client. The partitions in `fed` get five records a second.

    A topic and partition in `poisoned` gets a poison record in place of one round of that topic.
    """

    def __init__(self, bootstrap, directory, client="librdkafka", protocol="classic"):
        super().__init__()
        self.bootstrap, self.protocol, self.fed, self.poisoned = bootstrap, protocol, [], []
        command = [*_command(client), bootstrap, protocol]
        host, port = bootstrap.split(",")[0].split(":")
        self.cluster = self.enter_context(Cluster([(host, int(port))]))
        self.producer = Producer({"bootstrap.servers": bootstrap})
        log = self.enter_context((directory / f"{client}-{protocol}.log").open("w"))
        self.process = self.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, text=True, cwd=directory)
        )
        self._closed = threading.Event()
        feeder = threading.Thread(target=self._feed)
        feeder.start()
        self.callback(feeder.join)
        self.callback(self._closed.set)

    def _feed(self):
        while not self._closed.wait(0.2):
            poisoned = dict([self.poisoned.pop()] if self.poisoned else [])
            for topic, partition in self.fed:
                if topic not in poisoned:
                    self.producer.produce(topic, "x" * 200, "key", partition=partition)
                elif poisoned[topic] == partition:
                    self.producer.produce(topic, "poison", partition=partition)
            self.producer.poll(0)

    def send(self, line):
        print(line, file=self.process.stdin, flush=True)

    def produce(self, topic, offsets, producer=None):
        producer = self.producer if producer is None else producer
        for offset in offsets:
            producer.produce(topic, f"order {offset}", partition=0)
        assert producer.flush(60) == 0

    def wait_for(self, group, accept):
        poll(
            lambda: groups.describe_group(self.cluster, group),
            accept,
            group,
            180,
            retry_on=ClientError,
            pause_s=0.3,
        )

    def _wait_for_commit(self, name):
        def is_committed(_):
            if self.protocol == "share":
                return share_groups.share_offsets(self.cluster, name)[name, 0].lag == 0
            return groups.committed_offsets(self.cluster, name).get((name, 0)) == 20

        self.wait_for(name, is_committed)

    def arrange(self, names):
        for name in names:
            admin.create_topic(self.cluster, name, partitions=2 if name in ("awaited", "tailing") else 1)
        for name in names:
            self._begin(name)
        for name in names:
            self._complete(name)

    def _begin(self, name):
        is_interrupted = name in ("abandoned", "paused", "purged", "transaction")
        self.produce(name, range(20 if is_interrupted else 50))
        if name == "awaited":
            self.producer.produce(name, "other", partition=1)
        if name in ("transaction", "marker"):
            config = {"transactional.id": f"{name}-writer", "transaction.timeout.ms": 900_000}
            writer = Producer({"bootstrap.servers": self.bootstrap} | config)
            writer.init_transactions(120)
            writer.begin_transaction()
            self.produce(name, range(20, 25), writer)
            if name == "marker":
                writer.commit_transaction(60)
        if name == "throttled":
            run("quotas", "set", "--client-id", "throttled-1", "consumer_byte_rate=100", "-b", self.bootstrap)
        if self.protocol == "share" and name not in ("late", "misspelt"):
            share_groups.reset_share_offsets(self.cluster, name, {(name, 0): 0})
        topic = "mispelt" if name == "misspelt" else name
        self.send(f"start {name}-1 {name} {topic} {SITUATIONS[name][0]}")

    def _complete(self, name):
        if name in ("abandoned", "paused", "purged", "awaited"):
            self._wait_for_commit(name)
        if name in ("spare", "awaited"):
            self.send(f"start {name}-2 {name} {name} auto")
        if name == "abandoned":
            self.send(f"stop {name}-1")
            self.wait_for(name, lambda group: not group.members)
        if name in ("paused", "purged"):
            self._closed.wait(2)  # until a fetch from before the pause has timed out
        if name in ("abandoned", "paused", "purged"):
            self.produce(name, range(20, 50))
        if name == "purged":
            client = AdminClient({"bootstrap.servers": self.bootstrap})
            for future in client.delete_records([TopicPartition(name, 0, 50)]).values():
                future.result(60)
        if name in ("slow", "busy", "throttled", "tailing"):
            self.fed.append((name, 1 if name == "tailing" else 0))


def check(stage, names):
    stage.arrange(names)
    time.sleep(60)
    results = {name: explain(stage.bootstrap, name) for name in names}
    for name, result in results.items():
        for finding in result["findings"]:
            print(name, finding["cause"], finding["also_fits"], finding["summary"], *finding["evidence"])
    found = {name: causes(result) - ALSO_TRUE.get(name, set()) for name, result in results.items()}
    assert found == {name: SITUATIONS[name][1] for name in names}, found
    statuses = {name: result["status"] for name, result in results.items()}
    expected = {name: STATUSES.get(name, "stuck") for name in names}
    if stage.protocol in ("streams", "share"):
        expected["blocked"] = "unknown"  # it blocks before its first commit
    assert statuses == expected
    return {name: result["findings"][0] for name, result in results.items() if result["findings"]}


def check_all(stage):

    first = check(stage, list(SITUATIONS))
    for name in AT_OFFSET_20:
        assert (first[name]["topic"], first[name]["partition"], first[name]["offset"]) == (name, 0, 20)
    assert first["blocked"]["record"]["value"] == "order 20"
    assert first["blocked"]["member"] == groups.describe_group(stage.cluster, "blocked").members[0].member_id
    assert first["awaited"]["client_id"] == "awaited-1"
    assert "transaction-writer" in first["transaction"]["summary"]
    assert "Did you mean misspelt?" in first["misspelt"]["summary"]
    assert "OFFSET_METADATA_TOO_LARGE" in first["oversize"]["summary"]
