"""The error codes of the REST API."""

from enum import IntEnum

_MESSAGE_CHARS_MAX = 4000
"""Messages are truncated, because they quote their input."""


class Code(IntEnum):
    """Error codes whose first three digits are the HTTP status."""

    BAD_REQUEST = 400
    NO_ROUTE = 404
    METHOD_NOT_ALLOWED = 405
    INCOMPATIBLE = 409
    TOO_LARGE = 413
    UNSUPPORTED_MEDIA_TYPE = 415
    MISDIRECTED = 421
    UNPROCESSABLE = 422
    INTERNAL = 500
    BUSY = 503
    UNAUTHORIZED = 40101
    FORBIDDEN = 40301
    SUBJECT_NOT_FOUND = 40401
    VERSION_NOT_FOUND = 40402
    SCHEMA_NOT_FOUND = 40403
    SUBJECT_SOFT_DELETED = 40404
    SUBJECT_NOT_SOFT_DELETED = 40405
    VERSION_SOFT_DELETED = 40406
    VERSION_NOT_SOFT_DELETED = 40407
    CONFIG_NOT_FOUND = 40408
    MODE_NOT_FOUND = 40409
    INVALID_SCHEMA = 42201
    INVALID_VERSION = 42202
    INVALID_COMPATIBILITY = 42203
    INVALID_MODE = 42204
    NOT_PERMITTED = 42205
    REFERENCED = 42206
    INVALID_SUBJECT = 42208
    INVALID_RULE_SET = 42210
    STORE = 50001
    TIMEOUT = 50002


class RegistryError(Exception):
    def __init__(self, code: int, message: str) -> None:
        super().__init__(
            message if len(message) <= _MESSAGE_CHARS_MAX else f"{message[:_MESSAGE_CHARS_MAX]}…"
        )
        self.code = code

    @property
    def status(self) -> int:
        return int(self.code) if self.code < 1000 else self.code // 100


class InvalidSchemaError(RegistryError):
    def __init__(self, reason: object) -> None:
        super().__init__(Code.INVALID_SCHEMA, f"Invalid schema: {reason}")


class DataError(ValueError):
    """A record or a JSON value does not fit its schema."""


class LookupFailedError(DataError):
    """The registry has not said which schema a record's id stands for, or that there is none."""


class AmbiguousMessageError(DataError):
    """A Protobuf record's message type depends on which client wrote it."""
