"""`barnabas backup` and `barnabas restore`: their options, their progress and their reports."""

import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict

import click

from barnabas.base.quantities import counted, size_text
from barnabas.cli.doctor_command import silence_logging
from barnabas.cli.options import Duration, output_option
from barnabas.cli.output import print_json, print_line, print_notice, print_warnings
from barnabas.cli.progress import draw
from barnabas.cli.root import CommandFailed
from barnabas.cli.signals import termination_as_interrupt
from barnabas.operations.backup.copying import OnProgress
from barnabas.operations.backup.restoring import Restored, restore
from barnabas.operations.backup.source import BackupError
from barnabas.operations.backup.taking import Backup, back_up
from barnabas.storage.backup_marks import moment_text
from barnabas.storage.expiry_hold_file import hold_notice
from barnabas.system.owners import parse_owner


@click.command("backup")
@click.argument("paths", metavar="DATA_DIR...", nargs=-1, required=True, type=click.Path(file_okay=False))
@click.argument("destination", type=click.Path())
@click.option(
    "--separate",
    is_flag=True,
    help="Keep several directories apart, as DESTINATION/1, DESTINATION/2 and so on. Default: merge them.",
)
@click.option(
    "--wait",
    "wait_s",
    metavar="SECONDS",
    type=Duration("s", click.IntRange(min=0)),
    help="Wait this long for a running broker, and fail without one. A stopped one is then never locked.",
)
@click.option("--quiet", "-q", is_flag=True, help="No progress.")
@output_option
def command(
    *,
    paths: tuple[str, ...],
    destination: str,
    separate: bool,
    wait_s: float | None,
    quiet: bool,
    output: str,
) -> None:
    """Copy one moment of a standalone broker to a new data directory.

    The broker may be running or stopped. For a running one, DATA_DIR is the first of log.dirs. For a stopped
    one, give all of its directories. DESTINATION must not exist, or be empty. The copy is verified and synced
    before the command succeeds. Run it as the broker's user or as root.

    \b
    Examples:
      barnabas backup /var/lib/barnabas /mnt/backups/monday
      barnabas backup /disk1/kafka /disk2/kafka /mnt/backups/monday --separate
    """
    if not destination or not all(paths):
        raise click.UsageError("a path is empty")
    roots = list(dict.fromkeys(map(os.path.abspath, paths)))
    with _copying("backup", quiet=quiet) as on_progress:
        made = back_up(
            roots, os.path.abspath(destination), separate=separate, wait_s=wait_s, on_progress=on_progress
        )
    _report(made, output)


@click.command("restore")
@click.argument("backup", type=click.Path())
@click.argument("paths", metavar="DATA_DIR...", nargs=-1, required=True, type=click.Path())
@click.option(
    "--owner",
    metavar="USER[:GROUP]",
    help="Who gets the files. Default: the owner of DATA_DIR or, if that is root, the owner of BACKUP.",
)
@click.option("--quiet", "-q", is_flag=True, help="No progress.")
@output_option
def restore_command(
    *, backup: str, paths: tuple[str, ...], owner: str | None, quiet: bool, output: str
) -> None:
    """Return a stopped standalone broker to the moment of a backup.

    BACKUP may also be a plain copy of a stopped broker's directory. For a broker with several directories,
    give all of them. Nothing is replaced until the copy is verified and synced, and nothing is deleted: the
    old contents move to a folder inside DATA_DIR. Run it as the broker's user or as root.

    \b
    Examples:
      barnabas restore /mnt/backups/monday /var/lib/barnabas
      barnabas restore /mnt/backups/monday /disk1/kafka /disk2/kafka --owner barnabas
    """
    if not backup or not all(paths):
        raise click.UsageError("a path is empty")
    try:
        wanted = None if owner is None else parse_owner(owner)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--owner") from error
    roots = list(dict.fromkeys(map(os.path.realpath, paths)))
    with _copying("restore", quiet=quiet) as on_progress:
        done = restore(os.path.realpath(backup), roots, owner=wanted, on_progress=on_progress)
    print_warnings(done.warnings)
    if output == "json":
        print_json(asdict(done))
        return
    print_line(f"restored {_summary(done)}")
    print_line(f"  the files belong to {done.owner}")
    for folder in done.replaced:
        print_line(f"  the replaced data is in {folder}")
    for topic in done.removed_topics:
        print_line(f"  removed topic {topic!r}")
    for group in done.removed_groups:
        print_line(f"  removed group {group!r}")
    if done.removed_topics or done.removed_groups:
        print_line("start their consumers before the producers, or auto.offset.reset=latest skips records")
    print_line(hold_notice(done.expiry_hold))


@contextmanager
def _copying(action: str, *, quiet: bool) -> Iterator[OnProgress]:
    silence_logging(click.get_current_context())
    # Records and password hashes must not become readable in a destination that others can enter.
    umask = os.umask(0o077)
    try:
        with termination_as_interrupt():
            yield (lambda *_: None) if quiet else _Progress().update
    except BackupError as error:
        raise CommandFailed(f"the {action} failed: {error}") from error
    finally:
        os.umask(umask)
        draw("")


class _Progress:
    """Redraws a line at a terminal. Elsewhere, as in a journal, it writes a line now and then."""

    def __init__(self) -> None:
        self._show, self._interval_s = (draw, 0.2) if sys.stderr.isatty() else (print_notice, 10.0)
        self._stage = ""
        self._due_s = 0.0

    def update(self, stage: str, done: int, total: int) -> None:
        if stage == self._stage and time.monotonic() < self._due_s:
            return
        self._stage, self._due_s = stage, time.monotonic() + self._interval_s
        if stage == "copying":
            self._show(f"{stage}: {size_text(done)} of {size_text(total)}")
        elif stage == "verifying":
            self._show(f"{stage}: {done:,} of {counted(total, 'log')}")
        else:
            self._show(stage)


def _summary(done: Backup | Restored) -> str:
    moment = moment_text(done.time_s)
    return f"{counted(done.partitions, 'partition')}, {size_text(done.size_bytes)}, as of {moment}"


def _report(made: Backup, output: str) -> None:
    print_warnings(made.warnings)
    if output == "json":
        remote = {name: {"first": one[0], "last": one[-1]} for name, one in made.remote_offsets.items()}
        print_json(asdict(made) | {"remote_offsets": remote})
        return
    print_line(f"backed up {_summary(made)}")
    for original, copy in made.directories.items():
        print_line(f"  {original} is in {copy}")
    for name, offsets in made.remote_offsets.items():
        print_line(
            f"not included: offsets {offsets[0]} to {offsets[-1]} of {name}, which are in tiered storage"
        )
