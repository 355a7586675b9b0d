"""The producers and consumers of the campaign's topic."""

from typing import NamedTuple

from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests
from tests.damage.campaign.segments import Record, batches_of
from tests.damage.campaign.site import DAY_MS, TOPIC

EARLIEST, LATEST = -2, -1


class Purge(NamedTuple):
    """An acknowledged DeleteRecords."""

    offset: int
    time_ms: int


def fate_of(record):
    return record.value.split()[0].decode() if record.value else "plain"


class Clients:
    """Writes records whose values are unique, and begin with what should become of them.

    Attributes:
        features: any of "compacted", "transactional" and "tiered".
        written: every record that a broker has appended.
        history: the same in the order of writing, which offsets do not show once they are used again.
        markers: by transactional record, the offset of its marker.
    """

    def __init__(self, site, chance, features):
        self._site, self._chance, self.features = site, chance, features
        self.written, self.markers = set(), {}
        self.history, self.purges, self.retention_ms = [], [], 7 * DAY_MS
        self._topic_id = None

    def create(self, **configs):
        configs |= {"internal_segment_bytes": "700", "index_interval_bytes": "150"}
        configs["retention_ms"] = str(self.retention_ms)
        configs.setdefault("flush_messages", str(2**63 - 1))
        if self._chance.random() < 0.5:
            configs["flush_messages"] = "1"
        if "compacted" in self.features:
            configs |= {"cleanup_policy": "compact", "min_cleanable_dirty_ratio": "0"}
        if "tiered" in self.features:
            configs |= {"remote_storage_enable": "true", "local_retention_bytes": "2000"}
        response = self._site.ask(1, topic_request(TOPIC, [self._site.replicas], **configs))
        self._topic_id = response.topics[0].topic_id
        if "transactional" in self.features:
            self._site.ask(1, requests.find_coordinator("x", 1))
        self._site.run_for(300)

    def configure(self, key, value):
        response = self._site.ask(min(self._site.brokers), requests.set_config(2, TOPIC, key, str(value)))
        assert not response.responses[0].error_code, response
        if key == "retention.ms":
            self.retention_ms = value

    def leader(self, topic=TOPIC):
        return self._site.image.partition(topic, 0).leader

    def _call(self, request, topic=TOPIC, node_id=None):
        for _ in range(60):
            target = node_id or self.leader(topic)
            response = self._site.ask(target, request) if target in self._site.brokers else None
            if response is not None and not (result := requests.result(response)).error_code:
                return result
            self._site.run_for(200)
        raise AssertionError(f"broker {target} keeps refusing a client: {response}")

    # Writing

    def produce(self, fate="plain", **options):
        """Write one batch, and return its records."""
        key = b"key %d" % self._chance.randrange(16)
        values = [
            b"%b %d" % (fate.encode(), len(self.written) + n) for n in range(self._chance.randint(1, 3))
        ]
        if "compacted" in self.features and fate == "plain" and self._chance.random() < 0.15:
            values = [None]
        return self._append(key, values, **options)

    def put(self, key, **options):
        self._append(key, [b"plain %d" % len(self.written)], **options)

    def delete(self, key):
        self._append(key, [None])

    def _append(self, key, values, *, acks=-1, transactional_id=None, send=None, **fields):
        """`send` takes the batch to another broker than the site's, and returns the partition's response."""
        batch = build_batch(values, key=key, timestamp=self._site.clock.wall_ms(), **fields)
        if send is None:
            request = requests.produce(
                self._topic_id, 0, batch, acks=acks, timeout_ms=5000, transactional_id=transactional_id
            )
            result = self._call(request)
        else:
            result = send(batch)
            assert not result.error_code, result
        records = [Record(result.base_offset + n, key, value) for n, value in enumerate(values)]
        self.written.update(records)
        self.history += records
        return records

    def purge(self, offset):
        assert self._call(requests.delete_records(TOPIC, offset)).low_watermark >= offset
        self.purges.append(Purge(offset, self._site.clock.wall_ms()))

    def tombstones(self, undone=frozenset()):
        """Return, by key, the tombstones that are their key's newest committed record outside `undone`."""
        newest = {
            record.key: record
            for record in self.history
            if record not in undone and fate_of(record) in ("plain", "committed")
        }
        return {key: record for key, record in newest.items() if record.value is None}

    def write(self, batches):
        while batches > 0:
            if "transactional" in self.features and self._chance.random() < 0.6:
                batches -= self._write_transaction()
            else:
                batches -= bool(self.produce())

    def _write_transaction(self):
        name, commits, records = self._chance.choice("ab"), self._chance.random() < 0.6, []
        init = m.InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=60_000)
        issued = self._call(init, "__transaction_state")
        producer = {"producer_id": issued.producer_id, "producer_epoch": issued.producer_epoch}
        for _ in range(count := self._chance.randint(1, 5)):
            fields = {"base_sequence": len(records), "is_transactional": True, **producer}
            records += self.produce("committed" if commits else "aborted", transactional_id=name, **fields)
            if self._chance.random() < 0.3:
                self.produce()
        end = self._site.partition(self.leader(), TOPIC).log.log_end_offset
        self._call(
            m.EndTxnRequest(transactional_id=name, committed=commits, **producer), "__transaction_state"
        )
        self._site.run_until(lambda: self.offset(LATEST) > end)
        self.markers |= dict.fromkeys(records, end)
        return count + 1

    # Reading

    def offset(self, timestamp):
        partitions = [m.ListOffsetsRequestListOffsetsPartition(timestamp=timestamp)]
        topics = [m.ListOffsetsRequestListOffsetsTopic(name=TOPIC, partitions=partitions)]
        return self._call(m.ListOffsetsRequest(replica_id=-1, topics=topics)).offset

    def consume(self, node_id, *, read_committed):
        """Return the records that a consumer gets from a replica."""
        found, offset = [], self.offset(EARLIEST)
        while True:
            request = requests.fetch(self._topic_id, 0, offset, isolation_level=int(read_committed))
            result = self._call(request, node_id=node_id)
            batches = list(batches_of(content := bytes(result.records or b"")))
            assert sum(batch.size for batch in batches) == len(content), "corrupt bytes are served"
            if not batches:
                return found
            aborts = {(one.first_offset, one.producer_id) for one in result.aborted_transactions or ()}
            aborting = set()
            for batch in batches:
                begun = {one for one in aborts if one[0] < batch.offsets.stop}
                aborting, aborts = aborting | {producer_id for _, producer_id in begun}, aborts - begun
                if batch.is_marker:
                    aborting.discard(batch.producer_id)
                elif batch.producer_id not in aborting:
                    found += [one for one in batch.records if one.offset >= offset]
            offset = batches[-1].offsets.stop
