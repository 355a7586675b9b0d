"""A broker process with few descriptors, injected shortages, and missing or refused system calls."""

import os
import socket
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer

from barnabas.net.local_client import ask, socket_path
from barnabas.protocol import messages
from barnabas.system import features
from barnabas.system.descriptors import raise_limit
from harness.broker import BarnabasBroker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.support import restricted

pytestmark = pytest.mark.extended

BUSY = {
    "log.cleanup.policy": "compact",
    "log.roll.ms": "20000",
    "log.cleaner.backoff.ms": "50",
    "log.cleaner.min.cleanable.ratio": "0",
    "log.segment.delete.delay.ms": "0",
    "log.flush.offset.checkpoint.interval.ms": "200",
    "replica.high.watermark.checkpoint.interval.ms": "200",
    "metadata.log.max.record.bytes.between.snapshots": "1",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "group.initial.rebalance.delay.ms": "0",
}


def slow(*values):
    return pytest.param(*values, marks=pytest.mark.slow)


class RestrictedBroker(BarnabasBroker):
    def __init__(self, directory, *restriction, overrides=None):
        super().__init__(directory, overrides=overrides)
        self.restriction = restriction

    def command(self):
        line = super().command()
        return [sys.executable, "-P", restricted.__file__, *self.restriction, *line[line.index("serve") :]]

    def limit_descriptors(self, *limits):
        """Set the broker's soft and hard descriptor limits, if given, and return the previous ones.

        This runs as the broker's user, because no other may change them.
        """
        code = f"from resource import *; print(*prlimit({self.pid}, RLIMIT_NOFILE, {limits or ''}))"
        command = [*self._confinement.prepare({}), sys.executable, "-S", "-c", code]
        return tuple(map(int, subprocess.check_output(command).split()))

    def assert_no_errors(self):
        log = self.log_path.read_text()
        assert not [word for word in (" ERROR ", "Traceback", "offline") if word in log], log


@pytest.mark.skipif(not features.IS_LINUX, reason="needs prlimit and /proc")
def test_threads_reserve_little_of_a_limited_address_space(tmp_path):
    program = ["prlimit", f"--as={2 * 10**9}", sys.executable, "-m", "barnabas"]
    synced = {"log.flush.interval.messages": "1"}
    with BarnabasBroker(tmp_path, overrides=synced, program=program) as broker, Wire(broker.port) as client:
        fill(client, "wide", 20)
        status = dict(line.split(":") for line in Path(f"/proc/{broker.pid}/status").read_text().splitlines())
    threads, size_kib, used_kib = (int(status[name].split()[0]) for name in ("Threads", "VmSize", "VmRSS"))
    assert threads > 1
    assert size_kib - used_kib < 32 * 1024 * threads


def fill(client, topic, partitions, padding=0):
    client.make_topic(topic, partitions)
    for number in range(partitions):
        assert client.produce_values(topic, [b"<%d>" % number + bytes(padding)], partition=number) == 0


def send_fetch(client, topic, partitions):
    wanted = [
        messages.FetchRequestFetchPartition(partition=n, partition_max_bytes=1 << 20)
        for n in range(partitions)
    ]
    client.send(
        messages.FetchRequest(topics=[messages.FetchRequestFetchTopic(topic=topic, partitions=wanted)]), 12
    )


def assert_fetched(client, partitions):
    found = client.receive().responses[0].partitions
    assert [b"<%d>" % one.partition_index in bytes(one.records) for one in found] == [True] * partitions


def assert_holds(broker, topic, partitions):
    with Wire(broker.port) as client:
        send_fetch(client, topic, partitions)
        assert_fetched(client, partitions)


@pytest.mark.parametrize(
    ("limit", "partitions"), [(256, 300), slow(256, 1200), slow(1024, 1200), slow(64, 300)]
)
def test_a_broker_works_with_more_partitions_and_connections_than_descriptors(tmp_path, limit, partitions):
    raise_limit()
    backlog = {"socket.listen.backlog.size": "2048"}
    with RestrictedBroker(tmp_path, "limit", f"{limit // 2}:{limit}", overrides=backlog) as broker:
        assert broker.limit_descriptors() == (limit, limit)
        with ExitStack() as stack:
            client, stalled = (stack.enter_context(Wire(broker.port)) for _ in range(2))
            fill(client, "t", partitions, padding=10_000)
            send_fetch(stalled, "t", partitions)
            for _ in range(limit + 100):
                stack.enter_context(socket.create_connection((broker.host, broker.port)))
            wait_until(lambda: "Cannot accept" in broker.log_tail(), "the connection limit")
            fill(client, "during", limit // 4)
            send_fetch(client, "t", partitions)
            assert_fetched(client, partitions)
            assert_fetched(stalled, partitions)
            assert ask(socket_path(str(broker.data_dir)), "health")
        assert_holds(broker, "during", limit // 4)
        broker.kill()
        broker.start()
        assert_holds(broker, "t", partitions)
    broker.assert_no_errors()
    assert "retrying" not in broker.log_path.read_text(), "the budget was exceeded"


@pytest.mark.skipif(not features.HAS_EPOLL, reason="poll(2) refuses more descriptors than the limit")
def test_a_broker_survives_a_descriptor_limit_lowered_below_its_open_connections(tmp_path):
    with RestrictedBroker(tmp_path, "limit", "256:256") as broker, ExitStack() as stack:
        clients = [stack.enter_context(Wire(broker.port)) for _ in range(40)]
        clients[-1].ask(messages.ApiVersionsRequest(), 0)
        broker.limit_descriptors(20, 256)
        fill(clients[0], "t", 30)
        broker.limit_descriptors(0, 256)
        threading.Timer(0.3, broker.limit_descriptors, (256, 256)).start()
        fill(clients[0], "waited", 3)
        assert_holds(broker, "waited", 3)
        assert_holds(broker, "t", 30)
    broker.assert_no_errors()


@pytest.mark.parametrize("error", [slow("EMFILE"), slow("ENFILE"), "ENOMEM"])
def test_a_broker_loses_nothing_when_calls_that_open_or_allocate_fail_at_their_first_attempt(tmp_path, error):
    expected = {b"%d" % number: os.urandom(100_000) for number in range(5)}
    with RestrictedBroker(tmp_path, "shortage", error, overrides=BUSY) as broker:
        with Wire(broker.port) as admin:
            admin.make_topic("t")
            admin.make_topic("deleted")
            admin.delete_topic("deleted")
        config = {"bootstrap.servers": broker.bootstrap}
        producer = Producer(config | {"transactional.id": "x", "compression.type": "zstd"})
        now_ms = int(time.time() * 1000)
        producer.init_transactions(20)
        for records in ({b"0": b"compacted"}, {b"0": b"replaced!"}, {b"aborted": bytes(1000)}, expected):
            producer.begin_transaction()
            for key, value in records.items():
                producer.produce("t", value, key, timestamp=now_ms + 30 * len(value))  # forces rolls
            producer.flush(20)
            (producer.abort_transaction if b"aborted" in records else producer.commit_transaction)(20)
        del producer
        checkpoint = broker.data_dir / "cleaner-offset-checkpoint"
        wait_until(lambda: checkpoint.exists() and "\nt 0 " in checkpoint.read_text(), "compaction")
        assert b"compacted" not in (broker.data_dir / "t-0" / f"{0:020}.log").read_bytes()
        broker.kill()
        broker.start()
        with closing(Consumer(config | {"group.id": "g", "auto.offset.reset": "earliest"})) as consumer:
            consumer.subscribe(["t"])
            found = {}
            while len(found) < len(expected):
                record = consumer.poll(20)
                found[record.key()] = record.value()
            assert found == expected
            assert consumer.commit(asynchronous=False)[0].error is None
    broker.assert_no_errors()
    assert "retrying" in broker.log_path.read_text()


@pytest.mark.parametrize(
    "restriction",
    [
        ("missing", "RWF_NOWAIT memfd_create"),
        ("refused", "EPERM"),
        slow(("refused", "ENOSYS")),
        slow(("refused", "EOPNOTSUPP")),
        slow(("missing", restricted.OPTIONAL[os])),
    ],
    ids=" ".join,
)
def test_a_broker_works_when_optional_system_calls_are_missing_or_refused(tmp_path, restriction):
    with RestrictedBroker(tmp_path, *restriction) as broker:
        with Wire(broker.port) as client:
            fill(client, "small", 2)
            fill(client, "large", 2, padding=900_000)
        broker.kill()
        broker.start()
        assert_holds(broker, "small", 2)
        assert_holds(broker, "large", 2)
    broker.assert_no_errors()


@pytest.mark.parametrize("is_journal", [True, False])
def test_a_line_in_systemds_journal_has_no_time_of_its_own(tmp_path, is_journal):
    (tmp_path / "data/lost+found").mkdir(parents=True)
    command = [sys.executable, "-m", "barnabas", "serve", "--data-dir", "data", "--listen", "127.0.0.1:0"]
    with (tmp_path / "log").open("w") as log:
        stream = os.fstat(log.fileno())
        environment = os.environ | {"JOURNAL_STREAM": f"{stream.st_dev}:{stream.st_ino + (not is_journal)}"}
        with subprocess.Popen(
            command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, stderr=log
        ) as broker:
            assert any(line.startswith(b"ready") for line in broker.stdout)
            broker.terminate()
    lines = (tmp_path / "log").read_text().splitlines()
    assert {line.startswith("INFO ") for line in lines} == {is_journal}
    assert not [line for line in lines if "WARNING" in line]


@pytest.mark.slow
@pytest.mark.parametrize("is_journal", [True, False])
@pytest.mark.parametrize(
    ("arguments", "priorities"),
    [
        ("-m barnabas serve --ephemeral --override=num.network.threads=9 --seed=missing", {"<4>", "<3>"}),
        ("-m barnabas backup missing copy", {"<3>"}),
        ("-m barnabas serve --confg=server.properties", {"<3>"}),
        ("-m barnabas --config=server.properties serve", {"<3>"}),
        ("-m crash", {"<2>"}),
    ],
)
def test_warnings_errors_and_tracebacks_have_a_priority_in_the_journal(
    tmp_path, arguments, priorities, is_journal
):
    (tmp_path / "crash.py").write_text(
        "from barnabas.cli import main, serve\nserve.settings_of = None\nmain.main(['serve', '--ephemeral'])"
    )
    with (tmp_path / "log").open("w") as log:
        stream = os.fstat(log.fileno())
        environment = os.environ | {"JOURNAL_STREAM": f"{stream.st_dev}:{stream.st_ino + (not is_journal)}"}
        command = [sys.executable, *arguments.split()]
        subprocess.run(command, cwd=tmp_path, env=environment, stderr=log, check=False, timeout=60)
    lines = (tmp_path / "log").read_text().splitlines()
    found = {line[:3] if line.startswith("<") else None for line in lines}
    assert found == (priorities if is_journal else {None}), lines
