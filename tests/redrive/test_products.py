"""Redrives of the letters that Spring Kafka, Quarkus, Kafka Connect and Kafka Streams really write."""

import json
import os
import shutil
import subprocess
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from barnabas.client.groups import committed_with_metadata
from barnabas.testing import KafkaBroker
from harness import jvm, toolchain
from harness.bug_collection import spring_classpath
from harness.console import Visitor
from harness.waiting import wait_until
from tests.redrive.letters import client, contents, redrive, run, write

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
            assert sorted(len(one.headers) - 2 for one in second) == sorted(len(one.headers) for one in first)
            report = redrive(kafka, f"{topic}-dlt --dry-run")
            assert (report["sent"], report["sent_before"], report["returned"]) == ({topic: 3}, 3, 3)
        kafka.wait_for_records("twice-dlt-dlt", 3, timeout=200)
        assert redrive(kafka, "twice-dlt-dlt")["sent"] == {"twice-dlt": 3}
        assert redrive(kafka, "twice-dlt -p 1 --from-offset 3")["sent"] == {"twice": 3}
        assert contents(kafka.records("twice")[3:]) == SENT


def boot_classpath():
    return ":".join(map(str, sorted(toolchain._jars("boot-jars", FOLDER / "boot/pom.xml").glob("*.jar"))))


def has_committed(cluster, group):
    return committed_with_metadata(cluster, group).get(("orders", 2), [0])[0] == 2


def test_a_spring_boot_service_with_two_groups_gets_each_record_back_once_and_whole(tmp_path):
    classes = toolchain.compiled_java(FOLDER / "boot", boot_classpath)
    command = [toolchain.java_command(), "-cp", f"{classes}:{boot_classpath()}", "OrderService"]
    tea, poison = b'{"id":1,"item":"tea","coupon":"NEW10"}', b'{"id":"two","item":"poison"}'
    with KafkaBroker(topics={"orders": 3, "orders-dlt": 3, "handled": 1}, console=True) as kafka:
        write(kafka, "orders", [(b"1", tea, OWN), (b"2", poison, [])], 2)
        with running(command, kafka, tmp_path / "log"):
            letters = kafka.wait_for_records("orders-dlt", 4, timeout=200)
            with client(kafka) as cluster:
                for group in ("billing", "shipping"):
                    wait_until(partial(has_committed, cluster, group), "a commit", 200)
        assert not {one.value for one in letters} & {tea, poison}
        report = redrive(kafka, "orders-dlt --dry-run")
        assert (report["sent"], report["same_record"], report["differs"]) == ({"orders": 3}, 1, 3)
        assert {name.rpartition(".")[2]: count for name, count in report["exceptions"].items()} == {
            "SocketTimeoutException": 2,
            "InvalidFormatException": 2,
        }
        assert redrive(kafka, "orders-dlt --exception SocketTimeoutException --prefer origin")["sent"] == {
            "orders": 1
        }

        offset = next(one.offset for one in letters if dict(one.headers)["__TypeId__"] == b"[B")
        line, fixed = f"resend orders-dlt 2 {offset} --to-origin", b'{"id":2,"item":"coffee"}'
        assert json.loads(run(kafka, f"{line} --dry-run").stdout)["value"] == poison.decode()
        assert run(kafka, f"{line} --value", fixed.decode()).exit_code == 0
        page = Visitor(kafka.console_url)(f"/record?topic=orders-dlt&partition=2&offset={offset}")[1]
        assert all(text in page for text in ("orders-2 at 1", "Sent to orders", "Caused by", "/group?group="))
        # The other group's letter is the twin of the corrected one, so the broken record is not sent.
        assert redrive(kafka, "orders-dlt --dry-run")["sent"] == {}
        assert contents(kafka.records("orders")[2:]) == [(2, b"1", tea, OWN), (2, b"2", fixed, [])]

        with running([*command, "--repaired=true"], kafka, tmp_path / "repaired"):
            kafka.wait_for_records("handled", 4, timeout=200)
        assert sorted(one.value for one in kafka.records("handled")) == [
            f'"{group} {item}"'.encode()
            for group in ("billing", "shipping")
            for item in ("coffee orders:2:1", "tea orders:2:0")
        ]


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


def test_kafka_streams_letters_return_as_they_were(tmp_path):
    classes = toolchain.compiled_java(FOLDER / "streams", toolchain.streams_classpath)
    classpath = f"{classes}:{toolchain.streams_classpath()}"
    command = [toolchain.java_command(), "-cp", classpath, "FailingStream", str(tmp_path)]
    with (
        KafkaBroker(topics={"orders": 2, "orders-dlq": 1}) as kafka,
        running(command, kafka, tmp_path / "log"),
    ):
        write(kafka, "orders", RECORDS, 1)
        kafka.wait_for_records("orders-dlq", 3, timeout=200)
        report = redrive(kafka, "orders-dlq")
        assert (report["sent"], report["differs"]) == ({"orders": 3}, 0)
        assert report["exceptions"] == {
            "java.io.IOException": 2,
            "org.apache.kafka.common.errors.SerializationException": 1,
        }
        assert sorted(contents(kafka.records("orders")[3:]), key=repr) == sorted(SENT, key=repr)
        kafka.wait_for_records("orders-dlq", 6, timeout=200)
        assert redrive(kafka, "orders-dlq --dry-run")["returned"] == 3


@pytest.mark.timeout(1200)
def test_quarkus_letters_return_once_and_go_through_their_retry_topics_again(tmp_path):
    project = shutil.copytree(FOLDER / "quarkus", tmp_path / "service")
    subprocess.run(
        ["mvn", "-q", "-B", "package", "-Dquarkus.analytics.disabled=true"], cwd=project, check=True
    )
    command = [toolchain.java_command(), "-jar", project / "target/quarkus-app/quarkus-run.jar"]
    topics = dict.fromkeys(["orders", "orders-dlq", "retry_10", "retry_20"], 2)
    with KafkaBroker(topics=topics) as kafka, running(command, kafka, tmp_path / "log"):
        write(kafka, "orders", RECORDS[:1], 1)
        kafka.wait_for_records("orders-dlq", 2, timeout=300)
        report = redrive(kafka, "orders-dlq --purge")
        assert (report["sent"], report["same_record"], report["differs"]) == ({"orders": 1}, 1, 0)
        assert report["exceptions"] == {"java.io.IOException": 1, "java.lang.IllegalStateException": 1}
        assert contents(kafka.records("orders")[1:]) == SENT[:1]
        for name in ("retry_10", "retry_20", "orders-dlq"):
            kafka.wait_for_records(name, 2, timeout=200)
