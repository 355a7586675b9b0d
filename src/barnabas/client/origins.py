"""Finds the records that dead letters report: in their origins, and among the letters that were sent.

A topic, partition and offset name a record only until the topic is recreated, and no letter has a topic id.
Timestamps and contents therefore have to agree too. In doubt, two letters report different records, because
a duplicate does less harm than a loss.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.client import configs
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.dead_letters import Letter
from barnabas.client.errors import BrokerError
from barnabas.client.selection import Selection, read_offsets

CLOCK_SKEW_MS: Final = 1000
NOT_AVAILABLE: Final = (
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.INVALID_TOPIC_EXCEPTION,
)
PAUSE_RECORDS: Final = 5000
"""A long scan yields this often, so that its caller can stop it."""

_AHEAD_MS_MAX: Final = 86_400_000
"""Covers a clock that is set to the wrong time zone."""

_DIGESTS_MAX: Final = 1_500_000
"""About 100 bytes each, and up to three for a letter."""


class Origins:
    """Reads origin topics. What is missing or not authorized reads as empty.

    Attributes:
        denied: the topics that the last call of `records` was not authorized to read.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._configs: dict[str, Mapping[str, str]] = {}
        self.denied: set[str] = set()

    def config(self, topic: str) -> Mapping[str, str]:
        if topic not in self._configs:
            self._configs[topic] = configs.topic_values(self._cluster, topic)
        return self._configs[topic]

    def _held(self, topic: str, partition: int) -> range:
        if partition >= len(self._cluster.topic(topic).partitions):
            return range(0)
        return Selection(partitions=[partition]).spans(self._cluster, topic, read_committed=True)[partition]

    def _read(
        self, topic: str, partition: int, offsets: Iterable[int], *, to_end: bool = False
    ) -> Iterator[ConsumedRecord]:
        try:
            held = self._held(topic, partition)
            wanted = (
                range(max(min(offsets), held.start), held.stop)
                if to_end
                else sorted({one for one in offsets if one in held})
            )
            yield from read_offsets(self._cluster, topic, partition, wanted, read_committed=True)
        except BrokerError as error:
            if error.code not in NOT_AVAILABLE:
                raise
            if error.code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                self.denied.add(topic)

    def records(self, letters: Iterable[Letter]) -> Iterator[ConsumedRecord]:
        """Yield the committed records at the letters' offsets."""
        self.denied.clear()
        for (topic, partition), offsets in _by_partition(letters).items():
            yield from self._read(topic, partition, offsets)

    def mismatch(self, letter: Letter, written_ms: int, original: ConsumedRecord | None) -> str:
        """Return why `original`, which is at a letter's offset, is not the record that failed, or ""."""
        if original is None:
            is_denied = letter.topic in self.denied
            return (
                "reading its origin is not authorized" if is_denied else "its origin has no committed record"
            )
        if letter.timestamp_ms is not None:
            return "the record at its origin has another time" * (
                letter.timestamp_ms != original.timestamp_ms
            )
        if letter.key not in (None, original.key):
            return "the record at its origin has another key"
        ahead_ms = original.timestamp_ms - written_ms - CLOCK_SKEW_MS
        if ahead_ms <= 0 or (letter.key, letter.value) == (original.key, original.value):
            return ""
        if letter.lacks_headers and letter.value is None and not original.log_append_time:
            # The letter has the broker's time, and the broker accepts a producer's clock this far ahead.
            allowed_ms = self.config(letter.topic).get("message.timestamp.after.max.ms", _AHEAD_MS_MAX)
            if ahead_ms <= min(int(allowed_ms), _AHEAD_MS_MAX):
                return ""
        return "the record at its origin is newer than the letter"

    def find_superseded(self, letters: list[Letter], found: set[int]) -> Iterator[None]:
        """Add the indexes of the letters whose key has changed or was deleted since, to `found`."""
        keys = {(one.topic, one.partition, one.key) for one in letters}
        latest: dict[tuple[str, int | None, bytes | None], tuple[int, int]] = {}
        gone: dict[tuple[str, int | None], set[int]] = {}
        for (topic, partition), offsets in _by_partition(letters).items():
            held = self._held(topic, partition)
            gone[topic, partition] = missing = {one for one in offsets if one in held}
            for count, record in enumerate(self._read(topic, partition, offsets, to_end=True), 1):
                missing.discard(record.offset)
                if (topic, partition, record.key) in keys:
                    latest[topic, partition, record.key] = record.offset, hash(record.value)
                if count % PAUSE_RECORDS == 0:
                    yield
        for at, letter in enumerate(letters):
            if letter.offset is None:
                continue
            if newest := latest.get((letter.topic, letter.partition, letter.key)):
                if newest[0] > letter.offset and newest[1] != hash(letter.value):
                    found.add(at)
            elif letter.value is not None and letter.offset in gone.get(letter[:2], ()):
                found.add(at)  # compaction has removed both the record and its tombstone


def _by_partition(letters: Iterable[Letter]) -> dict[tuple[str, int], list[int]]:
    found: dict[tuple[str, int], list[int]] = {}
    for letter in letters:
        if letter.topic and letter.partition is not None and letter.offset is not None:
            found.setdefault((letter.topic, letter.partition), []).append(letter.offset)
    return found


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
