"""Gets an explanation from a running broker or from the files of a data directory."""

import logging
import os
from typing import Any

import click

from barnabas.base.errors import ApiError
from barnabas.cli.options import connect
from barnabas.cli.root import CommandFailed
from barnabas.cli.serve import RecoveryLines, UsageError, default_data_dir, settings_of
from barnabas.cli.serve_options import ServeOptions
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from barnabas.net.local_client import CommandError, NoBrokerError, ask, socket_path
from barnabas.protocol import messages

DEFAULT_BOOTSTRAP = [("localhost", 9092)]
TIMEOUT_S = 10.0
_BOOTSTRAP_TIMEOUT_S = 3.0
_DESCRIBE_LOG_DIRS = 35
_OPEN_ATTEMPTS_MAX = 5
"""Attempts to open a directory in which a running broker is deleting files."""


def explain_running(bootstrap: list[tuple[str, int]] | None, fields: dict[str, Any]) -> dict[str, Any]:
    """Ask a broker on this machine how it would serve a Fetch.

    Args:
        bootstrap: None tries the broker of the default data directory, then localhost:9092.
    Raises:
        CommandFailed: no broker can be reached.
        click.UsageError: the parameters are not a valid Fetch.
    """
    query = {**fields, "session": list(fields["session"])}
    directory, found = _query_running(
        bootstrap, "explain", {"fetch": query}, otherwise="; --data-dir DIR explains from the files"
    )
    return {"source": {"kind": "broker", "path": directory}, "notes": [], **found}


def list_sessions(bootstrap: list[tuple[str, int]] | None) -> list[dict[str, Any]]:
    """Ask a broker on this machine for its fetch sessions; arguments and errors as `explain_running`."""
    found: list[dict[str, Any]]
    _, found = _query_running(bootstrap, "fetch_sessions", {}, otherwise="")
    return list(found)


def share_state(bootstrap: list[tuple[str, int]] | None, key: dict[str, Any]) -> dict[str, Any]:
    """Ask a broker on this machine for a share group's in-flight records in one partition."""
    return dict(_query_running(bootstrap, "explain_share", key, otherwise="")[1])


def _query_running(
    bootstrap: list[tuple[str, int]] | None, command: str, arguments: dict[str, Any], *, otherwise: str
) -> tuple[str, Any]:
    """Send a command to a local broker's admin socket; return its data directory and the result.

    Args:
        otherwise: a hint to append to the error if no broker can be reached.
    """
    if bootstrap is None:
        directory = default_data_dir(os.environ)
        try:
            return directory, _send_command(directory, command, arguments)
        except NoBrokerError:
            tried = f"no broker runs on {directory}, and "
            bootstrap = DEFAULT_BOOTSTRAP
    else:
        tried = ""
    try:
        with connect(bootstrap, _BOOTSTRAP_TIMEOUT_S) as cluster:
            directories = _log_dirs(cluster)
    except ClientError as error:
        raise CommandFailed(f"{tried}{error}{otherwise}") from error
    for directory in directories:
        if os.path.exists(socket_path(directory)):
            try:
                return directory, _send_command(directory, command, arguments)
            except NoBrokerError as error:
                raise CommandFailed(f"cannot query the broker: {error}") from error
    raise CommandFailed(
        f"the broker has its data in {', '.join(directories)}, which has no admin socket: it runs on another "
        f"machine, or is not Barnabas{otherwise}"
    )


def _send_command(directory: str, command: str, arguments: dict[str, Any]) -> Any:
    try:
        return ask(socket_path(directory), command, arguments, timeout_s=TIMEOUT_S)
    except CommandError as error:
        raise click.UsageError(str(error)) from error


def _log_dirs(cluster: Cluster) -> list[str]:
    request = messages.DescribeLogDirsRequest(topics=[])
    response = cluster.request_any(_DESCRIBE_LOG_DIRS, request)
    return [result.log_dir for result in response.results]


def explain_directory(options: ServeOptions, fields: dict[str, Any]) -> dict[str, Any]:
    """Explain a fetch from the files, using the startup code, without changing anything.

    Raises:
        CommandFailed: it is not a data directory, or is too corrupt for a broker to start.
        click.UsageError: the parameters are not a valid Fetch.
    """
    from barnabas.admin_socket.explain.query import FetchQuery
    from barnabas.admin_socket.explain.request import explain
    from barnabas.base.clock import SystemClock
    from barnabas.base.entropy import SystemEntropy
    from barnabas.metadata.records import MetadataError
    from barnabas.operations.offline.directory_view import DirectoryViewError, view_partition
    from barnabas.storage.loading.directory_loading import LogManagerError
    from barnabas.storage.loading.segment_check import UnsupportedLogError
    from barnabas.system.disk import OsDisk

    fetch = FetchQuery(**fields)
    for tries_left in reversed(range(_OPEN_ATTEMPTS_MAX)):
        warnings = _Warnings()
        try:
            fetch.check()
            settings = settings_of(options, None)
            with warnings:
                view = view_partition(
                    settings,
                    fetch.topic,
                    fetch.partition,
                    disk=OsDisk(),
                    clock=SystemClock(),
                    entropy=SystemEntropy(),
                    progress=RecoveryLines(),
                )
            break
        except (UsageError, ValueError) as error:
            raise click.UsageError(str(error)) from error
        except (
            DirectoryViewError, MetadataError, LogManagerError, UnsupportedLogError, ApiError, OSError,
        ) as error:  # fmt: skip
            # A running broker may delete a segment between our listing the files and opening it.
            if tries_left and isinstance(error.__cause__, FileNotFoundError):
                continue
            raise CommandFailed(str(error)) from error
    source = {"kind": "directory", "path": ",".join(settings.log_dirs)}
    return {"source": source, "notes": [*view.notes, *warnings.notes], **explain(view.broker, fetch)}


class _Warnings:
    """Collects the warnings that startup would log, as notes for the explanation."""

    def __init__(self) -> None:
        self.notes: list[str] = []

    def __enter__(self) -> None:
        notes = self.notes

        class Gathering(logging.Handler):
            def emit(self, record: logging.LogRecord) -> None:
                notes.append(f"startup would log: {record.getMessage()}")

        self._handler = Gathering(logging.WARNING)
        logging.getLogger().addHandler(self._handler)

    def __exit__(self, *_: object) -> None:
        logging.getLogger().removeHandler(self._handler)
