"""Each applied broker config gets its edge values, here and on Apache Kafka.

What Kafka refuses is refused, unless it works here and a release accepted it. What is accepted must survive a
short workload and a restart.
"""

import logging
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import harness
from barnabas.config.definitions import LISTENER_PREFIX
from barnabas.config.settings import SettingsError, load_settings
from harness import toolchain
from harness.jvm import java
from harness.kafka import ApacheKafka
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire
from tests.support.edge_values import (
    alter_broker,
    applied_definitions,
    assert_kept,
    compact,
    edge_values,
    init_transactions,
    join_groups,
    produce_and_fetch,
)

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

# Each entry is a regex for NAME=VALUE, which Kafka refuses and we accept.
KEPT_DYNAMIC = [
    r"log\.local\.retention\.ms=(-1|9223372036854775807)",  # checked when a topic is tiered
    r"log\.remote\.copy\.lag\.ms=9223372036854775807",
    r"log\.roll\.jitter\.ms=-\d+",  # no jitter
    r"remote\.log\.manager\.(copier|expiration)\.thread\.pool\.size=[1-9]\d*",  # only the static one is used
    r"(listener\.name\.plaintext\.)?(sasl|ssl)\..*=x,x",  # a repeated element counts once
]
KEPT_STATIC = [
    # A standalone broker has no controller listener and no other brokers.
    r"controller\.(listener\.names|quorum\.bootstrap\.servers)=.*",
    r"(inter\.broker\.listener\.name|security\.inter\.broker\.protocol)=.*",
    r"replica\.(fetch\.wait\.max|lag\.time\.max|socket\.timeout)\.ms=-?\d+",
    # These get a warning, or take effect.
    r"broker\.id=-?\d+",
    r"cordoned\.log\.dirs=x(,x)?",
    r"group\.streams\.(assignors|m(in|ax)\.|num\.|rack\.|task\.|topology\.).*",
    r"group\.streams\.(heartbeat\.interval\.ms=[12]|session\.timeout\.ms=2147483647)",
    r"sasl\.(oauthbearer\.jwt\.validator|server\.callback\.handler)\.class=.*",  # without a SASL listener
    r"connection\.failed\.authentication\.delay\.ms=2147483647",
    r"group\.coordinator\.rebalance\.protocols=(consumer|share|streams)",
    r"group\.share\.(m(in|ax)\.[a-z.]+|partition\.max\.record\.locks|record\.lock\.duration\.ms)=\d+",
    r"group\.share\.(heartbeat\.interval\.ms=[12]|session\.timeout\.ms=2147483647)",
    r"listener\.security\.protocol\.map=",
    r"log\.cleaner\.threads=0",
    r"log\.(flush\.(scheduler\.)?interval|roll\.jitter)\.ms=-\d+",
    r"log\.roll\.ms=(0|-\d+)",  # as with 1, each batch gets a segment
    r"process\.roles=controller",
    r"queued\.max\.request\.bytes=1",
]

STEPS = produce_and_fetch, compact, join_groups, init_transactions
PREVENTED = {
    r"cordoned\.log\.dirs=\*|(message|socket\.request)\.max\.bytes=[012]": (*STEPS, assert_kept),
    r"log\.message\.timestamp\.before\.max\.ms=[01]": (produce_and_fetch, assert_kept),
    r"log\.retention\.(ms=1|bytes=[01])": (produce_and_fetch, assert_kept),
    r"log\.cleaner\.(enable=false|threads=0|io\.max\.bytes\.per\.second=(1e-9|0\.5|1|1\.5))": (compact,),
    r"log\.cleaner\.min\.(cleanable\.ratio=(1|NaN)|compaction\.lag\.ms=\d{19})": (compact,),
    r"log\.cleaner\.backoff\.ms=\d{19}": (compact,),
    r"group\.coordinator\.rebalance\.protocols=.*|offset\.metadata\.max\.bytes=-\d+": (join_groups,),
    r"(offsets|share\.coordinator\.state)\.topic\.replication\.factor=(2|32767)": (join_groups,),
    r"transaction\.state\.log\.replication\.factor=(2|32767)": (init_transactions,),
}
"""Regex for NAME=VALUE -> the steps that the value forbids, by its plain meaning."""

QUICK = [
    "log.cleaner.backoff.ms=10",
    "log.initial.task.delay.ms=0",
    "log.retention.check.interval.ms=10",
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
]


def assert_only_kept(accepted: list[str], kept: list[str]) -> None:
    """Assert that each value that only we accept is listed, and that no entry of the list is outdated."""
    assert [one for one in accepted if not re.fullmatch("|".join(kept), one)] == []
    assert [entry for entry in kept if not any(re.fullmatch(entry, one) for one in accepted)] == []


def dynamic_values() -> Iterator[tuple[str, str, str]]:
    for definition in applied_definitions():
        names = [definition.name] if definition.dynamic else []
        if names and "listener" in definition.flags:
            names.append(f"{LISTENER_PREFIX}plaintext.{definition.name}")
        for name in names:
            for value in edge_values(definition):
                yield from (("1", name, value), ("", name, value))


def starts_with(setting: str) -> bool:
    try:
        load_settings(overrides=[setting])
    except SettingsError:
        return False
    return True


@pytest.mark.java
def test_a_dynamic_value_that_kafka_refuses_is_refused(tmp_path):
    same_default = {"log.cleaner.dedupe.buffer.size": "134217728"}
    with (
        ApacheKafka(tmp_path / "kafka", overrides=same_default) as kafka,
        ThreadedBroker(tmp_path / "ours") as broker,
        Wire(kafka.port) as theirs,
        Wire(broker.port) as ours,
    ):
        accepted = [
            f"{name}={value}"
            for resource, name, value in dynamic_values()
            if alter_broker(theirs, resource, {name: value}, validate_only=True)
            and not alter_broker(ours, resource, {name: value}, validate_only=True)
        ]
    assert_only_kept(accepted, KEPT_DYNAMIC)


@pytest.mark.java
def test_a_static_value_that_kafka_refuses_is_refused(tmp_path):
    kafka = ApacheKafka(tmp_path, overrides={"log.cleaner.dedupe.buffer.size": "134217728"})
    kafka.write_properties()
    settings = [f"{one.name}={value}" for one in applied_definitions() for value in edge_values(one)]
    classes = toolchain.compiled_java(Path(harness.__file__).parent / "java" / "settings")
    refusals = subprocess.run(
        java("StartupCheck", str(kafka.properties_path), classes=classes),
        input="\n".join(settings),
        capture_output=True,
        text=True,
        check=True,
    ).stdout.splitlines()
    accepted = [one for one, refusal in zip(settings, refusals, strict=True) if refusal and starts_with(one)]
    assert_only_kept(accepted, KEPT_STATIC)


def run_workload(wire: Wire, setting: str, *, is_restarted: bool) -> None:
    prevented = {step for regex, steps in PREVENTED.items() if re.fullmatch(regex, setting) for step in steps}
    if not setting.startswith("log.cleaner."):
        prevented.add(compact)  # it starts a process, which takes longer than all the rest
    for step in STEPS:
        if step not in prevented:
            step(wire, f"{step.__name__}-{is_restarted}")
    if assert_kept not in prevented:
        assert_kept(wire, "produce_and_fetch-False")


def survive(directory: Path, name: str, value: str, *, is_dynamic: bool) -> None:
    """Run the workload before and after a restart, unless the value is refused."""
    setting = f"{name}={value}"
    static = QUICK if is_dynamic else [*QUICK, setting]
    for is_restarted in (False, True):
        # One connection, because a limit of 1 is an edge value.
        with ThreadedBroker(directory, *static) as broker, Wire(broker.port) as wire:
            if is_dynamic and not is_restarted and alter_broker(wire, "1", {name: value}):
                return
            run_workload(wire, setting, is_restarted=is_restarted)
        assert broker.clean


@pytest.mark.parametrize("definition", list(applied_definitions()), ids=lambda one: one.name)
def test_an_accepted_value_survives_a_workload_and_a_restart(definition, tmp_path, caplog):
    # Any other text is a path, an address or a role, which has no edges.
    has_edges = definition.type not in ("STRING", "LIST", "CLASS", "PASSWORD") or definition.dynamic
    for number, value in enumerate(edge_values(definition)):
        setting = f"{definition.name}={value}"
        is_kept = re.fullmatch("|".join(KEPT_STATIC), setting) and definition.name != "process.roles"
        try:
            if (has_edges or is_kept) and starts_with(setting):
                survive(tmp_path / f"static-{number}", definition.name, value, is_dynamic=False)
            if definition.dynamic:
                survive(tmp_path / f"dynamic-{number}", definition.name, value, is_dynamic=True)
            assert [one.getMessage() for one in caplog.records if one.levelno >= logging.ERROR] == []
        except Exception as error:
            error.add_note(f"with {setting}")
            raise
