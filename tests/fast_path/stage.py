"""A broker without sockets or threads, and clients that keep their responses."""

import random
from contextlib import contextmanager
from functools import partial
from types import SimpleNamespace
from unittest import mock

from barnabas.base.errors import ErrorCode, ProtocolError
from barnabas.config.settings import load_settings
from barnabas.coordinator.transactions.coordinator import TransactionCoordinator
from barnabas.fetch.service import FetchService
from barnabas.handlers.decompression import Decompression
from barnabas.net.listener_config import ListenerConfig
from barnabas.net.listener_traffic import ListenerTraffic
from barnabas.protocol import frames
from barnabas.protocol import messages as m
from barnabas.replica.replica_selector import is_in_rack, select_in_rack
from barnabas.system.disk import OsDisk
from barnabas.system.region import FileSlice
from harness.wire import decode_response
from tests.power_loss.machine import ROOT, SimulatedBroker, SimulatedMachine, simulated_parts
from tests.support.connections import SocketlessConnection


class JobOrder:
    """Replaces a machine's random source, so that worker threads finish their oldest or newest job first.

    The two paths have different numbers of jobs, so random choices would order their common jobs differently.
    """

    def __init__(self, *, is_newest_first):
        self._index = -1 if is_newest_first else 0

    def choice(self, options):
        return options[self._index]

    def randrange(self, stop):
        return self.choice(range(stop))


class Client(SocketlessConnection):
    """One connection. `responses` holds the bytes of each, or how the request ended without one."""

    def __init__(self, broker, name, principal="User:app"):
        self.id, self.principal = name, principal
        self.traffic = ListenerTraffic(ListenerConfig(name="PLAINTEXT", zero_copy_min_bytes=1500))
        self.responses = []
        self._broker = broker
        self._muted = None

    def send(self, request, version, change=lambda frame: frame):
        header = frames.encode_request_header(request.api_key, version, len(self.responses), self.id)
        self.deliver(change(header + request.encode(version)))

    def ask(self, request, version):
        self.send(request, version)
        self._broker.settle()
        return decode_response(self.responses[-1], request.api_key, version)

    def deliver(self, frame):
        self.requests_in_flight = 1
        try:
            self._broker.dispatcher.request_received(self, memoryview(frame))
        except ProtocolError as error:
            self.request_failed(error)

    def respond(self, parts, when_sent):
        assert self.requests_in_flight
        self._end(b"".join(part.read() if isinstance(part, FileSlice) else part for part in parts))
        for part in parts:
            if isinstance(part, FileSlice):
                part.release()
        when_sent()

    def complete_without_response(self):
        self._end("no response")

    def close(self, reason):
        self.pipeline = None  # the client goes on as with a new connection
        self._end(f"closed: {reason}")

    def _end(self, response):
        self.requests_in_flight = 0
        self.responses.append(response)

    def defer(self, callback):
        if self._broker.deferred is not None:
            self._broker.deferred[callback] = None
        return self._broker.deferred is not None

    def request_failed(self, error):
        if not isinstance(error, ProtocolError):
            raise error
        self.close(str(error))

    def pause(self, frame):
        self._muted = frame

    def resume(self):
        frame, self._muted = self._muted, None
        if frame is not None:
            self.deliver(frame)


class Coordinator:
    """Replaces the transaction coordinator's `admit`, so that a test decides when and how it responds.

    Attributes:
        waiting: the arguments and the callback of each call that has no response yet.
    """

    def __init__(self):
        self.waiting = []
        self.choose_code = lambda: ErrorCode.NONE
        self.is_prompt = lambda: False

    def admit(self, transactional_id, producer, partitions, done, *, adds):
        self.waiting.append(((transactional_id, producer, partitions, adds), done))
        if self.is_prompt():
            self.respond(-1)

    def respond(self, index=0):
        (_, _, partitions, _), done = self.waiting.pop(index)
        done({one: self.choose_code() for one in partitions})

    def installed(self):
        return mock.patch.object(TransactionCoordinator, "admit", self.admit)


class Racks:
    """Gives a standalone broker the replica selector of a cluster of three, whose racks a test can change."""

    def __init__(self):
        endpoints = [SimpleNamespace(name=Client.listener_name)]
        self.brokers = {n: SimpleNamespace(rack=f"rack-{n}", endpoints=endpoints) for n in (1, 2, 3)}

    def installed(self):
        """Enter this before the broker starts."""
        selector = {
            "select_replica": partial(select_in_rack, self),
            "keeps_client": partial(is_in_rack, self, 1),
        }
        return mock.patch(
            "barnabas.server.broker.FetchService",
            lambda *given, **options: FetchService(*given, **options | selector),
        )


class StagedBroker(SimulatedBroker):
    deferred = None

    @contextmanager
    def receiving_together(self):
        """Treat the requests sent meanwhile as those of one event loop iteration."""
        self.deferred = deferred = {}
        yield
        self.deferred = None
        for callback in deferred:
            callback()

    def _listen_locally(self):
        self.admin = Client(self, "admin", "User:admin")

    def stop(self, **_):
        """Continue after the last log directory has failed."""

    def partition(self, topic, number=0):
        return self.replicas.partitions.by_name.get((topic, number))

    def paths(self, api):
        """Return an API's request counts by the reason that the fast path declined them; "" if it did not."""
        return self._dispatcher.fast_path.statistics()[api]

    def postpone(self, run=lambda *_: None, bytes_min=0):
        """Treat the broker as busy. Return a list that gets the (work, done) of each postponed request."""

        class Eager(Decompression):
            def is_worthwhile(self, _context):
                return True

        def hand_over(*job):
            jobs.append(job)
            run(*job)

        jobs = []
        self.replicas.grants.postponed_bytes_min = (bytes_min,) * 5
        self._dispatcher.fast_path.produces.large_bytes = bytes_min
        self._dispatcher.fast_path.produces.decompression = Eager(hand_over, self.services.clock)
        return jobs

    def make_topic(self, name, partitions=1):
        topic = m.CreateTopicsRequestCreatableTopic(
            name=name, num_partitions=partitions, replication_factor=1
        )
        return self.admin.ask(m.CreateTopicsRequest(topics=[topic]), 7).topics[0].topic_id

    def delete_topic(self, name):
        self.admin.ask(m.DeleteTopicsRequest(topic_names=[name]), 3)

    def configure(self, topic, name, value):
        config = m.IncrementalAlterConfigsRequestAlterableConfig(
            name=name, config_operation=int(value is None), value=value
        )
        resource = m.IncrementalAlterConfigsRequestAlterConfigsResource(
            resource_type=2, resource_name=topic, configs=[config]
        )
        return (
            self.admin.ask(m.IncrementalAlterConfigsRequest(resources=[resource]), 1).responses[0].error_code
        )

    def set_quota(self, entity_type, name, key, value):
        """A value of 0 removes the quota."""
        entity = m.AlterClientQuotasRequestEntityData(entity_type=entity_type, entity_name=name)
        change = m.AlterClientQuotasRequestOpData(key=key, value=value, remove=not value)
        entry = m.AlterClientQuotasRequestEntryData(entity=[entity], ops=[change])
        assert not self.admin.ask(m.AlterClientQuotasRequest(entries=[entry]), 1).entries[0].error_code

    def assign(self, partition, leader, replicas, isr, is_new_epoch=True):
        """Change a partition's leader, replicas and ISR as a cluster's metadata would."""
        partition.apply_leadership(
            leader_id=leader,
            leader_epoch=partition.leader_epoch + is_new_epoch,
            partition_epoch=partition.partition_epoch + 1,
            replicas=replicas,
            isr=isr,
            now_ms=self.services.clock.monotonic_ms(),
        )
        self.replicas.watermark_moved(partition)

    def files(self):
        """Return the content of every partition file by path, except for internal topics."""
        disk, found = self._disk, {}
        root = self._settings.log_dirs[0]
        for folder in disk.list_dir(root):
            if folder[-1].isdigit() and not folder.startswith(("__", ".")):
                for name in disk.list_dir(f"{root}/{folder}"):
                    file = disk.open_readonly(f"{root}/{folder}/{name}")
                    found[f"{folder}/{name}"] = file.read_at(0, file.size())
                    file.close()
        return found


@contextmanager
def running(directory=None, *, seed=0, is_fast=True, segment_bytes=1 << 20, settings=(), no_sync=False):
    """Yield a started broker, on a simulated disk unless there is a directory."""
    machine = SimulatedMachine(random.Random(seed))
    machine.segment_bytes = segment_bytes
    if directory is not None:
        machine.disk = OsDisk()
    overrides = [f"log.dirs={directory or ROOT}", "listeners=PLAINTEXT://localhost:9092", "node.id=1"]
    overrides += ["log.cleaner.enable=false", *settings]
    with simulated_parts(machine):
        broker = StagedBroker(
            load_settings(files=[], environ={}, overrides=overrides, no_sync=no_sync), machine
        )
        broker.start()
        broker.machine = machine
        if not is_fast:
            broker._dispatcher.fast_path = broker.services.extension = None
        try:
            yield broker
        finally:
            broker.stop_cleanly()


def sizes(broker):
    return [len(content) for name, content in sorted(broker.files().items()) if name.endswith(".log")]


def surviving_a_failure(directory=None, **options):
    """Return `running` with a separate metadata directory, which can record the log directory's failure."""
    return running(directory, settings=[f"metadata.log.dir={directory or '/data'}-metadata"], **options)
