"""No id or version that a lost record of `_schemas` may have held is issued again."""

import json
import random
import shutil

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.client.cluster import Cluster
from barnabas.operations.registry import changes, store
from barnabas.operations.registry.model import Schema
from barnabas.operations.registry.state import State
from barnabas.protocol.record_batch import iter_batches
from harness.batches import build_batch
from harness.threaded_broker import ThreadedBroker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.registry.memory import PARSER, record

QUICK_CLEANER = "log.cleaner.backoff.ms=10", "log.cleaner.dedupe.buffer.size=2097152"


def registering(subject, number, schema_id=0, version=0):
    schema = Schema(type="AVRO", text=json.dumps(record(**{f"f{number}": ("int", 0)}), separators=(",", ":")))
    return lambda state: changes.register(
        changes.Context(state=state, parser=PARSER),
        subject,
        schema,
        normalize=False,
        schema_id=schema_id,
        number=version,
    )


class Topic:
    """`_schemas` in memory: offset -> a record, or the range of a loss."""

    def __init__(self):
        self.log, self.end, self.history, self.state = {}, 0, 0, State()

    def write(self, decide):
        result, decided = decide(self.state)
        for one in self.state.batch(decided):
            self.log[self.end] = one
            self.state.read(*one, 1, self.end)
            self.end += 1
        self.state.next_offset = self.end
        return result

    def register(self, *arguments):
        result = self.write(registering(*arguments))
        return result["id"], result["version"]

    def lose(self, lost):
        self.log = {at: one for at, one in self.log.items() if at not in lost} | {lost.start: lost}
        self.restart()

    def compact(self, *, keeps_losses=True):
        last = {one[0]: at for at, one in sorted(self.log.items()) if isinstance(one, tuple)}
        self.log = {
            at: one
            for at, one in self.log.items()
            if (keeps_losses if isinstance(one, range) else last[one[0]] == at)
        }
        self.restart()

    def restart(self):
        self.state = State(self.history)
        self.state.next_offset = self.end
        for at, one in sorted(self.log.items()):
            self.state.losses.add(one) if isinstance(one, range) else self.state.read(*one, 1, at)


@pytest.mark.parametrize("keeps_losses", [True, False], ids=["our compaction", "Kafka's compaction"])
def test_lost_ids_and_versions_are_skipped_once(keeps_losses):
    topic = Topic()
    assert [topic.register(subject, n) for n, subject in enumerate("aab")] == [(1, 1), (2, 2), (3, 1)]
    topic.lose(range(1, 3))
    assert topic.register("a", 3) == (5, 4)
    topic.compact(keeps_losses=keeps_losses)
    assert [topic.register(subject, n) for n, subject in enumerate("abb", 4)] == [(6, 5), (7, 3), (8, 4)]


def test_each_restore_skips_ids_and_versions_once():
    topic = Topic()
    assert topic.register("a", 0) == (1, 1)
    backup, issued = (dict(topic.log), topic.end), []
    for topic.history in (40_000_001, 40_000_002):
        topic.log, topic.end = dict(backup[0]), backup[1]
        topic.restart()
        issued += [topic.register("a", 1), topic.register("b", 2)]
        topic.compact()
        issued.append(topic.register("a", 3))
    assert issued == [
        (101_002, 101_002), (101_003, 1), (101_004, 101_003),
        (102_002, 102_002), (102_003, 1), (102_004, 102_003),
    ]  # fmt: skip


def test_a_new_subject_counts_from_1_after_a_restore():
    topic = Topic()
    topic.history = 40_000_001
    for number in range(3):
        topic.restart()
        assert topic.register("a", number) == (101_001 + number, 1 + number)


def test_a_lost_schema_can_be_imported_with_its_id_and_version():
    topic = Topic()
    assert [topic.register("a", number) for number in range(2)] == [(1, 1), (2, 2)]
    topic.lose(range(1, 2))
    topic.write(lambda state: (None, changes.set_mode(state, None, "IMPORT", force=True)))
    assert topic.register("a", 1, 2, 2) == (2, 2)


@pytest.mark.repeats(cases=8)
@pytest.mark.quick(cases=2)
@pytest.mark.parametrize("seed", range(40))
def test_no_id_or_version_is_issued_twice_whatever_is_lost(seed):
    rng, topic, ids, versions = random.Random(seed), Topic(), set(), set()
    for number in range(50):
        subject, action = rng.choice("abc"), rng.random()
        live = topic.state.versions(subject)
        if action < 0.15 and topic.end:
            first = rng.randrange(max(0, topic.end - 6), topic.end)
            lost = range(first, rng.randint(first + 1, topic.end))
            known = [one for one in topic.log.values() if isinstance(one, range)]
            if not any(set(one) & set(lost) for one in known):
                topic.lose(lost)
        elif action < 0.25:
            topic.compact()
        elif action < 0.4 and live:
            chosen = rng.choice(live).version
            topic.write(lambda state: changes.delete_version(state, subject, chosen, permanent=False))  # noqa: B023
        else:
            schema_id, version = topic.register(subject, number)
            assert schema_id not in ids
            assert (subject, version) not in versions
            ids.add(schema_id)
            versions.add((subject, version))


@pytest.mark.extended
def test_an_id_that_doctor_dropped_is_not_issued_again_after_compaction(tmp_path):
    def register(broker, subject, number):
        with Cluster([("127.0.0.1", broker.port)]) as client:
            result = store.Store().write(client, registering(subject, number))
        return result["id"], result["version"]

    with ThreadedBroker(tmp_path) as broker:
        assert [register(broker, "a", number) for number in range(3)] == [(1, 1), (2, 2), (3, 3)]
    (segment,) = tmp_path.glob("_schemas-0/*.log")
    content = bytearray(segment.read_bytes())
    position = [position for position, _ in iter_batches(memoryview(bytes(content)))][-1]
    content[position + 70 : position + 110] = bytes(40)
    segment.write_bytes(content)
    repaired = CliRunner().invoke(root, ["doctor", str(tmp_path), "--repair", "drop-batches"])
    assert b"f2" not in segment.read_bytes(), repaired.output

    settings = *QUICK_CLEANER, "log.roll.ms=1", "log.cleaner.min.cleanable.ratio=0"
    with ThreadedBroker(tmp_path, *settings) as broker, Wire(broker.port) as wire:

        def is_compacted():
            wire.append("_schemas", build_batch([b"filler"], key=b'{"keytype":"NOOP"}'))
            return wire.fetch("_schemas", 3).records[:8] != (3).to_bytes(8, "big")

        wait_until(is_compacted, "compaction past the lost offset")
        assert register(broker, "a", 3) == (5, 4)
    with ThreadedBroker(tmp_path) as broker:
        assert register(broker, "a", 4) == (6, 5)


@pytest.mark.extended
@pytest.mark.parametrize(
    "lost", ["*.log", "0*", ""], ids=["its segment", "with the indexes", "its directory"]
)
def test_no_id_is_issued_again_after_all_of_the_topic_is_lost(tmp_path, lost):
    def register(number):
        with ThreadedBroker(tmp_path / "data") as broker, Cluster([("127.0.0.1", broker.port)]) as client:
            return store.Store().write(client, registering("a", number))["id"]

    assert [register(0), register(1)] == [1, 2]
    folder = tmp_path / "data/_schemas-0"
    for path in folder.glob(lost) if lost else ():
        path.unlink()
    if not lost:
        shutil.rmtree(folder)
    repaired = CliRunner().invoke(root, ["doctor", str(tmp_path / "data"), "--repair", "drop-batches"])
    assert repaired.exit_code == 0, repaired.output
    assert 2 < register(2) < register(3)
