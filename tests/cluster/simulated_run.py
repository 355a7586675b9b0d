"""One seed: producers, transactions, offset commits and consumers under random faults, then the checker.

A client is a generator. It yields a pause in milliseconds, or a broker and a request to get its result.
It stays with a broker until that fails it, so deposed leaders keep receiving requests.
"""

import errno
from collections import defaultdict
from contextlib import suppress
from functools import partial
from itertools import count, takewhile

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches, parse_records
from barnabas.replica.produce import OFFSETS_TOPIC, TRANSACTION_TOPIC
from barnabas.server.broker import StartError
from harness.batches import build_batch
from harness.cluster import CLUSTER_ID, topic_request
from harness.sim.disk import MemoryDisk
from tests.cluster import requests
from tests.cluster.history import ASSIGNMENT, PARTITIONS, TOPIC, History, Transaction
from tests.cluster.simulated_producers import JavaProducer, LibrdkafkaProducer, RefusedError, is_retriable
from tests.cluster.simulator import CLIENT, CONTROLLER, EVERY_CONTROLLER, SESSION_MS, ClusterSimulator

FAULTS_PER_SEED = 6
BUFFERED_MAX = 20
GROUPS, TRANSACTIONS = (OFFSETS_TOPIC, 0), (TRANSACTION_TOPIC, 0)
TIMED_OUT_TRANSACTION = {E.PRODUCER_FENCED, E.INVALID_PRODUCER_EPOCH, E.INVALID_TXN_STATE}


class Run:
    def __init__(self, world, assignment=ASSIGNMENT):
        self.world, self.random, self.history = world, world.random, History()
        self.leaders, self.clients, self.is_over = {}, set(), False
        self.has_crashed, self.backups, self.producers = False, {}, []
        self.history.syncs_appends = self.random.choice([True, False])
        flush = {} if self.history.syncs_appends else {"flush_messages": str(2**63 - 1)}
        request = topic_request(TOPIC, assignment, segment_ms="2000", **flush)
        self.topic_id = world.ask(1, request).topics[0].topic_id
        for key_type in (0, 1):
            world.ask(1, requests.find_coordinator("any", key_type))
        world.run_for(100)

    def spawn(self, client):
        channels = defaultdict(self.world.channel)

        def resume(response=None):
            try:
                wanted = client.send(requests.result(response))
            except StopIteration:
                self.clients.remove(client)
                return
            if isinstance(wanted, int):
                self.world.client.call_later(wanted, resume)
            else:
                node_id, request = wanted
                channels[node_id].send(("localhost", node_id), request, resume, 600)

        self.clients.add(client)
        resume()

    # Clients

    def rounds(self):
        return takewhile(lambda _: not self.is_over, count())

    def once(self, partition, request):
        """Send a request to the presumed leader; return the result, or None if it must be retried."""
        found = yield self.leaders.get(partition, 1), request
        if found is None or is_retriable(self.world, found.error_code):
            known = self.world.image.partition(*partition)
            self.leaders[partition] = known.leader if known else -1
            return None
        if found.error_code:
            raise RefusedError(E(found.error_code))
        return found

    def call(self, partition, request):
        while not (found := (yield from self.once(partition, request))):
            yield 100
        return found

    def write_in_transaction(self, partition, value, producer):
        batch = build_batch(
            [value],
            timestamp=self.world.clock.wall_ms(),
            producer_id=producer.producer_id,
            producer_epoch=producer.producer_epoch,
            base_sequence=0,
            is_transactional=True,
        )
        request = requests.produce(self.topic_id, partition, batch, transactional_id="txn")
        found = yield from self.call((TOPIC, partition), request)
        self.history.acknowledged.add((partition, found.base_offset, value))

    def idempotent_producer(self, partition):
        found = yield from self.call((TOPIC, partition), m.InitProducerIdRequest(transactional_id=None))
        kind = self.random.choice([JavaProducer, JavaProducer, LibrdkafkaProducer])
        producer = kind(self.world, (TOPIC, partition), found.producer_id, self.history.acknowledged)
        producer.write(1)
        while producer.pending:  # alone, because a broker accepts any sequence from a new producer
            yield 100
        self.producers.append(producer)
        for _ in self.rounds():
            if len(producer.pending) < BUFFERED_MAX:
                producer.write(self.random.choice([1, 1, 2, 5]))
            yield self.random.randrange(500)
        while producer.pending:
            yield 100

    def pipelining_producer(self):
        """Sends a few requests at once, which overlap because it is not idempotent. It never retries."""

        def received(partition, value, response):
            if response is not None and not (found := requests.result(response)).error_code:
                self.history.acknowledged.add((partition, found.base_offset, value))

        for burst in self.rounds():
            channel, partition = self.world.channel(), self.random.randrange(PARTITIONS)
            known = self.world.image.partition(TOPIC, partition)
            for number in range(self.random.randint(2, 8) if known else 0):
                value = b"burst-%d:%d" % (burst, number)
                batch = build_batch([value], timestamp=self.world.clock.wall_ms())
                request = requests.produce(self.topic_id, partition, batch)
                channel.send(("localhost", known.leader), request, partial(received, partition, value), 600)
            yield self.random.randrange(600)

    def transactional_producer(self):
        init = m.InitProducerIdRequest(transactional_id="txn", transaction_timeout_ms=2500)
        producer = yield from self.call(TRANSACTIONS, init)
        for number in self.rounds():
            one = Transaction([b"txn-%d:%d" % (p, number) for p in range(2)], group=f"txn-{number}")
            self.history.transactions.append(one)
            ids = {
                "transactional_id": "txn",
                "producer_id": producer.producer_id,
                "producer_epoch": producer.producer_epoch,
            }
            try:
                for partition, value in enumerate(one.values):
                    yield from self.write_in_transaction(partition, value, producer)
                yield from self.call(GROUPS, requests.commit_in_transaction(self.topic_id, one.group, **ids))
                yield self.random.randrange(400)
                commits = self.random.random() < 0.7
                one.committed = None if commits else False
                producer = yield from self.call(TRANSACTIONS, m.EndTxnRequest(committed=commits, **ids))
                one.committed = commits
            except RefusedError as error:
                if error.args[0] not in TIMED_OUT_TRANSACTION:
                    raise
                producer = yield from self.call(TRANSACTIONS, init)

    def committer(self):
        for number in self.rounds():
            group = f"group-{number}"
            is_acknowledged = yield from self.once(GROUPS, requests.commit(self.topic_id, group))
            if is_acknowledged or (yield from self.call(GROUPS, requests.offsets_of(group))).topics:
                self.history.groups.add(group)
            yield self.random.randrange(400)

    def consumer(self):
        """Reads from any replica, leader or not, in either isolation level."""
        positions = defaultdict(int)
        for _ in self.rounds():
            yield 80
            key = partition, isolation = self.random.randrange(PARTITIONS), self.random.randrange(2)
            request = requests.fetch(self.topic_id, partition, positions[key], isolation_level=isolation)
            found = yield self.random.randint(1, 3), request
            if found is None or not found.records:
                continue
            aborted = {one.first_offset for one in found.aborted_transactions or ()}
            for position, header in iter_batches(found.records):
                positions[key] = header.last_offset + 1
                if not header.is_control and header.base_offset not in aborted:
                    (record,) = parse_records(found.records, position, header)
                    seen = self.history.read_committed if isolation else self.history.read
                    seen.add((partition, record.offset, bytes(record.value)))

    # Faults. Pauses and network partitions outlast their step, so they overlap with the next faults.

    def hold(self, duration_ms, holds):
        self.world.holds.append(holds)
        self.world.client.call_later(duration_ms, partial(self.world.holds.remove, holds))

    def fault(self):
        world, victim, duration_ms = self.world, self.random.randint(1, 3), self.random.randrange(2500)
        self.has_crashed &= not world.is_in_sync()
        # A replica may lose data only while the controller can trust another, which a crash rules out.
        kinds = [
            "isolate",
            "isolate",
            "cut",
            "pause",
            "kill",
            "stop",
            "controller",
            "reassign",
            "freeze",
            "failed sync",
        ]
        match kind := self.random.choice(kinds + ([] if self.has_crashed else ["power", "wipe"])):
            case "isolate":
                self.hold(duration_ms, lambda *ends: victim in ends[:2] and CLIENT not in ends[:2])
            case "cut":
                pair = tuple(self.random.sample([1, 2, 3, CONTROLLER], 2))
                self.hold(duration_ms, lambda *ends: ends[:2] == pair)
            case "pause":
                world.loops[victim].paused_until_ms = world.now_ms + duration_ms
            case "freeze":
                for _ in range(self.random.randint(1, 3)):
                    self.freeze_leader(victim - 1)
            case "reassign":
                replicas = self.random.sample([1, 2, 3], 3)
                world.send(victim, requests.reassign(TOPIC, self.random.randrange(PARTITIONS), replicas))
                world.send(victim, m.ElectLeadersRequest(topic_partitions=None))
            case _:
                self.restart(CONTROLLER if kind == "controller" else victim, kind, duration_ms // 2)
        world.run_for(self.random.randrange(1200))

    def freeze_leader(self, partition):
        """A follower is slow, then the leader stops until it is replaced. Its connections hang for longer."""
        world, state = self.world, self.world.image.partition(TOPIC, partition)
        if len(state.isr) < 2:
            return
        leader, slow = state.leader, self.random.choice([one for one in state.isr if one != state.leader])
        self.hold(self.random.choice([100, SESSION_MS + 400]), lambda *ends: ends[:2] == (slow, leader))
        for producer in self.producers:
            producer.write(self.random.randint(1, 12))
        world.run_for(50)
        self.hold(self.random.randrange(2000, 5000), lambda *ends: ends[:2] == (leader, CLIENT))
        world.loops[leader].paused_until_ms = world.now_ms + SESSION_MS + 300
        world.run_for(SESSION_MS + 400)

    def fail_a_sync(self, victim):
        """Fail the broker's next sync of a segment, and wait a while for it to stop because of that."""
        world, disk, loop = self.world, self.world.disks[victim], self.world.loops[victim]

        def fail(what, path):
            if what == "sync" and path.endswith(".log"):
                disk.on_operation, world.has_failed_sync = None, True
                raise OSError(errno.EIO, "injected", path)

        disk.on_operation, until_ms = fail, world.now_ms + 1000
        world.run_until(lambda: loop.is_stopping or world.now_ms > until_ms)
        disk.on_operation = None

    def restart(self, victim, kind, down_ms):
        if kind == "failed sync":
            self.fail_a_sync(victim)
            kind = "kill"
        self.has_crashed |= kind in ("kill", "power", "wipe")
        if kind == "stop":
            assert self.world.stop(victim), "a broker has exited with an error"
        else:
            self.world.kill(victim, power=kind != "kill")
        if kind == "wipe":
            del self.world.disks[victim]
        self.world.run_for(down_ms)
        for _ in range(20 * (kind == "wipe")):  # it refuses while the others are cut off or paused (R22)
            with suppress(StartError):
                self.world.start(victim)
                return
            self.delete_topics_only_on(victim)
            self.world.run_for(500)
        self.world.start(victim)
        if victim != CONTROLLER:
            assert not self.world.services(victim).logs.registry.damaged.misfits, (
                f"a {kind} was taken for damage"
            )

    def delete_topics_only_on(self, wiped):
        """The topics of `election` have one replica, so its broker refuses an empty disk while they exist."""
        lost = [
            m.DeleteTopicsRequestDeleteTopicState(name=name)
            for name, topic in self.world.image.topics.items()
            if name.startswith("new-") and wiped in topic.partitions[0].replicas
        ]
        if lost:
            self.world.send(wiped % 3 + 1, m.DeleteTopicsRequest(topics=lost))

    def election(self):
        """Replace the controller and restart a broker under the new one, which then pauses or restarts."""
        world = self.world
        world.depose_controller()
        self.restart(self.random.randint(1, 3), "stop", 0)
        if self.random.random() < 0.5:
            world.loops[CONTROLLER].paused_until_ms = world.now_ms + self.random.randrange(800, 3000)
        else:
            self.restart(CONTROLLER, "controller", self.random.randrange(1500))
        world.send(self.random.randint(1, 3), topic_request(f"new-{world.now_ms}", [(1,)]))
        world.run_for(self.random.randrange(2500))

    def check_controllers_did_no_harm(self):
        if (stranger := self.world.stranger) is not None:
            assert not stranger.controller.image.topics, "the other cluster was changed"
            assert not any(loop.is_stopping for loop in self.world.loops.values()), "a broker has exited"

    def mistake(self):
        """Kill every node and bring one back with the wrong data; undo that if a broker refuses to start."""
        world, nodes = self.world, [1, 2, 3, CONTROLLER]
        world.run_until(world.is_in_sync, every_ms=100)  # only then may a replica lose its disk
        for node_id in self.random.sample(nodes, 4):
            world.kill(node_id)
            world.run_for(self.random.choice([0, 0, 300, 1200]))
        victim, self.has_crashed = self.random.choice(nodes), True
        right, older = world.disks[victim], self.backups.get(victim)
        self.backups = {node_id: world.backup(node_id) for node_id in nodes}
        swapped = world.backup(victim % 3 + 1) if victim != CONTROLLER else None
        world.disks[victim] = self.random.choice(
            [right, MemoryDisk(world.clock), *filter(None, [older, swapped])]
        )
        world.start(CONTROLLER)
        for node_id in self.random.sample([1, 2, 3], 3):
            try:
                world.start(node_id)
            except StartError:
                assert world.disks[victim] is not right, "a broker refuses the right data"
                if victim == CONTROLLER:
                    world.kill(CONTROLLER)
                world.disks[victim] = right
                for one in dict.fromkeys([victim, node_id]):
                    world.start(one)

    def has_offset(self, group):
        found = requests.result(
            self.world.ask(self.world.image.partition(*GROUPS).leader, requests.offsets_of(group))
        )
        assert not found.error_code
        return bool(found.topics)


def simulate(seed, *, mistakes=False, wrong_controllers=False):
    """Run one seed.

    Args:
        wrong_controllers: the brokers also know a deposed controller, and one of another cluster.
    """
    with ClusterSimulator(
        seed,
        metadata_log_max_record_bytes_between_snapshots=2000,
        metadata_max_retention_bytes=1,
        **(EVERY_CONTROLLER if wrong_controllers else {}),
    ) as world:
        run = Run(world)
        if wrong_controllers:
            world.start_other_cluster(1)
            world.cluster_ids |= dict.fromkeys((1, 2, 3), CLUSTER_ID)  # a new disk belongs to no cluster
        clients = run.transactional_producer(), run.pipelining_producer(), run.committer(), run.consumer()
        for client in (*clients, *map(run.idempotent_producer, range(PARTITIONS))):
            run.spawn(client)
        world.loss, world.stalls = world.random.choice([(0, 0), (0.002, 0.005), (0.01, 0.02)])
        for number in range(FAULTS_PER_SEED):
            if mistakes and number % 2:
                run.mistake()
            elif wrong_controllers and number % 2:
                run.election()
            else:
                run.fault()
            run.check_controllers_did_no_harm()
        run.is_over, world.loss, world.stalls = True, 0, 0
        world.run_for(2500)
        with suppress(TimeoutError):  # reported after what the checker finds
            world.run_until(lambda: not run.clients and world.is_in_sync(), every_ms=100)
        world.run_for(3000)
        names = [GROUPS, TRANSACTIONS, *((TOPIC, number) for number in range(PARTITIONS))]
        run.history.check(
            {name: [world.log_bytes(n, *name) for n in (1, 2, 3)] for name in names}, run.has_offset
        )
        run.check_controllers_did_no_harm()
        assert not run.clients, "a client is stuck"
        assert world.is_in_sync()
        return run.history
