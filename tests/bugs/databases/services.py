"""The services with a database or HTTP calls, and the public report behind each bug.

The collection measures exploration, so never change a service or its test to make a bug show.
"""

import functools
import json
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

from harness import toolchain
from harness.bug_collection import java
from harness.postgres import create_database
from tests.bugs.programs import Exploration
from tests.support.user_commands import run_pytest

FOLDER = Path(__file__).parent


@dataclass(frozen=True)
class Bug:
    """A service with a bug. `report` is a path on github.com, and the twin has the same program and test."""

    report: str
    twin: str


BUGS = {
    "credits_again": Bug("KanishJebaMathewM/Truxify/pull/5807", "inbox"),
    "thread_dies": Bug("openmessaging/benchmark/issues/132", "exits"),
    "follows_ids": Bug("confluentinc/kafka-connect-jdbc/issues/482", "outbox"),
    "dies_on_empty": Bug("Graylog2/graylog2-server/issues/1584", "upsert"),
    "resends_too_large": Bug("elastic/beats/pull/2737", "skips_too_large"),
    "fires_and_forgets": Bug("SDU-eScience/UCloud/issues/482", "outbox"),
    "no_timeout": Bug("PostHog/posthog/pull/53544", "times_out"),
    "commits_whole_poll": Bug("linkedin/kafka-monitor/issues/303", "exits"),
    "auto_commits": Bug("faust-streaming/faust/issues/447", "pool"),
    "no_inbox": Bug("rajadilipkolli/spring-boot-microservices-series-v2/issues/1512", "patient_inbox"),
    "ends_at_kafka_error": Bug("LibertyAces/BitSwanPump/issues/121", "health_check"),
    "container_stops": Bug("linkedin/brooklin/pull/439", "patient_inbox"),
    "polls_too_much": Bug("LibertyAces/BitSwanPump/issues/31", "slow"),
    "reads_on": Bug("dotnetcore/CAP/issues/78", "retries"),
    "clears_buffer": Bug("mre/kafka-influxdb/issues/57", "keeps_buffer"),
    "retries_in_memory": Bug("JasperFx/wolverine/issues/1708", "retry_topic"),
}
"""In the order in which the searches returned their reports."""

TWINS = {
    "inbox": ("sinks.py", "test_credits"),
    "exits": ("sinks.py", "test_stores"),
    "upsert": ("sinks.py", "test_stores"),
    "pool": ("sinks.py", "test_stores"),
    "health_check": ("sinks.py", "test_stores"),
    "slow": ("sinks.py", "test_stores"),
    "retry_topic": ("sinks.py", "test_stores"),
    "times_out": ("forwarders.py", "test_forwards"),
    "keeps_buffer": ("forwarders.py", "test_forwards"),
    "outbox": ("relays.py", "test_publishes"),
    "retries": ("go", "test_stores"),
    "skips_too_large": ("go", "test_publishes"),
    "patient_inbox": ("spring", "test_credits"),
}
"""A correct service -> its program, and its test in ordinary.py."""

SERVICES = {name: TWINS[bug.twin] for name, bug in BUGS.items()} | TWINS

ACCEPTED = {
    "retry_topic": ["extra,topic=payments-retry"],
    "retries": ["unjudged,kind=take_partitions,target=accounts,fault=take_partitions"],
    "times_out": ["repeated,table=POST /payments", "replayed,table=POST /payments,kind=traffic"],
    "keeps_buffer": ["repeated,table=POST /payments"],
    "outbox": ["repeated,topic=payments"],
    "skips_too_large": ["repeated,topic=payments"],
}
"""A twin -> the acceptances with which it passes strict mode, if it needs any."""


def spring_classpath():
    jars = toolchain._jars("spring-jdbc-jars", FOLDER / "spring/pom.xml")
    return ":".join(map(str, sorted(jars.glob("*.jar"))))


@functools.cache
def command(program):
    if program == "go":
        return [str(toolchain.built_go(FOLDER / "go"))]
    if program == "spring":
        return java(FOLDER / "spring", spring_classpath, "SpringWallets")
    return [sys.executable, str(FOLDER / "python" / program)]


def run_test(name, directory, server_url, *options, test=None, **variables):
    """Run a service's ordinary test, or a `test` of triggers.py, with options of pytest in a new database."""
    program, ordinary_test = SERVICES[name]
    shutil.copy(FOLDER / "triggers.py", directory)
    shutil.copy(FOLDER / "ordinary.py", directory / "test_payments.py")
    done = run_pytest(
        directory,
        f"triggers.py::{test}" if test else f"test_payments.py::{ordinary_test}",
        "-v",
        *options,
        SERVICE_COMMAND=json.dumps([*command(program), name]),
        TEST_DATABASE_URL=create_database(server_url),
        **variables,
    )
    return Exploration(done.returncode, done.stdout)
