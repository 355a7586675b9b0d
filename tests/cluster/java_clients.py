"""Apache Kafka's producer and consumer with default settings, in a process of their own."""

import subprocess
import threading

from harness import toolchain
from harness.cluster import eventually
from harness.jvm import java
from tests.cluster.history import CHECKED, PARTITIONS, Deliveries

DELIVERY_TIMEOUT_S = 120


class JavaClients:
    """Runs the clients, as a context manager, and collects their records as `History` expects them.

    Args:
        group: the consumer's; None for a producer alone.
        refresh_ms: adds a second producer with this metadata.max.age.ms.
        deliveries: receives the outcome of each record.
    """

    def __init__(
        self, bootstrap, topics, log_path, *, pause_us, group=None, refresh_ms=None, deliveries=None
    ):
        classes = toolchain.compiled_java(toolchain.HARNESS / "java" / "checked")
        arguments = [bootstrap, ",".join(topics), str(PARTITIONS), str(pause_us), *([group] if group else [])]
        self._command, self._log_path = java("CheckedClients", *arguments, classes=classes), log_path
        self.acknowledged, self.read, self.errors = set(), set(), []
        self._deliveries = deliveries or Deliveries()
        self._producers = 2 if refresh_ms else 1
        if refresh_ms:
            self._command.insert(1, f"-Drefresh={refresh_ms}")

    def __enter__(self):
        with self._log_path.open("wb") as log:
            self._process = subprocess.Popen(
                self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log
            )
        self._listener = threading.Thread(target=self._listen)
        self._listener.start()
        return self

    def __exit__(self, *_):
        with self._process:
            self._process.kill()
            self._listener.join()

    def _listen(self):
        for line in self._process.stdout:
            match line.split():
                case [b"flushed"]:
                    self._producers -= 1
                case [b"failed", topic, partition, _, value]:
                    partition = CHECKED.index((topic.decode(), int(partition)))
                    self._deliveries.failed(partition, value, DELIVERY_TIMEOUT_S)
                case [b"acknowledged" | b"read" as event, topic, partition, offset, value]:
                    # The offset is -1 if the broker reported a duplicate without it.
                    at = None if offset == b"-1" else int(offset)
                    record = CHECKED.index((topic.decode(), int(partition))), at, value
                    (self.read if event == b"read" else self.acknowledged).add(record)
                    if event == b"acknowledged":
                        self._deliveries.succeeded(record[0])
                case _:
                    self.errors.append(line.decode().strip())

    def assert_running(self):
        assert self._process.poll() is None, self._log_path.read_text()[-3000:]

    def stop_producing(self):
        """Return when every record has been acknowledged or has failed."""
        self.assert_running()
        self._process.stdin.write(b"\n")
        self._process.stdin.flush()
        eventually(lambda: self.assert_running() or not self._producers, "the Java producer to flush")
