"""librdkafka, Java and Go clients that keep a real cluster busy and record a History.

Each library has a producer with default settings, and the first two a consumer. The other clients have short
timeouts, so that they retry more often and show sooner that the cluster has recovered.
"""

import threading
import time
from concurrent.futures import Future, wait
from contextlib import ExitStack, closing, suppress
from functools import cache, partial
from itertools import count, takewhile

from confluent_kafka import Consumer, KafkaException, Producer

from barnabas.client.errors import ClientError
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from harness.cluster import KAFKA, TIMEOUT_S, eventually
from harness.tiered import PROMPT
from tests.cluster import requests
from tests.cluster.client_processes import GoProducer, JavaClients
from tests.cluster.history import (
    APPEND_TIME_TOPIC,
    ASSIGNMENT,
    CHECKED,
    PARTITIONS,
    TIERED_TOPIC,
    TOPIC,
    History,
    Transaction,
    equally_compacted,
)
from tests.cluster.librdkafka_logs import FileLog, RefusalLog
from tests.support.globbing import files

PROTOCOLS = ("classic", "consumer")
IMPATIENT = {
    "reconnect.backoff.max.ms": 500,
    "topic.metadata.refresh.interval.ms": 2000,
    "socket.timeout.ms": 10_000,
}
IMPATIENT_PRODUCER = IMPATIENT | {"request.timeout.ms": 3000}
MESSAGE_TIMEOUT_S = 300
NO_REBOOTSTRAP = {"metadata.recovery.strategy": "none"}
"""A re-bootstrap can deadlock a consumer, on Apache Kafka too, as `test_shared_limits.py` shows."""


def tiered_storage(directory):
    """Return the broker settings that give a workload its tiered topic, with a store in `directory`."""
    (directory / "store").mkdir()
    return PROMPT | {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.url": (directory / "store").as_uri(),
        "remote.log.manager.task.interval.ms": "500",
        "remote.log.manager.task.retry.backoff.max.ms": "500",
        "log.flush.scheduler.interval.ms": "500",
        "log.flush.interval.ms": str(2**63 - 1),  # or the line above would sync every log twice a second
    }


def submit(function, *arguments):
    """Run a client on a daemon thread: when a test fails with its cluster down, closing a client hangs."""

    def run():
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)

    future = Future()
    threading.Thread(target=run, daemon=True).start()
    return future


class Workload:
    """Runs the clients, as a context manager; leaving it without an error runs the checker.

    Attributes:
        errors: what the clients, except sarama, did not handle by themselves.
        written, consumed: the records of each producer, and of each consumer group.
    """

    def __init__(self, cluster):
        self.cluster, self.history, self.errors = cluster, History(), []
        self.topic_ids = {TOPIC: cluster.create_topic(TOPIC, ASSIGNMENT, min_insync_replicas="2")}
        if "remote.log.storage.url" in cluster.live[0].properties:
            tiered = {"remote_storage_enable": "true", "segment_ms": "2000", "local_retention_bytes": "1"}
            self.topic_ids[TIERED_TOPIC] = cluster.create_topic(
                TIERED_TOPIC, ASSIGNMENT, min_insync_replicas="2", **tiered
            )
        self.topic_ids[APPEND_TIME_TOPIC] = cluster.create_topic(
            APPEND_TIME_TOPIC, ASSIGNMENT, min_insync_replicas="2", message_timestamp_type="LogAppendTime"
        )
        self._partitions = [name for name in CHECKED if name[0] in self.topic_ids]
        self._java = JavaClients(
            cluster.bootstrap,
            self.topic_ids,
            cluster.directory / "java.log",
            pause_us=15_000,
            group="java",
            refresh_ms=1000,
            deliveries=self.history.deliveries,
        )
        self.processes = {"java": self._java}
        # sarama reports a failure whenever its retries run out, so it promises nothing about those records.
        for library, deliveries in (("franz-go", self.history.deliveries), ("sarama", None)):
            log_path = cluster.directory / f"{library}.log"
            self.processes[library] = GoProducer(
                library, cluster.bootstrap, self.topic_ids, log_path, pause_us=15_000, deliveries=deliveries
            )
        self.history.sent = self.processes["sarama"].sent
        self.written = {"plain": set(), "txn": set(), "default": set()}
        self.written |= {name: process.acknowledged for name, process in self.processes.items()}
        self.consumed = {group: set() for group in (*PROTOCOLS, "default")} | {"java": self._java.read}
        self._stop_writing, self._stop_reading = threading.Event(), threading.Event()

    def __enter__(self):
        self._running = ExitStack()
        for process in self.processes.values():
            self._running.enter_context(process)
        self._running.callback(self._stop_reading.set)
        self._writers = [submit(self._transact), submit(self._commit)]
        self._writers += [
            submit(self._produce, *one) for one in (("plain", IMPATIENT_PRODUCER), ("default", {}))
        ]
        self._readers = [submit(self._consume, "default", NO_REBOOTSTRAP)]
        for protocol in PROTOCOLS * 2:
            config = IMPATIENT | {"group.protocol": protocol, "auto.commit.interval.ms": 500}
            # librdkafka delivers log lines before records, so a flood of them stalls the consumer.
            config["debug"] = "consumer"
            self._readers.append(submit(self._consume, protocol, config | NO_REBOOTSTRAP))
        return self

    def __exit__(self, _kind, error, _trace):
        self._stop_writing.set()
        with self._running:
            if error is not None:
                return
            for process in self.processes.values():
                process.stop_producing()
            for writer in self._writers:
                writer.result()
            self.consumed["late"] = set()  # reads what is by now in the remote tier
            self._readers.append(submit(self._consume, "late", {}))
            logs, has_offset = self._settled_logs(), cache(self._has_offset)
            committed = self._check(logs, has_offset)
            eventually(
                lambda: self._assert_running() or all(committed <= seen for seen in self.consumed.values()),
                "the groups",
                5 * TIMEOUT_S,  # the late one reads the whole run
            )
            self._check(logs, has_offset)  # with all that the groups have read since
            assert self.history.read_committed == committed
            self.errors += self._java.errors + self.processes["franz-go"].errors
        wait(self._readers, TIMEOUT_S)

    def _assert_running(self):
        for process in self.processes.values():
            process.assert_running()
        for client in self._readers + self._writers * (not self._stop_writing.is_set()):
            assert not client.done(), client.result()

    def wait_for_progress(self, *, of_all=False):
        """Return when every client with short timeouts, or every client, has achieved something new."""

        def figures():
            self._assert_running()
            found = {"commits": sum(one.committed is True for one in self.history.transactions)}
            found["offsets"] = len(self.history.groups)
            for verb, records in (("written", self.written), ("consumed", self.consumed)):
                names = [name for name in records if of_all or name not in ("default", *self.processes)]
                found |= {f"{verb} by {name}": len(records[name]) for name in names}
            return found

        def has_progressed():
            stalled[:] = [name for name, now in figures().items() if now <= before[name]]
            return not stalled

        before, stalled = figures(), []
        try:
            eventually(has_progressed, "progress")
        except AssertionError as error:
            error.add_note(f"no progress in {stalled}; see {self.cluster.directory}/librdkafka-*.log")
            raise

    def wait_until_tiered(self):
        """Return when no replica of the tiered topic has its first segment any more."""
        first_segments = f"node-*/data/{TIERED_TOPIC}-?/{0:020}.log"
        eventually(lambda: not files(self.cluster.directory, first_segments), "uploads and local deletion")

    def _settled_logs(self):
        def settled():
            names = [
                (topic, number)
                for topic in (TOPIC, "__transaction_state", "__consumer_offsets")
                for number in range(PARTITIONS)
            ]
            logs.update({name: [node.log_bytes(*name) for node in self.cluster.live] for name in names})
            for name in names[PARTITIONS:]:
                # Replicas roll, and so compact, at different offsets. Without a roll they must be identical.
                segments = files(self.cluster.directory, "node-*/data/{}-{}/*.log".format(*name))
                if len(set(logs[name])) > 1 and any(int(path.stem) for path in segments):
                    logs[name] = equally_compacted(logs[name])
            for name in self._partitions[PARTITIONS:]:
                logs[name] = [self._fetch_rest(node, name, fetched) for node in self.cluster.live]
            open_ones = m.ListTransactionsRequest(state_filters=["Ongoing", "PrepareCommit", "PrepareAbort"])
            was_idle.append(not any(node.ask(open_ones).transaction_states for node in self.cluster.live))
            return all(was_idle[-2:]) and all(len(set(found)) == 1 for found in logs.values())

        logs, fetched, was_idle = {}, {}, [False]
        self.cluster.wait_in_sync()
        if TIERED_TOPIC in self.topic_ids:
            self.wait_until_tiered()
        with suppress(AssertionError):  # the checker says what is wrong
            eventually(settled, "equal replicas")
        assert set(self._partitions) <= set(logs), "a partition could not be read"
        return logs

    def _fetch_rest(self, node, name, fetched):
        """Return the batches of both tiers as one replica serves them, continuing from `fetched`."""
        log, offset = fetched.get((node, name), (b"", 0))
        with closing(node.connect()) as connection:
            while True:
                request = requests.fetch(
                    self.topic_ids[name[0]], name[1], offset, max_wait_ms=200, min_bytes=1
                )
                found = requests.result(connection.request(request.api_key, request, extra_wait_s=30))
                if found.error_code:
                    raise ClientError(f"error {found.error_code} for {name} at {offset} from {node.node_id}")
                for position, header in iter_batches(found.records or b"", allow_partial_tail=True):
                    log += bytes(found.records[position : position + header.size_bytes])
                    offset = header.next_offset
                fetched[node, name] = log, offset
                if offset >= found.high_watermark:
                    return log

    def _has_offset(self, group):
        found = eventually(partial(self._ask_coordinator, group, requests.offsets_of(group)), group)
        return bool(found.topics) and found.topics[0].partitions[0].committed_offset == 1

    def _check(self, logs, has_offset):
        self.history.acknowledged.update(*self.written.values())
        self.history.read.update(self.consumed["java"])
        self.history.read_committed.update(
            *(seen for group, seen in self.consumed.items() if group != "java")
        )
        return self.history.check(logs, has_offset)

    def _rounds(self, pause_s):
        return takewhile(lambda _: not self._stop_writing.wait(pause_s), count())

    def _record(self, records, error, message):
        if error is not None:
            self.errors.append(error)
        else:
            records.add(
                (CHECKED.index((message.topic(), message.partition())), message.offset(), message.value())
            )

    def _delivered(self, records, error, message):
        self._record(records, error, message)
        partition = CHECKED.index((message.topic(), message.partition()))
        if error is None:
            self.history.deliveries.succeeded(partition)
        else:
            self.history.deliveries.failed(partition, message.value(), MESSAGE_TIMEOUT_S)

    def _producer(self, name, config):
        delivered = partial(self._delivered, self.written[name])
        required = {"bootstrap.servers": self.cluster.bootstrap, "enable.idempotence": True}
        return Producer(required | {"on_delivery": delivered} | config)

    def _debug_file(self, name):
        return (self.cluster.directory / f"librdkafka-{name}.log").open("a", buffering=1)

    def _produce(self, name, config):
        """Produce until stopped. Replace the producer only after the fatal error that Kafka causes too."""
        has_kafka = any(node.kind == KAFKA for node in self.cluster.brokers.values())
        config = config | {"debug": "eos,msg" if has_kafka else "eos"}
        with self._debug_file(f"producer-{name}") as file:
            for instance in count():
                log = RefusalLog(self.history.refusals, self.cluster.brokers, file)
                producer = self._producer(name, config | {"logger": log})
                writer = f"{name}-{instance}".encode()
                try:
                    self._write(producer, writer)
                    return
                except KafkaException:
                    with suppress(KafkaException):
                        producer.poll(0)  # delivers the rest of the log
                    if log.forgotten is None:
                        raise
                    self.history.forgotten.add(log.forgotten)
                    self.history.stopped_writers.add(writer)

    def _write(self, producer, writer):
        for number in self._rounds(0.09 / len(self._partitions)):
            topic, partition = self._partitions[number % len(self._partitions)]
            producer.produce(topic, b"%b:%d" % (writer, number), partition=partition)
            producer.poll(0)
        self._flush(producer)

    def _flush(self, producer):
        """Wait for all deliveries, unless the test has failed and the cluster may be down."""
        eventually(lambda: self._stop_reading.is_set() or not producer.flush(1), "deliveries")

    def _transact(self):
        producer = None
        for number in self._rounds(0.05):
            one = Transaction([b"txn-%d:%d" % (index, number) for index in range(len(self._partitions))])
            self.history.transactions.append(one)
            try:
                if producer is None:
                    producer = self._producer(
                        "txn", IMPATIENT_PRODUCER | {"transactional.id": "txn", "log_level": 0}
                    )
                    producer.init_transactions(TIMEOUT_S)
                producer.begin_transaction()
                for (topic, partition), value in zip(self._partitions, one.values, strict=True):
                    producer.produce(topic, value, partition=partition)
                self._flush(producer)
                time.sleep(0.1)
                if self._stop_reading.is_set():
                    return
                if number % 4 == 3:
                    producer.abort_transaction(TIMEOUT_S)
                else:
                    one.committed = None
                    producer.commit_transaction(TIMEOUT_S)
                    one.committed = True
            except KafkaException as error:
                # The traceback would keep the last producer alive, to create topics in the next cluster.
                self.errors.append(error.with_traceback(None))
                producer = None

    def _ask_coordinator(self, group, request):
        if not (live := self.cluster.live):
            return None
        found = requests.result(live[0].ask(requests.find_coordinator(group)))
        if not found.error_code:
            found = requests.result(self.cluster.brokers[found.node_id].ask(request))
        return None if found.error_code else found

    def _commit(self):
        """Commit offsets until stopped, each to a new group so that no later commit can hide its loss.

        Every other group commits offset 0 first, so that the checked commit takes the fast path.
        """
        for number in self._rounds(0.3):
            group = f"group-{number}"
            with suppress(ClientError):
                commit = partial(requests.commit, self.topic_ids[TOPIC], group)
                if number % 2 and not self._ask_coordinator(group, commit(0)):
                    continue
                if self._ask_coordinator(group, commit(1)):
                    self.history.groups.add(group)

    def _consume(self, group, config):
        required = {"bootstrap.servers": self.cluster.bootstrap, "group.id": group}
        required |= {"auto.offset.reset": "earliest", "debug": "cgrp,broker,metadata"}
        with (
            self._debug_file(f"consumer-{group}") as file,
            closing(Consumer(required | config, logger=FileLog(file))) as consumer,
        ):
            consumer.subscribe(list(self.topic_ids))
            while not self._stop_reading.is_set():
                for message in consumer.consume(500, 0.2):
                    self._record(self.consumed[group], message.error(), message)
