"""Which operations a set of ACLs allows."""

import pytest

from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages as m
from barnabas.security.authorizer import Authorizer
from barnabas.security.resources import Operation, Resource
from harness.security import acl_request
from harness.sim.clock import ManualClock

TOPIC_OPERATIONS = "READ WRITE CREATE DELETE ALTER DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS"


def access(*rules):
    image = MetadataImage()
    for number, acl in enumerate(acl_request(*rules).creations):
        names = "resource_type", "resource_name", "principal", "host", "operation", "permission_type"
        fields = {name: getattr(acl, name) for name in names} | {"pattern_type": acl.resource_pattern_type}
        image.security.replay(m.AccessControlEntryRecord(id=number.to_bytes(16), **fields), set())
    return Authorizer(image, ManualClock()).access("User:u", "127.0.0.1")


@pytest.mark.parametrize(
    ("rules", "allowed"),
    [
        (["u allow read topic t"], "READ DESCRIBE"),
        (["u allow create topic t"], "CREATE"),
        (["u allow alter_configs topic t*"], "DESCRIBE_CONFIGS ALTER_CONFIGS"),
        (["* allow all topic *"], TOPIC_OPERATIONS),
        (["u allow write topic t", "u deny read topic t"], "WRITE DESCRIBE"),
        (["u allow write topic t", "* deny describe topic *"], "WRITE"),
        (["v allow all topic t", "u allow all group t", "u allow all topic t 10.0.0.1"], ""),
    ],
)
def test_acls_allow_their_operations_and_the_implied_ones_unless_denied(rules, allowed):
    found = [
        one for one in TOPIC_OPERATIONS.split() if access(*rules).allows(Operation[one], Resource.TOPIC, "t")
    ]
    assert found == allowed.split()


@pytest.mark.parametrize(("denied", "allowed"), [("a*", False), ("*", False), ("abc*", True), ("a", True)])
def test_write_on_at_least_one_topic_is_allowed_only_if_no_deny_acl_covers_the_allow_acl(denied, allowed):
    client = access("u allow write topic ab*", f"u deny write topic {denied}")
    assert client.allows(Operation.WRITE, Resource.TOPIC, None) == allowed
