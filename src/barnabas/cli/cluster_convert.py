"""`barnabas cluster convert`: turns a standalone broker into the first one of a cluster."""

import os
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

import click

from barnabas.base.clock import SystemClock
from barnabas.base.entropy import SystemEntropy
from barnabas.cli.options import output_option
from barnabas.cli.output import print_json, print_line, print_notice, print_warning
from barnabas.cli.root import CommandFailed
from barnabas.client.address import address_text, parse_address
from barnabas.config.definitions import ConfigError
from barnabas.config.settings import Settings, load_settings
from barnabas.config.sources import OVERRIDE, SettingsError
from barnabas.metadata.image import Endpoint
from barnabas.metadata.records import MetadataError
from barnabas.net.tls_config import TlsConfigError
from barnabas.operations.launcher.local_cluster import CONTROLLER_ID
from barnabas.system.disk import OsDisk
from barnabas.system.owners import give, give_contents, is_root, owner_of

if TYPE_CHECKING:
    from barnabas.operations.offline.conversion import Conversion

_BACKUPS_END: Final = (
    "`barnabas backup` does not work in a cluster, so disable a timer that runs it. The backup guide says "
    "how to back up a cluster."
)


@click.command()
@click.argument("data_dir", type=click.Path(exists=True, file_okay=False), required=False)
@click.option("--config", type=click.Path(exists=True, dir_okay=False), help="The broker's properties file.")
@click.option(
    "--controller-dir", required=True, type=click.Path(file_okay=False), help="A new or empty directory."
)
@click.option(
    "--controller-id",
    type=click.IntRange(0, 2**31 - 3),
    default=CONTROLLER_ID,
    show_default=True,
    help="The controller's node.id.",
)
@click.option(
    "--controller-address",
    default="localhost:9093",
    show_default=True,
    metavar="HOST:PORT",
    help="Where the other nodes will reach the controller.",
)
@click.option("--broker", "hosts", multiple=True, metavar="HOST", help="The machine of a further broker.")
@click.option(
    "--replication-port",
    type=click.IntRange(1, 65535),
    default=9095,
    show_default=True,
    help="Where secured brokers reach each other.",
)
@click.option(
    "--write-to",
    type=click.Path(file_okay=False),
    help="The directory for the nodes' files.  [default: `cluster`, beside --config]",
)
@click.option("--execute", is_flag=True, help="With --config: carry out the plan.")
@output_option
def convert(
    *,
    data_dir: str | None,
    config: str | None,
    controller_dir: str,
    controller_id: int,
    controller_address: str,
    hosts: tuple[str, ...],
    replication_port: int,
    write_to: str | None,
    execute: bool,
    output: str,
) -> None:
    """Make a standalone broker the first one of a cluster, and write the files of all nodes.

    The metadata moves to a new controller directory, and the records stay where they are. With --config,
    the command checks everything and shows its plan, and --execute converts the stopped broker. DATA_DIR
    takes the place of the file's log.dirs, unless the file names it. Without --config, the command converts
    DATA_DIR at once, and prints a few settings. If it is interrupted, run it again.

    \b
    Examples:
      barnabas cluster convert --config server.properties --controller-dir ./controller
      barnabas cluster convert --config server.properties --controller-dir ./controller \\
        --controller-address kafka1:9094 --broker kafka2 --broker kafka3 --execute
    """
    from barnabas.operations.offline.conversion import Conversion

    try:
        host, port = parse_address(controller_address, default_port=None)
    except ValueError as error:
        raise click.UsageError(f"--controller-address {error}") from None
    if not config and (not data_dir or hosts or write_to or output == "json"):
        raise click.UsageError("give --config, or DATA_DIR with only the --controller options")
    if wrong := [one for one in hosts if not one or "/" in one or "," in one or one.count(":") == 1]:
        raise click.UsageError(f"--broker takes one host name without a port, not {wrong[0]!r}")
    try:
        settings = _settings(config, data_dir) if config else None
        if settings is not None and settings.is_clustered:
            raise MetadataError(f"{config} is already that of a broker in a cluster")
        conversion = Conversion(
            os.path.realpath(_metadata_dir(settings) if settings else data_dir or ""),
            os.path.realpath(controller_dir),
            controller_id,
            Endpoint(name="CONTROLLER", host=host, port=port),
            settings=settings,
            disk=OsDisk(),
        )
        if config is None:
            _print_settings(conversion, _run(conversion))
        else:
            folder = os.path.abspath(write_to or os.path.join(os.path.dirname(config), "cluster"))
            _grow(conversion, config, hosts, replication_port, folder, execute=execute, output=output)
    except (MetadataError, ConfigError, SettingsError, TlsConfigError, OSError) as error:
        raise CommandFailed(str(error)) from error


def _settings(config: str, data_dir: str | None) -> Settings:
    """Return the node's settings. A `data_dir` that they name must not displace their other directories."""
    load = partial(load_settings, files=[config], environ=os.environ)
    if data_dir is None:
        return load()
    with suppress(SettingsError):  # they may be complete only with the directory
        settings = load()
        if os.path.realpath(data_dir) in map(os.path.realpath, _data_dirs(settings)):
            return settings
    return load(data_dir=(os.path.abspath(data_dir), OVERRIDE))


def _data_dirs(settings: Settings) -> list[str]:
    return [_metadata_dir(settings), *settings.log_dirs]


def _metadata_dir(settings: Settings) -> str:
    return settings.text("metadata.log.dir") or settings.log_dirs[0]


def _run(conversion: Conversion) -> Mapping[str, str]:
    defaults = conversion.run(clock=SystemClock(), entropy=SystemEntropy())
    if is_root():  # the controller runs as the broker's user
        give_contents(conversion.target, owner_of(conversion.source))
        give(conversion.target, owner_of(conversion.source))
    return defaults


def _grow(
    conversion: Conversion,
    config: str,
    hosts: tuple[str, ...],
    port: int,
    folder: str,
    *,
    execute: bool,
    output: str,
) -> None:
    from barnabas.operations.offline.cluster_files import Layout
    from barnabas.operations.offline.growth import plan_files

    assert conversion.settings is not None
    layout = Layout(
        cluster_id=conversion.broker.cluster_id,
        controller_id=conversion.controller_id,
        controller_host=conversion.endpoint.host,
        controller_port=conversion.endpoint.port,
        controller_dir=conversion.target,
        replication_port=port,
        hosts=hosts,
    )
    for option, path, others in (
        ("--controller-dir", conversion.target, _data_dirs(conversion.settings)),
        ("--write-to", folder, [*_data_dirs(conversion.settings), conversion.target]),
    ):
        for other in map(os.path.realpath, others):
            if f"{os.path.realpath(path)}/".startswith(f"{other}/"):
                raise MetadataError(f"{path} is inside {other}; choose another {option}")
    files = plan_files(config, conversion.settings, layout, folder)
    defaults, notes = conversion.check(may_run=not execute), [*files.notes, _BACKUPS_END]
    if defaults is None:
        notes.append("The broker runs, so its metadata was not checked yet. Stop it before --execute.")
    if output == "json":
        plan = {"cluster_id": layout.cluster_id, "files": list(files.contents), "cluster_defaults": defaults}
        print_json(plan | {"controller_dir": conversion.target, "notes": notes})
    else:
        print_line(f"Move the metadata of cluster {layout.cluster_id} to {conversion.target}.")
        for name, text in (defaults or {}).items():
            print_line(f"Store {name}={text} for all brokers.")
        for path in files.contents:
            print_line(f"Write {path}.")
        for note in notes:
            print_line(f"Note: {note}")
    if not execute:
        print_notice("nothing was changed; --execute carries this out")
        return
    files.write(conversion.source)  # first, because the broker cannot start without them afterwards
    _run(conversion)
    print_notice(f"converted; start the controller and the brokers with their files in {folder}")


def _print_settings(conversion: Conversion, defaults: Mapping[str, str]) -> None:
    address = address_text(conversion.endpoint.host, conversion.endpoint.port)
    shared = "controller.listener.names=CONTROLLER", f"controller.quorum.bootstrap.servers={address}"
    for line in (
        f"# Cluster {conversion.broker.cluster_id} is converted. Start Apache Kafka's controller with:",
        "process.roles=controller",
        f"node.id={conversion.controller_id}",
        f"listeners=CONTROLLER://{address}",
        f"log.dirs={conversion.target}",
        *shared,
        "",
        "# Then add these lines to the broker's settings and start it:",
        "process.roles=broker",
        f"node.id={conversion.broker.node_id}",
        *shared,
    ):
        print_line(line)
    for name, text in defaults.items():
        print_notice(f"stored {name}={text} for all brokers")
    print_notice(_BACKUPS_END)
    print_warning(
        "these lines have no login, TLS or ACLs; for complete files, run this again with --config and "
        "--execute"
    )
