"""The command and the console read and find the windowed keys that a Kafka Streams application writes."""

import html
import re
import time
from datetime import UTC, datetime

import pytest
from confluent_kafka import Producer

from harness import toolchain
from harness.console import Visitor, console_broker
from harness.jvm import SIMPLE_LOGGER
from harness.wire import Wire
from tests.console.searching import consume, page, run, written
from tests.interop.groups.member import INTEROP
from tests.interop.streams.word_count import Processor

pytestmark = [pytest.mark.interop, pytest.mark.java, pytest.mark.slow, pytest.mark.timeout(240)]

START_S = int(time.time()) // 60 * 60 - 600
VISITS = (("ann", 0), ("anna", 5), ("ann", 10), ("ann", 180))
OUTPUTS = {
    "names-by-minute": "time-window",
    "names-by-session": "session-window",
    "lengths-by-minute": "time-window:long",
    "lengths-by-session": "session-window:long",
}


def at(seconds):
    return datetime.fromtimestamp(START_S + seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S.000Z")


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("windows")
    classes = toolchain.compiled_java(INTEROP / "streams", toolchain.streams_classpath)
    with console_broker(folder) as running:
        with Wire(running.port) as wire:
            for topic in ("visits", *OUTPUTS):
                wire.make_topic(topic)
        producer = Producer({"bootstrap.servers": running.bootstrap})
        for name, seconds in VISITS:
            producer.produce("visits", "home", name, timestamp=(START_S + seconds) * 1000)
        producer.flush()
        command = [
            toolchain.java_command(), "-Xmx256m", *toolchain.JVM_FLAGS,
            f"{SIMPLE_LOGGER}.defaultLogLevel=warn", "-cp", f"{toolchain.streams_classpath()}:{classes}",
            "WindowedCounts", running.bootstrap, str(folder / "state"),
        ]  # fmt: skip
        processor = Processor(command, folder / "streams.log")
        try:
            processor.wait(
                lambda: all(at(180) in consume(running, one, "-f", "{timestamp}").stdout for one in OUTPUTS),
                "the last counts",
            )
        finally:
            processor.kill()
        yield running


@pytest.mark.parametrize("topic", OUTPUTS)
def test_a_key_finds_all_its_windows_and_a_displayed_key_only_its_own(broker, topic):
    key = "ann" if topic.startswith("names") else "3"
    windows = [at(0), at(0), at(180)]
    counts = ["1", "2", "1"]
    if topic.endswith("session"):  # a longer session deletes the one that it replaces
        windows = [f"{at(start)}/{at(end)}" for start, end in ((0, 0), (0, 0), (0, 10), (180, 180))]
        counts = ["1", "", "2", "1"]
    keys = [f"{key}@{window}" for window in windows]
    options = "--key-format", OUTPUTS[topic], "--value-format", "long", "-f", "{key}={value} ", "--null", ""
    expected = [f"{shown}={count}" for shown, count in zip(keys, counts, strict=True)]
    assert consume(broker, topic, *options, "--key", key).stdout.split() == expected
    assert consume(broker, topic, *options, "--key", keys[-1]).stdout.split() == expected[-1:]

    def in_console(**search):
        text = page(broker, topic=topic, key_format=OUTPUTS[topic], position="earliest", **search)
        cells = re.findall(r'<td class="key">\s*<pre>(.*?)</pre>', text)
        return [re.sub("<.*?>", "", cell) for cell in cells]

    assert in_console(whole_key=key) == keys
    assert in_console(whole_key=keys[-1]) == in_console(key=f"{key}@{at(180)}") == keys[-1:]


@pytest.mark.parametrize("topic", OUTPUTS)
def test_a_search_without_the_format_names_it(broker, topic):
    key = "ann" if topic.startswith("names") else "3"
    for wrong in ("text", "long", "time-window", "session-window"):
        done = consume(broker, topic, "--key", key, "--key-format", wrong)
        assert (f"add --key-format {OUTPUTS[topic]} to search" in done.stderr) == (wrong != OUTPUTS[topic])
    text = page(broker, topic=topic, whole_key=key)
    link = re.search(f'href="([^"]*)">choose the key format {OUTPUTS[topic]}<', text)[1]
    text = Visitor(broker.url)(html.unescape(link))[1]
    assert re.search("of which [34] matched", text)
    assert "The keys look like" not in text


@pytest.mark.parametrize("topic", OUTPUTS)
def test_what_is_displayed_is_produced_as_the_same_bytes(broker, topic):
    chosen, copies = ("--key-format", OUTPUTS[topic]), [written(broker, []) for _ in range(3)]
    lines = consume(broker, topic, *chosen, "-o", "json").stdout
    run(broker, "produce", copies[0], "--input", "json", given=lines)
    run(broker, "produce", copies[1], "--input", "json", *chosen, given=lines)
    lines = consume(broker, topic, *chosen, "-f", "{key},v\\n").stdout
    run(broker, "produce", copies[2], "-k", ",", *chosen, given=lines)
    assert len({consume(broker, one, "-f", "{key}").stdout_bytes for one in (topic, *copies)}) == 1
