"""A word count application as a process, and its input."""

import random
import subprocess
import threading
from collections import Counter
from collections.abc import Callable, Iterable
from pathlib import Path

from confluent_kafka import Producer

from harness import toolchain
from harness.jvm import SIMPLE_LOGGER
from harness.waiting import poll
from tests.interop.groups.member import INTEROP

PARTITIONS = 3
WORDS = ("broker", "log", "offset", "epoch", "leader", "batch", "record", "segment", "index", "replica")
LINES = 300
DEADLINE_S = 90
STREAMS_TIMEOUTS = {
    "group.streams.min.session.timeout.ms": "6000",
    "group.streams.session.timeout.ms": "6000",
    "group.streams.min.heartbeat.interval.ms": "500",
    "group.streams.heartbeat.interval.ms": "500",
}
"""The broker settings that give a streams group the timeouts that WordCount.java sets for a classic one."""


class Processor:
    def __init__(self, command: list[str], log: Path) -> None:
        self._log = log
        self.said: list[str] = []
        with log.open("ab") as file:
            self.process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=file, text=True,
                cwd=INTEROP.parents[1],
            )  # fmt: skip
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        assert self.process.stdout is not None
        for line in self.process.stdout:
            self.said.append(line.strip())

    def wait(self, condition: Callable[[], bool], what: str) -> None:
        def report() -> str:
            tail = self._log.read_text(errors="replace")[-3000:]
            return f"{what}: alive {self.process.poll() is None}, said {self.said[-5:]}\n{tail}"

        assert poll(condition, lambda holds: holds or self.process.poll() is not None, report, DEADLINE_S), (
            report()
        )

    def done(self) -> int:
        """Return how many words it has reported as counted and committed."""
        return sum(int(line.split()[1]) for line in self.said if line.startswith("done"))

    def close(self) -> None:
        assert self.process.stdin is not None
        self.process.stdin.close()
        assert self.process.wait(DEADLINE_S) == 0, self._log.read_text(errors="replace")[-3000:]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def word_count(bootstrap: str, state: Path, *jvm_flags: str) -> list[str]:
    """The command of Kafka Streams with exactly_once_v2, from the topic `lines` to `counts`."""
    classes = toolchain.compiled_java(INTEROP / "streams", toolchain.streams_classpath)
    java = toolchain.java_command()
    return [
        java, "-Xmx256m", *toolchain.JVM_FLAGS, *jvm_flags, f"{SIMPLE_LOGGER}.defaultLogLevel=warn",
        "-cp", f"{toolchain.streams_classpath()}:{classes}",
        "WordCount", bootstrap, "counting", str(state), "lines", "counts", "exactly_once_v2",
    ]  # fmt: skip


def lines_of(seed: int) -> list[tuple[int, str]]:
    """Lines with their partitions; each partition has words of its own."""
    rng = random.Random(seed)
    found = []
    for number in range(LINES):
        partition = number % PARTITIONS
        own = [f"{word}{partition}" for word in WORDS]
        found.append((partition, " ".join(rng.choices(own, k=rng.randrange(1, 9)))))
    return found


def words_in(lines: Iterable[tuple[int, str]]) -> Counter[str]:
    return Counter(word for _, line in lines for word in line.split())


def produce(bootstrap: str, topic: str, lines: list[tuple[int, str]]) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    for partition, line in lines:
        producer.produce(topic, value=line.encode(), partition=partition)
    assert producer.flush(DEADLINE_S) == 0
