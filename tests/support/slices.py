"""A step runner for tests whose clock stands still."""

from itertools import count

from barnabas.base.limits import STEP_US
from barnabas.timing.steps import StepRunner


def slow_runner(call_soon, items_per_slice=1):
    """Return a runner on whose clock so many items use up a time slice."""
    return StepRunner(count(0, -(-STEP_US // items_per_slice)).__next__, call_soon)
