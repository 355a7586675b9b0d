"""Offers Produce, Fetch and OffsetCommit requests to the C extension, and counts which path served them.

See docs/internals/fast-path.md.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from barnabas.base.limits import INLINE_FETCH_PARTITIONS_MAX
from barnabas.fetch.fast_fetch import FastFetches
from barnabas.handlers.fast_commits import FastCommits
from barnabas.handlers.fast_produce import FastProduces, PythonPath
from barnabas.handlers.request import DECODED_FACTOR, ENTRY_BYTES, UNCOUNTED_BYTES_MAX, RequestContext
from barnabas.handlers.services import BrokerServices
from barnabas.protocol.api_keys import ApiKey
from barnabas.replica.grants import Decline

if TYPE_CHECKING:
    from barnabas.system.worker import RunBlocking

_FETCH_BYTES_MAX: Final = ENTRY_BYTES * INLINE_FETCH_PARTITIONS_MAX
_PRODUCE: Final = int(ApiKey.PRODUCE)
_FETCH: Final = int(ApiKey.FETCH)
_COMMIT: Final = int(ApiKey.OFFSET_COMMIT)

API_KEYS: Final = (_PRODUCE, _FETCH, _COMMIT)


class FastPath:
    """Serves one broker's Produce, Fetch and OffsetCommit requests in the C extension where it can.

    Args:
        services: without their `extension`, every request is declined.
        python_path: serves a Produce request that is declined.
        run_decompression: runs work on other threads.
    """

    def __init__(
        self, services: BrokerServices, python_path: PythonPath, run_decompression: RunBlocking
    ) -> None:
        native = services.extension
        self.produces = FastProduces(native, services, python_path, run_decompression)  # type: ignore[arg-type]
        self._fetches = FastFetches(native, services.replicas.grants, services.replicas, services.fetches)  # type: ignore[arg-type]
        self._commits = FastCommits(native)  # type: ignore[arg-type]
        self._paths = {
            _PRODUCE: self.produces.paths,
            _FETCH: self._fetches.paths,
            _COMMIT: self._commits.paths,
        }
        services.fetch_history.decode = self._fetches.decode_topics

    def serve(self, context: RequestContext, api_key: int, frame: memoryview, offset: int) -> bool:
        """Offer a request, whose body starts at `offset`, to the C extension.

        Returns False if the caller must serve it in Python. A Produce that the extension declines goes to
        `python_path` instead, and the result is True.
        """
        services = context.services
        if services.extension is None or services.request_log.on:
            self._paths[api_key][Decline.CONFIG] += 1
            return False
        if api_key == _PRODUCE:
            self.produces.serve(context, frame, offset)
            return True
        if api_key == _COMMIT:
            decline = self._commits.serve(context, frame, offset)
            self._commits.paths[decline] += 1
            return decline is None
        if decline := self._fetches.serve(context, frame, offset, services.settings.fetch_max_bytes):
            self._fetches.paths[decline] += 1
            return False
        if context.connection.requests_in_flight:
            context.parked_us = services.clock.monotonic_us()
            if len(frame) > UNCOUNTED_BYTES_MAX:
                context.hold(len(frame) + min(DECODED_FACTOR * len(frame), _FETCH_BYTES_MAX))
        return True

    def statistics(self) -> dict[str, dict[str, int]]:
        """Return API name -> reason for declining -> request count; the reason "" means served in C."""
        return {
            name: {str(decline or ""): count for decline, count in counts.items()}
            for name, counts in zip(("Produce", "Fetch", "OffsetCommit"), self._paths.values(), strict=True)
        }
