"""What one request on the fast path may cost in time and memory."""

from itertools import count
from types import SimpleNamespace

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
