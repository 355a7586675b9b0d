"""A startup that protects less than the last run stops before it deletes or serves."""

import errno
import os
import shlex
import sys
import time
from contextlib import nullcontext
from unittest.mock import patch

import pytest

from barnabas.base.broker_files import CLOCK, PROTECTIONS_FILE
from barnabas.cli.serve import settings_of
from barnabas.cli.serve_options import parse_serve_options
from barnabas.config.settings import SettingsError, load_settings
from barnabas.protocol import messages as m
from barnabas.server.broker import Broker, StartError
from harness.batches import build_batch
from harness.certificates import Certificates
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire
from tests.support.edge_values import alter_broker
from tests.support.user_commands import run as run_program

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
ANONYMOUS = "super.users=User:ANONYMOUS"
SCRAM = "sasl.enabled.mechanisms=SCRAM-SHA-256"
SASL = f"listeners=SASL_PLAINTEXT://127.0.0.1:0\n{SCRAM}"
MAPPED = f"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT\n{SCRAM}"
OPEN = "listeners=PLAINTEXT://127.0.0.1:0"
DROP = "unsafe.drop.protections="
FOR_EVER = "log.retention.hours=-1"


def run(directory, properties="", options="--listen 127.0.0.1:0"):
    """Start and stop a broker as `barnabas serve` does."""
    file = directory / "server.properties"
    file.write_text(properties)
    arguments = ["--config", str(file), "--data-dir", str(directory / "data"), *shlex.split(options)]
    broker = Broker(settings_of(parse_serve_options(arguments), None))
    broker.start()
    broker.stop()
    assert broker.run()


def refusal(directory, *arguments):
    with pytest.raises(StartError) as raised:
        run(directory, *arguments)
    return str(raised.value)


@pytest.mark.quick(cases=5)
@pytest.mark.parametrize(
    ("properties", "named"),
    [
        ("log.retention.hours=-1", "log.retention.hours=-1"),
        (SASL, "listeners"),
        (AUTHORIZER, AUTHORIZER),
        ("log.cleanup.policy=compact", "log.cleanup.policy=compact"),
        (MAPPED, "listener.security.protocol.map"),
        ("log.retention.minutes=20000", "log.retention.minutes=20000"),
        ("log.cleanup.policy=", "log.cleanup.policy="),
        ("offsets.retention.minutes=100000", "offsets.retention.minutes=100000"),
        ("log.cleaner.min.compaction.lag.ms=1000", "log.cleaner.min.compaction.lag.ms=1000"),
        (f"{OPEN}\n{MAPPED}", "listener.security.protocol.map"),
        (f"{SASL}\n{AUTHORIZER}\nlog.retention.ms=-1", f"log.retention.ms=-1, {AUTHORIZER}, listeners"),
    ],
)
def test_startup_stops_without_a_protection_and_its_advice_works_once_for_all(tmp_path, properties, named):
    run(tmp_path, properties)
    before = {path: path.read_bytes() for path in (tmp_path / "data").rglob("*") if path.is_file()}
    for _ in range(2):
        text = refusal(tmp_path)
        assert f"last ran with {named}, which" in text
    assert {path: path.read_bytes() for path in before} == before
    run(tmp_path, properties)
    run(tmp_path, "", "--listen 127.0.0.1:0 " + text.partition("start once with: ")[2])
    run(tmp_path)


@pytest.mark.quick(cases=4)
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("log.retention.ms=-1", "log.retention.hours=24"),
        ("log.retention.hours=24", ""),
        (SASL, OPEN),
        (f"{OPEN}\n{MAPPED}", SASL),
        ("log.retention.hours=168\nlog.cleanup.policy=compact,delete", ""),
        ("log.retention.hours=-1\nlog.retention.ms=1000", ""),
        ("log.retention.ms=-1\nlog.cleanup.policy=compact", "log.retention.ms=-1"),
        ("", f"{SASL}\n{AUTHORIZER}"),
    ],
)
def test_a_new_value_or_the_loss_of_no_protection_passes(tmp_path, before, after):
    run(tmp_path, before)
    run(tmp_path, after)


def test_client_certificates_count_as_a_login(tmp_path):
    made = Certificates(tmp_path)
    tls = "\n".join(f"{key}={value}" for key, value in made.broker_overrides().items())
    tls += "\nlisteners=SSL://127.0.0.1:0"
    run(tmp_path, f"{tls}\nssl.client.auth=required")
    assert "last ran with ssl.client.auth=required" in refusal(tmp_path, tls)
    run(tmp_path, SASL)


def test_a_retention_that_moved_to_a_dynamic_config_passes(tmp_path):
    with ThreadedBroker(tmp_path, "log.retention.hours=-1") as broker, Wire(broker.port) as wire:
        assert not alter_broker(wire, "", {"log.retention.ms": "-1"})
    ThreadedBroker(tmp_path).stop()


@pytest.mark.parametrize("is_empty", [False, True])
def test_the_acls_of_a_directory_without_the_file_count_as_an_authorizer(tmp_path, is_empty):
    acl = m.CreateAclsRequestAclCreation(
        resource_type=2, resource_name="t", resource_pattern_type=3, principal="User:a", host="*",
        operation=3, permission_type=3,
    )  # fmt: skip
    with ThreadedBroker(tmp_path, AUTHORIZER, ANONYMOUS) as broker:
        assert not broker.ask(m.CreateAclsRequest(creations=[acl]), 2).results[0].error_code
    (tmp_path / PROTECTIONS_FILE).unlink()
    if is_empty:
        (tmp_path / PROTECTIONS_FILE).touch()
    with pytest.raises(StartError, match=r"has ACLs, but .* --drop-protection authorizer$"):
        ThreadedBroker(tmp_path, "authorizer.class.name=")
    ThreadedBroker(tmp_path, f"{DROP}authorizer").stop()
    ThreadedBroker(tmp_path).stop()


def test_any_of_several_directories_remembers(tmp_path):
    both = f"{tmp_path}/a,{tmp_path}/b"
    ThreadedBroker(both, "log.retention.hours=-1").stop()
    (tmp_path / "a" / PROTECTIONS_FILE).unlink()
    with pytest.raises(StartError, match="/b last ran with"):
        ThreadedBroker(both)


def test_an_empty_variable_or_an_uncovered_line_is_no_decision(tmp_path, monkeypatch):
    stock = f"log.retention.hours=168\n{OPEN}\n{SCRAM}"
    for name, text, accident, lost in (
        ("KAFKA_AUTHORIZER_CLASS_NAME", CLASS, "", "authorizer"),
        ("KAFKA_LOG_RETENTION_MS", "-1", None, "retention"),
        ("KAFKA_LISTENERS", "SASL_PLAINTEXT://127.0.0.1:0", None, "login"),
    ):
        monkeypatch.setenv(name, text)
        run(tmp_path, stock, "")
        monkeypatch.delenv(name) if accident is None else monkeypatch.setenv(name, accident)
        assert refusal(tmp_path, stock, "").endswith(f"start once with: --drop-protection {lost}")
        refusal(tmp_path, stock, "--drop-protection offsets")
        run(tmp_path, stock, f"--drop-protection {lost}")


def test_an_option_that_was_left_in_place_drops_nothing_later(tmp_path):
    left = "--listen 127.0.0.1:0 --drop-protection retention"
    run(tmp_path, FOR_EVER, left)
    assert "the last run had it too" in refusal(tmp_path, "", left)
    run(tmp_path, FOR_EVER)
    run(tmp_path, "", left)
    run(tmp_path, "", left)


def test_one_wrong_byte_stops_only_a_startup_with_other_settings(tmp_path):
    ThreadedBroker(tmp_path, FOR_EVER).stop()
    file = tmp_path / PROTECTIONS_FILE
    content = file.read_bytes()
    file.write_bytes(corrupt := content.replace(b"hours", b"hourr", 1))
    with pytest.raises(StartError, match="it is corrupt"):
        ThreadedBroker(tmp_path)
    assert file.read_bytes() == corrupt
    ThreadedBroker(tmp_path, FOR_EVER).stop()
    assert file.read_bytes() == content


def make_old_records(directory, written_days_ago=60):
    """Leave a record in topic t of a directory without the file, as Apache Kafka or 0.14.0 would."""
    with ThreadedBroker(directory, FOR_EVER) as broker, Wire(broker.port) as wire:
        wire.make_topic("t", 1)
        wire.append("t", build_batch([b"old"], timestamp=int(1000 * (time.time() - 60 * 86_400))))
    for segment in directory.glob("t-0/*.log"):
        os.utime(segment, (written_s := time.time() - written_days_ago * 86_400, written_s))
    (directory / PROTECTIONS_FILE).unlink()


def test_old_segments_show_a_longer_retention(tmp_path):
    make_old_records(tmp_path)
    for settings in ((), ("log.retention.hours=168",), ("log.retention.hours=720",)):
        with pytest.raises(StartError, match=r"t-0 has records that .* --drop-protection retention$"):
            ThreadedBroker(tmp_path, *settings)
    with pytest.raises(StartError, match=r"beyond retention\.bytes=0"):
        ThreadedBroker(tmp_path, FOR_EVER, "log.retention.bytes=0")
    for settings in ("log.retention.hours=2000", "log.cleanup.policy=compact", f"{DROP}retention"):
        (tmp_path / PROTECTIONS_FILE).unlink(missing_ok=True)
        ThreadedBroker(tmp_path, settings).stop()


def test_records_that_were_copied_in_or_that_expired_during_a_downtime_show_nothing(tmp_path):
    make_old_records(tmp_path / "copied", written_days_ago=3)
    ThreadedBroker(tmp_path / "copied").stop()
    make_old_records(tmp_path / "down")
    for file in (tmp_path / "down").iterdir():
        os.utime(file, (stopped_s := time.time() - 55 * 86_400, stopped_s))
    ThreadedBroker(tmp_path / "down").stop()


@pytest.mark.parametrize(
    ("trusted_days_ago", "seen_days_ago", "is_refused"), [(59, 0, False), (30, 0, True), (59, 1, True)]
)
def test_what_the_hold_after_a_downtime_kept_shows_nothing(
    tmp_path, trusted_days_ago, seen_days_ago, is_refused
):
    """In the second case the records were overdue before the downtime. In the third, Kafka ran after it."""
    make_old_records(tmp_path)
    trusted_ms, seen_ms = (
        int(1000 * (time.time() - 600 - days * 86_400)) for days in (trusted_days_ago, seen_days_ago)
    )
    (tmp_path / CLOCK.name).write_text(f"{trusted_ms} {seen_ms}\n")
    with pytest.raises(StartError, match="t-0 has records") if is_refused else nullcontext():
        ThreadedBroker(tmp_path).stop()


def test_the_registration_shows_a_login(tmp_path):
    run(tmp_path, SASL)
    (tmp_path / "data" / PROTECTIONS_FILE).unlink()
    assert "last ran with SASL on SASL_PLAINTEXT" in refusal(tmp_path, OPEN)
    run(tmp_path, SASL)


def test_after_the_advice_for_a_zeroed_file_the_data_still_protects_itself(tmp_path):
    make_old_records(tmp_path)
    (tmp_path / PROTECTIONS_FILE).write_bytes(bytes(100))
    with pytest.raises(StartError, match=r"corrupt.* --drop-protection unreadable$"):
        ThreadedBroker(tmp_path, FOR_EVER)
    with pytest.raises(StartError, match=r"t-0 has records .* --drop-protection retention,unreadable$"):
        ThreadedBroker(tmp_path, f"{DROP}unreadable")
    ThreadedBroker(tmp_path, FOR_EVER, f"{DROP}unreadable").stop()
    ThreadedBroker(tmp_path, FOR_EVER).stop()


def test_a_file_of_0_15_opens_and_protects(tmp_path):
    ThreadedBroker(tmp_path, FOR_EVER).stop()
    (tmp_path / PROTECTIONS_FILE).write_text(f"{FOR_EVER}\n")
    with pytest.raises(StartError, match=f"last ran with {FOR_EVER}"):
        ThreadedBroker(tmp_path)
    ThreadedBroker(tmp_path, FOR_EVER).stop()


def test_a_file_that_cannot_be_read_does_not_count_as_no_protection(tmp_path):
    run(tmp_path, "log.retention.hours=-1")
    denied = PermissionError(errno.EACCES, "Permission denied")
    with patch("barnabas.server.remembered_protections.read_entries", side_effect=denied):
        assert f"{PROTECTIONS_FILE}: Permission denied" in refusal(tmp_path)
    (tmp_path / "data" / PROTECTIONS_FILE).unlink()
    run(tmp_path, "log.retention.hours=-1")


def test_a_temporary_broker_neither_checks_nor_forgets(tmp_path):
    ThreadedBroker(tmp_path, "log.retention.hours=-1").stop()
    ThreadedBroker(tmp_path, is_temporary=True).stop()
    with pytest.raises(StartError, match="last ran with"):
        ThreadedBroker(tmp_path)


@pytest.mark.extended
@pytest.mark.parametrize("is_running", [True, False])
def test_a_restored_backup_remembers(tmp_path, is_running):
    data, backup, restored = (str(tmp_path / name) for name in ("data", "backup", "restored"))
    with ThreadedBroker(data, AUTHORIZER) as broker:
        if not is_running:
            broker.stop()
        run_program(sys.executable, "-m", "barnabas", "backup", data, backup)
    run_program(sys.executable, "-m", "barnabas", "restore", backup, restored)
    with pytest.raises(StartError, match="last ran with authorizer"):
        ThreadedBroker(restored)
    ThreadedBroker(restored, AUTHORIZER).stop()


# Mistaken names

TLS = {"KAFKA_LISTENERS": "SSL://localhost:9093"}
IMAGE = {"BARNABAS_IMAGE": "1"}
CLASS = AUTHORIZER.partition("=")[2]


def load(environ, properties="", **options):
    return load_settings(files=["file"], environ=environ, read_text=lambda _: properties, **options)


@pytest.mark.parametrize(
    ("environ", "properties", "intended"),
    [
        (TLS | {"KAFKA_SSL_CLIENT_AUHT": "required"}, "", "ssl.client.auth"),
        ({"KAFKA_AUTHORIZER_CLASSNAME": CLASS}, "", "authorizer.class.name"),
        ({"KAFKA_LOG_RETENTION_HOUR": "-1"}, "", "log.retention.hours"),
        ({"KAFKA_CFG_LOG_RETENTION_HOUR": "720"}, "", "log.retention.hours"),
        ({"KAFKA_LOG_RETENTION_HOUR": "48"}, "log.retention.hours=24", "log.retention.hours"),
        ({"KAFKA_LOG_RETENTION_DAYS": "30"}, "", "log.retention.hours=720"),
        ({"KAFKA_LISTENER": "SASL_PLAINTEXT://:9092"}, "", "listeners"),
        (IMAGE | {"KAFKA_RETENTION_MS": "-1"}, "", "log.retention.ms"),
        ({}, "retention.ms=-1", "log.retention.ms"),
        ({}, "cleanup.policy=compact", "log.cleanup.policy"),
        ({}, "retention.bytes=-1\nlog.retention.bytes=1000000", "log.retention.bytes"),
    ],
)
def test_a_mistaken_name_stops_startup_if_the_setting_would_protect_more(environ, properties, intended):
    with pytest.raises(SettingsError, match=f"is not a broker config, so .*; set {intended} instead"):
        load(environ, properties)


@pytest.mark.parametrize(
    ("environ", "properties"),
    [
        ({"KAFKA_SSL_CLIENT_AUHT": "required"}, ""),
        (TLS | {"KAFKA_SSL_CLIENT_AUHT": "none"}, ""),
        (TLS | {"KAFKA_SSL_CLIENT_AUHT": "required"}, "ssl.client.auth=required"),
        ({"KAFKA_AUTHORIZER_CLASSNAME": CLASS}, AUTHORIZER),
        ({"KAFKA_LOG_RETENTION_HOUR": "24"}, ""),
        ({"KAFKA_LOG_RETENTION_HOUR": "a week"}, ""),
        ({"KAFKA_LOG_RETENTION_DAYS": "7"}, ""),
        ({"KAFKA_LOG_RETENTION_HOUR": "-1"}, "log.retention.ms=1000"),
        ({"KAFKA_RETENTION_MS": "-1"}, ""),
        ({"KAFKA_LISTENER": "orders"}, ""),
        ({}, "retention.ms=-1\nlog.retention.hours=-1"),
        ({}, "retention.ms=1000"),
    ],
)
def test_a_mistaken_name_only_warns_if_it_would_protect_no_more(environ, properties, caplog):
    load(environ, properties)
    assert "not a broker config" in caplog.text


def test_a_temporary_broker_stops_only_for_a_mistake_that_lets_clients_in():
    load({"KAFKA_LOG_RETENTION_HOUR": "-1"}, is_temporary=True)
    with pytest.raises(SettingsError, match="no ACL would be enforced"):
        load({"KAFKA_AUTHORIZER_CLASSNAME": CLASS}, is_temporary=True)
