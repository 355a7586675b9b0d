"""The APIs of the controller listener. Admin requests go to the handlers of the standalone broker."""

from typing import Final

from barnabas.base.limits import REQUEST_BYTES_MAX, REQUEST_ENTRIES_MAX
from barnabas.handlers.routes import ROUTES, Bound, Route
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey

_ADMIN: Final = (
    ApiKey.CREATE_TOPICS, ApiKey.DELETE_TOPICS, ApiKey.CREATE_PARTITIONS, ApiKey.ALTER_CONFIGS,
    ApiKey.INCREMENTAL_ALTER_CONFIGS, ApiKey.ELECT_LEADERS, ApiKey.ALTER_PARTITION_REASSIGNMENTS,
    ApiKey.LIST_PARTITION_REASSIGNMENTS, ApiKey.UPDATE_FEATURES, ApiKey.UNREGISTER_BROKER, ApiKey.CREATE_ACLS,
    ApiKey.DELETE_ACLS, ApiKey.ALTER_CLIENT_QUOTAS, ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
    ApiKey.CREATE_DELEGATION_TOKEN, ApiKey.RENEW_DELEGATION_TOKEN, ApiKey.EXPIRE_DELEGATION_TOKEN,
    ApiKey.ADD_RAFT_VOTER, ApiKey.REMOVE_RAFT_VOTER, ApiKey.UNREGISTER_CONTROLLER,
)  # fmt: skip
_SMALL: Final = Bound(1000)
_LARGE: Final = Bound(REQUEST_ENTRIES_MAX, REQUEST_BYTES_MAX)


def _own(key: ApiKey, bound: Bound = _SMALL, first_version: int = 0) -> dict[int, Route]:
    spec = messages.BY_KEY[key]
    versions = range(max(first_version, spec.valid_versions.start), spec.valid_versions.stop)
    file = f"controller.api_{key:02}_{key.name.lower()}"
    return {key: Route(spec=spec, versions=versions, advertised=versions, file=file, bound=bound)}


FORWARDED_ROUTES: Final = {key: ROUTES[key] for key in ROUTES if key in _ADMIN} | _own(ApiKey.DESCRIBE_QUORUM)
CONTROLLER_ROUTES: Final[dict[int, Route]] = {
    ApiKey.API_VERSIONS: ROUTES[ApiKey.API_VERSIONS],
    ApiKey.DESCRIBE_CONFIGS: ROUTES[ApiKey.DESCRIBE_CONFIGS],
    **FORWARDED_ROUTES,
    **_own(ApiKey.FETCH, first_version=13),
    **_own(ApiKey.ALTER_PARTITION, _LARGE),
    **_own(ApiKey.ENVELOPE, _LARGE),
    **_own(ApiKey.FETCH_SNAPSHOT),
    **_own(ApiKey.DESCRIBE_CLUSTER, first_version=1),
    **_own(ApiKey.BROKER_REGISTRATION),
    **_own(ApiKey.BROKER_HEARTBEAT),
    **_own(ApiKey.ALLOCATE_PRODUCER_IDS),
    **_own(ApiKey.ASSIGN_REPLICAS_TO_DIRS, _LARGE),
}
