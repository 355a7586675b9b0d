"""Feeds the C extension and its Python references the same valid and corrupted inputs.

Run as a program, it builds the extension with AddressSanitizer and UBSan first:

    python -m tests.fuzz.native_cases [ROUNDS [SEED]]
"""

import ctypes
import importlib.util
import os
import random
import subprocess
import sys
import sysconfig
import tempfile
from contextlib import suppress
from functools import partial
from pathlib import Path
from unittest import mock

from xxhash import xxh3_128_digest

from barnabas import native
from barnabas.base.errors import DecodeError
from barnabas.coordinator.groups.record_codec import encode_offset_commit_in_python
from barnabas.fetch.response import NATIVE_VERSIONS
from barnabas.handlers import request_times
from barnabas.handlers.api import api_00_produce
from barnabas.protocol import frames, messages, schema
from barnabas.protocol.native_decoder import MESSAGES
from barnabas.protocol.record_batch_builder import encode_records_in_python
from barnabas.protocol.record_walk import (
    find_record_in_python,
    may_have_key_in_python,
    may_start_with_zero_in_python,
    walk_records_in_python,
)
from barnabas.protocol.records import encode_record
from barnabas.replica.fetch import FetchPartition, FetchPartitionResult
from barnabas.replica.produce import AppendPartitionResult
from barnabas.storage.compaction import record_work
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.producer_state.entry import BatchMetadata, ProducerState, pack_producers_in_python
from barnabas.system.region import FileSlice, LeasedFile
from harness.sim.disk import MemoryDisk
from tests.support.compaction_setup import key_batch
from tests.support.message_values import random_message, random_scalar
from tests.support.reference_encoders import encode_fetch_response, encode_produce_response

EDGES = [b"", b"\0", b"\1", b"\x7f", b"\x80", b"\xff"] + [
    b"\xfe" + b"\xff" * width + bytes([last]) for width in (3, 8) for last in (0, 1, 2, 7, 8, 15, 16, 128)
]


def corrupted(data, rng):
    data = bytearray(data)
    for _ in range(rng.choice((0, 1, 1, 3))):
        at = rng.randrange(len(data) + 1)
        piece = rng.choice((rng.randbytes(1), rng.choice(EDGES)))
        data[at : at + rng.choice((1, len(piece), len(piece), len(data)))] = piece
    return unpadded(data)


def unpadded(data):
    """Return a view that ends where its allocation ends, so that reading one byte too many is detected."""
    padded = bytes(32) + data  # ctypes stores short arrays inside the object
    return memoryview((ctypes.c_ubyte * len(padded)).from_buffer_copy(padded)).cast("B")[32:]


def outcome(function, *arguments):
    try:
        return function(*arguments)
    except DecodeError as error:
        return repr(error)


def record_cases(rng):
    def field():
        return rng.choice((None, b"\0\1", rng.randbytes(rng.choice((0, 1, 3, 5, 63, 64)))))

    count = rng.choice((0, 1, 1, 2, 5))
    records = [
        encode_record(
            random_scalar(rng.choice(("int8", "int64")), rng),
            index if rng.random() < 0.9 else random_scalar("int32", rng),
            field(),
            field(),
            [("h", field())] * rng.randrange(3),
        )
        for index in range(count)
    ]
    section = corrupted(b"".join(records), rng)
    count += rng.choice((0, 0, 0, 0, 0, 1, -1, 1 << 31))
    yield native.extension.walk_records, walk_records_in_python, (section, count)
    times = [rng.choice((0, random_scalar("int8", rng), random_scalar("int64", rng))) for _ in range(3)]
    wanted = section, count, *times[:2], rng.choice((-1, 0, 2, 1 << 40))
    yield native.extension.find_record, find_record_in_python, wanted
    key = b"".join(records)[5 : 5 + rng.choice((0, 1, 3, 63))]  # often the start of the first key
    yield native.extension.may_have_key, may_have_key_in_python, (section, key, rng.choice((0, 1, 2, 8)))
    yield native.extension.may_start_with_zero, may_start_with_zero_in_python, (section, rng.random() < 0.5)
    verdicts = unpadded(bytes(rng.randrange(5) for _ in range(count % 8)))
    copied = section, verdicts, times[0], rng.choice((None, times[1])), rng.choice((None, times[2]))
    yield native.extension.keep_records, record_work.keep_records_in_python, copied


def map_and_judge(map_keys, judge_records, batches, *, slots, first_offset, seed, tombstones_stay):
    """Map batches as compaction does, until the table is full. Return all that the two functions leave."""
    table, verdicts = bytearray(slots * record_work.SLOT_BYTES), bytearray(b"\4") * (seed % 40)
    keyed, room, results = (table, xxh3_128_digest, seed), slots - 1, []
    for batch in batches:
        results.append(map_keys(*batch, *keyed, room, verdicts, first_offset))
        room -= results[-1][1]
    end_offset = max(end for _, _, end in results)
    judged = [judge_records(*batch, *keyed, end_offset, tombstones_stay) for batch in batches]
    return results, table, verdicts, judged


def compaction_cases(rng):
    batches, offset = [], (start := rng.choice((0, 250, (1 << 63) - 99)))
    for _ in range(rng.randrange(1, 4)):
        deltas = sorted(rng.sample(range(12), rng.randrange(1, 13)))
        keys = (None, b"", *(bytes([number]) * number for number in range(1, 12)))
        section = b"".join(
            encode_record(0, delta, rng.choice(keys), rng.choice((None, b"", b"value")), [])
            for delta in deltas
        )
        count = len(deltas) + (rng.choice((1, -1, -99, 1 << 30)) if rng.random() < 0.05 else 0)
        last_delta = rng.choice((deltas[-1], 11, 11, 11, 11, 11, len(deltas) - 1, 5))
        section = corrupted(section, rng) if rng.random() < 0.2 else unpadded(section)
        batches.append((section, count, offset, last_delta))
        offset += 12
    run = partial(
        map_and_judge,
        batches=batches,
        slots=rng.randrange(1, 20),
        first_offset=start + rng.choice((0, 0, 5)),
        seed=rng.getrandbits(64),
        tombstones_stay=rng.random() < 0.5,
    )
    in_c = partial(run, native.extension.map_keys, native.extension.judge_records)
    yield in_c, partial(run, record_work.map_keys_in_python, record_work.judge_records_in_python), ()


def plain_batch_cases(rng):
    """Only the sanitizers judge the result here; test_plain_batches.py compares it with Python's."""
    batches = [
        key_batch(3 * index, *[(rng.choice(("a", "b", None)), rng.choice(("v", None)))] * rng.randrange(1, 4))
        for index in range(rng.randrange(4))
    ]
    piece = corrupted(b"".join(batches), rng)
    position = rng.choice((0, 0, 0, rng.randrange(len(piece) + 1)))

    def stays_within_the_piece():
        keyed = bytearray(9 * record_work.SLOT_BYTES), xxh3_128_digest, 1
        ends = [native.extension.pass_sound_bytes(piece, 0, 99)[0]]
        with suppress(DecodeError):
            ends += native.extension.map_plain_batches(piece, position, *keyed, 8, bytearray(5), 0)[:1]
        with suppress(DecodeError):
            ends += native.extension.filter_plain_batches(piece, position, *keyed, 7, frozenset((2,)), [])[:1]
        return all(0 <= end <= len(piece) for end in ends)

    yield stays_within_the_piece, lambda: True, ()


def request_cases(rng):
    spec = schema.load(rng.choice(MESSAGES))
    version = rng.choice(spec.head.versions)
    frame = corrupted(b"head" + random_message(spec, version, rng).encode(version), rng)
    decode = getattr(messages, spec.head.name).decoder(version)
    yield decode, decode.args[-1], (frame, 4, rng.choice((1000, 1000, rng.randrange(8))))


def response_cases(rng):
    def numbers(*kinds):
        return [random_scalar(f"int{bits}", rng) for bits in kinds]

    version = rng.choice(sorted(api_00_produce.NATIVE_VERSIONS))
    topics = random_message(schema.load("ProduceRequest"), version, rng).topic_data
    partitions = [
        FetchPartition(topic.name, topic.topic_id, data.index, 0, 0)
        for topic in topics
        for data in topic.partition_data
    ]
    appended = [AppendPartitionResult(*numbers(16, 64, 64, 64, 64)) for _ in partitions]
    fetched = [FetchPartitionResult(*numbers(16, 64, 64, 64)) for _ in partitions]
    leased = LeasedFile(MemoryDisk().open("records", create=True))
    for result in fetched:
        result.records = rng.choice((None, FileSlice(leased, 0, 1 << rng.randrange(31))))
        result.aborted_transactions = rng.choice((None, (), [AbortedTransaction(*numbers(64, 64, 8, 8))] * 2))
        result.preferred_read_replica = rng.randrange(-1, 3)
    if partitions and rng.random() < 0.2:
        setattr(rng.choice(fetched), *rng.choice((("leader_id", 0), ("diverging_epoch", (1, 2)))))
        details = ("leader_id", 0), ("error_message", ""), ("record_errors", [1])
        setattr(rng.choice(appended), *rng.choice(details))
    arguments = version, b"head", topics, appended
    yield native.extension.encode_produce_response, encode_produce_response, arguments
    arguments = rng.choice(sorted(NATIVE_VERSIONS)), b"", *numbers(32), partitions, fetched
    yield encode_fetch_response_in_c, encode_fetch_response, arguments


def encode_fetch_response_in_c(*arguments):
    parts = native.extension.encode_fetch_response(*arguments)
    return parts and [part for part in parts if len(part)]


def commit_cases(rng):
    def text():
        return rng.choice(("", "group", "é" * 63, "x" * 127, "x" * 32767, "é" * 16384))

    def number():
        return rng.choice(
            (random_scalar("int32", rng), random_scalar("int32", rng), random_scalar("int64", rng), 1 << 63)
        )

    key = messages.OffsetCommitKey(group=text(), topic=text(), partition=number())
    value = messages.OffsetCommitValue(
        offset=number(),
        leader_epoch=number(),
        metadata=text(),
        commit_timestamp=number(),
        topic_id=rng.choice((bytes(16), rng.randbytes(16))),
    )
    yield native.extension.encode_offset_commit, encode_offset_commit_in_python, (key, value)
    fields = [(rng.randbytes(rng.randrange(70)), rng.choice((None, b"", bytes(64), bytes(9000))))]
    yield native.extension.encode_records, encode_records_in_python, (fields * rng.choice((0, 1, 2, 70)),)


def producer_cases(rng):
    states = [ProducerState(random_scalar("int64", rng)) for _ in range(rng.randrange(4))]
    for state in states:
        state.epoch, state.coordinator_epoch = random_scalar("int16", rng), random_scalar("int32", rng)
        state.last_timestamp = random_scalar("int64", rng)
        state.txn_first_offset = rng.choice((None, rng.getrandbits(63)))
        sequence = rng.choice((-1, 2**31 - 9))
        for _ in range(rng.randrange(10)):
            delta = rng.choice((0, 0, 3, 2**29))
            sequence = (sequence + delta + (1 if rng.random() < 0.9 else 2)) % 2**31
            last = sequence if rng.random() < 0.95 else -1  # coordinators use no sequences
            state.add_batch(BatchMetadata(last, rng.getrandbits(63), delta, random_scalar("int64", rng)))
    yield native.extension.pack_producers, pack_producers_in_python, (states,)


def decode_header(extension, frame):
    with mock.patch.object(frames, "extension", extension):
        return frames.decode_request_header(frame)


def header_cases(rng):
    client_id = rng.choice((None, "", "client", "é" * 70))
    header = frames.encode_request_header(rng.randrange(4), rng.randrange(20), rng.getrandbits(31), client_id)
    frame = corrupted(header + b"body", rng)
    yield partial(decode_header, native.extension), partial(decode_header, None), (frame,)


def duration_cases(rng):
    def counted(count, *moments):
        times = request_times.RequestTimes(0, 0)
        count(times, *moments)
        return times.statistics()

    moments = [rng.getrandbits(rng.randrange(1, 45)) for _ in range(4)]
    moments[1] = rng.choice((moments[1], -1))
    in_c, reference = native.extension.count_request, request_times.count_request
    yield partial(counted, in_c), partial(counted, reference), moments


def compare(rounds, seed):
    """Run random inputs through C and Python, assert equal outcomes, and return the share accepted."""
    rng, accepted = random.Random(seed), []
    for number in range(rounds):
        kinds = (
            record_cases,
            compaction_cases,
            plain_batch_cases,
            request_cases,
            response_cases,
            commit_cases,
            header_cases,
            duration_cases,
            producer_cases,
        )
        for in_c, reference, arguments in (case for kind in kinds for case in kind(rng)):
            expected = outcome(reference, *arguments)
            assert outcome(in_c, *arguments) == expected, (seed, number, in_c)
            accepted.append(not isinstance(expected, str))
    return sum(accepted) / len(accepted)


def run_sanitized(arguments):
    with tempfile.TemporaryDirectory() as folder:
        library = f"{folder}/_speedups.so"
        flags = (
            "-std=c23 -shared -fPIC -g -O1 -Wall -Wextra -Werror "
            "-fsanitize=address,undefined -fno-sanitize-recover"
        )
        sources = Path(native.__file__).parent.glob("*.c")
        include = sysconfig.get_path("include")
        subprocess.run(["gcc", *flags.split(), "-isystem", include, *sources, "-o", library], check=True)
        environment = os.environ | {
            "LD_PRELOAD": subprocess.check_output(["gcc", "-print-file-name=libasan.so"], text=True).strip(),
            "ASAN_OPTIONS": "detect_leaks=0",  # the interpreter does not free everything at exit
            "PYTHONMALLOC": "malloc",
            "SANITIZED_LIBRARY": library,
        }
        return subprocess.call([sys.executable, "-m", __spec__.name, *arguments], env=environment)


def main(rounds="20000", seed="1"):
    if "SANITIZED_LIBRARY" not in os.environ:
        sys.exit(run_sanitized([rounds, seed]))
    spec = importlib.util.spec_from_file_location("_speedups", os.environ["SANITIZED_LIBRARY"])
    native.extension = importlib.util.module_from_spec(spec)
    print(f"{rounds} rounds under the sanitizers, {compare(int(rounds), int(seed)):.0%} of inputs valid")
    print(f"{fuzz_fast_path(int(rounds) // 5000, int(seed))} requests on the fast path under the sanitizers")


def fuzz_fast_path(runs, first_seed):
    from barnabas.replica import grants
    from tests.fast_path import commits, traffic

    grants.extension, count = native.extension, 0
    for number in range(runs + (runs + 1) // 2):
        with tempfile.TemporaryDirectory() as directory:
            paths = traffic.compare(
                first_seed + number,
                1500,
                Path(directory),
                corruption_rate=0.25,
                is_durable=number >= runs,
                quotas_from=1001 if number >= runs else 0,
            )
        count += paths["Produce"][""] + paths["Fetch"][""]
    for number in range((runs + 1) // 2):
        with tempfile.TemporaryDirectory() as directory:
            count += commits.compare(
                first_seed + number, 1000, Path(directory) if number % 2 else None, 0.25
            )[""]
    return count


if __name__ == "__main__":
    main(*sys.argv[1:])
