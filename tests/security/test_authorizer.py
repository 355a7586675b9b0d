"""The index of ACLs by host."""

import random
import sys
from ipaddress import ip_address, ip_network

from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages as m
from barnabas.security.acls import Acl, Pattern, Permission
from barnabas.security.authorizer import Authorizer
from barnabas.security.resources import Operation, Resource
from harness.sim.clock import ManualClock

CLIENTS = ["10.0.0.1", "10.0.1.1", "11.0.0.1", "::1", "fd00::1", "fe80::1%lo", ""]
HOSTS = [*CLIENTS[:5], "*", "10.0.0.9/24", "10.0.0.0/8", "0.0.0.0/0", "::/0", "0:0::01", "fe80::/10", "a/b"]


def add(image, number, host, permission=Permission.ALLOW):
    acl = Acl(Resource.TOPIC, "*", Pattern.LITERAL, "User:u", host, Operation.READ, permission)
    image.security.replay(m.AccessControlEntryRecord(id=number.to_bytes(16), **acl._asdict()), set())


def matches(host, client):
    try:
        return host in ("*", client) or ip_address(client) in ip_network(host, strict=False)
    except ValueError:
        return False


def test_authorization_by_host_and_subnet_matches_a_naive_model_as_acls_are_added_and_removed():
    draw, image = random.Random(1), MetadataImage()
    authorizer, records = Authorizer(image, ManualClock()), image.security
    for _ in range(500):
        number = draw.randrange(6)
        if draw.random() < 0.6:
            add(image, number, draw.choice(HOSTS), draw.choice(list(Permission)))
        else:
            records.replay(m.RemoveAccessControlEntryRecord(id=number.to_bytes(16)), set())
        assert set(records.acl_copies) == set(map(Acl.of, records.acls.values()))
        for client in CLIENTS:
            found = {acl.permission_type for acl in records.acls.values() if matches(acl.host, client)}
            assert authorizer.access("User:u", client).readable["t"] == (found == {Permission.ALLOW})


def test_the_work_of_an_authorization_does_not_grow_with_the_number_of_host_acls():
    def lines(count):
        image, events = MetadataImage(), []
        for number in range(count):
            for kind, host in enumerate(("11.0.{}.{}", "12.{}.{}.0/24", "10.0.{}.{}/8")):
                add(image, 3 * number + kind, host.format(*divmod(number, 256)))

        def trace(*_):
            events.append(None)
            return trace

        before = sys.gettrace()
        sys.settrace(trace)
        try:
            assert Authorizer(image, ManualClock()).access("User:u", "10.0.0.1").readable["t"]
        finally:
            sys.settrace(before)
        return len(events)

    assert lines(1000) <= 2 * lines(1)


def test_stored_acls_for_ipv4_mapped_hosts_apply_to_ipv4_clients():
    image = MetadataImage()
    add(image, 0, "::ffff:10.0.0.0/112")
    add(image, 1, "::ffff:10.0.1.1", Permission.DENY)
    authorizer = Authorizer(image, ManualClock())
    assert [one for one in CLIENTS if authorizer.access("User:u", one).readable["t"]] == ["10.0.0.1"]
