"""The interface through which test brokers call the exploration plugin, without importing it.

A test's process enters Barnabas through this package, so no caller can pass the plugin in. Instead the
top-level package names its module. It is loaded only on request: by a pytest option, by `explore.start`, or
under `barnabas run`.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final, Protocol

from barnabas import TESTING_PLUGIN

if TYPE_CHECKING:
    from barnabas.testing.kafka import KafkaBase

TRIAL_VARIABLE: Final = "BARNABAS_TRIAL_DIR"
"""The environment variable for the directory in which `barnabas run` passes a fault to its command."""


class EnclosingRun(Protocol):
    """The `barnabas run` whose command started this test server."""

    def including(self, kafka: KafkaBase) -> AbstractContextManager[None]: ...
    def finish(self, kafka: KafkaBase, *, is_left_open: bool = False) -> None: ...


class ExploreMethods(Protocol):
    """The object that has a test server's `explore.*` methods."""

    @property
    def is_running(self) -> bool: ...
    def including(self, kafka: KafkaBase) -> AbstractContextManager[None]: ...
    def cancel(self) -> None: ...


class Plugin(Protocol):
    """The functions through which the test kit calls exploration, whose module `load_plugin` imports."""

    def join_run(self, kafka: KafkaBase) -> AbstractContextManager[None]: ...
    def explore_methods(self) -> ExploreMethods: ...
    def for_pytest(self, fixtures_of: Callable[[Any], dict[str, Any]], given: Any) -> object: ...


def load_plugin() -> Plugin:
    return import_module(TESTING_PLUGIN)
