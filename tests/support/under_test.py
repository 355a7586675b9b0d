"""Selects the broker that a behaviour test runs against.

Barnabas by default, or Apache Kafka with BARNABAS_TEST_BROKER=kafka, which confirms that the test expects
Kafka's behaviour.
"""

import os
from collections.abc import Mapping
from pathlib import Path

from harness import toolchain
from harness.broker import BarnabasBroker
from harness.kafka import ApacheKafka


def chosen() -> str:
    name = os.environ.get("BARNABAS_TEST_BROKER", "barnabas")
    assert name in ("barnabas", "kafka"), f"BARNABAS_TEST_BROKER={name}"
    return name


def make_broker(directory: Path, overrides: Mapping[str, str] | None = None) -> BarnabasBroker | ApacheKafka:
    """Return a broker of the chosen kind that a test may stop, kill and start; not yet started."""
    if chosen() == "barnabas":
        return BarnabasBroker(directory, overrides=overrides)
    toolchain.kafka_classpath()
    return ApacheKafka(directory, overrides=overrides)
