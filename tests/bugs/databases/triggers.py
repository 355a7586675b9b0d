"""Tests that set up by hand what a report describes, to show that a bug which exploration misses is real."""

import json
import threading
import time
from contextlib import closing

import psycopg2
import test_payments as ordinary

pytestmark, sql, api = ordinary.pytestmark, ordinary.sql, ordinary.api

INSERT = "INSERT INTO outbox (account, body) VALUES ('north', %s)"


def test_follows_ids(sql, kafka_broker):
    first, *others = map(json.dumps, ordinary.PAYMENTS)
    kafka_broker.service(ordinary.COMMAND, env={"DATABASE_URL": ordinary.DATABASE_URL})
    with closing(psycopg2.connect(ordinary.DATABASE_URL)) as late, late:
        late.cursor().execute(INSERT, [first])
        for body in others:
            sql(INSERT, body)
        kafka_broker.wait_for_records("payments", 2)
    assert len(ordinary.when_complete(lambda: kafka_broker.records("payments"))) == 3


def test_dies_on_empty(sql, kafka_broker):
    kafka_broker.produce("payments", "")
    ordinary.test_stores(sql, kafka_broker)


def test_resends_too_large(sql, kafka_broker):
    sql(INSERT, "x" * 2_000_000)
    ordinary.test_publishes(sql, kafka_broker)


def test_no_timeout(api, kafka_broker):
    first_call, ended = threading.Lock(), threading.Event()

    class HangsOnce(ordinary.Api):
        def do_POST(self):  # noqa: N802
            if first_call.acquire(blocking=False):
                ended.wait()
            else:
                super().do_POST()

    api.RequestHandlerClass = HangsOnce
    try:
        ordinary.test_forwards(api, kafka_broker)
    finally:
        ended.set()


def test_commits_whole_poll(sql, kafka_broker):
    sql("ALTER TABLE payments ADD CONSTRAINT failing CHECK (id = 1)")
    ordinary.pay(kafka_broker)
    service = kafka_broker.service(ordinary.COMMAND, env={"DATABASE_URL": ordinary.DATABASE_URL})
    while service.is_running:
        time.sleep(0.1)
    sql("ALTER TABLE payments DROP CONSTRAINT failing")
    service.restart()
    assert len(ordinary.when_complete(lambda: sql("SELECT id FROM payments"))) == 3


def test_polls_too_much(sql, kafka_broker):
    kafka_broker.produce("payments", *map(json.dumps, ordinary.PAYMENTS * 80))
    kafka_broker.service(ordinary.COMMAND, env={"DATABASE_URL": ordinary.DATABASE_URL})
    kafka_broker.wait_until_consumed("accounts", "payments", timeout=60)
