"""What is set to protect either works or stops startup, and what harms nobody starts."""

import itertools

import pytest

from barnabas.config.policy import STANDARD_AUTHORIZER
from barnabas.config.settings import SettingsError
from tests.support.image_settings import MOUNTED, MUTUAL, SASL, load

JAAS = "listener.name.sasl_plaintext.plain.sasl.jaas.config=a.PlainLoginModule required "
PROVIDER = "config.providers=file\nconfig.providers.file.class=FileConfigProvider\n"
FIRST, SECOND = "/etc/kafka/server.properties", "/etc/kafka/kraft/server.properties"


@pytest.mark.parametrize(
    "secret",
    [
        "${env:ADMIN_PASSWORD}",
        "${ADMIN_PASSWORD}",
        "${PASSWORD:-x}",
        "$(PASSWORD)",
        "{{password}}",
        "a${env:B}",
    ],
)
def test_a_placeholder_that_would_log_in_is_refused_and_not_printed(secret):
    for text, variables in (
        (f'{JAAS}user_a="good" user_b="{secret}";', {}),
        (f'{PROVIDER}{JAAS}user_a="${{file:/secrets:a}}" user_b="{secret}";', {}),
        (f"delegation.token.secret.key={secret}", {}),
        ("", {"CLIENT_USERS": "a", "CLIENT_PASSWORDS": secret}),
    ):
        with pytest.raises(SettingsError, match="placeholder that was not expanded") as raised:
            load({MOUNTED: SASL + text, "/secrets": "a=good"}, **variables)
        assert secret not in str(raised.value)


@pytest.mark.parametrize(
    "text",
    [
        f'{SASL}{PROVIDER}{JAAS}user_a="${{file:/secrets:a}}";',
        f'{SASL}{JAAS}password="${{env:UNUSED}}" user_a="p${{a}}s$(W)";',
        f'{JAAS}user_a="${{env:NO_SASL_LISTENER}}";',
    ],
)
def test_a_password_that_resolves_or_lets_nobody_in_starts(text):
    assert load({MOUNTED: text, "/secrets": "a=good"}).listeners


def test_super_users_are_refused_exactly_if_an_authorizer_would_restrict_a_login():
    for listener, authorizer, users, allow in itertools.product(
        ("", SASL, MUTUAL), (None, "", STANDARD_AUTHORIZER), (None, "", "User:admin"), (None, "true", "false")
    ):
        given = {
            "AUTHORIZER_CLASS_NAME": authorizer,
            "SUPER_USERS": users,
            "ALLOW_EVERYONE_IF_NO_ACL_FOUND": allow,
        }
        variables = {name: text for name, text in given.items() if text is not None}
        if listener and not authorizer and allow != "true" and (users or allow):
            with pytest.raises(SettingsError, match="has no effect without an authorizer"):
                load({MOUNTED: listener}, **variables)
        else:
            load({MOUNTED: listener}, **variables)


def test_users_without_a_sasl_listener_are_refused_and_the_advice_gives_them_one():
    users = {"CLIENT_USERS": "a", "CLIENT_PASSWORDS": "hunter2"}
    with pytest.raises(SettingsError, match=r"KAFKA_CLIENT_USERS is set, .* PLAINTEXT:SASL_PLAINTEXT"):
        load(**users)
    settings = load(CFG_LISTENER_SECURITY_PROTOCOL_MAP="PLAINTEXT:SASL_PLAINTEXT", **users)
    assert settings.client_passwords == {"a": "hunter2"}
    assert not load({MOUNTED: MUTUAL}, **users).client_passwords
    assert not load(CLIENT_USERS="", CLIENT_PASSWORDS="").client_passwords


@pytest.mark.parametrize(
    "second",
    [
        SASL,
        "advertised.listeners=SASL_PLAINTEXT://k:9092",
        f"authorizer.class.name={STANDARD_AUTHORIZER}",
        "log.retention.hours=-1",
    ],
)
def test_a_second_file_that_protects_more_is_refused_until_one_is_chosen(second):
    mounted = {FIRST: "listeners=PLAINTEXT://:9092", SECOND: second}
    with pytest.raises(
        SettingsError, match=f"{SECOND} is mounted, but another file is read .* `serve {SECOND}`"
    ):
        load(mounted)
    key = second.partition("=")[0]
    assert load(mounted, files=[SECOND]).source(key).text == SECOND
    assert load(mounted, files=[FIRST]).source("listeners").text == FIRST


@pytest.mark.parametrize(
    "line", ["log.retention.hours=${env:HOURS}", "log.retention.hours=168 # a week", "log.cleanup.policy=x"]
)
def test_a_malformed_value_in_a_second_file_does_not_hide_its_login(line):
    with pytest.raises(SettingsError, match="clients would get in without a login"):
        load({FIRST: "listeners=PLAINTEXT://:9092", SECOND: SASL + line})
    load({FIRST: "listeners=PLAINTEXT://:9092", SECOND: line})


def test_a_second_file_that_would_change_no_protection_is_left_out():
    load(
        {
            FIRST: f"{SASL}log.retention.hours=24",
            SECOND: "listeners=PLAINTEXT://:9092\nlog.retention.hours=168",
        }
    )
    load({FIRST: "", SECOND: SASL}, LISTENERS="PLAINTEXT://:9092")


def test_a_mistaken_compact_stops_startup_only_where_records_expire(caplog):
    assert load(LOG_RETENTION_MS="-1", CLEANUP_POLICY="compact").strings("log.cleanup.policy") == ["delete"]
    assert "set it on a topic" in caplog.text
    with pytest.raises(SettingsError, match=r"With log\.cleanup\.policy, compaction would remove all but"):
        load(CLEANUP_POLICY="compact")


@pytest.mark.parametrize("name", ["authorizer.AclAuthorizer", "auth.SimpleAclAuthorizer"])
def test_zookeepers_authorizer_is_replaced_unless_only_its_acls_restricted_the_users(name):
    old, allow = (
        {"AUTHORIZER_CLASS_NAME": f"kafka.security.{name}"},
        {"ALLOW_EVERYONE_IF_NO_ACL_FOUND": "true"},
    )
    for settings in (load(**old, **allow), load({MOUNTED: SASL}, **old)):
        assert settings.text("authorizer.class.name") == STANDARD_AUTHORIZER
    with pytest.raises(SettingsError, match="the ACLs in ZooKeeper are not read"):
        load({MOUNTED: SASL}, **old, **allow)
