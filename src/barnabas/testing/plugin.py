"""What test brokers need from a plugin that reruns tests, which the top of the package names.

A test's process starts in this package, so nothing above it can pass the plugin in. It is loaded only when a
user asks for it: with an option of pytest, with `explore.start`, or through an enclosing `barnabas run`.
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
"""Set in the command of `barnabas run`."""


class EnclosingRun(Protocol):
    """The `barnabas run` below which a test server runs."""

    def including(self, kafka: KafkaBase) -> AbstractContextManager[None]: ...
    def finish(self, kafka: KafkaBase, *, is_left_open: bool = False) -> None: ...


class ExploreMethods(Protocol):
    """The object that has a test server's `explore.*` methods."""

    @property
    def is_running(self) -> bool: ...
    def including(self, kafka: KafkaBase) -> AbstractContextManager[None]: ...
    def cancel(self) -> None: ...


class Plugin(Protocol):
    """The functions of the plugin's module."""

    def join_run(self, kafka: KafkaBase) -> AbstractContextManager[None]: ...
    def explore_methods(self) -> ExploreMethods: ...
    def for_pytest(self, fixtures_of: Callable[[Any], dict[str, Any]], given: Any) -> object: ...


def load_plugin() -> Plugin:
    return import_module(TESTING_PLUGIN)
