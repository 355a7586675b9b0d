"""Real producers store every record in order after a passing error for their first batch (R29)."""

import time
from contextlib import closing

import confluent_kafka
import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.replica.partition import Partition
from harness.threaded_broker import ThreadedBroker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.cluster.stage import values_of
from tests.interop.client import ProduceSettings
from tests.interop.client_node import KafkajsClient
from tests.interop.records import Record
from tests.support.python_path import without_fast_path

pytestmark = pytest.mark.interop

RECORDS = 2500
OTHERS = [
    pytest.param(name, marks=pytest.mark.extended) for name in ("java", "franz-go", "sarama", "kafkajs")
]


@pytest.fixture(scope="module", params=["librdkafka", *OTHERS])
def client(request, client_named):
    if request.param == "kafkajs":
        with closing(KafkajsClient()) as kafkajs:
            yield kafkajs
    else:
        yield client_named(request.param)


@pytest.mark.repeats(cases=4)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("code", ["NOT_ENOUGH_REPLICAS", "UNKNOWN_TOPIC_OR_PARTITION"])
@pytest.mark.parametrize("path", ["fast path", "Python path"])
def test_a_refused_first_batch_is_not_overtaken(client, code, path, tmp_path, monkeypatch):
    if path == "Python path":
        without_fast_path(monkeypatch)
    append, errors = Partition.append_as_leader, [ApiError(ErrorCode[code])]

    def refuse_once(*arguments, **options):
        if errors:
            time.sleep(0.3)  # a client that pipelines sends its next batches meanwhile
            raise errors.pop()
        return append(*arguments, **options)

    now_ms = time.time_ns() // 1_000_000
    records = [Record(0, now_ms, None, b"%1000d" % number, ()) for number in range(RECORDS)]
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as wire:
        broker.create("used")
        wire.produce_values("used", [b"earlier"])
        monkeypatch.setattr(Partition, "append_as_leader", refuse_once)
        settings = ProduceSettings(idempotent=True)
        offsets = client.produce(f"127.0.0.1:{broker.port}", "used", records, settings)
        assert not errors
        assert offsets == list(range(1, RECORDS + 1))
        assert wire.end_offset("used") == RECORDS + 1


@pytest.mark.parametrize("verifies", ["true", "false"])
def test_librdkafka_commits_after_it_aborted_an_oversized_first_batch(verifies, tmp_path):
    setting = f"transaction.partition.verification.enable={verifies}"
    with ThreadedBroker(tmp_path, setting) as broker, Wire(broker.port) as wire:
        wire.make_topic("t", **{"max.message.bytes": "1000"})
        settings = {"transactional.id": "x", "batch.num.messages": 2, "linger.ms": 100}
        producer = confluent_kafka.Producer({"bootstrap.servers": f"127.0.0.1:{broker.port}"} | settings)
        producer.list_topics("t")
        producer.init_transactions(30)
        producer.begin_transaction()
        errors = []
        for value in (bytes(600), bytes(600), b"second", b"batch"):
            producer.produce("t", value, partition=0, on_delivery=lambda error, _: errors.append(error))
        wait_until(lambda: producer.poll(0.01), "the first batch's error")
        assert errors[0].code() == confluent_kafka.KafkaError.MSG_SIZE_TOO_LARGE
        producer.flush(0.3)  # an abort hangs on a batch that is in flight and then refused
        producer.abort_transaction(30)
        producer.begin_transaction()
        producer.produce("t", b"next", partition=0)
        producer.commit_transaction(30)
        assert values_of(wire.fetch("t", 0).records)[-1] == b"next"
