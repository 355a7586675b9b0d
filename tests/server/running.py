"""A broker process that is killed when the test ends; shutdown is tested elsewhere."""

import contextlib
from collections.abc import Iterator, Mapping
from pathlib import Path

from harness.broker import BarnabasBroker


@contextlib.contextmanager
def broker_in(directory: Path, overrides: Mapping[str, str]) -> Iterator[BarnabasBroker]:
    broker = BarnabasBroker(directory, overrides=overrides)
    broker.start()
    try:
        yield broker
    finally:
        broker.kill()
