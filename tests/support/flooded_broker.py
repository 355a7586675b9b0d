"""A broker in limited address space, with checks of its memory and another client's wait under a load.

The broker has SASL, an authorizer and `connections.max.memory.bytes`. The wait is the processor time that it
uses during one round trip of the other client, garbage collections included (`harness/flood.py`). A check
fails if memory grows by twice that setting, or if the wait exceeds the size's limit, scaled up for a slow
machine. The checks have never run against a cluster.
"""

import re
import sys
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

import pytest

from barnabas.config.streams_group import IN_MEMORY_PLUGIN
from harness.broker import LONG_RUNNING, BarnabasBroker
from harness.flood import PROBE_TOPIC, cpu_s, flood, slowness
from harness.ports import free_ports
from harness.security import AUTHORIZER, add_acls, log_in, sasl_listener
from harness.wire import Wire, decode_response
from tests.support.route_loads import OWNERS, version_of

MIB = 1024 * 1024
ADDRESS_SPACE_BYTES = 2 * 10**9
TIMEOUT_S = 300

TIMING_COLLECTIONS = """
import gc, runpy, sys, time

def note(phase, info, began_s=[0]):
    if phase == "start":
        began_s[0] = time.process_time()
    elif info["generation"] == 2:
        print(f"full collection: {time.process_time() - began_s[0]:.3f} s", file=sys.stderr)

gc.callbacks.append(note)
runpy.run_module("barnabas", run_name="__main__", alter_sys=True)
"""
"""Runs the broker, and logs Python's full garbage collections.

They are part of the measured wait, and are printed to explain a long one.
"""


class Size(NamedTuple):
    """The size of a run.

    Attributes:
        load_s: the processor time that all connections' requests should take together.
        memory_bytes: connections.max.memory.bytes. Memory may grow by twice that.
        wait_s: the longest wait of another client, on the reference machine.
        is_largest: groups and topics are as large as the limits allow, instead of as large as promised.
    """

    scale: float
    load_s: float
    connections: range
    memory_bytes: int
    wait_s: float
    is_largest: bool = False


QUICK = Size(0.02, 0.3, range(16, 64), 16 * MIB, 0.25)
FULL = Size(1, 3, range(4, 200), 256 * MIB, 0.25)
LARGEST = FULL._replace(wait_s=10, is_largest=True)
"""Beyond the promise, pauses grow with the size. Everything must still work, in the same memory."""
SIZES = [pytest.param(QUICK, id="quick"), pytest.param(FULL, id="full", marks=pytest.mark.slow)]


class Target:
    """A broker with SASL and ACLs, in limited address space."""

    def __init__(self, broker, port, size):
        self.broker, self.port, self.size = broker, port, size

    def connect(self, user=OWNERS[0]):
        return log_in(Wire(self.port, TIMEOUT_S), user)

    def flood(self, sends):
        """Send (connection, frame) pairs at once, and check memory, another client's wait and the log."""
        logged = self.broker.log_path.stat().st_size
        with self.connect() as other:
            found = flood(self.broker.pid, other, sends, TIMEOUT_S)
        log = self.broker.log_path.read_bytes()[logged:].decode()
        collection_s = max(map(float, re.findall(r"full collection: (\S+)", log)), default=0)
        print(
            f"{len(sends)} connections: {found.cpu_s:.2f} s, wait {found.wait_s:.3f} s, {found.turns} turns, "
            f"{found.growth_bytes >> 20} MiB, collection {collection_s} s, slowness {slowness():.1f}"
        )
        assert "Traceback" not in log, log
        assert "The request " not in log, "it is past the limits of its route"
        assert found.growth_bytes < 2 * self.size.memory_bytes, found
        if found.wait_s >= self.size.wait_s * slowness():  # a virtual machine's speed changes within minutes
            slowness.cache_clear()
        assert found.wait_s < self.size.wait_s * slowness(), (found, slowness())
        return found


@contextmanager
def running(directory, size, address_space_bytes=ADDRESS_SPACE_BYTES):
    (port,) = free_ports(1)
    overrides = AUTHORIZER | LONG_RUNNING | sasl_listener("SASL_PLAINTEXT", *OWNERS, "nobody")
    overrides |= {
        "listeners": f"PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:{port}",
        "connections.max.memory.bytes": size.memory_bytes,
        "socket.request.max.bytes": size.memory_bytes // 4,
        "coordinator.max.state.bytes": 2048 * MIB,  # so that no case is refused because of an earlier one
        "delegation.token.secret.key": "secret",
        "group.initial.rebalance.delay.ms": 0,
        "group.streams.initial.rebalance.delay.ms": 0,
        "group.streams.num.standby.replicas": 2,
        "group.streams.topology.description.plugin.class": IN_MEMORY_PLUGIN,
        "offsets.topic.num.partitions": 2,
        "transaction.state.log.num.partitions": 2,
        "share.coordinator.state.topic.num.partitions": 2,
    }
    for kind in ("consumer", "share", "streams"):
        overrides[f"group.{kind}.assignment.interval.ms"] = 0
        overrides[f"group.{kind}.session.timeout.ms"] = overrides[f"group.{kind}.max.session.timeout.ms"] = (
            10**7
        )
    program = ["prlimit", f"--as={address_space_bytes}", sys.executable, "-c", TIMING_COLLECTIONS]
    with BarnabasBroker(directory, overrides=overrides, program=program) as broker:
        with Wire(broker.port) as admin:
            admin.make_topic(PROBE_TOPIC)
            kinds = ("topic *", "group *", "transactional_id *", "delegation_token *", "cluster")
            add_acls(admin, *(f"{user} allow all {kind}" for user in OWNERS for kind in kinds))
        yield Target(broker, port, size)
        broker.kill()


def load_route(target, world, key, case):
    pid = target.broker.pid
    for name in case.needs:
        getattr(world, name)
    flood(pid, world.wire, [], TIMEOUT_S)  # until the work in the background has ended
    with ExitStack() as stack:
        alone, began_s = stack.enter_context(target.connect()), cpu_s(pid)
        frame = case.frame(world, 0)
        cost_s = cpu_s(pid) - began_s + target.flood([(alone, frame)]).cpu_s
        wanted, allowed = int(target.size.load_s / cost_s), target.size.connections
        codes = error_codes(decode_response(alone.receive_frame(), key, version_of(key)))
        assert case.code in codes, codes
        count = min(max(wanted, allowed.start), allowed.stop)
        frames = [case.frame(world, number) for number in range(1, count + 1)]
        target.flood([(stack.enter_context(target.connect()), frame) for frame in frames])


def error_codes(struct):
    """Return the error codes in a response's innermost structures that have one; {0} without any."""
    fields = [getattr(struct, name, None) for name in struct.__slots__]
    inner = [
        one for field in fields if isinstance(field, list) for one in field[:20] if hasattr(one, "__slots__")
    ]
    own = getattr(struct, "error_code", getattr(struct, "partition_error_code", 0))
    return {own} if own or not inner else set().union(*map(error_codes, inner))
