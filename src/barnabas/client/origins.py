"""Finds the records that dead letters report: in their origins, and among the letters that were sent.

A topic, partition and offset name a record only until the topic is recreated, and no letter has a topic id.
Timestamps and contents therefore have to agree too. In doubt, two letters report different records, because
a duplicate does less harm than a loss.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.client import configs
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.dead_letters import Letter
from barnabas.client.errors import BrokerError, ClientError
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

_KEYS_MAX: Final = 500_000
"""About 200 bytes each. Compacted origins with more keys are scanned again for each chunk."""


class Origins:
    """Reads origin topics. What is missing or not authorized reads as empty.

    Attributes:
        denied: the topics that the user is not authorized to read.
        unavailable: the partitions that failed, and that no letter has needed since.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._configs: dict[str, Mapping[str, str]] = {}
        self._removed: set[tuple[str, int | None, int | None]] = set()
        self._newest: dict[int, tuple[int, int]] = {}  # a key's digest -> its offset and its value's digest
        self._scanned: dict[tuple[str, int], range] = {}
        self.denied: set[str] = set()
        self.unavailable: set[tuple[str, int]] = set()

    def config(self, topic: str) -> Mapping[str, str]:
        if topic not in self._configs:
            self._configs[topic] = configs.topic_values(self._cluster, topic)
        return self._configs[topic]

    def _held(self, topic: str, partition: int) -> range:
        if partition >= len(self._cluster.topic(topic).partitions):
            return range(0)
        return Selection(partitions=[partition]).spans(self._cluster, topic, read_committed=True)[partition]

    @contextmanager
    def _if_allowed(self, topic: str) -> Iterator[None]:
        try:
            yield
        except BrokerError as error:
            if error.code not in NOT_AVAILABLE:
                raise
            if error.code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                self.denied.add(topic)

    def records(self, letters: Iterable[Letter], needy: Iterable[Letter]) -> Iterator[ConsumedRecord]:
        """Yield the committed records at the letters' offsets. Only failures for the `needy` are raised."""
        needed = _by_partition(needy)
        self._removed.clear()
        self.unavailable.difference_update(needed)
        for place, offsets in _by_partition(letters).items():
            try:
                if place not in self.unavailable:
                    yield from self._read(*place, offsets, is_needed=place in needed)
            except ClientError:
                if place in needed:
                    raise
                self.unavailable.add(place)

    def _read(
        self, topic: str, partition: int, offsets: list[int], *, is_needed: bool
    ) -> Iterator[ConsumedRecord]:
        with self._if_allowed(topic):
            found = self._cluster.topic(topic).partitions[partition : partition + 1]
            if found and found[0].leader < 0 and not is_needed:  # do not wait for an election
                raise BrokerError(ErrorCode.LEADER_NOT_AVAILABLE, topic)
            held = self._held(topic, partition)
            left = {one for one in offsets if one in held}
            for record in read_offsets(self._cluster, topic, partition, sorted(left), read_committed=True):
                left.remove(record.offset)
                yield record
            self._removed.update((topic, partition, one) for one in left)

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

    def scan(self, letters: list[Letter]) -> Iterator[None]:
        """Learn the newest value of each key from the letters' offsets on. Only unread offsets are read."""
        if len(self._newest) >= _KEYS_MAX:
            self._newest, self._scanned = {}, {}
        newest, wanted = self._newest, {hash((*one[:2], one.key)) for one in letters}
        for place, offsets in _by_partition(letters).items():
            with self._if_allowed(place[0]):
                held = self._held(*place)
                start = max(min(*offsets, held.stop), held.start)
                done = self._scanned.get(place, range(start, start))
                for span in (range(start, done.start), range(max(done.stop, held.start), held.stop)):
                    records = read_offsets(self._cluster, *place, span, read_committed=True)
                    for count, record in enumerate(records, 1):
                        if (key := hash((*place, record.key))) in wanted or len(newest) < _KEYS_MAX:
                            newest[key] = max(newest.get(key, (-1, 0)), (record.offset, hash(record.value)))
                        if count % PAUSE_RECORDS == 0:
                            yield
                self._scanned[place] = range(min(start, done.start), held.stop)

    def is_superseded(self, letter: Letter) -> bool:
        """Whether a letter's key has changed or was deleted since. Call `records` and `scan` first."""
        offset, digest = self._newest.get(hash((*letter[:2], letter.key)), (-1, 0))
        if letter.offset is not None and offset > letter.offset:
            return digest != hash(letter.value)
        # Compaction may have removed both the record and its tombstone.
        return letter.value is not None and letter[:3] in self._removed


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
