"""The interface through which the test kit calls `barnabas.exploration` without depending on it.

The implementation cannot be passed in as an argument, because users' tests create `KafkaBroker` themselves.
So the test kit imports it by name. `barnabas.TESTING_PLUGIN` holds the name of the module that implements
`Plugin`. That module is imported only when an exploration is requested: by a pytest option, by the test
server's `explore.start` method, or by `barnabas run`.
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
"""The environment variable through which `barnabas run COMMAND` passes a fault to COMMAND.

Its value is the path of a directory. Any test broker that COMMAND starts reads the fault from that directory.
"""


class EnclosingRun(Protocol):
    """A test server's link to `barnabas run COMMAND`, if COMMAND started the server.

    Through it, the server's brokers record their history and get the fault that `barnabas run` chose.
    """

    def including(self, kafka: KafkaBase) -> AbstractContextManager[None]: ...
    def finish(self, kafka: KafkaBase, *, is_left_open: bool = False) -> None: ...


class ExploreMethods(Protocol):
    """Handles the `explore.*` requests, such as `explore.start`, that a test server receives."""

    @property
    def is_running(self) -> bool: ...
    def including(self, kafka: KafkaBase) -> AbstractContextManager[None]: ...
    def cancel(self) -> None: ...


class Plugin(Protocol):
    """The functions that exploration provides to the test kit.

    A module implements this protocol with its top-level functions. `load_plugin` imports and returns that
    module.
    """

    def join_run(self, kafka: KafkaBase) -> AbstractContextManager[None]: ...
    def explore_methods(self) -> ExploreMethods: ...
    def for_pytest(self, fixtures_of: Callable[[Any], dict[str, Any]], given: Any) -> object: ...


def load_plugin() -> Plugin:
    return import_module(TESTING_PLUGIN)
