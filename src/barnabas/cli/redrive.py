"""`barnabas redrive`: send dead letters back to where they came from."""

import sys
from functools import partial
from typing import Any

import click

from barnabas.cli.exit_codes import EXIT_FAILURE
from barnabas.cli.options import (
    Bootstrap,
    Moment,
    TopicName,
    bootstrap_option,
    connect,
    letter_options,
    output_option,
    selection_options,
)
from barnabas.cli.output import (
    Column,
    counted,
    print_json,
    print_line,
    print_notice,
    print_table,
    print_warnings,
)
from barnabas.cli.progress import draw
from barnabas.cli.root import CommandFailed
from barnabas.cli.signals import termination_as_interrupt
from barnabas.client.errors import ClientError
from barnabas.client.redrive import FACTS, Redrive, Tally, twice_texts
from barnabas.client.selection import Selection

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
    type=Moment(),
    metavar="TIME",
    help="Start at the first record at or after TIME, by default in UTC.",
)
@selection_options
@click.option(
    "--origin",
    type=TopicName(),
    default="",
    help="Take only the letters from this topic, or with ? those that name none.",
)
@click.option("--exception", metavar="CLASS", default="", help="Take only the letters with this root cause.")
@click.option("--to", type=TopicName(), default="", help="Send them to this topic instead of their origins.")
@click.option("--again", is_flag=True, help="Also send the letters that an earlier redrive sent.")
@click.option(
    "--prefer",
    type=click.Choice(["origin", "letter"]),
    help="Whose version to send if a letter differs from its record.  [default: ask; with --yes, letter]",
)
@letter_options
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
    group: str,
    dry_run: bool,
    yes: bool,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
    exception: str = "",
    prefer: str | None = None,
    superseded: bool = False,
    partitioner: str = "java",
    **bounds: Any,
) -> None:
    """Send the dead letters in TOPIC back to the topics and partitions that they came from.

    It understands the headers of share groups, Spring Kafka, Spring Cloud Stream, Quarkus, Kafka Streams and
    Kafka Connect. Records that were sent before are left out, so running it again continues an interrupted
    redrive. It exits with 1 if a letter cannot be sent, and names each such letter on standard error.

    \b
    Examples:
      barnabas redrive orders-dlt
      barnabas redrive orders-dlt --exception SocketTimeoutException --prefer origin --yes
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
        if dry_run or not yes:
            tally = _run(begin(prefer=prefer or "letter"), is_preview=True, names_letters=dry_run)
            _report(tally, output, is_preview=True)
            if dry_run or not tally.sent:
                context.exit(EXIT_FAILURE if tally.failed else 0)
            if prefer is None and tally.facts["differs"]:
                question = "Where they differ, send the origin's record instead of the letter?"
                prefer = "origin" if click.confirm(question, default=True, err=True) else "letter"
            if not click.confirm(f"Send {counted(tally.sent.total(), 'letter')}?", err=True):
                raise CommandFailed("nothing was sent")
            cluster.close()  # the question may outlast an idle connection
            cluster.forget_topic(topic)
            if cluster.topic(topic).topic_id != topic_id:
                raise CommandFailed(f"{topic} was recreated since the preview; nothing was sent")
        redrive = begin(prefer=prefer or "letter")
        try:
            tally = _run(redrive, is_preview=False, names_letters=True)
        except (ClientError, KeyboardInterrupt):
            _report_interruption(redrive, again=again)
            raise
    _report(tally, output, is_preview=False)
    context.exit(EXIT_FAILURE if tally.failed else 0)


def _run(redrive: Redrive, *, is_preview: bool, names_letters: bool) -> Tally:
    tally, verb = redrive.tally, "checked" if is_preview else "sent"
    try:
        for items in redrive.run(is_preview=is_preview):
            draw("")
            for one in items if names_letters else ():
                where = f"{one.record.topic}-{one.record.partition} offset {one.record.offset}"
                if not one.is_done:
                    print_notice(f"{where}: {one.problem or 'left out; its key has changed since'}")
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


def _report(tally: Tally, output: str, *, is_preview: bool) -> None:
    hints = [text for name, text in _HINTS.items() if tally.facts[name]]
    if output == "json" or not is_preview:
        print_warnings(tally.warnings() + hints)
    if output == "json":
        counts = ("sent_before", "from_origin", "lost_headers", "returned", "unrecorded")
        twice = [
            {"partition": partition, "first_offset": span[0], "last_offset": span[-1]}
            for partition, span in tally.twice.items()
        ]
        document = {"dry_run": is_preview, "sent": tally.sent, "failed": tally.failed, "maybe_twice": twice}
        document |= {"exceptions": tally.exceptions} | {name: tally.facts[name] for name in FACTS}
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
    ):
        print_line(line)
