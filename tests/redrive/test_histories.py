"""Seeded histories of failures, edits, compaction, recreated topics, purges and kills on a real broker.

The model knows the value that each letter stands for without asking the redrive, and it reads the
destinations itself. A kill is an exception that nothing catches, before or after a write.
"""

import json
import random
import re
import time
from contextlib import suppress

import pytest

from barnabas.client import purge
from barnabas.operations.redrive import progress as redrive_progress
from barnabas.operations.redrive import run as engine
from barnabas.operations.redrive.decision import RECORD_HEADER
from barnabas.operations.redrive.resend import Sender
from barnabas.testing import KafkaBroker
from harness.waiting import wait_until
from tests.redrive.letters import run, spring_report, text_headers

NEVER_MS = 10**12


class Killed(BaseException):
    pass


@pytest.fixture(scope="module")
def kafka():
    with KafkaBroker(config={"log.cleaner.backoff.ms": 50}) as broker:
        yield broker


class History:
    def __init__(self, kafka, topic, generator):
        self.kafka, self.random = kafka, generator
        self.plain, self.dlq = topic(), topic(2)
        self.compacted = topic(
            cleanup_policy="compact",
            segment_ms=1,
            min_cleanable_dirty_ratio=0,
            min_compaction_lag_ms=NEVER_MS,
        )
        self.count = 0
        self.letters = {}  # (partition, offset) -> the record's name, the cause, and the acceptable values
        self.arrived = set()
        self.first_version, self.last_version = {}, {}  # of the letters that were corrected

    def append(self, topic, value, partition=0, **fields):
        self.kafka.produce(topic, value, partition=partition, **fields)
        return [record for record in self.kafka.records(topic) if record.partition == partition][-1].offset

    def fail(self):
        """Write a record, and the letters of up to three consumers."""
        self.count += 1
        origin, key = self.random.choice([self.plain, self.compacted]), f"k{self.random.randrange(4)}"
        whole, now_ms = json.dumps({"id": self.count, "a": 1, "b": 2}), int(time.time() * 1000)
        offset = self.append(origin, whole, key=key, timestamp_ms=now_ms)
        if self.random.random() < 0.15:  # as in a copied cluster
            offset = max(0, offset - 1)
        for writer in self.random.sample(["a", "b", "quarkus", "connect"], self.random.randrange(4)):
            cause, value = self.random.choice(["E0", "E1"]), json.dumps({"id": self.count, f"by {writer}": 1})
            headers = spring_report(origin, 0, offset, now_ms, writer, cause)
            if writer == "quarkus":
                headers = [
                    *text_headers(origin, 0, offset, "dead-letter-"),
                    ("dead-letter-cause-class-name", cause),
                ]
            elif writer == "connect":
                value = whole
                headers = [*text_headers(origin, 0, offset), ("__connect.errors.exception.class.name", cause)]
            partition = self.random.randrange(2)
            at = self.append(self.dlq, value, partition, key=key, headers=headers, timestamp_ms=now_ms)
            self.letters[partition, at] = f"{origin}:0:{offset}", cause, {value, whole}

    def fail_at_a_shifted_offset(self):
        """Write a letter that names another record, which nothing confirms or contradicts."""
        self.count += 1
        offset, value = self.append(self.plain, f"other {self.count}"), f"payment {self.count}"
        partition, headers = self.random.randrange(2), text_headers(self.plain, 0, offset, "dead-letter-")
        at = self.append(self.dlq, value, partition, headers=headers)
        self.letters[partition, at] = f"{self.plain}:0:{offset}", "", {value}

    def recreate_origin(self):
        """Lose the copies in one destination. The letters that are still held must be sent again."""
        held = self.held()
        assert self.unsent() <= held
        self.kafka.delete_topic(self.plain)
        self.kafka.create_topic(self.plain)
        self.letters = {place: letter for place, letter in self.letters.items() if place in held}
        self.arrived = {copy for copy in self.arrived if not copy[0].startswith(f"{self.plain}:")}

    def edit(self):
        if held := self.held():
            self.count += 1
            (partition, offset), value = self.random.choice(sorted(held)), f"correction {self.count}"
            done = run(self.kafka, f"resend {self.dlq} {partition} {offset} -o json --value", value)
            place = partition, json.loads(done.stdout)["offset"]
            self.letters[place] = (*self.letters[partition, offset][:2], {value})
            self.first_version[place] = self.first_version.get((partition, offset), (partition, offset))
            self.last_version[self.first_version[place]] = place

    def is_replaced(self, place):
        return self.last_version.get(self.first_version.get(place, place), place) != place

    def compact(self):
        def is_compacted():
            self.kafka.produce(self.compacted, "roll", key="filler")
            keys = [record.key for record in self.kafka.records(self.compacted) if record.key != b"filler"]
            return len(keys) == len(set(keys))

        line = f"configs alter topics {self.compacted} --set min.compaction.lag.ms="
        assert run(self.kafka, f"{line}0").exit_code == 0
        wait_until(is_compacted, "compaction", 120)
        assert run(self.kafka, f"{line}{NEVER_MS}").exit_code == 0

    def purge_origin(self):
        assert run(self.kafka, f"topics purge {self.plain} --confirm {self.plain}").exit_code == 0

    def held(self):
        return {(record.partition, record.offset) for record in self.kafka.records(self.dlq)}

    def copies(self):
        found = set()
        for record in self.kafka.records(self.plain) + self.kafka.records(self.compacted):
            if name := dict(record.headers).get(RECORD_HEADER):
                self.arrived.add((name.decode(), record.value.decode()))
                found.add((name, record.offset))
        return found

    def unsent(self):
        self.copies()
        return {
            place
            for place, (name, _, values) in self.letters.items()
            if self.arrived.isdisjoint((name, value) for value in values) and not self.is_replaced(place)
        }

    def command(self):
        cause, prefer = (
            self.random.choice(["", "", "E0", "E1", "Typo"]),
            self.random.choice(["origin", "letter"]),
        )
        extra = self.random.choice(["", "", "--purge", "--purge", "--superseded", "--superseded --purge"])
        return f"redrive {self.dlq} --yes --prefer {prefer} --exception={cause} {extra}", cause

    def kill(self):
        steps = iter(range(self.random.randrange(12)))

        def mortal(function):
            def call(*arguments):
                if next(steps, None) is None:
                    raise Killed
                result = function(*arguments)
                if next(steps, None) is None:
                    raise Killed
                return result

            return call

        with pytest.MonkeyPatch.context() as patch, suppress(Killed):
            for owner, name in (
                (Sender, "_send_batch"),
                (redrive_progress.ProgressStore, "save"),
                (purge, "purge"),
            ):
                patch.setattr(owner, name, mortal(getattr(owner, name)))
            run(self.kafka, self.command()[0])
        assert self.unsent() <= self.held()

    def redrive(self):
        line, cause = self.command()
        done = run(self.kafka, line)
        assert done.exit_code == 0, done.output
        named = {tuple(map(int, found)) for found in re.findall(r"-(\d) offset (\d+): left out", done.stderr)}
        unsent, copies = self.unsent(), self.copies()
        assert {place for place in unsent if cause in ("", self.letters[place][1])} <= named, line
        assert all(self.letters[place][0].startswith(f"{self.compacted}:") for place in named)
        assert unsent <= self.held(), line
        assert run(self.kafka, line).exit_code == 0
        assert self.copies() <= copies, line
        assert unsent <= self.held(), line
        preview = json.loads(run(self.kafka, f"topics purge {self.dlq} --dry-run -o json").stdout)
        assert preview.get("unsent_letters", 0) >= len(unsent)


@pytest.mark.repeats(cases=1)
@pytest.mark.extended
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "seed", [*range(3), *(pytest.param(n, marks=pytest.mark.slow) for n in range(3, 40))]
)
def test_each_letter_is_sent_or_named_and_a_second_run_sends_nothing(kafka, topic, monkeypatch, seed):
    generator = random.Random(seed)
    monkeypatch.setattr(engine, "CHUNK_LETTERS", generator.choice([1, 3, 1000]))
    monkeypatch.setattr(redrive_progress, "_HOLES_MAX", [0, 1, 1000][seed % 3])
    history = History(kafka, topic, generator)
    steps = [history.fail] * 24 + [history.edit, history.kill, history.redrive] * 4
    steps += [history.compact, history.purge_origin]
    steps += [history.fail_at_a_shifted_offset] * 4 + [history.recreate_origin] * 2
    generator.shuffle(steps)
    for step in (*steps, history.redrive):
        step()
    assert run(kafka, f"redrive {history.dlq} --yes --superseded").exit_code == 0
    assert not history.unsent()
