"""`barnabas serve --check`: runs startup until it would write, and reports whether it would be refused.

The broker gets a disk that keeps its writes and locks in memory, and free ports in place of its own. So the
check can run beside the broker that uses these settings.
"""

import errno
import os
import tempfile
from pathlib import Path

import click

from barnabas.cli.escaping import visible
from barnabas.cli.root import CommandFailed
from barnabas.cli.serve import UsageError, load_seed_of, set_up_logging, settings_of, start_metrics
from barnabas.cli.serve_options import ServeOptions
from barnabas.server.broker import Broker, StartError
from barnabas.system.disk import DiskFile, OsDisk
from barnabas.system.overlay_disk import OverlayDisk


class _CheckedDisk(OverlayDisk):
    def lock(self, path: str) -> DiskFile | None:
        """Fail as a real lock would, if this user may not write there."""
        nearest = next(one for one in (Path(path), *Path(path).parents) if os.path.exists(one))
        if not os.access(nearest, os.W_OK):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), str(nearest))
        return super().lock(path)


class _CheckedBroker(Broker):
    @property
    def local_socket_path(self) -> str:
        """The web process's settings are written beside it, so it must not be in a log directory."""
        return os.path.join(tempfile.gettempdir(), "unused")


def check_startup(options: ServeOptions) -> None:
    """Log the warnings of startup, and print that it would pass.

    Raises:
        click.UsageError, CommandFailed: with the message and the exit code of the refused startup.
    """
    if options.ephemeral:
        raise click.UsageError("--check and --ephemeral exclude each other")
    set_up_logging()
    try:
        settings = settings_of(options, None)
        if settings.is_controller_only:
            raise UsageError("--check is for a broker, not for process.roles=controller")
        load_seed_of(settings, options)
        broker = _CheckedBroker(settings, disk=_CheckedDisk(OsDisk()))
        broker.check()
        if metrics := start_metrics(settings, broker, on_free_ports=True):
            metrics.stop()  # before its process would start
    except UsageError as error:
        raise click.UsageError(visible(str(error))) from error
    except StartError as error:
        raise CommandFailed(str(error)) from error
    click.echo(f"the broker can start with these settings on {visible(', '.join(settings.log_dirs))}")
