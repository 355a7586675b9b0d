"""Apache Kafka's producer and consumer with default settings, in a process of their own."""

import subprocess
import threading

from harness import toolchain
from harness.cluster import eventually
from harness.jvm import java
from tests.cluster.history import CHECKED, PARTITIONS


class JavaClients:
    """A context manager. Records are those of `History`.

    Args:
        group: the consumer's; None for a producer alone.
    """

    def __init__(self, bootstrap, topics, log_path, *, pause_us, group=None):
        classes = toolchain.compiled_java(toolchain.HARNESS / "java" / "checked")
        arguments = [bootstrap, ",".join(topics), str(PARTITIONS), str(pause_us), *([group] if group else [])]
        self._command, self._log_path = java("CheckedClients", *arguments, classes=classes), log_path
        self.acknowledged, self.read, self.errors = set(), set(), []
        self._is_flushed = False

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
                    self._is_flushed = True
                case [b"acknowledged" | b"read" as event, topic, partition, offset, value]:
                    # The offset is -1 if the broker reported a duplicate without it.
                    at = None if offset == b"-1" else int(offset)
                    record = CHECKED.index((topic.decode(), int(partition))), at, value
                    (self.read if event == b"read" else self.acknowledged).add(record)
                case _:
                    self.errors.append(line.decode().strip())

    def assert_running(self):
        assert self._process.poll() is None, self._log_path.read_text()[-3000:]

    def stop_producing(self):
        """Return when every record has been acknowledged or has failed."""
        self.assert_running()
        self._process.stdin.write(b"\n")
        self._process.stdin.flush()
        eventually(lambda: self.assert_running() or self._is_flushed, "the Java producer to flush")
