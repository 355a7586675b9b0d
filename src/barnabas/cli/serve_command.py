"""The click command for `barnabas serve`: help, completion, usage errors, --print-config and --check.

Those two are not in the `serve_options` table, because they start no broker and so need no fast path.
"""

from typing import Any

import click

from barnabas.cli.options import output_choice
from barnabas.cli.serve import serve
from barnabas.cli.serve_options import SERVE_OPTIONS, OptionSpec, ServeOptions


def _only_file(_context: click.Context, _option: click.Parameter, paths: tuple[str, ...]) -> str | None:
    if len(set(paths)) > 1:
        raise click.UsageError("only one properties file is read; put all settings into one --config file")
    return paths[0] if paths else None


def _option(spec: OptionSpec) -> click.Option:
    if spec.is_switch:
        return click.Option([spec.flag, spec.field], is_flag=True, help=spec.help)
    if spec.field == "config":
        return click.Option(
            [spec.flag], metavar=spec.metavar, multiple=True, callback=_only_file, help=spec.help
        )
    return click.Option(
        [spec.flag, spec.field],
        metavar=spec.metavar,
        multiple=spec.repeatable,
        help=spec.help,
    )


_PRINT_OPTIONS = [
    click.Option(
        ["--check"],
        is_flag=True,
        help="Check settings, extras, TLS files and data as startup does, then exit. It changes nothing, and "
        "can run beside the running broker.",
    ),
    click.Option(
        ["--print-config"],
        is_flag=True,
        help="Show every key, its value, source and status, then exit.",
    ),
    click.Option(
        ["--output", "-o"],
        type=output_choice(),
        default="plain",
        show_default=True,
        help="How --print-config shows it: a table, or one JSON document for programs.",
    ),
]


def _run(*, check: bool, print_config: bool, output: str, file: str | None, **given: Any) -> None:
    if file is not None:
        if given["config"] is not None:
            raise click.UsageError("give the properties file once: as FILE or with --config")
        given["config"] = file
    if given["ephemeral"] and given["data_dir"] is not None:
        raise click.UsageError("--ephemeral and --data-dir exclude each other")
    options = ServeOptions(**given)
    if check and print_config:
        raise click.UsageError("--check and --print-config exclude each other")
    if print_config:
        from barnabas.cli import print_config as printing

        printing.print_config(options, output=output)
        return
    if output != "plain":
        raise click.UsageError("--output goes with --print-config")
    if check:
        from barnabas.cli.serve_check import check_startup

        check_startup(options)
        return
    click.get_current_context().exit(serve(options))


command = click.Command(
    "serve",
    params=[
        *(_option(spec) for spec in SERVE_OPTIONS),
        *_PRINT_OPTIONS,
        click.Argument(["file"], required=False),
    ],
    callback=_run,
    help="""Run a broker. FILE is a server.properties file, the same as --config.

When ready, it prints "listening on HOST:PORT" and the startup time. SIGTERM, Ctrl-C or closing the
terminal shuts it down cleanly; a second signal does not wait for requests in flight.

\b
Examples:
  barnabas serve
  barnabas serve --ephemeral --listen localhost:0
  barnabas serve --data-dir /var/lib/barnabas --listen 0.0.0.0:9092
  barnabas serve --config server.properties --override log.retention.hours=24
  barnabas serve --config server.properties --print-config
  barnabas serve --config server.properties --check
""",
)
