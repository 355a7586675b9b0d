"""Runs a workload: each case is set up on every broker, warmed up, and measured in alternating order."""

import contextlib
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from benchmarks.compare import host
from benchmarks.compare.brokers import Broker
from benchmarks.compare.results import PEER, Figures, Results

Measure = Callable[[float], Figures]
"""Applies load for a number of seconds."""
Case = Callable[[Broker], contextlib.AbstractContextManager[Measure]]
FLAT_TOLERANCE = 0.05
JIT_SHARE_MAX = 0.15


@dataclass(frozen=True, kw_only=True)
class Workload:
    """One table of the report.

    Attributes:
        metrics: heading by figure. Warm-up watches the first.
        warm_up_s: Apache Kafka's warm-up budget for all cases together.
        starts_brokers: its cases get new brokers that are not running, and no warm-up.
        rounds: replaces `--rounds`.
        settings: for both brokers, which then serve no workload without them.
    """

    title: str
    method: str
    metrics: dict[str, str]
    cases: dict[str, Case]
    warm_up_s: float = 0
    starts_brokers: bool = False
    rounds: int | None = None
    settings: dict[str, str] = field(default_factory=dict)


def is_flat(values: list[float], jit_share: float) -> bool:
    """Whether the last three runs match the three before. A rate also plateaus while the JIT is busy."""
    if len(values) < 6 or jit_share > JIT_SHARE_MAX:
        return False
    return abs(sum(values[-3:]) - sum(values[-6:-3])) <= FLAT_TOLERANCE * sum(values[-6:-3])


@dataclass(frozen=True)
class Comparison:
    results: Results
    rounds: int
    seconds: float
    warm_up_factor: float

    def run(self, name: str, workload: Workload, brokers: list[Broker]) -> None:
        for index, case in enumerate(workload.cases):
            spent_s = sum(self.results.select("warm_up_s", workload=name))
            left_s = workload.warm_up_s * self.warm_up_factor - spent_s
            # Early cases get more than an even share: they also warm the code that all cases use.
            limit_s = left_s * 2 / (len(workload.cases) - index + 1)
            runs = [self._steps(name, workload, case, broker, limit_s) for broker in brokers]
            with contextlib.ExitStack() as stack:
                for run in runs:
                    stack.enter_context(contextlib.closing(run))
                for _ in range((workload.rounds or self.rounds) + 2):
                    for run in runs:
                        next(run, None)
                    runs.reverse()

    def _steps(
        self, name: str, workload: Workload, case: str, broker: Broker, limit_s: float
    ) -> Iterator[None]:
        """Pause after the setup and after each round; the last step cleans up."""
        where = {"workload": name, "case": case, "server": broker.name}
        try:
            with workload.cases[case](broker) as measure:
                if self.warm_up_factor and not workload.starts_brokers:
                    if broker.name == PEER:
                        metric = next(iter(workload.metrics))
                        self.results.add(**where, **self._warm_up(broker, measure, metric, limit_s))
                    else:
                        measure(self.seconds / 2)
                elif broker.name == PEER and not workload.starts_brokers:
                    self.results.add(**where, flat=False)
                yield
                for _ in range(workload.rounds or self.rounds):
                    began = time.monotonic()
                    figures = measure(self.seconds)
                    self.results.add(**where, figures=figures, took_s=time.monotonic() - began)
                    shown = "  ".join(f"{metric} {figures[metric]:.6g}" for metric in workload.metrics)
                    print(f"{case:51} {broker.name:14}{shown}", flush=True)
                    yield
        except Exception as error:  # the other broker and the other cases are still measured
            reason = " ".join(f"{type(error).__name__}: {error}".split())[:300]
            self.results.add(**where, failed=reason)
            print(f"{case:51} {broker.name:14}failed: {reason}", flush=True)

    def _warm_up(self, broker: Broker, measure: Measure, metric: str, limit_s: float) -> dict[str, object]:
        began = time.monotonic()
        values = []
        while True:
            run_began, jit_s = time.monotonic(), host.jit_cpu_s(broker.pid)
            values.append(measure(self.seconds)[metric])
            now = time.monotonic()
            flat = is_flat(values, (host.jit_cpu_s(broker.pid) - jit_s) / (now - run_began))
            if flat or now - began >= limit_s:
                return {"flat": flat, "warm_up_s": now - began, "warm_up": values}
