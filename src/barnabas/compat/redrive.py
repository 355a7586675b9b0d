"""The released parts of `client.origins` that judged letters. Only the alias table leads here."""

from collections.abc import Iterator
from typing import Any

from barnabas.client.consumer import ConsumedRecord
from barnabas.redrive import decision as redrive_decision
from barnabas.redrive.dead_letters import Letter
from barnabas.redrive.decision import CLOCK_SKEW_MS
from barnabas.redrive.newest_values import Version

_DIGESTS_MAX = 1_500_000


def _version(letter: Letter) -> Version:
    return Version(letter.topic, letter.key, letter.partition, letter.offset, letter.timestamp_ms, True)


class Origins:
    def mismatch(self: Any, letter: Letter, written_ms: int, original: ConsumedRecord | None) -> str:
        record = ConsumedRecord("", 0, 0, written_ms, False, letter.key, letter.value, letter.headers)
        evidence = redrive_decision.Evidence(record, letter)
        self.attach(evidence, original)
        return redrive_decision.mismatch(evidence)

    def scan(self: Any, letters: list[Letter]) -> Iterator[None]:
        for topic in {letter.topic for letter in letters} - {""}:
            with self._if_allowed(topic):
                yield from self._newest.scan(topic, [_version(one) for one in letters if one.topic == topic])

    def is_superseded(self: Any, letter: Letter) -> bool:
        return bool(self._newer_values(_version(letter)) - {redrive_decision.digest(letter.value)})


class SentRecords:
    """Recognises further letters about the records that were sent, by digests of their letters."""

    def __init__(self) -> None:
        self._written_ms: dict[int, int] = {}

    @property
    def is_full(self) -> bool:
        return len(self._written_ms) >= _DIGESTS_MAX

    def add(self, letter: Letter, written_ms: int) -> None:
        if letter.topic and None not in letter[1:3] and not self.is_full:
            record = *letter[:3], letter.timestamp_ms
            reporters = () if letter.timestamp_ms is None else ((), (letter.group,))
            for detail in ((letter.key, letter.value), *reporters):
                self._written_ms[hash((*record, *detail))] = written_ms

    def has(self, letter: Letter, written_ms: int, original: ConsumedRecord | None) -> bool:
        """Whether a letter's record was sent. `original` is that record, if its origin still has it."""

        def find(*detail: object) -> int | None:
            return self._written_ms.get(hash((*letter[:3], letter.timestamp_ms, *detail)))

        earlier = [find(letter.key, letter.value)]
        if letter.timestamp_ms is not None:
            # Groups serialize a record differently. Other content from the same group is a correction.
            return earlier != [None] or (find() is not None and find(letter.group) is None)
        if original is None:
            return earlier != [None]
        if letter.value in (None, original.value):  # a share group may or may not copy the record
            earlier += find(original.key, original.value), find(None, None)
        existed_ms = min(original.timestamp_ms, written_ms) - CLOCK_SKEW_MS
        return any(one is not None and existed_ms <= one for one in earlier)
