"""The released `protocol.start_codecs`, generated when it is imported.

As in the releases, each function returns what it defines, and needs the globals that `compiler` supplies.
"""

from collections.abc import Callable
from typing import Any

from barnabas.protocol import schema
from barnabas.protocol.message_source import class_source, codec_source

_BOTH = {
    "BeginTransactionRecord": (0,),
    "BrokerRegistrationChangeRecord": (0, 1, 3),
    "ConfigRecord": (0,),
    "EndTransactionRecord": (0,),
    "FeatureLevelRecord": (0,),
    "KRaftVersionRecord": (0,),
    "LeaderChangeMessage": (0,),
    "RegisterBrokerRecord": (4,),
    "RegisterControllerRecord": (0,),
    "SnapshotFooterRecord": (0,),
    "SnapshotHeaderRecord": (0,),
    "VotersRecord": (0,),
}
_DECODED = _BOTH | {
    "ApiVersionsRequest": (0, 3, 4),
    "MetadataRequest": (1, 12, 13),
    "PartitionRecord": (2,),
    "TopicRecord": (0,),
}
_ENCODED = _BOTH | {"ApiVersionsResponse": (0, 3, 4), "MetadataResponse": (1, 12, 13)}

_Definition = Callable[[], dict[str, Any]]


def _define(lines: list[str]) -> _Definition:
    defined: dict[str, _Definition] = {}
    exec("\n".join(lines), globals(), defined)
    globals().update(defined)
    return defined.popitem()[1]


def _codec(name: str, version: int, decoding: bool) -> tuple[_Definition, tuple[str, ...]]:
    lines, writer = codec_source(schema.load(name), version, decoding=decoding)
    return _define(lines), tuple(writer.formats)


CLASSES = {name: _define(class_source(schema.load(name))) for name in sorted(_DECODED | _ENCODED)}

CODECS = {
    (name, version, decoding): _codec(name, version, decoding)
    for decoding, messages in ((True, _DECODED), (False, _ENCODED))
    for name, versions in messages.items()
    for version in versions
}
