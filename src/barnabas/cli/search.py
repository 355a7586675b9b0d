"""The options with which `consume` searches a topic, and the state of such a search."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import click

from barnabas.cli.options import ParamType
from barnabas.cli.produce import Escaped
from barnabas.cli.progress import SearchProgress
from barnabas.cli.record_text import unescape, unescape_bytes
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.selection import RecordFilter
from barnabas.protocol.record_batch import BatchHeader

_LISTED_PARTITIONS_MAX = 6


class WantedHeader(ParamType):
    """An option type for NAME or NAME=VALUE, with backslash escapes."""

    name = "header"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[str, bytes | None]:
        if isinstance(value, tuple):
            return value
        name, equals, text = value.partition("=")
        try:
            return unescape(name), unescape_bytes(text) if equals else None
        except ValueError as error:
            self.fail(str(error), param, ctx)


def search_options(command: Callable[..., None]) -> Callable[..., None]:
    command = click.option(
        "--contains",
        type=Escaped(),
        metavar="TEXT",
        help="Show only records whose value contains TEXT. These three options take escapes such as \\xff.",
    )(command)
    command = click.option(
        "--header",
        "headers",
        type=WantedHeader(),
        multiple=True,
        metavar="NAME[=VALUE]",
        help="Show only records that have this header, with exactly this value if one is given.",
    )(command)
    return click.option(
        "--key", type=Escaped(), metavar="TEXT", help="Show only records with exactly this key."
    )(command)


class Search:
    """Applies a filter to a consumer's batches and records, and counts those that it rejects.

    Attributes:
        ends: the offset at which the search stops in each partition, unless it follows the topic.
    """

    def __init__(self, wanted: RecordFilter, before_time_ms: int | None, *, quiet: bool) -> None:
        self._before_time_ms = before_time_ms
        self._wanted = wanted
        self.progress = SearchProgress(quiet=quiet)
        self.ends: Mapping[int, int] | None = None

    def skips(self, partition: int, batch: BatchHeader, records: bytes | bytearray) -> bool:
        """Return whether a batch has neither a match nor the end of the search, and count it if so."""
        if self.ends is not None and batch.last_offset >= self.ends[partition]:
            return False
        if self._before_time_ms is not None and batch.max_timestamp >= self._before_time_ms:
            return False
        if self._wanted.may_match_in(records):
            return False
        self.progress.add_misses(batch.records_count)
        return True

    def rejects(self, record: ConsumedRecord) -> bool:
        if self._wanted.matches(record):
            return False
        self.progress.add_misses(1)
        return True


def how_to_go_on(limit: str, unread: Sequence[tuple[int, int]]) -> str:
    """Describe a search that the option `limit` ended, given the next offset of each unread partition."""
    text = f"{limit} ended the search, so later records may match too. Raise that limit"
    if len(unread) > _LISTED_PARTITIONS_MAX:
        return f"{text}, or leave it out."
    starts = ", and with ".join(f"-p {partition} --offset {offset}" for partition, offset in unread)
    return f"{text}, or start again with {starts}."
