"""A test broker takes Kafka's unsigned OAUTHBEARER tokens as Apache Kafka does, and `serve` takes none."""

import random
import subprocess
import sys
import time
from contextlib import suppress

import confluent_kafka
import jwt
import pytest

from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.client import Credentials
from barnabas.security.unsigned_tokens import UnsignedValidator
from barnabas.testing import KafkaBroker, StartupError
from harness.kafka import ApacheKafka
from harness.ports import reserved_port
from harness.security import jaas, log_in
from harness.wire import Wire

PREFIX = "listener.name.sasl_plaintext."
OPTIONS = {
    "unsecuredLoginStringClaim_sub": "admin",
    "unsecuredValidatorPrincipalClaimName": "name",
    "unsecuredValidatorScopeClaimName": "roles",
    "unsecuredValidatorRequiredScope": "read write",
    "unsecuredValidatorAllowableClockSkewMs": "100000",
}


def settings(**options):
    return {
        f"{PREFIX}sasl.enabled.mechanisms": "OAUTHBEARER",
        f"{PREFIX}oauthbearer.sasl.jaas.config": jaas("OAUTHBEARER", **options),
    }


def token(key=None, algorithm="none", **changes):
    claims = {"name": "bob", "roles": ["read", "write"], "iat": -0.5, "exp": 600.5} | changes
    for name in ("iat", "exp"):
        if isinstance(claims[name], int | float):
            claims[name] += time.time()
    return jwt.encode({name: one for name, one in claims.items() if one is not None}, key, algorithm)


def is_let_in(port, text):
    with Wire(port) as wire, suppress(AuthenticationError):
        return bool(log_in(wire, Credentials("OAUTHBEARER", token=lambda: text)))
    return False


@pytest.fixture(
    scope="module", params=["barnabas", pytest.param("kafka", marks=[pytest.mark.java, pytest.mark.slow])]
)
def port(request, tmp_path_factory):
    if request.param == "barnabas":
        with KafkaBroker(security="SASL_PLAINTEXT", config=settings(**OPTIONS)) as kafka:
            assert "WARNING" not in kafka.log
            yield kafka.brokers[0].port
        return
    with reserved_port() as number:
        kafka = ApacheKafka(tmp_path_factory.mktemp("kafka"), overrides=settings(**OPTIONS))
        listeners = f"PLAINTEXT://{kafka.bootstrap},SASL_PLAINTEXT://127.0.0.1:{number}"
        kafka._overrides |= {
            "listeners": f"{listeners},CONTROLLER://127.0.0.1:{kafka.controller_port}",
            "advertised.listeners": listeners,
            "listener.security.protocol.map": (
                "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
            ),
        }
        with kafka:
            yield number


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("changes", "is_valid"),
    [
        ({}, True),
        ({"iat": None}, True),
        ({"iat": 50}, True),
        ({"iat": 200}, False),
        ({"iat": -60, "exp": -20}, True),
        ({"iat": -300, "exp": -200}, False),
        ({"iat": 20, "exp": 10}, False),
        ({"iat": "now"}, False),
        ({"exp": None}, False),
        ({"exp": "never"}, False),
        ({"name": None, "sub": "bob"}, False),
        ({"name": " "}, False),
        ({"name": 7}, False),
        ({"roles": ["read"]}, False),
        ({"roles": "read write"}, False),
        ({"roles": [" write ", "read", "more"]}, True),
        pytest.param(
            {"key": jwt.PyJWK({"kty": "oct", "k": "k" * 44}), "algorithm": "HS256"}, False, id="signed"
        ),
    ],
    ids=str,
)
def test_an_unsigned_token_is_judged_by_the_login_modules_options(port, changes, is_valid):
    assert is_let_in(port, token(**changes)) == is_valid


def test_librdkafka_logs_in_with_its_own_unsigned_token():
    with KafkaBroker(security="SASL_PLAINTEXT", config=settings(), topics=["orders"]) as kafka:
        config = {
            "bootstrap.servers": kafka.bootstrap_servers,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "enable.sasl.oauthbearer.unsecure.jwt": True,
            "sasl.oauthbearer.config": "principal=bob",
        }
        assert list(confluent_kafka.Producer(config).list_topics(timeout=60).topics) == ["orders"]
        assert "'rdkafka' as User:bob" in kafka.report()


def test_a_broker_with_a_key_set_takes_no_unsigned_token():
    with KafkaBroker(oauth=True, config=settings(unsecuredLoginStringClaim_sub="admin")) as kafka:
        claims = {"sub": "bob", "iss": kafka.oauth.issuer, "aud": kafka.oauth.audience}
        assert not is_let_in(kafka.brokers[0].port, token(**claims))


def test_a_test_broker_without_a_login_module_points_to_the_argument():
    with pytest.raises(StartupError, match="argument oauth"):
        KafkaBroker(security="SASL_PLAINTEXT", config={"sasl.enabled.mechanisms": "OAUTHBEARER"}).start()


@pytest.mark.extended
@pytest.mark.parametrize("flags", [["--data-dir", "data"], ["--ephemeral", "--testing"]])
def test_serve_refuses_them(flags, tmp_path):
    config = settings(unsecuredLoginStringClaim_sub="admin") | {"listeners": "SASL_PLAINTEXT://127.0.0.1:0"}
    overrides = [f"--override={key}={value}" for key, value in config.items()]
    line = [sys.executable, "-m", "barnabas", "serve", *flags, *overrides]
    done = subprocess.run(line, cwd=tmp_path, text=True, capture_output=True, timeout=100, check=False)
    assert "unsigned tokens are not accepted" in done.stderr


def test_a_damaged_token_is_valid_or_refused():
    validator, chance, outcomes = UnsignedValidator(OPTIONS), random.Random(1), set()
    values = [None, True, 1e308, float("nan"), 10**400, "", "\0", [], [{}], {"a": 1}]
    for _ in range(1000):
        claims = {"name": "bob", "roles": ["read", "write"], "iat": 1, "exp": 2**40}
        claims[chance.choice([*claims, "other"])] = chance.choice(values)
        text = list(jwt.encode(claims, None, "none"))
        if chance.random() < 0.5:
            text[chance.randrange(len(text))] = chance.choice("Aa0._-=")
        try:
            outcomes.add(type(validator.validate("".join(text))[1]))
        except AuthenticationError:
            outcomes.add(AuthenticationError)
    assert outcomes == {int, AuthenticationError}
