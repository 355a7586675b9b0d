"""Checks of tiered storage settings."""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

import re
from collections.abc import Mapping
from typing import Any

from barnabas.config.definitions import BrokerConfigs, topic_value

_INHERITED = -2
_UNLIMITED = -1
_ENDPOINT = r"(?a)https?://([\w.-]+|\[[0-9a-fA-F:]+\])(?::(\d{1,5}))?(/[\w./-]*)?"


def store_problem(url: str | None, endpoint: str | None, region: str | None) -> str | None:
    """Return what is wrong with the tiered store's location, or None. Quotes no value: it may be secret."""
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
    """Return why a topic's tiered storage configs cannot change from `before` to `values`, or None."""

    def value(name: str) -> Any:
        return topic_value(name, values, brokers)[0]

    if not value("remote.storage.enable"):
        if topic_value("remote.storage.enable", before, brokers)[0] and not value(
            "remote.log.delete.on.disable"
        ):
            return (
                "remote.storage.enable=false would orphan the topic's remote data. To delete it, "
                "also set remote.log.delete.on.disable=true. To keep it readable and stop uploads, "
                "set remote.log.copy.disable=true instead."
            )
        return None
    if not brokers.value("remote.log.storage.system.enable")[0]:
        return (
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote "
            "log storage."
        )
    if "compact" in value("cleanup.policy"):
        return "A compacted topic cannot use tiered storage: cleanup.policy must be delete or empty."
    for name in ("retention.bytes", "retention.ms"):
        total, local = value(name), value(f"local.{name}")
        invalid = f"local.{name}={local} is invalid: it cannot"
        if total > _UNLIMITED == local:
            return f"{invalid} be unlimited while {name} is {total}"
        if local > total > _UNLIMITED:
            return f"{invalid} exceed {name}, which is {total}"
        lag, effective = name.replace("retention", "remote.copy.lag"), total if local == _INHERITED else local
        if value(lag) > effective > _UNLIMITED:
            return (
                f"{lag}={value(lag)} is invalid: it cannot exceed local.{name}, which is in effect "
                f"{effective}"
            )
        if value("remote.log.copy.disable") and local not in (_INHERITED, total):
            return (
                f"With remote.log.copy.disable=true nothing more is uploaded, so local.{name} must "
                f"equal {name}."
            )
    return None
