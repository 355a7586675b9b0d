"""Makes the settings passed to a test broker's `restart` win over dynamic configs with the same keys."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.client import configs
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError
from barnabas.metadata.image import ConfigResourceType
from barnabas.testing.node import Node
from barnabas.testing.node_settings import config_texts
from barnabas.testing.processes import wait_while

MIN_ISR: Final = "min.insync.replicas"
_ALL_BROKERS: Final = ""


def stored_on(node: Node) -> dict[str, Any]:
    """Return a broker's dynamic configs, as a dict with three keys.

    - `values`: the dynamic configs by resource name, which is the broker's id or "" for the whole cluster.
    - `hidden`: the key of each static setting that a dynamic config overrides, with an explanation.
    - `has_elr`: whether eligible leader replicas (KIP-966) are enabled.
    """
    return dict(node._admin_command("faults", stored_configs=True))


class StoredConfigs:
    """Keeps dynamic configs from overriding the settings that a test passes to `restart`.

    A dynamic config wins over a static setting with the same key, so it has to be replaced or deleted. Other
    keys are left alone.

    Args:
        nodes: all brokers.
        connect: returns a client that is connected to the given broker.
        declared_min_isr: the `min.insync.replicas` that the cluster first started with. `undo` sets the
            cluster-wide dynamic config back to it.
    """

    def __init__(
        self, nodes: Sequence[Node], connect: Callable[[Node], Cluster], declared_min_isr: object
    ) -> None:
        self._nodes = nodes
        self._connect = connect
        self._declared_min_isr = str(declared_min_isr)
        self._written: set[tuple[Node, str, str]] = set()
        """The broker, resource name and key of each value that `undo` has to take back."""

    def make_way(self, restarted: Sequence[Node], changes: Mapping[str, object]) -> dict[str, str]:
        """Replace or delete the dynamic configs that would override `changes` on the restarted brokers.

        A broker can refuse such an update. Return the keys of `changes` that a dynamic config still
        overrides, each with an explanation.
        """
        hidden: dict[str, str] = {}
        for node in restarted if changes else ():
            for key, text in config_texts(changes).items():
                self._make_way(node, key.strip(), text, is_for_all=len(restarted) == len(self._nodes))
            hidden |= {key: why for key, why in stored_on(node)["hidden"].items() if key in changes}
        return hidden

    def _make_way(self, node: Node, key: str, text: str, *, is_for_all: bool) -> None:
        stored, own = stored_on(node), str(node.node_id)
        if key not in stored["values"][own] and key not in stored["values"][_ALL_BROKERS]:
            return
        if key == MIN_ISR and stored["has_elr"]:  # all brokers must share one stored value (KIP-966)
            self._written.add((node, _ALL_BROKERS, key))
            self._store(node, _ALL_BROKERS, key, text)
        elif key in stored["values"][_ALL_BROKERS] and not is_for_all:  # the other brokers keep that value
            self._written.add((node, own, key))
            self._store(node, own, key, text)
        else:
            for resource, values in stored["values"].items():
                if key in values:
                    self._store(node, resource, key, None)

    def undo(self) -> None:
        """Revert the dynamic configs that `make_way` set for a restart.

        Dynamic configs that `make_way` deleted are not restored.
        """
        for node, resource, key in list(self._written):
            self._store(node, resource, key, self._declared_min_isr if resource == _ALL_BROKERS else None)
            self._written.remove((node, resource, key))

    def _store(self, node: Node, resource: str, key: str, text: str | None) -> None:
        """Set a dynamic config to `text`, or delete it if `text` is None.

        Then wait until each running broker that it applies to has seen the change.
        """
        operation = configs.Operation.DELETE if text is None else configs.Operation.SET
        change = configs.Alteration(operation=operation, name=key, value=text)
        try:
            with self._connect(node) as client:
                configs.alter(
                    client, configs.Resource(kind=ConfigResourceType.BROKER, name=resource), [change]
                )
        except BrokerError as error:
            if error.code != ErrorCode.INVALID_REQUEST:
                raise
            return  # such as a thread count that more than doubles; the setting is reported as hidden
        for affected in self._nodes if resource == _ALL_BROKERS else [node]:
            if affected.is_running:
                wait_while(partial(_outdated, affected, resource, key, text))


def _outdated(node: Node, resource: str, key: str, text: str | None) -> str | None:
    values = stored_on(node)["values"][resource]
    if text is None and key not in values:
        return None
    if text is not None and key in values and values[key] in (text, None):  # a password is not returned
        return None
    return f"broker {node.node_id} has the previous dynamic {key}"
