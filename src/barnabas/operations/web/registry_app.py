"""The schema registry's HTTP layer: authentication, limits and thread pools.

Like the console, it has no credentials of its own. Each request logs in to the broker as its sender, so the
ACLs of the `_schemas` topic decide. It is a bare ASGI application because it must start quickly.
"""

import base64
import logging
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

from anyio import CapacityLimiter, to_thread

from barnabas.client.cluster import Cluster, Retry
from barnabas.client.errors import BrokerError, ClientError, LoginError, error_name
from barnabas.operations.registry import api, json_text
from barnabas.operations.registry.changes import Context, Decision, Effort, NeedsEffortError
from barnabas.operations.registry.errors import Code, RegistryError
from barnabas.operations.registry.formats import Parser
from barnabas.operations.registry.formats.worker import WorkerParser
from barnabas.operations.registry.limits import REQUEST_BYTES_MAX
from barnabas.operations.registry.state import State
from barnabas.operations.registry.store import TIMEOUT_S, Store
from barnabas.operations.web.console.access import Target, UserCluster
from barnabas.operations.web.hosts import is_misdirected
from barnabas.security.sasl.client import Credentials
from barnabas.security.sasl.exchange import OAUTHBEARER

CONNECTIONS_MAX: Final = 500
"""High, because every serializer keeps a connection open."""

_BUFFERED_BYTES_MAX: Final = 128 << 20
"""The total of all bodies in transit. A body of up to _PIECE_BYTES is always admitted."""

_PIECE_BYTES: Final = 64 << 10
_THREADS_MAX: Final = {"id": 4, Effort.LOOK_UP: 4, Effort.PARSE: 2, Effort.CHANGE: 2}
"""Pool sizes. Lookups by id have their own pool, since they are served while the topic is unavailable."""

SWITCH_INTERVAL_S: Final = 0.0002
"""The GIL switch interval. A lookup waits this long per busy thread after each of dozens of system calls."""

_LOOKUP_BYTES_MAX: Final = 256 << 10
_MEDIA_TYPE: Final = "application/vnd.schemaregistry.v1+json"

_log = logging.getLogger("barnabas.operations.web.metrics_process")  # the one logger of the web process

Message = dict[str, Any]


class RegistryApp:
    def __init__(self, target: Target, store: Store, parser: Parser, *, is_on_loopback: bool) -> None:
        self._target, self._store, self._parser = target, store, WorkerParser(parser)
        self._is_on_loopback = is_on_loopback
        self._threads = {kind: CapacityLimiter(count) for kind, count in _THREADS_MAX.items()}
        self._idle: list[Cluster] = []
        self._mechanisms = [one for one in target.mechanisms if one != OAUTHBEARER]
        self._buffered_bytes = 0

    async def __call__(
        self,
        scope: Message,
        receive: Callable[[], Awaitable[Message]],
        send: Callable[[Message], Awaitable[None]],
    ) -> None:
        headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in scope["headers"]}
        method, path = scope["method"], scope["raw_path"].decode("latin-1")
        deadline_s, held = time.monotonic() + TIMEOUT_S, [0]
        try:
            try:
                self._check_headers(method, headers)
                logins = self._logins(headers.get("authorization", ""))
                body = await self._body(receive, headers, held)
                query = scope["query_string"].decode("latin-1")
                respond = partial(
                    self._respond, partial(api.route, method, path, query, body), logins, deadline_s
                )
                effort = Effort.LOOK_UP if len(body) <= _LOOKUP_BYTES_MAX else Effort.PARSE
                status, content = 200, await self._run(respond, effort, path)
                self._account_buffered(held, len(content))
            except Exception as failure:
                error = _as_registry_error(failure)
                status = error.status
                content = json_text.dump({"error_code": error.code, "message": str(error)}).encode()
            await _send(send, status, content)
        finally:
            self._account_buffered(held, 0)

    async def _run(self, respond: Callable[[Effort], bytes], effort: Effort, path: str) -> bytes:
        """Run `respond` in the thread pool for its cost, and again in a costlier one if it needs that.

        Separate pools keep costly requests from delaying lookups.
        """
        while True:
            kind = "id" if effort == Effort.LOOK_UP and path.startswith("/schemas/ids/") else effort
            try:
                return await to_thread.run_sync(respond, effort, limiter=self._threads[kind])
            except NeedsEffortError as need:
                effort = need.effort

    def _account_buffered(self, held: list[int], size_bytes: int) -> None:
        """Record the bytes that a request buffers; raise BUSY for a large one if the total is too high."""
        self._buffered_bytes += size_bytes - held[0]
        held[0] = size_bytes
        if size_bytes > _PIECE_BYTES and self._buffered_bytes > _BUFFERED_BYTES_MAX:
            raise RegistryError(Code.BUSY, "Too many large requests or responses are in transit; try again")

    def _check_headers(self, method: str, headers: dict[str, str]) -> None:
        """Reject a wrong Host or Content-Type, and any request with Origin, which comes from a browser."""
        if "origin" in headers:
            raise RegistryError(Code.FORBIDDEN, "Requests from web pages are not allowed")
        if is_misdirected(headers, self._target.allowed_hosts, only_browsers=not self._is_on_loopback):
            raise RegistryError(Code.MISDIRECTED, "This host name is not in schema.registry.allowed.hosts")
        media_type = headers.get("content-type", "").partition(";")[0].strip().lower()
        if method in ("POST", "PUT") and media_type and not media_type.endswith(("json", "/octet-stream")):
            raise RegistryError(Code.UNSUPPORTED_MEDIA_TYPE, f"Send Content-Type: {_MEDIA_TYPE}")

    async def _body(
        self, receive: Callable[[], Awaitable[Message]], headers: dict[str, str], held: list[int]
    ) -> bytes:
        body, has_more = bytearray(), True
        while has_more:
            if max(len(body), int(headers.get("content-length", 0))) > REQUEST_BYTES_MAX:
                raise RegistryError(
                    Code.TOO_LARGE, f"The request is larger than {REQUEST_BYTES_MAX >> 20} MiB"
                )
            message = await receive()
            if message["type"] != "http.request":
                raise RegistryError(Code.BAD_REQUEST, "The request is incomplete")
            body += message.get("body", b"")
            has_more = message.get("more_body", False) or len(body) > REQUEST_BYTES_MAX
            self._account_buffered(held, len(body))
        return bytes(body)

    def _logins(self, header: str) -> list[Credentials]:
        """Return the SASL logins for an Authorization header: for a password, one per mechanism."""
        if not self._target.mechanisms:
            return []
        scheme, _, secret = header.partition(" ")
        if scheme.lower() == "bearer" and OAUTHBEARER in self._target.mechanisms:
            return [Credentials(OAUTHBEARER, token=secret.strip)]
        try:
            user, _, password = base64.b64decode(secret).decode().partition(":")
        except ValueError:
            user = password = ""
        if scheme.lower() != "basic" or not user or not self._mechanisms:
            raise RegistryError(Code.UNAUTHORIZED, "Log in with your Kafka credentials")
        return [Credentials(one, user, password) for one in self._mechanisms]

    @contextmanager
    def _connected(self, logins: list[Credentials]) -> Iterator[tuple[Cluster, bool]]:
        """Yield a broker client with the HTTP user's login, and whether the schemas topic may exist.

        Only connections without a login are reused, so a revoked password ends access at once.
        """
        for login in logins:
            with UserCluster(self._target, login, "barnabas-registry") as cluster:
                try:
                    exists = self._store.authorize(cluster)
                except LoginError:
                    continue
                # Each failed mechanism costs a delay, and most users of a broker share one.
                self._mechanisms = sorted(self._mechanisms, key=lambda one: one != login.mechanism)
                yield cluster, exists
                return
        if logins:
            raise RegistryError(Code.UNAUTHORIZED, "The broker refused these credentials")
        try:
            reused = self._idle.pop()
        except IndexError:
            reused = UserCluster(self._target, None, "barnabas-registry")
        try:
            yield reused, True
        except BaseException as error:
            if not isinstance(error, NeedsEffortError):
                reused.close()  # a response may be in flight
            raise
        finally:
            self._idle.append(reused)

    def _respond(
        self, route: Callable[[], api.Call], logins: list[Credentials], deadline_s: float, effort: Effort
    ) -> bytes:
        def check_time() -> None:
            if time.monotonic() > deadline_s:
                raise RegistryError(
                    Code.TIMEOUT, f"The request took longer than {TIMEOUT_S:.0f} s; try again"
                )

        def decide(state: State) -> Decision:
            return call.run(Context(state=state, parser=self._parser, check_time=check_time, effort=effort))

        check_time()
        call = route()
        with self._connected(logins) as (cluster, exists):
            if call.is_write and effort == Effort.CHANGE:
                result = self._store.write(cluster, decide)
            else:
                result, _ = decide(self._read(cluster, call) if exists else State())
        return (result if isinstance(result, str) else json_text.dump(result)).encode(
            errors="backslashreplace"
        )

    def _read(self, cluster: Cluster, call: api.Call) -> State:
        """Return the registry's state. If reading fails, a request for a known id gets the cached state."""
        if "id" not in call.request.names or call.request.id not in self._store.state.schemas:
            return self._store.read(cluster)
        patient, cluster.retry = cluster.retry, Retry(0)
        try:
            return self._store.read(cluster, wait_s=0.05)
        except ClientError, RegistryError:
            cluster.close()
            return self._store.state
        finally:
            cluster.retry = patient


def _as_registry_error(error: Exception) -> RegistryError:
    if isinstance(error, RegistryError):
        return error
    if isinstance(error, BrokerError) and error_name(error.code).endswith("AUTHORIZATION_FAILED"):
        return RegistryError(
            Code.FORBIDDEN, f"{error}; changes need Write and DescribeConfigs, the first also Create"
        )
    if isinstance(error, ClientError):
        return RegistryError(Code.STORE, f"Error in the backend data store: {error}")
    _log.error("internal error in the schema registry; please report this", exc_info=error)
    return RegistryError(Code.INTERNAL, "Internal error; see the broker's log")


async def _send(send: Callable[[Message], Awaitable[None]], status: int, content: bytes) -> None:
    """Send a response in chunks, so that the call lasts until a slow client has read it."""
    headers = {
        "content-type": _MEDIA_TYPE,
        "content-length": str(len(content)),
        "x-content-type-options": "nosniff",
        "cross-origin-resource-policy": "same-origin",
    } | ({"www-authenticate": 'Basic realm="Kafka", charset="UTF-8"'} if status == 401 else {})
    pairs = [(name.encode(), value.encode()) for name, value in headers.items()]
    await send({"type": "http.response.start", "status": status, "headers": pairs})
    for at in range(0, len(content) or 1, _PIECE_BYTES):
        end = at + _PIECE_BYTES
        await send({"type": "http.response.body", "body": content[at:end], "more_body": end < len(content)})
