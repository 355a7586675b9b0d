"""`barnabas doctor`: checks data directories, reports the findings and optionally repairs them."""

import logging
import os
import re
import sys
from typing import Any

import click

from barnabas.base.quantities import counted, size_text
from barnabas.cli.exit_codes import EXIT_FAILURE, EXIT_OK, EXIT_USAGE
from barnabas.cli.options import lines_output_option
from barnabas.cli.output import (
    Column,
    print_error,
    print_json,
    print_line,
    print_notice,
    print_table,
)
from barnabas.config.tiered_checks import store_problem
from barnabas.operations.offline.doctor.examination import (
    CannotExamineError,
    Examination,
    examine,
    missing_logs,
)
from barnabas.operations.offline.doctor.findings import (
    MISSING_START,
    Finding,
    Fix,
    Loss,
    PartitionReport,
    Severity,
)
from barnabas.operations.offline.doctor.remote import examine_remote
from barnabas.operations.offline.doctor.scope import Scope
from barnabas.storage.repair.survey import NO_END
from barnabas.tiered.store import StoreError, open_store

_MODES = ("lossless", "drop-batches", "truncate")
_SHOWN_FINDINGS_MAX = 200
"""The most findings in the table. --output json shows all."""


@click.command()
@click.argument(
    "paths", metavar="DATA_DIR...", nargs=-1, required=True, type=click.Path(exists=False, file_okay=False)
)
@click.option("--repair", type=click.Choice(_MODES), help="Repair the problems found, in this mode.")
@click.option(
    "--partition",
    "partitions",
    metavar="TOPIC-N",
    multiple=True,
    help="With --repair: change only this partition's log. Can be repeated.",
)
@click.option(
    "--offsets",
    metavar="FIRST-[LAST]",
    multiple=True,
    help="With drop-batches and one --partition: give up nothing outside these offsets. Can be repeated.",
)
@click.option(
    "--copy-from",
    metavar="DIR",
    type=click.Path(file_okay=False),
    help="With --repair: take lost batches from this copy of a partition's directory.",
)
@click.option(
    "--trust-copy",
    is_flag=True,
    help="With --copy-from: take compacted batches that cannot be proved to be the lost ones.",
)
@click.option(
    "--restore",
    metavar="DIR",
    type=click.Path(file_okay=False),
    help="Replace a standalone broker's partition with this copy of its directory.",
)
@click.option(
    "--backup-to",
    type=click.Path(file_okay=False),
    help="Where to back up the files that a repair changes. Default: next to DATA_DIR.",
)
@click.option("--live", is_flag=True, help="Check while the broker is running, skipping unfinished writes.")
@click.option(
    "--jobs",
    "-j",
    type=click.IntRange(1, 64),
    default=min(4, os.cpu_count() or 1),
    show_default="one per CPU, up to 4",
    help="Partitions to read in parallel.",
)
@click.option(
    "--remote-url",
    metavar="URL",
    help="Also check the tiered storage at this URL; a repair takes lost batches from it.",
)
@click.option("--remote-endpoint", metavar="URL", help="As remote.log.storage.endpoint.")
@click.option("--remote-region", metavar="NAME", help="As remote.log.storage.region.")
@click.option(
    "--not-purged",
    is_flag=True,
    help="With --remote-url: let a repair serve hidden records although the record of purges is lost.",
)
@click.option("--quiet", "-q", is_flag=True, help="No progress.")
@lines_output_option
def command(
    *,
    paths: tuple[str, ...],
    repair: str | None,
    backup_to: str | None,
    live: bool,
    jobs: int,
    quiet: bool,
    output: str,
    remote_url: str | None = None,
    remote_endpoint: str | None = None,
    remote_region: str | None = None,
    copy_from: str | None = None,
    restore: str | None = None,
    partitions: tuple[str, ...] = (),
    offsets: tuple[str, ...] = (),
    trust_copy: bool = False,
    not_purged: bool = False,
) -> None:
    """Check the log directories of a stopped broker for corruption, and repair them.

    Give all of the broker's directories: they are checked against each other. Every batch's
    checksum, order and records are checked, and every index, snapshot, checkpoint and properties file
    against them. Nothing is changed without --repair or --restore. Exit code 0: no problems, 1: problems
    found, 2: the directories could not be checked.

    \b
    --repair lossless       restore recoverable bytes and rebuild derived files
    --repair drop-batches   also give up corrupt or missing batches, leaving gaps in the offsets
    --repair truncate       also truncate a log at its first loss, and use the later offsets again

    \b
    Examples:
      barnabas doctor data
      barnabas doctor /disk1/kafka /disk2/kafka --output json
      barnabas doctor data --repair lossless
      barnabas doctor data --repair drop-batches --partition orders-0
      barnabas doctor data --restore backup/orders-0
    """
    context = click.get_current_context()
    _check_copy_options(repair, restore, copy_from, is_trusted=trust_copy)
    scope = _scope(repair, partitions, offsets)
    repair = "lossless" if restore else repair
    if live and repair:
        raise click.UsageError("--repair needs a stopped broker; it cannot be used with --live")
    _check_remote_options(remote_url, remote_endpoint, remote_region, not_purged=not_purged)
    roots = list(dict.fromkeys(os.path.abspath(path) for path in paths))
    progress = _Progress(quiet=quiet)
    silence_logging(context)
    try:
        found = examine(roots, jobs=jobs, live=live, must_lock=bool(repair), on_progress=progress.update)
    except CannotExamineError as error:
        print_error(str(error))
        context.exit(EXIT_USAGE)
    finally:
        progress.done()
    try:
        _require_partitions(found, partitions)
        store = open_store(remote_url, remote_endpoint, remote_region) if remote_url else None
        examine_remote(found, store, jobs, not_purged=not_purged)
        _show(found, output)
        code = EXIT_OK if found.is_clean else EXIT_FAILURE
        has_work = any(finding.starts_repair for finding in found.all_findings())
        if repair is not None and (restore or copy_from or has_work):
            copy = restore or copy_from
            code = _repair(
                found, repair, backup_to, output, copy=copy, replaces=bool(restore), is_trusted=trust_copy,
                scope=scope, jobs=jobs,
            )  # fmt: skip
    except StoreError as error:
        print_error(str(error))
        for line in getattr(error, "__notes__", ()):
            print_notice(line)
        code = EXIT_USAGE
    finally:
        found.release()
    context.exit(code)


def silence_logging(context: click.Context) -> None:
    # Log recovery's messages would mislead: its repairs here are either in memory or reported separately.
    silenced = logging.root.manager.disable
    logging.disable(logging.CRITICAL)
    context.call_on_close(lambda: logging.disable(silenced))


def _check_copy_options(mode: str | None, restore: str | None, copy: str | None, *, is_trusted: bool) -> None:
    if (restore and (mode or copy)) or (copy and not mode):
        raise click.UsageError("use --restore alone, and --copy-from with --repair")
    if is_trusted and not copy:
        raise click.UsageError("--trust-copy needs --copy-from")


def _check_remote_options(
    url: str | None, endpoint: str | None, region: str | None, *, not_purged: bool
) -> None:
    if not_purged and not url:
        raise click.UsageError("--not-purged needs --remote-url")
    if (url or endpoint or region) and (problem := store_problem(url, endpoint, region)):
        raise click.UsageError(problem.replace("remote.log.storage.", "--remote-"))


def _scope(mode: str | None, partitions: tuple[str, ...], offsets: tuple[str, ...]) -> Scope:
    if partitions and mode is None:
        raise click.UsageError("--partition needs --repair")
    if offsets and (mode != "drop-batches" or len(set(partitions)) != 1):
        raise click.UsageError("--offsets needs --repair drop-batches and one --partition")
    ranges = []
    for text in offsets:
        match = re.fullmatch(r"([0-9]{1,19})-([0-9]{0,19})", text)
        if not match or not (named := range(int(match[1]), int(match[2]) + 1 if match[2] else NO_END)):
            raise click.UsageError(f"--offsets takes a range such as 10-19 or 10-, not {text!r}")
        ranges.append(named)
    return Scope(partitions=partitions, offsets=ranges)


def _require_partitions(found: Examination, names: tuple[str, ...]) -> None:
    missing = map(os.path.basename, missing_logs(found))
    if unknown := set(names).difference(missing, (target.name for target, _ in found.partitions)):
        raise click.UsageError(f"these directories have no partition {min(unknown)!r}; name it like orders-0")


def _repair(
    found: Examination,
    mode: str,
    backup_to: str | None,
    output: str,
    *,
    copy: str | None,
    replaces: bool,
    is_trusted: bool,
    scope: Scope,
    jobs: int,
) -> int:
    from barnabas.operations.offline.doctor.findings import CannotRepairError
    from barnabas.operations.offline.doctor.repair import repair
    from barnabas.operations.offline.doctor.restore import repair_from, restore_partition

    findings = _summary_json(found)["findings"]
    try:
        if copy is not None and replaces:
            done = restore_partition(found, os.path.abspath(copy), backup_to)
        elif copy is not None:
            done = repair_from(found, os.path.abspath(copy), mode, backup_to, scope, is_trusted=is_trusted)
        else:
            done = repair(found, mode=mode, backup_to=backup_to, scope=scope, jobs=jobs)
    except (CannotRepairError, OSError) as error:
        for line in (str(error), *getattr(error, "__notes__", ())):
            print_notice(line)
        return EXIT_USAGE
    if output == "json":
        for action in done.actions:
            print_json({"kind": "repair", **action.to_json()}, indent=None)
        print_json(
            {"kind": "repaired", "actions": len(done.actions), "left": done.left, "copies": done.copies},
            indent=None,
        )
    else:
        for action in done.actions:
            print_line(f"  {action.path}: {action.what}")
        for backup in done.copies:
            print_line(f"the original files are backed up in {backup}")
        for finding in [f for f in found.all_findings() if f.severity is not Severity.NOTE][
            :_SHOWN_FINDINGS_MAX
        ]:
            print_line(f"not repaired: {finding.file}: {finding.cause}")
        print_line(f"{counted(max(0, findings - done.left), 'finding')} repaired, {done.left} left")
    return EXIT_OK if not done.left else EXIT_FAILURE


class _Progress:
    def __init__(self, *, quiet: bool) -> None:
        self._live = not quiet and sys.stderr.isatty()
        self._bytes = 0

    def update(self, report: PartitionReport, done: int, count: int) -> None:
        self._bytes += report.size_bytes
        if self._live:
            sys.stderr.write(
                f"\r\x1b[K{done} of {counted(count, 'partition')}, {size_text(self._bytes)} read"
            )
            sys.stderr.flush()

    def done(self) -> None:
        if self._live:
            sys.stderr.write("\r\x1b[K")


def _show(found: Examination, output: str) -> None:
    if output == "json":
        for finding in found.all_findings():
            print_json(finding.to_json(), indent=None)
        for _, report in found.partitions:
            print_json(_partition_json(report), indent=None)
        print_json(_summary_json(found), indent=None)
        return
    findings = sorted(found.all_findings(), key=lambda f: list(Severity).index(f.severity))
    if findings:
        columns = [
            Column(heading="SEVERITY"),
            Column(heading="WHERE"),
            Column(heading="WHAT"),
            Column(heading="REPAIR"),
            Column(heading="LOSES"),
        ]
        print_table(columns, [_row(finding) for finding in findings[:_SHOWN_FINDINGS_MAX]])
        more = (
            len(findings) - _SHOWN_FINDINGS_MAX + sum(report.more_findings for _, report in found.partitions)
        )
        if more > 0:
            print_line(f"and {more} more; --output json shows them")
    for _, report in found.partitions:
        loss = report.cut_loss
        dropped = [one.loss for one in report.damage if one.severity is Severity.DAMAGE]
        torn = [one.loss for one in report.damage if one.severity is Severity.NOTE][:1]
        if not loss.is_nothing and dropped and any(f.fix is Fix.DROP for f in report.damage):
            at_start = [
                f.loss for f in report.findings if f.kind == MISSING_START and f.severity is Severity.DAMAGE
            ]
            print_line(
                f"{report.name}: --repair truncate would end it at offset {loss.first_offset} and lose "
                f"{_loss_text([loss])}; "
                f"--repair drop-batches would lose {_loss_text(at_start + dropped + torn)}"
            )
    summary = _summary_json(found)
    print_line(
        f"{counted(summary['partitions'], 'partition')}, {counted(summary['batches'], 'batch', 'batches')}, "
        f"{counted(summary['records'], 'record')}, {size_text(summary['bytes'])}: "
        + ("no damage found" if found.is_clean else counted(summary["findings"], "finding"))
    )


def _loss_text(losses: list[Loss]) -> str:
    offsets = counted(sum(loss.records for loss in losses), "offset")
    if any(loss.records < 0 for loss in losses):
        offsets = "an unknown number of offsets"
    return f"{offsets}, {size_text(sum(loss.size_bytes for loss in losses))}{_hidden_text(losses)}"


def _hidden_text(losses: list[Loss]) -> str:
    hidden = sum(loss.hidden_records for loss in losses)
    if not hidden:
        return ""
    return f", and may hide {counted(hidden, 'earlier record')} whose commit marker would be lost"


def _row(finding: Finding) -> list[str | int | None]:
    where = finding.file
    if finding.position is not None:
        where += f" at {finding.position}"
    loss = finding.loss
    lost = ""
    if not loss.is_nothing:
        offsets = "unknown offsets" if loss.records else "no offsets"
        if loss.records > 0:
            offsets = f"offsets {loss.first_offset}-{loss.last_offset}"
        lost = f"{offsets}, {size_text(loss.size_bytes)}" if loss.size_bytes else offsets
        lost += _hidden_text([loss])
    offset = "" if finding.offset is None else f"offset {finding.offset}: "
    return [
        finding.severity.value,
        where,
        f"{finding.kind}: {offset}{finding.cause}",
        finding.fix.value,
        lost,
    ]


def _partition_json(report: PartitionReport) -> dict[str, Any]:
    return {
        "kind": "partition",
        "partition": report.name,
        "path": report.path,
        "log_start_offset": report.log_start_offset,
        "log_end_offset": report.log_end_offset,
        "segments": report.segments,
        "batches": report.batches,
        "records": report.records,
        "bytes": report.size_bytes,
        "findings": len(report.findings) + report.more_findings,
        "truncate_would_lose": {
            "first_offset": report.cut_loss.first_offset,
            "last_offset": report.cut_loss.last_offset,
            "records": report.cut_loss.records,
            "bytes": report.cut_loss.size_bytes,
            "hidden_records": report.cut_loss.hidden_records,
        },
    }


def _summary_json(found: Examination) -> dict[str, Any]:
    reports = [report for _, report in found.partitions]
    return {
        "kind": "summary",
        "directories": len(found.roots),
        "partitions": len(reports),
        "batches": sum(report.batches for report in reports),
        "records": sum(report.records for report in reports),
        "bytes": sum(report.size_bytes for report in reports),
        "findings": sum(finding.severity is not Severity.NOTE for finding in found.all_findings()),
        "notes": sum(finding.severity is Severity.NOTE for finding in found.all_findings()),
    }
