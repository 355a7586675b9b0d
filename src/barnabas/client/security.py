"""Administration of SCRAM users, ACLs and client quotas. Failures raise BrokerError."""

import secrets
from collections.abc import Iterable, Mapping
from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError
from barnabas.metadata.security_records import QuotaEntity, quota_entity
from barnabas.protocol import messages as m
from barnabas.security.acls import Acl, AclFilter
from barnabas.security.sasl.scram import ITERATIONS_MIN, SALT_BYTES, SCRAM, SCRAM_BY_NUMBER


def list_users(cluster: Cluster) -> dict[str, dict[str, int]]:
    """Return user -> mechanism -> iterations."""
    response = _request(cluster, m.DescribeUserScramCredentialsRequest(users=None), "users")
    return {
        result.user: {SCRAM_BY_NUMBER[one.mechanism].name: one.iterations for one in result.credential_infos}
        for result in sorted(response.results, key=lambda result: result.user)
    }


def set_password(
    cluster: Cluster, user: str, mechanism: str, password: str, iterations: int = ITERATIONS_MIN
) -> None:
    """Create or replace a user's credential for one mechanism."""
    scram, salt = SCRAM[mechanism], secrets.token_bytes(SALT_BYTES)
    change = m.AlterUserScramCredentialsRequestScramCredentialUpsertion(
        name=user,
        mechanism=scram.number,
        iterations=iterations,
        salt=salt,
        salted_password=scram.salted(password, salt, iterations),
    )
    _request(cluster, m.AlterUserScramCredentialsRequest(upsertions=[change]), f"user {user}", "results")


def delete_credential(cluster: Cluster, user: str, mechanism: str) -> bool:
    """Delete a user's credential for one mechanism; return whether there was one."""
    change = m.AlterUserScramCredentialsRequestScramCredentialDeletion(
        name=user, mechanism=SCRAM[mechanism].number
    )
    try:
        _request(cluster, m.AlterUserScramCredentialsRequest(deletions=[change]), f"user {user}", "results")
    except BrokerError as error:
        if error.code == ErrorCode.RESOURCE_NOT_FOUND:
            return False
        raise
    return True


def list_acls(cluster: Cluster, wanted: AclFilter) -> list[Acl]:
    return [
        Acl(
            one.resource_type,
            one.resource_name,
            one.pattern_type,
            acl.principal,
            acl.host,
            acl.operation,
            acl.permission_type,
        )
        for one in _request(cluster, m.DescribeAclsRequest(**wanted._asdict()), "ACLs").resources
        for acl in one.acls
    ]


def create_acls(cluster: Cluster, acls: Iterable[Acl]) -> None:
    creations = [
        m.CreateAclsRequestAclCreation(resource_pattern_type=fields.pop("pattern_type"), **fields)
        for fields in map(Acl._asdict, acls)
    ]
    _request(cluster, m.CreateAclsRequest(creations=creations), "ACLs", "results")


def delete_acls(cluster: Cluster, filters: Iterable[AclFilter]) -> list[Acl]:
    """Delete and return the ACLs that any of the filters selects."""
    request = m.DeleteAclsRequest(
        filters=[m.DeleteAclsRequestDeleteAclsFilter(**one._asdict()) for one in filters]
    )
    results = _request(cluster, request, "ACLs", "filter_results").filter_results
    return [Acl.of(acl) for result in results for acl in result.matching_acls]


def list_quotas(cluster: Cluster) -> dict[QuotaEntity, dict[str, float]]:
    entries = _request(cluster, m.DescribeClientQuotasRequest(), "quotas").entries or ()
    return {quota_entity(entry.entity): {one.key: one.value for one in entry.values} for entry in entries}


def alter_quotas(cluster: Cluster, entity: QuotaEntity, values: Mapping[str, float | None]) -> None:
    """Set an entity's quotas; None removes one."""
    entry = m.AlterClientQuotasRequestEntryData(
        entity=[
            m.AlterClientQuotasRequestEntityData(entity_type=kind, entity_name=name) for kind, name in entity
        ],
        ops=[
            m.AlterClientQuotasRequestOpData(key=key, value=value or 0.0, remove=value is None)
            for key, value in values.items()
        ],
    )
    _request(cluster, m.AlterClientQuotasRequest(entries=[entry]), "quotas", "entries")


def _request(cluster: Cluster, request: Any, subject: str, results: str | None = None) -> Any:
    def check(response: Any) -> None:
        for result in [response] if results is None else getattr(response, results):
            if result.error_code:
                raise BrokerError(result.error_code, subject, result.error_message)

    return cluster.request_controller(request.api_key, request, check)
