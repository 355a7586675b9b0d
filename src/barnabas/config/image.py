"""The defaults of the container image, which sets BARNABAS_IMAGE. Every other source wins over them.

A compose file for the apache/kafka, Confluent or Bitnami image mounts its settings and its data where that
image looks for them, so those paths are used too.
"""

import logging
import os
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from barnabas.config.listeners import ListenerAddress, SecurityProtocol, parse_listeners, protocol_map
from barnabas.config.sources import BUILT_IN, ReadText, SettingSource, Values, texts_of

_log = logging.getLogger("barnabas.server.settings")

IMAGE: Final = SettingSource("default of the image")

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
_DATA_DIR_OF_MOUNT: Final = {
    "/var/lib/kafka/data": "/var/lib/kafka/data",
    "/var/lib/kafka": "/var/lib/kafka/data",
    "/bitnami/kafka/data": "/bitnami/kafka/data",
    "/bitnami/kafka": "/bitnami/kafka/data",
    "/bitnami": "/bitnami/kafka/data",
}


def settings_files(given: Sequence[str], chosen_dir: str, read_text: ReadText) -> Sequence[str]:
    """Return the `given` files, or else the mounted server.properties files, the one that wins last."""
    found = []
    for folder in reversed(dict.fromkeys(filter(None, (chosen_dir, *_CONFIG_DIRS)))):
        # Kafka 3 has a file for each mode, so a copy of its whole folder holds one that is not in use.
        paths = (f"{folder}/server.properties", f"{folder}/kraft/server.properties")
        present = [path for path in paths if _may_exist(path, read_text)]
        found += present[:1]
        read = [os.path.abspath(path) for path in given] or present[:1]
        for path in present:
            if path in read:
                _log.info("reading the settings in %s", path)
            else:
                _log.warning("%s is ignored, with any security settings: %s is read instead", path, read[-1])
    return given or found


def _may_exist(path: str, read_text: ReadText) -> bool:
    """An unreadable file counts, so that startup fails instead of ignoring its security settings or data."""
    try:
        read_text(path)
    except (OSError, ValueError) as error:
        return not isinstance(error, FileNotFoundError)
    return True


def data_dir(own: str, read_text: ReadText) -> str:
    """Return another image's data directory if a volume is mounted there and `own` holds no data."""
    try:
        mounts = {line.split(" ")[1] for line in read_text("/proc/self/mounts").splitlines()}
    except OSError:
        return own
    mounted = next((path for mount, path in _DATA_DIR_OF_MOUNT.items() if mount in mounts), None)
    if mounted is None:
        return own
    if _may_exist(os.path.join(own, "meta.properties"), read_text):
        _log.warning("the volume of %s is not used, because %s holds data; set log.dirs", mounted, own)
        return own
    return mounted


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
