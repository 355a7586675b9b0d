"""Exploration: reruns a passing test with injected faults, and compares each run with a fault-free run.

Each step has a folder: `planning`, `running`, `observing`, `judging` and `reporting`. `front_ends` connects
them to the test runners. docs/internals/exploration.md explains the model.
"""
