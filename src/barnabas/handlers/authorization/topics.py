"""Authorization of topic and config administration."""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from typing import Any

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.authorization.checks import Need, topic
from barnabas.handlers.guards import Amend, Guard, each
from barnabas.handlers.request import NodeContext
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import messages
from barnabas.security.resources import Operation, Resource

_CONFIG_OWNERS = {ConfigResourceType.TOPIC: Resource.TOPIC, ConfigResourceType.GROUP: Resource.GROUP}


def configs(operation: Operation, returned: str, for_loggers: Operation | None = None) -> Guard:
    """Return a check that needs `operation` on each topic or group, and on the cluster for other configs."""

    def verdict(context: NodeContext, entry: Any) -> ApiError | None:
        owner = _CONFIG_OWNERS.get(entry.resource_type, Resource.CLUSTER)
        is_logger = entry.resource_type == ConfigResourceType.BROKER_LOGGER
        needed = for_loggers if is_logger and for_loggers else operation
        return Need(needed, owner, "resource_name").verdict(context, entry)

    return each("resources", returned, verdict)


def created_configs(context: NodeContext, _: Any) -> Amend:
    """Return a CreateTopics response filter that hides details from clients without DescribeConfigs.

    The details are the configs, partition count and replication factor (KIP-525).
    """

    def amend(response: messages.CreateTopicsResponse) -> None:
        for result in response.topics:
            if not result.error_code and not topic(Operation.DESCRIBE_CONFIGS).holds(context, result):
                result.topic_config_error_code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
                result.configs, result.num_partitions, result.replication_factor = [], -1, -1

    return amend


def deletion(context: NodeContext, entry: Any) -> ApiError | None:
    """Return the error if the client may not delete a topic, else None.

    Revealing a topic's existence, or the name for an id, needs Describe.
    """
    image, name = context.services.image, entry if isinstance(entry, str) else entry.name
    if error := topic(Operation.DESCRIBE).verdict(context, entry):
        return error
    if name is not None and name not in image.topics:
        return ApiError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "This server does not host this topic-partition."
        )
    error = topic(Operation.DELETE).verdict(context, entry)
    if error and name is None and (known := image.topics_by_id.get(entry.topic_id)):
        entry.name = known.name
    return error
