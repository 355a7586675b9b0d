"""`barnabas cluster`: the group of commands, and those that run, describe or recover a cluster."""

import os
import shlex
import tempfile
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import asdict, replace
from pathlib import Path

import click

from barnabas.base.quantities import counted
from barnabas.cli.cluster_convert import convert
from barnabas.cli.cluster_health import health, print_health
from barnabas.cli.cluster_moves import balance, remove
from barnabas.cli.exit_codes import EXIT_REFUSING
from barnabas.cli.options import (
    Bootstrap,
    Duration,
    KeyValue,
    TopicName,
    bootstrap_option,
    connect,
    output_option,
)
from barnabas.cli.output import (
    Cell,
    Column,
    print_json,
    print_line,
    print_notice,
    print_table,
    print_warnings,
)
from barnabas.cli.root import CommandFailed
from barnabas.cli.signals import termination_as_interrupt
from barnabas.client.address import address_text
from barnabas.client.errors import ClientError
from barnabas.client.recovery import Recovery, StuckPartition
from barnabas.client.replication import ClusterStatus, PartitionStatus, describe_cluster
from barnabas.client.visibility import Visibility
from barnabas.config.definitions import broker_definition
from barnabas.config.policy import unknown_reason
from barnabas.config.syncing import FLUSH_MESSAGES, NEVER, NO_SYNC_CONFLICT
from barnabas.metadata.records import MetadataError
from barnabas.operations.launcher.errors import LaunchError
from barnabas.operations.launcher.local_cluster import CONTROLLER_ID, EMBEDDED_CONTROLLER, LocalCluster
from barnabas.operations.upkeep.health import Verdict, judge
from barnabas.operations.upkeep.survey import survey
from barnabas.system.features import PLATFORM_WARNING
from barnabas.system.ready_marker import set_ready_marker

_RECOVERY_STEP_S = 0.5
_WITHDRAWALS_MAX = 20

_PER_NODE = (
    "node.id",
    "broker.id",
    "process.roles",
    "listeners",
    "advertised.listeners",
    "log.dirs",
    "log.dir",
)


@click.group()
def command() -> None:
    """Run a local cluster, grow a broker into one, and check, balance or recover any."""


for _subcommand in (balance, convert, health, remove):
    command.add_command(_subcommand)


@command.command()
@click.option(
    "--brokers",
    type=click.IntRange(1, CONTROLLER_ID - 1),
    default=3,
    show_default=True,
    help="How many brokers.",
)
@click.option(
    "--controller",
    type=click.Choice(["kafka", "embedded"]),
    default="kafka",
    show_default=True,
    help="Apache Kafka's needs Java 17 and a 30 MB download. The embedded one is not for production.",
)
@click.option(
    "--data-dir",
    type=click.Path(file_okay=False, path_type=Path),
    help="Keep the data here. Without it, everything is deleted on exit, and brokers do not wait for syncs.",
)
@click.option("--no-sync", is_flag=True, help="Acknowledge records before they are on disk, as Kafka does.")
@click.option(
    "--port",
    type=click.IntRange(0, 65400),
    default=9092,
    show_default=True,
    help="Port of the first broker; the controller takes the one below. 0 picks free ports.",
)
@click.option("--console", metavar="HOST:PORT", help="Serve the web console there, from the first broker.")
@click.option("--override", "overrides", type=KeyValue(), multiple=True, help="A setting for every node.")
def up(
    *,
    brokers: int,
    controller: str,
    data_dir: Path | None,
    no_sync: bool,
    port: int,
    console: str | None,
    overrides: tuple[tuple[str, str], ...],
) -> None:
    """Run one controller and several brokers on this machine until interrupted.

    \b
    Examples:
      barnabas cluster up --brokers 3
      barnabas cluster up --controller embedded --data-dir ./cluster
    """
    for name, _ in overrides:
        if name in _PER_NODE or broker_definition(name) is None:
            raise click.UsageError(
                f"--override {name}: {'differs for each node' if name in _PER_NODE else unknown_reason(name)}"
            )
    settings = dict(overrides)
    if no_sync and FLUSH_MESSAGES in settings:
        raise click.UsageError(NO_SYNC_CONFLICT)
    if no_sync or data_dir is None:
        settings.setdefault(FLUSH_MESSAGES, str(NEVER))
    click.get_current_context().with_resource(termination_as_interrupt())
    try:
        if PLATFORM_WARNING:
            print_notice(PLATFORM_WARNING)
        if controller == "embedded":
            print_notice("the embedded controller is for tests and development, not for production")
        program = _kafka_controller() if controller == "kafka" else EMBEDDED_CONTROLLER
        directory_context = (
            nullcontext(data_dir) if data_dir else tempfile.TemporaryDirectory(prefix="barnabas-cluster-")
        )
        with suppress(KeyboardInterrupt), directory_context as directory, LocalCluster() as cluster:
            print_notice(f"starting a controller and {counted(brokers, 'broker')} in {directory}")
            cluster.start(Path(directory).absolute(), program, brokers, port, settings, console=console)
            if os.environ.get("BARNABAS_IMAGE") == "1":
                set_ready_marker("")
            _watch(cluster, console)
    except (LaunchError, MetadataError, OSError) as error:
        raise CommandFailed(str(error)) from error


def _kafka_controller() -> list[str]:
    from rich.console import Console
    from rich.progress import DownloadColumn, Progress

    from barnabas.operations.launcher.kafka_controller import controller_command, pinned_jars
    from barnabas.operations.launcher.maven import central_repository

    program = controller_command()
    if missing := [jar for jar in pinned_jars() if not jar.is_cached()]:
        repository = central_repository()
        print_notice(f"downloading Apache Kafka's controller from {repository.url}")
        with Progress(*Progress.get_default_columns(), DownloadColumn(), console=Console(stderr=True)) as bar:
            task = bar.add_task(counted(len(missing), "jar"), total=sum(jar.size_bytes for jar in missing))
            for jar in missing:
                jar.download(repository, lambda size_bytes: bar.advance(task, size_bytes))
    return program


def _watch(cluster: LocalCluster, console: str | None) -> None:
    """Print the nodes and report those that exit. They are not restarted, so users can try a failover."""
    running = list(cluster.nodes)
    rows: list[list[Cell]] = [
        [node.name, address, node.process.pid, str(node.log_path)]
        for node, address in zip(running, cluster.addresses, strict=True)
    ]
    print_table([Column(heading=name) for name in ("Node", "Address", "PID", "Log")], rows)
    if console:
        print_line(f"console: http://{console}/")
    print_line(f"ready: bootstrap.servers={','.join(cluster.addresses[1:])}")
    while running:
        time.sleep(0.2)
        for node in [one for one in running if one.process.poll() is not None]:
            running.remove(node)
            print_notice(f"{node.name} has exited; to start it again: {shlex.join(node.command)}")
    raise LaunchError("all nodes have exited")


@command.command()
@click.option("--topic", "topics", type=TopicName(), multiple=True, help="Only this topic, even if internal.")
@click.option("--under-replicated", is_flag=True, help="Only partitions with a replica outside the ISR.")
@bootstrap_option
@output_option
def describe(
    *,
    topics: tuple[str, ...],
    under_replicated: bool,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
) -> None:
    """Show the brokers, and each partition's leader, ISR, follower lag in records and failed replicas.

    It ends with the verdict of `cluster health`. The exit code is 4 if the cluster refuses work.

    \b
    Examples:
      barnabas cluster describe
      barnabas cluster describe --under-replicated --output json
    """
    with connect(bootstrap_server, timeout) as cluster:
        status = describe_cluster(cluster, list(topics) or None)
        print_warnings([] if topics else Visibility(cluster).topics())
        found = judge(survey(cluster, topics, brokers=status.brokers))
    print_warnings(
        f"broker {one.id} does not respond, so its replicas may be offline or out of sync"
        for one in status.brokers
        if one.state == "unreachable"
    )
    print_warnings(broker.notice for broker in status.brokers if broker.notice)
    degraded = [one for one in status.partitions if len(one.isr) < len(one.replicas) or one.problems]
    shown = degraded if under_replicated else status.partitions
    if output == "json":
        print_json(asdict(replace(status, partitions=shown)) | {"health": asdict(found)})
    else:
        _print_status(status, shown, len(degraded), has_internal=bool(topics) or under_replicated)
        print_line()
        print_health(found, f"For the chosen topics, the cluster is {found.verdict}." if topics else None)
    if found.verdict is Verdict.REFUSING:
        click.get_current_context().exit(EXIT_REFUSING)


def _print_status(
    status: ClusterStatus, shown: list[PartitionStatus], degraded: int, *, has_internal: bool
) -> None:
    offline = sum(one.leader < 0 for one in status.partitions)
    total = counted(len(status.partitions), "partition")
    print_line(f"Cluster {status.cluster_id}: {total}, {degraded:,} under-replicated, {offline:,} offline")
    _print_brokers(status)
    rows: list[list[Cell]] = [
        [
            one.topic,
            one.partition,
            one.leader if one.leader >= 0 else None,
            *(",".join(map(str, ids)) or None for ids in (one.replicas, one.isr)),
            " ".join(f"{replica}:{'?' if lag is None else lag}" for replica, lag in one.lag.items()) or None,
        ]
        for one in shown
        if has_internal or not one.topic.startswith("__")
    ]
    if rows:
        print_line()
        print_table(
            [Column(heading=name) for name in ("Topic", "Partition", "Leader", "Replicas", "ISR", "Lag")],
            rows,
        )
    for one in shown:
        for replica, problem in one.problems.items():
            print_line(
                f"{one.topic}-{one.partition} is {problem} on broker {replica}; its log has the reason"
            )
        if one.log_ends and (one.problems or one.leader < 0):
            ends = sorted(one.log_ends.items(), key=lambda item: item[1], reverse=True)
            listed = ", ".join(
                f"broker {node} at offset {end} (epoch {epoch})" for node, (epoch, end) in ends
            )
            print_line(f"{one.topic}-{one.partition} ends on {listed}")
    if any(one.leader < 0 or "stuck" in one.problems.values() for one in shown):
        print_line("`barnabas cluster recover` compares the logs of the partitions that are stuck")


def _print_brokers(status: ClusterStatus) -> None:
    rows: list[list[Cell]] = [
        [
            broker.id,
            address_text(broker.host, broker.port),
            broker.rack,
            broker.state,
            sum(one.leader == broker.id for one in status.partitions),
            sum(broker.id in one.replicas for one in status.partitions),
            sum(broker.id in one.isr for one in status.partitions),
        ]
        for broker in status.brokers
    ]
    print_line()
    print_table(
        [
            Column(heading=name)
            for name in ("Broker", "Address", "Rack", "State", "Leaders", "Replicas", "In sync")
        ],
        rows,
    )


@command.command()
@click.option("--execute", is_flag=True, help="Recover the partitions. Without it, nothing is changed.")
@click.option("--topic", "topics", type=TopicName(), multiple=True, help="Only this topic.")
@click.option(
    "--partition", "partitions", type=click.IntRange(0), multiple=True, help="Only this partition of --topic."
)
@click.option(
    "--keep", type=click.IntRange(0), metavar="BROKER", help="Keep this broker's log, not the most complete."
)
@click.option(
    "--without",
    type=click.IntRange(0),
    multiple=True,
    metavar="BROKER",
    help="Go on although this broker is down. It later discards what a kept log lacks.",
)
@click.option(
    "--wait",
    "wait_s",
    type=Duration("s", click.FloatRange(0)),
    default=600,
    show_default=True,
    metavar="SECONDS",
    help="How long --execute waits for all replicas to be in sync.",
)
@bootstrap_option
@output_option
def recover(
    *,
    execute: bool,
    topics: tuple[str, ...],
    partitions: tuple[int, ...],
    keep: int | None,
    without: tuple[int, ...],
    wait_s: float,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
) -> None:
    """List the partitions that are stuck after a loss of data, and continue with their most complete logs.

    A partition is stuck if it has no leader, or a follower has committed records that the leader lacks. If
    the command is interrupted, run it again. Without --topic, it exits with 1 if ACLs may hide a topic.

    \b
    Examples:
      barnabas cluster recover
      barnabas cluster recover --execute
      barnabas cluster recover --execute --topic orders --partition 3 --keep 2
    """
    if partitions and not topics:
        raise click.UsageError("--partition needs --topic")
    with connect(bootstrap_server, timeout) as cluster:
        recovery = Recovery(cluster, topics=topics, partitions=partitions, keep=keep, without=without)
        stuck = cluster.retry.run(recovery.survey, cluster.close)
        kept = [choice.broker if choice else None for choice in map(recovery.choice, stuck)]
        if output == "json":
            print_json(
                [
                    asdict(one) | {"keep": broker, "discards_known": not one.unavailable}
                    for one, broker in zip(stuck, kept, strict=True)
                ]
            )
        else:
            _print_stuck(stuck, kept)
        if execute:
            try:
                with termination_as_interrupt():
                    _run_recovery(recovery, lambda: cluster.retry.run(recovery.step, cluster.close), wait_s)
            except BaseException:
                cluster.begin_shutdown()
                _withdraw(recovery)
                raise
        elif stuck:
            print_notice("nothing was changed; --execute continues with the logs that are marked as kept")
        if not execute:
            silent = {
                broker
                for one in recovery.incomplete
                for broker in set(one.replicas) - one.log_ends.keys() - set(without)
            }
            print_warnings(
                f"the logs of broker {broker} could not all be examined" for broker in sorted(silent)
            )
        if gaps := [] if topics else Visibility(cluster).topics():
            raise CommandFailed(
                f"not every topic was examined: {'; '.join(gaps)}. Grant Read on all topics and Describe on "
                "the cluster, or choose topics with --topic"
            )
        if execute:
            scope = " in the chosen topics" * bool(topics) + ", apart from those of --without" * bool(without)
            print_notice(f"all replicas are in sync{scope}")


def _print_stuck(stuck: list[StuckPartition], kept: list[int | None]) -> None:
    print_line(f"{counted(len(stuck), 'partition')} stuck")
    rows: list[list[Cell]] = []
    for one, broker in zip(stuck, kept, strict=True):
        for choice in one.choices:
            notes = ["leader"] * (choice.broker == one.leader) + ["kept"] * (choice.broker == broker)
            counts: list[Cell] = [choice.discards, choice.discards_committed]
            if one.unavailable:
                counts = [f"at least {count}" if count else "unknown" for count in counts]
            rows.append(
                [
                    one.topic,
                    one.partition,
                    choice.broker,
                    choice.end_offset,
                    *counts,
                    ", ".join(notes) or None,
                ]
            )
        rows += [
            [one.topic, one.partition, down, None, None, None, "unavailable"] for down in one.unavailable
        ]
    if rows:
        print_line()
        headings = "Topic", "Partition", "Broker", "End", "Discards", "Committed", "Note"
        print_table([Column(heading=heading) for heading in headings], rows)
    if any(one.unavailable and broker is None for one, broker in zip(stuck, kept, strict=True)):
        print_notice("an unavailable replica may be the most complete; start its broker, or use --without")
    if any(one.unavailable and broker is not None for one, broker in zip(stuck, kept, strict=True)):
        print_notice(
            "an unavailable replica later discards all that the kept log lacks, which cannot be counted"
        )


def _run_recovery(recovery: Recovery, step: Callable[[], list[str]], wait_s: float) -> None:
    deadline_s = time.monotonic() + wait_s
    before: list[str] = []
    while True:
        notices = list(dict.fromkeys(step()))
        for notice in notices:
            if notice not in before:
                print_notice(notice)
        before = notices
        if not recovery.incomplete:
            return
        if time.monotonic() >= deadline_s:
            raise CommandFailed(
                f"{counted(len(recovery.incomplete), 'partition')} not in sync after {wait_s:g} s; see "
                "`barnabas cluster describe --under-replicated`, and run this command again"
            )
        time.sleep(_RECOVERY_STEP_S)


def _withdraw(recovery: Recovery) -> None:
    """Cancel an interrupted recovery, retrying until its partitions have leaders again; warn if that fails.

    It checks repeatedly, since a replica may be about to go offline.
    """
    with suppress(ClientError):
        for attempt in range(_WITHDRAWALS_MAX):
            if not recovery.withdraw() and attempt > 1:
                return
            time.sleep(_RECOVERY_STEP_S)
    print_notice("some partitions may have no leader now; run this command again")
