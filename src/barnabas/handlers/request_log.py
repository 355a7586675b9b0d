"""The request log: one JSON line per request, with the fields of Apache Kafka's `kafka.request.logger` (F46).

It is on while that logger's level is DEBUG, or with `request.log.file`. The file is written at the end of
each loop iteration. What cannot be written is dropped and counted, so a full disk or pipe stalls no request.

A full file is renamed to NAME.1. A file that logrotate has moved is reopened.
"""

from __future__ import annotations

import json
import logging
import os
import stat
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.limits import INLINE_RESPONSE_BYTES_MAX
from barnabas.net.client_information import ClientInformation
from barnabas.protocol.api_keys import ApiKey
from barnabas.system.features import O_BINARY, O_NONBLOCK
from barnabas.system.modes import FILE_MODE

if TYPE_CHECKING:
    from barnabas.handlers.request import NodeContext
    from barnabas.protocol.structures import Message
    from barnabas.replica.fetch import FetchOutcome

LOGGER_NAME: Final = "kafka.request.logger"

PARTITIONS_MAX: Final = 500
"""Partitions of one fetch that a line shows."""

PENDING_BYTES_MAX: Final = 4 * 1024 * 1024
"""The most bytes buffered in one loop iteration; further lines are dropped and counted."""

_HIDDEN: Final = "[hidden]"
_SECRET_FIELDS: Final = frozenset(
    ("authBytes", "salt", "saltedPassword", "requestData", "responseData", "hmac", "tokenId")
)
_PROTOCOLS: Final = {0: "PLAINTEXT", 1: "SSL", 2: "SASL_PLAINTEXT", 3: "SASL_SSL"}
_RECHECK_WRITES: Final = 16
"""Writes between checks for a moved file."""

_log = logging.getLogger(__name__)
_requests = logging.getLogger(LOGGER_NAME)


def _call(call: Callable[[], object]) -> None:
    call()


class RequestLog:
    """Writes one JSON line for each of a broker's requests, to a file or the request logger.

    Attributes:
        lines, dropped: the numbers of lines written and lost.
    """

    __slots__ = (
        "_call_at_turn_end",
        "_fd",
        "_has_failed",
        "_is_torn",
        "_max_bytes",
        "_path",
        "_pending",
        "_pending_bytes",
        "_until_recheck",
        "_written_bytes",
        "dropped",
        "lines",
        "on",
    )

    def __init__(
        self,
        call_at_turn_end: Callable[[Callable[[], object]], object] = _call,
        *,
        path: str | None = None,
        max_bytes: int = 2**63 - 1,
    ) -> None:
        """Create the log.

        Args:
            call_at_turn_end: schedules a call for the end of this loop iteration.
            path: the file; without one, lines go to the logger's handlers.
            max_bytes: the size at which the file is rotated.
        """
        self._call_at_turn_end = call_at_turn_end
        self._path = path or None
        self._max_bytes = max_bytes
        self._fd = -1
        self._pending: list[bytes] = []
        self._pending_bytes = 0
        self._written_bytes = 0
        self._until_recheck = 0
        self._has_failed = False
        self._is_torn = False  # the last line is incomplete
        self.lines = 0
        self.dropped = 0
        self.on = False
        if self._path is not None:
            _requests.setLevel(logging.DEBUG)
        self.refresh()

    def refresh(self) -> None:
        """Turn request logging on or off according to the logger's current level."""
        self.on = _requests.isEnabledFor(logging.DEBUG)

    def write(self, entry: dict[str, Any]) -> None:
        """Log one request as a JSON line. For a file it is buffered, or dropped if the buffer is full."""
        text = json.dumps(entry, separators=(",", ":"), default=str)
        if self._path is None:
            self.lines += 1
            _requests.debug("Completed request:%s", text)
            return
        line = text.encode("utf-8", "surrogateescape") + b"\n"
        if self._pending_bytes + len(line) > PENDING_BYTES_MAX:
            self.dropped += 1
            return
        if not self._pending:
            self._call_at_turn_end(self.flush)
        self._pending.append(line)
        self._pending_bytes += len(line)

    def flush(self) -> None:
        """Write the buffered lines to the file; on an error they are counted as dropped."""
        if not self._pending:
            return
        count, data = len(self._pending), b"".join(self._pending)
        self._pending, self._pending_bytes = [], 0
        try:
            self._append(data)
        except OSError as error:
            self.dropped += count
            if not self._has_failed:
                self._has_failed = True
                _log.error(
                    "cannot write the request log %s, so it will miss requests: %s; check request.log.file "
                    "and its disk",
                    self._path,
                    os.strerror(error.errno or 0),
                )
            self._close()
        else:
            self._has_failed = False
            self.lines += count

    def statistics(self) -> dict[str, int]:
        return {"lines": self.lines, "dropped": self.dropped}

    def close(self) -> None:
        self.flush()
        self._close()

    def _append(self, data: bytes) -> None:
        assert self._path is not None
        if self._fd >= 0 and self._until_recheck <= 0 and not self._is_same_file():
            self._close()
        if self._fd < 0:
            self._open(self._path)
        if self._written_bytes and self._written_bytes + len(data) > self._max_bytes:
            self._close()  # first, for Windows
            os.replace(self._path, f"{self._path}.1")
            self._open(self._path)
        self._until_recheck -= 1
        self._write_all(b"\n" + data if self._is_torn else data)

    def _open(self, path: str) -> None:
        # Non-blocking: the path may be a pipe that nobody reads.
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | O_BINARY | O_NONBLOCK
        self._fd = os.open(path, flags, FILE_MODE)
        status = os.fstat(self._fd)
        self._written_bytes = status.st_size
        self._until_recheck = _RECHECK_WRITES
        if stat.S_ISREG(status.st_mode) and status.st_size == 0:
            self._is_torn = False

    def _write_all(self, data: bytes) -> None:
        written = os.write(self._fd, data)
        self._written_bytes += written
        self._is_torn = written < len(data)
        if self._is_torn:
            self._written_bytes += os.write(
                self._fd, data[written:]
            )  # raises the cause, such as a full disk or pipe
            self._is_torn = False

    def _is_same_file(self) -> bool:
        assert self._path is not None
        self._until_recheck = _RECHECK_WRITES
        try:
            return os.path.samestat(os.stat(self._path), os.fstat(self._fd))
        except FileNotFoundError:
            return False

    def _close(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
        self._fd = -1
        self._written_bytes = 0


class RequestLogEntry:
    """The fields of one request log line, collected while the request is handled."""

    __slots__ = ("_as_json", "_denied", "_fetch", "_log", "_request", "_response", "_throttle", "_version")

    def __init__(self, log: RequestLog, request: Message, version: int) -> None:
        from barnabas.protocol.message_json import message_json  # noqa: PLC0415 - no start needs it

        self._log = log
        self._version = version
        self._as_json: Callable[[Message, int], dict[str, Any]] = message_json
        self._request = _hide_secrets(message_json(request, version), request.api_key)
        self._response: dict[str, Any] | None = None
        self._fetch: dict[str, Any] | None = None
        self._denied: list[dict[str, str]] = []
        self._throttle: dict[str, object] = {}

    def throttled(self, quota: str, throttle_ms: int) -> None:
        self._throttle = {"throttleTimeMs": throttle_ms, "throttledBy": quota}
        if self._response is not None and "throttleTimeMs" in self._response:
            self._response["throttleTimeMs"] = throttle_ms

    def denied(self, operation: str, resource_type: str, name: str) -> None:
        if len(self._denied) < PARTITIONS_MAX:
            self._denied.append({"operation": operation, "resourceType": resource_type, "resourceName": name})

    def answered(self, response: Message) -> None:
        """Record the response with its secrets masked. Call it before the file slices are released."""
        self._response = _hide_secrets(self._as_json(response, self._version), None)

    def answered_encoded(self, response: type[Message], body: bytes) -> None:
        """Decode and record a pre-encoded response; for a large one, record only its size."""
        if len(body) > 4 * INLINE_RESPONSE_BYTES_MAX:
            self._response = {"sizeInBytes": len(body)}
            return
        self.answered(response.decode(body, self._version))

    def fetched(self, outcome: FetchOutcome) -> None:
        """Record why a fetch completed and what it read, including partitions implied by its session."""
        partitions = outcome.partitions
        shown = [
            {
                "topic": partition.topic,
                "partition": partition.partition,
                "fetchOffset": partition.fetch_offset,
                "highWatermark": result.high_watermark,
                "sizeInBytes": 0 if result.records is None else result.records.length,
                "errorCode": int(result.error_code),
            }
            for partition, result in zip(partitions[:PARTITIONS_MAX], outcome.results, strict=False)
        ]
        self._fetch = {
            "reason": outcome.reason.value,
            "sizeInBytes": outcome.records_bytes,
            "partitionCount": len(partitions),
            "partitions": shown,
        }

    def write(self, context: NodeContext, responded_us: int, sent_us: int) -> None:
        """Write the line of a completed request. The times are those of `request_times.count_request`."""
        connection = context.connection
        parked_us = responded_us if context.parked_us < 0 else context.parked_us
        client = connection.context or ClientInformation()
        listener = connection.listener_name
        endpoint = context.services.advertised.get(listener)
        entry = {
            "isForwarded": False,
            "requestHeader": {
                "requestApiKey": context.spec.key,
                "requestApiVersion": context.api_version,
                "correlationId": context.correlation_id,
                "clientId": context.client_id,
                "requestApiKeyName": ApiKey(context.spec.key).name,
            },
            "request": self._request,
            "response": self._response,
            "connection": connection.id,
            "totalTimeMs": (sent_us - context.received_us) / 1000,
            "requestQueueTimeMs": 0.0,
            "localTimeMs": (parked_us - context.received_us) / 1000,
            "remoteTimeMs": (responded_us - parked_us) / 1000,
            "throttleTimeMs": (self._response or {}).get("throttleTimeMs", 0),
            "responseQueueTimeMs": 0.0,
            "sendTimeMs": (sent_us - responded_us) / 1000,
            "securityProtocol": _PROTOCOLS[0 if endpoint is None else endpoint.security_protocol],
            "principal": context.principal,
            "listener": listener,
            "clientInformation": {"softwareName": client.name, "softwareVersion": client.version},
        }
        if self._fetch is not None:
            entry["fetch"] = self._fetch
        if self._denied:
            entry["denied"] = self._denied
        self._log.write(entry | self._throttle)


def _hide_secrets(request: dict[str, Any], api_key: int | None) -> dict[str, Any]:
    """Mask a logged message's credentials and any config values that may be secret, in place; return it."""
    for fields in (request, *request.get("upsertions", ()), *request.get("tokens", ())):
        if isinstance(fields, dict):
            fields.update(dict.fromkeys(_SECRET_FIELDS & fields.keys(), _HIDDEN))
    if api_key in (ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS):
        for resource in request["resources"]:
            if isinstance(resource, dict):
                _hide_configs(resource)
    return request


def _hide_configs(resource: dict[str, Any]) -> None:
    from barnabas.config.definitions import BROKER, GROUP, TOPIC, without_url_logins  # noqa: PLC0415
    from barnabas.metadata.image import ConfigResourceType  # noqa: PLC0415

    kind = resource["resourceType"]
    if kind == ConfigResourceType.BROKER_LOGGER:
        return
    tables = {
        ConfigResourceType.BROKER: BROKER,
        ConfigResourceType.TOPIC: TOPIC,
        ConfigResourceType.GROUP: GROUP,
    }
    table = tables.get(kind)
    for config in resource["configs"]:
        if not isinstance(config, dict):
            continue
        name = config["name"]
        if table is None or name not in table or table.definition(name).sensitive:
            config["value"] = _HIDDEN
        elif isinstance(config["value"], str):
            config["value"] = without_url_logins(config["value"])
