"""One blocking connection to a broker. Requests may be pipelined, because brokers respond in order."""

import math
import socket
import time
from collections import deque
from copy import copy
from typing import TYPE_CHECKING, Any

from barnabas.base.errors import DecodeError, ErrorCode
from barnabas.client.address import address_text
from barnabas.client.errors import (
    ConnectionLostError,
    InvalidArgumentError,
    LoginError,
    NotKafkaError,
    UnsupportedByBrokerError,
    error_name,
)
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.frames import decode_response_header, encode_request_header
from barnabas.security.client_config import ClientSecurity
from barnabas.security.errors import AuthenticationError, RetriableLoginError

if TYPE_CHECKING:
    from ssl import SSLContext

RESPONSE_BYTES_MAX = 512 * 1024 * 1024
"""A longer response means that the peer does not speak the Kafka protocol.

Fetches ask for less than 64 MiB, but a single batch may be larger.
"""

_FIRST_WITH_FENCED_BROKERS = 2
_SOFTWARE_NAME = "barnabas"

_OTHER_PROTOCOL = "a TLS listener (set security.protocol with --command-config), or another service?"


class Conversation:
    """Encodes requests and matches responses to them for one connection, without I/O."""

    def __init__(self, client_id: str, software_version: str) -> None:
        self._client_id = client_id
        self._software_version = software_version
        self._next_correlation_id = 0
        self._waiting: deque[tuple[int, int, int]] = deque()  # (correlation id, key, version)
        self._versions: dict[int, tuple[int, int]] | None = None

    @property
    def in_flight(self) -> int:
        return len(self._waiting)

    @property
    def offered_versions(self) -> dict[int, tuple[int, int]]:
        """The other side's oldest and newest version, by API key; empty before the handshake."""
        return self._versions or {}

    def handshake_frame(self, version: int | None = None) -> list[bytes]:
        """Return the ApiVersions request that opens every connection, by default in the newest version."""
        newest = _newest(messages.BY_KEY[ApiKey.API_VERSIONS])
        request = messages.ApiVersionsRequest(
            client_software_name=_SOFTWARE_NAME, client_software_version=self._software_version
        )
        return self._frame(ApiKey.API_VERSIONS, newest if version is None else version, request)

    def handshake_received(self, response: Any) -> int | None:
        """Store the version ranges from an ApiVersions response.

        Returns:
            None on success; otherwise the version to retry with (KIP-511: error 35 carries the range).
        Raises:
            NotKafkaError: another error.
        """
        ranges = {entry.api_key: (entry.min_version, entry.max_version) for entry in response.api_keys}
        if response.error_code == ErrorCode.UNSUPPORTED_VERSION:
            theirs: int = ranges.get(ApiKey.API_VERSIONS, (0, 0))[1]
            return min(theirs, _newest(messages.BY_KEY[ApiKey.API_VERSIONS]))
        if response.error_code:
            raise NotKafkaError(f"the broker refused ApiVersions: {error_name(response.error_code)}")
        self._versions = ranges
        return None

    def version_of(self, api_key: int) -> int:
        """Return the newest version that both sides speak.

        Raises:
            UnsupportedByBrokerError: there is none.
        """
        assert self._versions is not None, "no handshake yet"
        spec = messages.BY_KEY[api_key]
        theirs = self._versions.get(api_key)
        if theirs is None:
            raise UnsupportedByBrokerError(f"the broker does not offer {spec.name}")
        oldest, newest = spec.valid_versions[0], _newest(spec)
        version = min(theirs[1], newest)
        if version < max(theirs[0], oldest):
            ours = f"{oldest}-{newest}"
            raise UnsupportedByBrokerError(
                f"{spec.name}: the broker speaks versions {theirs[0]}-{theirs[1]}, this client {ours}"
            )
        return version

    def request_frame(self, api_key: int, request: Any, version: int | None = None) -> list[bytes]:
        """Encode a request as [length, header, body], and count it as in flight unless it has acks=0."""
        version = self.version_of(api_key) if version is None else version
        if api_key == ApiKey.DESCRIBE_CLUSTER and version < _FIRST_WITH_FENCED_BROKERS:
            request = copy(request)
            request.include_fenced_brokers = False  # before Kafka 4.0, only active brokers can be listed
        return self._frame(api_key, version, request)

    def _frame(self, api_key: int, version: int, request: Any) -> list[bytes]:
        correlation_id = self._next_correlation_id
        self._next_correlation_id = (correlation_id + 1) & 0x7FFFFFFF
        header = encode_request_header(api_key, version, correlation_id, self._client_id)
        try:
            body = request.encode(version)
        except ValueError as error:
            raise InvalidArgumentError(f"invalid argument: {error}") from error
        if api_key != ApiKey.PRODUCE or request.acks != 0:
            self._waiting.append((correlation_id, api_key, version))
        return [(len(header) + len(body)).to_bytes(4, "big"), header, body]

    def response(self, frame: memoryview) -> Any:
        """Decode the next response; `frame` excludes the length prefix.

        Raises:
            NotKafkaError: the response is malformed or has the wrong correlation id.
        """
        correlation_id, api_key, version = self._waiting.popleft()
        spec = messages.BY_KEY[api_key]
        try:
            received_id, end = decode_response_header(frame, api_key, version)
            if received_id != correlation_id:
                raise NotKafkaError(f"expected correlation id {correlation_id}, received {received_id}")
            if api_key == ApiKey.API_VERSIONS and bytes(frame[end : end + 2]) == b"\x00\x23":
                version = 0  # an UNSUPPORTED_VERSION response uses the oldest format
            return spec.response.decode(frame[end:], version)
        except DecodeError as error:
            raise NotKafkaError(f"{spec.name} v{version}: malformed response: {error}") from error


def _newest(spec: messages.ApiSpec) -> int:
    """Return an API's newest version that is not marked unstable."""
    return spec.valid_versions[-1] - int(spec.latest_unstable)


class Connection:
    """A blocking connection to a broker. Creating it does the TLS, ApiVersions and SASL handshakes.

    Args:
        request_timeout_s: how long a response may take, in addition to the request's own wait time.
    """

    def __init__(
        self,
        host: str,
        port: int,
        *,
        client_id: str,
        software_version: str,
        connect_timeout_s: float = 10.0,
        request_timeout_s: float = 30.0,
        security: ClientSecurity | None = None,
    ) -> None:
        self._security = security or ClientSecurity()
        self._login_due_s = math.inf
        self._throttle_s = 0.0  # the broker holds the next request for this long
        self._received: deque[Any] = deque()  # responses read ahead of a re-authentication
        self._host = host
        self.address = address_text(host, port)
        self._request_timeout_s = request_timeout_s
        self._conversation = Conversation(client_id, software_version)
        self._why_closed = f" without responding: {_OTHER_PROTOCOL}"
        try:
            self._socket = socket.create_connection((host, port), timeout=connect_timeout_s)
        except OSError as error:
            raise ConnectionLostError(f"cannot reach {self.address}: {error.strerror or error}") from error
        except UnicodeError as error:
            raise InvalidArgumentError(f"{host!r} is not a valid host name") from error
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.settimeout(request_timeout_s)
        try:
            if self._security.tls is not None:
                self._start_tls(self._security.tls, host)
            self._handshake()
            self._log_in()
        except BaseException:
            self._socket.close()
            raise

    def _handshake(self) -> None:
        self._send(self._conversation.handshake_frame())
        lower = self._conversation.handshake_received(self.receive())
        if lower is not None:
            self._send(self._conversation.handshake_frame(lower))
            if self._conversation.handshake_received(self.receive()) is not None:
                raise NotKafkaError(f"{self.address} refuses every version of ApiVersions")

    def _start_tls(self, context: SSLContext, host: str) -> None:
        import ssl  # noqa: PLC0415 - slow to import

        try:
            self._socket = context.wrap_socket(self._socket, server_hostname=host)
        except ssl.SSLCertVerificationError as error:
            why = f"{error.verify_message}; check the host name and ssl.truststore.location"
            raise LoginError(f"{self.address}: certificate not accepted: {why}") from error
        except OSError as error:
            raise ConnectionLostError(
                f"{self.address}: the TLS handshake failed (is it a TLS listener?): {error}"
            ) from error
        self._why_closed = ": does it need a client certificate (ssl.keystore.location)?"

    def _log_in(self) -> None:
        if self._security.credentials is None:
            self._why_closed = ": does it need a SASL login (--command-config)?"
            return
        while self._conversation.in_flight:
            self._received.append(self._read_response())
        login, result, began_s = self._security.credentials.login(self._host), None, time.monotonic()
        try:
            while True:
                step: Any = login.send(result)
                if callable(step):
                    result = step()
                else:
                    self._send(self._conversation.request_frame(step.api_key, step))
                    result = self._read_response()
        except StopIteration as done:
            self._login_due_s = math.inf if done.value is None else began_s + done.value / 1000
        except RetriableLoginError as error:
            raise ConnectionLostError(f"{self.address}: {error}") from None
        except AuthenticationError as error:
            raise LoginError(f"{self.address}: {error}") from None

    def fileno(self) -> int:
        return self._socket.fileno()

    @property
    def in_flight(self) -> int:
        """The number of responses that `receive` has not returned yet."""
        return self._conversation.in_flight + len(self._received)

    def version_of(self, api_key: int) -> int:
        return self._conversation.version_of(api_key)

    def send(self, api_key: int, request: Any) -> None:
        """Send a request without waiting for its response."""
        if time.monotonic() >= self._login_due_s:
            self._log_in()
        self._send(self._conversation.request_frame(api_key, request))

    def receive(self, extra_wait_s: float = 0.0) -> Any:
        """Return the response to the oldest request in flight. `extra_wait_s` is added to the timeout."""
        return self._received.popleft() if self._received else self._read_response(extra_wait_s)

    def _read_response(self, extra_wait_s: float = 0.0) -> Any:
        self._socket.settimeout(self._request_timeout_s + extra_wait_s + self._throttle_s)
        length = int.from_bytes(self._receive_exactly(4), "big", signed=True)
        if not 4 <= length <= RESPONSE_BYTES_MAX:
            raise NotKafkaError(f"{self.address} does not respond like a Kafka broker: {_OTHER_PROTOCOL}")
        self._why_closed = ""
        response = self._conversation.response(self._receive_exactly(length))
        self._throttle_s = max(0, getattr(response, "throttle_time_ms", 0)) / 1000
        return response

    def request(self, api_key: int, request: Any, extra_wait_s: float = 0.0) -> Any:
        """Send a request and return its response. No other request may be in flight."""
        assert self.in_flight == 0
        self.send(api_key, request)
        return self.receive(extra_wait_s)

    def close(self) -> None:
        """Close the socket; idempotent."""
        self._socket.close()

    def _send(self, parts: list[bytes]) -> None:
        try:
            self._socket.sendall(b"".join(parts))
        except OSError as error:
            raise ConnectionLostError(f"{self.address}: {error.strerror or error}") from error

    def _receive_exactly(self, length: int) -> memoryview:
        buffer = memoryview(bytearray(length))
        got = 0
        while got < length:
            try:
                count = self._socket.recv_into(buffer[got:])
            except ConnectionResetError:
                count = 0
            except TimeoutError as error:
                raise ConnectionLostError(f"{self.address} did not respond in time") from error
            except OSError as error:
                raise ConnectionLostError(f"{self.address}: {error.strerror or error}") from error
            if count == 0:
                raise ConnectionLostError(f"{self.address} closed the connection{self._why_closed}")
            got += count
        return buffer
