"""Schedules Python's cycle collector in a broker process.

A full collection pauses the process to visit every object created since startup. Python schedules it by
counting young collections, which the short-lived objects of large requests drive up. Here it is scheduled by
heap growth, which is what uncollected cycles cause.
"""

import gc
import sys

_YOUNG = (10_000, 5)
"""Requests leave few cycles; looking for them after every 700 objects delayed one response in fifty."""

_SMALL_HEAP_BLOCKS = 500_000
"""A heap with fewer live blocks is quick to scan, so it is collected whenever it grows by this many."""

_GROWTH_BLOCKS = 10_000_000
_NEVER = 2**30


def tune_collector() -> None:
    """Call `gc.freeze`, and make heap growth trigger full garbage collections. Call once, after startup."""
    gc.freeze()
    baseline = frozen = sys.getallocatedblocks()

    def collected(phase: str, info: dict[str, int]) -> None:
        nonlocal baseline
        if phase == "stop" and info["generation"]:
            blocks = sys.getallocatedblocks()
            baseline = blocks if info["generation"] == 2 else min(baseline, blocks)
            growth = _SMALL_HEAP_BLOCKS if baseline - frozen < _SMALL_HEAP_BLOCKS else _GROWTH_BLOCKS
            gc.set_threshold(*_YOUNG, 0 if blocks > baseline + growth else _NEVER)

    gc.set_threshold(*_YOUNG, _NEVER)
    gc.callbacks.append(collected)
