"""No accident makes a startup weaker than the last run, and no harmless change is refused."""

import math
import random

import pytest

from barnabas.config.environment import key_to_variable
from barnabas.config.last_settings import RunSettings, decode_run
from barnabas.config.policy import STANDARD_AUTHORIZER
from barnabas.config.protections import static_configs
from barnabas.config.settings import SettingsError, load_settings

SASL, OPEN = "SASL_PLAINTEXT://:9092", "PLAINTEXT://:9092"
CHOICES = {
    "log.retention.ms": ["-1", "3600000", "2592000000"],
    "log.retention.hours": ["-1", "1", "168", "720"],
    "log.retention.bytes": ["-1", "1000000"],
    "log.cleanup.policy": ["delete", "compact", "compact,delete"],
    "offsets.retention.minutes": ["60", "10080", "100000"],
    "authorizer.class.name": ["", STANDARD_AUTHORIZER],
    "listeners": [SASL, OPEN],
    "listener.security.protocol.map": ["PLAINTEXT:PLAINTEXT", "PLAINTEXT:SASL_PLAINTEXT"],
}


def run_of(file, variables=None):
    text = "".join(f"{key}={value}\n" for key, value in file.items())
    environ = {key_to_variable(key): value for key, value in (variables or {}).items()}
    return RunSettings.of(load_settings(files=["file"], environ=environ, read_text=lambda _: text))


def lost(last, now, topics=({},)):
    stored = decode_run(last if isinstance(last, bytes) else last.encode(), now)
    return {protection.name for protection in stored.lost_by(now, static_configs({}), topics)}


def outcome(settings):
    """Model what the settings do, as (protection, a number that is higher if it protects more)."""
    policy = settings.get("log.cleanup.policy", "delete")
    hours = int(settings.get("log.retention.hours", 168))
    limits = (
        int(settings.get("log.retention.ms", hours * 3_600_000)),
        int(settings.get("log.retention.bytes", -1)),
    )
    return [
        *(("retention", limit if limit >= 0 and "delete" in policy else math.inf) for limit in limits),
        ("compaction", "compact" not in policy),
        ("offsets", int(settings.get("offsets.retention.minutes", 10080))),
        ("authorizer", bool(settings.get("authorizer.class.name"))),
        (
            "login",
            settings.get("listeners") == SASL or "SASL" in settings.get("listener.security.protocol.map", ""),
        ),
    ]


@pytest.mark.parametrize("seed", range(4))
def test_an_accident_is_refused_exactly_if_it_protects_less(seed):
    rng, refused = random.Random(seed), 0
    for _ in range(100):
        file, variables = (
            {key: rng.choice(texts) for key, texts in CHOICES.items() if rng.random() < 0.5} for _ in range(2)
        )
        file_now = file if rng.random() < 0.7 else {}
        variables_now = {key: text for key, text in variables.items() if rng.random() < 0.7}
        for key in ("authorizer.class.name", "log.cleanup.policy", "listener.security.protocol.map"):
            if key in variables_now and rng.random() < 0.3:
                variables_now[key] = ""
        changes = zip(outcome(file | variables), outcome(file_now | variables_now), strict=True)
        weaker = {name for (name, before), (_, after) in changes if after < before}
        assert lost(run_of(file, variables), run_of(file_now, variables_now)) == weaker
        refused += bool(weaker)
    assert 20 < refused < 90


@pytest.mark.parametrize("seed", range(2))
def test_a_new_value_passes(seed):
    rng = random.Random(seed)
    for _ in range(100):
        file = {key: rng.choice(texts) for key, texts in CHOICES.items() if rng.random() < 0.5}
        key = rng.choice(list(CHOICES))
        text = rng.choice([text for text in CHOICES[key] if text])
        assert not lost(run_of(file), run_of(file, {key: text}))


def test_a_new_value_excuses_only_what_it_causes():
    mapped = {"listeners": OPEN, "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT"}
    assert lost(run_of(mapped), run_of({"listeners": "PLAINTEXT://new-host:9092"})) == {"login"}
    forever = run_of({"log.retention.ms": "-1"})
    assert lost(forever, run_of({"log.retention.bytes": "1000000"})) == {"retention"}


def test_listeners_that_follow_from_an_overridden_line_are_not_new():
    def image_run(**variables):
        def read_text(path):
            if path != "/etc/kafka/server.properties":
                raise FileNotFoundError
            return "advertised.listeners=PLAINTEXT://k:9092"

        return RunSettings.of(load_settings(environ={"BARNABAS_IMAGE": "1"} | variables, read_text=read_text))

    last = image_run(KAFKA_ADVERTISED_LISTENERS="SASL_PLAINTEXT://k:9092")
    assert lost(last, image_run()) == {"login"}
    assert not lost(last, image_run(KAFKA_ADVERTISED_LISTENERS="PLAINTEXT://other:9092"))


@pytest.mark.parametrize(
    ("before", "uncovered", "is_refused"),
    [
        ("SASL_PLAINTEXT://:1,SASL_SSL://:2", "SASL_SSL://:2", False),
        ("SASL_PLAINTEXT://:1,PLAINTEXT://:2", "PLAINTEXT://:2", False),
        ("SASL_PLAINTEXT://:1,PLAINTEXT://:2", "PLAINTEXT://:1", True),
        ("SASL_PLAINTEXT://:1,PLAINTEXT://localhost:2", "PLAINTEXT://:2", True),
        ("SASL_PLAINTEXT://:1", "SASL_PLAINTEXT://:1,PLAINTEXT://:2", True),
    ],
)
def test_a_login_is_lost_only_if_someone_new_gets_in(before, uncovered, is_refused):
    file = {"listeners": uncovered}
    assert bool(lost(run_of(file, {"listeners": before}), run_of(file))) == is_refused


def test_a_topics_own_configs_decide_what_a_change_does():
    compacting = {"log.cleanup.policy": "compact"}
    last, now = run_of(compacting | {"log.retention.ms": "-1"}), run_of(compacting)
    assert not lost(last, now)
    assert lost(last, now, [{}, {"cleanup.policy": "delete"}]) == {"retention"}


def test_acls_that_begin_to_allow_everyone_are_weaker():
    file = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    assert lost(run_of(file, {"allow.everyone.if.no.acl.found": "false"}), run_of(file)) == {"authorizer"}


def test_a_providers_value_is_new_when_it_changes():
    def provided(hours):
        overrides = [
            "config.providers=env",
            "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
            "log.retention.hours=${env:HOURS}",
        ]
        return RunSettings.of(load_settings(environ={"HOURS": hours}, overrides=overrides))

    assert not lost(provided("720"), provided("24"))
    with pytest.raises(SettingsError):
        provided("")


SECURED = {"authorizer.class.name": STANDARD_AUTHORIZER, "listeners": SASL, "log.retention.hours": "-1"}
OF_0_15 = "".join(f"{key}={text}\n" for key, text in SECURED.items()).encode()


def flips(content):
    for bit in range(8 * len(content)):
        changed = bytearray(content)
        changed[bit // 8] ^= 1 << bit % 8
        yield bytes(changed)


def test_every_flipped_bit_zeroed_or_cut_file_is_corrupt():
    content, now = run_of(SECURED).encode(), run_of({})
    cut = (content[:size] for size in range(1, len(content)))
    assert not any(decode_run(one, now) for one in (*flips(content), *cut, bytes(len(content))))


def test_no_flipped_bit_takes_a_protection_out_of_a_file_of_0_15():
    now = run_of({})
    for content in (OF_0_15, *flips(OF_0_15)):
        assert decode_run(content, now) is None or lost(content, now) == {"retention", "authorizer", "login"}


def test_a_file_of_0_15_refuses_nothing_that_it_does_not_list():
    unlisted = {"offsets.retention.minutes": "60", "allow.everyone.if.no.acl.found": "true"}
    assert not lost(OF_0_15, run_of(SECURED | unlisted))
    assert not lost(b"", run_of({"log.retention.hours": "1", "log.cleanup.policy": "compact"}))


def test_after_0_15_only_a_key_that_was_not_set_is_known_to_be_new():
    assert not lost(OF_0_15, run_of(SECURED, {"log.retention.ms": "1000"}))
    assert lost(OF_0_15, run_of(SECURED | {"listeners": OPEN})) == {"login"}
