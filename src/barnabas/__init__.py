"""Barnabas: a message broker that speaks Apache Kafka's wire protocol and keeps its on-disk format."""

__version__ = "0.16.0.dev0"

TESTING_PLUGIN = "barnabas.exploration.front_ends.plugin"
"""The module that implements `testing/plugin.py`."""
