"""Full garbage collections follow the growth of the heap, not the number of short-lived objects."""

import subprocess
import sys

import pytest

PROGRAM = """
import gc, sys
from barnabas.server import collector
collector._YOUNG, collector._SMALL_HEAP_BLOCKS = (100, 1), 50_000
collector.tune_collector()
before = gc.get_stats()[2]["collections"]
for _ in range(100):
    request = [[] for _ in range(5000)]
    if sys.argv[1] == "cycles":
        request.append(request)
print(gc.get_stats()[2]["collections"] > before)
"""


@pytest.mark.parametrize(("garbage", "collects"), [("cycles", "True"), ("none", "False")])
def test_accumulating_cycles_trigger_a_full_garbage_collection_and_freed_objects_do_not(garbage, collects):
    assert subprocess.check_output([sys.executable, "-c", PROGRAM, garbage], text=True).strip() == collects
