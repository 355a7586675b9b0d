"""`barnabas consume`: records of a topic to standard output."""

import os
import re
import stat
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import IO, Any

import click

from barnabas.cli.held_back import HeldBack
from barnabas.cli.options import (
    Bootstrap,
    Duration,
    GroupName,
    Moment,
    ParamType,
    TopicName,
    bootstrap_option,
    connect,
    lines_output_option,
    partitions_option,
)
from barnabas.cli.output import print_notice, print_warning
from barnabas.cli.produce import Escaped
from barnabas.cli.progress import Progress
from barnabas.cli.record_decoder import PartDecoder, chosen_decoder
from barnabas.cli.record_display import (
    Render,
    for_terminal,
    with_format_hints,
    with_line_break_warning,
    with_transaction_warnings,
)
from barnabas.cli.record_text import TEMPLATE_FIELDS, compile_template
from barnabas.cli.root import CommandFailed
from barnabas.cli.schema_options import decoding_options, is_registry_implied
from barnabas.cli.search import Search, how_to_go_on, search_options
from barnabas.cli.signals import termination_as_interrupt
from barnabas.client import admin
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import DEFAULT_FETCH_BYTES, ConsumedRecord, Consumer
from barnabas.client.key_formats import KeyFormat
from barnabas.client.membership import Membership
from barnabas.client.record_filter import RecordFilter
from barnabas.client.record_json import record_to_json
from barnabas.client.selection import held_back, start_of_last
from barnabas.client.share_consumer import Acknowledge, ShareConsumer

_PLAIN_TEMPLATE = "{value}\\n"
_FOLLOW_WAIT_MS = 500
_SHARE_RECORDS_MAX = 500
_WRITE_BYTES = 64 * 1024
_STARTS_AT_END = "starting at the end of the topic; add --from-beginning or --from-time 10m for older records"
_KCAT_FIELDS = {
    "%t": "{topic}",
    "%p": "{partition}",
    "%o": "{offset}",
    "%T": "{timestamp_ms}",
    "%k": "{key}",
    "%s": "{value}",
    "%h": "{headers}",
}


class StartOffset(ParamType):
    """An option type: earliest, latest, an offset, or a negative number counted from the end."""

    name = "offset"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str | int:
        if isinstance(value, int):
            return value
        if value in ("earliest", "latest"):
            return str(value)
        try:
            return int(value)
        except ValueError:
            self.fail(f"{value!r} is neither earliest, latest nor a number", param, ctx)


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """Where to start: either `offset` (earliest, latest, N, or -N from the end) or the time `time_ms`."""

    offset: str | int | None
    time_ms: int | None

    def positions(
        self, cluster: Cluster, topic: str, partitions: list[int], *, read_committed: bool
    ) -> dict[int, int]:
        """Return the first offset to read of each partition."""
        if self.time_ms is not None:
            # Not the last stable offset: what an open transaction holds back is too early as well.
            ends = admin.list_offsets(cluster, topic, partitions, admin.LATEST)
            found = admin.list_offsets(cluster, topic, partitions, self.time_ms)
            return {number: ends[number] if offset < 0 else offset for number, offset in found.items()}
        latest = admin.list_offsets(cluster, topic, partitions, admin.LATEST, read_committed=read_committed)
        if self.offset == "latest":
            return latest
        earliest = admin.list_offsets(cluster, topic, partitions, admin.EARLIEST)
        if self.offset == "earliest":
            return earliest
        assert isinstance(self.offset, int)
        if self.offset < 0:
            held = {number: range(earliest[number], latest[number]) for number in partitions}
            return {
                number: start_of_last(
                    cluster, topic, number, one, -self.offset, read_committed=read_committed
                )
                for number, one in held.items()
            }
        ends = admin.list_offsets(cluster, topic, partitions, admin.LATEST)
        for number in partitions:
            if not earliest[number] <= self.offset <= ends[number]:
                bounds = f"{earliest[number]} to {ends[number]}"
                raise CommandFailed(f"{topic}-{number} holds offsets {bounds}, not {self.offset}")
        return dict.fromkeys(partitions, self.offset)

    def resume(
        self, cluster: Cluster, topic: str, committed: dict[int, int | None], *, read_committed: bool
    ) -> dict[int, int]:
        """Return each partition's committed offset, clamped to its log, or else the configured start."""
        known = {number: offset for number, offset in committed.items() if offset is not None}
        first, last = (
            admin.list_offsets(cluster, topic, [*known], end) for end in (admin.EARLIEST, admin.LATEST)
        )
        fresh = self.positions(
            cluster, topic, sorted(committed.keys() - known), read_committed=read_committed
        )
        return fresh | {
            number: min(max(offset, first[number]), last[number]) for number, offset in known.items()
        }


@click.command()
@click.argument("topic", type=TopicName())
@partitions_option
@click.option(
    "--group",
    "-g",
    type=GroupName(),
    help="Join this group and commit. The start options apply to partitions without a committed offset.",
)
@click.option("--from-beginning", is_flag=True, help="Start at the earliest record (--offset earliest).")
@click.option(
    "--offset",
    type=StartOffset(),
    metavar="N|earliest|latest|-N",
    help="Where to start; -N is N records before the end.  [default: latest]",
)
@click.option(
    "--from-time",
    type=Moment(),
    metavar="TIME",
    help="Start at the first record at or after TIME, by default in UTC.",
)
@click.option(
    "--before-time",
    type=Moment(),
    metavar="TIME",
    help="Show only records from before TIME, and stop at the end. The default start is then earliest.",
)
@search_options
@click.option(
    "--max-messages", "-n", type=click.IntRange(1), metavar="N", help="Stop after N records, or N matches."
)
@click.option(
    "--follow/--exit-at-end",
    default=None,
    help="Wait for new records, or stop at the current end offsets.  [default: --follow]",
)
@click.option(
    "--idle-exit",
    type=Duration("s", click.FloatRange(0)),
    metavar="SECONDS",
    help="Stop after this long without records.",
)
@click.option(
    "--template",
    "-f",
    metavar="TEXT",
    help="How to write a record: {" + "} {".join(TEMPLATE_FIELDS) + "} and escapes.  [default: {value}\\n]",
)
@click.option(
    "--null", type=Escaped(), default="", metavar="TEXT", help="What null looks like in a template."
)
@click.option(
    "--isolation",
    type=click.Choice(["read_uncommitted", "read_committed"]),
    default="read_committed",
    show_default=True,
    help="read_uncommitted also shows the records of open and aborted transactions, and marks them.",
)
@click.option("--check-crc/--no-check-crc", default=True, show_default=True, help="Verify every batch.")
@click.option(
    "--fetch-bytes",
    type=click.IntRange(1, 256 * 1024 * 1024),
    default=DEFAULT_FETCH_BYTES,
    show_default=True,
    metavar="N",
    help="Size limit of a fetch response.",
)
@click.option(
    "--share-group", type=GroupName(), metavar="GROUP", help="Take records as a member of this share group."
)
@click.option(
    "--ack",
    type=click.Choice(["accept", "release", "reject"]),
    help="With --share-group: how to acknowledge records once they are written.  [default: accept]",
)
@decoding_options
@click.option("--quiet", "-q", is_flag=True, help="No summary on standard error.")
@bootstrap_option
@lines_output_option
def command(
    *,
    topic: str,
    partitions: tuple[int, ...],
    from_beginning: bool,
    offset: str | int | None,
    from_time: int | None,
    max_messages: int | None,
    follow: bool | None,
    idle_exit: float | None,
    template: str | None,
    null: bytes,
    isolation: str,
    check_crc: bool,
    fetch_bytes: int,
    quiet: bool,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
    group: str | None = None,
    share_group: str | None = None,
    ack: str | None = None,
    before_time: int | None = None,
    headers: tuple[tuple[str, bytes | None], ...] = (),
    keys: tuple[bytes, ...] = (),
    value_texts: tuple[bytes, ...] = (),
    **decoding: Any,
) -> None:
    """Read records from TOPIC and write them to standard output.

    \b
    Examples:
      barnabas consume orders --from-beginning --exit-at-end > orders.txt
      barnabas consume orders --group billing --from-beginning
      barnabas consume orders -p 0 --offset -10 -f '{offset} {key} {value}\\n'
      barnabas consume orders --from-time 10m --exit-at-end --header trace-id=4bf92f35 --output json
      barnabas consume counts --from-beginning --key-format int --value-format long --key 199
      barnabas consume jobs --share-group workers -n 10
      barnabas consume orders --from-beginning --schema-registry http://localhost:8081
      barnabas consume orders --from-beginning --proto protos/ --value-message shop.Order
    """
    wanted = RecordFilter(keys=keys, value_texts=value_texts, headers=headers)
    _check_combinations(click.get_current_context().params, wanted)
    as_text = _template(output, template, null)
    decoder = chosen_decoder(timeout, is_searching=bool(wanted.searched_parts), **decoding)
    render = _renderer(as_text, template, decoder, quiet=quiet)
    if group is not None or share_group is not None:  # to leave the group
        click.get_current_context().with_resource(termination_as_interrupt())
    if share_group is not None:
        with connect(bootstrap_server, timeout) as cluster:
            sharer = ShareConsumer(cluster, share_group, topic, check_crc=check_crc, fetch_bytes=fetch_bytes)
            kind = Acknowledge[(ack or "accept").upper()]
            _consume_shared(sharer, render, kind, records_max=max_messages, idle_s=idle_exit, quiet=quiet)
        return
    exits_at_end = follow is False or before_time is not None
    is_search = wanted.has_conditions or (before_time is not None and group is None)
    search = _search(wanted, decoder, from_time, before_time, quiet=quiet) if is_search else None
    if offset is None and from_time is None:
        has_hint = group is None and (exits_at_end or is_search) and not quiet
        offset = _default_start(from_beginning or before_time is not None, has_hint)
    read_topic(
        partial(connect, bootstrap_server, timeout),
        topic,
        render,
        partitions=partitions,
        group=group,
        start=Start(offset=offset, time_ms=from_time),
        read_committed=isolation == "read_committed",
        records_max=max_messages,
        idle_s=idle_exit,
        progress=search.progress if search else Progress("consumed", quiet=quiet),
        exits_at_end=exits_at_end,
        check_crc=check_crc,
        fetch_bytes=fetch_bytes,
        before_time_ms=before_time,
        search=search,
    )
    if search is not None:
        search.check_complete()


def _renderer(
    as_text: Render | None, template: str | None, decoder: PartDecoder | None, *, quiet: bool
) -> Render:
    """Return the function that decodes and formats a record, and suggests formats for what it shows raw."""
    if as_text is not None and sys.stdout.isatty():
        as_text = for_terminal(as_text)
    elif as_text is not None and template is None:
        as_text = with_line_break_warning(as_text)
    if decoder is not None and is_registry_implied() and not sys.stdout.isatty():
        decoder = decoder.without_schemas()  # a variable or a file must not change what a copy stores
    render = decoder.renderer(as_text) if decoder else as_text or record_to_json
    if as_text is not None and "{transaction}" not in (template or ""):
        render = with_transaction_warnings(render)
    if quiet:
        return render
    shown = "{key}{value}" if as_text is None else template or _PLAIN_TEMPLATE
    chosen = {part: "text" for part in ("key", "value") if f"{{{part}}}" in shown}
    if "key" in chosen and decoder:
        chosen["key"] = KeyFormat(decoder.key_window, decoder.formats.get("key")).name
    return with_format_hints(render, chosen, decoder.probes if decoder else {})


def _default_start(is_from_beginning: bool, has_hint: bool) -> str:
    if has_hint and not is_from_beginning:
        print_notice(_STARTS_AT_END)
    return "earliest" if is_from_beginning else "latest"


def _search(
    wanted: RecordFilter,
    decoder: PartDecoder | None,
    from_ms: int | None,
    before_ms: int | None,
    *,
    quiet: bool,
) -> Search:
    return Search(_completed(wanted, decoder, from_ms), before_ms, quiet=quiet, decoder=decoder)


def _completed(wanted: RecordFilter, decoder: PartDecoder | None, from_time_ms: int | None) -> RecordFilter:
    """Return a filter that sees records as they are displayed."""
    wanted = replace(wanted, from_time_ms=from_time_ms)
    if wanted.headers:
        from barnabas.operations.redrive.dead_letters import BINARY_NUMBERS

        wanted = replace(wanted, number_headers=BINARY_NUMBERS)
    if decoder is None:
        return wanted
    return replace(
        wanted,
        decode=decoder.decode,
        decoded_parts=decoder.parts,
        may_decode_in=decoder.may_decode_in,
        key_format=decoder.formats.get("key"),
        key_window=decoder.key_window,
    )


def _check_combinations(given: dict[str, Any], wanted: RecordFilter) -> None:
    group, share_group = given["group"], given["share_group"]
    if sum((given["from_beginning"], given["offset"] is not None, given["from_time"] is not None)) > 1:
        raise click.UsageError("give only one of --from-beginning, --offset and --from-time")
    if group is not None and (given["partitions"] or share_group is not None):
        raise click.UsageError("--group excludes --partition and --share-group")
    if given["ack"] is not None and share_group is None:
        raise click.UsageError("--ack requires --share-group")
    if given["before_time"] is not None and given["follow"]:
        raise click.UsageError("--before-time ends the reading, so it excludes --follow")
    if given["before_time"] is not None and given["before_time"] < 0:
        raise click.UsageError(
            f"no record is from before the time {given['before_time']}; "
            "to read all records and stop, use --from-beginning --exit-at-end"
        )
    if wanted.has_conditions and (group, share_group) != (None, None):
        raise click.UsageError(
            "--key, --header and --contains exclude --group and --share-group, because the group would "
            "commit the records that do not match, and nobody would see them"
        )
    if share_group is not None:
        _check_share_options(exits_at_end=given["follow"] is False)


def read_topic(
    new_client: Callable[[], Cluster],
    topic: str,
    render: Callable[[ConsumedRecord], bytes],
    *,
    partitions: tuple[int, ...],
    group: str | None,
    start: Start,
    read_committed: bool,
    records_max: int | None,
    idle_s: float | None,
    progress: Progress,
    exits_at_end: bool = False,
    check_crc: bool = True,
    fetch_bytes: int = DEFAULT_FETCH_BYTES,
    before_time_ms: int | None = None,
    search: Search | None = None,
) -> None:
    """Write a topic's records to standard output, alone or as a member of `group`.

    Args:
        before_time_ms: with `exits_at_end` and no search, a partition also ends at its first record that is
            this late. A group must not commit records that it has passed over.
        search: only its matches are written and count for `records_max`.
    """
    read = partial(
        Consumer,
        check_crc=check_crc,
        max_wait_ms=_FOLLOW_WAIT_MS,
        fetch_bytes=fetch_bytes,
        skips=search.skips if search else None,
    )
    held = HeldBack(topic, progress)
    write = partial(
        _consume,
        render,
        held=held,
        records_max=records_max,
        idle_s=idle_s,
        progress=progress,
        search=search,
        before_ms=None if search else before_time_ms,
    )
    with new_client() as cluster, ExitStack() as cleanup:
        wanted = _wanted_partitions(topic, partitions, len(cluster.topic(topic).partitions))
        member = None if group is None else Membership(new_client(), group, topic)
        if search is not None:
            cleanup.callback(search.explain_no_match)
        cleanup.callback(progress.finish)
        if member is not None:
            cleanup.push(lambda raised, *_: member.leave(interrupted=raised is not None))
        while True:
            committed = dict.fromkeys(wanted) if member is None else member.join()
            positions = start.resume(cluster, topic, committed, read_committed=read_committed)
            latest = partial(
                admin.list_offsets, cluster, topic, [*positions], admin.LATEST, read_committed=read_committed
            )
            ends = latest() if exits_at_end else None
            if exits_at_end and read_committed:
                held.report(held_back(cluster, topic, [*positions]))
            if search is not None:
                search.ends = ends
            consumer = read(cluster, topic, positions, read_committed=read_committed)
            if write(consumer, member, ends=ends):
                if search is not None and consumer.positions:
                    cluster.close()  # fetches may be in flight
                    ends = ends or latest()
                    progress.clear()
                    _report_limit(consumer, ends, "-n" if progress.records == records_max else "--idle-exit")
                return
            cluster.close()  # fetches for the old assignment may be in flight
            cluster.forget_topic(topic)


def _report_limit(consumer: Consumer, ends: dict[int, int], limit: str) -> None:
    if unread := sorted(entry for entry in consumer.positions.items() if entry[1] < ends[entry[0]]):
        print_notice(how_to_go_on(limit, unread))


def _template(output: str, template: str | None, null: bytes) -> Callable[[ConsumedRecord], bytes] | None:
    """Return the function that formats a record, or None for JSON."""
    if output == "json":
        if template is not None:
            raise click.UsageError("--template and --output json are mutually exclusive")
        return None
    try:
        render = compile_template(_PLAIN_TEMPLATE if template is None else template, null)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--template") from error
    if template and not any(f"{{{field}}}" in template for field in TEMPLATE_FIELDS):
        ours = re.sub("%.", lambda found: _KCAT_FIELDS.get(found[0], found[0]), template)
        if ours != template:
            print_warning(f"the template is written as it stands, because % marks no field; try -f '{ours}'")
    return render


def _wanted_partitions(topic: str, partitions: tuple[int, ...], count: int) -> list[int]:
    for partition in partitions:
        if partition >= count:
            raise CommandFailed(f"there is no partition {partition}; {topic} has {count}")
    return sorted(set(partitions)) or list(range(count))


def _consume(
    render: Callable[[ConsumedRecord], bytes],
    consumer: Consumer,
    member: Membership | None,
    *,
    ends: dict[int, int] | None,
    held: HeldBack,
    records_max: int | None,
    idle_s: float | None,
    progress: Progress,
    search: Search | None,
    before_ms: int | None,
) -> bool:
    """Write records to standard output until the offsets `ends`, `records_max`, or `idle_s` without any.

    Returns True then, or False earlier if the member must rejoin its group.
    """
    last_record_s = time.monotonic()
    # Buffer the output, because stdout may be unbuffered (PYTHONUNBUFFERED) and a write per record is slow.
    pending = bytearray()
    rendered = dict(consumer.positions)
    is_shared_terminal, is_piped = sys.stdout.isatty(), _is_piped()

    def flush() -> bool:
        """Write the output, then commit its offsets if due. Return False if the member must rejoin."""
        if pending and is_shared_terminal:
            progress.clear()
        elif pending and is_piped:
            progress.stop_drawing()
        _write(sys.stdout.buffer, pending)
        if member is not None:
            member.processed |= rendered
        return member is None or not member.must_rejoin()

    _drop_finished(consumer, ends)
    if not flush():
        return False
    while consumer.positions or ends is None:
        if not consumer.positions:  # the group has more members than partitions
            time.sleep(_FOLLOW_WAIT_MS / 1000)
        before = progress.records_read
        for record in consumer.poll() if consumer.positions else ():
            # ListOffsets cannot find this end, because it takes a transaction marker for a record.
            is_too_late = before_ms is not None and record.timestamp_ms >= before_ms
            if is_too_late or (ends is not None and record.offset >= ends[record.partition]):
                if is_too_late and ends is not None and record.offset + 1 < ends[record.partition]:
                    progress.clear()
                    _report_late_record(record)
                consumer.unassign(record.partition)
                continue
            if search is not None and search.rejects(record):
                continue
            pending += render(record)
            progress.add(len(record.key or b"") + len(record.value or b""))
            rendered[record.partition] = record.offset + 1
            if progress.records == records_max:
                consumer.positions[record.partition] = record.offset + 1
                flush()
                return True
            if len(pending) >= _WRITE_BYTES and not flush():
                return False
        rendered |= consumer.positions  # past transaction markers too
        if not flush():
            return False
        _drop_finished(consumer, ends)
        now = time.monotonic()
        held.watch(consumer.held_back)
        if progress.records_read > before or consumer.is_failing or consumer.repeats_fetch:
            last_record_s = now
        elif idle_s is not None and now - last_record_s >= idle_s:
            held.report(consumer.held_back)
            break
    return True


def _is_piped() -> bool:
    with suppress(OSError):
        mode = os.fstat(sys.stdout.fileno()).st_mode
        return stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode)
    return False


def _report_late_record(record: ConsumedRecord) -> None:
    print_notice(
        f"{record.topic}-{record.partition} stops at offset {record.offset}, its first record that is too "
        "late; to check the times of later records, leave out --group"
    )


def _check_share_options(*, exits_at_end: bool) -> None:
    source = click.get_current_context().get_parameter_source
    names = ("partitions", "from_beginning", "offset", "from_time", "before_time", "isolation")
    if any(source(name) is click.core.ParameterSource.COMMANDLINE for name in names):
        raise click.UsageError(
            "a share group decides partitions, position and isolation for its members; "
            "see `barnabas groups reset-offsets --share` and the group config share.isolation.level"
        )
    if exits_at_end:
        raise click.UsageError("with --share-group, use --idle-exit instead of --exit-at-end")


def _consume_shared(
    member: ShareConsumer,
    render: Callable[[ConsumedRecord], bytes],
    kind: Acknowledge,
    *,
    records_max: int | None,
    idle_s: float | None,
    quiet: bool,
) -> None:
    """Print a share group's records and acknowledge them, until `records_max` or `idle_s` is reached.

    Waiting for an assignment does not count as idle.
    """
    progress = Progress("consumed", quiet=quiet)

    def process(records: list[ConsumedRecord]) -> Acknowledge:
        _write(sys.stdout.buffer, bytearray().join(map(render, records)))
        for record in records:
            progress.add(len(record.key or b"") + len(record.value or b""))
        return kind

    active_s = time.monotonic()
    try:
        while (left := (records_max or sys.maxsize) - progress.records) > 0:
            before = progress.records
            member.poll(process, min(left, _SHARE_RECORDS_MAX))
            if progress.records > before or member.is_failing or not member.partitions:
                active_s = time.monotonic()
            elif idle_s is not None and time.monotonic() - active_s >= idle_s:
                return
    finally:
        progress.finish()
        member.close()


def _write(out: IO[bytes], pending: bytearray) -> None:
    while pending:  # unbuffered output takes only what fits on the disk, without an error
        del pending[: out.write(pending) or 0]
    out.flush()


def _drop_finished(consumer: Consumer, ends: dict[int, int] | None) -> None:
    if ends is not None:
        for partition, position in list(consumer.positions.items()):
            if position >= ends[partition]:
                consumer.unassign(partition)
