"""JAAS, mapping rules, key sets and SASL messages: known values, and fuzzing."""

import random
from base64 import b64decode
from contextlib import suppress

import pytest

from barnabas.base.clock import SystemClock
from barnabas.security.errors import AuthenticationError, SecurityConfigError
from barnabas.security.jaas import parse_jaas, parse_jaas_file
from barnabas.security.principal_rules import PrincipalRules
from barnabas.security.sasl.oauthbearer import OAuthBearerServer
from barnabas.security.sasl.plain import PlainServer, digest
from barnabas.security.sasl.scram import SCRAM, ScramServer, scram_client
from barnabas.security.tokens import KeySet, TokenValidator, parse_keys
from barnabas.system.worker import run_inline
from harness.security import IdentityProvider

# The example of RFC 7677, section 3
SHA_256, SALT = SCRAM["SCRAM-SHA-256"], "W22ZaJ0SNY7soEsUEjb6gQ=="
CLIENT_NONCE, SERVER_NONCE = "rOprNGfwEbeRWgbNEkqO", "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
FIRST = f"n,,n=user,r={CLIENT_NONCE}"
CHALLENGE = f"r={CLIENT_NONCE}{SERVER_NONCE},s={SALT},i=4096"
PROOF = f"c=biws,r={CLIENT_NONCE}{SERVER_NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
SIGNATURE = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
SALTED = SHA_256.salted("pencil", b64decode(SALT), 4096)
USERS = {"user": SHA_256.record("user", SALTED, b64decode(SALT), 4096)}


def scram_server(*received):
    server = ScramServer(SHA_256, USERS.get, SERVER_NONCE, b"secret", None)
    return [server.evaluate(message) for message in received], server.user


def client_sends(challenge, signature):
    client = scram_client(SHA_256, "user", "pencil", CLIENT_NONCE)
    first, _, final = next(client), client.send(challenge.encode()), client.send(SALTED)
    with suppress(StopIteration):
        client.send(signature.encode())
    return first.decode(), final.decode()


def test_the_scram_client_and_server_reproduce_the_example_of_rfc_7677():
    assert scram_server(FIRST, PROOF) == ([CHALLENGE, SIGNATURE], "user")
    assert client_sends(CHALLENGE, SIGNATURE) == (FIRST, PROOF)


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("a.B required;", {}),
        ("a.B REQUIRED k=v user_a-b.c = 'x y' ;", {"k": "v", "user_a-b.c": "x y"}),
        (r'a.B optional k="\"\\;=//\t\101" "a b"="";', {"k": '"\\;=//\tA', "a b": ""}),
        ('/* c */ a.B required // c\n k="pässword"; // c', {"k": "pässword"}),
    ],
)
def test_jaas_options_are_parsed_with_quotes_escapes_and_comments(text, options):
    assert parse_jaas(text).options == options


@pytest.mark.parametrize(
    "text",
    ["", "a.B;", "a.B hush;", "a.B required hush;", 'a.B required k="hush;', "a.B required; hush required;"],
)
def test_a_jaas_syntax_error_gives_its_position_without_quoting_the_text(text):
    with pytest.raises(SecurityConfigError, match="line 1, column") as raised:
        parse_jaas(text)
    assert "hush" not in str(raised.value)


@pytest.mark.parametrize(
    ("rules", "user"),
    [
        ("DEFAULT", "CN=Al,OU=a/b"),
        ("RULE:^CN=(.*?),OU=(.*)$/$1@$2/U", "AL@A/B"),
        (r"RULE:^CN=x$/x/, RULE:^CN=(?<n>\w+),OU=a\/b$/${n}\$$10$7/L ,DEFAULT", "al$al0$7"),
        ("RULE:CN=Al/x/", None),
    ],
)
def test_principal_mapping_rules_turn_a_distinguished_name_into_a_user(rules, user):
    assert PrincipalRules(rules).user("CN=Al,OU=a/b") == user


def test_jwks_downloads_back_off_and_a_failed_one_keeps_the_previous_keys(tmp_path):
    provider, timers = IdentityProvider(tmp_path), []
    keys = KeySet(provider.path.read_bytes, run_inline, lambda *timer: timers.append(timer), (100, 400))
    keys.refresh(lambda: provider.path.write_text("<html>"))
    for _ in range(3):
        for _ in range(50):
            keys.refresh(lambda: None)
        timers[-1][1]()
    assert [delay_ms for delay_ms, _ in timers] == [100, 200, 400, 400]
    assert list(keys.keys) == ["k"]


@pytest.fixture
def accepted(slow):
    """A function that mutates a valid text and returns the mutants that `parse` accepts.

    Any exception other than `error` fails the test.
    """

    def fuzz(parse, valid, error=AuthenticationError):
        parse(valid)
        rng, found = random.Random(1), set()
        for _ in range(100_000 if slow else 2000):
            text = valid
            for _ in range(rng.randint(1, 3)):
                start = rng.randrange(len(text) + 1)
                inserted = rng.choice(
                    ["", text[rng.randrange(start + 1) : start], *"\0\1\n ,=;\"'\\/*{}[]($.9aé"]
                )
                text = text[:start] + inserted + text[start + rng.choice([0, 1, 1, 5, 999]) :]
            with suppress(error):
                if parse(text):
                    found.add(text)
        return found

    return fuzz


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::FutureWarning")
def test_fuzzed_jaas_mapping_rules_and_key_sets_parse_or_raise_their_declared_error(accepted, tmp_path):
    module = "a.B required /* c */ k=\"v\\7\" l='w' m=x;"
    assert accepted(parse_jaas, module, SecurityConfigError)
    assert accepted(
        lambda text: parse_jaas_file(text, "f", {}), f"A {{ {module} }};\nB {{}};", SecurityConfigError
    )
    assert accepted(
        lambda text: PrincipalRules(text).user("CN=a"),
        "RULE:^CN=(?<n>.*)$/$1${n}/L,DEFAULT",
        SecurityConfigError,
    )
    assert accepted(
        lambda text: parse_keys(text.encode()), IdentityProvider(tmp_path).path.read_text(), OSError
    )


@pytest.mark.extended
def test_a_fuzzed_sasl_message_is_accepted_only_if_its_credentials_are_intact(accepted, tmp_path):
    def user_after(server, message):
        server.prepare(message, lambda: None)
        server.evaluate(message)
        return server.user

    provider = IdentityProvider(tmp_path)
    keys, token = (
        KeySet(provider.path.read_bytes, run_inline, lambda *_: None, (1, 1)),
        provider.token("user"),
    )
    validator = TokenValidator(key_set=keys, issuer=None, audiences=())
    for parse, valid, essential in (
        (lambda text: user_after(PlainServer({"user": digest("pw")}), text), "user\0user\0pw", "\0user\0pw"),
        (
            lambda text: user_after(OAuthBearerServer(validator, SystemClock()), text),
            f"n,a=user,\1auth=Bearer {token}\1x=y\1\1",
            token[:-1],
        ),
        (lambda text: scram_server(text, PROOF), FIRST, FIRST),
        (lambda text: scram_server(FIRST, text), PROOF, PROOF[:-2]),
        (lambda text: client_sends(text, SIGNATURE), CHALLENGE, CHALLENGE),
        (lambda text: client_sends(CHALLENGE, text), SIGNATURE, SIGNATURE),
    ):
        assert parse(valid)
        assert [text for text in accepted(parse, valid) if essential not in text] == []
