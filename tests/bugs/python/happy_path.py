"""The ordinary test of `billing`. SERVICE is its design, its bug or `correct`, and `restarted` or `once`."""

import json
import os
import threading
import time
from types import SimpleNamespace

import pytest
from billing import DESIGNS

DESIGN, BUG, MODE = os.environ["SERVICE"].split()
ORDERS = [{"id": number, "amount": 10, "is_last": number == 4} for number in (1, 2, 3, 4)]
INVOICED = {"filtering": {2, 3}, "sink": set()}.get(DESIGN, {1, 2, 3, 4})


def supervise(config, database, stopping):
    while not stopping.is_set():
        try:
            DESIGNS[DESIGN](config, BUG, database, stopping).run()
        except Exception as error:
            print(f"the service died: {error!r}")
            if MODE != "restarted":
                return
            stopping.wait(0.2)


def invoiced(kafka):
    invoices = [json.loads(record.value) for record in kafka.records("invoices")]
    return {order for one in invoices for order in one.get("orders") or [one["order"]]}


@pytest.mark.barnabas(topics=["orders", "invoices", "dead-letters"])
def test_billing(kafka_broker):
    database, stopping = SimpleNamespace(charges={}, handled=set()), threading.Event()
    kafka_broker.produce("orders", *map(json.dumps, ORDERS))
    service = threading.Thread(target=supervise, args=(kafka_broker.confluent_config, database, stopping))
    service.start()
    try:
        deadline_s = time.monotonic() + 15
        while service.is_alive() and time.monotonic() < deadline_s:
            is_consumed = kafka_broker.committed_offsets("billing") == {"orders": {0: len(ORDERS)}}
            if len(database.charges) >= len(ORDERS) and (is_consumed or invoiced(kafka_broker) == INVOICED):
                break
            time.sleep(0.05)
    finally:
        stopping.set()
        service.join()
    assert invoiced(kafka_broker) == INVOICED
    assert sum(database.charges.values()) == 40
