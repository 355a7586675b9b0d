"""`barnabas redrive`: send dead letters back to where they came from."""

import sys
from bisect import bisect_right
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import click

from barnabas.base.quantities import counted
from barnabas.cli.exit_codes import EXIT_FAILURE
from barnabas.cli.options import (
    Bootstrap,
    Moment,
    TopicName,
    UncheckedTopicName,
    bootstrap_option,
    connect,
    letter_options,
    output_option,
    selection_options,
)
from barnabas.cli.output import (
    Column,
    print_json,
    print_line,
    print_notice,
    print_table,
    print_warnings,
)
from barnabas.cli.progress import draw
from barnabas.cli.root import CommandFailed
from barnabas.cli.search import WantedHeader
from barnabas.cli.signals import termination_as_interrupt
from barnabas.client import purge
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from barnabas.client.selection import Selection
from barnabas.operations.redrive.choices import ChoiceNeededError
from barnabas.operations.redrive.dead_letters import OwnHeaders
from barnabas.operations.redrive.decision import FACTS
from barnabas.operations.redrive.run import Redrive, Tally, twice_texts
from barnabas.operations.redrive.unsent_letters import sent_spans

_WHICH = "Where they differ, send the origin's record instead of the letter?"
_HINTS = {
    "differs": "--prefer origin sends a record as it failed, and --prefer letter as its letter has it.",
    "superseded": "--superseded also sends the letters whose key has changed.",
}


@click.command()
@click.argument("topic", type=TopicName())
@click.option("--from-offset", type=click.IntRange(0), metavar="N", help="Start at this offset.")
@click.option(
    "--from-time",
    "from_time_ms",
    type=Moment(is_strict=True),
    metavar="TIME",
    help="Start at the first record at or after TIME, by default in UTC.",
)
@selection_options
@click.option(
    "--origin",
    type=UncheckedTopicName("?"),
    default="",
    help="Take only the letters from this topic, or with ? those that name none.",
)
@click.option("--exception", metavar="CLASS", default="", help="Take only the letters with this root cause.")
@click.option(
    "--header",
    "headers",
    type=WantedHeader(),
    multiple=True,
    metavar="NAME[=VALUE]",
    help="Take only the letters that have this header, with exactly this value if one is given; if repeated, "
    "all of them.",
)
@click.option("--to", type=TopicName(), default="", help="Send them to this topic instead of their origins.")
@click.option("--again", is_flag=True, help="Also send the letters that an earlier redrive sent.")
@click.option(
    "--maybe-sent", is_flag=True, help="Also send those that a redrive with lost progress may have sent."
)
@click.option(
    "--prefer",
    type=click.Choice(["origin", "letter"]),
    help="Whose version to send if a letter differs from its record.  [default: ask; with --yes, letter]",
)
@letter_options
@click.option(
    "--purge",
    "purges",
    is_flag=True,
    help="Then delete each partition's letters before its first unsent one.",
)
@click.option("--dry-run", is_flag=True, help="Show the preview and send nothing.")
@click.option("--yes", "-y", is_flag=True, help="Send without a preview and a question.")
@bootstrap_option
@output_option
def command(
    *,
    topic: str,
    origin: str,
    to: str,
    again: bool,
    maybe_sent: bool,
    group: str,
    dry_run: bool,
    yes: bool,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
    exception: str = "",
    prefer: str | None = None,
    superseded: bool = False,
    partitioner: str,
    topic_header: str,
    partition_header: str,
    headers: tuple[tuple[str, bytes | None], ...],
    purges: bool = False,
    **bounds: Any,
) -> None:
    """Send the dead letters in TOPIC back to the topics and partitions that they came from.

    For your own dead letters, name the header that has their topic. It understands the headers of share
    groups, Spring Kafka, Spring Cloud Stream, Quarkus, Kafka Streams and Kafka Connect. Records that were
    sent before are left out, so running it again continues an interrupted redrive. It exits with 1 if a
    letter cannot be sent, and names each such letter on standard error.

    \b
    Examples:
      barnabas redrive orders-dlt
      barnabas redrive failed --topic-header source-topic --header error-type=timeout
      barnabas redrive orders-dlt --exception SocketTimeoutException --prefer origin --yes
      barnabas redrive orders-dlt --yes --purge
      barnabas redrive dlq.jobs --from-time 2026-01-31T14:00 --dry-run
      barnabas redrive orders-dlt -p 0 --from-offset 100 --before-offset 200 --yes
    """
    if not (dry_run or yes) and (output == "json" or not sys.stdin.isatty()):
        raise click.UsageError("give --dry-run for the preview, or --yes to send")
    context = click.get_current_context()
    context.with_resource(termination_as_interrupt())
    with connect(bootstrap_server, timeout) as cluster:
        topic_id = cluster.topic(topic).topic_id
        spans = Selection(**bounds).spans(cluster, topic, read_committed=True)
        begin = partial(Redrive, cluster, topic, spans, to=to, origin=origin, again=again, group=group)
        begin = partial(begin, exception=exception, superseded=superseded, partitioner=partitioner)
        begin = partial(begin, own=OwnHeaders(topic_header, partition_header), headers=headers)
        begin = partial(begin, maybe_sent=maybe_sent)
        deletion = _Deletion(cluster, topic, spans, group, to) if purges else None
        if dry_run or not yes:
            tally = _preview(begin(prefer=prefer or "letter"), deletion, output, names_letters=dry_run)
            if dry_run or not (tally.sent or (deletion and deletion.offsets)):
                if not dry_run and (tally.failed or tally.facts):  # no real run follows that would name them
                    _run(begin(prefer=prefer or "letter"), is_preview=True, names_letters=True)
                context.exit(EXIT_FAILURE if tally.failed else 0)
            if prefer is None and tally.facts["differs"] and click.confirm(_WHICH, default=True, err=True):
                prefer = "origin"
                cluster.close()
                tally = _preview(begin(prefer=prefer), deletion, output, names_letters=False)
            then = ", and purge the sent ones" if purges else ""
            if not click.confirm(f"Send {counted(tally.sent.total(), 'letter')}{then}?", err=True):
                raise CommandFailed("nothing was sent")
            cluster.close()  # the question may outlast an idle connection
            cluster.forget_topic(topic)
            if cluster.topic(topic).topic_id != topic_id:
                raise CommandFailed(f"{topic} was recreated since the preview; nothing was sent")
        redrive = begin(prefer=prefer or "letter")
        try:
            done = _Done()
            tally = _run(redrive, is_preview=False, names_letters=True, done=done if deletion else None)
            if deletion is not None:
                deletion.execute(topic_id, redrive, done)
        except (ClientError, KeyboardInterrupt) as error:
            if redrive.tally.sent or not isinstance(error, ChoiceNeededError):
                _report_interruption(redrive, again=again)
            raise
    _report(tally, deletion, output, is_preview=False)
    context.exit(EXIT_FAILURE if tally.failed else 0)


class _Done:
    """The letters that one run has sent, as spans of offsets because there may be millions."""

    def __init__(self) -> None:
        self._bounds: dict[int, list[int]] = {}  # each span's start and stop

    def add(self, partition: int, offset: int) -> None:
        """Add a letter. A partition's offsets must ascend."""
        bounds = self._bounds.setdefault(partition, [])
        if bounds and bounds[-1] == offset:
            bounds[-1] = offset + 1
        else:
            bounds += offset, offset + 1

    def __contains__(self, position: Any) -> bool:
        partition, offset = position
        return bisect_right(self._bounds.get(partition, []), offset) % 2 == 1


@dataclass(slots=True)
class _Deletion:
    """What --purge deletes of the `selected` offsets and those before them."""

    cluster: Cluster
    topic: str
    selected: Mapping[int, range]
    group: str
    to: str
    spans: dict[int, range] = field(default_factory=dict)
    reasons: dict[int, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        purge.check_policy(self.cluster, self.topic)

    @property
    def offsets(self) -> int:
        return sum(map(len, self.spans.values()))

    def plan(self, done: _Done) -> None:
        self.spans, self.reasons = sent_spans(
            self.cluster, self.topic, self.selected, group=self.group, to=self.to, done=done
        )

    def execute(self, topic_id: bytes, redrive: Redrive, done: _Done) -> None:
        if redrive.tally.unrecorded:  # the next redrive needs the sent letters to recognise their copies
            self.spans, self.reasons = {}, {}
            print_warnings(["Nothing is purged while too many letters are unsent to record the progress."])
            return
        self.plan(done)
        redrive.check_destinations()
        ends = {partition: span.stop for partition, span in self.spans.items() if span}
        purge.purge(self.cluster, self.topic, topic_id, self.topic, ends)

    def kept_lines(self) -> list[str]:
        return [
            f"Partition {partition} keeps its letters from offset {self.spans[partition].stop} on, as {why}."
            for partition, why in self.reasons.items()
        ]

    def lines(self, *, is_preview: bool) -> list[str]:
        verb = "To be purged" if is_preview else "Purged"
        return [f"{verb}: {counted(self.offsets, 'offset')}.", *self.kept_lines()]


def _preview(redrive: Redrive, deletion: _Deletion | None, output: str, *, names_letters: bool) -> Tally:
    done = _Done()
    tally = _run(redrive, is_preview=True, names_letters=names_letters, done=done if deletion else None)
    if deletion is not None:
        deletion.plan(done)
    _report(tally, deletion, output, is_preview=True)
    return tally


def _run(redrive: Redrive, *, is_preview: bool, names_letters: bool, done: _Done | None = None) -> Tally:
    tally, verb = redrive.tally, "checked" if is_preview else "sent"
    try:
        for items in redrive.run(is_preview=is_preview):
            draw("")
            for item in items:
                topic, partition, offset = item.record[:3]
                if names_letters and item.report:
                    print_notice(f"{topic}-{partition} offset {offset}: {item.report}")
                if done is not None and item.is_done:
                    done.add(partition, offset)
            draw(f"{verb} {counted(tally.sent.total(), 'letter')}, {tally.offsets / redrive.offsets:.0%}")
    finally:
        draw("")
    return tally


def _report_interruption(redrive: Redrive, *, again: bool) -> None:
    sent = counted(redrive.tally.sent.total(), "letter")
    print_notice(f"stopped after {sent}; to continue, repeat the command{' without --again' * again}")
    print_warnings(redrive.tally.warnings())
    for line in twice_texts(*redrive.tally.twice.items(), redrive.in_flight):
        print_notice(line)


def _report(tally: Tally, deletion: _Deletion | None, output: str, *, is_preview: bool) -> None:
    hints = [text for name, text in _HINTS.items() if tally.facts[name]]
    if output == "json" or not is_preview:
        print_warnings(tally.warnings() + hints)
    if output == "json":
        counts = ("sent_before", "from_origin", "lost_headers", "returned", "unrecorded", "unselected")
        twice = _spans_json(tally.twice)
        document = {"dry_run": is_preview, "sent": tally.sent, "failed": tally.failed, "maybe_twice": twice}
        document |= {"exceptions": tally.exceptions} | {name: tally.facts[name] for name in FACTS}
        if deletion is not None:
            document["purged"] = _spans_json(deletion.spans)
            print_warnings(deletion.kept_lines())
        print_json(document | {name: getattr(tally, name) for name in counts})
        return
    number = Column(heading="Letters", number=True)
    for heading, counter in (
        ("To be sent to" if is_preview else "Sent to", tally.sent),
        ("Cannot be sent because", tally.failed),
        ("Root cause", tally.exceptions),
    ):
        if counter:
            print_table([number, Column(heading=heading)], [(n, text) for text, n in counter.most_common()])
    if not tally.sent:
        print_line("There is nothing to send.")
    for line in (
        *tally.notes(),
        *(tally.warnings() + hints) * is_preview,
        *twice_texts(*tally.twice.items()),
        *(deletion.lines(is_preview=is_preview) if deletion else ()),
    ):
        print_line(line)


def _spans_json(spans: Mapping[int, range]) -> list[dict[str, int]]:
    return [
        {"partition": partition, "first_offset": span[0], "last_offset": span[-1]}
        for partition, span in spans.items()
        if span
    ]
