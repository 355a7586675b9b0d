"""Real clients that work as intended, in ways that resemble a fault. Most groups read a topic of their name.

The librdkafka consumers are threads of this process, and all have the default client id.
"""

import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from confluent_kafka import Consumer

from barnabas.client import admin, groups
from harness import toolchain
from harness.bug_collection import spring_classpath
from tests.diagnosis.stage import HERE, Stage, run

CONNECT_VERSION = "4.4.0"

GROUPS = {
    "connect-sink": "Kafka Connect's file sink, which commits once a minute",
    "spring": "a listener with @RetryableTopic",
    "spring-retry": "its retry topic, where records wait for 90 seconds",
    "spring-dlt": "its empty dead letter topic",
    "backlog": "Java works through one partition after the other",
    "standbys": "Kafka Streams with an instance that has only a standby task",
    "franz": "franz-go needs 70 seconds for each poll",
    "rare": "commits every two minutes",
    "jobs": "each record takes 90 seconds",
    "elsewhere": "keeps its offsets elsewhere",
    "spares": "two members for one partition",
    "pattern": "a pattern without a match",
    "cron": "reads everything, leaves, and returns after 80 seconds",
    "moved": "has offsets of a topic that it has left",
    "replay": "reads records whose timestamps are a day old",
    "barnabas-redrive-letters": "the progress of a finished redrive, after which another letter arrived",
}
_FED = ("connect-sink", "spring", "standbys", "rare", "elsewhere", "spares", "cron", "moved", "former")
_BACKLOGS = ("backlog", "franz", "jobs")


@contextmanager
def healthy_groups(bootstrap, directory):
    """Run all of GROUPS, and yield their names once each exists. They have work for half an hour."""
    try:
        commands = _commands(bootstrap, directory)
    except toolchain.ToolchainMissingError as error:
        toolchain.unavailable(str(error))
    with Stage(bootstrap, directory, "java") as stage:
        _fill_topics(stage)
        for name, command in commands.items():
            log = stage.enter_context((directory / f"{name}.log").open("w"))
            process = stage.enter_context(subprocess.Popen(command, stdout=log, stderr=log, cwd=directory))
            stage.callback(process.kill)
        stage.send("start backlog-1 backlog backlog backlog")
        for number in (1, 2):
            stage.send(f"start standbys-{number} standbys standbys standby")
        _Threads(stage).start()
        _redrive(stage)
        for name in GROUPS:
            stage.wait_for(name, bool)
        yield list(GROUPS)


def _commands(bootstrap, directory):
    java = [toolchain.java_command(), "-Xmx256m", *toolchain.JVM_FLAGS, "-cp"]
    converter = "org.apache.kafka.connect.storage.StringConverter"
    files = {
        "worker.properties": {
            "bootstrap.servers": bootstrap,
            "listeners": "http://127.0.0.1:0",
            "key.converter": converter,
            "value.converter": converter,
            "plugin.discovery": "service_load",
            "offset.storage.file.filename": "connect.offsets",
        },
        "sink.properties": {
            "name": "sink",
            "connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector",
            "topics": "connect-sink",
            "file": "sink.txt",
        },
    }
    for name, settings in files.items():
        (directory / name).write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    jars = toolchain.release_jars(CONNECT_VERSION, "connect-file", "connect-runtime")
    classes = toolchain.compiled_java(HERE / "spring", spring_classpath)
    return {
        "connect": [*java, f"{jars}/*", "org.apache.kafka.connect.cli.ConnectStandalone", *files],
        "spring": [*java, f"{classes}:{spring_classpath()}", "Retrying", bootstrap],
        "franz": [toolchain.built_go(HERE / "go"), bootstrap, "franz"],
    }


def _fill_topics(stage):
    for topic in (*_FED, "spring-retry", "spring-dlt", "replay", "letters"):
        admin.create_topic(stage.cluster, topic, partitions=1)
    for topic in _BACKLOGS:
        admin.create_topic(stage.cluster, topic, partitions=3)
        for number in range(2100):
            stage.producer.produce(topic, "x" * 2000, partition=number % 3)
    assert stage.producer.flush(60) == 0
    stage.fed += [(topic, 0) for topic in _FED]


def _redrive(stage):
    def add_letter():
        stage.producer.produce("letters", "failed", headers={"kafka_dlt-original-topic": "former"})
        assert stage.producer.flush(60) == 0

    add_letter()
    run("redrive", "letters", "--yes", "-b", stage.bootstrap)
    assert groups.committed_offsets(stage.cluster, "barnabas-redrive-letters")
    add_letter()


class _Threads:
    """The librdkafka clients. They end with the stage, which raises their errors."""

    def __init__(self, stage):
        self._stage = stage
        self._stopped = threading.Event()

    def start(self):
        tasks = [
            (self._read, "rare", {"auto.commit.interval.ms": 120_000}),
            (self._read, "elsewhere", {"enable.auto.commit": False}),
            (self._read, "spares"),
            (self._read, "spares"),
            (self._read, "pattern", {"group.protocol": "consumer"}, "^tenant-.*"),
            (self._read, "replay"),
            (self._write_old_records,),
            (self._run_jobs,),
            (self._run_on_schedule,),
            (self._change_topic,),
        ]
        pool = self._stage.enter_context(ThreadPoolExecutor(len(tasks)))
        for task in tasks:
            self._stage.callback(pool.submit(*task).result)
        self._stage.callback(self._stopped.set)

    def _consumer(self, group, settings=None, topic=None):
        config = {"bootstrap.servers": self._stage.bootstrap, "auto.offset.reset": "earliest"}
        consumer = Consumer(config | {"group.id": group} | (settings or {}))
        consumer.subscribe([topic or group])
        return consumer

    def _read(self, *arguments):
        with self._consumer(*arguments) as consumer:
            while not self._stopped.is_set():
                consumer.consume(1000, 1)

    def _read_once(self, group, topic):
        with self._consumer(group, topic=topic) as consumer:
            while not (self._stopped.is_set() or consumer.consume(100_000, 3)):
                pass

    def _write_old_records(self):
        while not self._stopped.wait(1):
            self._stage.producer.produce("replay", "old", timestamp=int(time.time() - 86_400) * 1000)

    def _run_jobs(self):
        with self._consumer("jobs", {"enable.auto.commit": False}) as consumer:
            while not self._stopped.is_set():
                job = consumer.poll(1)
                if job is not None and not self._stopped.wait(90):
                    consumer.commit(job, asynchronous=False)

    def _run_on_schedule(self):
        while not self._stopped.is_set():
            self._read_once("cron", "cron")
            self._stopped.wait(80)

    def _change_topic(self):
        self._read_once("moved", "former")
        self._read("moved")
