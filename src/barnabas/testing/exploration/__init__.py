"""Exploration: reruns a passing test under faults, and judges each run by its result and its history.

`planning` chooses faults from the first run, `search` runs them, `verdicts` judges each `history`, and
`findings` explains the result. These four do no I/O. `pytest_hooks` and `cli/run.py` drive them.
"""
