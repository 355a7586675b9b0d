"""Play a suite of scenarios against a broker, record the results, and compare two brokers' results.

`python -m tests.golden.record SUITE` records Apache Kafka. tests/golden/test_scenarios.py compares Barnabas
with the recording, and tests/interop/test_scenario_oracle.py compares both with a live Kafka.
"""

import gzip
import json
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from harness import kafka
from harness.broker import BarnabasBroker
from tests.oracle.compare import Allowed, differences
from tests.support.recording_client import RecordingClient

GOLDEN = Path(__file__).parents[1] / "golden"
STALE = "the requests have changed: run python -m tests.golden.record"


class Pair(NamedTuple):
    """Two brokers' responses to one request. `Allowed` rules match `api` and `scenario`."""

    api: str
    scenario: str
    theirs: Any
    ours: Any
    request: str = ""


@dataclass(kw_only=True, eq=False)
class Suite:
    """Scenarios that share a broker setup and a recording.

    Attributes:
        play: (port, scenario) -> a result that can be stored as JSON.
        pairs: (scenario, their result, ours) -> the responses; asserts that the requests match.
        allowed: how Barnabas may differ from Kafka.
        volatile: how two runs of Kafka may differ.
        unordered: paths of lists whose order is ignored.
        concurrent: scenarios that mostly wait and run on `threads` threads; the others run in order.
        data_dir: creates the log directory that the broker starts on.
    """

    name: str
    scenarios: Collection[str]
    play: Callable[[int, str], Any]
    pairs: Callable[[str, Any, Any], Iterable[Pair]]
    play_kafka: Callable[[int, str], Any] | None = None
    allowed: Sequence[Allowed] = ()
    volatile: Sequence[Allowed] = ()
    unordered: Collection[str] = ()
    concurrent: Collection[str] = ()
    threads: int = 1
    node_id: int = 1
    kafka_overrides: Mapping[str, str] = field(default_factory=dict)
    overrides: Mapping[str, str] = field(default_factory=dict)
    data_dir: Callable[[Path], Path] = lambda directory: directory / "data"
    prepare: Callable[[RecordingClient], None] = lambda _: None

    @cached_property
    def strict(self) -> Suite:
        """The same scenarios under compatibility.strict: played as on Kafka, with fewer differences."""
        settings = {"compatibility.strict": "true", "group.initial.rebalance.delay.ms": "0"}  # as recorded
        return replace(
            self,
            overrides=settings | dict(self.overrides),
            play=self.play_kafka or self.play,
            allowed=[rule for rule in self.allowed if rule.in_strict_mode],
        )

    @contextmanager
    def running(self, directory: Path, *, on_kafka: bool = False) -> Iterator[Any]:
        """Start and prepare a broker; afterwards, assert that it logged no internal error."""
        data = self.data_dir(directory)
        if on_kafka:
            run = kafka.running(
                directory, data_dir=data, node_id=self.node_id, overrides=self.kafka_overrides
            )
        else:
            overrides = {"node.id": str(self.node_id), **self.overrides}
            run = BarnabasBroker(directory, data_dir=data, overrides=overrides)
        with run as broker:
            with closing(RecordingClient(broker.port)) as recorder:
                self.prepare(recorder)
            yield broker
            assert not re.search("(fault|internal error) while", broker.log_path.read_text(errors="replace"))

    def run(
        self, directory: Path, only: Collection[str] = (), *, on_kafka: bool = False
    ) -> dict[str, Future]:
        """Play scenarios on a fresh broker. Returns finished futures, so one failure hides no other."""
        play = (on_kafka and self.play_kafka) or self.play
        with (
            self.running(directory, on_kafka=on_kafka) as broker,
            ThreadPoolExecutor(1) as in_order,
            ThreadPoolExecutor(self.threads) as pool,
        ):

            def as_recorded(name: str) -> Any:
                return json.loads(json.dumps(play(broker.port, name)))

            return {
                name: (pool if name in self.concurrent else in_order).submit(as_recorded, name)
                for name in self.scenarios
                if not only or name in only
            }

    @cached_property
    def recording(self) -> dict[str, Any]:
        """Kafka's recorded results by scenario."""
        return json.loads(gzip.decompress((GOLDEN / f"{self.name}.json.gz").read_bytes()))

    def record(self, directory: Path) -> None:
        """Replace the recording."""
        results = {name: done.result() for name, done in self.run(directory, on_kafka=True).items()}
        text = json.dumps(results, sort_keys=True)
        (GOLDEN / f"{self.name}.json.gz").write_bytes(gzip.compress(text.encode(), mtime=0))

    def unexplained(self, pairs: Iterable[Pair], allowed: Sequence[Allowed]) -> Iterator[str]:
        """Yield the differences that no rule covers."""
        for api, scenario, theirs, ours, request in pairs:
            if theirs != ours:
                found = differences(
                    theirs, ours, api=api, scenario=scenario, allowed=allowed, unordered=self.unordered
                )
                assert found or allowed, f"{scenario} {request}: {theirs} != {ours}"
                yield from (f"{api} {scenario} {request}: {difference}" for difference in found)

    def assert_same(self, name: str, theirs: Any, ours: Any, allowed: Sequence[Allowed]) -> None:
        """Assert that two results of a scenario differ only as allowed."""
        wrong = list(self.unexplained(self.pairs(name, theirs, ours), allowed))
        assert not wrong, f"{len(wrong)} differences:\n" + "\n".join(wrong[:40])
