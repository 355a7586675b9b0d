"""Services that send payments to an idempotent HTTP API. Each bug is followed by its correct twin."""

import json
import os
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from urllib.parse import urlsplit

from runtime import batches, commit, main, patiently, payments_in, subscribe

TIMEOUT_S = 5
TASKS_MAX = 4


def post(payments, timeout_s=TIMEOUT_S):
    url = urlsplit(os.environ["API_URL"])
    with closing(HTTPConnection(url.netloc, timeout=timeout_s)) as connection:
        try:
            connection.request("POST", url.path, json.dumps(payments))
            status = connection.getresponse().status
        except HTTPException as error:
            raise OSError(error) from error
    if status != 204:
        raise OSError(f"status {status}")


def forward_in_tasks(timeout_s):
    tasks = deque()
    with closing(subscribe("payments")) as consumer, ThreadPoolExecutor(TASKS_MAX) as workers:
        for batch in batches(consumer, 1):
            for record in batch:
                tasks.append((record, workers.submit(patiently, post, payments_in(record), timeout_s)))
            while tasks and (len(tasks) >= TASKS_MAX or tasks[0][1].done()):
                record, task = tasks.popleft()
                task.result()
                commit(consumer, message=record)


def no_timeout():
    forward_in_tasks(None)


def times_out():
    forward_in_tasks(TIMEOUT_S)


def forward_in_batches(flush):
    with closing(subscribe("payments")) as consumer:
        for batch in filter(None, batches(consumer, 100)):
            flush(payments_in(*batch))
            commit(consumer)


def clears_buffer():
    def flush(payments):
        try:
            post(payments)
        except OSError as error:
            print(f"the write failed: {error!r}")

    forward_in_batches(flush)


def keeps_buffer():
    forward_in_batches(lambda payments: patiently(post, payments))


if __name__ == "__main__":
    main(globals())
