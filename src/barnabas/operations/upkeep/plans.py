"""Plans the moves that balance a cluster or drain a broker, and refuses what would do harm. No I/O."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from barnabas.base.quantities import counted
from barnabas.client.cluster import PartitionInfo
from barnabas.client.reassignments import Ongoing, TopicPartition
from barnabas.operations.upkeep.evening import Choice, even_out
from barnabas.operations.upkeep.facts import Facts


class PlanError(Exception):
    """There is no safe plan. The message says why, and what to do."""


class Move(NamedTuple):
    """A partition's replicas before and after, each with its preferred leader first."""

    topic: str
    partition: int
    before: tuple[int, ...]
    after: tuple[int, ...]

    @property
    def key(self) -> TopicPartition:
        return self.topic, self.partition

    @property
    def copies(self) -> int:
        return len(set(self.after).difference(self.before))


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """What to do, in this order.

    Attributes:
        ongoing: the reassignments that have begun. Any move of such a partition starts from its target.
        cancels: they are cancelled, and not finished.
        throttled: the topics that have the throttle of an earlier move.
        elections: the partitions that are led by another broker than their preferred one would be.
        minimums: the new `min.insync.replicas` by topic, and under "" that of the cluster.
    """

    ongoing: Mapping[TopicPartition, Ongoing] = field(default_factory=dict)
    cancels: bool = False
    throttled: Sequence[str] = ()
    moves: Sequence[Move] = ()
    elections: Sequence[TopicPartition] = ()
    minimums: Mapping[str, int] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.ongoing or self.throttled or self.moves or self.elections or self.minimums)


def plan_balance(
    facts: Facts, *, replicas: int = 1, leaders_only: bool = False, is_whole: bool = True
) -> Plan:
    """Spread the partitions of `facts` over all brokers. Raises PlanError.

    Args:
        replicas: the least that each partition gets. None loses any.
        is_whole: `facts` has every topic, so the cluster's own minimum may rise.
    """
    _require_sight(facts)
    if facts.down:
        broker = min(facts.down)
        raise PlanError(
            f"broker {broker} is down. Start it, or run `barnabas cluster remove {broker} --gone` if its "
            "machine is gone for good"
        )
    if replicas > len(facts.up):
        raise PlanError(f"{replicas} replicas need {replicas} brokers, and the cluster has {len(facts.up)}")
    _require_leaders(facts, facts.partitions)
    brokers, choices = sorted(facts.up), {}
    for one in _interleaved(facts.partitions):
        held = facts.target(one)
        fixed = held if leaders_only else ()
        choices[one] = Choice(count=max(len(held), replicas), held=held, candidates=brokers, fixed=fixed)
    after = _assignments(facts, choices, brokers, may_keep_leaders=False)
    return Plan(
        ongoing=_ongoing(facts, facts.partitions),
        throttled=facts.throttled,
        moves=_moves(facts, after),
        elections=[(one.topic, one.partition) for one in facts.partitions if one.leader != after[one][0]],
        minimums=_minimums(facts, (replicas + 1) // 2, is_whole=is_whole),
    )


def plan_removal(facts: Facts, broker: int, *, is_gone: bool = False) -> Plan:
    """Move a broker's replicas, and no others, to the brokers that are up. Raises PlanError."""
    _require_sight(facts)
    hosted = [one for one in facts.partitions if broker in one.replicas]
    others = sorted(facts.up - {broker})
    if facts.quorum and broker in facts.quorum.voters and broker not in facts.up | facts.down:
        raise PlanError(f"node {broker} is a controller; Kafka's kafka-metadata-quorum.sh removes those")
    if not others:
        raise PlanError(f"broker {broker} is the last one that runs")
    if is_gone and broker in facts.up:
        raise PlanError(f"broker {broker} is running, so leave out --gone")
    if hosted and broker not in facts.up and not is_gone:
        raise PlanError(f"broker {broker} is down. Start it, or add --gone if its machine is gone for good")
    if is_gone and (last := [one for one in hosted if not facts.in_sync(one)]):
        raise PlanError(
            f"broker {broker} may have the last complete copy of {_some(last)}. Start it, or another replica "
            "that was in sync. To accept the loss, delete such a topic, or run "
            f"`barnabas cluster recover --without {broker}`"
        )
    _require_leaders(facts, hosted)
    if awaited := facts.down.intersection(other for one in facts.ongoing.values() for other in one.adding):
        raise PlanError(
            f"a move to broker {min(awaited)} has begun, and cannot end while it is down. Run "
            "`barnabas cluster balance --cancel --execute` first"
        )
    choices = {}
    for one in _interleaved(facts.partitions):
        held = facts.target(one)
        fixed = [replica for replica in held if replica != broker]
        if len({*fixed, *others}) < len(held):
            raise PlanError(
                f"{one.topic} has {len(held)} replicas, for which too few brokers would be left. Start "
                "another broker first, with a new node.id"
            )
        choices[one] = Choice(count=len(held), held=held, candidates=others, fixed=fixed)
    after = _assignments(facts, choices, others, may_keep_leaders=True)
    return Plan(
        ongoing=_ongoing(facts, facts.partitions),
        throttled=facts.throttled,
        moves=_moves(facts, after),
        elections=[(one.topic, one.partition) for one in hosted if facts.target(one)[0] == broker],
    )


def plan_cancellation(facts: Facts) -> Plan:
    """Cancel the ongoing moves, whoever began them, and remove their throttles. Raises PlanError."""
    _require_sight(facts)
    return Plan(ongoing=_ongoing(facts, facts.partitions), cancels=True, throttled=facts.throttled)


def _require_sight(facts: Facts) -> None:
    if facts.gaps:
        raise PlanError(f"{facts.gaps[0]}; use a login that may describe the cluster and all its topics")
    if facts.quorum is not None and facts.quorum.leader < 0:
        raise PlanError("no active controller responds; see `barnabas cluster health`")


def _require_leaders(facts: Facts, partitions: Sequence[PartitionInfo]) -> None:
    if leaderless := [one for one in partitions if one.leader not in facts.in_sync(one)]:
        raise PlanError(f"there is no leader for {_some(leaderless)}; see `barnabas cluster health`")


def _some(partitions: Sequence[PartitionInfo]) -> str:
    first, more = partitions[0], len(partitions) - 1
    return f"{first.topic}-{first.partition}" + f" and {counted(more, 'other partition')}" * bool(more)


def _interleaved(partitions: Sequence[PartitionInfo]) -> list[PartitionInfo]:
    """Order the partitions so that any first part has a like share of each topic, and so have the moves."""
    sizes = Counter(one.topic for one in partitions)
    return sorted(partitions, key=lambda one: ((one.partition + 0.5) / sizes[one.topic], one.topic))


def _assignments(
    facts: Facts, choices: Mapping[PartitionInfo, Choice], brokers: Sequence[int], *, may_keep_leaders: bool
) -> dict[PartitionInfo, tuple[int, ...]]:
    racks = {one.id: one.rack for one in facts.brokers if one.rack}
    even_out(list(choices.values()), brokers, racks)
    leaders = {}
    for one, replicas in choices.items():
        held = facts.target(one)[:1]
        fixed = held if may_keep_leaders and held[0] in replicas.chosen else ()
        candidates = sorted(replicas.chosen.intersection(brokers))
        leaders[one] = Choice(count=1, held=held, candidates=candidates, fixed=fixed)
    even_out(list(leaders.values()), brokers, {})
    after, successions = {}, Counter[tuple[int, int]]()
    for one, replicas in choices.items():
        before, (leader,) = facts.target(one), leaders[one].chosen
        if replicas.chosen == set(before) and leader == before[0]:
            after[one] = before
            continue
        # The second replica takes over after a failure, so a broker's partitions should have different ones.
        followers = sorted(replicas.chosen - {leader}, key=lambda other: (successions[leader, other], other))
        successions.update((leader, other) for other in followers[:1])
        after[one] = (leader, *followers)
    return after


def _moves(facts: Facts, after: Mapping[PartitionInfo, tuple[int, ...]]) -> list[Move]:
    moves = (Move(one.topic, one.partition, facts.target(one), replicas) for one, replicas in after.items())
    changes = sorted(one for one in moves if one.before != one.after)
    _require_writes(facts, changes)
    return changes


def _require_writes(facts: Facts, moves: Sequence[Move]) -> None:
    """The number of replicas caps a partition's minimum, and a new replica counts before it is in sync."""
    capped = [
        one
        for one in moves
        if one.copies and len(one.before) < facts.rules(one.topic).min_isr and facts.up.issuperset(one.before)
    ]
    if capped:
        first, more = capped[0], len({one.topic for one in capped}) - 1
        others = f", and do likewise for {counted(more, 'other topic')}" * bool(more)
        raise PlanError(
            f"{first.topic} has fewer replicas than min.insync.replicas={facts.rules(first.topic).min_isr}, "
            "so it would refuse writes with acks=all while it is copied. First run `barnabas configs alter "
            f"topics {first.topic} --set min.insync.replicas={len(first.before)}`{others}"
        )


def _ongoing(facts: Facts, partitions: Sequence[PartitionInfo]) -> dict[TopicPartition, Ongoing]:
    keys = ((one.topic, one.partition) for one in partitions)
    return {key: facts.ongoing[key] for key in keys if key in facts.ongoing}


def _minimums(facts: Facts, minimum: int, *, is_whole: bool) -> dict[str, int]:
    names = [
        topic
        for topic, rules in sorted(facts.topics.items())
        if rules.min_isr < minimum and (rules.sets_min_isr or not is_whole)
    ]
    return dict.fromkeys([""] * (is_whole and facts.default_min_isr < minimum) + names, minimum)
