"""Metrics, health, the console and the schema registry over HTTP, in a process of their own (ADR 0009).

`startup` and `metrics_process` run in the broker's process and supervise the web process.
"""
