"""With the same security files and credentials, the same users get in as on Apache Kafka."""

import json

import pytest

from tests.security.login_matrix import NO_STARTUP, RECORDING, REJECTED, prepared, record, run_barnabas

RECORDED = json.loads(RECORDING.read_text())

REFUSALS = {
    "placeholder without a value": "no -DNAME=VALUE option",
    "placeholder with an empty value": "no -DNAME=VALUE option",
    "placeholder in a setting": "has a placeholder that was not expanded",
    "repeated section": "a second section",
    "PKCS12 key store, old cipher": "keytool -importkeystore",
    "PKCS12 from OpenSSL": "marks no certificate as trusted",
    "PKCS12 from OpenSSL with names": "marks no certificate as trusted",
    "PKCS12 from OpenSSL, old cipher": "keytool -importkeystore",
    "PKCS12 from OpenSSL with names, old cipher": "keytool -importkeystore",
    "rules RULE:^CN=Alice.*$/$1/,DEFAULT": "$1 names no group",
    "rules RULE:^CN=(Alice).*$/${name}/,DEFAULT": "${name} names no group",
    "rules RULE:^CN=(Alice).*$/$7$8/,DEFAULT": "$8 names no group",
}
"""Setup -> the cause that Barnabas gives for not starting."""

DIFFERENCES = {
    # Kafka reads the UTF-8 of a properties file as ISO 8859-1, which changes the password.
    "UTF-8 in a setting": {"a:pä": "User:a", "a:pÃ¤": REJECTED},
    # RFC 8725 binds a key to the algorithm that it names, and a published symmetric key is no secret.
    "restricted keys": {"another algorithm": REJECTED, "symmetric": REJECTED},
    # Released setups with only one meaning, in which Kafka admits nobody who has proper credentials.
    "setting without a prefix or a file": {"inline:pw": "User:inline"},
    "unquoted value": {"a:1!": "User:a"},
    "no callback handler": {"signed": "User:alice"},
}
"""Setup -> login -> the result on Barnabas."""

WARNINGS = {
    "UTF-8 in a setting": "would misread the non-ASCII text of listener.name.case.plain.sasl.jaas.config",
    "setting without a prefix or a file": "to listener.name.case.plain.sasl.jaas.config",
    "unquoted value": "need double quotes at line 2, column 73 of",
    "no callback handler": "need listener.name.case.oauthbearer.sasl.server.callback.handler.class=",
    "rules ": "every client certificate is rejected",
}
"""Setup -> its warning at startup. No other setup is warned about Apache Kafka."""


@pytest.fixture(scope="module")
def table(tmp_path_factory):
    with prepared(tmp_path_factory.mktemp("logins")) as found:
        yield found


def test_every_login_setup_has_recorded_kafka_results(table):
    assert list(table[1]) == list(RECORDED)


@pytest.mark.parametrize("name", RECORDED)
def test_the_same_logins_succeed_as_on_kafka_except_for_the_listed_differences(table, tmp_path, caplog, name):
    cases, setups = table
    found, expected = run_barnabas(tmp_path, cases, setups[name], caplog), RECORDED[name]
    if name in REFUSALS:
        assert str(found).startswith(NO_STARTUP)
        assert REFUSALS[name] in found
    else:
        if expected == NO_STARTUP:
            expected = dict.fromkeys(setups[name].logins, REJECTED)
        differences = DIFFERENCES.get(name, {})
        assert found == expected | differences
        assert all(expected[login] != result for login, result in differences.items())
        assert WARNINGS[name] in caplog.text if name in WARNINGS else "Apache Kafka" not in caplog.text


@pytest.mark.slow
@pytest.mark.java
@pytest.mark.timeout(900)
def test_the_recorded_login_results_match_a_live_apache_kafka(tmp_path):
    assert record(tmp_path) == RECORDED
