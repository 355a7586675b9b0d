"""Redrives of the letters that Spring Kafka and Kafka Connect really write."""

import os
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from barnabas.testing import KafkaBroker
from harness import jvm, toolchain
from tests.bugs.programs import spring_classpath
from tests.redrive.letters import contents, redrive, write

pytestmark = [pytest.mark.slow, pytest.mark.java, pytest.mark.timeout(600)]
FOLDER = Path(__file__).parent
OWN = [("trace", b"1"), ("trace", b"\xff\0"), ("empty", None)]
RECORDS = [(b"k", b"text", OWN), (None, b"\xff\0binary", []), (b"gone", None, OWN)]
SENT = [(1, *one) for one in RECORDS]


@contextmanager
def running(command, kafka, log):
    env = os.environ | {"KAFKA_BOOTSTRAP_SERVERS": kafka.bootstrap_servers}
    with log.open("w") as out, subprocess.Popen(command, env=env, stdout=out, stderr=out) as process:
        try:
            yield
        finally:
            process.kill()


def test_spring_kafkas_letters_return_as_they_were_and_fail_afresh(tmp_path):
    classes = toolchain.compiled_java(FOLDER / "spring", spring_classpath)
    command = [toolchain.java_command(), "-cp", f"{classes}:{spring_classpath()}", "FailingListeners"]
    names = [name + end for name in ("orders", "payments", "twice") for end in ("", "-dlt")]
    names += ["payments-retry", "twice-dlt-dlt"]
    with KafkaBroker(topics=dict.fromkeys(names, 2)) as kafka, running(command, kafka, tmp_path / "log"):
        for topic in ("orders", "payments", "twice"):
            write(kafka, topic, RECORDS, 1)
        for topic in ("orders", "payments"):
            first = kafka.wait_for_records(f"{topic}-dlt", 3, timeout=200)
            report = redrive(kafka, f"{topic}-dlt")
            assert (report["sent"], report["from_origin"]) == ({topic: 3}, 1)
            assert sorted(contents(kafka.records(topic)[3:]), key=repr) == sorted(SENT, key=repr)
            second = kafka.wait_for_records(f"{topic}-dlt", 6, timeout=200)[3:]
            assert sorted(len(one.headers) - 1 for one in second) == sorted(len(one.headers) for one in first)
            report = redrive(kafka, f"{topic}-dlt --dry-run")
            assert (report["sent"], report["sent_before"], report["returned"]) == ({topic: 3}, 3, 3)
        kafka.wait_for_records("twice-dlt-dlt", 3, timeout=200)
        assert redrive(kafka, "twice-dlt-dlt")["sent"] == {"twice-dlt": 3}
        assert redrive(kafka, "twice-dlt -p 1 --from-offset 3")["sent"] == {"twice": 3}
        assert contents(kafka.records("twice")[3:]) == SENT


def test_a_connect_workers_letters_return_as_they_were(tmp_path):
    with KafkaBroker(topics={"events": 2, "events-dlq": 1}) as kafka:
        files = {
            "worker": f"""
                bootstrap.servers={kafka.bootstrap_servers}
                listeners=http://127.0.0.1:0
                plugin.discovery=only_scan
                offset.storage.file.filename={tmp_path}/offsets
                key.converter=org.apache.kafka.connect.json.JsonConverter
                value.converter=org.apache.kafka.connect.json.JsonConverter
            """,
            "sink": """
                name=sink
                connector.class=DiscardingSink
                topics=events
                errors.tolerance=all
                errors.deadletterqueue.topic.name=events-dlq
                errors.deadletterqueue.context.headers.enable=true
            """,
        }
        for name, text in files.items():
            (tmp_path / f"{name}.properties").write_text(text)
        command = jvm.java(
            "org.apache.kafka.connect.cli.ConnectStandalone",
            *(f"{tmp_path}/{name}.properties" for name in files),
            classes=toolchain.compiled_java(FOLDER / "connect"),
        )
        write(kafka, "events", RECORDS, 1)
        with running(command, kafka, tmp_path / "log"):
            kafka.wait_for_records("events-dlq", 3, timeout=200)
            assert redrive(kafka, "events-dlq")["sent"] == {"events": 3}
            assert contents(kafka.records("events")[3:]) == SENT
            kafka.wait_for_records("events-dlq", 6, timeout=200)
        assert redrive(kafka, "events-dlq --dry-run")["returned"] == 3
