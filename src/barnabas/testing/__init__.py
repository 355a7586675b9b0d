"""Temporary brokers and clusters for tests, with fault injection. See docs/guides/testing.md.

Names are imported on first use, because pytest loads the plugin in this package for every test run.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from barnabas.client.consumer import ConsumedRecord
    from barnabas.client.errors import ClientError
    from barnabas.operations.registry.errors import RegistryError
    from barnabas.testing.faults import Faults, Rule
    from barnabas.testing.kafka import KafkaBroker, KafkaCluster
    from barnabas.testing.node import Node
    from barnabas.testing.node_settings import Login
    from barnabas.testing.processes import StartupError, shutdown
    from barnabas.testing.service import Service

__all__ = [
    "ClientError",
    "ConsumedRecord",
    "Faults",
    "KafkaBroker",
    "KafkaCluster",
    "Login",
    "Node",
    "RegistryError",
    "Rule",
    "Service",
    "StartupError",
    "shutdown",
]

if not TYPE_CHECKING:

    def __getattr__(name):
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        modules = (
            import_module(f"{__name__}.{one}")
            for one in ("processes", "faults", "inspection", "kafka", "schemas")
        )
        return next(getattr(module, name) for module in modules if hasattr(module, name))
