"""Encodes and decodes group records, with a fast path for offset commits.

The generated encoders would take most of a commit's time. A test checks that the hand-written encoder
produces the same bytes.
"""

from __future__ import annotations

from struct import Struct, error
from typing import Any, Final

from barnabas.base.uuids import NULL_UUID
from barnabas.coordinator.offsets.commits import VALUE_VERSION
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.coordinator.runtime.record_codec import RecordCodec
from barnabas.native import accelerated
from barnabas.protocol import messages
from barnabas.system.disk import Buffer

_KEY_TYPE: Final = 1
_KEY_TYPE_BYTES: Final = b"\x00\x01"
_TYPE_AND_LENGTH: Final = Struct(">hh")
_LENGTH: Final = Struct(">h")
_PARTITION: Final = Struct(">i")
_VALUE_HEAD: Final = Struct(">hqib")  # version, offset, leader epoch, compact length of the metadata
_TIMESTAMP: Final = Struct(">q")
_NO_TAGS: Final = b"\x00"
_TOPIC_ID_TAG: Final = b"\x01\x00\x10"  # one tagged field, tag 0, 16 bytes
_TAGGED_BYTES: Final = 19

_SHORT_METADATA_MAX: Final = 126
"""The longest metadata, in bytes, whose compact length fits in one byte."""


class GroupRecordCodec(RecordCodec):
    __slots__ = ("_offset_commit_key",)

    def __init__(self) -> None:
        super().__init__("group_records")
        self._offset_commit_key = messages.OffsetCommitKey

    def encode(self, record: CoordinatorRecord) -> tuple[bytes, bytes | None]:
        if record.value_version == VALUE_VERSION and type(record.key) is self._offset_commit_key:
            encoded = _encode_offset_commit(record.key, record.value)
            if encoded is not None:
                return encoded
        return super().encode(record)

    def decode(self, key: Buffer | None, value: Buffer | None) -> CoordinatorRecord:
        if isinstance(key, bytes) and isinstance(value, bytes) and key[:2] == _KEY_TYPE_BYTES:
            decoded = _decode_offset_commit(key, value)
            if decoded is not None:
                return decoded
        return super().decode(key, value)


def encode_offset_commit_in_python(key: Any, value: Any, /) -> tuple[bytes, bytes] | None:
    """Return an offset commit's encoded key and version 4 value; None if it needs the general encoder.

    Args:
        key, value: OffsetCommitKey and OffsetCommitValue; a tombstone has version 0 and does not come here.
    """
    group = key.group.encode()
    topic = key.topic.encode()
    metadata = value.metadata.encode()
    topic_id = value.topic_id
    if len(metadata) > _SHORT_METADATA_MAX or value.unknown_tags or key.unknown_tags:
        return None
    try:
        return (
            b"".join(
                (
                    _TYPE_AND_LENGTH.pack(_KEY_TYPE, len(group)),
                    group,
                    _LENGTH.pack(len(topic)),
                    topic,
                    _PARTITION.pack(key.partition),
                )
            ),
            b"".join(
                (
                    _VALUE_HEAD.pack(VALUE_VERSION, value.offset, value.leader_epoch, len(metadata) + 1),
                    metadata,
                    _TIMESTAMP.pack(value.commit_timestamp),
                    _NO_TAGS if topic_id == NULL_UUID else _TOPIC_ID_TAG + topic_id,
                )
            ),
        )
    except error:
        return None


_encode_offset_commit = accelerated("encode_offset_commit", encode_offset_commit_in_python)


def _decode_offset_commit(key: bytes, value: bytes) -> CoordinatorRecord | None:
    """Decode a version 4 offset commit; return None if it is unusual or corrupt, for the general decoder."""
    try:
        (group_length,) = _LENGTH.unpack_from(key, 2)
        topic_at = 4 + group_length
        (topic_length,) = _LENGTH.unpack_from(key, topic_at)
        partition_at = topic_at + 2 + topic_length
        version, offset, leader_epoch, metadata_length = _VALUE_HEAD.unpack_from(value)
        timestamp_at = _VALUE_HEAD.size + metadata_length - 1
        tags_at = timestamp_at + 8
        tags = value[tags_at:]
        if (
            version != VALUE_VERSION
            or group_length < 0
            or topic_length < 0
            or metadata_length < 1
            or partition_at + 4 != len(key)
            or not (tags == _NO_TAGS or (len(tags) == _TAGGED_BYTES and tags[:3] == _TOPIC_ID_TAG))
        ):
            return None
        return CoordinatorRecord(
            messages.OffsetCommitKey(
                group=key[4:topic_at].decode(),
                topic=key[topic_at + 2 : partition_at].decode(),
                partition=_PARTITION.unpack_from(key, partition_at)[0],
            ),
            messages.OffsetCommitValue(
                offset=offset,
                leader_epoch=leader_epoch,
                metadata=value[_VALUE_HEAD.size : timestamp_at].decode(),
                commit_timestamp=_TIMESTAMP.unpack_from(value, timestamp_at)[0],
                topic_id=NULL_UUID if tags == _NO_TAGS else tags[3:],
            ),
            VALUE_VERSION,
        )
    except error, UnicodeDecodeError:
        return None
