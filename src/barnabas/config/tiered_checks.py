"""Checks of tiered storage settings. The messages about topics are those of Apache Kafka 4.4."""

import re
from collections.abc import Mapping
from typing import Any

from barnabas.config.definitions import BrokerConfigs, topic_value

_INHERITED = -2
_UNLIMITED = -1
_ENDPOINT = r"(?a)https?://([\w.-]+|\[[0-9a-fA-F:]+\])(?::(\d{1,5}))?(/[\w./-]*)?"


def store_problem(url: str | None, endpoint: str | None, region: str | None) -> str | None:
    """Return what is wrong with the location of the store. Never repeats a value, which may hold a secret."""
    scheme, _, rest = (url or "").partition("://")
    if scheme not in ("file", "s3", "gs", "az") or not rest or rest.startswith("/") != (scheme == "file"):
        forms = "file:///DIRECTORY, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
        if url:
            return f"remote.log.storage.url is malformed; expected {forms}"
        return f"tiered storage needs remote.log.storage.url: {forms}"
    if "@" in rest.partition("/")[0] or "?" in rest or "#" in rest or "@" in (endpoint or ""):
        return "remote.log.storage.url and .endpoint take no credentials or options; use the environment"
    address = re.fullmatch(_ENDPOINT, endpoint or "")
    if endpoint and (scheme == "file" or not address or int(address[2] or 0) > 65535):
        return "remote.log.storage.endpoint must be an http:// or https:// URL, and does not apply to file://"
    if region and (scheme != "s3" or not re.fullmatch("[A-Za-z0-9_-]+", region)):
        return "remote.log.storage.region must be the name of a region, and applies only to s3://"
    return None


def topic_problem(values: Mapping[str, str], before: Mapping[str, str], brokers: BrokerConfigs) -> str | None:
    """Return why a topic cannot change from the configs `before` to `values`."""

    def value(name: str) -> Any:
        return topic_value(name, values, brokers)[0]

    if not value("remote.storage.enable"):
        if topic_value("remote.storage.enable", before, brokers)[0] and not value(
            "remote.log.delete.on.disable"
        ):
            return (
                "It is invalid to disable remote storage without deleting remote data. If you want to keep "
                "the remote data and turn to read only, please set `remote.storage.enable=true,"
                "remote.log.copy.disable=true`. If you want to disable remote storage and delete all remote "
                "data, please set `remote.storage.enable=false,remote.log.delete.on.disable=true`."
            )
        return None
    if not brokers.value("remote.log.storage.system.enable")[0]:
        return (
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote "
            "log storage."
        )
    if "compact" in value("cleanup.policy"):
        return (
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an "
            "empty list."
        )
    for name in ("retention.bytes", "retention.ms"):
        total, local = value(name), value(f"local.{name}")
        invalid = f"Invalid value {local} for configuration local.{name}: Value must not be"
        if total > _UNLIMITED == local:
            return f"{invalid} -1 as {name} value is set as {total}."
        if local > total > _UNLIMITED:
            return f"{invalid} more than {name} property value: {total}"
        lag, effective = name.replace("retention", "remote.copy.lag"), total if local == _INHERITED else local
        if value(lag) > effective > _UNLIMITED:
            return (
                f"Invalid value {value(lag)} for configuration {lag}: Value must not exceed local.{name} "
                f"(effective value: {effective})"
            )
        if value("remote.log.copy.disable") and local not in (_INHERITED, total):
            return (
                f"When `remote.log.copy.disable` is set to true, the `local.{name}` and `{name}` must be set "
                "to the identical value because there will be no more logs copied to the remote storage."
            )
    return None
