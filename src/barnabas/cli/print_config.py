"""`barnabas serve --print-config`: every key with its effective value, source and status.

It reads and checks the same sources as startup, but creates no directory and opens no port. Dynamic configs
are shown by `barnabas configs describe`.
"""

import os

import click

from barnabas.cli.escaping import visible
from barnabas.cli.output import Column, print_json, print_table
from barnabas.cli.serve import UsageError, settings_of
from barnabas.cli.serve_options import ServeOptions
from barnabas.config.definitions import BROKER

_SCRATCH_NAME = "barnabas-XXXXXXXXXXXXXXXX"
"""A placeholder for the --ephemeral directory, whose name is chosen only at startup."""

_HIDDEN = "[hidden]"
_COLUMNS = (
    Column(heading="Key"),
    Column(heading="Value"),
    Column(heading="Source"),
    Column(heading="Status"),
)


def print_config(options: ServeOptions, *, output: str) -> None:
    """Print every broker setting with its value, source and status, as a table or as JSON.

    Raises:
        click.UsageError: the settings would prevent startup.
    """
    try:
        settings = settings_of(options, _scratch() if options.ephemeral else None)
    except UsageError as error:
        raise click.UsageError(visible(str(error))) from error
    statuses = {name: BROKER.definition(name).status for name in BROKER.names()} | settings.statuses()
    if output == "json":
        print_json(
            [
                {
                    **entry._asdict(),
                    "sensitive": settings.is_secret(entry.name),
                    "status": statuses[entry.name].effect.value,
                    "reason": statuses[entry.name].reason or None,
                }
                for entry in settings.entries()
            ]
        )
        return
    rows = [
        [name, _HIDDEN if settings.is_secret(name) else value, source, statuses[name].effect.value]
        for name, value, source in settings.entries()
    ]
    print_table(_COLUMNS, rows)


def _scratch() -> str:
    return os.path.join(os.environ.get("TMPDIR", "/tmp"), _SCRATCH_NAME)
