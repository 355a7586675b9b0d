"""The entry points through which test brokers start exploration. `testing/plugin.py` defines the interface.

The functions import their implementations on demand, because `pytest_hooks` needs pytest, which may not be
installed.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

from barnabas.exploration.running.shared_trial import as_guest
from barnabas.testing.kafka import KafkaBase
from barnabas.testing.plugin import ExploreMethods


def join_run(kafka: KafkaBase) -> AbstractContextManager[None]:
    return as_guest(kafka)


def explore_methods() -> ExploreMethods:
    from barnabas.exploration.front_ends.libraries import Explorations  # noqa: PLC0415

    return Explorations()


def for_pytest(fixtures_of: Callable[[Any], dict[str, Any]], given: Any) -> object:
    from barnabas.exploration.front_ends.pytest_hooks import plugin_for  # noqa: PLC0415

    return plugin_for(fixtures_of, given)
