"""Properties of the share coordinator's merge and of the share assignor."""

import random
from collections import Counter
from itertools import pairwise
from types import SimpleNamespace

from barnabas.coordinator.assignors.assignments import MemberSpec
from barnabas.coordinator.assignors.simple import assign_simple
from barnabas.coordinator.share.state_batches import as_entries, merge


def test_merging_keeps_each_offsets_highest_delivery_count_and_state_in_the_fewest_batches():
    rng = random.Random(1)
    batches, model, start = [], {}, 0
    for _ in range(3000):
        start += rng.randrange(4)
        first = start + rng.randint(-9, 50)
        last, rank = first + rng.randint(-1, 9), (rng.randint(1, 2), rng.choice((0, 2, 4)))
        model |= {offset: max(rank, model.get(offset, rank)) for offset in range(first, last + 1)}
        model = {offset: rank for offset, rank in model.items() if offset >= start}
        merge(batches, as_entries([(first, last, rank)], SimpleNamespace), start)
        assert [(at, rank) for low, high, rank in batches for at in range(low, high + 1)] == sorted(
            model.items()
        )
        assert all(left[1] + 1 < right[0] or left[2] != right[2] for left, right in pairwise(batches))


def test_merging_24000_overlapping_batches_keeps_the_highest_state_of_each_offset():
    overlapping = [(2 * n, 2 * n, (1, 2)) for n in range(12_000)] + [(0, 23_999, (1, 0))] * 12_000
    merged = merge([], as_entries(overlapping, SimpleNamespace), 0)
    assert merged == [(n, n, (1, 0 if n % 2 else 2)) for n in range(24_000)]


def assign(subscriptions, partitions, before):
    members = {
        name: MemberSpec(topic_ids=ids, target=before.get(name, {})) for name, ids in subscriptions.items()
    }
    return assign_simple(members, partitions)


def test_members_with_equal_subscriptions_get_balanced_assignments_that_stay_on_a_rerun():
    rng = random.Random(2)
    targets = {}
    for _ in range(500):
        count = rng.randint(1, 12)
        members = dict.fromkeys(rng.sample("abcdefghijklmnop", rng.randint(1, 16)), frozenset([b"t"]))
        targets = assign(members, {b"t": frozenset(range(count))}, targets)
        loads = [len(target[b"t"]) for target in targets.values()]
        assert max(loads) - min(loads) <= 1
        owners = Counter(number for target in targets.values() for number in target[b"t"])
        assert owners == dict.fromkeys(range(count), -(-len(members) // count))
        assert assign(members, {b"t": frozenset(range(count))}, targets) == targets


def test_members_get_only_what_they_subscribe_to():
    both, partitions = frozenset([0, 1]), dict.fromkeys((b"x", b"y", b"z"), frozenset([0, 1]))
    targets = assign({"a": {b"x"}, "b": {b"x", b"y"}, "c": set()}, partitions, {"c": {b"x": both}})
    assert targets == {"a": {b"x": {0}}, "b": {b"x": {1}, b"y": both}, "c": {}}
