"""Applies the log level variables of the apache/kafka and Confluent images."""

from collections.abc import Callable, Mapping

from barnabas.base.errors import ApiError
from barnabas.controller.config_changes import ConfigAlteration, ConfigOperation
from barnabas.handlers.api.broker_loggers import ROOT, alter_loggers


def apply_log_levels(environ: Mapping[str, str], warn: Callable[[str], None]) -> None:
    """Set each valid level, and call `warn` for each other entry."""
    entries = []
    if root_level := environ.get("KAFKA_LOG4J_ROOT_LOGLEVEL", "").strip("\"' "):
        entries.append(("KAFKA_LOG4J_ROOT_LOGLEVEL", f"{ROOT}={root_level}"))
    for entry in environ.get("KAFKA_LOG4J_LOGGERS", "").strip("\"' ").split(","):
        if entry.strip():
            entries.append(("KAFKA_LOG4J_LOGGERS", entry.strip()))
    for variable, entry in entries:
        name, _, level = entry.partition("=")
        level = level.strip().upper()
        level = {"OFF": "FATAL", "ALL": "TRACE"}.get(level, level)
        alteration = ConfigAlteration(name=name.strip(), operation=ConfigOperation.SET, value=level)
        try:
            alter_loggers("0", 0, [alteration], validate_only=False)
        except ApiError as error:
            warn(f"{entry} in {variable} is ignored: {error.message}")
