"""Finds the static settings that a stored dynamic config hides, so that editing them changes nothing."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import replace

from barnabas.config.broker_checks import usable_configs
from barnabas.config.definitions import BROKER_SYNONYMS, LISTENER_PREFIX, BrokerConfigs, broker_definition
from barnabas.config.settings import Settings
from barnabas.config.status import APPLIED
from barnabas.config.value_types import ConfigError

_log = logging.getLogger(__name__)


def warn_of_hidden(settings: Settings, configs: BrokerConfigs) -> None:
    for name, why in hidden_settings(settings, configs).items():
        _log.warning("the static %s has no effect: %s; change that with `barnabas configs alter`", name, why)


def hidden_settings(settings: Settings, configs: BrokerConfigs) -> dict[str, str]:
    """Return each setting of the user that a different dynamic value hides, with a reason without secrets."""
    configs = usable_configs(configs)[0]
    pairs = [pair for stored in {**configs.cluster, **configs.broker} for pair in _hidden_by(stored, configs)]
    if not pairs:
        return {}
    statuses = settings.statuses()
    effective = {
        entry.name: entry for entry in settings.with_dynamic(configs.cluster, configs.broker).entries()
    }
    found = {}
    for name, stored in pairs:
        if statuses.get(name) != APPLIED:
            continue
        value = effective[stored].value
        shown = stored if value is None or settings.is_secret(name) else f"{stored}={value}"
        scope = "this broker" if stored in configs.broker else "all brokers"
        found[name] = f"the dynamic config {shown}, which is stored for {scope}, takes precedence"
        if stored != name and stored.startswith(LISTENER_PREFIX):
            found[name] += " on that listener"
    return found


def _hidden_by(stored: str, configs: BrokerConfigs) -> Iterator[tuple[str, str]]:
    """Yield the name of each static setting that one dynamic config overrides, paired with `stored`."""
    definition = broker_definition(stored)
    if definition is None or not definition.dynamic or "startup" in definition.flags:
        return
    try:
        value = definition.parse(configs.broker.get(stored, configs.cluster.get(stored, "")))
    except ConfigError:
        return  # it is ignored, with a warning of its own
    if stored in BROKER_SYNONYMS:  # log.retention.ms also hides log.retention.hours
        names = [name for name, _ in BROKER_SYNONYMS[stored]]
    elif stored.startswith(LISTENER_PREFIX) and definition.name.startswith("ssl."):
        names = [stored, definition.name]
    else:
        names = [stored]
    name = next((name for name in names if name in configs.static), None)
    if name is None:
        return
    if stored in BROKER_SYNONYMS:
        static_value = replace(configs, broker={}, cluster={}).value(stored)[0]
    else:
        static_value = definition.parse(configs.static[name])
    if static_value != value:
        yield name, stored
