"""No API escapes the limits: its most expensive request, on many connections at once, over the largest state.

The normal run has a fiftieth of the full sizes. Each route needs a case in tests/support/route_loads.py.
"""

import re
import sys
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

import pytest

from barnabas.base.limits import STREAMS_TASKS_MAX
from barnabas.config.streams_group import IN_MEMORY_PLUGIN
from barnabas.handlers.routes import ROUTES
from barnabas.protocol import messages as m
from harness.broker import LONG_RUNNING, BarnabasBroker
from harness.flood import PROBE_TOPIC, cpu_s, flood, slowness
from harness.kafka import free_ports
from harness.security import AUTHORIZER, add_acls, log_in, sasl_listener
from harness.streams import VERSION, StreamsMember, subtopology, topology
from harness.wire import Wire, decode_response, frame_of
from tests.support.route_loads import CASES, OWNERS, World, version_of

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")

MIB = 1024 * 1024
ADDRESS_SPACE_BYTES = 2 * 10**9
STATE_BYTES_MAX = 700 * MIB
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

The manual lists them as a pause of their own. They depend on the whole heap, so they are not charged to the
API during which they happen.
"""


class Size(NamedTuple):
    """The size of a run.

    Attributes:
        load_s: the processor time that all connections' requests should take together.
        memory_bytes: connections.max.memory.bytes. Memory may grow by twice that.
        wait_s: the longest wait of another client, on the reference machine.
    """

    scale: float
    load_s: float
    connections: range
    memory_bytes: int
    wait_s: float


QUICK = Size(0.02, 0.3, range(16, 64), 16 * MIB, 0.25)
FULL = Size(1, 3, range(4, 200), 256 * MIB, 0.25)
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
            f"{len(sends)} connections: {found.cpu_s:.2f} s, wait {found.wait_s:.3f} s, "
            f"{found.growth_bytes >> 20} MiB, collection {collection_s} s, slowness {slowness():.1f}"
        )
        assert "Traceback" not in log
        assert "The request " not in log, "it is past the limits of its route"
        assert found.growth_bytes < 2 * self.size.memory_bytes
        found = found._replace(wait_s=found.wait_s - collection_s)
        assert found.wait_s < self.size.wait_s * slowness()
        return found


@contextmanager
def running(directory, size):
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
    program = ["prlimit", f"--as={ADDRESS_SPACE_BYTES}", sys.executable, "-c", TIMING_COLLECTIONS]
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
        assert case.code in error_codes(decode_response(alone.receive_frame(), key, version_of(key)))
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


@pytest.fixture(scope="module", params=SIZES)
def loaded(request, tmp_path_factory):
    """Returns a broker and its state. A new one replaces it once the cases have left too much behind."""

    def current():
        if not made or made[0].broker.rss_bytes() > STATE_BYTES_MAX:
            stack.close()
            target = stack.enter_context(running(tmp_path_factory.mktemp("loads"), request.param))
            made[:] = target, World(target.connect, request.param.scale)
            stack.enter_context(made[1].wire)
        return made

    made = []
    with ExitStack() as stack:
        yield current


@pytest.mark.timeout(2 * TIMEOUT_S)
@pytest.mark.parametrize("key", [pytest.param(key, id=route.spec.name) for key, route in ROUTES.items()])
def test_each_api_stays_within_the_limits_on_many_connections(loaded, key):
    assert key in CASES, "add the API's most expensive request to tests/support/route_loads.py"
    load_route(*loaded(), key, CASES[key])


def test_a_user_without_acls_lists_many_tokens_on_many_connections(tmp_path):
    with running(tmp_path, QUICK) as target, ExitStack() as stack:
        wires = [stack.enter_context(target.connect("nobody")) for _ in range(40)]
        request = World.token_request(None)
        for _ in range(500):
            assert wires[0].ask(request, 3).error_code == 0
        listing = m.DescribeDelegationTokenRequest(owners=None)
        target.flood([(wire, frame_of(listing, 3)) for wire in wires])
        assert len(stack.enter_context(target.connect("nobody")).ask(listing, 3).tokens) == 500


@pytest.mark.slow
@pytest.mark.parametrize(
    ("subtopologies", "inputs", "changelogs", "threads"),
    [(5000, 1, [], 1), (2500, 1, ["changelog"], 3), (5, 4, [], 2)],
    ids=["most subtopologies", "standby replicas", "most inputs"],
)
def test_the_heartbeats_of_streams_applications_that_start_together_do_not_add_up(
    tmp_path, subtopologies, inputs, changelogs, threads
):
    sources = [f"input{n}" for n in range(inputs)]
    graph = topology(*(subtopology(str(n), sources, changelogs=changelogs) for n in range(subtopologies)))
    endpoint = m.StreamsGroupHeartbeatRequestEndpoint
    with running(tmp_path, FULL._replace(wait_s=10)) as target, ExitStack() as stack:
        world = World(target.connect, 0.001)
        stack.enter_context(world.wire)
        for name in sources + changelogs:
            world.wire.make_topic(name, STREAMS_TASKS_MAX // subtopologies)
        flood(target.broker.pid, world.wire, [], TIMEOUT_S)
        members = {
            StreamsMember(f"app{app}", str(n), graph, user_endpoint=endpoint(host="h", port=n)): (
                stack.enter_context(target.connect())
            )
            for app in range(6)
            for n in range(threads)
        }
        floods = []
        while not all(member.active and not member.must_report for member in members):
            assert len(floods) < 100
            floods.append(target.flood([(wire, with_offsets(one)) for one, wire in members.items()]))
            for member, wire in members.items():
                response = decode_response(wire.receive_frame(), 88, VERSION)
                assert response.error_code == 0, response.error_message
                member.adopt(response)
    assert all(member.standby for member in members) == bool(changelogs)
    longest = max(floods)
    assert longest.wait_s < longest.cpu_s / 2
    assert longest.wait_s < FULL.wait_s * slowness()


def with_offsets(member):
    offset = m.StreamsGroupHeartbeatRequestTaskOffset
    offsets = [offset(subtopology_id=name, partition=n) for name, n in member.active | member.standby]
    return frame_of(member.request(task_offsets=offsets, task_end_offsets=offsets), VERSION)
