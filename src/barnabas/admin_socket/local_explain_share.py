"""The admin socket command `explain_share`: who holds which records of a share partition, and until when."""

from collections.abc import Mapping
from typing import Any

from barnabas.admin_socket.local_commands import LocalServices
from barnabas.fetch.share.in_flight import ACQUIRED, ARCHIVING, Range


def explain_share(local: LocalServices, arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Return a share group's in-flight offset ranges in one partition, which this broker must lead."""
    group, topic, number = (arguments.get(name) for name in ("group", "topic", "partition"))
    if not (isinstance(group, str) and isinstance(topic, str) and isinstance(number, int)):
        raise ValueError("group, topic and partition are required")
    services = local.services
    found = services.image.partition(topic, number)
    if found is None:
        raise ValueError(f"there is no partition {topic}-{number}")
    if found.leader != services.node_id:
        raise ValueError(f"{topic}-{number} is led by broker {found.leader}; ask that broker")
    key = services.image.topics[topic].topic_id, number
    share = (
        services.made_shares.service.loaded(group, key, or_draining=True) if services.made_shares else None
    )
    notice = services.replication.cut_off_notice() if services.replication else None
    warning = {"warning": notice} if notice else {}
    if share is None or share.state is None:
        return {"active": False, "ranges": [], **warning}
    config = services.groups.config_of(group).share
    now_ms = services.clock.wall_ms()
    to_wall_ms = now_ms - services.clock.monotonic_ms()
    start = share.state.start
    passed = [
        Range(one.first, min(one.last, start - 1), ARCHIVING, one.delivery_count)
        for one in share.state.dead_letters
        if one.first < start
    ]
    return {
        **warning,
        "active": True,
        "now_ms": now_ms,
        "start_offset": share.state.start,
        "next_offset": share.state.end,
        "high_watermark": share.partition.high_watermark,
        "window": config.partition_max_record_locks,
        "delivery_limit": config.delivery_count_limit,
        "dead_letter_queue": {
            "topic": config.dead_letter_topic or None,
            "waiting": share.state.waiting_count,
            "error": share.queue_error,
        },
        "ranges": [
            {
                "first_offset": one.first,
                "last_offset": one.last,
                "state": one.state.name.lower(),
                "being_stored": one.is_pending,
                "delivery_count": one.delivery_count,
                "member_id": one.member if one.state is ACQUIRED else None,
                "locked_until_ms": one.deadline_ms + to_wall_ms if one.state is ACQUIRED else None,
            }
            for one in passed + share.state.ranges
        ],
    }
