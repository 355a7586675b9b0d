"""Static settings that follow from other settings, from options, or from the log directories.

The first release interpreted some settings differently. If it formatted a directory that way, the old meaning
is kept with a warning, so that the same command line still opens the same data.
"""

import logging
import os
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from barnabas.config.definitions import LISTENER_PREFIX, broker_definition
from barnabas.config.listeners import (
    ListenerAddress,
    SecurityProtocol,
    client_protocols,
    listener_names,
    parse_listeners,
    protocol_map,
)
from barnabas.config.protections import is_protecting
from barnabas.config.providers import REFERENCE, resolve
from barnabas.config.sources import (
    BUILT_IN,
    OVERRIDE,
    ReadText,
    SettingsError,
    SettingSource,
    Values,
    from_file,
    read_text_file,
    texts_of,
)

_log = logging.getLogger(__name__)

_DIRECTORY_KEYS: Final = ("metadata.log.dir", "log.dirs", "log.dir")
_CONTAINER: Final = "CONTAINER"


def resolve_values(values: Values, environ: Mapping[str, str], read_text: ReadText) -> frozenset[str]:
    """Resolve provider references in place; return the keys that providers changed."""
    texts, provided = texts_of(values), set()
    for name, (text, source) in values.items():
        if "${" not in text or broker_definition(name) is None:
            continue
        if holds_data(name, text):
            _log.warning("%s: using %s literally, because that directory holds data", name, text)
            continue
        try:
            resolved = resolve(text, texts, environ, read_text)
        except SettingsError as error:
            raise SettingsError(f"{source.text}: {name}: {error}") from None
        values[name] = (resolved, source)
        if resolved != text:
            provided.add(name)
        elif re.search(REFERENCE, text):
            _log.warning("%s is taken literally: config.providers does not declare its provider", name)
    return frozenset(provided)


def given_texts(
    sources: Iterable[Values], texts: Mapping[str, str], environ: Mapping[str, str], read_text: ReadText
) -> dict[str, list[str]]:
    """Return the values that the sources have for each protecting key, also the overridden ones, in order.

    Args:
        texts: all settings, which declare the providers.
    """
    given: dict[str, list[str]] = {}
    for source in sources:
        for name, (text, _) in source.items():
            if is_protecting(name):
                given.setdefault(name, []).append(text)
                with suppress(SettingsError):  # an overridden reference need not resolve
                    given[name][-1] = resolve(text, texts, environ, read_text)
    return given


def holds_data(name: str, text: str) -> bool:
    """Return whether a setting, taken literally, lists directories that hold data."""
    return name in _DIRECTORY_KEYS and _are_formatted(text)


def set_data_dir(values: Values, path: str, source: SettingSource) -> str | None:
    """Set log.dirs to `path` and return `path`, or None if it is really a list of formatted directories."""
    values["log.dirs"] = (path, source)
    if _is_formatted(path) or not _are_formatted(path):
        return path
    _log.warning("reading '%s' as a log.dirs list, because the directories it lists hold data", path)
    return None


def _is_formatted(path: str) -> bool:
    return os.path.exists(os.path.join(path, "meta.properties"))


def _are_formatted(paths: str) -> bool:
    return all(_is_formatted(path.strip()) for path in paths.split(","))


def derive_node_id(values: Values, broker_id: int, metadata_dir: str) -> None:
    """Copy broker.id to an unset node.id, unless the data was formatted with the default node.id."""
    node_id, source = values["node.id"]
    if broker_id == -1 or broker_id == int(node_id):
        return
    if source != BUILT_IN:
        _log.warning("broker.id=%d is ignored: node.id is %s", broker_id, node_id)
    elif _stored_node_id(metadata_dir) == node_id:
        _log.warning("broker.id=%d is ignored: %s belongs to node %s", broker_id, metadata_dir, node_id)
    else:
        values["node.id"] = values["broker.id"]
    values["broker.id"] = values["node.id"]


def _stored_node_id(path: str) -> str | None:
    try:
        return texts_of(from_file(f"{path}/meta.properties", read_text_file)).get("node.id")
    except SettingsError:
        return None  # startup formats the directory, or reports what is wrong with it


def derive_listeners(values: Values) -> None:
    """If `listeners` is not set, derive it from KAFKA_ADVERTISED_LISTENERS, as the container images do.

    They bind all interfaces. A loopback address stays on loopback, since no container shields this process.
    """
    text, source = values.get("advertised.listeners", ("", BUILT_IN))
    if source.text != "KAFKA_ADVERTISED_LISTENERS" or values["listeners"][1] != BUILT_IN:
        return
    advertised = parse_listeners(text.split(","), protocol_map(texts_of(values)), shared_ports=True)
    bound = (address if address.is_loopback else replace(address, host="0.0.0.0") for address in advertised)
    values["listeners"] = (",".join(map(str, bound)), source)


def move_listener(values: Values, address: str) -> None:
    """Apply --listen: replace the client listeners with one at `address`; refuse to drop a secured one."""
    if values["listeners"][1] == OVERRIDE:
        _log.warning("--listen is ignored: --override sets listeners")
        return
    protocols = client_protocols(texts_of(values))
    secured = [name for name in protocols if protocols[name] is not SecurityProtocol.PLAINTEXT]
    if secured and len(protocols) > 1:
        raise SettingsError(
            f"--listen would replace the listeners {', '.join(protocols)}, and {secured[0]} is not "
            "plaintext; use --override listeners=NAME://HOST:PORT,..."
        )
    text, source = values.get("advertised.listeners", ("", BUILT_IN))
    kept = next(iter(protocols), "PLAINTEXT")
    if not secured and "PLAINTEXT" in (*protocols, *listener_names(text)):
        kept = "PLAINTEXT"
    values["listeners"] = (f"{kept}://{address}", SettingSource("--listen"))
    if dropped := protocols.keys() - {kept}:
        _log.warning("--listen serves %s only, not %s", kept, ", ".join(sorted(dropped)))
        values.pop("advertised.listeners", None)
        if text := ",".join(entry for entry in text.split(",") if dropped.isdisjoint(listener_names(entry))):
            values["advertised.listeners"] = (text, source)


def add_container_listener(values: Values, host: str, port: int) -> None:
    """Apply --container-listener: add a copy of a client listener (secured, if any is) on all interfaces."""
    protocols = client_protocols(texts_of(values))
    if not protocols or _CONTAINER in protocols:
        raise SettingsError(
            f"--container-listener needs a client listener, and no listener may be named {_CONTAINER}"
        )
    name, protocol = min(protocols.items(), key=lambda one: one[1] is SecurityProtocol.PLAINTEXT)
    if protocol is None:
        return  # reported when the listeners are checked
    source, prefix = SettingSource("--container-listener"), f"{LISTENER_PREFIX}{name.lower()}."
    advertised = ListenerAddress(name=_CONTAINER, host=host, port=port, security_protocol=protocol)
    for key, entry in (
        ("listeners", replace(advertised, host="0.0.0.0")),
        ("advertised.listeners", advertised),
        ("listener.security.protocol.map", f"{_CONTAINER}:{protocol.name}"),
    ):
        values[key] = (f"{values.get(key, ('', source))[0]},{entry}".lstrip(","), source)
    for key in [key for key in values if key.startswith(prefix)]:
        values.setdefault(f"{LISTENER_PREFIX}{_CONTAINER.lower()}.{key.removeprefix(prefix)}", values[key])
    _log.warning(
        "the container listener is open to the network, with security protocol %s; restrict access with a "
        "firewall if others share that network",
        protocol.name,
    )
