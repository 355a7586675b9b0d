"""Creates delegation tokens, and logs in with them."""

from base64 import b64encode
from contextlib import ExitStack

from barnabas.protocol import messages as m
from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.client import Credentials
from harness.security import log_in, sasl_listener
from harness.waiting import retry, wait_until
from harness.wire import Wire

KEY = {"delegation.token.secret.key": "the secret key"}
USERS = sasl_listener("SASL_PLAINTEXT", "alice", "bob", "carol", "dave")


class Broker(ExitStack):
    def __init__(self, admin_port, port):
        super().__init__()
        self.admin, self.port = self.enter_context(Wire(admin_port)), port

    def connect(self, who):
        return log_in(self.enter_context(Wire(self.port)), who)

    def holder(self, token, mechanism="SCRAM-SHA-256"):
        return retry(lambda: self.connect(credentials(token, mechanism)), AuthenticationError)


def credentials(token, mechanism="SCRAM-SHA-256", **changed):
    fields = {"password": b64encode(token.hmac).decode(), "is_delegation_token": True} | changed
    return Credentials(mechanism, token.token_id, **fields)


def create(wire, *renewers, owner=None, lifetime_ms=-1, version=3):
    request = m.CreateDelegationTokenRequest(max_lifetime_ms=lifetime_ms)
    if owner:
        request.owner_principal_type, request.owner_principal_name = owner.split(":")
    for kind, name in (one.split(":") for one in renewers):
        entry = m.CreateDelegationTokenRequestCreatableRenewers(principal_type=kind, principal_name=name)
        request.renewers.append(entry)
    token = wire.ask(request, version)
    if not token.error_code:  # Kafka's nodes learn of a token after the response
        wait_until(lambda: token.token_id in described(wire), "the new token")
    return token


def described(wire, *owners):
    make = m.DescribeDelegationTokenRequestDescribeDelegationTokenOwner
    wanted = [make(principal_type="User", principal_name=name) for name in owners] or None
    response = wire.ask(m.DescribeDelegationTokenRequest(owners=wanted), 3)
    assert response.error_code == 0
    return {one.token_id: one for one in response.tokens}
