"""Says how long a killed member stays in its group, for the tools that need the group to be empty."""

from contextlib import suppress

from barnabas.client import configs
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from barnabas.client.groups import GroupInfo
from barnabas.metadata.image_types import ConfigResourceType
from barnabas.operations.diagnosis.findings import duration
from barnabas.operations.diagnosis.live import LiveSource


def session_notice(cluster: Cluster, group: GroupInfo) -> str:
    """Return a sentence with the members' longest session timeout, or the default if that is hidden."""
    setting = "session.timeout.ms" if group.kind == "classic" else f"{group.kind}.session.timeout.ms"
    length = "45 seconds by default"
    with suppress(ClientError):
        if timeout_ms := _session_timeout_ms(cluster, group, setting):
            length = duration(timeout_ms)
    return f"A member that was killed stays until its session ends, after {length} ({setting})."


def _session_timeout_ms(cluster: Cluster, group: GroupInfo, setting: str) -> int:
    if group.kind == "classic":  # each member chooses its own, and no request reports that
        history = LiveSource(cluster).group_history(group.group_id).get(group.coordinator, {})
        return int(history.get("session_timeout_ms", 0))
    resource = configs.Resource(kind=ConfigResourceType.GROUP, name=group.group_id)
    return max(
        (int(one.value or 0) for one in configs.describe(cluster, resource, keys=[setting])), default=0
    )
