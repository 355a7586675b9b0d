"""The effect of a reset, against every set of finished offsets in a short log."""

from itertools import combinations, product

from barnabas.operations.web.console.reset_effect import Count, Effect, effect_of

END = 6


def test_the_bounds_are_the_least_and_the_most_that_can_happen():
    for start, old, new in product(range(END + 1), repeat=3):
        for count in range(END - old + 1) if new >= start else ():
            outcomes = [{*range(old), *later} for later in combinations(range(old, END), count)]
            skipped = [len(set(range(start, new)) - finished) for finished in outcomes]
            repeated = [len(set(range(new, END)) & finished) for finished in outcomes]
            expected = Effect(Count(min(skipped), max(skipped)), Count(min(repeated), max(repeated)))
            assert effect_of(old, new, range(start, END), Count(count, count)) == expected
