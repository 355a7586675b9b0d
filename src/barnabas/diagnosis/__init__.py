"""Explains why a group is stuck.

`collect.py` gathers `Evidence`, and `verdict.py:diagnose` is a pure function of it. The command line, the
console and test brokers all use these two.
"""
