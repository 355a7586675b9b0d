"""How long one expensive request delays another client (docs/reference/limits.md). Linux only.

    python -m benchmarks.micro.request_isolation [--only REGEX] [--partitions N] [--all-levels] [--repeated]

The broker runs in 2 GB of address space. One client sends the requests below, one at a time, while a second
one produces a small compressed batch every few milliseconds. `delay` is the second client's longest round
trip. `cpu` is the most processor time that the broker used during one round trip, which a busy machine
distorts less. The exit status is 1 if a delay misses the target or a request past a limit is not refused.

With `--repeated`, the loads of `repeated_requests.py` take the place of single requests, all on one broker
with an authorizer. Their delays add up by design, so the target is higher.
"""

import argparse
import random
import re
import resource
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, cast

from barnabas.base import limits
from barnabas.handlers.routes import ROUTES
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.compression import Codec
from barnabas.protocol.records import encode_record
from benchmarks.micro.repeated_requests import loads
from harness.broker import BarnabasBroker
from harness.large_requests import array_paths, batch_of, filled
from harness.ports import free_ports
from harness.security import AUTHORIZER, sasl_listener
from harness.wire import Wire, frame_of, produce_request

TARGET_MS = 250
REPEATED_TARGET_MS = 2000
MEMORY_BYTES = 2 * 10**9
WIDE = 9_999
"""Partitions of the largest topic that one request can create."""
MIB = 1024 * 1024
EMPTY = encode_record(0, 0, None, None)

# The last versions that name topics instead of giving their ids.
VERSIONS = {key: route.versions[-1] for key, route in ROUTES.items()} | {
    0: 12,
    1: 12,
    8: 9,
    9: 9,
    20: 5,
    28: 5,
}
PLAUSIBLE = {
    "acks": 1,
    "records": batch_of(EMPTY, 1),
    "replica_id": -1,
    "partition_max_bytes": MIB,
    "session_epoch": 0,
    "session_timeout_ms": 6000,
    "rebalance_timeout_ms": 100,
    "resource_type": 2,
    "num_partitions": 1,
    "replication_factor": 1,
    "allow_auto_topic_creation": False,
    "committed_metadata": "",
    "member_id": "",
}

Case = tuple[str, Callable[[], bytes]]


def name(number: int) -> str:
    """Entry 0 of every array names the topic that exists."""
    return f"t{number}"


def frame(
    key: int, *counts: int, text: Callable[[int], str] = name, version: int | None = None, **values: Any
) -> bytes:
    """Return a request with `counts[n]` entries at level n of its arrays."""
    version = VERSIONS[key] if version is None else version
    paths = [one for one in array_paths(key, version) if len(one) == len(counts)] or [()]
    return frame_of(filled(key, version, paths[0], list(counts), text, PLAUSIBLE | values), version)


def case(title: str, key: int, *counts: int, **values: Any) -> Case:
    return f"{ROUTES[key].spec.name}: {title}", partial(frame, key, *counts, **values)


def padded(make: Callable[[], bytes], size_bytes: int) -> bytes:
    return size_bytes.to_bytes(4, "big") + make()[4:].ljust(size_bytes, b"\0")


def limit_cases(all_levels: bool) -> Iterator[Case]:
    """For every API: its innermost array at and past the limit, the longest strings, the largest frame."""
    for key, route in ROUTES.items():
        bound = route.bound
        depth = max(map(len, array_paths(key, VERSIONS[key])), default=0)
        outer, most = [1] * (depth - 1), bound.entries_max - depth + 1
        text = "gone{}".format if key in (ApiKey.DELETE_TOPICS, ApiKey.CREATE_TOPICS) else name
        long = "{:x>32000}".format
        if depth:
            yield case(f"{bound.entries_max:,} entries", key, *outer, most, text=text)
            yield case("past the entry limit", key, *outer, most + 1, text=text)
            yield case("long names", key, min(bound.bytes_max // 32_100 - 5, 200), text=long)
        for level in range(1, depth if all_levels else 0):
            yield case(
                f"level {level} at the limit",
                key,
                *[1] * (level - 1),
                bound.entries_max - level + 1,
                text=text,
            )
        if depth != 1:
            yield case(
                "one long name",
                key,
                *([*outer, min(most, 20_000)] if depth else ()),
                text=lambda number, long=long: name(number) if number else long(0),
            )
        if key != ApiKey.PRODUCE:
            yield (
                f"{route.spec.name}: past the size limit",
                partial(padded, partial(frame, key), bound.bytes_max + 1),
            )
    yield (
        "Metadata: 100 MiB, past the size limit",
        partial(padded, partial(frame, ApiKey.METADATA), 100 * MIB),
    )
    yield case("past the limit for error responses", ApiKey.DESCRIBE_GROUPS, 10 * limits.REFUSED_ENTRIES_MAX)


def batch_cases(wire: Wire) -> Iterator[Case]:
    wire.make_topic("big", 100, max_message_bytes=str(100 * MIB))
    wire.make_topic("zstd", compression_type="zstd", compression_zstd_level="22")
    big = {"text": lambda _: "big"}

    def produce(title: str, batch: Callable[[], bytes], count: int = 1, topic: str = "big") -> Case:
        return f"Produce: {title}", lambda: frame(
            ApiKey.PRODUCE, 1, count, records=batch(), text=lambda _: topic
        )

    def one(value: bytes, codec: Codec = Codec.NONE) -> bytes:
        return batch_of(encode_record(0, 0, None, value), 1, codec)

    def numbered(count: int) -> bytes:
        records = (
            encode_record(60_000 * (number == count - 1), number, None, None) for number in range(count)
        )
        return batch_of(b"".join(records), count, Codec.GZIP)

    yield produce("20,000 wrong offset deltas, gzip", lambda: batch_of(EMPTY * 20_000, 20_000, Codec.GZIP))
    yield produce("4M empty records, gzip", partial(numbered, 4_000_000))
    yield case("the last of 4M records", ApiKey.LIST_OFFSETS, 1, 1, timestamp=-3, **big)
    for codec in list(Codec)[1:]:
        yield produce(f"127 MiB decompressed, {codec.name}", partial(one, bytes(127 * MIB), codec))
    yield produce("129 MiB decompressed", lambda: one(bytes(129 * MIB), Codec.ZSTD))
    yield produce("1,000 batches of 1 MiB, gzip", lambda: one(bytes(MIB), Codec.GZIP), 1000, name(0))
    yield produce("100 batches of 1 MB", lambda: one(bytes(10**6)), 100)
    yield produce("one batch of 99 MiB", lambda: one(bytes(99 * MIB)))
    yield produce(
        "500,000 headers", lambda: batch_of(encode_record(0, 0, None, None, [("", None)] * 500_000), 1), 4
    )
    yield produce(
        "recompression, zstd 22", lambda: one(random.Random(1).randbytes(500_000).hex().encode()), 1, "zstd"
    )
    yield case("55 MiB", ApiKey.FETCH, 1, 100, **big)


def state_cases(wire: Wire) -> Iterator[Case]:
    """Requests that the broker's state makes expensive."""
    yield case("every partition", ApiKey.PRODUCE, 1, WIDE)
    yield case("every partition", ApiKey.FETCH, 1, WIDE)
    yield case("every partition, parked", ApiKey.FETCH, 1, WIDE, min_bytes=50 * MIB, max_wait_ms=100)
    everything = {"include_synonyms": True, "include_documentation": True}
    yield case(
        "the broker 2,000 times",
        ApiKey.DESCRIBE_CONFIGS,
        2000,
        resource_type=4,
        resource_name="1",
        **everything,
    )
    yield case("every partition", ApiKey.OFFSET_COMMIT, 1, WIDE)
    most = ROUTES[ApiKey.OFFSET_COMMIT].bound.entries_max - 1
    yield case("one partition repeated", ApiKey.OFFSET_COMMIT, 1, most, partition_index=0)
    yield case("long group id", ApiKey.OFFSET_COMMIT, 1, WIDE, group_id="g" * 32_000)
    yield case("4 KB of metadata", ApiKey.OFFSET_COMMIT, 1, 200, committed_metadata="m" * 4096)
    yield case("a whole group 1,000 times", ApiKey.OFFSET_FETCH, 1000, group_id=name(0), topics=None)
    yield case("every partition", ApiKey.DELETE_RECORDS, 1, WIDE, offset=1)
    transaction = m.InitProducerIdRequest(transactional_id=name(0), transaction_timeout_ms=600_000)
    producer = {"producer_id": wire.ask(transaction, 4).producer_id}
    yield case("every partition", ApiKey.ADD_PARTITIONS_TO_TXN, 1, 1, WIDE, **producer)
    yield case("every partition", ApiKey.END_TXN, **producer)
    wire.ask(m.InitProducerIdRequest(transactional_id="a" * 32_000, transaction_timeout_ms=1000), 4)
    pattern = "(.*a.{50}){15}b"
    yield case("expensive pattern", ApiKey.LIST_TRANSACTIONS, transactional_id_pattern=pattern)
    many = {"text": "many{}".format}

    def configs(number: int) -> list[Any]:
        return [m.CreateTopicsRequestCreatableTopicConfig(name="retention.ms", value=str(10**9 + number))]

    yield case("3,000 topics, all different", ApiKey.CREATE_TOPICS, 3000, configs=configs, **many)
    yield case("creates 5,000 topics", ApiKey.METADATA, 8000, allow_auto_topic_creation=True, **many)
    yield case("8,000 topics", ApiKey.DESCRIBE_CONFIGS, 8000, **many)
    yield case(
        "a default of all topics",
        ApiKey.INCREMENTAL_ALTER_CONFIGS,
        1,
        1,
        resource_type=4,
        resource_name="",
        name="log.retention.ms",
        value="999999999",
    )
    replicas = ",".join(f"{number}:1" for number in range(4000))
    yield case(
        "long lists",
        ApiKey.INCREMENTAL_ALTER_CONFIGS,
        64,
        1,
        name="leader.replication.throttled.replicas",
        value=replicas,
        config_operation=2,
        **many,
    )
    yield case(
        "unknown keys",
        ApiKey.INCREMENTAL_ALTER_CONFIGS,
        1,
        9000,
        resource_type=4,
        resource_name="",
        validate_only=True,
    )
    yield from join("expensive pattern", "pattern", "a", subscribed_topic_regex=pattern)
    topics = [name(0), *map(many["text"], range(8000))]
    for number in range(3):
        yield from join(
            f"8,000 topics, member {number}",
            "mixed",
            str(number),
            subscribed_topic_names=topics[: 8000 - number],
        )
    yield case("a large group 20 times", ApiKey.CONSUMER_GROUP_DESCRIBE, 20, text=lambda _: "mixed")
    yield case("8,000 topics", ApiKey.DELETE_TOPICS, 8000, **many)


def join(title: str, group_id: str, member_id: str, **subscription: Any) -> list[Case]:
    """Join twice: in a large group the second heartbeat takes over the result of the assignor."""
    return 2 * [
        case(
            title,
            ApiKey.CONSUMER_GROUP_HEARTBEAT,
            group_id=group_id,
            member_id=member_id,
            topic_partitions=[],
            **subscription,
        )
    ]


def scale_cases(partitions: int) -> Iterator[Case]:
    """Requests that cover all partitions of a large broker."""
    count = -(-partitions // WIDE)
    for number in range(1, count):
        size = min(WIDE, partitions - number * WIDE)
        yield case(
            f"{size:,} partitions (scale)", ApiKey.CREATE_TOPICS, 1, name=name(number), num_partitions=size
        )
        yield case(
            f"{size:,} partitions (scale)", ApiKey.OFFSET_COMMIT, 1, size, name=name(number), group_id="all"
        )
    title = f"{partitions:,} partitions (scale)"
    yield case(title, ApiKey.METADATA, topics=None)
    yield case(title, ApiKey.DESCRIBE_LOG_DIRS, topics=None)
    yield case(title, ApiKey.LIST_PARTITION_REASSIGNMENTS, topics=None)
    yield case(title, ApiKey.FETCH, min(count, 10), WIDE, min_bytes=50 * MIB, max_wait_ms=100)
    yield case(title, ApiKey.OFFSET_FETCH, 1, group_id="all", topics=None)
    yield case(title, ApiKey.DELETE_GROUPS, 1, text=lambda _: "all")
    for number in range(2):
        yield from join(
            title, "scale", str(number), subscribed_topic_names=[name(n) for n in range(count - number)]
        )
    yield case(title, ApiKey.DELETE_TOPICS, count)


def exchange(port: int, request: bytes) -> str:
    """Send a request and drain its response without decoding it, which would hold up the second client."""
    with Wire(port, 300) as wire, wire.sock.makefile("rb") as stream:
        wire.sock.sendall(request)
        size = left = int.from_bytes(stream.read(4), "big")
        while left and (data := stream.read(min(left, MIB))):
            left -= len(data)
    return f"{size:,} bytes" if size and not left else "closed"


def measure(broker: BarnabasBroker, load: Callable[[], str]) -> tuple[float, float, float, str]:
    """Return delay and cpu in ms, then the load's own seconds and its result."""
    cpu_s = partial(time.clock_gettime, ~broker.pid << 3 | 2)  # clock_getcpuclockid(3)
    probe = produce_request("probe", batch_of(EMPTY, 1, Codec.GZIP))
    began = time.monotonic()
    delay = cpu = 0.0
    with Wire(broker.port, 300) as wire, ThreadPoolExecutor(1) as pool:
        sender = pool.submit(lambda: (load(), time.monotonic()))
        idle = 0
        while idle < 5:  # work can continue after the response
            start, start_cpu = time.monotonic(), cpu_s()
            assert wire.ask(probe, 9).responses[0].partition_responses[0].error_code == 0
            delay, cpu = max(delay, time.monotonic() - start), max(cpu, cpu_s() - start_cpu)
            time.sleep(0.003)
            idle = 0 if not sender.done() or cpu_s() - start_cpu > 0.002 else idle + 1
    result, ended = sender.result()
    return delay * 1000, cpu * 1000, ended - began, result


def main() -> int:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument(
        "--only", default="", help="run the cases whose title matches this regular expression"
    )
    parser.add_argument("--partitions", type=int, default=20_000, help="size of the large broker")
    parser.add_argument("--all-levels", action="store_true", help="also fill the outer arrays")
    parser.add_argument("--authorizer", action="store_true", help="check ACLs, which allow everything")
    parser.add_argument("--repeated", action="store_true", help="send many requests on many connections")
    options = parser.parse_args()
    overrides = {"group.initial.rebalance.delay.ms": "0", "group.consumer.assignment.interval.ms": "0"}
    if options.authorizer:
        overrides |= AUTHORIZER | {"super.users": "", "allow.everyone.if.no.acl.found": "true"}
    target_ms, ports = REPEATED_TARGET_MS if options.repeated else TARGET_MS, free_ports(1)
    if options.repeated:
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        overrides |= AUTHORIZER | sasl_listener("SASL_PLAINTEXT", "alice", "bob")
        overrides |= {
            "listeners": f"PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:{ports[0]}",
            "allow.everyone.if.no.acl.found": "false",
        }
    delays, failures = [], []
    with (
        tempfile.TemporaryDirectory() as directory,
        BarnabasBroker(Path(directory), overrides=overrides) as broker,
        Wire(broker.port) as wire,
    ):
        resource.prlimit(broker.pid, resource.RLIMIT_AS, (MEMORY_BYTES, MEMORY_BYTES))
        wire.make_topic("probe")
        for key_type in (0, 1):
            wire.ask(m.FindCoordinatorRequest(key_type=key_type), 3)
        first = case(f"{WIDE:,} partitions", ApiKey.CREATE_TOPICS, 1, num_partitions=WIDE)
        print(f"{'request':64}{'delay ms':>9}{'cpu ms':>8}{'took s':>8}  response")
        cases: Iterable[tuple[str, Callable[[], bytes | str]]] = (
            loads(wire, ports[0], frame, EMPTY)
            if options.repeated
            else chain(
                state_cases(wire),
                batch_cases(wire),
                limit_cases(options.all_levels),
                scale_cases(options.partitions),
            )
        )
        for title, make in chain([first], cases):
            if make is not first[1] and not re.search(options.only, title):
                continue
            is_load = options.repeated and make is not first[1]
            load: Any = make if is_load else partial(exchange, broker.port, cast("bytes", make()))
            logged = broker.log_path.stat().st_size
            delay_ms, cpu_ms, took_s, result = measure(broker, load)
            log = broker.log_path.read_bytes()[logged:]
            is_refused = b"The request " in log
            if b"Traceback" in log or ("past the" in title and not is_refused):
                failures.append(f"{title}: {log[-1000:].decode(errors='replace') or 'not refused'}")
            print(
                f"{title:64}{delay_ms:9.0f}{cpu_ms:8.0f}{took_s:8.2f}  {result}{', refused' * is_refused}",
                flush=True,
            )
            delays.append((delay_ms, title))
        peak = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.pid}/status").read_text())[0]
        broker.kill()
    missed = sum(delay_ms > target_ms for delay_ms, _ in delays)
    print("longest delay: {:.0f} ms ({})".format(*max(delays)))
    print(
        f"{missed} of {len(delays)} cases above {target_ms} ms; peak memory {int(peak) // 1024} MiB",
        *failures,
        sep="\n",
    )
    return int(bool(missed or failures))


if __name__ == "__main__":
    sys.exit(main())
