"""`barnabas cluster balance` and `cluster remove`: show a plan of moves, and carry it out."""

import time
from collections import Counter
from collections.abc import Callable, Collection
from typing import Any, Final

import click

from barnabas.base.quantities import counted
from barnabas.cli.options import Bootstrap, Duration, TopicName, bootstrap_option, connect, output_option
from barnabas.cli.output import Cell, Column, print_json, print_line, print_notice, print_table, print_warning
from barnabas.cli.root import CommandFailed
from barnabas.cli.signals import termination_as_interrupt
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from barnabas.client.reassignments import unregister_broker
from barnabas.client.replication import broker_statuses
from barnabas.operations.upkeep.execution import Execution, Progress
from barnabas.operations.upkeep.facts import Facts
from barnabas.operations.upkeep.plans import Plan, PlanError, plan_balance, plan_cancellation, plan_removal
from barnabas.operations.upkeep.survey import survey
from barnabas.operations.upkeep.throttles import Throttles

_STEP_S: Final = 0.25
_PROGRESS_S: Final = 10.0
_MOVES_SHOWN_MAX: Final = 20
_UNCHANGED: Final = "nothing was changed; --execute carries this out"


def _moving_options[Command: Callable[..., Any]](command: Command) -> Command:
    for option in (
        output_option,
        bootstrap_option,
        click.option(
            "--at-once",
            type=click.IntRange(1, 1000),
            default=8,
            show_default=True,
            metavar="N",
            help="How many partitions are copied at the same time.",
        ),
        click.option(
            "--throttle",
            type=click.FloatRange(0, 1e6),
            default=50,
            show_default=True,
            metavar="MB_PER_S",
            help="The most that a broker sends or receives for the moves. 0 sets no limit.",
        ),
        click.option("--execute", is_flag=True, help="Carry out the plan. Without it, nothing is changed."),
    ):
        command = option(command)
    return command


@click.command()
@click.option("--topic", "topics", type=TopicName(), multiple=True, help="Only this topic.")
@click.option(
    "--replicas",
    type=click.IntRange(1, 2**15 - 1),
    metavar="N",
    help="Give each partition at least N replicas, and then raise min.insync.replicas to match.",
)
@click.option("--leaders-only", is_flag=True, help="Only spread the leaders, which copies nothing.")
@click.option("--cancel", is_flag=True, help="Cancel the moves that have begun, and remove their throttles.")
@_moving_options
def balance(
    *,
    topics: tuple[str, ...],
    replicas: int | None,
    leaders_only: bool,
    cancel: bool,
    execute: bool,
    throttle: float,
    at_once: int,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
) -> None:
    """Spread replicas and leaders evenly over the brokers and racks, with the fewest moves.

    Partitions are counted, whatever their size. Ctrl-C cancels the unfinished moves and removes the throttle.
    If the command is interrupted or killed, run it again.

    \b
    Examples:
      barnabas cluster balance
      barnabas cluster balance --replicas 3 --execute
      barnabas cluster balance --topic orders --throttle 20 --execute
      barnabas cluster balance --cancel --execute
    """
    if bool(replicas) + leaders_only + cancel > 1:
        raise click.UsageError("use only one of --replicas, --leaders-only and --cancel")
    with connect(bootstrap_server, timeout) as cluster:
        facts = survey(cluster, topics)
        if cancel:
            plan = _planned(lambda: plan_cancellation(facts))
        else:
            plan = _planned(
                lambda: plan_balance(
                    facts, replicas=replicas or 1, leaders_only=leaders_only, is_whole=not topics
                )
            )
        _show(facts, plan, output)
        if plan and not execute:
            print_notice(_UNCHANGED)
        elif plan:
            _carry_out(cluster, plan, topics, throttle, at_once)
            print_notice("the moves are cancelled" if cancel else "the cluster is as planned")


@click.command()
@click.argument("broker", type=click.IntRange(0, 2**31 - 1))
@click.option("--gone", is_flag=True, help="The broker's machine is gone, so copy from the other replicas.")
@click.option(
    "--wait",
    "wait_s",
    type=Duration("s", click.FloatRange(0)),
    default=600,
    show_default=True,
    metavar="SECONDS",
    help="How long --execute waits for you to stop the drained broker.",
)
@_moving_options
def remove(
    *,
    broker: int,
    gone: bool,
    wait_s: float,
    execute: bool,
    throttle: float,
    at_once: int,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
) -> None:
    """Move all replicas off BROKER, wait until you have stopped it, and unregister it.

    Each partition keeps its number of replicas. The command refuses if a partition could lose its last
    complete copy. If it is interrupted or killed, run it again.

    \b
    Examples:
      barnabas cluster remove 4
      barnabas cluster remove 4 --execute
      barnabas cluster remove 2 --gone --execute
    """
    with connect(bootstrap_server, timeout) as cluster:
        facts = survey(cluster)
        plan = _planned(lambda: plan_removal(facts, broker, is_gone=gone))
        _show(facts, plan, output, removed=broker)
        if not execute:
            print_notice(_UNCHANGED)
            return
        _carry_out(cluster, plan, (), throttle, at_once)
        deadline_s, has_asked = time.monotonic() + wait_s, False
        while True:
            facts = survey(cluster)
            if plan := _planned(lambda: plan_removal(facts, broker, is_gone=gone)):  # noqa: B023 - called now
                _carry_out(cluster, plan, (), throttle, at_once)  # a new topic was placed there
                continue
            # A broker that runs would register again at its next start, and a service manager starts it.
            if all(one.id != broker or one.state == "fenced" for one in facts.brokers):
                break
            if time.monotonic() >= deadline_s:
                raise CommandFailed(
                    f"broker {broker} is drained, but not stopped; stop it and run this again"
                )
            if not has_asked:
                print_notice(f"broker {broker} has no replicas left; stop it now, and disable its service")
            has_asked = True
            time.sleep(4 * _STEP_S)
        unregister_broker(cluster, broker)
        _await(cluster, lambda: _still_listed(cluster, broker))
        print_notice(f"broker {broker} has no replicas and is not registered")


def _still_listed(cluster: Cluster, broker: int) -> str | None:
    is_listed = any(one.id == broker for one in broker_statuses(cluster)[1])
    return f"broker {broker} is still registered" if is_listed else None


def _planned(plan: Callable[[], Plan]) -> Plan:
    try:
        return plan()
    except PlanError as error:
        raise CommandFailed(str(error)) from None


def _show(facts: Facts, plan: Plan, output: str, removed: int | None = None) -> None:
    if output == "json":
        document = {
            "moves": [one._asdict() for one in plan.moves],
            **{
                name: [{"topic": topic, "partition": partition} for topic, partition in keys]
                for name, keys in (("ongoing", plan.ongoing), ("elections", plan.elections))
            },
            "cancels": plan.cancels,
            "throttled_topics": plan.throttled,
            "min_insync_replicas": [{"topic": name or None, "value": n} for name, n in plan.minimums.items()],
        }
        print_json(document | ({} if removed is None else {"unregister": removed}))
        return
    if plan.moves:
        _print_moves(facts, plan)
    copies, verb = sum(one.copies for one in plan.moves), "Cancel" if plan.cancels else "Finish"
    lines = [
        f"{verb} {counted(len(plan.ongoing), 'move')} that had begun." * bool(plan.ongoing),
        f"Copy {counted(copies, 'replica')}." * bool(copies),
        f"Change the leader of {counted(len(plan.elections), 'partition')}." * bool(plan.elections),
        f"Remove the throttle of {counted(len(plan.throttled), 'topic')}." * bool(plan.throttled),
        *(f"Set min.insync.replicas={n} for {name or 'the cluster'}." for name, n in plan.minimums.items()),
        f"Unregister broker {removed} once it is stopped." * (removed is not None),
    ]
    for line in list(filter(None, lines)) or ["There is nothing to do."] * (not plan):
        print_line(line)


def _print_moves(facts: Facts, plan: Plan) -> None:
    rows: list[list[Cell]] = [
        [one.topic, one.partition, ",".join(map(str, one.before)), ",".join(map(str, one.after))]
        for one in sorted(plan.moves, key=lambda one: one.topic.startswith("_"))[:_MOVES_SHOWN_MAX]
    ]
    print_table([Column(heading=name) for name in ("Topic", "Partition", "From", "To")], rows)
    if more := len(plan.moves) - len(rows):
        print_line(f"and {more:,} more, which --output json lists")
    before = {(one.topic, one.partition): facts.target(one) for one in facts.partitions}
    states = before.values(), (before | {one.key: one.after for one in plan.moves}).values()
    replicas = [Counter(broker for one in state for broker in one) for state in states]
    leaders = [Counter(one[0] for one in state) for state in states]
    rows = [
        [broker, *(f"{counts[0][broker]:,} to {counts[1][broker]:,}" for counts in (replicas, leaders))]
        for broker in sorted(facts.up | facts.down)
    ]
    print_line()
    print_table([Column(heading=name) for name in ("Broker", "Replicas", "Preferred leaders")], rows)
    print_line()


def _carry_out(cluster: Cluster, plan: Plan, topics: Collection[str], megabytes: float, at_once: int) -> None:
    rate = max(round(megabytes * 1e6), 1) if megabytes else 0
    throttles = Throttles(cluster, topics, rate)
    if throttles.keeps_rate and rate and any(one.copies for one in plan.moves):
        print_notice("the brokers' default config has a throttled rate, which applies instead of --throttle")
    execution = Execution(cluster, plan, throttles, at_once)
    try:
        with termination_as_interrupt():
            if plan.cancels:
                execution.cancel()
            else:
                _move(execution)
            _await(cluster, lambda: execution.settle(survey(cluster, topics)))
    except (KeyboardInterrupt, ClientError) as cause:
        cluster.begin_shutdown()
        try:
            if left := execution.cancel(only_own=isinstance(cause, ClientError)):
                print_notice(f"this run's moves are cancelled, but not {counted(left, 'earlier move')}")
            else:
                print_notice("the unfinished moves are cancelled, and the throttle is removed")
        except ClientError as error:
            print_warning(f"moves or their throttle may be left ({error}); run this again, or with --cancel")
        raise


def _move(execution: Execution) -> None:
    shown, due_s = None, 0.0
    while (progress := execution.move()).done < progress.total:
        if progress != shown and time.monotonic() >= due_s:
            print_notice(_progress_text(progress))
            shown, due_s = progress, time.monotonic() + _PROGRESS_S
        time.sleep(_STEP_S)


def _progress_text(progress: Progress) -> str:
    names = ", ".join(f"{topic}-{partition}" for topic, partition in progress.copying[:3])
    text = f"{progress.done:,} of {counted(progress.total, 'move')} done" + f"; copying {names}" * bool(names)
    text += ", ..." * (len(progress.copying) > 3)
    return text + "".join(f"; waiting for broker {one}, which is down" for one in progress.awaited)


def _await(cluster: Cluster, complaint: Callable[[], str | None]) -> None:
    """Read a change back. Brokers learn of it a moment after the controller."""
    deadline_s = time.monotonic() + cluster.timeout_s
    while (text := complaint()) is not None:
        if time.monotonic() >= deadline_s:
            raise CommandFailed(f"{text}; see `barnabas cluster health`, and run this command again")
        time.sleep(_STEP_S)
