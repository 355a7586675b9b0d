"""Receivers of librdkafka's debug log: one keeps it in a file, the other extracts what the checker needs."""

import logging
import re
import time

from harness.cluster import KAFKA
from tests.cluster.history import CHECKED, Refusal


class FileLog(logging.Logger):
    """Appends librdkafka's log to a file, to diagnose a client that stalls."""

    def __init__(self, file):
        super().__init__("librdkafka")
        self._file = file

    def handle(self, record):
        if self._file:
            self._file.write(f"{time.strftime('%X')}.{record.msecs:03.0f} {record.getMessage()}\n")


class RefusalLog(FileLog):
    """Also adds a producer's refused sequences to a set. Needs `debug=eos`, and `msg` for `forgotten`.

    Attributes:
        forgotten: the retry that stopped the producer, if the batch had timed out and the broker that
            refused it is an Apache Kafka broker that has restarted since.
    """

    _BATCH = r"ProduceRequest for (\S+) \[(\d+)\] .*"
    _SEQUENCE = r" \(PID\{Id:(\d+),Epoch:(\d+)\}, base seq (\d+)"
    _SKIPPED = re.compile(_BATCH + " skipped sequence numbers" + _SEQUENCE)
    _FATAL = re.compile(_BATCH + r" sequence desynchronization with broker (\d+)" + _SEQUENCE)
    _TIMED_OUT = re.compile(
        r"(\S+) \[(\d+)\]: MessageSet .* BaseSeq (\d+)\) encountered error: Broker: Request timed out"
    )

    def __init__(self, refusals, brokers=None, file=None):
        super().__init__(file)
        self._refusals, self._brokers = refusals, brokers or {}
        self._processes_at_timeout = {}
        self.forgotten = None

    def handle(self, record):
        super().handle(record)
        message = record.getMessage()
        if found := self._SKIPPED.search(message):
            self._refusals.add(Refusal(*_numbers(found)))
        elif found := self._TIMED_OUT.search(message):
            processes = {number: node.process for number, node in self._brokers.items()}
            self._processes_at_timeout.setdefault(_numbers(found), processes)
        elif found := self._FATAL.search(message):
            partition, broker_id, producer_id, epoch, base_sequence = _numbers(found)
            node, before = (
                self._brokers.get(broker_id),
                self._processes_at_timeout.get((partition, base_sequence)),
            )
            if before and node.kind == KAFKA and before[broker_id] is not node.process:
                self.forgotten = Refusal(partition, producer_id, epoch, base_sequence)


def _numbers(found):
    topic, partition, *numbers = found.groups()
    return CHECKED.index((topic, int(partition))), *map(int, numbers)
