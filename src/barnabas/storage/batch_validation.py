"""Validates and stamps produced records on the leader (P2, P3).

The order of checks and the error codes are those of Apache Kafka 4.4. A typical batch goes to disk as a view
of the request frame. If its timestamp fields change, it gets a new header before the same records. Only a
different `compression.type`, a framing that some clients cannot read or wrong offset deltas rewrite the
records.

`walk_records` summarizes the records without creating objects. They are visited one by one only if the
summary shows that some break a rule.

Deliberate differences from Kafka:
- Malformed records or compressed streams are INVALID_RECORD. Kafka returns UNKNOWN_SERVER_ERROR for some.
- A compressed stream in a framing that only some clients read is recompressed. Kafka stores it as sent.
- An unknown codec is UNSUPPORTED_COMPRESSION_TYPE, not UNKNOWN_SERVER_ERROR.
- Records whose offset deltas are not 0, 1, 2, ... are renumbered. Unless it recompresses, Kafka stores an
  uncompressed batch as sent, so that consumers see offsets of other batches, and fails a compressed one with
  UNKNOWN_SERVER_ERROR.
- After the LogAppendTime bit is cleared on a CreateTime topic, the records' own timestamps are checked and
  indexed. Kafka uses the header's max timestamp for every record.
- A response names at most RECORD_ERRORS_MAX records.
- A few compressed kilobytes can hold millions of records, so per-record work is bounded by the size of the
  batch as sent (`_may_visit_records`).
"""

from dataclasses import dataclass

from barnabas.base import limits
from barnabas.base.errors import ApiError, DecodeError, ErrorCode
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.compression import LEVEL_RANGES, Codec, compress, decode, decode_quickly
from barnabas.protocol.record_batch import (
    ATTRIBUTES_POSITION,
    CODEC_MASK,
    CONTROL_BIT,
    HEADER,
    HEADER_BYTES,
    LENGTH,
    LOG_OVERHEAD_BYTES,
    MAGIC,
    NO_TIMESTAMP,
    TIMESTAMP_TYPE_BIT,
    TRANSACTIONAL_BIT,
    BatchHeader,
    HeaderFields,
    TimestampType,
    restamped_header,
)
from barnabas.protocol.record_walk import walk_records
from barnabas.protocol.records import RECORD_BYTES_MIN, wrap_int64
from barnabas.protocol.records_one_by_one import check_record_sizes, iter_record_facts, renumber_records
from barnabas.storage.producer_state.states import AppendOrigin
from barnabas.system.disk import Buffer

RECORD_ERRORS_MAX = 1000
"""The most record errors per partition in a response. A batch can have millions of invalid records."""

QUICK_BYTES_MAX = limits.INLINE_BATCH_RECORDS_MAX * RECORD_BYTES_MIN
"""An uncompressed batch up to this size has few enough records to be parsed on the event loop."""

_MAGIC_POSITION = 16
_LENGTH_MIN = 14  # of any magic
_INT64_MAX = (1 << 63) - 1
_ZSTD_VERSION_MIN = 7
_KEYLESS = "a record of a compacted topic needs a key"

_CODECS = tuple(Codec)
_USUAL_ATTRIBUTES = frozenset(codec | bit for codec in Codec for bit in (0, TRANSACTIONAL_BIT))
_NO_HEADER = (0,) * len(BatchHeader._fields)
"""Stands in for the header of a frame that is too short. It always fails the length check."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ValidationRules:
    """The topic configs that apply to produced records, with Kafka's defaults."""

    max_message_bytes: int = 1048588
    """max.message.bytes: the largest batch including its header, both as sent and as stored."""
    max_decompressed_message_bytes: int = limits.RECORD_BYTES_MAX
    """max.decompressed.message.bytes: the largest record in a batch that arrives compressed."""
    is_compacted: bool = False
    """cleanup.policy contains compact: records need keys."""
    timestamp_type: TimestampType = TimestampType.CREATE_TIME
    """message.timestamp.type."""
    timestamp_before_max_ms: int = _INT64_MAX
    """message.timestamp.before.max.ms."""
    timestamp_after_max_ms: int = 3600000
    """message.timestamp.after.max.ms."""
    codec: Codec | None = None
    """compression.type; None is `producer`."""
    compression_level: int | None = None
    """compression.<codec>.level; None is the codec's default."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordError:
    """One rejected record of a batch (KIP-467)."""

    batch_index: int
    message: str


class RecordsRejectedError(ApiError):
    """A whole batch is rejected because of some of its records (KIP-467)."""

    def __init__(self, code: ErrorCode, message: str, record_errors: list[RecordError]) -> None:
        super().__init__(code, message)
        self.record_errors = record_errors


class SlowValidationError(Exception):
    """Validating this batch would block the event loop."""


ValidBatch = tuple[HeaderFields, tuple[memoryview, ...]]


def appended_at(validated: ValidBatch | ApiError, now_ms: int) -> ValidBatch:
    """Return an already validated batch with any LogAppendTime set to `now_ms`; raise if given an error."""
    if isinstance(validated, ApiError):
        raise validated
    fields, parts = validated
    if len(parts) > 1:  # it was stamped
        header = BatchHeader._make(fields)
        if header.attributes & TIMESTAMP_TYPE_BIT and header.max_timestamp != now_ms:
            return _restamped(header, parts[1], TimestampType.LOG_APPEND_TIME, now_ms)
    return validated


def validate_produced_records(  # noqa: PLR0912 - the checks of P2 and P3 in order
    records: Buffer | None,
    rules: ValidationRules,
    *,
    api_version: int,
    now_ms: int,
    origin: AppendOrigin = AppendOrigin.CLIENT,
    decompressed_bytes_max: int = limits.DECOMPRESSED_BATCH_BYTES_MAX,
    quickly: bool = False,
) -> tuple[HeaderFields, tuple[memoryview, ...]]:
    """Validate one partition's produced records (P2) and set the batch's timestamp fields (P3).

    Args:
        api_version: of the request; zstd needs 7 (KIP-110).
        now_ms: wall time, for the timestamp bounds and LogAppendTime.
        origin: coordinators may write control batches.
        quickly: raise SlowValidationError instead of doing long work.

    Returns:
        The header, and the batch's bytes in parts, the first of which has the header. Unchanged parts are
        views of `records`. The log assigns the base offset and leader epoch.

    Raises:
        ApiError: CORRUPT_MESSAGE, MESSAGE_TOO_LARGE, INVALID_RECORD, UNSUPPORTED_COMPRESSION_TYPE.
        RecordsRejectedError: INVALID_RECORD or INVALID_TIMESTAMP, naming records.
    """
    frame = records if isinstance(records, memoryview) else memoryview(records or b"")
    size_bytes = len(frame)
    fields: HeaderFields = HEADER.unpack_from(frame) if size_bytes >= HEADER_BYTES else _NO_HEADER
    (base_offset, length, _, magic, crc, attributes, last_delta, base_timestamp, max_timestamp, producer_id,
     _, base_sequence, count) = fields  # fmt: skip
    # One test accepts the usual frame, a single valid batch. Without it a small Produce costs a tenth more.
    if (
        length != size_bytes - LOG_OVERHEAD_BYTES
        or size_bytes > rules.max_message_bytes
        or magic != MAGIC
        or base_offset
        or attributes not in _USUAL_ATTRIBUTES
        or (api_version < _ZSTD_VERSION_MIN and attributes & CODEC_MASK == Codec.ZSTD)
        or not 0 <= last_delta == count - 1
        or (base_sequence < 0 <= producer_id)
        or crc32c(frame[ATTRIBUTES_POSITION:], 0) != crc
    ):
        # Find the error, if there is one, in Kafka's order.
        _check_header(_only_batch(frame, api_version), frame, rules, origin)
        frame = frame[: length + LOG_OVERHEAD_BYTES]
    stored = frame[HEADER_BYTES:]
    codec = _CODECS[attributes & CODEC_MASK]
    try:
        if quickly and (codec is not Codec.NONE or size_bytes > QUICK_BYTES_MAX):
            section, is_portable = decode_quickly(codec, stored, count)
        else:
            section, is_portable = decode(codec, stored, decompressed_bytes_max) if codec else (stored, True)
        if section is None:
            raise SlowValidationError
        delta_max, delta_min, keyless_index, misplaced_index = walk_records(section, count)
        if codec is not Codec.NONE and len(section) > rules.max_decompressed_message_bytes:
            if count > limits.SIZE_CHECKED_RECORDS_MAX:
                raise ApiError(ErrorCode.INVALID_RECORD, f"{count} records are too many to check their sizes")
            check_record_sizes(section, rules.max_decompressed_message_bytes)
    except DecodeError as error:
        raise ApiError(ErrorCode.INVALID_RECORD, f"malformed records: {error}") from None

    highest = base_timestamp + delta_max
    by_append_time = rules.timestamp_type is TimestampType.LOG_APPEND_TIME
    if by_append_time:
        is_mistimed = False
        largest = now_ms
    else:
        # A sum beyond 64 bits wraps in Java, so each record is then checked.
        is_mistimed = (
            highest > now_ms + rules.timestamp_after_max_ms
            or base_timestamp + delta_min < now_ms - rules.timestamp_before_max_ms
            or highest > _INT64_MAX
        )
        largest = max(highest, NO_TIMESTAMP)
    if is_mistimed or (rules.is_compacted and keyless_index >= 0):
        if _may_visit_records(count, stored, quickly):
            _reject_invalid_records(fields, section, (delta_min, delta_max), rules, now_ms)
        elif is_mistimed and not highest == base_timestamp + delta_min == NO_TIMESTAMP:
            raise ApiError(ErrorCode.INVALID_TIMESTAMP, f"some of {count} timestamps are out of range")
        elif rules.is_compacted and keyless_index >= 0:
            first = RecordError(batch_index=keyless_index, message=_KEYLESS)
            raise RecordsRejectedError(
                ErrorCode.INVALID_RECORD, f"some of {count} records were refused", [first]
            )

    target = codec if rules.codec is None or attributes & CONTROL_BIT else rules.codec
    if misplaced_index >= 0 or not is_portable or target is not codec:
        if quickly and _is_slow_to_rewrite(len(section), rules):
            raise SlowValidationError
        if misplaced_index >= 0:
            if not _may_visit_records(count, stored, quickly):
                raise ApiError(
                    ErrorCode.INVALID_RECORD, f"record {misplaced_index} of {count} has a wrong offset delta"
                )
            section = renumber_records(section, count)
        return _rewritten(fields, section, largest, target, rules)
    if largest != max_timestamp or by_append_time or attributes & TIMESTAMP_TYPE_BIT:
        return _restamped(BatchHeader._make(fields), stored, rules.timestamp_type, largest)
    return fields, (frame,)


def _may_visit_records(count: int, stored: memoryview, quickly: bool) -> bool:
    """Return whether a batch has few enough records to be checked one by one in Python.

    With `quickly`, raise SlowValidationError if that would block the event loop.
    """
    if count > max(limits.ONE_BY_ONE_RECORDS_MAX, len(stored) // RECORD_BYTES_MIN):
        return False
    if quickly and count > limits.INLINE_ONE_BY_ONE_RECORDS_MAX:
        raise SlowValidationError
    return True


def _is_slow_to_rewrite(size_bytes: int, rules: ValidationRules) -> bool:
    level, levels = rules.compression_level, LEVEL_RANGES.get(rules.codec or Codec.NONE)
    is_thorough = level is not None and levels is not None and level > levels[2]
    return is_thorough or size_bytes > limits.INLINE_COMPRESSED_BYTES_MAX


def _only_batch(frame: memoryview, api_version: int) -> BatchHeader:
    """Return the header of the only batch in `frame`. A trailing partial batch is ignored, as in Kafka."""
    length = _whole_batch_length(frame, 0)
    if length is None:
        raise ApiError(ErrorCode.INVALID_RECORD, "the records hold no whole batch")
    if frame[_MAGIC_POSITION] != MAGIC:
        raise ApiError(
            ErrorCode.INVALID_RECORD, f"magic {frame[_MAGIC_POSITION]}: only batches of magic 2 are accepted"
        )
    if length < HEADER_BYTES - LOG_OVERHEAD_BYTES:
        raise ApiError(ErrorCode.CORRUPT_MESSAGE, f"batch length {length} is shorter than a header")
    header = BatchHeader._make(HEADER.unpack_from(frame))
    codec_id = header.attributes & CODEC_MASK
    if codec_id >= len(_CODECS):
        raise ApiError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"unknown compression type id {codec_id}")
    if api_version < _ZSTD_VERSION_MIN and codec_id == Codec.ZSTD:
        raise ApiError(
            ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"zstd needs Produce v7, but this is v{api_version}"
        )
    if (
        len(frame) > length + LOG_OVERHEAD_BYTES
        and _whole_batch_length(frame, length + LOG_OVERHEAD_BYTES) is not None
    ):
        raise ApiError(ErrorCode.INVALID_RECORD, "the records hold more than one batch")
    return header


def _whole_batch_length(frame: memoryview, position: int) -> int | None:
    left = len(frame) - position
    if left <= _MAGIC_POSITION:
        return None
    length: int = LENGTH.unpack_from(frame, position)[1]
    if length < _LENGTH_MIN:
        raise ApiError(ErrorCode.CORRUPT_MESSAGE, f"batch length {length} is shorter than any batch")
    magic = frame[position + _MAGIC_POSITION]
    if magic > MAGIC:
        raise ApiError(ErrorCode.CORRUPT_MESSAGE, f"unknown magic {magic}")
    return length if length + LOG_OVERHEAD_BYTES <= left else None


def _check_header(
    header: BatchHeader, frame: memoryview, rules: ValidationRules, origin: AppendOrigin
) -> None:
    """Raise ApiError for an invalid size, CRC or header field, in Kafka's order."""
    invalid = ErrorCode.INVALID_RECORD
    size_bytes = header.batch_length + LOG_OVERHEAD_BYTES
    if header.base_offset != 0:
        raise ApiError(invalid, f"base offset is {header.base_offset}, but a producer must send 0")
    if size_bytes > rules.max_message_bytes:
        raise ApiError(
            ErrorCode.MESSAGE_TOO_LARGE,
            f"the batch has {size_bytes} bytes, but max.message.bytes is {rules.max_message_bytes}",
        )
    if crc32c(frame[ATTRIBUTES_POSITION:size_bytes], 0) != header.crc:
        raise ApiError(ErrorCode.CORRUPT_MESSAGE, f"checksum {header.crc:#010x} does not match the batch")
    if header.last_offset_delta < 0:
        raise ApiError(invalid, f"invalid last offset delta {header.last_offset_delta}")
    if header.records_count <= 0:
        raise ApiError(invalid, f"invalid record count {header.records_count}")
    if header.records_count != header.last_offset_delta + 1:
        raise ApiError(invalid, f"{header.records_count} records in offsets 0 to {header.last_offset_delta}")
    if header.attributes & CONTROL_BIT and origin is AppendOrigin.CLIENT:
        raise ApiError(invalid, "clients may not write control batches")
    if header.producer_id >= 0 and header.base_sequence < 0 and origin is AppendOrigin.CLIENT:
        raise ApiError(invalid, f"producer id {header.producer_id} with base sequence {header.base_sequence}")
    if header.attributes & TIMESTAMP_TYPE_BIT and rules.timestamp_type is TimestampType.LOG_APPEND_TIME:
        raise ApiError(ErrorCode.INVALID_TIMESTAMP, "only the broker may set LogAppendTime")


def _reject_invalid_records(
    fields: HeaderFields, section: Buffer, delta_range: tuple[int, int], rules: ValidationRules, now_ms: int
) -> None:
    """Raise RecordsRejectedError for records with a missing key or a timestamp out of range (except -1)."""
    header = BatchHeader._make(fields)
    highest = now_ms + rules.timestamp_after_max_ms
    lowest = now_ms - rules.timestamp_before_max_ms
    checks_time = rules.timestamp_type is not TimestampType.LOG_APPEND_TIME
    errors: list[RecordError] = []
    total = 0
    code = ErrorCode.INVALID_RECORD
    for index, delta, has_key in iter_record_facts(section, header.records_count):
        timestamp = wrap_int64(header.base_timestamp + delta)
        if rules.is_compacted and not has_key:
            message = _KEYLESS
        elif checks_time and timestamp != NO_TIMESTAMP and not lowest <= timestamp <= highest:
            code = ErrorCode.INVALID_TIMESTAMP
            message = f"timestamp {timestamp} is not between {max(lowest, -_INT64_MAX - 1)} and {highest}"
        else:
            continue
        total += 1
        if len(errors) < RECORD_ERRORS_MAX:
            errors.append(RecordError(batch_index=index, message=message))
    if errors:
        raise RecordsRejectedError(code, f"{total} of {header.records_count} records were refused", errors)
    earliest, latest = (header.base_timestamp + delta for delta in delta_range)
    if checks_time and (latest > _INT64_MAX or earliest < -_INT64_MAX - 1):
        raise ApiError(ErrorCode.INVALID_TIMESTAMP, "timestamps beyond 64 bits")


def _rewritten(
    fields: HeaderFields, section: Buffer, max_timestamp: int, codec: Codec, rules: ValidationRules
) -> tuple[HeaderFields, tuple[memoryview, ...]]:
    level = rules.compression_level if codec is rules.codec else None
    stored: Buffer = section if codec is Codec.NONE else compress(codec, section, level)
    size_bytes = HEADER_BYTES + len(stored)
    if size_bytes > rules.max_message_bytes:
        raise ApiError(
            ErrorCode.MESSAGE_TOO_LARGE,
            f"the batch would be stored as {size_bytes} bytes, "
            f"but max.message.bytes is {rules.max_message_bytes}",
        )
    header = BatchHeader._make(fields)
    header = header._replace(
        batch_length=size_bytes - LOG_OVERHEAD_BYTES, attributes=header.attributes & ~CODEC_MASK | codec
    )
    return _restamped(header, memoryview(stored), rules.timestamp_type, max_timestamp)


def _restamped(
    header: BatchHeader, stored: memoryview, timestamp_type: TimestampType, max_timestamp: int
) -> tuple[HeaderFields, tuple[memoryview, ...]]:
    header = restamped_header(header, stored, timestamp_type, max_timestamp)
    return header, (memoryview(HEADER.pack(*header)), stored)
