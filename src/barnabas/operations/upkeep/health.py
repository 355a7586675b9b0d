"""The one verdict on a cluster, with its reasons and their next steps. No I/O.

A cluster is healthy if it serves everything, and would still do so after any one node has failed.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from barnabas.base.quantities import counted
from barnabas.client.cluster import PartitionInfo
from barnabas.client.selection import is_internal_name
from barnabas.operations.upkeep.facts import Facts

_NAMES_MAX: Final = 3
_REPLICAS_ADVISED: Final = 3
_BALANCE: Final = "`barnabas cluster balance"


class Verdict(StrEnum):
    """In rising order of severity."""

    HEALTHY = "healthy"
    AT_RISK = "at risk"
    REFUSING = "refusing work"


class Kind(StrEnum):
    """What a reason is about, in the order in which reasons are shown."""

    NO_LEADER = "no_leader"
    BELOW_MINIMUM = "below_minimum"
    NO_QUORUM = "no_quorum"
    BROKER_DOWN = "broker_down"
    BROKER_CUT_OFF = "broker_cut_off"
    CONTROLLER_DOWN = "controller_down"
    OUT_OF_SYNC = "out_of_sync"
    NO_SPARE_CONTROLLER = "no_spare_controller"
    SINGLE_REPLICA = "single_replica"
    NO_SPARE_REPLICA = "no_spare_replica"
    WEAK_INTERNAL_TOPIC = "weak_internal_topic"
    LEFTOVER_THROTTLE = "leftover_throttle"
    UNSEEN = "unseen"

    @property
    def verdict(self) -> Verdict:
        is_refusal = self in (Kind.NO_LEADER, Kind.BELOW_MINIMUM, Kind.NO_QUORUM)
        return Verdict.REFUSING if is_refusal else Verdict.AT_RISK


@dataclass(frozen=True, slots=True)
class Reason:
    kind: Kind
    text: str
    next_step: str


@dataclass(frozen=True, slots=True)
class Health:
    verdict: Verdict
    reasons: Sequence[Reason]

    @classmethod
    def of(cls, reasons: Iterable[Reason]) -> Health:
        ordered = sorted(reasons, key=lambda one: list(Kind).index(one.kind))
        return cls(ordered[0].kind.verdict if ordered else Verdict.HEALTHY, ordered)


def judge(facts: Facts) -> Health:
    reasons = [*_brokers(facts), *_availability(facts), *_throttles(facts), *_unseen(facts)]
    if not facts.is_standalone:
        reasons += [*_controllers(facts), *_redundancy(facts), *_internal_topics(facts)]
    return Health.of(reasons)


def judge_without(facts: Facts, node: int) -> Health:
    """Return what speaks against stopping a node now. The verdict is HEALTHY if nothing does."""
    reasons, quorum = list(_unseen(facts)), facts.quorum
    if quorum is not None and quorum.leader < 0:
        reasons += _controllers(facts)  # nobody would move its leaderships
    elif quorum is not None and node in quorum.voters and node not in quorum.down and quorum.spare < 1:
        text = f"The controllers would have no majority without {node}, so nothing could fail over."
        reasons.append(Reason(Kind.NO_QUORUM, text, _more_voters(quorum.down)))
    short = [
        one
        for one in facts.partitions
        if node in one.replicas and len(facts.in_sync(one) - {node}) < facts.minimum(one)
    ]
    for can_catch_up in (True, False):
        if some := [one for one in short if can_catch_up == (len(one.replicas) > facts.minimum(one))]:
            text = f"Without broker {node}, {_partitions(some)} would have too few replicas in sync."
            waited = f"Wait until {_brokers_text(_missing(facts, some) - {node})} can take over."
            next_step = waited if can_catch_up else _more_replicas(facts, max(map(facts.minimum, some)) + 1)
            reasons.append(Reason(Kind.BELOW_MINIMUM, text, next_step))
    return Health.of(reasons)


def _brokers(facts: Facts) -> Iterator[Reason]:
    states = {one.id: one.state for one in facts.brokers}
    for broker in sorted(facts.down):
        yield Reason(
            Kind.BROKER_DOWN,
            f"Broker {broker} is {states.get(broker, 'not listed')}.",
            "Check that it is running and can be reached. If its machine is gone for good, run "
            f"`barnabas cluster remove {broker} --gone`.",
        )
    for one in facts.brokers:
        if one.notice:
            text = f"{one.notice[0].upper()}{one.notice[1:]}."
            yield Reason(Kind.BROKER_CUT_OFF, text, "Check the controllers and the network to them.")


def _controllers(facts: Facts) -> Iterator[Reason]:
    if (quorum := facts.quorum) is None:
        return
    if quorum.leader < 0:
        text = "No active controller responds, so nothing fails over and no topic can be created."
        yield Reason(Kind.NO_QUORUM, text, "Start a majority of the controllers, and check the network.")
        return
    for voter in quorum.down:
        text = f"Controller {voter} is down, or behind the active one."
        yield Reason(Kind.CONTROLLER_DOWN, text, "Check that it is running, and read its log.")
    if quorum.spare < 1:
        running = len(quorum.voters) - len(quorum.down)
        text = f"The quorum has no spare: it needs {running} of {counted(len(quorum.voters), 'controller')}."
        yield Reason(Kind.NO_SPARE_CONTROLLER, text, _more_voters(quorum.down))


def _availability(facts: Facts) -> Iterator[Reason]:
    leaderless, lagging, below = [], [], defaultdict(list)
    for one in facts.partitions:
        in_sync, ongoing = facts.in_sync(one), facts.ongoing.get((one.topic, one.partition))
        if one.leader not in in_sync:
            leaderless.append(one)
        elif len(in_sync) < facts.minimum(one):
            below[facts.minimum(one)].append(one)
        elif not in_sync.issuperset(one.replicas if ongoing is None else ongoing.original):
            lagging.append(one)
    if leaderless:
        yield Reason(
            Kind.NO_LEADER,
            f"There is no leader for {_partitions(leaderless)}, so nobody can read or write there.",
            f"{_bring_back(facts, leaderless)} If no leader returns then, run `barnabas cluster recover`.",
        )
    for minimum, some in sorted(below.items()):
        commits = any(one.topic == "__consumer_offsets" for one in some)
        yield Reason(
            Kind.BELOW_MINIMUM,
            f"Fewer than min.insync.replicas={minimum} replicas are in sync for {_partitions(some)}, so "
            f"writes with acks=all{' and offset commits' * commits} are refused.",
            _bring_back(facts, some),
        )
    if lagging:
        text = f"Replicas are out of sync for {_partitions(lagging)}."
        yield Reason(Kind.OUT_OF_SYNC, text, _bring_back(facts, lagging))


def _redundancy(facts: Facts) -> Iterator[Reason]:
    if single := [one for one in facts.partitions if len(facts.target(one)) == 1]:
        text = f"There is only one replica of {_partitions(single)}, so one lost disk loses records."
        yield Reason(Kind.SINGLE_REPLICA, text, _more_replicas(facts, _REPLICAS_ADVISED))
    if tight := [one for one in facts.partitions if 1 < len(facts.target(one)) <= facts.minimum(one)]:
        text = f"min.insync.replicas needs every replica of {_partitions(tight)}, so no broker can stop."
        yield Reason(Kind.NO_SPARE_REPLICA, text, _more_replicas(facts, max(map(facts.minimum, tight)) + 1))


def _internal_topics(facts: Facts) -> Iterator[Reason]:
    """Report those that are weaker than the user's topics, whose offsets and schemas they hold."""
    counts: dict[str, int] = {}
    for one in facts.partitions:
        count = len(facts.target(one))
        counts[one.topic] = min(count, counts.get(one.topic, count))
    usual = max((count for topic, count in counts.items() if not is_internal_name(topic)), default=1)
    usual = min(usual, _REPLICAS_ADVISED)
    for topic in sorted(filter(is_internal_name, counts)):
        min_isr, needed = facts.rules(topic).min_isr, min(facts.default_min_isr, counts[topic] - 1)
        if 1 < counts[topic] < usual:
            text = f"{topic} has {counts[topic]} replicas, and other topics have {usual}."
            yield Reason(Kind.WEAK_INTERNAL_TOPIC, text, _more_replicas(facts, usual))
        elif min_isr < needed:
            yield Reason(
                Kind.WEAK_INTERNAL_TOPIC,
                f"{topic} has min.insync.replicas={min_isr}, and the cluster has {facts.default_min_isr}.",
                f"Run `barnabas configs alter topics {topic} --set min.insync.replicas={needed}`.",
            )


def _throttles(facts: Facts) -> Iterator[Reason]:
    moving = {topic for topic, _ in facts.ongoing}
    if left := [topic for topic in facts.throttled if topic not in moving]:
        yield Reason(
            Kind.LEFTOVER_THROTTLE,
            f"A finished move has left a throttle on {_listed(left)}, which slows a replica's catching up.",
            f"Run {_BALANCE} --cancel --topic {left[0]} --execute`."
            if moving
            else f"Run {_BALANCE} --cancel --execute`.",
        )


def _unseen(facts: Facts) -> Iterator[Reason]:
    for gap in facts.gaps:
        next_step = "Use a login with Describe and DescribeConfigs on the cluster and on all topics."
        yield Reason(Kind.UNSEEN, f"Not everything was checked: {gap}.", next_step)


def _missing(facts: Facts, partitions: Iterable[PartitionInfo]) -> set[int]:
    return {broker for one in partitions for broker in set(one.replicas) - facts.in_sync(one)}


def _bring_back(facts: Facts, partitions: Sequence[PartitionInfo]) -> str:
    missing = _missing(facts, partitions)
    if down := missing & facts.down:
        return f"Start {_brokers_text(down)}."
    return f"If {_brokers_text(missing)} cannot catch up, see `barnabas cluster describe --under-replicated`."


def _more_replicas(facts: Facts, count: int) -> str:
    count = max(count, _REPLICAS_ADVISED)
    command = f"{_BALANCE} --replicas {count}`."
    return f"Run {command}" if len(facts.up) >= count else f"Start {count} brokers in all, and run {command}"


def _more_voters(down: Sequence[int]) -> str:
    return f"Start controller {_listed(list(map(str, down)))}." if down else "Run three controllers."


def _brokers_text(brokers: Iterable[int]) -> str:
    names = list(map(str, sorted(brokers)))
    return f"broker{'s' * (len(names) > 1)} {_listed(names)}" if names else "another replica"


def _partitions(partitions: Sequence[PartitionInfo]) -> str:
    own_first = sorted(partitions, key=lambda one: is_internal_name(one.topic))
    names = _listed([f"{one.topic}-{one.partition}" for one in own_first])
    return names if len(partitions) == 1 else f"{len(partitions):,} partitions ({names})"


def _listed(names: Sequence[str]) -> str:
    if len(names) > _NAMES_MAX:
        return f"{', '.join(names[:_NAMES_MAX])} and {len(names) - _NAMES_MAX:,} more"
    return " and ".join(filter(None, [", ".join(names[:-1]), names[-1]]))
