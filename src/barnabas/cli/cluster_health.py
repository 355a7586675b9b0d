"""`barnabas cluster health`: one verdict on a cluster, and whether a node may be stopped."""

import time
from dataclasses import asdict
from typing import Final

import click

from barnabas.cli.exit_codes import EXIT_AT_RISK, EXIT_OK, EXIT_REFUSING
from barnabas.cli.options import Bootstrap, Duration, bootstrap_option, connect, output_option
from barnabas.cli.output import print_json, print_line, print_notice
from barnabas.cli.root import CommandFailed
from barnabas.client.cluster import Cluster, is_retriable
from barnabas.client.errors import ClientError
from barnabas.operations.upkeep.health import Health, Verdict, judge, judge_without
from barnabas.operations.upkeep.survey import survey

_EXIT_CODES: Final = {
    Verdict.HEALTHY: EXIT_OK,
    Verdict.AT_RISK: EXIT_AT_RISK,
    Verdict.REFUSING: EXIT_REFUSING,
}
_INTERVAL_S: Final = 1.0


@click.command()
@click.option(
    "--without",
    "node",
    type=click.IntRange(0),
    metavar="NODE",
    help="Say only whether this broker or controller may be stopped now.",
)
@click.option(
    "--wait",
    "wait_s",
    type=Duration("s", click.FloatRange(0)),
    is_flag=False,
    flag_value=600,
    default=0,
    metavar="SECONDS",
    help="Ask again until the exit code would be 0, for 600 seconds unless you give a time.",
)
@bootstrap_option
@output_option
def health(
    *, node: int | None, wait_s: float, bootstrap_server: Bootstrap, timeout: float, output: str
) -> None:
    """Say whether the cluster is healthy, at risk or refusing work, with a next step for each reason.

    A cluster is healthy if it serves everything, and would still do so after any one node has failed. Exit
    code 0: healthy, 3: at risk, 4: refusing work, 1: the cluster could not be asked.

    \b
    Examples:
      barnabas cluster health
      barnabas cluster health --wait 5m --output json
      barnabas cluster health --without 2 --wait
    """
    deadline_s, awaited = time.monotonic() + wait_s, ""
    with connect(bootstrap_server, timeout).impatient(retries=True) as cluster:
        while True:
            is_last = time.monotonic() + _INTERVAL_S > deadline_s
            try:
                found = _check(cluster, node)
                if is_last or not found.reasons:
                    break
                obstacle = found.reasons[0].text
            except ClientError as error:
                if is_last or not is_retriable(error):
                    raise
                obstacle = str(error)
            if obstacle != awaited:
                print_notice(f"waiting: {obstacle}")
            awaited = obstacle
            cluster.close()
            time.sleep(_INTERVAL_S)
    if output == "json":
        print_json(asdict(found) | ({} if node is None else {"node": node, "may_stop": not found.reasons}))
    elif node is None:
        print_health(found)
    else:
        print_health(found, f"Node {node} {'must not' if found.reasons else 'may'} be stopped now.")
    click.get_current_context().exit(_EXIT_CODES[found.verdict])


def _check(cluster: Cluster, node: int | None) -> Health:
    facts = survey(cluster, stopping=node)
    if node is None:
        return judge(facts)
    voters = facts.quorum.voters if facts.quorum else ()
    if voters and node not in facts.up | facts.down | set(voters):
        raise CommandFailed(f"the cluster has no broker and no voting controller with the id {node}")
    return judge_without(facts, node)


def print_health(found: Health, heading: str | None = None) -> None:
    print_line(heading or f"The cluster is {found.verdict}.", bold=True)
    for reason in found.reasons:
        print_line(f"- {reason.text}")
        print_line(f"  {reason.next_step}")
