"""Writes records, and reads them with the command and the console."""

import uuid

from click.testing import CliRunner
from confluent_kafka import Producer

from barnabas.cli.root import root
from barnabas.operations.web.console.visit import url
from harness.console import Visitor
from harness.wire import Wire


def run(broker, *arguments, code=0, given=None):
    done = CliRunner().invoke(root, [*arguments, "-b", broker.bootstrap], given, catch_exceptions=False)
    assert code in (None, done.exit_code), done.output
    return done


def consume(broker, topic, *options, code=0):
    return run(broker, "consume", topic, "--from-beginning", "--exit-at-end", *options, code=code)


def written(broker, records, *, in_one_batch=False):
    """Return a new topic with the records, each given as arguments of `produce`."""
    with Wire(broker.port) as wire:
        wire.make_topic(topic := f"t-{uuid.uuid4().hex[:8]}", retention_ms="-1")
    producer = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 50 * in_one_batch})
    for record in records:
        producer.produce(topic, **record)
        if not in_one_batch:
            producer.flush()
    producer.flush()
    return topic


def page(broker, path="/records", **query):
    status, text = Visitor(broker.url)(url(path, **query))
    assert status == 200, text
    return text
