"""The ordinary test of `ledger`. SERVICE is its design, its bug or `correct`, and `restarted` or `once`."""

import json
import os
import threading
import time
from types import SimpleNamespace

import pytest
from ledger import DESIGNS

DESIGN, BUG, MODE = os.environ["SERVICE"].split()
WORK_S = [("ann", 0.06), ("ann", 0.12), ("bob", 0.02), ("eve", 0.02), ("bob", 0.09), ("ann", 0.18)]
ORDERS = [(key, {"id": number, "work_s": seconds}) for number, (key, seconds) in enumerate(WORK_S, 1)]
INVOICED = {1, 2, 3, 4, 5, 6} - {"keyed_filter": {1, 4}, "retrying": {3}}.get(DESIGN, set())


def supervise(config, database, stopping):
    while not stopping.is_set():
        service = DESIGNS[DESIGN](config, BUG, database, stopping)
        try:
            return service.run()
        except Exception as error:
            print(f"the service died: {error!r}")
            if MODE != "restarted":
                break
            stopping.wait(0.2)
        finally:
            del service.producer  # or it would go on connecting
    return None


def invoiced(kafka):
    return {order for record in kafka.records("invoices") for order in json.loads(record.value)["orders"]}


def is_done(kafka):
    return invoiced(kafka) == INVOICED and (DESIGN != "retrying" or kafka.records("dead-letters"))


@pytest.mark.barnabas(topics=["orders", "orders-retry", "invoices", "dead-letters"])
def test_billing(kafka_broker):
    database = SimpleNamespace(orders=ORDERS, done=set(), outbox={}, is_ready=threading.Event())
    stopping = threading.Event()
    service = threading.Thread(target=supervise, args=(kafka_broker.confluent_config, database, stopping))
    try:
        if DESIGN == "live":
            service.start()
            database.is_ready.wait(15)
        for key, order in ORDERS if DESIGN != "publishing" else ():
            kafka_broker.produce("orders", json.dumps(order), key=key)
        if DESIGN != "live":
            service.start()
        deadline_s = time.monotonic() + 15
        while service.is_alive() and time.monotonic() < deadline_s and not is_done(kafka_broker):
            time.sleep(0.05)
    finally:
        stopping.set()
        service.join()
    assert is_done(kafka_broker)
