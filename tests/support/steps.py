"""Runs stepwise work at once."""

from barnabas.timing.steps import StepRunner


def result_of(steps):
    """Run a generator of steps that waits for nothing else, and return its result."""
    results = []

    def keep_result():
        results.append((yield from steps))

    StepRunner().run(keep_result())
    (result,) = results
    return result
