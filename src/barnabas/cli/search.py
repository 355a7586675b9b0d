"""The options with which `consume` searches a topic, and the state of such a search."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

import click

from barnabas.cli.options import ParamType
from barnabas.cli.output import print_notice
from barnabas.cli.progress import SearchProgress
from barnabas.cli.record_decoder import PartDecoder
from barnabas.cli.record_display import format_hint
from barnabas.cli.root import CommandFailed
from barnabas.client.consumer import ConsumedRecord, part_of
from barnabas.client.key_formats import KeyFormat, likely_formats
from barnabas.client.record_filter import RecordFilter
from barnabas.protocol.record_batch import BatchHeader
from barnabas.protocol.records import first_key_and_value

_LISTED_PARTITIONS_MAX = 6
_SAMPLES_MAX = 20
_EMPTY_SAMPLE = 0.02
"""What a batch without the searched part counts for, so that later keys are still seen."""


class WantedText(ParamType):
    """An option type for a text to search for, whose escapes the search interprets."""

    name = "text"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> bytes:  # noqa: ARG002
        return value if isinstance(value, bytes) else str(value).encode("utf-8", "surrogateescape")


class WantedHeader(ParamType):
    """An option type for NAME or NAME=VALUE, whose escapes the search interprets."""

    name = "header"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[str, bytes | None]:
        if isinstance(value, tuple):
            return value
        name, equals, text = value.partition("=")
        return name, WantedText().convert(text, param, ctx) if equals else None


def search_options(command: Callable[..., None]) -> Callable[..., None]:
    command = click.option(
        "--contains",
        "value_texts",
        type=WantedText(),
        multiple=True,
        metavar="TEXT",
        help="Show only records whose value contains TEXT; if repeated, all of them. These three options "
        "take escapes such as \\xff.",
    )(command)
    command = click.option(
        "--header",
        "headers",
        type=WantedHeader(),
        multiple=True,
        metavar="NAME[=VALUE]",
        help="Show only records that have this header, with exactly this value if one is given; if repeated, "
        "all of them.",
    )(command)
    return click.option(
        "--key",
        "keys",
        type=WantedText(),
        multiple=True,
        metavar="TEXT",
        help="Show only records with exactly this key, in any window; if repeated, any of them.",
    )(command)


class Search:
    """Applies a filter to a consumer's batches and records, and counts those that it rejects.

    Args:
        decoder: the one with which `wanted` decodes records.

    Attributes:
        ends: the offset at which the search stops in each partition, unless it follows the topic.
    """

    def __init__(
        self,
        wanted: RecordFilter,
        before_time_ms: int | None,
        *,
        quiet: bool,
        decoder: PartDecoder | None = None,
    ) -> None:
        self._wanted = wanted if before_time_ms is None else replace(wanted, before_time_ms=before_time_ms)
        self._quiet = quiet
        self._decoder, self._decoders = decoder, decoder.probes if decoder else {}
        self._undecoded = 0
        self._samples = 0.0
        self._guessed: set[tuple[str, str]] = set()
        self._hints: dict[str, None] = {}
        self._key_format = KeyFormat(wanted.key_window, wanted.key_format)
        for key in wanted.keys:
            inner = key
            with suppress(ValueError):
                inner = wanted.key_window.split_text(key)[0] if wanted.key_window else key
            try:
                KeyFormat(number=wanted.key_format).encode(inner)
            except ValueError as error:
                self._hints[f"--key does not fit --key-format: {error}"] = None
        self.progress = SearchProgress(quiet=quiet)
        self.ends: Mapping[int, int] | None = None

    def skips(self, partition: int, batch: BatchHeader, records: bytes | bytearray) -> bool:
        """Return whether a batch has no match, and count its records if so."""
        if self._samples < _SAMPLES_MAX and batch.records_count:
            self._sample(*first_key_and_value(records))
        end = batch.next_offset if self.ends is None else self.ends[partition]
        searched = part_of(batch, range(end))
        if searched is None or not self._wanted.rules_out(batch, records):
            return False
        self.progress.add_misses(searched.records_count)
        return True

    def rejects(self, record: ConsumedRecord) -> bool:
        failures = self._decoder.failures if self._decoder else 0
        if self._wanted.matches(record):
            return False
        if self._decoder and self._decoder.failures > failures:
            self._undecoded += 1
        self.progress.add_misses(1)
        return True

    def check_complete(self) -> None:
        """Raise CommandFailed if records that were passed over may match."""
        if self._undecoded:
            raise CommandFailed(
                f"the search is incomplete: {self._undecoded:,} of the records could not be decoded, and may "
                "match; the warnings above give the cause"
            )

    def _sample(self, key: bytes | None, value: bytes | None) -> None:
        parts = {"key": key, "value": value}
        searched = {
            part: data for part, data in parts.items() if data and part in self._wanted.searched_parts
        }
        self._samples += 1 if searched else _EMPTY_SAMPLE
        for part, data in searched.items():
            chosen = self._key_format if part == "key" else KeyFormat()
            try:
                chosen.check(data)
            except ValueError as error:
                self._hints[f"a key does not fit --key-format: {error}"] = None
            for guess in likely_formats(part, data, chosen.name, self._decoders.get(part)):
                if (part, guess.name) not in self._guessed:
                    self._guessed.add((part, guess.name))
                    self._hints[format_hint(part, guess, "search")] = None

    def explain_no_match(self) -> None:
        """If nothing has matched, say which option would decode the records."""
        if not self.progress.records and not self._quiet:
            for hint in self._hints:
                print_notice(hint)


def how_to_go_on(limit: str, unread: Sequence[tuple[int, int]]) -> str:
    """Describe a search that the option `limit` ended, given the next offset of each unread partition."""
    text = f"{limit} ended the search, so later records may match too. Raise that limit"
    if len(unread) > _LISTED_PARTITIONS_MAX:
        return f"{text}, or leave it out."
    starts = ", and with ".join(f"-p {partition} --offset {offset}" for partition, offset in unread)
    return f"{text}, or replace the starting point and start again with {starts}."
