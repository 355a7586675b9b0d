"""The released function for decoded output. Only the alias table leads here."""

from collections.abc import Callable
from typing import Any

from barnabas.cli.schema_options import MapEntries, PartDecoder
from barnabas.client.consumer import ConsumedRecord


def decoding_renderer(
    url: str | None,
    timeout_s: float,
    template: Callable[[ConsumedRecord], bytes] | None,
    map_entries: MapEntries = None,
    messages: Any = None,
) -> Callable[[ConsumedRecord], bytes]:
    return PartDecoder(url, timeout_s, map_entries, messages).renderer(template)
