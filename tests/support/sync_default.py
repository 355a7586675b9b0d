"""The one declaration of how Barnabas's default for syncing differs from Apache Kafka's.

Barnabas reports its built-in `log.flush.interval.messages=1` as a static broker config, and topics inherit it
as `flush.messages`. A comparison with Kafka passes only Barnabas's side through this module. Any other value
or source stays as it is, and so is compared.
"""

from typing import Final

from barnabas.config.definitions import ConfigSource
from barnabas.config.syncing import FLUSH_MESSAGES, NEVER
from barnabas.protocol.messages import CreateTopicsResponse, DescribeConfigsResponse, Message

_TOPIC_KEY: Final = "flush.messages"
_VALUE: Final = "1"

OUR_DEFAULT: Final = {FLUSH_MESSAGES: _VALUE}
"""The setting with which Apache Kafka describes its configs as Barnabas does by default."""

LISTED_DEFAULT: Final = f"{_TOPIC_KEY}={_VALUE}"
"""What `kafka-topics --describe` adds to a topic's configs. It shows no sources."""


def _is_our_default(name: str, value: str | None, source: int) -> bool:
    is_built_in = (value, source) == (_VALUE, ConfigSource.STATIC_BROKER_CONFIG)
    return is_built_in and name in (_TOPIC_KEY, FLUSH_MESSAGES)


def as_on_kafka(name: str, value: str | None, source: int) -> tuple[str | None, int]:
    """Return the value and source that Apache Kafka must report for a config that Barnabas reported."""
    if _is_our_default(name, value, source):
        return str(NEVER), ConfigSource.DEFAULT_CONFIG.value
    return value, source


def without_default_syncs(response: Message) -> Message:
    """Take the built-in value out of a response of Barnabas, in place. It must then equal Kafka's."""
    if isinstance(response, CreateTopicsResponse):
        for created in (config for topic in response.topics for config in topic.configs or ()):
            created.value, created.config_source = as_on_kafka(
                created.name, created.value, created.config_source
            )
    elif isinstance(response, DescribeConfigsResponse):
        for config in (config for result in response.results for config in result.configs):
            config.value, config.config_source = as_on_kafka(config.name, config.value, config.config_source)
            config.synonyms = [
                one for one in config.synonyms if not _is_our_default(one.name, one.value, one.source)
            ]
    return response
