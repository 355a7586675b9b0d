"""A simulated cluster with one partition, led by broker 1, for tests that arrange one exact scenario."""

from contextlib import ExitStack, contextmanager

from barnabas.protocol.record_batch import iter_batches, parse_records
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER, ClusterSimulator

TOPIC = "orders"


def values_of(records):
    batches = iter_batches(records or b"", allow_partial_tail=True)
    return [
        bytes(one.value)
        for at, head in batches
        if not head.is_control
        for one in parse_records(records, at, head)
    ]


class Stage(ClusterSimulator):
    def create(self, replicas=((1, 2, 3),), **configs):
        self.topic_id = self.ask(1, topic_request(TOPIC, replicas, **configs)).topics[0].topic_id
        self.run_for(200)

    @property
    def state(self):
        """The partition as the controller has it."""
        return self.image.partition(TOPIC, 0)

    def replica(self, node_id):
        return self.partition(node_id, TOPIC)

    def values(self, node_id):
        return values_of(self.log_bytes(node_id, TOPIC))

    def result(self, node_id, request):
        return requests.result(self.ask(node_id, request))

    def request(self, *values, **fields):
        return requests.produce(
            self.topic_id, 0, build_batch(values, timestamp=self.clock.wall_ms()), **fields
        )

    def produce(self, *values, to=1, **fields):
        """Produce one batch, and return the error code."""
        return self.result(to, self.request(*values, **fields)).error_code

    def fetch(self, node_id, offset=0, **fields):
        return self.result(node_id, requests.fetch(self.topic_id, 0, offset, **fields))

    def wait_for_isr(self, *isr):
        self.run_until(lambda: set(self.state.isr) == set(isr))
        self.run_for(20)

    @contextmanager
    def isolated(self, node_id):
        """Hold back all messages between this node and the others; clients still reach it."""
        with ExitStack() as holds:
            for other in {1, 2, 3, CONTROLLER} - {node_id}:
                holds.enter_context(self.holding(node_id, other))
                holds.enter_context(self.holding(other, node_id))
            yield
