"""The defaults of the container image, which sets BARNABAS_IMAGE. Every other source wins over them.

A compose file for the apache/kafka, Confluent or Bitnami image mounts its settings where that image looks for
them, so those paths are used too. `image_volumes.py` does the same for the data.
"""

import logging
import os
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from barnabas.config.environment import Environment
from barnabas.config.listeners import (
    ListenerAddress,
    SecurityProtocol,
    client_protocols,
    parse_listeners,
    protocol_map,
)
from barnabas.config.sources import BUILT_IN, ReadText, SettingSource, Values, may_exist, texts_of

_log = logging.getLogger(__name__)

IMAGE: Final = SettingSource("default of the image")

DATA_DIR: Final = "/var/lib/barnabas"

OWNER_ADVICE: Final = (
    "the image runs as uid 10001, unless you set another. Give it a bind mount with `chown -R 10001 FOLDER` "
    "on the host, or run as the folder's owner: `user:` in a compose file, `--user` with `docker run`"
)

_ALL_INTERFACES: Final = "0.0.0.0"
_DEFAULT: Final = ListenerAddress(name="PLAINTEXT", host=_ALL_INTERFACES, port=9092)
_FORWARDED: Final = "FORWARDED"
_UNPRIVILEGED_PORT_MIN: Final = 1024
_CONFIG_DIRS: Final = (
    "/mnt/shared/config",
    "/bitnami/kafka/config",
    "/opt/bitnami/kafka/config",
    "/opt/kafka/config",
    "/etc/kafka",
    "/etc/kafka/docker",
    "/etc/barnabas",
)
_INIT_SCRIPTS: Final = "/docker-entrypoint-initdb.d"


def settings_files(
    given: Sequence[str], chosen_dir: str, read_text: ReadText
) -> tuple[Sequence[str], list[str]]:
    """Return the files to read, the one that wins last, and the mounted files that nobody chose to leave out.

    The files to read are the `given` ones, or else the mounted server.properties files.
    """
    found, left_out = [], []
    for folder in reversed(dict.fromkeys(filter(None, (chosen_dir, *_CONFIG_DIRS)))):
        # Kafka 3 has a file for each mode, so a copy of its whole folder holds one that is not in use.
        paths = (f"{folder}/server.properties", f"{folder}/kraft/server.properties")
        present = [path for path in paths if may_exist(path, read_text)]
        found += present[:1]
        read = [os.path.abspath(path) for path in given] or present[:1]
        is_chosen = bool(given) and any(path in read for path in present)
        for path in present:
            if path in read:
                _log.info("reading the settings in %s", path)
            else:
                _log.warning("%s is ignored, with any security settings: %s is read instead", path, read[-1])
                left_out += [] if is_chosen else [path]
    return given or found, left_out


def warn_unused_mounts(mounts: Sequence[str], read_text: ReadText) -> None:
    """Warn of the init scripts and logging files that only another image would use."""
    for mount in mounts:
        if "log4j" in os.path.basename(mount):
            _log.warning("%s is ignored: set KAFKA_LOG4J_ROOT_LOGLEVEL or KAFKA_LOG4J_LOGGERS", mount)
    if may_exist(_INIT_SCRIPTS, read_text):
        _log.warning(
            "the scripts in %s are not run; use an init container or KAFKA_CREATE_TOPICS", _INIT_SCRIPTS
        )


def bind_legacy_port(values: Values, environment: Environment) -> None:
    """Apply wurstmeister's KAFKA_PORT, if KAFKA_ADVERTISED_HOST_NAME is set and no listeners are."""
    if values["listeners"][1] != BUILT_IN or "advertised.listeners" in values:
        return
    if environment.legacy_address_part("advertised.host.name") and (
        port := environment.legacy_address_part("port")
    ):
        values["listeners"] = (f"{_DEFAULT.name}://{_ALL_INTERFACES}:{port[0]}", port[1])


def advertise_legacy_address(values: Values, environment: Environment) -> None:
    """Apply wurstmeister's KAFKA_ADVERTISED_HOST_NAME and KAFKA_ADVERTISED_PORT to a lone client listener."""
    names = client_protocols(texts_of(values))
    if len(names) != 1 and "advertised.listeners" not in values:
        return  # the variables get the warning for unused ones
    host, port = map(environment.legacy_address_part, ("advertised.host.name", "advertised.port"))
    sources = [part[1] for part in (host, port) if part]
    if "advertised.listeners" in values:
        for source in sources:
            _log.info("advertised.listeners takes precedence over %s", source.text)
    elif sources:
        bound = next(address for address in _addresses(values, "listeners") if address.name in names)
        default_host = "localhost" if bound.host == _ALL_INTERFACES else bound.host
        host_text = host[0] if host else default_host
        port_text = port[0] if port else bound.port
        values["advertised.listeners"] = (f"{bound.name}://{host_text}:{port_text}", sources[0])


def default_listeners(values: Values) -> None:
    """If `listeners` is not set, open the advertised ports, or else 9092, on all interfaces."""
    if values["listeners"][1] != BUILT_IN:
        return
    advertised = _addresses(values, "advertised.listeners")
    bound = [replace(address, host=_ALL_INTERFACES) for address in advertised] or [_DEFAULT]
    if len(bound) == 1 and bound[0].name == _DEFAULT.name and bound[0].port != _DEFAULT.port:
        # Confluent's image would open the advertised port, but that port may also be forwarded to 9092.
        if _can_open_both(bound[0], values):
            bound.append(replace(_DEFAULT, name=_FORWARDED))
            _append(values, "advertised.listeners", str(replace(advertised[0], name=_FORWARDED)))
            _append(values, "listener.security.protocol.map", f"{_FORWARDED}:PLAINTEXT")
        else:
            bound = [_DEFAULT]
    values["listeners"] = (",".join(map(str, bound)), IMAGE)


def _can_open_both(address: ListenerAddress, values: Values) -> bool:
    is_standalone = "," in values["process.roles"][0]  # a cluster's brokers need the same listener names
    is_plaintext = address.security_protocol is SecurityProtocol.PLAINTEXT
    return is_standalone and is_plaintext and address.port >= _UNPRIVILEGED_PORT_MIN


def default_advertised_listeners(values: Values) -> None:
    """If nothing is advertised, advertise the listeners on 0.0.0.0 as localhost, for a published port."""
    if "advertised.listeners" in values:
        return
    for address in _addresses(values, "listeners"):
        if address.host == _ALL_INTERFACES:
            _append(values, "advertised.listeners", str(replace(address, host="localhost")))


def _addresses(values: Values, key: str) -> tuple[ListenerAddress, ...]:
    texts = texts_of(values)
    entries = [entry for entry in texts.get(key, "").split(",") if entry.strip()]
    return parse_listeners(entries, protocol_map(texts), shared_ports=True)


def _append(values: Values, key: str, entry: str) -> None:
    text, source = values.get(key, ("", IMAGE))
    values[key] = (f"{text},{entry}" if text else entry, source)
