"""Explains why a group is stuck.

`collect` joins what a `source` knows into `Evidence`, and `verdict.diagnose` applies the `rules` to that
without I/O. The command line, the console, the metrics and test brokers all use these two.
"""
