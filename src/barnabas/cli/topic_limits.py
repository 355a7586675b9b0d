"""What a topic accepts, so that `produce` can refuse a record before it sends any. No I/O."""

import sys
import time
from collections.abc import Mapping

from barnabas.cli.record_text import InputError, InputRecord, timestamp_text
from barnabas.client.producer import record_bytes_bound
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch import NO_TIMESTAMP
from barnabas.protocol.record_batch_builder import BatchBuilder

_FRAMING_BYTES = 128
"""Room for a batch's header, and for the frame of a codec."""

_MICROSECONDS_MIN = 10**14


class TopicLimits:
    """The configs of a topic by which a broker refuses records. A config that is not given limits nothing.

    Args:
        codec: the compression with which records are sent.
    """

    def __init__(self, config: Mapping[str, str], codec: Codec) -> None:
        def limit(name: str) -> int:
            return int(config.get(name) or sys.maxsize)

        self._needs_keys = "compact" in config.get("cleanup.policy", "")
        self._keeps_times = config.get("message.timestamp.type") != "LogAppendTime"
        self._before_max_ms = limit("message.timestamp.before.max.ms")
        self._after_max_ms = limit("message.timestamp.after.max.ms")
        self._message_bytes_max = limit("max.message.bytes")
        self._decompressed_bytes_max = limit("max.decompressed.message.bytes") if codec else sys.maxsize
        stored = config.get("compression.type", "").upper().replace("UNCOMPRESSED", "NONE")
        self._sent_codec, self._stored_codec = codec, Codec.__members__.get(stored, codec)
        # Data that does not compress grows by a sixth at most, with Snappy.
        room = (self._message_bytes_max - _FRAMING_BYTES) * 6 // 7
        self.batch_bytes_max = max(1, min(room, self._decompressed_bytes_max))
        """A batch with this many uncompressed bytes always fits. A larger record needs its own batch."""

    def check(self, record: InputRecord) -> None:
        """Raise InputError if the broker would refuse the record."""
        if self._needs_keys and record.key is None:
            raise InputError("the record has no key, and a compacted topic needs one")
        if self._keeps_times and record.timestamp_ms not in (None, NO_TIMESTAMP):
            self._check_time(record.timestamp_ms)
        if record_bytes_bound(record.key, record.value, record.headers) > self.batch_bytes_max:
            self._check_size(record)

    def _check_time(self, timestamp_ms: int) -> None:
        ahead_ms = timestamp_ms - time.time_ns() // 1_000_000
        if ahead_ms > self._after_max_ms:
            reason = f"later than the topic's message.timestamp.after.max.ms of {self._after_max_ms:,} allows"
            if timestamp_ms >= _MICROSECONDS_MIN:
                reason += "; it looks like microseconds or nanoseconds, so convert it to milliseconds"
        elif -ahead_ms > self._before_max_ms and self._before_max_ms < sys.maxsize:
            reason = (
                f"earlier than the topic's message.timestamp.before.max.ms of {self._before_max_ms:,} allows"
            )
        else:
            return
        raise InputError(f'"timestamp_ms" is {timestamp_text(timestamp_ms)}, which is {reason}')

    def _check_size(self, record: InputRecord) -> None:
        for codec in dict.fromkeys((self._sent_codec, self._stored_codec)):
            batch = BatchBuilder(codec=codec)
            batch.append(timestamp=0, key=record.key, value=record.value, headers=record.headers)
            if batch.records_bytes > self._decompressed_bytes_max:
                raise InputError(
                    f"the record has {batch.records_bytes:,} bytes, too many for the topic's "
                    f"max.decompressed.message.bytes of {self._decompressed_bytes_max:,}; raise that"
                )
            if (size := len(batch.build())) > self._message_bytes_max:
                form = f" compressed with {codec.name.lower()}" if codec else ""
                advice = "" if codec or codec != self._sent_codec else ", or compress with --codec"
                raise InputError(
                    f"the record takes {size:,} bytes{form}, too large for the topic's max.message.bytes "
                    f"of {self._message_bytes_max:,}; raise that{advice}"
                )
