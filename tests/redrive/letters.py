"""Writes dead letters and runs commands, for the tests of resend, redrive and purge."""

import html
import json
import re
import sys
import time

from click.testing import CliRunner

from barnabas.base.uuids import uuid_text
from barnabas.cli.root import root
from barnabas.client.address import parse_bootstrap
from barnabas.client.cluster import Cluster
from barnabas.client.groups import commit_offsets
from barnabas.client.producer import Producer
from barnabas.operations.redrive.decision import LETTER_HEADER, RECORD_HEADER
from harness.waiting import wait_until

STAMPS = (LETTER_HEADER, RECORD_HEADER)


def run(kafka, line, *more, text=None):
    arguments = [*line.split(), *map(str, more), "-b", kafka.bootstrap_servers]
    return CliRunner().invoke(root, arguments, input=text, catch_exceptions=False)


def redrive(kafka, line, code=0):
    """Return the JSON report of `barnabas redrive`."""
    done = run(kafka, f"redrive {line} -o json {'' if '--dry-run' in line else '--yes'}")
    assert done.exit_code == code, done.output
    return json.loads(done.stdout)


def form_of(get, path):
    """Return a page's POST form as a browser would submit it."""
    status, text = get(path)
    assert status == 200, text
    text = text.partition('<form method="post"')[2]
    fields = re.findall(r'<input(?! type="checkbox")[^>]* name="(\w+)" value="([^"]*)"', text)
    fields += re.findall(r'(?s)<textarea name="(\w+)"[^>]*>\n(.*?)</textarea>', text)
    fields += re.findall(r'(?s)<select name="(\w+)">.*?value="(\w+)" selected', text)
    return {name: html.unescape(value).replace("\n", "\r\n") for name, value in fields}


def values(kafka, topic):
    return [record.value for record in kafka.records(topic)]


def redrive_in_console(get, dlq):
    assert get(f"/redrive?topic={dlq}", form_of(get, f"/redrive?topic={dlq}"))[0] == 303
    wait_until(lambda: ">finished<" in get(f"/redrive-progress?topic={dlq}")[1], "the redrive")
    return get(f"/redrive-progress?topic={dlq}")[1]


def store_progress(kafka, dlq, **fields):
    with client(kafka) as cluster:
        document = {"topic_id": uuid_text(cluster.topic(dlq).topic_id), "sent": {}, "unsure": {}} | fields
        commit_offsets(cluster, f"barnabas-redrive-{dlq}", {(dlq, 0): 0}, metadata=json.dumps(document))


def editor(monkeypatch, folder, *replacements):
    """Make $VISUAL apply one (old, new) pair each time it opens. The result lists what it showed."""
    (log := folder / "shown.json").write_text("[]")
    (folder / "editor.py").write_text(f"""if True:
        import json, pathlib, sys
        file, log = pathlib.Path(sys.argv[1]), pathlib.Path({str(log)!r})
        shown = [*json.loads(log.read_text()), file.read_text()]
        log.write_text(json.dumps(shown))
        for old, new in {replacements!r}[len(shown) - 1 :][:1]:
            file.write_text(shown[-1].replace(old, new))
    """)
    monkeypatch.setenv("VISUAL", f"{sys.executable} {folder}/editor.py")
    return lambda: json.loads(log.read_text())


def client(kafka):
    return Cluster(parse_bootstrap(kafka.bootstrap_servers))


def write(kafka, topic, records, partition=0, **options):
    """Write (key, value, headers) records."""
    with client(kafka) as cluster:
        producer = Producer(cluster, cluster.topic(topic), **options)
        for key, value, headers in records:
            now_ms = time.time_ns() // 1_000_000
            producer.send(key, value, timestamp_ms=now_ms, headers=headers, partition=partition)
        producer.flush()


def text_headers(topic, partition=0, offset=0, prefix="__connect.errors."):
    fields = {"topic": topic, "partition": partition, "offset": offset}
    return [(prefix + name, str(value).encode()) for name, value in fields.items()]


def spring_headers(topic, partition=0, offset=0, prefix="kafka_dlt-original-"):
    fields = {"topic": topic.encode(), "partition": partition.to_bytes(4), "offset": offset.to_bytes(8)}
    return [(prefix + name, value) for name, value in fields.items()]


def spring_report(topic, partition, offset, timestamp_ms, group, cause="java.io.IOException: down"):
    """Return the headers of a recoverer's letter, with a stack trace of several kilobytes."""
    frames = "\n\tat demo.Listener.handle(Listener.java:1)" * 40
    trace = f"demo.Outer: failed{frames}\nCaused by: demo.Middle\n\t... 1 more\nCaused by: {cause}{frames}"
    return [
        ("kafka_dlt-exception-stacktrace", trace.encode()),
        *spring_headers(topic, partition, offset),
        ("kafka_dlt-original-timestamp", timestamp_ms.to_bytes(8)),
        ("kafka_dlt-original-consumer-group", group.encode()),
    ]


def contents(records):
    """Return each record's partition, key, value and headers, without the headers that a redrive adds."""
    return [
        (one.partition, one.key, one.value, [pair for pair in one.headers if pair[0] not in STAMPS])
        for one in records
    ]
