"""The allowed differences between Apache Kafka's responses to the admin script and ours, with reasons.

A rule that no difference needs is an error, which keeps the list accurate.
"""

from __future__ import annotations

from typing import Final

from tests.oracle.compare import Allowed

_ID = "An id is drawn when a topic or cluster is made."
_PLACE = "Where the broker runs."

ALLOWED: Final = (
    Allowed(reason=_ID, path="*topic_id"),
    Allowed(reason=_ID, path="cluster_id"),
    Allowed(reason=_ID, api="DescribeQuorum", path="*.replica_directory_id"),
    Allowed(reason=_PLACE, path="brokers[].port"),
    Allowed(reason=_PLACE, api="DescribeLogDirs", path="results[].log_dir"),
    Allowed(reason=_PLACE, api="DescribeLogDirs", path="results[].*_bytes"),
    Allowed(reason=_PLACE, api="DescribeQuorum", path="nodes[].listeners[].*"),
    *(
        Allowed(reason=_PLACE, api="DescribeConfigs", path=f"results[].configs[{name}].*value")
        for name in (
            "advertised.listeners",
            "controller.quorum.bootstrap.servers",
            "listeners",
            "log.dirs",
        )
    ),
    Allowed(
        reason="See OUR_OVERRIDES.",
        api="DescribeConfigs",
        path="results[].configs[log.initial.task.delay.ms].*value",
    ),
    *(
        Allowed(reason=reason, api=api, path="responses[].error_message", scenario=scenario)
        for api in ("AlterConfigs", "IncrementalAlterConfigs")
        for scenario, reason in (
            ("*-bad-overrides", "Apache Kafka shows the words of a Java exception."),
            (
                "*-other-listeners",
                "Listeners stay as they are while this broker runs, whatever is asked for.",
            ),
        )
    ),
    Allowed(reason="A time.", api="DescribeQuorum", path="*_timestamp"),
    Allowed(
        reason="How often it was led before, and how much was said.",
        api="DescribeQuorum",
        path="*.leader_epoch",
    ),
    Allowed(reason="How much was said before.", api="DescribeQuorum", path="*.high_watermark"),
    Allowed(reason="How much was said before.", api="DescribeQuorum", path="*.log_end_offset"),
)

UNORDERED: Final = frozenset(
    (
        "brokers",
        "config_resources",
        "replica_election_results",
        "responses",
        "results",
        "results[].configs",
        "results[].partitions",
        "results[].topics",
        "results[].topics[].partitions",
        "topics",
        "topics[].configs",
    )
)
"""Lists that Apache Kafka returns in hash table order."""
