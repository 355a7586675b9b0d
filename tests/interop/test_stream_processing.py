"""Stream processors count words over a broker: Kafka Streams, and one in Python on aiokafka; both restart."""

import shutil
import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

from harness import toolchain
from harness.jvm import SIMPLE_LOGGER
from tests.interop.groups.member import INTEROP
from tests.interop.streams.word_count import (
    PARTITIONS,
    Processor,
    lines_of,
    produce,
    words_in,
)

pytestmark = [pytest.mark.interop, pytest.mark.timeout(240)]


MakeTopic = Callable[..., str]


class Counts:
    """The last count of each word in the counts topic."""

    def __init__(self, bootstrap: str, topic: str) -> None:
        self._reader = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "log_level": 0})
        self._reader.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
        self.last: Counter[str] = Counter()

    def read(self) -> Counter[str]:
        for message in self._reader.consume(1000, timeout=0.1):
            key, value = message.key(), message.value()
            if message.error() is None and key is not None and value is not None:
                self.last[key.decode()] = int(value)
        return self.last

    def close(self) -> None:
        self._reader.close()


@pytest.mark.java
@pytest.mark.slow
def test_kafka_streams_counts_words_and_restores_its_counts(
    bootstrap: str, make_topic: MakeTopic, tmp_path: Path
) -> None:
    classes = toolchain.compiled_java(INTEROP / "streams", toolchain.streams_classpath)
    java = toolchain.java_command()
    source, target = make_topic("lines", PARTITIONS), make_topic("word-counts", PARTITIONS)
    application = f"application-{source}"
    state = tmp_path / "state"
    command = [
        java, "-Xmx256m", *toolchain.JVM_FLAGS, f"{SIMPLE_LOGGER}.defaultLogLevel=warn",
        "-cp", f"{toolchain.streams_classpath()}:{classes}",
        "WordCount", bootstrap, application, str(state), source, target,
    ]  # fmt: skip
    first, second = lines_of(1), lines_of(2)
    counts = Counts(bootstrap, target)
    produce(bootstrap, source, first)
    processor = Processor(command, tmp_path / "streams.log")
    try:
        processor.wait(lambda: counts.read() == words_in(first), "the first counts")
        processor.close()
        # Without its directory it has to read its changelog.
        shutil.rmtree(state)
        produce(bootstrap, source, second)
        processor = Processor(command, tmp_path / "streams.log")
        processor.wait(lambda: counts.read() == words_in([*first, *second]), "all counts")
        restored = [int(line.split()[1]) for line in processor.said if line.startswith("restored")]
        assert sum(restored) >= len(words_in(first)), processor.said
        processor.close()
    finally:
        processor.kill()
        counts.close()
    admin = AdminClient({"bootstrap.servers": bootstrap})
    made = [name for name in admin.list_topics(timeout=30).topics if name.startswith(application)]
    assert sorted(made) == [f"{application}-counts-changelog", f"{application}-words-repartition"]
    resource = ConfigResource(ResourceType.TOPIC, f"{application}-counts-changelog")
    configs = admin.describe_configs([resource])[resource].result(30)
    assert configs["cleanup.policy"].value == "compact"


@pytest.mark.slow
def test_a_python_stream_processor_counts_words_at_least_once(
    bootstrap: str, make_topic: MakeTopic, tmp_path: Path
) -> None:
    source, target = make_topic("lines", PARTITIONS), make_topic("counts", PARTITIONS)
    words = ("tests.interop.groups.word_count", bootstrap, f"counting-{source}", source, target)
    command = [sys.executable, "-m", *words]
    first, second, third = lines_of(3), lines_of(4), lines_of(5)
    counts = Counts(bootstrap, target)
    produce(bootstrap, source, first)
    processor = Processor(command, tmp_path / "processor.log")
    try:
        processor.wait(lambda: counts.read() == words_in(first), "the first counts")
        processor.wait(lambda: processor.done() == words_in(first).total(), "commits")
        processor.kill()
        # Nothing was in flight, so the next process resumes with exactly the same table and offsets.
        produce(bootstrap, source, second)
        processor = Processor(command, tmp_path / "processor.log")
        processor.wait(lambda: counts.read() == words_in([*first, *second]), "all counts")

        # Killed somewhere in between: what was not committed is counted again, nothing is left out.
        before = processor.done()
        produce(bootstrap, source, third)
        processor.wait(lambda: processor.done() > before, "some more")
        processor.kill()
        processor = Processor(command, tmp_path / "processor.log")
        wanted = words_in([*first, *second, *third])
        # Counter's >= compares the count of every word.
        processor.wait(lambda: counts.read() >= wanted, "the rest")
        assert set(counts.last) == set(wanted)
    finally:
        processor.kill()
        counts.close()
