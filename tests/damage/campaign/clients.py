"""The producers and consumers of the campaign's topic."""

from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests
from tests.damage.campaign.segments import Record, batches_of
from tests.damage.campaign.site import DAY_MS, TOPIC

EARLIEST, LATEST = -2, -1


class Clients:
    """Writes records whose values are unique, and begin with what should become of them.

    Attributes:
        features: any of "compacted", "transactional" and "tiered".
        written: every record that a broker has appended.
        markers: by transactional record, the offset of its marker.
    """

    def __init__(self, site, chance, features):
        self._site, self._chance, self.features = site, chance, features
        self.written, self.markers = set(), {}
        self._topic_id = None

    def create(self, **configs):
        configs |= {"internal_segment_bytes": "700", "index_interval_bytes": "150"}
        configs["retention_ms"] = str(7 * DAY_MS)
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

    def produce(self, fate="plain", *, acks=-1, transactional_id=None, **fields):
        """Write one batch, and return its records."""
        key = b"key %d" % self._chance.randrange(16)
        values = [
            b"%b %d" % (fate.encode(), len(self.written) + n) for n in range(self._chance.randint(1, 3))
        ]
        if "compacted" in self.features and fate == "plain" and self._chance.random() < 0.15:
            values = [None]
        batch = build_batch(values, key=key, timestamp=self._site.clock.wall_ms(), **fields)
        request = requests.produce(
            self._topic_id, 0, batch, acks=acks, timeout_ms=5000, transactional_id=transactional_id
        )
        base = self._call(request).base_offset
        records = [Record(base + n, key, value) for n, value in enumerate(values)]
        self.written.update(records)
        return records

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
