"""The SCRAM users of KAFKA_CLIENT_USERS follow the variables, and an administrator's users do not."""

import random

import pytest

from barnabas.base.entropy import SystemEntropy
from barnabas.metadata.security_records import SecurityRecords
from barnabas.protocol import messages as m
from barnabas.security.sasl.scram import SALT_BYTES, SCRAM
from barnabas.server import client_users

SHA_256, SHA_512 = SCRAM.values()
USERS, PASSWORDS = ("ann", "bob", "eve"), ("one", "two")


@pytest.fixture
def stored(monkeypatch):
    monkeypatch.setattr(client_users, "ITERATIONS_MIN", 1)
    return SecurityRecords()


def start(stored, **passwords):
    changes = list(client_users.client_user_changes(stored, passwords, "cluster", SystemEntropy()))
    for change in changes:
        stored.replay(change, set())
    return changes


def set_password(stored, user, password, mechanisms=(SHA_256, SHA_512)):
    for scram in mechanisms:
        salt = SystemEntropy().random_bytes(SALT_BYTES)
        stored.replay(scram.record(user, scram.salted(password, salt, 1), salt, 1), set())


def accepted(stored, user, scram):
    credential = stored.scram_credentials.get((scram.number, user))
    return next(
        (one for one in (*PASSWORDS, "admin's") if credential and scram.accepts(credential, one)), None
    )


@pytest.mark.parametrize("seed", range(20))
def test_after_each_startup_a_user_has_the_administrators_password_or_else_the_variables(stored, seed):
    choose, of_administrator = random.Random(seed), set()
    for _ in range(12):
        if choose.random() < 0.2:
            of_administrator.add(user := choose.choice(USERS))
            set_password(stored, user, "admin's")
        passwords = {user: choose.choice(PASSWORDS) for user in USERS if choose.random() < 0.6}
        start(stored, **passwords)
        for user in USERS:
            expected = "admin's" if user in of_administrator else passwords.get(user)
            assert accepted(stored, user, SHA_256) == accepted(stored, user, SHA_512) == expected
        assert start(stored, **passwords) == []


def test_a_removed_user_loses_its_tokens_and_a_new_password_ends_none(stored):
    start(stored, ann="one", bob="one")
    for user in "ann", "bob":
        stored.replay(m.DelegationTokenRecord(owner=f"User:{user}", token_id=user), set())
    start(stored, ann="two")
    assert list(stored.delegation_tokens) == ["ann"]


def test_a_user_of_an_earlier_release_follows_the_variables_once_its_password_matches(stored, caplog):
    for user in USERS:
        set_password(stored, user, "one")
    start(stored, ann="one", bob="two")
    assert "user bob keeps a SCRAM password" in caplog.text
    start(stored)
    assert [accepted(stored, user, SHA_512) for user in USERS] == [None, "one", "one"]


def test_a_mechanism_that_an_administrator_has_set_stays_while_the_other_follows(stored):
    start(stored, ann="one")
    set_password(stored, "ann", "admin's", [SHA_512])
    start(stored, ann="two")
    assert (accepted(stored, "ann", SHA_256), accepted(stored, "ann", SHA_512)) == ("two", "admin's")
    start(stored)
    assert (accepted(stored, "ann", SHA_256), accepted(stored, "ann", SHA_512)) == (None, "admin's")
