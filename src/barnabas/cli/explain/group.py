"""`barnabas explain group`: why a group makes no progress."""

import difflib
import math
import shlex
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

import click

from barnabas.base.quantities import counted
from barnabas.cli.explain.records import with_decoded_records
from barnabas.cli.group_status import check_option, exit_by
from barnabas.cli.options import Bootstrap, Duration, GroupName, bootstrap_option, connect, output_option
from barnabas.cli.output import Column, print_json, print_line, print_table, print_warnings
from barnabas.cli.record_decoder import chosen_decoder
from barnabas.cli.root import CommandFailed
from barnabas.cli.schema_options import decoding_options
from barnabas.client import groups
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from barnabas.client.replication import cut_off_notice
from barnabas.client.visibility import Visibility
from barnabas.operations.diagnosis.collect import Collector
from barnabas.operations.diagnosis.evidence import Evidence
from barnabas.operations.diagnosis.findings import Cause, Diagnosis, Status, duration, some
from barnabas.operations.diagnosis.live import LiveSource
from barnabas.operations.diagnosis.overview import NO_CAUSE, collect_all, needs_watching, rank, verdict_of
from barnabas.operations.diagnosis.thresholds import MIN_DURATION_MS, WATCH_MS
from barnabas.operations.diagnosis.verdict import diagnose
from barnabas.operations.upkeep.health import Kind

_DEADLINE_S = 13.0
_REQUEST_TIMEOUT_S = 3.0
_DECODING_S = 1.0
_INTERVAL_S = 0.5
_UP_TO_A_DAY = Duration("s", click.IntRange(0, 86_400))


class _Watch(threading.Thread):
    """Collects evidence on a thread, so that brokers which do not respond cannot delay the result."""

    def __init__(self, cluster: Cluster, group_id: str, watch_ms: int, *, always: bool) -> None:
        super().__init__(daemon=True)
        self._cluster, self._group_id, self._watch_ms = cluster, group_id, watch_ms
        self._always = always
        self.evidence: Evidence | None = None
        self.error: Exception | None = None
        self.near_names: list[str] = []
        self.gaps: list[str] = []

    def run(self) -> None:
        try:
            with self._cluster:
                self._watch()
        except Exception as error:
            self.error = error

    def _watch(self) -> None:
        source = LiveSource(self._cluster)
        for reason in source.outage(self._group_id):
            if reason.kind is Kind.NO_LEADER:
                raise CommandFailed(f"{self._group_id} has no coordinator. {reason.text} {reason.next_step}")
        collector = Collector(source)
        evidence = self.evidence = collector.collect(self._group_id)
        if evidence.group is None:
            with suppress(ClientError):
                names = [group.group_id for group in groups.list_groups(self._cluster)]
                self.near_names = difflib.get_close_matches(self._group_id, names, 1)
        elif (
            not evidence.group.members
        ):  # then only its offsets name its topics, and ACLs filter those silently
            self.gaps = [
                f"Offsets may be missing: {gap}."
                for gap in Visibility(self._cluster).topics(with_names=False)
            ]
        if notice := cut_off_notice(self._cluster):
            self.gaps.append(f"{notice.capitalize()}.")
        while (
            self._always or needs_watching(evidence)
        ) and evidence.now_ms - evidence.watched_since_ms < self._watch_ms:
            time.sleep(_INTERVAL_S)
            evidence = self.evidence = collector.collect(self._group_id, evidence)


def _delay_ms(context: click.Context, parameter: click.Parameter, text: str | None) -> float | None:
    if text is None:
        return None
    if text.strip().lower() == "never":
        return math.inf
    delay_ms: int = Duration().convert(text.lower(), parameter, context)
    if not delay_ms:
        raise click.BadParameter("the delay must be more than zero")
    return delay_ms


@click.command("group")
@click.argument("group", type=GroupName(), required=False)
@click.option(
    "--min-duration", type=_UP_TO_A_DAY, default=MIN_DURATION_MS // 1000, show_default=True,
    metavar="SECONDS", help="Report what has lasted this long. 0 explains every waiting record at once.",
)  # fmt: skip
@click.option(
    "--watch", "watch_s", type=_UP_TO_A_DAY, metavar="SECONDS",
    help="Observe the group for this long first.  [default: 10 if the broker's history is out of reach]",
)  # fmt: skip
@click.option(
    "--max-delay", "max_delay_ms", metavar="DELAY", callback=_delay_ms,
    help="How long records may wait, such as 90s, 26h or never.  [default: the broker's group.max.delay]",
)  # fmt: skip
@check_option
@decoding_options
@bootstrap_option
@output_option
def explain_group(
    *,
    group: str | None,
    min_duration: float,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
    watch_s: float | None = None,
    max_delay_ms: float | None = None,
    check: bool = False,
    **decoding: Any,
) -> None:
    """Explain why GROUP gets no records or makes no progress. Without GROUP, rank all groups.

    The status is stuck, behind, healthy or unknown, and without --check the exit code is 0 for all four. Each
    problem comes with its evidence and a next step. Brokers on this machine also report the group's fetches,
    rebalances and errors. With any other broker, including Apache Kafka, the command watches the group for 10
    seconds and names what it could not see. For one group, it ends within 15 seconds plus --watch, whatever
    --timeout is. Records are decoded with the options of `consume`.

    \b
    Examples:
      barnabas explain group
      barnabas explain group billing
      barnabas explain group billing --watch 150 --max-delay 30m
      barnabas explain group billing --min-duration 10 --output json
    """
    decoder = chosen_decoder(_DECODING_S, **decoding)
    cluster = connect(bootstrap_server, min(timeout, _DEADLINE_S - _REQUEST_TIMEOUT_S))
    cluster.timeout_s = min(timeout, _REQUEST_TIMEOUT_S)
    watch_ms = round(min(WATCH_MS, min_duration * 1000) if watch_s is None else watch_s * 1000)

    def judge(evidence: Evidence) -> Diagnosis:
        if max_delay_ms is not None:
            evidence.max_delay_ms = max_delay_ms
        diagnosis = diagnose(evidence, round(min_duration * 1000))
        if group is None and output != "json":  # the ranking shows no records
            return diagnosis
        return with_decoded_records(diagnosis, decoder, partial(connect, bootstrap_server, _DECODING_S))

    statuses: Sequence[Status | None]
    if group is None:
        statuses = _rank_all(cluster, watch_ms, judge, output)
    else:
        watch = _Watch(cluster, group, watch_ms, always=watch_s is not None)
        statuses = [_explain(group, watch, watch_s, judge, output=output, min_duration=min_duration)]
    if check:
        exit_by(statuses)


def _rank_all(
    cluster: Cluster, watch_ms: int, judge: Callable[[Evidence], Diagnosis], output: str
) -> list[Status | None]:
    """Print all groups, the most urgent first. Return their statuses."""
    with cluster:
        collector = Collector(LiveSource(cluster))
        listed = [group.group_id for group in groups.list_groups(cluster)]
        print_warnings(Visibility(cluster).groups())
        if notice := cut_off_notice(cluster):
            print_warnings([notice])
        found = collect_all(
            collector, list(dict.fromkeys([*listed, *collector.sought_groups()])), watch_ms=watch_ms
        )
    judged = [(evidence, judge(evidence)) for evidence in found.values()]
    judged = [(evidence, diagnosis) for evidence, diagnosis in judged if evidence.group or diagnosis.problems]
    judged.sort(key=lambda pair: (rank(pair[1].status), -pair[1].lag_ms, pair[1].group_id))
    missed = [name for name in listed if name not in found]
    print_warnings([f"these groups could not be described: {some(missed)}"] if missed else [])
    if output == "json":
        print_json([_as_json(evidence, diagnosis, diagnosis.unseen) for evidence, diagnosis in judged])
    else:
        _print_ranking(judged)
    return [*(diagnosis.status for _, diagnosis in judged), *(None for _ in missed)]


def _print_ranking(judged: Sequence[tuple[Evidence, Diagnosis]]) -> None:
    rows = []
    for evidence, diagnosis in judged:
        verdict = verdict_of(evidence, diagnosis)
        cause = None if verdict.cause == NO_CAUSE else verdict.cause
        waited = duration(diagnosis.lag_ms) if diagnosis.has_waiting_records else None
        members = len(evidence.group.members) if evidence.group else 0
        rows.append([diagnosis.group_id, str(diagnosis.status), cause, waited, members])
    columns = [Column(heading=name) for name in ("Group", "Status", "Cause", "Oldest record")]
    print_table((*columns, Column(heading="Members", number=True)), rows)
    if judged and judged[0][1].status is not Status.HEALTHY:
        print_line(f"For the evidence, run: barnabas explain group {shlex.quote(judged[0][1].group_id)}")


def _as_json(evidence: Evidence, diagnosis: Diagnosis, unseen: Sequence[str]) -> dict[str, Any]:
    return {
        "group": diagnosis.group_id,
        "type": evidence.group and evidence.group.kind,
        "state": evidence.group and evidence.group.state,
        "status": diagnosis.status,
        "summary": diagnosis.summary,
        "lag_ms": diagnosis.lag_ms,
        "findings": [finding.as_json() for finding in diagnosis.findings],
        "unseen": unseen,
    }


def _explain(
    group: str,
    watch: _Watch,
    watch_s: float | None,
    judge: Callable[[Evidence], Diagnosis],
    *,
    output: str,
    min_duration: float,
) -> Status:
    watch.start()
    watch.join(_DEADLINE_S)
    if watch_s and watch.evidence:
        watch.join(watch_s)
    evidence, error = watch.evidence, watch.error
    if evidence is None or (error and not isinstance(error, ClientError)):
        raise error or CommandFailed(f"the cluster did not describe {group} within {_DEADLINE_S:g} s")
    evidence.is_partial |= bool(watch.gaps)
    diagnosis = judge(evidence)
    unseen = [*diagnosis.unseen, *watch.gaps, *([f"Watching ended early: {error}."] if error else [])]
    has_only_lookups = all(finding.cause is Cause.NOT_FETCHING for finding in diagnosis.findings)
    if evidence.group is None and has_only_lookups and not diagnosis.problems:
        hints = [f"Did you mean {name}?" for name in watch.near_names]
        hints += [finding.summary for finding in diagnosis.findings]
        if addresses := [address for listed in evidence.advertised.values() for address in listed]:
            hints.append(f"To join, a client must reach the advertised address: {some(addresses)}.")
        raise CommandFailed(
            " ".join([f"there is no group {group}: nobody has joined it or committed.", *hints, *unseen])
        )
    if output == "json":
        print_json(_as_json(evidence, diagnosis, unseen))
        return diagnosis.status
    print_line(f"Status: {diagnosis.status}. {diagnosis.summary}", bold=True)
    for line in diagnosis.lines():
        print_line(line, bold=not line.startswith(" "))
    if evidence.group and diagnosis.status is Status.HEALTHY and not diagnosis.findings:
        lag = sum(
            partition.lag
            for partition in evidence.partitions.values()
            if partition.committed is not None or partition.key in diagnosis.unread
        )
        print_line(
            f"Found no problem in {group} that has lasted {counted(min_duration, 'second')}. "
            f"It has {counted(len(evidence.group.members), 'member')} and a lag of {lag:,}."
        )
    for text in unseen:
        print_line(f"Note: {text}")
    return diagnosis.status
