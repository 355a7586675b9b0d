"""Runs a workload: each case is set up on every broker, warmed up, and measured in alternating order."""

import contextlib
import re
import time
from collections.abc import Callable, Generator
from dataclasses import dataclass, field, replace

from benchmarks.compare import host
from benchmarks.compare.brokers import Broker
from benchmarks.compare.results import PEER, Figures, Results
from benchmarks.tables import NEITHER_SYNCS, ROUNDS_MIN

Measure = Callable[[float], Figures]
"""Applies load for a number of seconds."""
Case = Callable[[Broker], contextlib.AbstractContextManager[Measure]]
_Run = Generator[None, bool | None]
ROUNDS, SECONDS = 21, 0.5
"""The defaults of `--rounds` and `--seconds`."""
JIT_SHARE_MAX, IDLE_RUNS, WARM_UP_RUN_S = 0.05, 3, 1
NEW_JVM_S = 60
"""Warm-up time for a new Apache Kafka process, in addition to that of its workloads."""
RUN_OVERHEAD = 1.5
"""How long a run is expected to take, with its topic, as a multiple of the time under load."""


@dataclass(frozen=True, kw_only=True)
class Workload:
    """One table of the report.

    Attributes:
        syncs: says which brokers sync.
        metrics: heading by figure.
        own_metrics: the same for figures that only Barnabas's rounds have.
        repeated_cases: cases that repeat another row, and are measured only if `--cases` asks for them.
        warm_up_s: the budget for setting up all cases and for warming Apache Kafka up.
        idle_runs: over how many runs its JIT compiler must be idle.
        starts_brokers: its cases get new brokers that are not running, and no warm-up.
        rounds: a limit on `--rounds`, for a workload whose rounds are long.
        rounds_s: the time for the rounds of one case on both brokers, at the default `--seconds`.
        round_factor: multiplies `--seconds`, for figures that a short round would distort.
        settings: for both brokers, with `starts_brokers`.
    """

    title: str
    method: str
    metrics: dict[str, str]
    cases: dict[str, Case]
    syncs: str = NEITHER_SYNCS
    own_metrics: dict[str, str] = field(default_factory=dict)
    repeated_cases: tuple[str, ...] = ()
    warm_up_s: float = 0
    idle_runs: int = IDLE_RUNS
    starts_brokers: bool = False
    rounds: int | None = None
    rounds_s: float = 12
    round_factor: float = 1
    settings: dict[str, str] = field(default_factory=dict)

    def only(self, pattern: re.Pattern[str] | None) -> Workload:
        """Return the workload with only the matching cases or, without a pattern, the published ones."""
        if pattern is None:
            cases = {name: case for name, case in self.cases.items() if name not in self.repeated_cases}
        else:
            cases = {name: case for name, case in self.cases.items() if pattern.search(name)}
        return replace(self, cases=cases)


def reason_of(error: Exception) -> str:
    return " ".join(f"{type(error).__name__}: {error}".split())[:300]


def is_idle(jit_shares: list[float], runs: int = IDLE_RUNS) -> bool:
    """Whether the JIT compiler has finished, given the share of a core that it used in each run so far."""
    return len(jit_shares) >= runs and sum(jit_shares[-runs:]) / runs <= JIT_SHARE_MAX


def stayed_idle(jit_s: float, measured_s: float, runs: int = IDLE_RUNS) -> bool:
    """Whether the JIT compiler passed the warm-up's test over all measured rounds of a case together."""
    return measured_s >= runs * WARM_UP_RUN_S and jit_s <= JIT_SHARE_MAX * measured_s


def _advance(runs: list[_Run], goes_on: bool | None) -> None:
    """Let each broker take its next step, and reverse their order for the following one."""
    for run in runs:
        with contextlib.suppress(StopIteration):  # it has failed or cleaned up
            run.send(goes_on)
    runs.reverse()


@dataclass
class Comparison:
    """Measures workloads on one set of brokers.

    Warm-up gets the time that a schedule leaves, so that the length of a run is predictable. A workload
    inherits the time that earlier ones saved, and gives up at most half of its own to make up their delay.

    Attributes:
        is_timed: once a case has ROUNDS_MIN rounds and precise ratios, it gets no more than fit into its
            workload's `rounds_s`.
    """

    results: Results
    rounds: int
    seconds: float
    warm_up_factor: float
    is_timed: bool = False
    _ends_at: float = field(init=False)

    def __post_init__(self) -> None:
        self._ends_at = time.monotonic() + NEW_JVM_S * self.warm_up_factor

    def run(self, name: str, workload: Workload, brokers: list[Broker]) -> None:
        warm_up_s = workload.warm_up_s * self.warm_up_factor
        case_s = self._rounds_s(workload)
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
                _advance(runs, None)
                deadline = time.monotonic() + case_s
                for done in range(self._rounds_of(workload)):
                    began = time.monotonic()
                    is_extra = self.is_timed and done >= ROUNDS_MIN and began >= deadline
                    if is_extra and self.results.is_precise(workload.metrics, workload=name, case=case):
                        break
                    _advance(runs, True)
                    if is_extra:  # which must not shorten the warm-up of later cases
                        self._ends_at += time.monotonic() - began
                _advance(runs, False)

    def _rounds_of(self, workload: Workload) -> int:
        return min(self.rounds, workload.rounds or self.rounds)

    def _rounds_s(self, workload: Workload) -> float:
        """Return the time that the schedule gives to the rounds of one case."""
        if self.is_timed:
            return workload.rounds_s * self.seconds / SECONDS
        return 2 * self._rounds_of(workload) * self.seconds * workload.round_factor * RUN_OVERHEAD

    def _steps(self, name: str, workload: Workload, case: str, broker: Broker, limit_s: float) -> _Run:
        """Pause after the setup and after each round. Send True for another round, or False to clean up."""
        where = {"workload": name, "case": case, "server": broker.name}
        warm_up: dict[str, object] = {}
        try:
            with workload.cases[case](broker) as measure:
                if self.warm_up_factor and not workload.starts_brokers:
                    if broker.name == PEER:
                        warm_up = self._warm_up(broker, measure, limit_s, workload.idle_runs)
                    else:
                        measure(self.seconds)
                elif broker.name == PEER and not workload.starts_brokers:
                    self.results.add(**where, flat=False)
                try:
                    jit_s = host.jit_cpu_s(broker.pid) if warm_up else 0
                    measured_s = yield from self._rounds(where, workload, measure)
                    if warm_up:
                        warm_up["rounds_jit_s"] = jit_s = host.jit_cpu_s(broker.pid) - jit_s
                        if stayed_idle(jit_s, measured_s, workload.idle_runs):
                            warm_up["flat"] = True
                finally:
                    if warm_up:
                        self.results.add(**where, **warm_up)
        except Exception as error:  # the other broker and the other cases are still measured
            reason = reason_of(error)
            self.results.add(**where, failed=reason)
            print(f"{case:51} {broker.name:14}failed: {reason}", flush=True)

    def _rounds(
        self, where: dict[str, str], workload: Workload, measure: Measure
    ) -> Generator[None, bool | None, float]:
        """Measure a round whenever True is sent, and return how long all of them took."""
        metrics, measured_s = workload.metrics | workload.own_metrics, 0.0
        while (yield):
            began = time.monotonic()
            figures = measure(self.seconds * workload.round_factor)
            took_s = time.monotonic() - began
            measured_s += took_s
            self.results.add(**where, figures=figures, took_s=took_s)
            shown = "  ".join(f"{metric} {figures[metric]:.6g}" for metric in metrics if metric in figures)
            print(f"{where['case']:51} {where['server']:14}{shown}", flush=True)
        return measured_s

    def _warm_up(self, broker: Broker, measure: Measure, limit_s: float, runs: int) -> dict[str, object]:
        began = time.monotonic()
        jit_shares: list[float] = []
        while True:
            run_began, jit_s = time.monotonic(), host.jit_cpu_s(broker.pid)
            measure(max(self.seconds, WARM_UP_RUN_S))
            now = time.monotonic()
            jit_shares.append(round((host.jit_cpu_s(broker.pid) - jit_s) / (now - run_began), 3))
            if (idle := is_idle(jit_shares, runs)) or now - began >= limit_s:
                return {"flat": idle, "warm_up_s": now - began, "warm_up": jit_shares}
