"""Finds out whom the deletion of a SCRAM user would lock out."""

from collections.abc import Collection, Iterator

from barnabas.client import configs, security
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from barnabas.metadata.image import ConfigResourceType
from barnabas.security.key_users import BROKER_USERS_KEY, SUPER_USERS_KEY, decode_names
from barnabas.security.sasl.client import Credentials
from barnabas.security.sasl.scram import SCRAM


def lockouts(cluster: Cluster, user: str) -> list[str]:
    """Return a sentence for each way in which deleting a user locks someone out, or may do so."""
    try:
        scram_users = security.list_users(cluster).keys()
        if user not in scram_users:
            return []
        super_users, broker_users = _key_users(cluster)
    except ClientError as error:
        return [f"it may be the brokers' login or the last super user, which cannot be checked ({error})"]
    return list(lockouts_of(user, cluster.credentials, scram_users, super_users, broker_users))


def lockouts_of(
    user: str,
    own: Credentials | None,
    scram_users: Collection[str],
    super_users: Collection[str],
    broker_users: Collection[str],
) -> Iterator[str]:
    """Yield the sentences of `lockouts`. Another super user counts only if it is known to have a login."""
    if own is not None and own.is_delegation_token:
        yield "this command logs in with a delegation token, which may be this user's"
    elif own is not None and own.mechanism in SCRAM and own.user == user:
        yield "this command logs in as this user"
    if user in broker_users:
        yield "the brokers log in to each other as this user, so replication would stop"
    remaining = set(scram_users) - {user, *broker_users}
    if own is None or own.mechanism not in SCRAM:
        remaining.add(own.user if own else "ANONYMOUS")
    if f"User:{user}" in super_users and not any(f"User:{name}" in super_users for name in remaining):
        yield "no other super user is known to have a login"


def _key_users(cluster: Cluster) -> tuple[list[str], set[str]]:
    """Return the super users of all live brokers, and the users as whom they log in. Raises ClientError."""
    super_users: list[str] = []
    broker_users: set[str] = set()
    for node_id in cluster.broker_ids():
        resource = configs.Resource(kind=ConfigResourceType.BROKER, name=str(node_id))
        described = configs.describe(cluster, resource, keys=(SUPER_USERS_KEY, BROKER_USERS_KEY))
        names = {one.name: decode_names(one.value or "") for one in described}
        if names.keys() != {SUPER_USERS_KEY, BROKER_USERS_KEY}:
            raise ClientError(f"broker {node_id} does not name them")
        super_users += names[SUPER_USERS_KEY]
        broker_users.update(names[BROKER_USERS_KEY])
    return super_users, broker_users
