"""The admin socket command `health`: the broker's readiness.

Any response proves liveness, because it comes from the event loop that serves clients.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from barnabas.storage.hung_syncs import hang_notice

if TYPE_CHECKING:
    from barnabas.admin_socket.local_commands import LocalServices

_DAMAGED_MAX = 20


def health(local: LocalServices, _: Mapping[str, Any]) -> dict[str, object]:
    """Return {"ready": bool, "problems": [text], ...}.

    The broker is not ready during shutdown, or with an offline or full directory, a replication problem,
    or a listener whose certificate is not valid.
    """
    services = local.services
    problems = [
        f"log directory {directory.path} is offline"
        for directory in services.logs.directories
        if not directory.online
    ]
    problems += [
        f"the disk of {directory.path} is full and takes no records; delete a topic or lower a retention"
        + ", or delete *.quarantine files" * bool(services.logs.registry.damaged.quarantined)
        for directory in services.logs.directories
        if directory.online and directory.is_full
    ]
    if services.replication is not None:
        problems += services.replication.problems()
    state = local.reactor.state.name.lower()
    if state != "running":
        problems.append(f"the broker is {state}")
    now_ms = services.clock.wall_ms()
    is_ready = not problems and all(tls.is_valid(now_ms) for tls in local.tls.values())
    problems += [
        f"listener {name}: {text}" for name, tls in local.tls.items() for text in tls.problems(now_ms)
    ]
    # Reads and other directories are still served, and shared storage would make all brokers unready at once.
    problems += filter(None, map(hang_notice, services.logs.directories))
    problems += local.login_problems()  # all brokers may share the key, and their tickets still work
    if services.replication is not None:  # one failed leader must not make all its followers unready
        problems += services.replication.copy_problems()
    if services.timeline.hold is not None:
        problems.append(str(services.timeline.hold))
    damaged = sorted(
        (services.logs.registry.damaged.problems | services.logs.registry.damaged.reasons()).items()
    )
    return {
        # One damaged partition must not make a load balancer withhold all the others.
        "ready": is_ready,
        "problems": problems + [f"partition {key} is damaged: {why}" for key, why in damaged[:_DAMAGED_MAX]],
        "damaged_partitions": len(damaged),
        "state": state,
        "cluster_id": services.cluster_id,
        "node_id": services.node_id,
    }
