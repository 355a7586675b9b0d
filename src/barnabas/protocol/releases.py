"""The API versions and features that each Apache Kafka release from 3.0 on offers by default.

The tables describe the latest patch of each release, and only the APIs that Barnabas serves. For 3.x, an API
counts if a broker offers it with ZooKeeper or with KRaft. tests/interop/test_release_oracle.py checks them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from barnabas.protocol.api_keys import ApiKey

_NEWEST_VERSIONS: Final = {
    "3.0": """
        PRODUCE=9 FETCH=12 LIST_OFFSETS=7 METADATA=11 OFFSET_COMMIT=8 OFFSET_FETCH=8 FIND_COORDINATOR=4
        JOIN_GROUP=7 HEARTBEAT=4 LEAVE_GROUP=4 SYNC_GROUP=5 DESCRIBE_GROUPS=5 LIST_GROUPS=4 SASL_HANDSHAKE=1
        API_VERSIONS=3 CREATE_TOPICS=7 DELETE_TOPICS=6 DELETE_RECORDS=2 INIT_PRODUCER_ID=4
        OFFSET_FOR_LEADER_EPOCH=4 ADD_PARTITIONS_TO_TXN=3 ADD_OFFSETS_TO_TXN=3 END_TXN=3 WRITE_TXN_MARKERS=1
        TXN_OFFSET_COMMIT=3 DESCRIBE_ACLS=2 CREATE_ACLS=2 DELETE_ACLS=2 DESCRIBE_CONFIGS=4 ALTER_CONFIGS=2
        ALTER_REPLICA_LOG_DIRS=2 DESCRIBE_LOG_DIRS=2 SASL_AUTHENTICATE=2 CREATE_PARTITIONS=3
        CREATE_DELEGATION_TOKEN=2 RENEW_DELEGATION_TOKEN=2 EXPIRE_DELEGATION_TOKEN=2
        DESCRIBE_DELEGATION_TOKEN=2 DELETE_GROUPS=2 ELECT_LEADERS=2 INCREMENTAL_ALTER_CONFIGS=1
        ALTER_PARTITION_REASSIGNMENTS=0 LIST_PARTITION_REASSIGNMENTS=0 OFFSET_DELETE=0
        DESCRIBE_CLIENT_QUOTAS=1 ALTER_CLIENT_QUOTAS=1 DESCRIBE_USER_SCRAM_CREDENTIALS=0
        ALTER_USER_SCRAM_CREDENTIALS=0 DESCRIBE_QUORUM=0 UPDATE_FEATURES=0 DESCRIBE_CLUSTER=0
        DESCRIBE_PRODUCERS=0 DESCRIBE_TRANSACTIONS=0 LIST_TRANSACTIONS=0
    """,
    "3.1": "FETCH=13 METADATA=12",
    "3.2": "JOIN_GROUP=9 LEAVE_GROUP=5 DESCRIBE_LOG_DIRS=3",
    "3.3": """
        DESCRIBE_ACLS=3 CREATE_ACLS=3 DELETE_ACLS=3 DESCRIBE_LOG_DIRS=4 CREATE_DELEGATION_TOKEN=3
        DESCRIBE_DELEGATION_TOKEN=3 DESCRIBE_QUORUM=1 UPDATE_FEATURES=1 UNREGISTER_BROKER=0
    """,
    "3.4": "",
    "3.5": "FETCH=15 LIST_OFFSETS=8",
    "3.6": "ADD_PARTITIONS_TO_TXN=4",
    "3.7": """
        PRODUCE=10 FETCH=16 OFFSET_COMMIT=9 OFFSET_FETCH=9 DESCRIBE_CLUSTER=1 CONSUMER_GROUP_HEARTBEAT=0
        LIST_CONFIG_RESOURCES=0
    """,
    "3.8": """
        PRODUCE=11 FIND_COORDINATOR=5 LIST_GROUPS=5 INIT_PRODUCER_ID=5 ADD_PARTITIONS_TO_TXN=5
        ADD_OFFSETS_TO_TXN=4 END_TXN=4 TXN_OFFSET_COMMIT=4 LIST_TRANSACTIONS=1 CONSUMER_GROUP_DESCRIBE=0
        DESCRIBE_TOPIC_PARTITIONS=0
    """,
    "3.9": """
        FETCH=17 LIST_OFFSETS=9 FIND_COORDINATOR=6 API_VERSIONS=4 DESCRIBE_QUORUM=2 ADD_RAFT_VOTER=0
        REMOVE_RAFT_VOTER=0
    """,
    "4.0": """
        PRODUCE=12 LIST_OFFSETS=10 METADATA=13 DESCRIBE_GROUPS=6 END_TXN=5 TXN_OFFSET_COMMIT=5
        UPDATE_FEATURES=2 DESCRIBE_CLUSTER=2 CONSUMER_GROUP_HEARTBEAT=1 CONSUMER_GROUP_DESCRIBE=1
    """,
    "4.1": """
        PRODUCE=13 FETCH=18 ALTER_PARTITION_REASSIGNMENTS=1 LIST_TRANSACTIONS=2 LIST_CONFIG_RESOURCES=1
        SHARE_GROUP_HEARTBEAT=1 SHARE_GROUP_DESCRIBE=1 SHARE_FETCH=1 SHARE_ACKNOWLEDGE=1
        INITIALIZE_SHARE_GROUP_STATE=0 READ_SHARE_GROUP_STATE=0 WRITE_SHARE_GROUP_STATE=0
        DELETE_SHARE_GROUP_STATE=0 READ_SHARE_GROUP_STATE_SUMMARY=0 DESCRIBE_SHARE_GROUP_OFFSETS=0
        ALTER_SHARE_GROUP_OFFSETS=0 DELETE_SHARE_GROUP_OFFSETS=0
    """,
    "4.2": """
        LIST_OFFSETS=11 OFFSET_COMMIT=10 OFFSET_FETCH=10 WRITE_TXN_MARKERS=2 SHARE_FETCH=2
        SHARE_ACKNOWLEDGE=2 ADD_RAFT_VOTER=1 WRITE_SHARE_GROUP_STATE=1 READ_SHARE_GROUP_STATE_SUMMARY=1
        STREAMS_GROUP_HEARTBEAT=0 STREAMS_GROUP_DESCRIBE=0 DESCRIBE_SHARE_GROUP_OFFSETS=1
    """,
    "4.3": "DESCRIBE_LOG_DIRS=5",
    "4.4": """
        API_VERSIONS=5 TXN_OFFSET_COMMIT=6 DELETE_GROUPS=3 STREAMS_GROUP_HEARTBEAT=1
        STREAMS_GROUP_DESCRIBE=1 STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE=0 UNREGISTER_CONTROLLER=0
    """,
}
"""Release -> the APIs that it added or extended, with their newest stable version."""

_FEATURES: Final = {
    "3.3": {"metadata.version": (1, 7, 7)},
    "3.4": {"metadata.version": (1, 8, 8)},
    "3.5": {"metadata.version": (1, 11, 11)},
    "3.6": {"metadata.version": (1, 14, 14)},
    "3.7": {"metadata.version": (1, 19, 19)},
    "3.8": {"metadata.version": (1, 20, 20)},
    "3.9": {"metadata.version": (1, 21, 21), "kraft.version": (0, 1, 1)},
    "4.0": {
        "metadata.version": (7, 25, 25),
        "transaction.version": (0, 2, 2),
        "group.version": (0, 1, 1),
        "eligible.leader.replicas.version": (0, 1, 0),
    },
    "4.1": {
        "metadata.version": (7, 27, 27),
        "eligible.leader.replicas.version": (0, 1, 1),
        "share.version": (0, 1, 0),
    },
    "4.2": {"metadata.version": (7, 29, 29), "share.version": (0, 1, 1), "streams.version": (0, 1, 1)},
    "4.3": {"metadata.version": (7, 30, 30)},
    "4.4": {"metadata.version": (7, 33, 33), "share.version": (0, 2, 2)},
}
"""Release -> the features that it added or changed, with their lowest, highest and default level."""

RELEASES: Final = tuple(_NEWEST_VERSIONS)


@dataclass(frozen=True, slots=True)
class KafkaRelease:
    """The limits of one release.

    Attributes:
        newest_versions: by API key.
        features: name -> lowest, highest and default level.
    """

    name: str
    newest_versions: Mapping[int, int]
    features: Mapping[str, tuple[int, int, int]]

    @property
    def supported_features(self) -> dict[str, tuple[int, int]]:
        return {name: (low, high) for name, (low, high, _) in sorted(self.features.items())}

    def offers(self, api_key: int, version: int) -> bool:
        return 0 <= version <= self.newest_versions.get(api_key, -1)

    def limit_apis(self, apis: Mapping[int, range]) -> dict[int, range]:
        """Return those of these APIs and versions that the release offers."""
        return {
            key: range(versions.start, min(versions.stop, self.newest_versions[key] + 1))
            for key, versions in apis.items()
            if self.offers(key, versions.start)
        }

    def capped_level(self, feature: str, level: int) -> int:
        """Return a feature's level, but at most the release's default; 0 if the release lacks the feature."""
        return min(level, self.features[feature][2]) if feature in self.features else 0


def find_release(text: str) -> KafkaRelease:
    """Return the release MAJOR.MINOR, ignoring a patch number. Raises ValueError."""
    name = re.sub(r"^(\d+\.\d+)\.\d+$", r"\1", text.strip())
    if name not in RELEASES:
        raise ValueError(f"{text!r} is not a known Kafka release; use {', '.join(RELEASES)}")
    versions: dict[int, int] = {}
    features: dict[str, tuple[int, int, int]] = {}
    for release in RELEASES[: RELEASES.index(name) + 1]:
        entries = (entry.split("=") for entry in _NEWEST_VERSIONS[release].split())
        versions |= {int(ApiKey[api]): int(version) for api, version in entries}
        features |= _FEATURES.get(release, {})
    return KafkaRelease(name, versions, features)
