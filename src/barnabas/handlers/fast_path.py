"""Offers Produce and Fetch requests to the C extension, and counts which path served them.

See docs/internals/fast-path.md.
"""

from __future__ import annotations

from collections import defaultdict
from types import ModuleType
from typing import Final

from barnabas.fetch.fast_fetch import FastFetches
from barnabas.handlers import fast_produce
from barnabas.handlers.request import RequestContext
from barnabas.handlers.services import Services
from barnabas.protocol.api_keys import ApiKey
from barnabas.replica.grants import Decline

_PRODUCE: Final = int(ApiKey.PRODUCE)

API_KEYS: Final = (_PRODUCE, int(ApiKey.FETCH))


class FastPath:
    """The fast path of one broker.

    Args:
        native: the extension; without it every request is declined.
    """

    def __init__(self, services: Services, native: ModuleType | None) -> None:
        self._native = native
        self._grants = services.replicas.grants
        self._produces: defaultdict[str | None, int] = defaultdict(int)
        self._fetches = FastFetches(native, self._grants, services.replicas, services.fetches)  # type: ignore[arg-type]

    def serve(self, context: RequestContext, api_key: int, frame: memoryview, offset: int) -> bool:
        """Serve a request whose body starts at `offset`. After False, the Python path serves it."""
        services = context.services
        decline: str | None
        if self._native is None or services.request_log.on:
            decline = Decline.CONFIG
        elif api_key == _PRODUCE:
            decline = fast_produce.serve(self._native, self._grants, context, frame, offset)
        else:
            decline = self._fetches.serve(context, frame, offset, services.settings.fetch_max_bytes)
            if decline is None:
                return True  # counted when it completes, which may yet be on the Python path
        (self._produces if api_key == _PRODUCE else self._fetches.paths)[decline] += 1
        return decline is None

    def statistics(self) -> dict[str, dict[str, int]]:
        """Return the requests of each API by the reason for declining them; "" is the fast path."""
        return {
            name: {str(decline or ""): count for decline, count in counts.items()}
            for name, counts in (("Produce", self._produces), ("Fetch", self._fetches.paths))
        }
