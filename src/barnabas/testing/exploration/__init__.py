"""Exploration: reruns a passing test under faults, and judges each run by its result and its history.

`planning` places the faults of `testing/kinds.py`, and `search` runs them. `verdicts` finds what is wrong in
a `history`, by count and by the records that `links` follows, and `safety` says whether a run without a
finding is shown to be safe. `findings` explains the result. These do no I/O. `pytest_hooks` and `cli/run.py`
drive them.
"""
