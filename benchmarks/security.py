"""How exactly quotas hold, and what they and ACLs cost: `python -m benchmarks.security`."""

import argparse
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from barnabas.protocol.messages import Message
from benchmarks.compare.brokers import SETTINGS
from benchmarks.compare.results import Figures
from benchmarks.compare.topics import filled_topic
from benchmarks.compare.workloads.raw import fetch, fetch_in_session
from benchmarks.tables import decisive, paired_ratio, ratio_text, table, verdict
from benchmarks.traffic import VERSIONS, Fetch, Produce, checked
from harness.broker import BarnabasBroker
from harness.security import AUTHORIZER, add_acls, set_quota
from harness.wire import Wire

QUOTA_BYTES_PER_S = 1 << 20
ROUNDS = 9
FETCHES = {
    "empty fetch": partial(fetch, Fetch(1, offset=10)),
    "fetch of 12 partitions": partial(fetch, Fetch(12)),
    "idle session of 100 partitions": partial(fetch_in_session, Fetch(100, offset=10)),
}


def compare(
    measures: Sequence[Callable[..., Figures]], figure: str, bound: float, *arguments: object
) -> list[str]:
    """Return the second broker's figure as a ratio to the first's, from rounds in alternating order."""
    rounds: list[list[float]] = [[], []]
    for number in range(ROUNDS):
        for one in number % 2, 1 - number % 2:
            rounds[one].append(measures[one](*arguments)[figure])
    found = paired_ratio(rounds[1], rounds[0])
    return [ratio_text(found), verdict(decisive(found), bound)]


def acl_cost(brokers: Sequence[BarnabasBroker], seconds: float) -> Iterator[list[str]]:
    with Wire(brokers[1].port) as wire:
        users = ("ANONYMOUS", "*", *map(str, range(97)))
        rules = [
            f"{users[n % 99]} deny read topic {'t' * (1 + n % 40)}{n}{'*' * (n % 2)}" for n in range(9999)
        ]
        add_acls(wire, "ANONYMOUS allow all topic *", *rules)
    for name, workload in FETCHES.items():
        with workload(brokers[0]) as plain, workload(brokers[1]) as secured:
            cells = compare([plain, secured], "request_cpu_us", 1.1, seconds)
            yield [f"CPU per {name}, 10,000 ACLs / no authorizer", *cells]


def greedy_rate(port: int, request: Message, seconds: float) -> float:
    """Return the bytes per second of a new client that ignores throttle times."""
    with Wire(port, client_id="greedy") as wire:
        began, total = time.monotonic(), 0
        while time.monotonic() - began < seconds:
            checked(wire.ask(request, VERSIONS[request.api_key]))
            total += max(len(wire.sent), len(wire.received))
        return total / (time.monotonic() - began)


def quota_accuracy(brokers: Sequence[BarnabasBroker], seconds: float) -> Iterator[list[str]]:
    limited, backlog = brokers[1], Fetch(1, records=100, batches=100)
    with ExitStack() as stack:
        probes = [stack.enter_context(fetch(Fetch(1), broker)) for broker in brokers]
        topic = stack.enter_context(filled_topic(limited, backlog))
        requests = {
            "producer_byte_rate": Produce(1, 100).request(topic.id),
            "consumer_byte_rate": backlog.request(topic.id),
        }
        set_quota(topic.wire, {"client-id": "greedy"}, **dict.fromkeys(requests, QUOTA_BYTES_PER_S))
        pool = stack.enter_context(ThreadPoolExecutor())
        rates = {
            key: pool.submit(greedy_rate, limited.port, request, seconds) for key, request in requests.items()
        }
        cells = compare(probes, "p99_us", 1.2, seconds / ROUNDS / 2, "-r", 1000)
        yield ["p99 of another client, beside throttled ones / alone", *cells]
        for key, rate in rates.items():
            share = rate.result() / QUOTA_BYTES_PER_S
            target = f"0.9 to 1.1: {'met' if 0.9 <= share <= 1.1 else '**missed**'}"
            yield [f"`{key}` over {seconds:g} s, measured / quota", f"{share:.3f}", target]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=60, help="duration of each of the two parts")
    seconds = parser.parse_args().seconds
    secured = AUTHORIZER | {"super.users": "", "allow.everyone.if.no.acl.found": "true"}
    rows = [["Measurement", "Ratio", "Target"]]
    for part, settings, duration in (
        (acl_cost, secured, seconds / len(FETCHES) / ROUNDS / 2),
        (quota_accuracy, {}, seconds),
    ):
        with (
            tempfile.TemporaryDirectory() as scratch,
            BarnabasBroker(Path(scratch, "reference"), overrides=SETTINGS) as reference,
            BarnabasBroker(Path(scratch, "subject"), overrides=SETTINGS | settings) as subject,
        ):
            rows += part([reference, subject], duration)
    print(table(rows))


if __name__ == "__main__":
    main()
