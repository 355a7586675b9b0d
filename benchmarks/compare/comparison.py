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
JIT_SHARE_MAX, IDLE_RUNS = 0.05, 3
NEW_JVM_S = 60
"""Warm-up time for a new Apache Kafka process, in addition to that of its workloads."""
RUN_OVERHEAD = 1.5
"""How long a run is expected to take, with its topic, as a multiple of the time under load."""


@dataclass(frozen=True, kw_only=True)
class Workload:
    """One table of the report.

    Attributes:
        metrics: heading by figure.
        own_metrics: the same for figures that only Barnabas's rounds have.
        warm_up_s: Apache Kafka's warm-up budget for all cases together.
        idle_runs: over how many runs its JIT compiler must be idle.
        starts_brokers: its cases get new brokers that are not running, and no warm-up.
        rounds: a limit on `--rounds`, for a workload whose rounds are long.
        settings: for both brokers, with `starts_brokers`.
    """

    title: str
    method: str
    metrics: dict[str, str]
    cases: dict[str, Case]
    own_metrics: dict[str, str] = field(default_factory=dict)
    warm_up_s: float = 0
    idle_runs: int = IDLE_RUNS
    starts_brokers: bool = False
    rounds: int | None = None
    settings: dict[str, str] = field(default_factory=dict)


def reason_of(error: Exception) -> str:
    return " ".join(f"{type(error).__name__}: {error}".split())[:300]


def is_idle(jit_shares: list[float], runs: int = IDLE_RUNS) -> bool:
    """Whether the JIT compiler has finished, given the share of a core that it used in each run so far."""
    return len(jit_shares) >= runs and sum(jit_shares[-runs:]) / runs <= JIT_SHARE_MAX


@dataclass
class Comparison:
    """Measures workloads on one set of brokers.

    Warm-up gets the time that a schedule leaves, so that the length of a run is predictable. A workload
    inherits the time that earlier ones saved, and gives up at most half of its own to make up their delay.
    """

    results: Results
    rounds: int
    seconds: float
    warm_up_factor: float
    _ends_at: float = field(init=False)

    def __post_init__(self) -> None:
        self._ends_at = time.monotonic() + NEW_JVM_S * self.warm_up_factor

    def run(self, name: str, workload: Workload, brokers: list[Broker]) -> None:
        warm_up_s = workload.warm_up_s * self.warm_up_factor
        case_s = (2 * self._rounds_of(workload) + 1) * self.seconds * RUN_OVERHEAD
        self._ends_at = max(self._ends_at, time.monotonic() - warm_up_s / 2)
        self._ends_at += warm_up_s + len(workload.cases) * case_s
        for index, case in enumerate(workload.cases):
            cases_left = len(workload.cases) - index
            # Early cases get more than an even share: they also warm the code that all cases use.
            limit_s = (self._ends_at - time.monotonic() - cases_left * case_s) * 2 / (cases_left + 1)
            # Apache Kafka is set up first, or Barnabas's group members would expire during its warm-up.
            runs = [self._steps(name, workload, case, broker, limit_s) for broker in reversed(brokers)]
            with contextlib.ExitStack() as stack:
                for run in runs:
                    stack.enter_context(contextlib.closing(run))
                for _ in range(self._rounds_of(workload) + 2):
                    for run in runs:
                        next(run, None)
                    runs.reverse()

    def _rounds_of(self, workload: Workload) -> int:
        return min(self.rounds, workload.rounds or self.rounds)

    def _steps(
        self, name: str, workload: Workload, case: str, broker: Broker, limit_s: float
    ) -> Iterator[None]:
        """Pause after the setup and after each round; the last step cleans up."""
        where = {"workload": name, "case": case, "server": broker.name}
        metrics = workload.metrics | workload.own_metrics
        try:
            with workload.cases[case](broker) as measure:
                if self.warm_up_factor and not workload.starts_brokers:
                    if broker.name == PEER:
                        self.results.add(
                            **where, **self._warm_up(broker, measure, limit_s, workload.idle_runs)
                        )
                    else:
                        measure(self.seconds / 2)
                elif broker.name == PEER and not workload.starts_brokers:
                    self.results.add(**where, flat=False)
                yield
                for _ in range(self._rounds_of(workload)):
                    began = time.monotonic()
                    figures = measure(self.seconds)
                    self.results.add(**where, figures=figures, took_s=time.monotonic() - began)
                    shown = "  ".join(
                        f"{metric} {figures[metric]:.6g}" for metric in metrics if metric in figures
                    )
                    print(f"{case:51} {broker.name:14}{shown}", flush=True)
                    yield
        except Exception as error:  # the other broker and the other cases are still measured
            reason = reason_of(error)
            self.results.add(**where, failed=reason)
            print(f"{case:51} {broker.name:14}failed: {reason}", flush=True)

    def _warm_up(self, broker: Broker, measure: Measure, limit_s: float, runs: int) -> dict[str, object]:
        began = time.monotonic()
        jit_shares: list[float] = []
        while True:
            run_began, jit_s = time.monotonic(), host.jit_cpu_s(broker.pid)
            measure(self.seconds)
            now = time.monotonic()
            jit_shares.append(round((host.jit_cpu_s(broker.pid) - jit_s) / (now - run_began), 3))
            if (idle := is_idle(jit_shares, runs)) or now - began >= limit_s:
                return {"flat": idle, "warm_up_s": now - began, "warm_up": jit_shares}
