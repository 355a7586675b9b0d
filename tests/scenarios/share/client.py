"""One scenario's topic, group and members, and the responses they get as plain data.

Apache Kafka finishes much of its work after it has responded, so it is given time where Barnabas gets none.
"""

import time

from barnabas.base.uuids import uuid_text
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from harness import share
from harness.batches import build_batch
from harness.waiting import wait_until
from harness.wire import Wire
from tests.oracle.compare import to_plain
from tests.support.recording_client import CLOSED, RecordingClient

LONG_MS = 20_000


class ScenarioClient:
    def __init__(self, port, name, *, on_kafka):
        self.port, self.name, self.on_kafka = port, name, on_kafka
        self.recorder = RecordingClient(port)
        self.recorded = []
        self.members = []
        self.topic_id = b""

    def close(self):
        self.recorder.close()
        for member in self.members:
            member.wire.close()

    def settle(self, seconds=0.7):
        if self.on_kafka:
            time.sleep(seconds)

    def keep(self, label, response):
        plain = CLOSED if response is None else to_plain(response, self._plain, sort=True)
        self.recorded.append((type(response).__name__.removesuffix("Response"), label, plain))
        return response

    def _plain(self, value, field):
        if field == "records":
            return [f"{head.base_offset}-{head.last_offset}" for _, head in iter_batches(value or b"")]
        if isinstance(value, bytes):
            return self.recorder.names.get(value, value.hex())
        if isinstance(value, str):
            for topic_id, name in self.recorder.names.items():
                value = value.replace(uuid_text(topic_id), name)
        return "this port" if field == "port" and value == self.port else value

    def ask_unrecorded(self, request, version=None):
        return self.recorder.exchange(request.valid_versions[-1] if version is None else version, request)

    def ask(self, request, label="", version=None):
        return self.keep(label, self.ask_unrecorded(request, version))

    def topic(self, partitions=1, **configs):
        self.topic_id = self.recorder.make_topic(self.name, partitions, retention_ms="-1", **configs)

    def configure(self, **configs):
        assert self.ask_unrecorded(share.configure_request(self.name, **configs)).responses[0].error_code == 0
        self.settle()

    def produce(self, *counts, partition=0, **options):
        for count in counts:
            batch = build_batch([b"v" * 10] * count, **options)
            assert self.recorder.wire.produce(self.name, batch, partition).error_code == 0

    def queue(self, *counts, partitions=1, **configs):
        """Create the topic with batches of these sizes and initialize the group. Returns two members."""
        if not self.topic_id:
            self.topic(partitions)
        self.configure(**{"auto_offset_reset": "earliest"} | configs)
        self.produce(*counts)
        offsets = {self.name: dict.fromkeys(range(partitions), -1)}
        assert self.ask_unrecorded(share.reset_request(self.name, offsets)).error_code == 0
        self.settle()
        return self.member("a"), self.member("b")

    def member(self, name):
        self.members.append(Member(self, name))
        return self.members[-1]

    def offsets(self, topics=None, group=None, version=1):
        request = share.offsets_request(self.name if group is None else group, topics)
        return self.ask(request, f"{topics}", version)

    def state(self, api, *batches, group=None, topic_id=None, version=None, **fields):
        group = self.name if group is None else group
        request = share.state_request(api, group, topic_id or self.topic_id, *batches, **fields)
        return self.ask(request, f"{batches} {fields}", version)

    def stored(self, leader_epoch=0):
        """Keep what the share coordinator has stored for partition 0."""
        self.settle(0.3)
        self.state("Read", leader_epoch=leader_epoch)
        self.state("Summary")

    def describe(self, *groups, **fields):
        return self.ask(m.ShareGroupDescribeRequest(group_ids=list(groups or [self.name]), **fields))

    def until_initialized(self):
        """Wait for the state that a heartbeat initializes after its response."""
        topics = [m.MetadataRequestMetadataRequestTopic(name=self.name)]
        count = len(self.ask_unrecorded(m.MetadataRequest(topics=topics)).topics[0].partitions)

        def initialized():
            group = self.ask_unrecorded(share.offsets_request(self.name)).groups[0]
            return sum(len(topic.partitions) for topic in group.topics) == count

        wait_until(initialized, "share state")

    def until_members(self, count):
        request = m.ShareGroupDescribeRequest(group_ids=[self.name])
        wait_until(lambda: len(self.ask_unrecorded(request).groups[0].members) == count, f"{count} members")

    def delete_records(self, offset):
        partitions = [m.DeleteRecordsRequestDeleteRecordsPartition(offset=offset)]
        topics = [m.DeleteRecordsRequestDeleteRecordsTopic(name=self.name, partitions=partitions)]
        response = self.ask_unrecorded(m.DeleteRecordsRequest(topics=topics, timeout_ms=LONG_MS))
        assert response.topics[0].partitions[0].error_code == 0


class Member:
    def __init__(self, client, name):
        self.client, self.name = client, name
        self.requests = share.ShareRequests(client.name, name, client.topic_id)
        self.wire = Wire(client.port, client_id="worker")
        self.version = 2
        self.member_epoch = 0

    def heartbeat(self, topics=None, epoch=None, **fields):
        epoch = self.member_epoch if epoch is None else epoch
        response = self.wire.ask(self.requests.heartbeat(epoch, topics, **fields), 1)
        if not response.error_code:
            self.member_epoch = max(0, response.member_epoch)
            self.client.until_initialized()
        self.client.settle()
        return self.client.keep(f"{self.name} {epoch} {topics} {fields}", response)

    def restarted(self):
        self.wire.close()
        self.client.settle()
        return self.client.member(self.name)

    def join(self):
        self.heartbeat([self.client.name], 0)
        self.heartbeat()

    def fetch(self, *acks, **fields):
        wait_ms = (400 if self.requests.epoch else 2000) if self.client.on_kafka else 0
        return share.acquired(self._ask(self.requests.fetch, acks, fields, max_wait_ms=wait_ms))

    def park(self, **fields):
        self.wire.send(self.requests.fetch(max_wait_ms=LONG_MS, **fields), self.version)
        self.client.settle()
        assert not self.wire.is_readable(0.05)

    def woken(self):
        self.client.keep(f"{self.name} woken", self.wire.receive())

    def ack(self, *acks, **fields):
        return self._ask(self.requests.acknowledge, acks, fields)

    def _ask(self, build, acks, fields, **defaults):
        epoch = self.requests.epoch
        response = self.wire.ask(build(*acks, **defaults | fields), self.version)
        if response.error_code:
            self.requests.epoch = epoch
        self.client.settle(0.7 if fields.get("epoch") == -1 else 0.05)
        return self.client.keep(f"{self.name} {acks} {fields}", response)
