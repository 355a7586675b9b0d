"""What one request on the fast path may cost in time and memory, and the interpreters that it runs on."""

import re
from itertools import count
from pathlib import Path
from types import SimpleNamespace

from barnabas import native
from barnabas.protocol.compression import Codec
from harness.sim.clock import ManualClock
from tests.fast_path.stage import running
from tests.fast_path.steady import PRODUCE, Steady


def test_slow_decompression_is_left_to_the_python_path(monkeypatch):
    with running() as broker:
        steady = Steady(broker, partitions=5)
        steady.produce(codec=Codec.SNAPPY)
        with monkeypatch.context() as patch:
            ticks = count(broker.services.clock.monotonic_us(), 4000)
            patch.setattr(ManualClock, "monotonic_us", lambda _: next(ticks))
            assert steady.produce(codec=Codec.SNAPPY) == [(0, 2)] * 5
        assert broker.paths("Produce") == {"segment": 1, "": 1, "size": 1}


def test_a_waiting_produce_is_charged_memory_for_its_frame_and_partitions():
    with running() as broker:
        steady, held = Steady(broker, partitions=10), []
        for number in steady.numbers:
            broker.assign(broker.partition("t", number), 1, (1, 2), (1, 2), is_new_epoch=False)
        steady.client.memory = SimpleNamespace(hold=held.append)
        steady.client.send(steady.produce_request(acks=-1, value=bytes(1500)), PRODUCE)
        assert broker.paths("Produce")[""] == 1
        assert 21_000 < sum(held) < 23_000


def test_no_c_format_string_uses_the_hash_length_suffix():
    """Built with the headers of Python 3.13, a `#` format fails on Python 3.11 and 3.12."""
    for path in Path(native.__file__).parent.glob("*.[ch]"):
        assert not re.search(r'"[^"\n]*[syz]#[^"\n]*"', path.read_text()), path
