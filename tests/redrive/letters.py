"""Writes dead letters and runs commands, for the tests of resend, redrive and purge."""

import html
import json
import re
import time

from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.client.address import parse_bootstrap
from barnabas.client.cluster import Cluster
from barnabas.client.producer import Producer
from barnabas.client.redrive import LETTER_HEADER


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
    fields = re.findall(r'<input[^>]* name="(\w+)" value="([^"]*)"', text)
    fields += re.findall(r'(?s)<textarea name="(\w+)"[^>]*>\n(.*?)</textarea>', text)
    fields += re.findall(r'(?s)<select name="(\w+)">.*?value="(\w+)" selected', text)
    return {name: html.unescape(value).replace("\n", "\r\n") for name, value in fields}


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


def contents(records):
    """Return each record's partition, key, value and headers, without the header that a redrive adds."""
    return [
        (one.partition, one.key, one.value, [pair for pair in one.headers if pair[0] != LETTER_HEADER])
        for one in records
    ]
