"""Whole brokers and the embedded controller in one thread, on simulated time, disks and network.

Only the event loop, the worker threads and the sockets are replaced. A connection delivers in order, like
TCP: a delay holds up everything after it, and a loss silences it until one side gives up.
"""

import logging
import random
from collections import deque
from contextlib import ExitStack, contextmanager
from copy import deepcopy
from functools import partial
from types import SimpleNamespace
from unittest import mock

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.timeline import Timeline
from barnabas.client.cluster import Cluster, Retry
from barnabas.client.errors import ConnectionLostError
from barnabas.client.recovery import Recovery
from barnabas.cluster.channel import Channel, Connector
from barnabas.config.settings import load_settings
from barnabas.handlers.controller.memory_connection import MemoryConnection
from barnabas.net.listener_traffic import ListenerTraffic
from barnabas.protocol import messages as m
from barnabas.server.broker import Broker
from barnabas.server.controller_node import ControllerNode
from barnabas.system.region import FileSlice
from barnabas.system.worker import run_inline
from barnabas.timing.timer_wheel import TimerWheel
from harness.cluster import CLUSTER_ID
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from tests.support.seeded_entropy import SeededEntropy

CLIENT, CONTROLLER = 0, 101
STRANGER, DEPOSED = 102, 103
"""The ports of another cluster's controller, which has the same node id, and of a deposed controller."""
OTHER_CLUSTER_ID = "anothercluster0000000w"
EVERY_CONTROLLER = {
    "controller_quorum_bootstrap_servers": ",".join(f"localhost:{n}" for n in (CONTROLLER, STRANGER, DEPOSED))
}
"""The setting with which brokers also try those two ports."""
SESSION_MS, LAG_MS = 900, 1000

SETTINGS = {
    "log.dirs": "/data",
    "controller.quorum.voters": f"{CONTROLLER}@localhost:{CONTROLLER}",
    "broker.session.timeout.ms": SESSION_MS,
    "broker.heartbeat.interval.ms": 300,
    "controlled.shutdown.timeout.ms": 12_000,
    "controller.socket.timeout.ms": 600,
    "controller.quorum.request.timeout.ms": 300,
    "socket.connection.setup.timeout.ms": 400,
    "replica.lag.time.max.ms": LAG_MS,
    "replica.fetch.wait.max.ms": 300,
    "replica.fetch.backoff.ms": 200,
    "replica.socket.timeout.ms": 700,
    "replica.high.watermark.checkpoint.interval.ms": 1000,
    "request.timeout.ms": 400,
    "offsets.commit.timeout.ms": 200,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 1,
    "min.insync.replicas": 2,
    "cold.read.threads": 0,
    "log.cleaner.enable": "false",
}


class Loop:
    """Stands in for a node's Reactor. A node's port is its id."""

    def __init__(self, world, node_id, timers, **_):
        self.world, self.node_id, self.timers = world, node_id, timers
        self.calls = deque()
        self.call_soon = self.call_at_turn_end = self.call_soon_threadsafe = self.calls.append
        self.call_promptly = self.calls.append
        self.hooks, self.links = [], {}
        self.add_stopping_hook = self.hooks.append
        self.run_turn = world.step
        self.handler = self.traffic = None
        self.admits, self.is_stopping, self.paused_until_ms = True, False, 0
        world.loops[node_id] = self

    def defer(self, callback):
        """Treat all requests before the next iteration as having arrived together."""
        self.calls.append(callback)
        return True

    def call_later(self, delay_ms, callback):
        return self.timers.add(self.world.now_ms + delay_ms, callback)

    def listen(self, config, handler):
        self.handler, self.traffic = handler, ListenerTraffic(config)
        return SimpleNamespace(port=config.port, traffic=self.traffic)

    def admit_connections(self, admits):
        self.admits = admits

    def stop(self, _deadline_ms):
        self.is_stopping = True

    def run(self):
        self.world.run_until(lambda: self.is_stopping)
        for hook in self.hooks:
            hook()
        self.close()

    def close(self):
        del self.world.loops[self.node_id]
        for link in list(self.links):
            link.send(None)

    def _ignore(self, *_):
        """Do nothing: connection limits and fairness are not simulated."""

    limit_connections = limit_listener = watch_socket = _ignore

    def due_ms(self):
        due_ms = 0 if self.calls else self.timers.next_deadline_ms()
        return float("inf") if due_ms is None else max(due_ms, self.paused_until_ms)

    def connections(self):
        return []

    def turn(self):
        self.timers.advance(self.world.now_ms)
        while self.calls:
            self.calls.popleft()()


class Threads:
    """Stands in for WorkerThreads and the other pools: the work runs later, on the loop."""

    def __init__(self, deliver, **_):
        self.run = lambda work, done: deliver(partial(run_inline, work, done))
        self.run_reads = self.run_syncs = self.run_housekeeping = self.run_computation = self.run
        self.run_decompression = self.run

    def close(self):
        """Do nothing: there are no threads."""


class Pipe:
    """One direction of a connection. Sending None closes it."""

    def __init__(self, source, target, receive):
        self.source, self.target, self.receive = source, target, receive
        self.queue, self.is_silent = deque(), False
        source.links[self] = None

    def send(self, frame, api_key=None):
        world = self.source.world
        self.is_silent |= world.random.random() < world.loss
        if frame is None:
            self.source.links.pop(self, None)
        if not self.is_silent:
            self.queue.append((frame, api_key))
            if len(self.queue) == 1:
                self.target.call_later(world.delay_ms(), self._arrive)

    def _arrive(self):
        while self.queue:
            frame, api_key = self.queue[0]
            if any(
                holds(self.source.node_id, self.target.node_id, api_key) for holds in self.source.world.holds
            ):
                self.target.call_later(25, self._arrive)
                return
            self.queue.popleft()
            self.receive(frame)


class Link:
    """Stands in for OutboundConnection."""

    def __init__(self, loop, address, on_frame, on_lost, **_):
        self.on_frame, self.on_lost, self.is_closed = on_frame, on_lost, False
        server = loop.world.loops.get(loop.world.reused.get(address[1], address[1]))
        self.requests = None
        if server is None or not server.admits:
            loop.call_later(1, partial(self.receive, None))
        else:
            self.requests = Pipe(loop, server, Served(server, Pipe(server, loop, self.receive)).receive)

    def send(self, data):
        while data and self.requests:
            end = 4 + int.from_bytes(data[:4])
            self.requests.send(data[4:end], int.from_bytes(data[4:6]))
            data = data[end:]

    def since_progress_ms(self):
        return float("inf")  # frames arrive whole

    def receive(self, frame):
        if self.is_closed:
            return
        if frame is None:
            self.on_lost("closed")
        else:
            self.on_frame(memoryview(frame))

    def close(self):
        self.is_closed = True
        if self.requests:
            self.requests.send(None)


class Served(MemoryConnection):
    """The broker's side of a connection: one request at a time, unless the handler asks for the next."""

    traffic = None

    def __init__(self, loop, responses):
        super().__init__("simulated", None)
        self.loop, self.responses, self.traffic = loop, responses, loop.traffic
        self.listener_name = "CONTROLLER" if loop.node_id >= CONTROLLER else "PLAINTEXT"
        self.requests_in_flight, self.frames, self.api_key = 0, deque(), None

    def receive(self, frame):
        if frame is None:
            self.close("the peer left")
            return
        self.frames.append(frame)
        self._next()

    def show_waiting(self):
        self.loop.call_soon(self._next)

    def deliver_ahead(self):
        self.requests_in_flight += 1
        self.deliver(self.loop.handler, self.frames.popleft())

    def _next(self):
        if self.frames and self.is_open and self.requests_in_flight:
            self.loop.handler.request_waiting(self, memoryview(self.frames[0]))
        if self.frames and self.is_open and not self.requests_in_flight:
            self.requests_in_flight, self.api_key = 1, int.from_bytes(self.frames[0][:2])
            self.deliver(self.loop.handler, self.frames.popleft())

    def respond(self, parts, _when_sent=None):
        assert self.requests_in_flight, "a second response"
        self.requests_in_flight -= 1
        self.responses.send(b"".join(map(_content, parts)), self.api_key)
        self.loop.call_soon(self._next)

    def close(self, _reason):
        if self.is_open:
            self.is_open = False
            self.responses.send(None)
            self.loop.handler.connection_closed(self)


def _content(part):
    if not isinstance(part, FileSlice):
        return part
    content = part.read()
    part.release()
    return content


class SimulatedCluster(Cluster):
    """The commands' blocking client, with its requests sent through the simulated network."""

    def __init__(self, world):
        super().__init__([("localhost", node_id) for node_id in (1, 2, 3)])
        self.world = world
        self.retry = Retry(
            30, sleep=lambda s: world.run_for(int(s * 1000)), now_s=lambda: world.now_ms / 1000
        )

    def begin_shutdown(self):
        """Do nothing: no request is in flight, and retries take no real time."""

    def _connect(self, _host, port):
        port = self.world.reused.get(port, port)

        def request(_api_key, message, _extra_wait_s=0):
            if (response := self.world.ask(port, message)) is None:
                raise ConnectionLostError(f"no response from broker {port}")
            return response

        if port not in self.world.brokers:
            raise ConnectionLostError(f"cannot reach broker {port}")
        return SimpleNamespace(request=request, close=lambda: None)


class _NoInternalErrors(logging.Handler):
    def emit(self, record):
        if record.exc_info:
            raise SystemExit(record.getMessage()) from record.exc_info[1]  # past every `except Exception`


class ClusterSimulator(ExitStack):
    """A controller and three brokers; a context manager.

    Attributes:
        loss, stalls: the chance of each message to be lost, and to be delayed by up to a second.
        holds: (source, target, API key) -> whether such messages are stuck for now.
        reused: port -> the port of the node that new connections reach instead.
        cluster_ids: port -> the CLUSTER_ID with which a node starts on an empty disk.
    """

    def __init__(self, seed=0, **overrides):
        super().__init__()
        self.random, self.clock, self.now_ms = random.Random(seed), ManualClock(), 0
        self.settings = SETTINGS | {name.replace("_", "."): value for name, value in overrides.items()}
        self.loss = self.stalls = 0
        self.has_failed_sync = False
        self.loops, self.brokers, self.disks, self.holds = {}, {}, {}, []
        self.client = Loop(self, CLIENT, TimerWheel(0))
        self.controller = self.stranger = None
        self.reused = {}
        self.cluster_ids = {CONTROLLER: CLUSTER_ID, STRANGER: OTHER_CLUSTER_ID}

    def __enter__(self):
        with ExitStack() as patches:
            patches.enter_context(mock.patch("barnabas.server.broker.WorkerThreads", Threads))
            patches.enter_context(mock.patch("barnabas.server.log_cleaning.WorkerPool", Threads))
            patches.enter_context(mock.patch("barnabas.server.log_moves.WorkerPool", Threads))
            patches.enter_context(mock.patch("barnabas.server.cluster_member.OutboundConnection", Link))
            patches.enter_context(
                mock.patch.object(logging.getLogger("barnabas"), "handlers", [_NoInternalErrors()])
            )
            for node_id in (CONTROLLER, 1, 2, 3):
                self.start(node_id)
            self.push(patches.pop_all())
        return self

    # Time

    def delay_ms(self):
        return self.random.randint(1, 1000 if self.random.random() < self.stalls else 4)

    def step(self):
        loop = min(self.loops.values(), key=Loop.due_ms)
        self.clock.advance_ms(max(0, loop.due_ms() - self.now_ms))
        self.now_ms = self.clock.monotonic_ms()
        loop.turn()

    def run_for(self, duration_ms):
        over = []
        self.client.call_later(duration_ms, partial(over.append, True))
        while not over:
            self.step()

    def run_until(self, is_done, every_ms=5):
        deadline_ms = self.now_ms + 60_000
        while not is_done():
            if self.now_ms > deadline_ms:
                raise TimeoutError("no progress in a simulated minute")
            self.run_for(every_ms)

    # Nodes

    def clock_of(self, _node_id):
        return self.clock

    def start(self, node_id, **overrides):
        is_controller = node_id >= CONTROLLER
        role, listener = ("controller", "CONTROLLER") if is_controller else ("broker", "PLAINTEXT")
        own = {"node.id": node_id, "process.roles": role, "listeners": f"{listener}://localhost:{node_id}"}
        own |= {"broker.rack": f"rack-{node_id}"} | {k.replace("_", "."): v for k, v in overrides.items()}
        disk = self.disks.setdefault(node_id, MemoryDisk(self.clock))
        cluster_id = self.cluster_ids.get(node_id)
        settings = load_settings(
            overrides=[f"{name}={value}" for name, value in (self.settings | own).items()],
            environ={"CLUSTER_ID": cluster_id} if cluster_id and not disk.exists("/data") else {},
        )
        clock = self.clock_of(node_id)
        parts = {"disk": disk, "entropy": SeededEntropy(self.random)}
        if is_controller:
            loop = Loop(self, node_id, TimerWheel(self.now_ms))
            node = ControllerNode(settings, clock=Timeline(clock), wheel=loop.timers, **parts)
            if node_id == STRANGER:
                self.stranger = node
            else:
                self.controller = node
            node.start()
            loop.handler = node.dispatcher
            return
        with mock.patch("barnabas.server.broker.Reactor", partial(Loop, self, node_id)):
            broker = Broker(settings, clock=clock, **parts)
        broker.start()
        self.brokers[node_id] = broker

    def start_other_cluster(self, *broker_ids):
        """Start another cluster with the same node ids. Its broker 1 has the port 11, and so on."""
        own = {
            "controller.quorum.voters": f"{CONTROLLER}@localhost:{STRANGER}",
            "controller.quorum.bootstrap.servers": "",
        }
        self.start(STRANGER, **own, **{"node.id": CONTROLLER})
        for broker_id in broker_ids:
            self.start(10 + broker_id, **own, **{"node.id": broker_id})

    def depose_controller(self, *, claims_to_lead=False):
        """Elect a new controller. The old one can commit nothing, but responds at DEPOSED from its old state.

        Args:
            claims_to_lead: the old one also goes on serving fetches in its own epoch.
        """
        old, disk = self.controller, self.backup(CONTROLLER)
        for port in {CONTROLLER, DEPOSED}.intersection(self.loops):
            self.loops[port].close()
        Loop(self, DEPOSED, TimerWheel(self.now_ms)).handler = old.dispatcher
        old.controller.commit = mock.Mock(side_effect=ApiError(ErrorCode.NOT_CONTROLLER))
        read, epoch = old.services.feed.read, old.controller.log.epoch

        def read_after_resigning(replica_id, wanted):
            if wanted.current_leader_epoch > epoch:
                return read(replica_id, wanted)
            return m.FetchResponsePartitionData(error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER)

        if not claims_to_lead:
            old.services.feed.read = read_after_resigning
        self.disks[CONTROLLER] = disk
        self.start(CONTROLLER)

    def stop(self, node_id):
        """Shut a broker down; return whether that was clean."""
        broker = self.brokers.pop(node_id)
        broker.stop()
        return broker.run()

    def kill(self, node_id, *, power=False):
        self.loops[node_id].close()
        self.brokers.pop(node_id, None)
        self.disks[node_id].crash(self.random, keep_all=not power)

    def backup(self, node_id):
        disk = deepcopy(self.disks[node_id], {id(self.clock): self.clock})
        disk.crash(self.random, keep_all=True)
        return disk

    @contextmanager
    def holding(self, source=None, target=None, api_key=None):
        """Hold back matching messages; None matches everything."""
        self.holds.append(
            holds := lambda s, t, k: source in (None, s) and target in (None, t) and api_key in (None, k)
        )
        yield
        self.holds.remove(holds)

    # Inspection and requests

    @property
    def image(self):
        return self.controller.controller.image

    def services(self, node_id):
        return self.loops[node_id].handler.services

    def partition(self, node_id, topic, number=0):
        return self.services(node_id).replicas.partitions.by_name.get((topic, number))

    def log_bytes(self, node_id, topic, number=0):
        segments = self.partition(node_id, topic, number).log.segments
        return b"".join(segment.leased.file.read_at(0, segment.size) for segment in segments)

    def is_in_sync(self):
        partitions = [one for topic in self.image.topics.values() for one in topic.partitions.values()]
        return all(set(one.isr) == set(one.replicas) for one in partitions)

    def recovery(self, **options):
        """Return the `Recovery` of `barnabas cluster recover`, and a function that runs its next step."""
        cluster = SimulatedCluster(self)
        recovery = Recovery(cluster, **options)

        def step():
            notices = cluster.retry.run(recovery.step, cluster.close)
            self.run_for(100)
            return notices

        return recovery, step

    def recover(self, **options):
        """Run `barnabas cluster recover --execute`, and return what it reported."""
        (recovery, step), notices = self.recovery(**options), []
        self.run_until(lambda: notices.extend(step()) or not recovery.incomplete)
        return list(dict.fromkeys(notices))

    def channel(self):
        dial = partial(Link, self.client)
        return Channel(
            Connector(listener="", dial=dial, call_later=self.client.call_later, setup_timeout_ms=500), "test"
        )

    def send(self, node_id, request):
        """Send a request without waiting; return a list that the response will be added to."""
        responses = []
        self.channel().send(("localhost", node_id), request, responses.append, 50_000)
        return responses

    def ask(self, node_id, request):
        responses = self.send(node_id, request)
        self.run_until(lambda: responses)
        return responses[0]


class StandaloneSimulator(ClusterSimulator):
    """Broker 1 alone, as its own controller."""

    def start(self, node_id, **_):
        if node_id != 1:
            return
        own = {
            name: value for name, value in self.settings.items() if not name.startswith(("controller", "min"))
        }
        own |= {"node.id": 1, "listeners": "PLAINTEXT://localhost:1"}
        settings = load_settings(overrides=[f"{name}={value}" for name, value in own.items()], environ={})
        disk = self.disks.setdefault(1, MemoryDisk(self.clock))
        with mock.patch("barnabas.server.broker.Reactor", partial(Loop, self, 1)):
            broker = Broker(settings, clock=self.clock, disk=disk, entropy=SeededEntropy(self.random))
        broker.start()
        self.brokers[1] = self._latest = broker

    @property
    def image(self):
        """The broker's metadata, also while it is down."""
        return self._latest.image
