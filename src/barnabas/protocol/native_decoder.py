"""Builds the plans (field layouts) with which `native/messages.c` decodes frequent or large messages.

A plan is derived from the catalogue, like the generated decoder that is its reference and its fallback.
"""

import sys
from collections.abc import Mapping
from functools import partial
from typing import Any

from barnabas import native
from barnabas.protocol import schema
from barnabas.protocol.codec_runtime import Codec
from barnabas.protocol.schema import FieldSpec, StructSpec
from barnabas.protocol.structures import UNSET

MESSAGES = (
    "ConsumerGroupHeartbeatRequest",
    "FetchRequest",
    "FetchResponse",
    "ListOffsetsRequest",
    "OffsetCommitRequest",
    "ProduceRequest",
    "TxnOffsetCommitRequest",
)

_KINDS = {"int8": 1, "int16": 2, "int32": 4, "int64": 8, "uuid": 16, "string": ord("s"), "records": ord("r")}
_ARRAY, _NULLABLE_ARRAY, _STRUCT, _CONSTANT, _CALL, _NO_TAGS, _ONE_TAG = b"[?{=(tT"

_COMMON_TAG = "ReplicaState"
"""The only tagged field decoded in C. Followers send it in every fetch; the others are rare."""

_Step = tuple[int, object]


def native_decoder(name: str, version: int, names: Mapping[str, Any], generated: Codec) -> Codec:
    """Return the C extension's decoder for a message version, or `generated` if there is none.

    Args:
        names: the message's classes by name.
    """
    if native.extension is None or name not in MESSAGES:
        return generated
    message = schema.load(name)
    flexible = version in message.head.flexible

    def struct(spec: StructSpec, is_sent: bool) -> _Step:
        layout = [names[spec.class_name]]
        tags: tuple[object, ...] = ("unknown_tags", (_NO_TAGS if flexible and is_sent else _CONSTANT, None))
        for field in spec.fields:
            attribute = sys.intern(field.attribute)
            if field.name == _COMMON_TAG and version in field.tagged:
                tags = (
                    attribute,
                    (_ONE_TAG, (field.tag, value(field), default(field))),
                    "unknown_tags",
                    (_CONSTANT, None),
                )
                continue
            if is_sent and version in field.versions and version not in field.tagged:
                layout += attribute, value(field)
            elif slot := message.lazy_slot(field):
                layout += sys.intern(slot), (_CONSTANT, UNSET)
            else:
                layout += attribute, default(field)
        return _STRUCT, (*layout, *tags)

    def value(field: FieldSpec) -> _Step:
        one = struct(field.struct, True) if field.struct else (_KINDS[field.type], version in field.nullable)
        return (_NULLABLE_ARRAY if version in field.nullable else _ARRAY, one) if field.is_array else one

    def default(field: FieldSpec) -> _Step:
        if field.default != schema.EMPTY:
            return _CONSTANT, field.default
        return struct(field.struct, False) if field.struct and not field.is_array else (_CALL, list)

    return partial(native.extension.decode_message, struct(message.root, True), flexible, generated)
