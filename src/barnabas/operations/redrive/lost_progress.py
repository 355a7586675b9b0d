"""Stops a redrive at letters that are older than its progress, if an earlier one sent them or may have.

Progress is a committed offset, so it expires, and a user can delete its group. It can only have expired for
letters that are older than the retention of offsets. Their copies are looked for in the part of the
destination that is as old. For any letters, the destination's newest records are looked at too.
"""

import math
import time
from collections.abc import Generator, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.client import configs
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import BrokerError
from barnabas.client.selection import Selection, read_offsets
from barnabas.metadata.image import ConfigResourceType
from barnabas.operations.redrive.choices import ChoiceNeededError
from barnabas.operations.redrive.decision import CLOCK_SKEW_MS, LETTER_HEADER, stamp

_DEFAULT_RETENTION_MINUTES: Final = 7 * 24 * 60
_NEWEST_OFFSETS: Final = 200
_OLD_OFFSETS_MAX: Final = 1_000_000
_ADVICE: Final = (
    "--maybe-sent sends such letters anyway, and --from-time or --from-offset leaves out the old ones"
)


class LostProgress:
    """Checks the letters of one topic against the copies in their destinations. Raises ClientError."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        self._cluster = cluster
        self._prefix = stamp((topic, ""))
        self._copied_ms: dict[tuple[str, bytes], int] = {}  # by destination and letter
        self._looked: dict[str, tuple[int, bool]] = {}  # by destination: since when, and `_look`'s result

    @cached_property
    def _retention_ms(self) -> int:
        minutes = _DEFAULT_RETENTION_MINUTES
        broker = configs.Resource(kind=ConfigResourceType.BROKER, name=str(self._cluster.broker_ids()[0]))
        with suppress(BrokerError):  # few users may describe a broker
            for config in configs.describe_if_possible(self._cluster, broker) or ():
                if config.name == "offsets.retention.minutes" and config.value:
                    minutes = int(config.value)
        return minutes * 60_000

    @cached_property
    def _expired_before_ms(self) -> int:
        return time.time_ns() // 1_000_000 - self._retention_ms

    def check(
        self, destination: str, letters: Sequence[ConsumedRecord], began_ms: int | None
    ) -> Iterator[None]:
        """Raise ChoiceNeededError unless nothing suggests that the letters were sent. Yields as it reads.

        Args:
            began_ms: when their partition's progress began, which covers all since then; None if it has none.
        """
        expired_ms = self._expired_before_ms if began_ms is None else began_ms - self._retention_ms
        old_ms = [letter.timestamp_ms for letter in letters if letter.timestamp_ms < expired_ms]
        since_ms = min(old_ms, default=self._expired_before_ms)
        if destination not in self._looked or since_ms < self._looked[destination][0]:
            self._looked[destination] = since_ms, (yield from self._look(destination, since_ms))
        for letter in letters:
            copied_ms = self._copied_ms.get((destination, stamp(letter[:3])))
            # An older copy is of a letter in an earlier topic of the same name.
            if copied_ms is not None and letter.timestamp_ms <= copied_ms < (began_ms or math.inf):
                raise ChoiceNeededError(
                    f"{destination} already has a copy of {letter.topic}-{letter.partition} offset "
                    f"{letter.offset}, but the progress of that redrive has expired or is in another group",
                    "maybe_sent",
                    _ADVICE,
                )
        if old_ms and not self._looked[destination][1]:
            raise ChoiceNeededError(
                "the letters are so old that the progress of an earlier redrive may have expired, and "
                f"{destination} cannot show whether it got them",
                "maybe_sent",
                _ADVICE,
            )

    def _look(self, destination: str, since_ms: int) -> Generator[None, None, bool]:
        """Note the copies in a destination. Return whether all that expired progress covered were seen."""
        cluster, is_old = self._cluster, since_ms < self._expired_before_ms
        try:
            held = Selection().spans(cluster, destination)
            for partition, span in held.items():
                yield from self._read(destination, partition, span[-_NEWEST_OFFSETS:])
            if not is_old:
                return True
            old = Selection(from_time_ms=since_ms - CLOCK_SKEW_MS, before_time_ms=self._expired_before_ms)
            spans = old.spans(cluster, destination)
            if sum(map(len, spans.values())) > _OLD_OFFSETS_MAX:
                return False
            for partition, span in spans.items():
                yield from self._read(destination, partition, span)
        except BrokerError as error:
            if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise
            return not is_old
        # Otherwise retention may have deleted the copies.
        return all(span.start == 0 or span.start < spans[partition].start for partition, span in held.items())

    def _read(self, topic: str, partition: int, span: range) -> Iterator[None]:
        found = read_offsets(
            self._cluster, topic, partition, span, read_committed=False, containing=self._prefix
        )
        for record in found:
            if (name := dict(record.headers).get(LETTER_HEADER) or b"").startswith(self._prefix):
                self._copied_ms[topic, name] = max(record.timestamp_ms, self._copied_ms.get((topic, name), 0))
            yield
