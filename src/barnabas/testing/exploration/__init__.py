"""Exploration: reruns a passing test under faults, and judges each run by its ledger.

The `history` of the run without a fault gives the `roles`. With those, each history becomes a `ledger`, of
which the `properties` are pure functions, and `verdicts` combines their results. `planning` places the
faults, `search` runs them, and `summary` reports. These do no I/O. `pytest_hooks`, `remote` and `cli/run.py`
drive them. docs/internals/exploration.md explains the model.
"""
