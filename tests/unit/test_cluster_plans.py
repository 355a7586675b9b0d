"""The verdict on a cluster and the plans of its moves, from facts alone."""

from collections import Counter
from dataclasses import replace
from itertools import combinations, product
from random import Random

import pytest

from barnabas.client.cluster import PartitionInfo
from barnabas.client.reassignments import Ongoing
from barnabas.client.replication import BrokerStatus, Quorum
from barnabas.operations.upkeep.facts import Facts, TopicRules
from barnabas.operations.upkeep.health import Kind, Verdict, judge, judge_without
from barnabas.operations.upkeep.plans import PlanError, plan_balance, plan_removal

THREE = Quorum(101, (101, 102, 103))


def partition(replicas, number=0, topic="orders", isr=None):
    isr = tuple(replicas if isr is None else isr)
    return PartitionInfo(
        topic=topic, topic_id=b"", partition=number, leader=isr[0] if isr else -1, leader_epoch=0,
        replicas=tuple(replicas), isr=isr, offline=(),
    )  # fmt: skip


def cluster(*partitions, brokers=3, down=(), racks=(), min_isr=2, quorum=THREE, **more):
    rack_of = dict(enumerate(racks, 1))
    statuses = [
        BrokerStatus(id=n, host="", port=0, rack=rack_of.get(n), state="fenced" if n in down else "active")
        for n in range(1, brokers + 1)
    ]
    return Facts(brokers=statuses, partitions=partitions, default_min_isr=min_isr, quorum=quorum, **more)


def after(facts, plan):
    moved = {one.key: one.after for one in plan.moves}
    return [moved.get((one.topic, one.partition), one.replicas) for one in facts.partitions]


def applied(facts, plan):
    pairs = zip(facts.partitions, after(facts, plan), strict=True)
    return replace(
        facts, partitions=[partition(replicas, one.partition, one.topic) for one, replicas in pairs]
    )


def random_cluster(chance, brokers, partitions):
    racks = [chance.choice("abc") for _ in range(brokers)] if chance.random() < 0.6 else ()
    used = range(1, chance.randint(2, brokers) + 1)
    chosen = (chance.sample(used, chance.randint(1, min(3, len(used)))) for _ in range(partitions))
    return cluster(
        *map(partition, chosen, range(partitions), strict=True), brokers=brokers, racks=racks, min_isr=1
    )


# The verdict

FULL = partition((1, 2, 3))
THROTTLED = {"orders": TopicRules(2, False, ("0:1", "0:2"))}
MOVING = {("orders", 0): Ongoing((1, 2, 3), (1, 2, 4))}


@pytest.mark.parametrize(
    ("facts", "kinds"),
    [
        (cluster(FULL), []),
        (cluster(partition((1,)), brokers=1, quorum=Quorum(1, (1,))), []),
        (cluster(partition((1, 2, 3, 4), isr=(1, 2, 3)), brokers=4, ongoing=MOVING, topics=THROTTLED), []),
        (cluster(FULL, topics={"orders": TopicRules(2, False, ("*", "*"))}), []),
        (cluster(FULL, topics=THROTTLED), [Kind.LEFTOVER_THROTTLE]),
        (cluster(FULL, down=[3]), [Kind.BROKER_DOWN, Kind.OUT_OF_SYNC]),
        (cluster(FULL, brokers=2), [Kind.BROKER_DOWN, Kind.OUT_OF_SYNC]),
        (cluster(FULL, down=[2, 3]), [Kind.BELOW_MINIMUM, Kind.BROKER_DOWN, Kind.BROKER_DOWN]),
        (cluster(FULL, down=[1]), [Kind.NO_LEADER, Kind.BROKER_DOWN]),
        (cluster(FULL, quorum=Quorum()), [Kind.NO_QUORUM]),
        (cluster(FULL, quorum=THREE._replace(down=(103,))), [Kind.CONTROLLER_DOWN, Kind.NO_SPARE_CONTROLLER]),
        (cluster(FULL, quorum=Quorum(101, (101,))), [Kind.NO_SPARE_CONTROLLER]),
        (cluster(partition((1,))), [Kind.SINGLE_REPLICA]),
        (cluster(partition((1, 2))), [Kind.NO_SPARE_REPLICA]),
        (cluster(FULL, partition((1, 2), topic="__consumer_offsets"), min_isr=1), [Kind.WEAK_INTERNAL_TOPIC]),
        (
            cluster(FULL, partition((1, 2, 3), topic="_schemas"), topics={"_schemas": TopicRules(1, True)}),
            [Kind.WEAK_INTERNAL_TOPIC],
        ),
        (cluster(FULL, gaps=["ACLs hide 1 topic"]), [Kind.UNSEEN]),
    ],
)
def test_each_reason(facts, kinds):
    found = judge(facts)
    assert [one.kind for one in found.reasons] == kinds
    assert found.verdict is (kinds[0].verdict if kinds else Verdict.HEALTHY)


def test_a_refusal_names_the_brokers_and_the_minimum():
    (reason, *_) = judge(cluster(FULL, partition((1, 2, 3), topic="__consumer_offsets"), down=[2, 3])).reasons
    assert "min.insync.replicas=2" in reason.text
    assert "offset commits" in reason.text
    assert reason.next_step == "Start brokers 2 and 3."


def stopped(facts, node):
    """Return the cluster once the controller has dealt with a node's shutdown."""
    return replace(
        facts,
        brokers=[replace(one, state="fenced") if one.id == node else one for one in facts.brokers],
        partitions=[
            partition(one.replicas, one.partition, isr=[n for n in one.isr if n != node])
            for one in facts.partitions
        ],
        quorum=Quorum() if node in facts.quorum.voters and facts.quorum.spare < 1 else facts.quorum,
    )


def test_a_node_may_stop_exactly_if_work_goes_on_and_in_a_healthy_cluster_each_one_may():
    verdicts = Counter()
    for seed in range(300):
        chance = Random(seed)
        quorum = THREE._replace(down=chance.choice([(), (), (103,)]))
        assigned = [chance.sample(range(1, 5), chance.choice([1, 2, 3, 3, 3, 3])) for _ in range(2)]
        facts = cluster(
            *(partition(one, n, isr=one[: chance.choice([2, 3, 3])]) for n, one in enumerate(assigned)),
            brokers=4, min_isr=chance.randint(1, 2), quorum=quorum,
        )  # fmt: skip
        verdicts[verdict := judge(facts).verdict] += 1
        for node in (1, 2, 3, 4, 101, 102):
            may_stop = not judge_without(facts, node).reasons
            assert may_stop == (judge(stopped(facts, node)).verdict is not Verdict.REFUSING), (seed, node)
            assert may_stop or verdict is not Verdict.HEALTHY, (seed, node)
    assert min(verdicts[Verdict.HEALTHY], verdicts[Verdict.AT_RISK]) > 20


def test_no_node_may_stop_while_something_is_unseen():
    assert judge_without(cluster(FULL, gaps=["ACLs hide 1 topic"]), 1).reasons


# Plans


def rank(facts, assignment):
    """Return what a plan must minimize: crowded racks, uneven loads, and copies."""
    racks = {one.id: one.rack or one.id for one in facts.brokers}
    crowding = sum(n * n for replicas in assignment for n in Counter(map(racks.get, replicas)).values())
    loads = Counter(broker for replicas in assignment for broker in replicas)
    copies = sum(
        len(set(new) - set(old.replicas)) for old, new in zip(facts.partitions, assignment, strict=True)
    )
    return crowding, sum(n * n for n in loads.values()), copies


@pytest.mark.parametrize("seed", range(8))
def test_no_assignment_is_better_than_the_plans(seed):
    chance = Random(seed)
    for _ in range(12):
        facts, replicas = random_cluster(chance, chance.randint(3, 4), 4), chance.randint(1, 3)
        planned = after(facts, plan_balance(facts, replicas=replicas))
        sizes = [max(len(one.replicas), replicas) for one in facts.partitions]
        assert [len(set(one)) for one in planned] == sizes
        every = product(*(combinations(sorted(facts.up), size) for size in sizes))
        assert rank(facts, planned) == min(rank(facts, one) for one in every), facts
        leaders = min(rank(facts, [(n,) for n in one])[1] for one in product(*planned))
        assert rank(facts, [one[:1] for one in planned])[1] == leaders, facts


@pytest.mark.parametrize("seed", range(20))
def test_a_plan_that_is_interrupted_anywhere_resumes_without_further_copies_and_then_nothing_is_left(seed):
    chance = Random(seed)
    facts = random_cluster(chance, chance.randint(3, 8), 60)
    plan = plan_balance(facts, replicas=2)
    done = chance.sample(plan.moves, chance.randint(0, len(plan.moves)))
    halfway = applied(facts, replace(plan, moves=done))
    rest = plan_balance(halfway, replicas=2)
    assert sum(one.copies for one in (*done, *rest.moves)) == sum(one.copies for one in plan.moves)
    assert not plan_balance(applied(halfway, rest), replicas=2)


@pytest.mark.parametrize("seed", range(20))
def test_a_removal_moves_only_that_brokers_replicas_and_leaders_only_copies_nothing(seed):
    facts = random_cluster(Random(seed), 5, 40)
    for one, replicas in zip(facts.partitions, after(facts, plan_removal(facts, 1)), strict=True):
        assert 1 not in replicas
        assert len(set(replicas)) == len(one.replicas)
        assert set(one.replicas) - {1} <= set(replicas)
        assert replicas == one.replicas or 1 in one.replicas
    assert not any(one.copies for one in plan_balance(facts, leaders_only=True).moves)


def test_a_new_broker_gets_a_share_of_each_topic():
    sizes = {"__consumer_offsets": 50, "orders": 12, "payments": 12}
    facts = cluster(
        *(partition((1, 2, 3), n, topic) for topic in sizes for n in range(sizes[topic])), brokers=4
    )
    moved = Counter(one.topic for one in plan_balance(facts).moves if one.copies)
    assert all(abs(moved[topic] - 0.75 * size) <= 1 for topic, size in sizes.items()), moved


def test_the_minimum_rises_for_the_cluster_and_for_topics_that_set_less():
    topics = {"_schemas": TopicRules(1, True), "strict": TopicRules(3, True), "orders": TopicRules(1)}
    partitions = (partition(range(1, 1 + rules.min_isr), topic=name) for name, rules in topics.items())
    facts = cluster(*partitions, topics=topics, min_isr=1)
    assert plan_balance(facts, replicas=3).minimums == {"": 2, "_schemas": 2}
    assert plan_balance(facts, replicas=3, is_whole=False).minimums == {"_schemas": 2, "orders": 2}
    assert not plan_balance(facts, replicas=2).minimums


@pytest.mark.parametrize(
    ("plan", "said"),
    [
        (lambda: plan_balance(cluster(FULL, down=[3])), "broker 3 is down"),
        (lambda: plan_balance(cluster(FULL), replicas=4), "need 4 brokers"),
        (lambda: plan_balance(cluster(FULL, gaps=["ACLs hide 1 topic"])), "ACLs hide"),
        (lambda: plan_removal(cluster(FULL), 3), "too few brokers"),
        (lambda: plan_removal(cluster(FULL), 101), "is a controller"),
        (lambda: plan_removal(cluster(FULL, brokers=4), 3, is_gone=True), "is running"),
        (lambda: plan_removal(cluster(FULL, brokers=4, down=[3]), 3), "add --gone"),
        (
            lambda: plan_removal(cluster(partition((3,), isr=()), down=[3]), 3, is_gone=True),
            "last complete copy",
        ),
        (
            lambda: plan_removal(cluster(partition((3, 1), isr=(3,)), down=[3]), 3, is_gone=True),
            "last complete copy",
        ),
    ],
)
def test_a_harmful_plan_is_refused(plan, said):
    with pytest.raises(PlanError, match=said):
        plan()
