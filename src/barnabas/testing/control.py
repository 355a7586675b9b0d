"""Maps the JSON-RPC methods of `barnabas test-server` (docs/reference/test-server.md) to the Python API."""

from __future__ import annotations

import base64
import inspect
import math
import os
from collections.abc import Mapping
from contextlib import AbstractContextManager, suppress
from dataclasses import asdict, dataclass, field, replace
from difflib import get_close_matches
from functools import partial
from itertools import count
from typing import Any, Final

from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import ClientError
from barnabas.testing import arguments
from barnabas.testing.faults import Faults, Rule
from barnabas.testing.json_rpc import UnknownMethodError
from barnabas.testing.kafka import KafkaBroker, KafkaCluster
from barnabas.testing.node import Node
from barnabas.testing.node_settings import Login
from barnabas.testing.outcome.remote_observer import RemoteObserver
from barnabas.testing.plugin import EnclosingRun, ExploreMethods, load_plugin
from barnabas.testing.realm import KerberosLogin
from barnabas.testing.service import Service

_BYTES_KEY: Final = "$base64"
_CLIENT_SETTINGS: Final = (
    "bootstrap_servers",
    "confluent_config",
    "java_config",
    "kafka_python_config",
    "kerberos",
)
_OPTIONAL_ADDRESSES: Final = (
    "container_bootstrap_servers",
    "console_url",
    "controller_address",
    "schema_registry_url",
)
_NODE_FIELDS: Final = ("node_id", "port", "data_dir", "log_dirs")
_EXPLORE: Final = ("explore.start", "explore.next", "explore.poll", "explore.cancel")
_OBSERVER: Final = ("observe", "observer.open", "observer.start", "observer.next")
_PYTHON_ONLY: Final = (
    "aiokafka_config",
    "oauth",
    "schemas",
    "wait_for_records_async",
    "wait_until_consumed_async",
    "wait_until_reading_async",
)


def _public(kind: type, prefix: str = "") -> set[str]:
    return {prefix + name for name in dir(kind) if not name.startswith("_") and name not in _PYTHON_ONLY}


def _methods(name: str) -> set[str]:
    """Return the names of the test server's JSON-RPC methods.

    `name` is the method that the caller is looking for. Listing the `oauth.*` and `schemas.*` methods needs
    slow imports. So they are left out if `name` is found without them.
    """
    known = _public(KafkaBroker) | _public(KafkaCluster) | _public(Node) | set(_NODE_FIELDS)
    known |= _public(Faults, "faults.") | _public(Rule, "rule.") | _public(Service, "service.")
    known |= {*_EXPLORE, *_OBSERVER}
    if name not in known:
        from barnabas.testing.identity_provider import IdentityProvider  # noqa: PLC0415

        known |= _public(IdentityProvider, "oauth.")
    if name not in known:
        from barnabas.testing.schemas import Schemas  # noqa: PLC0415

        known |= _public(Schemas, "schemas.")
    return known


def error_type(error: Exception) -> str:
    """Return the name of an exception's public class, such as "ClientError", for a JSON-RPC error."""
    if isinstance(error, TypeError | ValueError):
        return "TypeError" if isinstance(error, TypeError) else "ValueError"
    if isinstance(error, ClientError):
        return "ClientError"
    return next(kind.__name__ for kind in type(error).__mro__ if not kind.__name__.startswith("_"))


def _from_json(name: str, value: object) -> Any:
    if isinstance(value, list):
        return [_from_json(name, one) for one in value]
    if not isinstance(value, dict):
        return value
    if value.keys() != {_BYTES_KEY}:
        return {key: _from_json(name, one) for key, one in value.items()}
    try:
        return base64.b64decode(value[_BYTES_KEY], validate=True)
    except TypeError, ValueError:
        raise ValueError(f"{name} has a {_BYTES_KEY} that is not valid base64") from None


def _invoke(name: str, member: Any, params: dict[str, Any]) -> object:
    """Call the Python method `member` with the JSON-RPC `params`, or return `member` if it is a plain value.

    Variable arguments are given as a list. For a method that takes `*values`, the items of `params["values"]`
    become the positional arguments.
    """
    method = member if callable(member) else lambda: member
    signature, positional = inspect.signature(method), []
    parameters = list(signature.parameters.values())
    if all(one.kind is not one.VAR_KEYWORD for one in parameters):
        known = [*signature.parameters, "broker"]
        arguments.fields(name, params, known)
    for one in parameters:
        if one.kind is one.VAR_POSITIONAL:
            positional += arguments.items(one.name, params.pop(one.name, []))
        elif one.kind is one.POSITIONAL_OR_KEYWORD:
            if one.name not in params and one.default is one.empty:
                raise TypeError(f"{name} needs the argument {one.name!r}")
            positional.append(params.pop(one.name, one.default))
    return method(*positional, **params)


@dataclass(frozen=True, slots=True)
class _Started:
    kafka: KafkaBroker | KafkaCluster
    rules: dict[int, Rule] = field(default_factory=dict)
    services: dict[int, Service] = field(default_factory=dict)
    observers: dict[int, RemoteObserver] = field(default_factory=dict)

    def observe_file(self, name: str, source: str) -> None:
        self.kafka.observe(name, arguments.text("source", source))

    def open_observer(self, name: str) -> RemoteObserver | None:
        arguments.text("name", name)
        return RemoteObserver(name) if self.kafka.is_explored else None

    def start_observer(self, observer: RemoteObserver) -> None:
        """Start reading the service's stored data through a callback in a test library.

        Any earlier observer of the same name is closed.
        """
        self.kafka.observe(observer.name, observer.read)
        for handle, other in list(self.observers.items()):
            if other.name == observer.name and other is not observer:
                self.observers.pop(handle, None)
                other.close()

    def call_observer(self, method: str, params: dict[str, Any]) -> object:
        if method == "observe":
            return _invoke(method, self.observe_file, params)
        if method == "observer.open":
            return _invoke(method, self.open_observer, params)
        observer = _take("observer", params, self.observers)
        if method == "observer.start":
            return _invoke(method, partial(self.start_observer, observer), params)
        return _invoke(method, observer.next, params)

    def owner(self, method: str, params: dict[str, Any]) -> object:
        """Return the object on which to call a JSON-RPC method, such as a broker, a fault rule or a service.

        The parameter that identifies that object (`node_id`, `rule` or `service`) is removed from `params`.
        """
        part, _, name = method.rpartition(".")
        if part == "rule":
            return _take("rule", params, self.rules)
        if part == "service":
            return _take("service", params, self.services)
        nodes = {node.node_id: node for node in self.kafka.brokers}
        of_node = part == "faults" or (not part and (name in _NODE_FIELDS or hasattr(Node, name)))
        if "node_id" in params and not of_node:
            raise TypeError(f"{method} takes no node_id")
        target: object = self.kafka
        if "node_id" in params or (of_node and not part and not hasattr(type(target), name)):
            if len(nodes) == 1:
                params.setdefault("node_id", *nodes)
            elif "node_id" not in params:
                raise TypeError(
                    f"the argument 'node_id' is missing: in a cluster, call {name} on a node or a leader"
                )
            target = _take("node_id", params, nodes)
        elif not part and not hasattr(type(target), name):
            raise ValueError(f"{method} needs a cluster; pass brokers to start")
        return getattr(target, part) if part else target


def _fields(value: Node | Login | KerberosLogin) -> dict[str, object]:
    if isinstance(value, Node):
        return {name: getattr(value, name) for name in _NODE_FIELDS}
    if isinstance(value, Login):
        return {name: getattr(replace(value, is_for_this_process=False), name) for name in _CLIENT_SETTINGS}
    return asdict(value)


def _take(name: str, params: dict[str, Any], known: Mapping[int, Any]) -> Any:
    if name not in params:
        raise TypeError(f"the argument {name!r} is missing")
    number = arguments.integer(name, params.pop(name))
    if (found := known.get(number)) is None:
        raise ValueError(f"{name} {number} is unknown or closed")
    return found


class Control:
    """The brokers and clusters of one test server. `call` may run on many threads."""

    def __init__(self, trial: EnclosingRun | None = None) -> None:
        self._trial = trial
        self._handles = count(1)
        self._started: dict[int, _Started] = {}
        self._explorations: ExploreMethods | None = None

    def call(self, method: str, params: dict[str, Any]) -> object:
        """Run a JSON-RPC method and return its result as JSON values."""
        if method not in (known := _methods(method)):
            hints = (f"; did you mean {near}?" for near in get_close_matches(method[:100], known, 1))
            raise UnknownMethodError(f"unknown method {method!r}{''.join(hints)}")
        if method not in _OBSERVER:  # a reading stays plain JSON
            params = {name: _from_json(name, value) for name, value in params.items()}
        if method == "start":
            return self._start(params)
        if method in _EXPLORE:
            return self._explore(method, params)
        handle = params.get("broker", 0)
        started: _Started = _take("broker", params, self._started)
        if method == "close" and not params:
            self._close(handle, started)
            return None
        if method in _OBSERVER:
            return self._to_json(started.call_observer(method, params), started)
        owner: Any = started.owner(method, params)
        if method in _CLIENT_SETTINGS:
            owner = replace(owner.login(), is_for_this_process=False)
        changes_settings = method == "restart" and params.get("config") is not None
        result = _invoke(method, getattr(owner, method.rpartition(".")[2]), params)
        return {"warnings": owner._warnings} if changes_settings else self._to_json(result, started)

    def _start(self, options: dict[str, Any]) -> object:
        kafka = KafkaCluster(**options) if "brokers" in options else KafkaBroker(**options)
        if self._explorations and self._explorations.is_running:
            kafka.hooks.trials = [self._explorations.including]
        elif self._trial:
            kafka.hooks.trials = [self._trial.including]
        started, handle = _Started(kafka.start()), next(self._handles)
        self._started[handle] = started
        result = {"broker": handle, "warnings": kafka._warnings}
        for name in ("brokers", *_OPTIONAL_ADDRESSES):
            with suppress(RuntimeError, AttributeError):  # it is not enabled, or needs a cluster
                result[name] = getattr(kafka, name)
        result |= _fields(kafka.login())  # without the objects that only this process can use
        return self._to_json(result, started)

    def _close(self, handle: int, started: _Started) -> None:
        try:
            started.kafka.close()  # it settles, so observers and calls still need the handle
        finally:
            self._started.pop(handle, None)
            for observer in list(started.observers.values()):
                observer.close()

    def _explore(self, method: str, params: dict[str, Any]) -> object:

        self._explorations = self._explorations or load_plugin().explore_methods()
        return _invoke(method, getattr(self._explorations, method.removeprefix("explore.")), params)

    def finish(self) -> None:
        """Cancel any exploration in progress. Call this before the test server exits.

        If the server runs under `barnabas run`, also report to `barnabas run` on each broker that is still
        open: its request counts, and whether the fault hit it.
        """
        if self._explorations:
            self._explorations.cancel()
        if self._trial:
            for started in list(self._started.values()):
                self._trial.finish(started.kafka, is_left_open=True)

    def _to_json(self, value: object, started: _Started) -> object:
        match value:
            case bytes():
                return {_BYTES_KEY: base64.b64encode(value).decode()}
            case Rule():
                started.rules[handle := next(self._handles)] = value
                return {"rule": handle}
            case Service():
                started.services[handle := next(self._handles)] = value
                return {"service": handle}
            case RemoteObserver():
                started.observers[handle := next(self._handles)] = value
                return {"observer": handle}
            case ConsumedRecord():
                return self._to_json(value._asdict(), started)
            case Node() | Login() | KerberosLogin():
                return self._to_json(_fields(value), started)
            case dict():
                return {key: self._to_json(one, started) for key, one in value.items()}
            case list() | tuple():
                return [self._to_json(one, started) for one in value]
            case os.PathLike():
                return os.fspath(value)
            case float() if not math.isfinite(value):
                return str(value)
            case AbstractContextManager():  # returned by `pause` and `oauth.stop`
                return None
        return value
