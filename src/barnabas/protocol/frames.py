"""Encodes and decodes request and response headers.

This is written by hand, not with the RequestHeader message, because it is on the hot path and Kafka parses
the header more leniently than its schema says: a client id may be null, is never compact, and may be invalid
UTF-8. `net` handles the 4-byte frame length, so these functions never see it.
"""

import struct
from collections.abc import Callable
from typing import NamedTuple

from barnabas.base.errors import DecodeError
from barnabas.base.limits import HEADER_TAGS_MAX
from barnabas.native import extension
from barnabas.protocol.api_keys import FLEXIBLE_FROM, ApiKey
from barnabas.protocol.codec_runtime import FAULTS, Fault, fault_reason, read_varint

_API_VERSIONS = int(ApiKey.API_VERSIONS)
_FIXED = struct.Struct(">hhih")  # api key, api version, correlation id, length of the client id
_FIXED_BYTES = _FIXED.size
_read_fixed = _FIXED.unpack_from
_CORRELATION_ID = struct.Struct(">i")
_CORRELATION_ID_AND_NO_TAGS = struct.Struct(">ix")
_NO_CLIENT_ID = -1


class RequestHeader(NamedTuple):
    """A decoded request header. As in Kafka, a null `client_id` is empty.

    `body_offset` is where the body starts in the frame.
    """

    api_key: int
    api_version: int
    correlation_id: int
    client_id: str
    body_offset: int


def decode_request_header(frame: memoryview) -> RequestHeader:
    """Return the header of a request frame (without its length).

    The version is not validated here but by the router, because an ApiVersions request of any version gets a
    response (KIP-511). The header's tagged fields are skipped, since none is defined.

    Raises:
        DecodeError: truncated, malformed, or an API key without a known header.
    """
    if extension is not None:
        header = extension.decode_header(FLEXIBLE_FROM, RequestHeader, frame)
        if header is not None:
            return header
    try:
        api_key, api_version, correlation_id, length = _read_fixed(frame, 0)
        position = _FIXED_BYTES
        if length > 0:
            position += length
            if position > len(frame):
                raise DecodeError(f"request header: client id of {length} bytes, {len(frame) - 10} left")
            client_id = str(frame[_FIXED_BYTES:position], "utf-8", "replace")
        elif length < _NO_CLIENT_ID:
            raise DecodeError(f"request header: client id of {length} bytes")
        else:
            client_id = ""
        if api_version >= FLEXIBLE_FROM[api_key]:
            if frame[position]:
                position = _skip_tags(frame, position)
            else:
                position += 1
    except KeyError:
        raise DecodeError(f"request header: unknown API key {api_key}") from None
    except FAULTS as fault:
        raise DecodeError(
            f"cannot read the request header in a frame of {len(frame)} bytes: {fault_reason(fault)}"
        ) from None
    return RequestHeader(api_key, api_version, correlation_id, client_id, position)


def _skip_tags(frame: memoryview, position: int) -> int:
    count, position = read_varint(frame, position)
    if count > HEADER_TAGS_MAX:
        raise Fault(f"{count} tagged fields, the limit is {HEADER_TAGS_MAX}")
    for _ in range(count):
        _, position = read_varint(frame, position)
        size, position = read_varint(frame, position)
        position += size
        if position > len(frame):
            raise IndexError(position)
    return position


def encode_request_header(
    api_key: int, api_version: int, correlation_id: int, client_id: str | None
) -> bytes:
    """Encode a request header.

    Raises:
        KeyError: no such API.
        ValueError: the client id is longer than 32767 bytes.
    """
    flexible = api_version >= FLEXIBLE_FROM[api_key]
    raw = b"" if client_id is None else client_id.encode()
    length = _NO_CLIENT_ID if client_id is None else len(raw)
    try:
        head = _FIXED.pack(api_key, api_version, correlation_id, length)
    except struct.error as error:
        raise ValueError(f"request header: {error}") from None
    return head + raw + (b"\0" if flexible else b"")


def response_header_packer(api_key: int, api_version: int) -> Callable[[int], bytes]:
    """Return a function that encodes the response header for a correlation id.

    The ApiVersions response header never has tagged fields (KIP-511).
    """
    if api_version >= FLEXIBLE_FROM[api_key] and api_key != _API_VERSIONS:
        return _CORRELATION_ID_AND_NO_TAGS.pack
    return _CORRELATION_ID.pack


def decode_response_header(frame: memoryview, api_key: int, api_version: int) -> tuple[int, int]:
    """Return correlation id and body offset of a response frame (without its length).

    Raises:
        DecodeError: truncated or malformed.
    """
    try:
        (correlation_id,) = _CORRELATION_ID.unpack_from(frame, 0)
        position = _CORRELATION_ID.size
        if api_version >= FLEXIBLE_FROM[api_key] and api_key != _API_VERSIONS:
            position = _skip_tags(frame, position)
    except FAULTS as fault:
        raise DecodeError(
            f"cannot read the response header in a frame of {len(frame)} bytes: {fault_reason(fault)}"
        ) from None
    return correlation_id, position
