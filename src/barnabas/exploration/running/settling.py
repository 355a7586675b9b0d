"""Finishes a test run: runs the fault's extra steps, waits for the service, and records what it wrote.

This module only waits and records. The checks in `judging` evaluate the result.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Final

from barnabas.client.errors import ClientError
from barnabas.exploration.judging.norms import compare
from barnabas.exploration.observing.history import History
from barnabas.exploration.observing.letters import Letter, Original
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.running.cleanup import EarlyReadings
from barnabas.exploration.running.expectation import Expectation
from barnabas.exploration.running.stage import Stage
from barnabas.exploration.running.staging import SCRIPTS, Script
from barnabas.exploration.running.waiting import LATE_EFFECT_MS, SHORT_WAIT_MS, Waiting
from barnabas.net.local_client import NoBrokerError
from barnabas.testing.events import Event
from barnabas.testing.hooks import add_rule
from barnabas.testing.recording import fingerprint

if TYPE_CHECKING:
    from barnabas.testing.faults import Rule
    from barnabas.testing.kafka import KafkaBase

_BROKER_IS_DOWN: Final = (ClientError, NoBrokerError, RuntimeError, TimeoutError)
_LETTERS_MAX: Final = 500
"""The limit on the search for input records in a topic or table that may hold dead letters.

The search is skipped if there are more input records than this, or more possible dead letters in that topic
or table.
"""


class Settling:
    """Runs a fault's `Script` on one broker or cluster, and waits for the service at the end of a test run.

    The script has the steps that a broker cannot take itself, such as killing the service or adding input.

    Attributes:
        has_backlog: the script has produced extra input records after the test's body ended.
    """

    def __init__(
        self,
        kafka: KafkaBase,
        history: Path,
        fault: Fault | None,
        rule: Rule | None,
        expectation: Expectation,
    ) -> None:
        self._stage, self._fault, self._rule = Stage(kafka, history), fault, rule
        self._script = SCRIPTS.get(fault.method if fault else "", Script())
        self._expected = expectation
        # A lasting error in requests withholds the input on purpose.
        self._waits = not (fault and fault.is_lasting and fault.spec.is_retried)
        self._has_run = self.has_backlog = False
        self._threads: list[threading.Thread] = []
        self.early_readings: EarlyReadings | None = None
        if delay_s := self._expected.early_readings_s:
            self.early_readings = EarlyReadings(self._stage, self._expected.emptied, delay_s)

    def begin(self) -> None:
        """Start the fault's steps that run alongside the test, such as killing the service, on threads."""
        if self.early_readings:
            self._play(self.early_readings.follow, ExitStack())
        rules, during = ExitStack(), self._script.during
        if not (during and self._fault and self._rule):
            return
        if steps := during(self._stage, self._fault, self._rule, rules):
            self._play(steps, rules)

    def read_at_first_write(self, withholding: Rule) -> None:
        """Start a thread that snapshots the service's tables when the test produces its first record.

        Args:
            withholding: a broker rule that keeps records from consumers. It is removed after the snapshot, so
                the snapshot shows the tables before the service has processed anything.
        """

        def steps() -> None:
            if self._stage.wait_for(lambda: self._stage.of("seeded", "stored")):
                self._stage.observers.read("before")

        self._play(steps, withholding)

    def _play(self, steps: Callable[[], None], rules: AbstractContextManager[object]) -> None:
        def run() -> None:
            with suppress(*_BROKER_IS_DOWN), rules:
                steps()

        self._threads.append(threading.Thread(target=run, daemon=True))
        self._threads[-1].start()

    def end(self) -> bool:
        """Stop the background threads, such as the one that waits to kill the service.

        Return True if the fault has a `Script` and was triggered during the run.
        """
        self._stage.is_over.set()
        for thread in self._threads:
            thread.join()
        return self._script != Script() and bool(self._stage.of("fault"))

    def run(self) -> None:
        stage, fault = self._stage, self._fault
        if self._has_run:
            return
        self._has_run = True
        has_process = bool(stage.kafka.hooks.running_services())
        is_declared = has_process or bool(stage.of("declared"))
        if is_declared:
            stage.note(Event(kind="test ended"))
        lasting = (
            self._rule if is_declared and fault and fault.is_lasting and not stage.of("lifted") else None
        )
        rules = ExitStack()
        # With pytest, another trial injects a fault in requests.
        on_lag = None if fault and not fault.spec.is_retried else partial(self._ask_for_commit, rules)
        waiting = Waiting(stage, self._expected.lagging, lasting, follows_lag=is_declared, on_lag=on_lag)
        with suppress(*_BROKER_IS_DOWN), rules:
            if self.early_readings:
                self.early_readings.end(has_more_input=is_declared and self._script.after is not None)
            if is_declared and fault and self._script.after:
                if waiting.wait(self._patience_ms):
                    self._script.after(stage, fault, waiting)
                self.has_backlog = bool(stage.of("backlog"))
            elif self._waits and (is_declared or stage.observers.all):
                waiting.wait(self._patience_ms)
            else:
                stage.observers.read("after")
            if is_declared:
                for event in waiting.ending:
                    stage.note(event)
            if stage.observers.is_recording and not self.has_backlog:
                self._note_letters()
        if is_declared:
            stage.kafka.hooks.calls.is_recording = False

    def _ask_for_commit(self, rules: ExitStack) -> None:
        """Trigger a rebalance if a group has done all its work, but its last offset commit was refused.

        KafkaJS retries a failed commit only when the next record arrives. Until then it has lag, and looks
        like a consumer that hangs. A rebalance tells the two apart, because only a live consumer rejoins and
        commits.
        """
        stage = self._stage
        steps = stage.of("delivered", "stored", "committed", "commit refused")
        if not steps or steps[-1].kind != "commit refused":
            return
        stage.observers.read("after")
        if History(stage.events).end.written.total() >= self._expected.written and not self._patience_ms():
            rules.enter_context(add_rule(stage.kafka.faults, "rebalance", only=steps[-1].group, times=1))

    def _patience_ms(self) -> int:
        readings = self._stage.readings
        if not (readings.sources and readings.final) or readings.final.errors:
            return 0
        if sum(batch.count for batch in self._stage.of("stored")) < self._expected.sent:
            return LATE_EFFECT_MS  # no lag shows that a service without input has more to send
        waits = []
        for norms in self._expected.outcomes:
            differences = compare(norms, readings)
            excess = sum(change.is_excess for found in differences for change in found.changed)
            if sum(len(found.lacking) for found in differences) == excess:
                waits.append(SHORT_WAIT_MS if differences else 0)
            elif self._late_topics() or not all(found.norm.is_written for found in differences):
                waits.append(SHORT_WAIT_MS)  # what is missing may have been set aside
            else:
                waits.append(LATE_EFFECT_MS)
        return min(waits, default=SHORT_WAIT_MS)

    def _late_topics(self) -> list[str]:
        """Return the topics that may be dead letter topics.

        A topic counts if nothing was produced to it until after a Produce request, database call or HTTP call
        had failed.
        """
        is_late, has_failed = dict[str, bool](), False
        for event in self._stage.events:
            if event.kind in ("seeded", "stored", "refused"):
                is_late.setdefault(event.topic, has_failed)
            has_failed |= event.kind in ("refused", "call failed", "call unanswered")
        return [topic for topic in is_late if is_late[topic]]

    def _note_letters(self) -> None:
        """Add events to the run's history that say which input records the service may have dead-lettered.

        This is done only after a Produce request or a call has failed. It searches the new rows of every
        table, and the topics that were first written after the failure.
        """
        stage, late = self._stage, self._late_topics()
        if not stage.of("refused", "call failed", "call unanswered"):
            return
        places: dict[Event, Sequence[object]] = {}
        for topic in late:
            letters = [[record.key, record.value, dict(record.headers)] for record in stage.records(topic)]
            places[Event(kind="quoted", topic=topic)] = letters
        for observer, table in stage.readings.after:
            rows = islice(stage.readings.written((observer, table)).elements(), _LETTERS_MAX + 1)
            places[Event(kind="quoted", target=observer, table=table)] = list(rows)
        if not any(places.values()):
            return
        now, originals = datetime.now(), {}
        for topic in {sent.topic for sent in stage.of("delivered")}.difference(late):
            for record in stage.records(topic)[: _LETTERS_MAX + 1]:
                position = f"{topic} {record.offset}"
                originals[fingerprint(record)] = Original(
                    record.key or b"", record.value or b"", position, now
                )
        for refusal in stage.of("refused"):
            for key, value in refusal.records:
                if key:
                    originals.setdefault((key, value), Original(key.encode(), b"", key, now))
        for place, contents in places.items():
            if 0 < len(contents) <= _LETTERS_MAX and 0 < len(originals) <= _LETTERS_MAX:
                stage.note(_quoted(place, [Letter(content, now) for content in contents], originals))


def _quoted(place: Event, letters: Sequence[Letter], originals: dict[tuple[str, str], Original]) -> Event:
    """Search one topic or table that may hold dead letters for the service's input records.

    Args:
        place: an event that names the topic or table.
        letters: the records or rows there that may be dead letters.
        originals: the input records to look for.

    Returns:
        A copy of `place` with two fields set. `records` lists the input records whose value or key was found,
        at most one for each item of `letters`. `count` is how many items of `letters` contain an input record
        or may refer to one.
    """
    records, count = list[tuple[str, str]](), 0
    for letter in letters:
        held = [name for name, original in originals.items() if letter.has_value_of(original)]
        held = held or [name for name, original in originals.items() if letter.has_key_of(original)]
        records += [name for name in held if name not in records][:1]
        if held or any(map(letter.may_refer_to, originals.values())):
            count += 1
    return replace(place, records=tuple(records), count=count)
