"""A log directory and its remote tier, written by the first release that had one (commit e4a9968).

    python -m tests.install.released_tiered_data PATH_OF_THAT_RELEASES_BARNABAS_COMMAND

It holds all that `released_data` describes, in the same two states, and a tiered topic.
"""

import sys
import tarfile
import tempfile
from pathlib import Path

from confluent_kafka import Producer

from harness.broker import BarnabasBroker
from harness.tiered import EARLIEST_LOCAL, PROMPT, TIERED, TieredWire
from harness.waiting import wait_until
from tests.install import released_data
from tests.install.released_data import SETTINGS, read
from tests.support.globbing import files

ARCHIVE = Path(__file__).with_suffix(".tar.xz")
COUNT = 12


def value(number):
    return bytes([number]) * 3000


def broker_in(directory, program=None):
    store = {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.url": (directory / "store").as_uri(),
    }
    return BarnabasBroker(directory, overrides=SETTINGS | PROMPT | store, program=program)


def write(broker, numbers):
    """Write a transaction per record, abort every fourth, and wait until only the last three are local."""
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "archivist"})
    producer.list_topics("archive", 30)
    producer.init_transactions(30)
    for number in numbers:
        producer.begin_transaction()
        producer.produce("archive", value(number))
        assert producer.flush(30) == 0
        (producer.commit_transaction if number % 4 else producer.abort_transaction)(30)
    with TieredWire(broker.port) as wire:
        wait_until(lambda: wire.lookup("archive", EARLIEST_LOCAL).offset == 2 * (numbers.stop - 3), "uploads")


def assert_holds(broker, count):
    everything = [(2 * number, None, value(number)) for number in range(count)]
    assert read(broker, "archive", isolation="read_uncommitted") == everything
    assert read(broker, "archive") == [one for number, one in enumerate(everything) if number % 4]


def check(directory, state):
    """Assert that a copy from the archive is whole, also after more uploads and a restart."""
    released_data.extract(ARCHIVE, directory)
    segments = files(directory / state, "store/**/*.log")
    assert len(segments) == 3
    with broker_in(directory / state) as broker:
        assert_holds(broker, COUNT)
        write(broker, range(COUNT, 2 * COUNT))
        broker.restart()
        assert_holds(broker, 2 * COUNT)
        assert segments < files(directory / state, "store/**/*.log")
        with TieredWire(broker.port) as wire:
            wire.delete_topic("archive")
        wait_until(lambda: not files(directory / state, "store/**/*.log"), "the deletion")
        released_data.assert_whole(broker)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch, tarfile.open(ARCHIVE, "w:xz") as target:

        def save(state):
            for name in ("data", "store"):
                target.add(Path(scratch, name), f"{state}/{name}")

        Path(scratch, "store").mkdir()
        with broker_in(Path(scratch), [sys.argv[1]]) as released:
            with TieredWire(released.port) as admin:
                admin.make_topic("archive", 1, retention_ms="-1", **TIERED)
            write(released, range(COUNT))
            released_data.fill(released)
            released.kill()
            save("killed")
            released.start()
        save("clean")
