"""Runs one seed or a range of seeds, or shrinks a failing seed.

python -m tests.power_loss.replay 17             # run it and print its trace
python -m tests.power_loss.replay 0-2000 --jobs 2
"""

from __future__ import annotations

import argparse
import logging
import sys
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from functools import partial

from tests.power_loss.compacting import CompactingRun
from tests.power_loss.failed_syncs import FailedSyncRun
from tests.power_loss.run import CRASHES, STEPS_MAX, PowerLossRun

STORY_LINES = 60
KINDS = {"usual": PowerLossRun, "failed-syncs": FailedSyncRun, "compacting": CompactingRun}


class FaultLines(logging.Handler):
    """Collects the errors that the broker logs: with a working disk there should be none."""

    def __init__(self, level: int) -> None:
        super().__init__(level)
        self.lines: list[str] = []
        self.setFormatter(logging.Formatter("%(name)s: %(message)s"))

    def emit(self, record: logging.LogRecord) -> None:
        self.lines.append(self.format(record))


@contextmanager
def listening(level: int = logging.ERROR) -> Iterator[list[str]]:
    """Yield what the broker logs at `level` or above, and keep the rest off the terminal."""
    handler = FaultLines(level)
    logger = logging.getLogger("barnabas")
    kept, logger.propagate = logger.propagate, False
    logger.addHandler(handler)
    try:
        yield handler.lines
    finally:
        logger.removeHandler(handler)
        logger.propagate = kept


def run_seed(
    seed: int, *, steps_max: int = STEPS_MAX, crashes: int = CRASHES, kind: str = "usual"
) -> PowerLossRun:
    """Run one seed.

    Raises:
        AssertionError: a rule was broken; the text says how to replay it.
    """
    world = KINDS[kind](seed, steps_max=steps_max, crashes=crashes)
    with listening() as faults:
        try:
            world.run()
            unexpected = [line for line in faults if not world.is_expected(line)]
            assert not unexpected, unexpected[0]
        except Exception as error:
            told = "\n".join([*faults[:3], *world.story[-STORY_LINES:]])
            raise AssertionError(
                f"seed {seed}: {error}\nreplay: python -m tests.power_loss.replay {seed} "
                f"--steps {steps_max} --crashes {crashes} --kind {kind}\n{told}"
            ) from error
    return world


def shrink(seed: int, *, kind: str) -> tuple[int, int] | None:
    """Return the fewest crashes, then steps, with which a seed fails; None if it passes."""
    for crashes in range(CRASHES + 1):
        for steps_max in (8, 16, 30, 45, STEPS_MAX):
            try:
                run_seed(seed, steps_max=steps_max, crashes=crashes, kind=kind)
            except AssertionError:
                return crashes, steps_max
    return None


def _outcome(kind: str, seed: int) -> tuple[int, str]:
    try:
        run_seed(seed, kind=kind)
    except AssertionError as error:
        return seed, str(error).partition("\n")[0]
    return seed, ""


def run_many(seeds: Iterable[int], jobs: int, *, kind: str = "usual") -> dict[int, str]:
    """Run seeds in `jobs` processes; return the first line of each failure, by seed."""
    outcome = partial(_outcome, kind)
    if jobs <= 1:
        return {seed: said for seed, said in map(outcome, seeds) if said}
    with ProcessPoolExecutor(jobs) as pool:
        return {seed: said for seed, said in pool.map(outcome, seeds, chunksize=20) if said}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", help="a seed, or FIRST-BEHIND")
    parser.add_argument("--jobs", type=int, default=1)
    parser.add_argument("--steps", type=int, default=STEPS_MAX)
    parser.add_argument("--crashes", type=int, default=CRASHES)
    parser.add_argument("--shrink", action="store_true")
    parser.add_argument("--kind", choices=KINDS, default="usual")
    options = parser.parse_args()
    first, dash, behind = options.seeds.partition("-")
    if dash:
        began = time.monotonic()
        failed = run_many(range(int(first), int(behind)), options.jobs, kind=options.kind)
        for seed, said in sorted(failed.items()):
            print(f"{seed}: {said}")
        count = int(behind) - int(first)
        print(f"{len(failed)} of {count} seeds failed, {(time.monotonic() - began) / count:.3f} s each")
        sys.exit(bool(failed))
    seed = int(first)
    if options.shrink:
        print("crashes, steps:", shrink(seed, kind=options.kind))
        return
    world = run_seed(seed, steps_max=options.steps, crashes=options.crashes, kind=options.kind)
    print("\n".join(world.story))


if __name__ == "__main__":
    main()
